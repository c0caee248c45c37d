"""A cached property without a lock. Before Python 3.12, ``functools`` has one, which a forked child may find held."""

import functools
import sys
from typing import TYPE_CHECKING, Any, Optional

if TYPE_CHECKING or sys.version_info >= (3, 12):
    from functools import cached_property as cached_property
else:

    class _CachedProperty(functools.cached_property):
        def __get__(self, instance: object, owner: Optional[type] = None) -> Any:
            if instance is None:
                return self
            value = vars(instance)[self.attrname] = self.func(instance)
            return value

    cached_property = _CachedProperty
