"""Replaces the root logger's cache of enabled levels, so that a new level applies to a running silo at once.

Python clears that cache when any level changes, and offers no other notification.
"""

import logging
from typing import Callable

from . import fallback


def watch(changed: Callable[[], None]) -> None:
    """Calls a function after each change of any logger's level."""

    class LevelCache(dict[int, bool]):
        def clear(self) -> None:
            super().clear()
            changed()

    root = vars(logging.root)
    if type(root.get("_cache")) is dict:
        root["_cache"] = LevelCache()
    else:
        fallback.warn("the module logging", "a more detailed log level applies only from the next start of a silo")
