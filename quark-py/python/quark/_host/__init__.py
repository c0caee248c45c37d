"""Runs the program's code for the native module: handlers, the steps of actors, and placement functions."""
