"""Names the classes of stored values, and finds them again among those that the program has defined."""

import datetime
import functools
import importlib
import sys
import weakref
from decimal import Decimal
from typing import Any, Optional
from uuid import UUID

from .messages import Unfit

#: The modules of the standard library whose classes are created from their own text.
#: No others are ever imported for a stored name.
WITH_TEXT = ("pathlib", "ipaddress", "fractions", "zoneinfo")
_MAIN = ("__main__", "__mp_main__")
_written: "weakref.WeakValueDictionary[str, type]" = weakref.WeakValueDictionary()


def family_of(base: type) -> list[type]:
    """Returns a class and all that derive from it."""
    family = [base]
    for cls in family:
        family += type.__subclasses__(cls)
    return family


def full_name(cls: type) -> str:
    # The inner modules of `pathlib` differ between versions of Python.
    package = str(cls.__module__).partition(".")[0]
    return f"{package if package in WITH_TEXT else cls.__module__}.{cls.__qualname__.partition('[')[0]}"


_COMMON = {
    cls: full_name(cls)
    for cls in (tuple, set, bytes, Decimal, UUID, datetime.date, datetime.datetime, datetime.timedelta)
}
_COMMON_BY_NAME = {name: cls for cls, name in _COMMON.items()}


def stored_name(cls: type) -> str:
    """Returns the name under which `called` finds a class."""
    if cls in _COMMON:
        return _COMMON[cls]
    name = full_name(cls)
    if "<locals>" in name or _in_modules(name) is not cls:
        _written[name] = cls
    return name


def called(name: str) -> Optional[type]:
    """Returns the class of this name, if the program has it."""
    if name in _COMMON_BY_NAME:
        return _COMMON_BY_NAME[name]
    if (package := name.partition(".")[0]) in WITH_TEXT:
        importlib.import_module(package)
    return _written.get(name) or _in_modules(name) or _among_all(name, len(sys.modules))


def unknown(name: str) -> Unfit:
    return Unfit(f"the class {name} is unknown; import its module, or let that module have the name again")


def _in_modules(name: str) -> Optional[type]:
    words = name.split(".")
    for length in range(len(words) - 1, 0, -1):
        found: Any = sys.modules.get(".".join(words[:length]))
        for word in words[length:]:
            found = getattr(found, "__dict__", {}).get(word)  # `getattr` could make a module import another.
        if isinstance(found, type):
            return found
    return None


@functools.lru_cache(maxsize=1024)
def _among_all(name: str, modules: int) -> Optional[type]:
    """Finds a class that is defined in a function, or whose module is the main one of the writer or the reader.

    The number of `modules` ends the cached answer after an import.
    """
    module, _, rest = name.partition(".")
    alike = [cls for cls in dict.fromkeys(family_of(object)) if name.endswith(f".{cls.__qualname__}")]
    if exact := [cls for cls in alike if full_name(cls) == name]:
        return exact[-1]
    of_main = {
        full_name(cls): cls
        for cls in alike
        if cls.__module__ in _MAIN or (module in _MAIN and cls.__qualname__ == rest)
    }
    return of_main.popitem()[1] if len(of_main) == 1 else None
