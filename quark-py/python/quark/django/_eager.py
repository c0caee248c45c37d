"""When and where the jobs of ``eager`` run in a Django project: at the commit, and in a test on its connections."""

import asyncio
import contextlib
import contextvars
import functools
from collections.abc import Iterator
from typing import Any, Callable, Optional

from asgiref.sync import async_to_sync, sync_to_async

from .._runtime.process import has_running_loop
from .._sql import eager_store, stand_in
from .._tasks import eager
from . import _connections, _internals, _project, _test_cases

#: The options of ``QUARK`` that concern such a worker.
_OPTIONS = ("around", "default_timeout", "max_state")

_postponed: "contextvars.ContextVar[Optional[list[str]]]" = contextvars.ContextVar("quark_postponed", default=None)


class _Host(eager.Host):
    """The queries of an ``async`` task run on the caller's thread, which may be the one that Django has for them."""

    def block(self, work: eager.Work) -> None:
        with _options() as options:
            kept = {name: options[name] for name in _OPTIONS if name in options}

            async def run() -> None:
                await work(eager.Place(kept, functools.partial(_on_caller, asyncio.get_running_loop())))

            if has_running_loop():
                super().block(lambda place: work(place._replace(options=kept)))
            else:
                async_to_sync(run, force_new_loop=True)()

    async def wait(self, work: eager.Work) -> None:
        await sync_to_async(self.block)(work)


def _on_caller(loop: asyncio.AbstractEventLoop, function: Callable[[], Any]) -> Any:
    """Takes the way of the queries of an ``async`` task."""

    def call() -> Any:
        with _connections.left_to_caller():
            return function()

    return asyncio.run_coroutine_threadsafe(sync_to_async(call)(), loop).result()


def _options() -> "contextlib.AbstractContextManager[dict[str, Any]]":
    if _test_cases.is_in_charge():
        return _test_cases.running_eagerly()
    return contextlib.nullcontext(_project.options_without_work(_project.closed_afterwards))


def install() -> None:
    """Has Quark follow ``QUARK["eager"]``, and gives ``quark.ref`` the client of a ``TestCase``."""
    eager_store.of_framework = _test_cases.eager_store
    stand_in.client_of_framework = _test_cases.client
    eager.host = _Host()


class _AtCommit:
    """The ``on_commit`` hook that runs the jobs of one transaction."""

    def __init__(self, runner: eager.Runner) -> None:
        self._runner = runner
        self._jobs: list[str] = []

    @classmethod
    def of(cls, connection: Any, runner: eager.Runner) -> "_AtCommit":
        found = next((hook for hook in _internals.hooks(connection) if isinstance(hook, cls)), None)
        if found is None:
            _internals.on_commit(connection, found := cls(runner))
        return found

    def add(self, jobs: list[str]) -> None:
        self._jobs += jobs

    def __call__(self) -> None:
        self._runner.run(self._jobs)


class _AtRelease:
    """Within a ``TestCase``, a transaction is a savepoint. This wrapper of queries sees its end."""

    def __init__(self, release: str, hook: _AtCommit) -> None:
        self._release, self._hook = release, hook

    @classmethod
    def hook_of(cls, connection: Any, savepoint: str, runner: eager.Runner) -> _AtCommit:
        release, wrappers = connection.ops.savepoint_commit_sql(savepoint), connection.execute_wrappers
        found = next((one for one in wrappers if isinstance(one, cls) and one._release == release), None)
        if found is None:
            wrappers.insert(0, found := cls(release, _AtCommit(runner)))  # Django removes those of others from the end.
        return found._hook

    def __call__(self, execute: Callable[..., Any], sql: object, values: object, many: bool, context: Any) -> Any:
        if sql != self._release:
            return execute(sql, values, many, context)
        context["connection"].execute_wrappers.remove(self)
        result = execute(sql, values, many, context)
        self._hook()
        return result


def run_at_commit(connection: Any, jobs: list[str]) -> None:
    """Follows a start, a signal or a cancellation. It does nothing without ``eager``."""
    if (runner := eager.runner()) is None:
        return
    if runner.is_in_job():
        runner.run(jobs)
    elif jobs and (postponed := _postponed.get()) is not None:
        postponed += jobs
    elif (savepoint := _internals.outer_savepoint(connection)) is not None:
        _AtRelease.hook_of(connection, savepoint, runner).add(jobs)
    elif connection.in_atomic_block and not _test_cases.is_in_test_case(connection):
        _AtCommit.of(connection, runner).add(jobs)
    else:
        runner.run(jobs)


@contextlib.contextmanager
def postponed(connection: Any) -> Iterator[None]:
    """The jobs that are started within run together, and not before its end."""
    jobs: list[str] = []
    token = _postponed.set(jobs)
    try:
        yield
    finally:
        _postponed.reset(token)
        if jobs:
            run_at_commit(connection, jobs)
