"""The migration that creates the schema ``quark``."""
