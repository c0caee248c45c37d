"""The setting ``around`` of a silo: the program's context manager for each run of an actor's code."""

import contextlib
import inspect
from typing import Any, Callable, ContextManager, Iterator, Literal, NamedTuple, Optional

from .._quark import Request
from . import configuration


class Run(NamedTuple):
    """One run of an actor's code, as the ``around`` of a :class:`Silo` gets it."""

    #: A ``turn`` is that of a call, a message, a reminder or a timer. A ``step`` is one attempt of a function, within its ``job``.
    kind: Literal["turn", "interleaved", "job", "step", "hook"]
    actor_type: str
    actor_id: str
    #: The name of the method, of the step, or of the hook: ``on_activate`` or ``on_deactivate``.
    name: str
    #: For a step, that of its job. None in hooks and timers.
    request: Optional[Request]


#: Returns the context manager for a run.
Around = Callable[[Run], ContextManager[object]]

#: Called on the thread of a `def` job before and after each step and wait. A framework lets go of its connections there.
between_steps: Callable[[], None] = lambda: None  # noqa: E731
#: Names a transaction that the running job has opened on this thread, and has not ended. Set by a framework.
open_transaction: Callable[[], Optional[str]] = lambda: None  # noqa: E731

_FORM = "must be a function that takes a quark.Run and returns a context manager, as with @contextlib.contextmanager"


def check_around(around: Any) -> None:
    if not callable(around) or isinstance(around, contextlib.AbstractContextManager) or inspect.isgeneratorfunction(around):
        raise TypeError(f"around={around!r}: {_FORM}")
    if inspect.isasyncgenfunction(inspect.unwrap(around)) or inspect.iscoroutinefunction(around):
        raise TypeError(f"around={around!r}: is an `async def`, but also runs on threads; use `def` and @contextlib.contextmanager")


class Surroundings:
    """The program's functions, checked: one, and those within it."""

    def __init__(self, around: Around, *inner: Around) -> None:
        check_around(around)
        self._around, self._inner = around, Surroundings(*inner) if inner else None

    @classmethod
    def of_silo(cls, own: Optional[Around]) -> Optional["Surroundings"]:
        """Returns the option of a silo, with the functions of the project's settings within it."""
        functions = configuration.arounds_of_silo(own)
        return cls(*functions) if functions else None

    @contextlib.contextmanager
    def of(self, run: Run) -> Iterator[None]:
        """Surrounds a run. Its exception always goes on, or a turn that has stopped halfway would be stored."""
        manager: Any = self._around(run)
        if not isinstance(manager, contextlib.AbstractContextManager):
            raise TypeError(f"around={self._around!r}: has returned {type(manager).__name__}, but {_FORM}")
        manager.__enter__()
        try:
            with contextlib.nullcontext() if self._inner is None else self._inner.of(run):
                yield
        except BaseException as error:
            manager.__exit__(type(error), error, error.__traceback__)
            raise
        manager.__exit__(None, None, None)
