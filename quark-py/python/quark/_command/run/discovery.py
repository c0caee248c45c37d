"""Imports a program's modules, and finds their actors and tasks."""

import contextlib
import functools
import importlib
import inspect
import logging
import os
import pkgutil
import sys
from types import ModuleType
from typing import Any, Callable, Dict, List, Mapping, Sequence

from ..._actors.base import Actor
from ..._actors.encoding import methods_of
from ..._actors.functions import functions_of
from ..._runtime.around import Surroundings
from ..._silo import stores
from ..._tasks.task import Task, all_tasks
from .. import output
from ..options import UsageError
from . import slow_import


class ProgramError(Exception):
    """The program has raised an exception during its import or at the start of a lifespan, which is the cause."""


class Program:
    """What the modules, files and ``MODULE:NAME`` of a command stand for."""

    def __init__(self, targets: Sequence[str]) -> None:
        sys.path.insert(0, os.getcwd())
        self._actors: List[Any] = []
        self._modules: List[ModuleType] = []
        self._lifespans: Dict[str, Callable[[], Any]] = {}
        for target in targets:
            place, colon, name = target.partition(":")
            module = import_module(place)
            if colon and _is_lifespan(getattr(module, name, None)):
                self._lifespans[target] = getattr(module, name)
            else:
                self._actors += [actor for actor in (_named(module, name) if colon else _own(module)) if actor not in self._actors]
            self._modules += [] if colon else [module]

    async def options(self, stack: contextlib.AsyncExitStack, warns: bool = True) -> Dict[str, Any]:
        """Enters the lifespans, and returns the options of the silo."""
        options: Dict[str, Any] = {}
        actors = list(self._actors)
        for target, lifespan in self._lifespans.items():
            given = await _entered(target, lifespan, stack)
            given = dict(given) if isinstance(given, Mapping) else {"actors": given}
            actors += _listed(given.pop("actors", ()), f"what {target} yields", "; or a dict of the silo's options")
            actors += _listed(given.pop("tasks", ()), f"the tasks that {target} yields", "")
            if given.keys() & options.keys():
                raise _refused(f"{target} yields {min(given.keys() & options.keys())}, as another lifespan has")
            options.update(given)
        if not (actors or options.get("handlers") or options.get("handler")):
            raise _refused(f"{' and '.join(self._lifespans)} yields no actors, tasks or handlers")
        if warns:
            _warn_of_imported(actors, self._modules)
        if actors and stores.framework is not None:
            own = [options["around"]] if options.get("around") is not None else []
            outer = stores.framework.around_runs()
            options["around"] = Surroundings(outer, *own).of if own else outer
        tasks = [task for task in actors if isinstance(task, Task)]
        return {**options, "actors": [actor for actor in actors if not isinstance(actor, Task)], "tasks": tasks}


def _is_lifespan(value: Any) -> bool:
    """Returns whether this is a generator function behind a decorator."""
    inner = inspect.unwrap(value) if inspect.isfunction(value) else value
    return inner is not value and (inspect.isasyncgenfunction(inner) or inspect.isgeneratorfunction(inner))


async def _entered(target: str, lifespan: Callable[[], Any], stack: contextlib.AsyncExitStack) -> Any:
    try:
        manager = lifespan()
        return await stack.enter_async_context(manager) if hasattr(manager, "__aenter__") else stack.enter_context(manager)
    except Exception as error:
        raise ProgramError(f"{target} does not start") from error


def _warn_of_imported(found: List[Any], modules: List[ModuleType]) -> None:
    kinds = list(map(_class_of, found))
    inner = [task for task in all_tasks() for module in modules if task.__module__.startswith(f"{module.__name__}.")]
    named = {*inner, *(kind for module in modules for kind in _classes(module)), *filter(None, map(_handler_of, found))}
    for kind in named:
        if kind not in kinds and not any(isinstance(run, type) and isinstance(kind, type) and issubclass(run, kind) for run in kinds):
            text = "%s is only imported, and does not run here; add %s:%s to the command if it should"
            logging.getLogger("quark.run").warning(text, kind.__name__, kind.__module__, kind.__name__)
    # After `import billing`, a job may use `billing.refund` as a child or a compensation.
    others = sorted({task.__module__ for task in all_tasks() if task not in named and task not in kinds})
    if modules and others:
        text = "the tasks of %s are only imported, and do not run here, not even as children or compensations; add %s to the command if they should"
        logging.getLogger("quark.run").warning(text, ", ".join(others), " ".join(others))


def _handler_of(kind: Any) -> Any:
    """Returns the ``on_failure`` of a task, unless that is external."""
    handler = kind._definition.on_failure if isinstance(kind, Task) else None
    return handler if type(handler) is Task else None


def _with_handlers(kinds: List[Any]) -> List[Any]:
    """Adds the ``on_failure`` tasks of other modules. One with a queue of its own is left to the workers of that queue."""
    found = list(kinds)
    for kind in found:
        handler = _handler_of(kind)
        if handler is not None and handler not in found and handler.queue in ("default", kind.queue):
            found.append(handler)
    return found


def _refused(problem: str) -> UsageError:
    return UsageError(output.printable(problem), "quark run")


def import_module(place: str) -> ModuleType:
    """Takes the name of a module, or the path of its file."""
    is_path = place.endswith(".py") or os.sep in place
    name = place
    if is_path:
        if not os.path.exists(place):
            raise _refused(f"there is no file {place}")
        name = _make_importable(os.path.abspath(place))
    if not all(name.split(".")):
        raise _refused(f"MODULE {place!r}: must be a module, a file or MODULE:NAME, as in shop, shop.py and shop:Cart")
    try:
        with slow_import.watched(name):
            module = importlib.import_module(name)
    except Exception as error:
        if isinstance(error, ModuleNotFoundError) and f"{name}.".startswith(f"{error.name}."):
            raise _refused(f"there is no module {name}, neither in {os.getcwd()} nor installed") from None
        raise ProgramError(f"{place} cannot be imported") from error
    meant = place if is_path else f"{name}.py"
    if os.path.isfile(meant) and not os.path.isdir(name):
        origin = getattr(module, "__file__", None)
        if origin is None or not os.path.samefile(origin, meant):
            raise _refused(f"Python has another module of the name {name}; rename {meant}")
    return module


def _make_importable(path: str) -> str:
    """Puts the folder above a file's package on the search path, and returns the name of its module."""
    folder, name = os.path.split(path.removesuffix(".py").removesuffix(f"{os.sep}__init__"))
    while os.path.exists(os.path.join(folder, "__init__.py")) and os.path.basename(folder):
        folder, name = os.path.dirname(folder), f"{os.path.basename(folder)}.{name}"
    sys.path.insert(0, folder)
    return name


def _class_of(actor: Any) -> Any:
    return actor.func if isinstance(actor, functools.partial) else actor


def _is_actor(value: Any) -> bool:
    kind = _class_of(value)
    return isinstance(value, Task) or isinstance(kind, type) and issubclass(kind, Actor) and kind is not Actor


def _classes(module: ModuleType) -> List[Any]:
    """Returns the tasks and actor classes in a module, except those that can only be bases."""
    public = [value for name, value in vars(module).items() if not name.startswith("_") and isinstance(value, type)]
    tasks = [value._quark_plain for value in vars(module).values() if type(value) is Task]
    tasks += [task for task in all_tasks() if task.__module__ == module.__name__]  # Such as static methods.
    return [*(kind for kind in public if _is_actor(kind) and not inspect.isabstract(kind) and _has_work(kind)), *dict.fromkeys(tasks)]


def _has_work(kind: Any) -> bool:
    return bool(methods_of(kind).callable) or any(member.cron for member in functions_of(kind).values())


def defined(module: ModuleType) -> List[Any]:
    """Returns the classes and tasks of a module itself. It may import others only to call them."""
    check_crons(module)
    exported = [getattr(module, name, None) for name in getattr(module, "__all__", ())]
    return [kind for kind in _classes(module) if kind in exported or f"{kind.__module__}.".startswith(f"{module.__name__}.")]


def check_crons(module: ModuleType) -> None:
    """Refuses functions that have a schedule, but are no tasks."""
    for name, value in vars(module).items():
        if inspect.isfunction(value) and hasattr(value, "_quark_cron"):
            raise _refused(f"{module.__name__}.{name} has @quark.cron, but would never run; add @quark.task below that")


def _own(module: ModuleType) -> List[Any]:
    own = defined(module)
    if not own:
        imported = [f"{kind.__module__}:{kind.__name__}" for kind in _classes(module)]
        hint = f"; to run those that it imports: quark run {' '.join(imported)}" if imported else _hint_at_submodules(module)
        raise _refused(f"{module.__name__} defines no task, and no subclass of quark.Actor with a public method{hint}")
    return _with_handlers(own)


def _hint_at_submodules(package: ModuleType) -> str:
    inner = [found.name for found in pkgutil.iter_modules(getattr(package, "__path__", []))]
    usual = [f"{package.__name__}.{name}" for name in inner if name in ("tasks", "jobs", "workflows", "actors")]
    if usual:
        return f"; try: quark run {' '.join(usual)}"
    return f"; name the module that has them, as in {package.__name__}.{inner[-1]}" if inner else ""


def _named(module: ModuleType, name: str) -> List[Any]:
    if not hasattr(module, name):
        there = ", ".join(kind.__name__ for kind in _classes(module)) or "no tasks or actors"
        raise _refused(f"{module.__name__} has no {name!r}; it has {there}")
    named = _listed(getattr(module, name), f"{module.__name__}:{name}", "; or a function with @contextlib.asynccontextmanager that yields them")
    if not named:
        raise _refused(f"{module.__name__}:{name} is empty")
    return named


def _listed(value: Any, what: str, other_form: str) -> List[Any]:
    listed = list(value) if isinstance(value, (list, tuple)) else [value]
    if not all(map(_is_actor, listed)):
        raise _refused(f"{what} must be a subclass of quark.Actor, a functools.partial of one, a task, or a list of them{other_form}")
    return listed
