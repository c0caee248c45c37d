"""What ``@quark.task`` says of a function, and the hidden class by which a silo runs it."""

import functools
import inspect
import os
import sys
import weakref
from collections.abc import Mapping
from typing import Any, Callable, Optional

from .. import _quark
from .._actors.base import Actor
from .._actors.encoding import Method, own_method
from .._actors.interleaving import Discarded, Purpose, Turn, job
from .._actors.retries import Retry, final, is_final
from .._runtime import configuration
from .._runtime.errors import InvalidArgumentError
from .._runtime.owner import running
from .._runtime.properties import cached_property
from .._runtime.types import Seconds
from .._values.messages import shortened
from . import options
from .options import Options

#: The one method of each task, as the core names it.
METHOD = "run"
_NO_LIMIT = 10 * 365 * 86_400

#: The tasks that modules and their classes define, by their names.
defined: "weakref.WeakValueDictionary[str, Definition]" = weakref.WeakValueDictionary()
#: Likewise, the tasks that this process has started, also as children.
started: "weakref.WeakValueDictionary[str, Definition]" = weakref.WeakValueDictionary()


class Definition:
    """A function as a task. All that :meth:`Task.using` returns share it.

    It reads the ``defaults`` of the project whenever it is asked, because they may be set after it is made.
    """

    def __init__(self, function: Any, name: Optional[str], own_options: Mapping[str, Any]) -> None:
        _check_function(function)
        self.function: Callable[..., Any] = function
        self.name: str = options.checked_name("name", function.__name__ if name is None else name)
        self._own = options.checked(own_options)
        #: Its class, with the options, the default handler and the default policy for which that was made.
        self._kind: Optional[tuple[tuple[Options, Any, Any], type[Actor[Any]]]] = None
        #: The text and the zone of a ``@quark.cron`` above ``@quark.task``.
        self.cron: Optional[tuple[str, Optional[str]]] = None
        #: Its :class:`Task` without options.
        self.task: Any = None
        _quark.check_task_name(self.name)
        if hasattr(function, "_quark_cron"):
            self._check_needs_no_arguments()

    def set_cron(self, cron: tuple[str, Optional[str]]) -> None:
        """Takes a ``@quark.cron`` above ``@quark.task``."""
        self._check_needs_no_arguments()
        self.cron = cron

    def _check_needs_no_arguments(self) -> None:
        """A decorator may supply them, which only a worker can tell."""
        try:
            inspect.signature(self.function, follow_wrapped=False).bind()
        except TypeError as error:
            advice = f"give it a default, or use {self.name}.using(id=…).prepare(…).schedule(…)"
            raise TypeError(f"@quark.cron cannot call the task {self.name}: {error}; {advice}") from None

    @property
    def place(self) -> str:
        """Its module and its name there."""
        return f"{self.function.__module__}.{self.function.__qualname__}"

    def claim_name(self) -> None:
        """Adds it to the tasks that are :data:`defined`."""
        if "<locals>" in self.function.__qualname__:
            return
        other = defined.get(self.name)
        if other is not None and not _is_version_of(self.function, other.function):
            problem = f"{other.place} and {self.place} are tasks with the same name"
            raise InvalidArgumentError(f'name={self.name!r}: {problem}; give one @quark.task(name="…")')
        defined[self.name] = self

    @property
    def queue(self) -> str:
        return self._options().queue

    @property
    def grace(self) -> Optional[float]:
        """The seconds of its ``grace``, if that is set."""
        return _quark.check_attempt_policy(self._options().attempt_policy)

    @property
    def on_failure(self) -> Any:
        """The :class:`Task` that handles its failures, or None."""
        return self._own.get("on_failure") or self._default_handler()

    def _options(self) -> Options:
        """Its `on_failure` is only its own, because the core has other rules for the default."""
        return Options(**{**configuration.defaults(), "on_failure": None, **self._own})

    def _retry(self) -> Retry:
        """An explicit ``retry=None`` leaves out the policy of the project."""
        own = self._own.get("retry", Retry())
        of_project = None if own is None else configuration.defaults().get("retry")
        return (own or Retry())._inheriting(of_project or Retry(), None)

    def _default_handler(self) -> Any:
        """A task with a handler of its own needs it too, so that the core marks what descends from that handler."""
        handler = None if self._own.get("on_failure", ...) is None else options.default_handler()
        return None if handler is None or handler.name == self.name else handler

    @property
    def kind(self) -> type[Actor[Any]]:
        """The class is made on first use, because annotations may name what the module defines later."""
        chosen = self._options(), self._default_handler(), configuration.defaults().get("retry")
        if self._kind is None or self._kind[0] != chosen:
            self._kind = chosen, self._new_kind(*chosen[:2])
        return self._kind[1]

    def _new_kind(self, chosen: Options, default_handler: Any) -> type[Actor[Any]]:
        is_atomic, retry = hasattr(self.function, "_quark_is_atomic"), self._retry()
        run = staticmethod(self._in_last_turn() if is_atomic else self.function)
        if self.cron is not None:
            vars(run)["_quark_cron"] = self.cron
        is_timeout_final = self._is_timeout_final(retry, chosen.attempt_timeout)
        members = {
            METHOD: job(timeout=chosen.timeout, strict=chosen.strict)(run),
            "retry_policy": retry,
            "_quark_attempt_policy": chosen.attempt_policy._replace(is_timeout_final=is_timeout_final),
            "_quark_task": self.place,
            "_quark_definition": (_module_name(self.function), chosen.queue),
            "_quark_on_failure": chosen.on_failure and chosen.on_failure.name,
            "_quark_default_on_failure": default_handler and default_handler.name,
            **({} if chosen.keep_jobs is None else {"keep_jobs": chosen.keep_jobs}),
            "__module__": self.function.__module__,
            **({"turn_timeout": _NO_LIMIT} if is_atomic else {}),
        }
        return type(self.name, (Actor,), members)

    @cached_property
    def method(self) -> Method:
        """Its arguments and its result, checked."""
        method: Method = own_method(self.kind, METHOD)
        method.check_types()
        return method

    @cached_property
    def result_type(self) -> Any:
        return self.method.signature.return_annotation

    def _is_timeout_final(self, retry: Retry, limit: Optional[Seconds]) -> bool:
        """Asks the policy in advance, because code that is given up raises nothing. A start may set the limit too."""
        if limit is None:
            return is_final(retry, TimeoutError("the attempt took longer than attempt_timeout"), None)
        return is_final(retry, TimeoutError(f"the attempt took longer than attempt_timeout={limit}"), self.name)

    def _in_last_turn(self) -> Callable[..., Any]:
        """Returns an atomic function as a job whose end, with its result, is stored in the function's transaction."""

        def begin() -> Any:
            view = running.get()
            if view.job.progress() is not None:  # The work that an earlier attempt has reported was rolled back.
                view.job.report(b"null")
            return view

        def store(view: Any, result: object) -> object:
            if not running.get().would_keep_outcome(None):
                raise Discarded(f"{self.name} was told to stop, so its transaction is rolled back")
            if problem := view.job.keep_result(functools.partial(self.method.reply, result)):
                raise final(TypeError(problem.removeprefix("TypeError: ").removeprefix("UnfitResult: ")))
            return result

        def blocking(*values: Any, **names: Any) -> object:
            view = begin()
            with (turn := Turn(view.actor, is_last=True, is_atomic=True)):
                turn.set_purpose(Purpose(self.function, None, functools.partial(store, view)))
                return store(view, self.function(*values, **names))

        async def awaited(*values: Any, **names: Any) -> object:
            view = begin()
            async with (turn := Turn(view.actor, is_last=True, is_atomic=True)):
                turn.set_purpose(Purpose(self.function, None, functools.partial(store, view)))
                return store(view, await self.function(*values, **names))

        return functools.wraps(self.function)(awaited if inspect.iscoroutinefunction(self.function) else blocking)


def _module_name(function: Any) -> str:
    """Other processes import a script by the name of its file."""
    name = str(function.__module__)
    file = getattr(sys.modules.get(name), "__file__", None) if name in ("__main__", "__mp_main__") else None
    return name if file is None else str(os.path.splitext(os.path.basename(file))[0])


def _is_version_of(function: Any, other: Any) -> bool:
    """A file may be imported twice. A notebook runs an edited cell in the same namespace, but under a new file name."""
    new, old = inspect.unwrap(function), inspect.unwrap(other)
    files = {os.path.realpath(one.__code__.co_filename) for one in (new, old)}
    is_same_place = new.__globals__ is old.__globals__ or len(files) == 1
    return bool(is_same_place and function.__qualname__ == other.__qualname__)


def _check_function(function: Any) -> None:
    if not inspect.isfunction(inspect.unwrap(function) if callable(function) else function):
        advice = '; a name is given as @quark.task(name="…")' if isinstance(function, str) else ""
        raise TypeError(f"function={shortened(function)}: must be a `def` or `async def` function{advice}")
    name = function.__qualname__.rpartition("<locals>.")[2]
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"function={name!r}: yields, but a task has one result")
    if "." in name and next(iter(inspect.unwrap(function).__code__.co_varnames), None) in ("self", "cls"):
        raise TypeError(f"function={name!r}: is a method; a task is a plain function, and actors have @quark.job")
