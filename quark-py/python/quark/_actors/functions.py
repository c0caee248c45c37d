"""Finds the functions of an actor class, and sees through their decorators."""

import collections.abc as abc
import functools
import inspect
import sys
import typing
from typing import Any, Callable, Dict, Iterator, List, NamedTuple, Optional

from .base import FREE_NAMES, Actor

_STREAMS = (abc.Iterator, abc.Iterable, abc.Generator, abc.AsyncIterator, abc.AsyncIterable, abc.AsyncGenerator)


class Member(NamedTuple):
    """A function of an actor class, as it stands in the class `owner`."""

    value: Any
    owner: type
    #: True for plain functions before ``Actor`` in the order of bases. Others may be helpers that nobody is to call.
    is_ordinary: bool

    def layers(self) -> Iterator[Any]:
        """Returns the value, and what it wraps, from the outside in."""
        layer = self.value
        for _ in range(100):
            yield layer
            layer = getattr(layer, "__func__", None) or getattr(layer, "__wrapped__", None)
            if layer is None:
                return

    @property
    def declared(self) -> Any:
        """The function that has the signature. Raises ``TypeError`` if a decorator hides it."""
        found = next(filter(inspect.isfunction, self.layers()), None)
        if found is None:
            raise TypeError(f"its decorator {type(self.value).__name__} hides the function, unlike one with functools.wraps")
        return found

    def wrappers(self) -> List[inspect.Signature]:
        """Returns what the wrappers of its decorators take themselves, without ``self``."""
        wrapping = (layer for layer in self.layers() if hasattr(layer, "__wrapped__") and callable(layer))
        layers = (layer for layer in wrapping if inspect.isfunction(layer) or inspect.isfunction(type(layer).__call__))
        found = []
        for layer in layers:
            parameters = list(plain_signature(layer, follow_wrapped=False).parameters.values())
            names_self = self.takes_self and bool(parameters) and parameters[0].kind < inspect.Parameter.VAR_POSITIONAL
            found.append(inspect.Signature(parameters[names_self:]))
        return found

    @property
    def has_foreign_wrapper(self) -> bool:
        """Whether a decorator other than Quark's own wraps the function."""
        wrapping = (layer for layer in self.layers() if hasattr(layer, "__wrapped__") and not isinstance(layer, (staticmethod, classmethod)))
        return any(not getattr(layer, "__globals__", {}).get("__name__", "").startswith("quark.") for layer in wrapping)

    @property
    def is_job(self) -> bool:
        return any(hasattr(layer, "_quark_is_job") for layer in self.layers())

    @property
    def is_atomic(self) -> bool:
        return any(hasattr(layer, "_quark_is_atomic") for layer in self.layers())

    @property
    def is_strict(self) -> bool:
        return all(getattr(layer, "_quark_is_strict", True) for layer in self.layers())

    @property
    def job_timeout(self) -> Any:
        return next(filter(None, (getattr(layer, "_quark_job_timeout", None) for layer in self.layers())), None)

    @property
    def cron(self) -> Any:
        """The text and the zone of ``@quark.cron``, or None."""
        return next(filter(None, (getattr(layer, "_quark_cron", None) for layer in self.layers())), None)

    @property
    def takes_self(self) -> bool:
        return not isinstance(self.value, staticmethod)

    @property
    def plain(self) -> Callable[..., Any]:
        """A function that takes the actor first, and calls the member as Python would."""
        value = self.value
        if type(value) is type(_bound):
            return typing.cast(Callable[..., Any], value)
        return functools.wraps(self.declared)(lambda actor, /, *values, **names: _bound(value, actor)(*values, **names))

    def kind(self, returned: Any = abc.Iterator) -> Callable[[Any], bool]:
        """Returns the test of `inspect` that holds for the outermost layer that is more than a plain function. A
        wrapped generator does not count if the annotation `returned` says that the decorator collects its items.
        """
        may_stream = returned is inspect.Parameter.empty or (typing.get_origin(returned) or returned) in _STREAMS
        for layer in self.layers():
            for test in (inspect.iscoroutinefunction, inspect.isasyncgenfunction, inspect.isgeneratorfunction):
                if test(layer) and (test is inspect.iscoroutinefunction or may_stream or layer is self.value):
                    return test
        return inspect.isfunction

    @property
    def function(self) -> Callable[..., Any]:
        """Like `plain`, but a coroutine function if the member wraps one."""
        plain = self.plain
        if self.kind() is not inspect.iscoroutinefunction or inspect.iscoroutinefunction(plain):
            return plain

        @functools.wraps(plain)
        async def awaited(*values: Any, **names: Any) -> Any:
            result = plain(*values, **names)
            return await result if inspect.isawaitable(result) else result

        return awaited

    @property
    def static(self) -> Optional[Callable[..., Any]]:
        """The function of a static method, if a call of that does the same as `function` does with an actor."""
        function = self.value.__func__ if type(self.value) is staticmethod else None
        is_coroutine = inspect.isfunction(function) and function.__code__.co_flags & inspect.CO_COROUTINE
        return function if is_coroutine or self.kind() is inspect.isfunction else None


def _bound(value: Any, actor: Any) -> Any:
    return value.__get__(actor, type(actor))


def member_of(kind: Any, name: str) -> Member:
    """Returns an attribute of an actor class."""
    owner = next(base for base in kind.__mro__ if name in vars(base))
    value = vars(owner)[name]
    if name in FREE_NAMES:  # It may have been copied from a mixin after `Actor`.
        owner = next(base for base in reversed(kind.__mro__) if name in vars(base) and vars(base)[name] is value)
    return Member(value, owner, inspect.isfunction(value) and kind.__mro__.index(owner) <= kind.__mro__.index(Actor))


def functions_of(kind: Any) -> Dict[str, Member]:
    """Returns the functions of an actor class and its bases, including private ones, those of the bases first."""
    names = (name for base in reversed(kind.__mro__) if base is not Actor for name in vars(base))
    taken = vars(Actor).keys() - FREE_NAMES
    members = {name: member_of(kind, name) for name in names if name not in taken and not name.startswith("__")}
    return {name: member for name, member in members.items() if _is_function(member.value)}


def _is_function(value: Any) -> bool:
    if isinstance(value, (staticmethod, classmethod, functools.partialmethod, functools.singledispatchmethod)):
        return True
    return callable(value) and hasattr(type(value), "__get__") and not isinstance(value, type)


def plain_signature(function: Callable[..., Any], follow_wrapped: bool = True) -> inspect.Signature:
    """Returns a signature without evaluating its annotations, which may name what only type checkers import."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=annotationlib.Format.STRING)
    return inspect.signature(function, follow_wrapped=follow_wrapped)
