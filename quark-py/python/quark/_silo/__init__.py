"""Silos, clients, membership and transport, with their options. Their blocking forms are in ``quark.blocking``."""
