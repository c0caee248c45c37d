"""Errors for options that do not exist, with the nearest one that does."""

import functools
from collections.abc import Collection
from typing import Any, Callable, Optional, TypeVar, cast

_Function = TypeVar("_Function", bound=Callable[..., Any])

#: The options of other task queues, each with those of Quark that may stand for it.
_OF_OTHERS = {
    "acks_late": ("if_interrupted",),
    "autoretry_for": ("only", "retry"),
    "countdown": ("delay",),
    "dont_autoretry_for": ("never", "retry"),
    "eta": ("delay",),
    "headers": ("context",),
    "link_error": ("on_failure",),
    "max_retries": ("attempts", "retry"),
    "retry_backoff": ("pauses", "retry"),
    "soft_time_limit": ("attempt_timeout",),
    "time_limit": ("attempt_timeout",),
}


def same_option(name: str, known: Collection[str]) -> Optional[str]:
    """Returns the known option with this name, or with the meaning that it has in other task queues."""
    return next((one for one in (name, *_OF_OTHERS.get(name, ())) if one in known), None)


def hint(name: object, known: Collection[str]) -> str:
    """Returns the words that follow the complaint about an unknown name."""
    import difflib

    text = str(name).lower()
    meant = same_option(text, known) or next(iter(difflib.get_close_matches(text, known, 1)), None)
    return f"did you mean {meant!r}?" if meant else f"there are {', '.join(sorted(known))}"


def check_options(owner: str, given: Collection[str], known: Collection[str]) -> None:
    """Raises the error that Python has for an unknown keyword, with a hint."""
    for name in given:
        if name not in known:
            raise TypeError(f"{owner}() got an unexpected keyword argument {name!r}; {hint(name, known)}")


def with_hints(function: _Function) -> _Function:
    """Has a function whose options are all keyword-only check their names."""
    owner, known = function.__qualname__.removesuffix(".__init__"), frozenset(function.__kwdefaults__ or ())

    @functools.wraps(function)
    def checked(*values: Any, **options: Any) -> Any:
        check_options(owner, options, known)
        return function(*values, **options)

    return cast(_Function, checked)
