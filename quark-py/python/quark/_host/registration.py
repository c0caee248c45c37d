"""Checks the actor classes given to a silo, and decides whether each runs on threads or on the event loop."""

import functools
import inspect
import weakref
from numbers import Number
from typing import Any, Callable, Dict, Iterable, List, Optional, Tuple, Type

from .._actors.base import FREE_NAMES, SETTINGS, Actor, hidden_by_actor
from .._actors.collections import check_collections, collections_of, values_of
from .._actors.encoding import Method, State, methods_of, own_method
from .._actors.functions import functions_of, member_of, plain_signature
from .._actors.proxies import id_text
from .._actors.retries import Retry
from .._runtime import configuration, logging, requests
from .._runtime.errors import InvalidArgumentError
from .._runtime.process import is_async
from .._values import secrets
from .._values.converter import warn
from .._values.messages import shortened
from . import unawaited
from .lifecycle import Hook, Runner, run_on_loop

#: Type name, function that runs jobs, whether it also takes the bridge of its event loop, and options.
NativeActor = Tuple[str, Callable[..., None], bool, Dict[str, Any]]


def native_actors(
    actors: Optional[Iterable[Any]], tasks: Optional[Iterable[Any]], handler_context: requests.HandlerContext, silo: Any
) -> List[NativeActor]:
    """Returns a silo's actor classes and tasks in the form that the native module expects. A class is given as a class or a
    ``functools.partial`` of it.
    """
    actors, tasks = () if actors is None else actors, () if tasks is None else tasks
    if not isinstance(tasks, Iterable):
        raise TypeError(f"tasks={tasks!r}: must be a list of tasks, as in [welcome]")
    if isinstance(actors, (type, functools.partial)) or not isinstance(actors, Iterable):
        raise TypeError(f"actors={actors!r}: must be a list of classes, as in [Cart]")
    if is_async(silo):
        unawaited.watch()
    silo_reference = weakref.ref(silo)  # The silo owns what is created here. A reference back would keep it alive.
    kinds: Dict[str, Type[Actor[Any]]] = {}
    found = []
    for given in [*actors, *dict.fromkeys(_class_of_task(task, silo) for task in tasks)]:
        create = given if isinstance(given, functools.partial) else functools.partial(given)
        kind = create.func
        if not isinstance(kind, type) or not issubclass(kind, Actor) or kind is Actor:
            advice = "; give it in tasks=[…]" if hasattr(given, "_quark_kind") else ""
            raise TypeError(f"actors: {given!r} is not a subclass of quark.Actor{advice}")
        if kind.type_name in kinds and hasattr(kind, "_quark_task"):
            first, second = (getattr(one, "_quark_task", one.__qualname__) for one in (kinds[kind.type_name], kind))
            raise TypeError(f'tasks: {first} and {second} have the same name {kind.type_name!r}; give one @quark.task(name="…")')
        if kind.type_name in kinds:
            names = f"{kinds[kind.type_name].__qualname__} and {kind.__qualname__}"
            raise TypeError(f"actors: {names} have the same type_name {kind.type_name!r}")
        kinds[kind.type_name] = kind
        found.append(_native_actor(create, handler_context, silo_reference))
    return found


def runners_of_tasks(tasks: Iterable[Any], handler_context: requests.HandlerContext, silo: Any) -> Dict[str, Runner]:
    """Returns those of the ``def`` tasks, for a process that runs them for a silo elsewhere."""
    found = native_actors(None, tasks, handler_context, silo)
    return {name: getattr(start, "__self__") for name, start, needs_loop, _ in found if not needs_loop}


def _class_of_task(task: Any, silo: Any) -> Any:
    if not hasattr(task, "_quark_kind"):
        raise TypeError(f"tasks: {shortened(task)} is not a function with @quark.task")
    kind = task._quark_kind()
    if not is_async(silo) and member_of(kind, "run").kind() is inspect.iscoroutinefunction:
        raise TypeError(f"{kind._quark_task} is an `async def`, which needs an event loop: use quark.Silo")
    return kind


def _native_actor(
    create: "functools.partial[Any]",
    handler_context: requests.HandlerContext,
    silo: Callable[[], Any],
) -> NativeActor:
    """Returns an actor class in the form that the native module expects."""
    kind: Any = create.func
    has_loop = is_async(silo())
    methods = _methods(kind, has_loop)
    crons = [(name, *member.cron) for name, member in functions_of(kind).items() if member.cron]
    if not methods and not crons:
        raise TypeError(f"{kind.__name__} has no methods without a leading _")
    try:
        plain_signature(create).bind()
    except TypeError as error:
        how = f"pass dependencies as functools.partial({kind.__name__}, …)"
        raise TypeError(f"{kind.__name__}: {error}; {how}") from error
    given_hooks = [_hook(kind, name, has_loop) for name in ("on_activate", "on_deactivate")]
    needs_loop = [method.function for method in methods.values() if method.is_async]
    coroutine = next(iter(needs_loop + list(filter(inspect.iscoroutinefunction, given_hooks))), None)
    if coroutine is not None and not has_loop:
        raise TypeError(f"{coroutine.__qualname__} is an `async def`, which needs an event loop: use quark.Silo")
    if has_loop and coroutine is None:  # Timers may call coroutine functions with a leading `_`.
        members = functions_of(kind).values()
        coroutine = next((member.value for member in members if member.kind() is inspect.iscoroutinefunction), None)
    for method in methods.values():
        method.check_types()
    hooks = [
        Hook(_do_nothing if coroutine is not None and function in vars(Actor).values() else function)
        for function in given_hooks
    ]
    state = State(kind)
    runner = Runner(create, methods, (hooks[0], hooks[1]), state, handler_context, silo, coroutine is not None)
    options = {name: getattr(kind, name) for name in ("on_failure", "encoding", "schema")}
    jobs = [runner.runnable(own_method(kind, name)) for name, member in functions_of(kind).items() if member.is_job]
    for job in jobs:
        if job.name not in methods:
            job.check_types()
    options.update(_settings(kind, bool(jobs)))
    policy = runner.retry_policy = _retry_policy(kind)
    options["retry_policy"] = policy
    options["jobs"] = [job.name for job in jobs]
    options["lenient_jobs"] = [job.name for job in jobs if not job.member.is_strict]
    options["job_timeouts"] = [(job.name, job.member.job_timeout) for job in jobs if job.member.job_timeout]
    for name, *_ in crons:
        try:
            runner.reminder_arguments(name, ())
        except (TypeError, InvalidArgumentError) as error:
            raise TypeError(f"{own_method(kind, name).full_name}: @quark.cron cannot call it: {error}") from None
    options["crons"] = crons
    if hasattr(kind, "_quark_task"):
        options["task"], options["failure_task"] = kind._quark_definition, kind._quark_on_failure
        options["default_failure_task"] = kind._quark_default_on_failure
        options["attempt_policy"] = kind._quark_attempt_policy
    elif jobs and (handler := configuration.defaults().get("on_failure")) is not None:
        handler = configuration.imported("defaults['on_failure']", handler) if isinstance(handler, str) else handler
        options["default_failure_task"] = handler.name
    options["parameters"] = [(method.name, method.parameters.spellings()) for method in methods.values()]
    options["has_collections"], options["logs"] = check_collections(kind)
    options["secrets"] = _secret_places(kind, state, [*methods.values(), *jobs])
    options["default_state"] = state.default
    options["interleaved"] = [method.name for method in methods.values() if method.is_interleaved]
    options["methods"] = [(method.name, method.signature_text) for method in methods.values()]
    has_supervisor = kind.supervisor not in (None, Actor.supervisor)
    options["supervisor"] = functools.partial(_supervisor, kind.supervisor) if has_supervisor else None
    start = runner.start_on_thread if coroutine is None else run_on_loop(runner)
    return kind.type_name, start, coroutine is not None, options


def _secret_places(kind: Any, state: State, methods: List[Method]) -> List[str]:
    found = state.secret_places(secrets.WHOLE_STATE)
    found += [secrets.STATE] * bool(found)
    for collection in collections_of(kind).values():
        found += values_of(collection, kind).secret_places(secrets.collection(collection._name))
    return found + [place for method in methods for place in method.secret_places()]


def _settings(kind: Any, has_jobs: bool) -> Dict[str, Any]:
    """Returns the valid settings of a class. It may mean something else by their names, so an invalid
    one stops only a class with jobs, and only if ``Actor`` declares it.
    """
    settings = {}
    for name, (is_valid, expected) in SETTINGS.items():
        is_declared = hasattr(Actor, name)
        if not is_declared and not any(name in vars(base) for base in kind.__mro__):
            continue
        value = inspect.getattr_static(kind, name) if name in FREE_NAMES else getattr(kind, name)
        if is_valid(value):
            settings[name] = value
        elif not hasattr(value, "__get__") and _may_be_meant_as_setting(name, value):
            problem = f"{kind.__name__}.{name}={shortened(value)}: must be {expected}"
            if has_jobs and is_declared:
                raise InvalidArgumentError(problem)
            logging.logger("quark.handler").warning("%s to be a setting; Quark uses %s", problem, getattr(Actor, name, "its default"))
    return settings


def _may_be_meant_as_setting(name: str, value: object) -> bool:
    """Many classes have ``threads`` of their own, so there it takes a number, or a string as read from a variable or a file."""
    return name != "threads" or isinstance(value, (Number, str, bytes))


def _retry_policy(kind: Any) -> Retry:
    """Returns the policy of a class. It may mean something else by that name, so no value stops it."""
    value = inspect.getattr_static(kind, "retry_policy", None)
    if isinstance(value, Retry):
        return value
    if value is not None and not hasattr(value, "__get__"):
        text = "%s.retry_policy=%s: must be a quark.Retry to be a setting; Quark uses its default"
        logging.logger("quark.handler").warning(text, kind.__name__, shortened(value))
    return Retry()


def _supervisor(find: Callable[[str], Any], actor_id: str) -> Optional[Tuple[str, str]]:
    """Returns the type name and id of an actor's supervisor, or None."""
    found = find(actor_id)
    return None if found is None else (getattr(found[0], "type_name", found[0]), id_text(found[1]))


def _methods(kind: Any, has_loop: bool) -> Dict[str, Method]:
    """Returns the methods that a silo can run, and warns of everything else that looks like one."""
    found = methods_of(kind)
    methods, reasons = {}, [*found.left_out.values(), *hidden_by_actor(kind)]
    for name, method in found.callable.items():
        method = method if has_loop else method.without_loop()
        if method.is_async and not has_loop and not (method.member.is_ordinary and _is_async(method.member.value)):
            reasons.append(f"{method.full_name} cannot be called: it needs an event loop, so use quark.Silo")
        else:
            methods[name] = method
    for reason in reasons:
        warn(kind, reason)
    return methods


def _is_async(function: Any) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)


def _hook(kind: Any, name: str, has_loop: bool) -> Callable[..., Any]:
    member = member_of(kind, name)
    if member.kind() in (inspect.isgeneratorfunction, inspect.isasyncgenfunction) and member.is_ordinary:
        warn(kind, f"{kind.__name__}.{name} yields, so its code never runs; a hook must return")
    if not any(map(inspect.isfunction, member.layers())):
        function: Callable[..., Any] = getattr(kind, name)
        return function
    function = member.function if has_loop or inspect.iscoroutinefunction(member.declared) else member.plain
    if member.owner is Actor or inspect.iscoroutinefunction(function):
        return function

    @functools.wraps(function)
    def checked(*values: Any) -> None:
        result = function(*values)
        if inspect.iscoroutine(result):
            result.close()
            way_out = "make it an `async def`, and give its decorators functools.wraps"
            warn(kind, f"{kind.__name__}.{name} returned a coroutine, which does not run; {way_out}")

    return checked


async def _do_nothing(*arguments: object) -> None:
    """Replaces the default hooks on an event loop, because as `def` functions they would need a thread."""
