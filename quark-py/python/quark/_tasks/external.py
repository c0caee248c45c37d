"""``@quark.external_task``: the declaration of a task that another program runs."""

import dis
import inspect
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Callable, NoReturn, Optional, TypeVar, overload

from .._actors.functions import plain_signature
from .._actors.proxies import Target
from .._actors.retries import final
from .definition import Definition
from .options import without_defaults
from .task import Task

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    _Parameters = ParamSpec("_Parameters")

_Result = TypeVar("_Result")


class _ExternalTask(Task[Any, Any]):
    """Is started like any task. Workers look for the class ``Task`` itself, and so leave it alone."""

    _quark_has_body = False

    def __call__(self, /, *values: Any, **names: Any) -> NoReturn:
        raise self._has_no_body(f'use {self.__name__}.start(…), or quark.step("name", {self.__name__}, …)')

    def _quark_kind(self) -> NoReturn:
        raise self._has_no_body("only the program that defines it can run it")

    def _quark_set_cron(self, cron: tuple[str, Optional[str]]) -> NoReturn:
        raise self._has_no_body("give @quark.cron to a task that starts it")

    def _has_no_body(self, advice: str) -> TypeError:
        return final(TypeError(f"{self.name} is an external task, which has no body here; {advice}"))

    def _quark_target(self, *, inherits: bool = False) -> Target:
        return super()._quark_target(inherits=inherits)._replace(encode=self._by_position)

    def _by_position(self, values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
        """The worker knows neither the names of the parameters nor their defaults.

        Unused defaults of ``None`` at the end are left out, so that workers which lack those parameters still fit.
        """
        try:
            given = plain_signature(self._definition.function).bind(*values, **names)
        except TypeError as error:
            raise TypeError(f"{self.name}: {error}") from None
        passed = set(given.arguments)
        given.apply_defaults()
        arguments = list(given.arguments.items())
        while arguments and arguments[-1][1] is None and arguments[-1][0] not in passed:
            arguments.pop()
        return self._definition.method.payload_without_names([value for _, value in arguments], {})


class _Decorator:
    """Returned by ``quark.external_task(…)`` with a name."""

    def __init__(self, name: Optional[str]) -> None:
        self._name = name

    def __call__(self, function: "Callable[_Parameters, _Result]", /) -> "Task[_Parameters, _Result]":
        definition = Definition(function, self._name, without_defaults())
        _check_declaration(function)
        return _ExternalTask(definition)


@overload
def external_task(function: "Callable[_Parameters, _Result]", /) -> "Task[_Parameters, _Result]": ...
@overload
def external_task(*, name: Optional[str] = None) -> _Decorator: ...
def external_task(function: Any = ..., /, *, name: Optional[str] = None) -> Any:
    """Declares a :func:`task` that another program runs, such as a worker in C++, C or Rust.

        @quark.external_task
        def render(scene: bytes, width: int = 640) -> bytes: ...

        picture = render.start(scene).result()

    It can be started, signalled, and used as a child, an undo or an ``on_failure``. All arguments are sent by position,
    with their defaults, except for unused defaults of ``None`` at the end. Its retries and other options are those of
    its worker. For mypy, let the function raise ``NotImplementedError``.

    Args:
        name: The name that the worker has given it; by default that of the function.
    """
    decorator = _Decorator(name)
    return decorator if function is ... else decorator(function)


def _check_declaration(function: Any) -> None:
    shown = f"function={function.__name__!r}"
    if inspect.iscoroutinefunction(function):
        raise TypeError(f"{shown}: declare it with `def`; astart() and steps are awaited all the same")
    if _has_body(inspect.unwrap(function)):
        raise TypeError(f"{shown}: has a body, which would never run; write `...`, or use @quark.task")
    # The signature would evaluate annotations, which may name what the module defines later.
    code = inspect.unwrap(function).__code__
    if code.co_kwonlyargcount or code.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS):
        name = code.co_varnames[code.co_argcount]
        raise TypeError(f"{shown}: its parameter {name!r} has no position, by which it could be sent")


def _has_body(function: Any) -> bool:
    """Returns whether it uses any variable, or any name but ``NotImplementedError``."""
    code = function.__code__
    uses_variable = any("FAST" in instruction.opname for instruction in dis.get_instructions(code))
    return uses_variable or bool({*code.co_names, *code.co_freevars} - {"NotImplementedError"})
