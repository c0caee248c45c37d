"""Warns when the internals of a library are not as Quark expects."""

import logging

_warned: set[str] = set()


def warn(internals: str, consequence: str) -> None:
    """Logs once for each part of a library."""
    if internals not in _warned:
        _warned.add(internals)
        logging.getLogger("quark.silo").warning("Quark does not know this version of %s, so %s", internals, consequence)
