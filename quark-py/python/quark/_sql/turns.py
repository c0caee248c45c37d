"""Atomic methods: the commit of their turn joins a transaction of the application.

The method runs on a thread or in a task of its own, which keeps the transaction open after it has returned. The turn goes on as any
other, and its commit comes back there, to be run in place of the store. Before each COMMIT, on any store, the native turn decides whether
the outcome is kept.
"""

import contextlib
import contextvars
import dataclasses
import functools
import inspect
import weakref
from concurrent.futures import Future, wait
from typing import Any, AsyncContextManager, Callable, ContextManager, Hashable, Iterator, NamedTuple, Optional, Set, TypeVar, Union, cast

from .. import _quark
from .._actors.base import Actor
from .._actors.functions import member_of
from .._actors.interleaving import Discarded
from .._actors.refusals import own
from .._actors.retries import final
from .._workflows.step_levels import is_in_atomic_task, running_job, running_task
from .._runtime import logging, requests
from .._runtime.errors import CallCancelledError, ConflictError, InvalidArgumentError
from .._runtime.owner import running
from .._runtime.unwinding import CodeOnThread
from .._values.messages import shortened
from . import stand_in
from .after_commit import AfterCommit
from .savepoints import Savepoints
from .sessions import Breaker
from .statements import Execute, Statement, explained, server_error
from .threads import Threads

Function = TypeVar("Function", bound=Callable[..., Any])

_BEGIN, _END = Statement("SELECT quark.begin_turn()"), Statement("SELECT quark.end_turn()")
_JOIN = "SELECT quark.join_turn({})"
#: In seconds. The silo tells only event loops of a cancellation, so a thread has to ask.
_CANCELLATION_POLL = 0.25


class Open(NamedTuple):
    """An open transaction."""

    #: The connection or session for the method.
    given: Any
    execute: Execute
    #: Raises an error if the transaction is lost, as after a swallowed error. Drivers would end it without one.
    check: Callable[[], Any]
    #: Returns the context manager of a savepoint.
    nested: Callable[[], Any]
    #: What the framework names as the connection of each statement.
    connection: Any = None
    #: Takes a function to call after the commit, before any code of the application.
    after_commit: Optional[Callable[[Callable[[], None]], object]] = None
    #: The `stores.Framework` that starts tasks and sends signals in place of `execute`.
    framework: Any = None
    #: Whether the results of `execute` and `check` are awaited.
    is_async: bool = False
    #: The connection of a blocking driver, whose session ends if the task is cancelled.
    raw: Any = None
    #: Surrounds a `def` method.
    around: Callable[[], ContextManager[None]] = contextlib.nullcontext
    #: Takes a message in place of `execute`, and returns what its `send` or `send_async` would.
    sender: Optional[Callable[[Any], Any]] = None
    #: False if the store is elsewhere, so that the transaction commits by itself.
    has_store: bool = True

    def send(self, message: Any) -> Any:
        """Returns the id of the message's job, or an awaitable of that if the transaction `is_async`."""
        if self.sender is not None:
            return self.sender(message)
        return message.send_async(self.execute) if self.is_async else message.send(self.execute)


class Source(NamedTuple):
    """Where transactions come from. Each function takes the `origin`, and its context manager commits unless an error passes it."""

    #: The pool, the maker of sessions or the name of the database, or a function that gets it from the actor.
    origin: Any
    begin: Callable[[Any], ContextManager[Open]]
    begin_async: Optional[Callable[[Any], AsyncContextManager[Open]]]
    #: In place of `begin` on a thread of the application.
    begin_plain: Optional[Callable[[Any], ContextManager[Open]]] = None


@dataclasses.dataclass
class Running:
    """The transaction of the running atomic method."""

    #: None outside of actors and tasks, as are the savepoints.
    turn: Any
    source: Hashable
    open: Open
    method: str
    after_commit: AfterCommit
    savepoints: Optional[Savepoints] = None
    #: The tasks and threads that the method has begun still have this in their context, but must not use the connection.
    has_ended: bool = False


class _RolledBack(Exception):
    """The turn has ended without a commit."""


_running: "contextvars.ContextVar[Optional[Running]]" = contextvars.ContextVar("quark_transaction", default=None)
_threads: "weakref.WeakKeyDictionary[Any, Threads]" = weakref.WeakKeyDictionary()
#: An event loop has only weak references to its tasks.
_tasks: Set[Any] = set()


def running_transaction() -> Optional[Running]:
    found = _running.get()
    if found is None or found.has_ended:
        return None
    # Code that was given up keeps its broken transaction. Without one, the tasks that it starts would be stored.
    is_in_turn = found.turn is None or found.turn.actor_id is not None or found.turn.ticket and found.turn.ticket.is_given_up
    return found if is_in_turn else None


def is_left_over() -> bool:
    """Returns whether the running code has outlived an atomic method, whose turn may still be ending."""
    found = _running.get()
    return found is not None and found.has_ended and found.turn is running.get()


def begin_savepoint() -> Callable[[], None]:
    """Returns the function to call if the savepoint that begins now is rolled back."""
    if (found := running_transaction()) is None:
        return lambda: None
    drop_later_work, drop_messages = found.after_commit.begin_savepoint(), found.savepoints.begin() if found.savepoints else lambda: None

    def rolled_back() -> None:
        drop_later_work()
        drop_messages()

    return rolled_back


def given_by(begin: Any, function: str) -> Any:
    """Returns the connection or session of the running atomic method, whose source has this `begin`."""
    found = running_transaction()
    if found is None or cast(Any, found.source)[0] is not begin:
        raise InvalidArgumentError(f"{function}() works only within a method that has @{function.rpartition('.')[0]}.atomic")
    return found.open.given


def decorator(argument: str, source: Source) -> Callable[[Function], Function]:
    """Returns :func:`atomic` for a source, unless its `argument` was left out, and is the method itself."""
    name = getattr(source.origin, "__qualname__", "").rpartition("<locals>.")[2]
    if inspect.isfunction(source.origin) and "." in name and not name.endswith("<lambda>"):
        raise TypeError(f"{argument}={name!r}: is a method; write atomic({argument}) above it")
    return functools.partial(atomic, source)


def atomic(source: Source, method: Function) -> Function:
    """Returns the method that runs in a transaction of the source."""
    if not inspect.isfunction(method):
        raise TypeError(f"method={shortened(method)}: must be a function, or a method of an actor class; @quark.task goes above atomic")
    if inspect.iscoroutinefunction(method) and source.begin_async is None:
        raise TypeError(f"method={method.__qualname__!r}: is an `async def`, and these transactions need a `def` method")

    is_method = "." in method.__qualname__.rpartition("<locals>.")[2]

    def call(values: Any, names: Any) -> "Union[_Call, _PlainCall]":
        work, owner = functools.partial(method, *values, **names), running.get()
        if values and (is_method or isinstance(values[0], Actor)):
            return _Call(source, method, values[0], work, _origin(source, values[0]))
        if owner is None:
            return _PlainCall(source, method, work, _origin(source))
        return _Call(source, method, _actor_of(owner), work, _origin(source))

    @functools.wraps(method)
    def blocking(*values: Any, **names: Any) -> Any:
        return call(values, names).run()

    @functools.wraps(method)
    async def awaited(*values: Any, **names: Any) -> Any:
        return await call(values, names).run_async()

    wrapper = awaited if inspect.iscoroutinefunction(method) else blocking
    setattr(wrapper, "_quark_is_atomic", True)
    return cast(Function, wrapper)


def _origin(source: Source, *actor: Any) -> Any:
    """A function that gives it gets the actor of a method, and nothing for a plain function."""
    return source.origin(*actor) if inspect.isfunction(source.origin) else source.origin


def _actor_of(owner: Any) -> Any:
    """Returns the actor of a turn, or of an interleaved method."""
    view = owner.ticket._view if getattr(owner, "ticket", None) is not None else owner
    return view.actor if hasattr(view, "actor") else view.object


def _is_in_atomic_turn(actor: Any) -> bool:
    """Returns whether the running code is a turn that Quark has begun for an atomic method. Any other code could go on after such a
    method, without seeing its rows, and wait for their locks.
    """
    turn = running.get()
    if not isinstance(actor, Actor) or turn is not cast(Any, actor)._quark_turn or is_left_over():
        return False
    if turn.ticket and turn.ticket.is_atomic:
        return True
    name = turn.ticket.method if turn.ticket else turn.timer or turn.request and turn.request.method_name
    return bool(name) and member_of(type(actor), name).is_atomic


class _PlainCall:
    """The call of an atomic function outside of actors and tasks, which is an ordinary transaction."""

    def __init__(self, source: Source, method: Any, work: Callable[[], Any], origin: Any) -> None:
        self._source, self._name, self._work, self._origin = source, method.__qualname__, work, origin
        outer = running_transaction()
        self._outer = outer if outer is not None and outer.source == (source.begin, origin) else None
        self._after_commit = AfterCommit(self._name)

    def run(self) -> Any:
        if self._outer is not None:
            with self._outer.open.nested():
                return self._work()
        result = None
        with (self._source.begin_plain or self._source.begin)(self._origin) as transaction:
            with self._entered(transaction), transaction.around():
                result = self._work()
            self._after_commit.confirm(transaction)
        self._after_commit.run()
        return result

    async def run_async(self) -> Any:
        if self._outer is not None:
            async with self._outer.open.nested():
                return await self._work()
        result = None
        async with cast(Any, self._source.begin_async)(self._origin) as transaction:
            with self._entered(transaction):
                result = await self._work()
            await self._after_commit.confirm_async(transaction)
        await self._after_commit.run_async()
        return result

    @contextlib.contextmanager
    def _entered(self, transaction: Open) -> Iterator[None]:
        entered = Running(None, (self._source.begin, self._origin), transaction, self._name, self._after_commit)
        token = _running.set(entered)
        try:
            yield
        finally:
            entered.has_ended = True
            _running.reset(token)


class _Call:
    """One call of an atomic method."""

    def __init__(self, source: Source, method: Any, actor: Any, work: Callable[[], Any], origin: Any) -> None:
        if not _is_in_atomic_turn(actor):
            if (task := running_task()) is not None:
                problem = f"is atomic, but the task {task} that calls it is not; make it a step, or make that task atomic too"
                raise final(InvalidArgumentError(f"function={method.__qualname__!r}: {problem}"))
            advice = "make the turn that calls it atomic too; in a job, make it a step; from a hook or an interleaved method, enqueue or call it"
            raise InvalidArgumentError(f"method={method.__qualname__!r}: is atomic, so it must be a turn of its own or part of one; {advice}")
        self._source, self._actor, self._work, self._name = source, actor, work, method.__qualname__
        self._origin = origin
        self._turn, self._key, outer = running.get(), (source.begin, self._origin), _running.get()
        self._outer = outer if outer is not None and outer.turn is self._turn and outer.source == self._key else None
        self._is_inner = outer is not None and outer.turn is self._turn
        purpose = self._turn.ticket and self._turn.ticket.purpose
        self._step = purpose and purpose.step
        # A decorator above `atomic` may still change the result.
        is_whole = purpose and getattr(purpose.function, "__wrapped__", None) is method and not self._is_inner
        self._store_result = purpose.store if is_whole else None
        self._joined: Optional[_quark.Transaction] = None
        self._outcome: "Future[Any]" = Future()
        self._breaker = Breaker()
        self._is_kept = self._has_joined = self._may_commit = self._is_committed = False
        self._after_commit = AfterCommit(self._name)
        self._entered: Optional[Running] = None

    def run(self) -> Any:
        if self._outer is not None:
            with self._outer.open.nested():
                return self._work()
        runner = self._actor._quark_runner
        most = inspect.getattr_static(type(self._actor), "threads", None)
        threads = _threads.get(runner) or _threads.setdefault(runner, Threads(most if type(most) is int and most > 0 else 32))
        threads.run(functools.partial(contextvars.copy_context().run, self._hold))
        # In a test cluster, the connection may be the test's own.
        job = running_job() if running_task() is not None and not stand_in.current() else None
        if job is not None and not self._watch(job):
            error = CallCancelledError(f"{self._name} was given up, so its transaction is rolled back")
            self._give_up(error)
            wait([self._outcome])  # This thread stays, so that the worker still counts the hung one.
            raise error
        return self._result()

    def _watch(self, job: Any) -> bool:
        """Rolls the transaction back as soon as its outcome is lost. Returns False if the job is given up."""
        try:
            while not wait([self._outcome], _CANCELLATION_POLL).done:
                if job.is_given_up:
                    return False
                if not self._breaker.is_tripped and not self._turn.would_keep_outcome(self._step):
                    self._breaker.trip()
        except BaseException as error:  # The pool or the end of a stop has interrupted this thread.
            self._give_up(error)
            raise
        return True

    def _give_up(self, error: BaseException) -> None:
        """Frees the locks and the turn for the next attempt."""
        self._breaker.trip()
        if self._joined:
            self._joined.end((None, f"{self._name} was given up, so its transaction is rolled back"))
        self._turn.ticket.give_up(error)

    def _decide(self, result: Any) -> None:
        """Precedes each COMMIT, and raises an error unless the outcome is kept."""
        # Without a joined commit, nothing could roll the rows back if the result cannot be stored.
        if not self._joined and self._store_result is not None:
            self._store_result(result)
        # The code around an atomic function of another database goes on, and may still be stopped.
        decide = self._turn.would_keep_outcome if self._is_inner else self._turn.keep_outcome
        if not decide(self._step):
            raise self._discarded()
        self._is_kept = True

    def _discarded(self) -> Discarded:
        return Discarded(f"{self._name} was told to stop, so its transaction is rolled back")

    def _result(self) -> Any:
        if (error := self._outcome.exception()) is None:  # `result` alone overlooks an exception that is falsy.
            return self._outcome.result()
        try:
            raise error
        finally:
            del error, self._outcome  # The traceback leads to both, and the cycle would keep the method's variables.

    def _hold(self) -> None:
        result = None
        try:
            with CodeOnThread(running_job()), self._source.begin(self._origin) as transaction:
                joined = self._join(transaction)
                self._enter(transaction)
                with self._breaker.armed(transaction.raw):
                    if joined:
                        with explained():
                            transaction.execute(_BEGIN)
                    with self._in_method(), transaction.around():
                        result = requests.call_on_thread(self._work, self._name)
                    self._after_commit.confirm(transaction)
                    _meet_arrivals(None)
                    if joined:
                        with explained():
                            transaction.execute(_END)
                    else:
                        transaction.check()
                self._decide(result)
                if joined:
                    self._outcome.set_result(result)
                    transaction.execute(_joining(joined.wait(None)))
                    self._has_joined = True
                self._may_commit = True
        except BaseException as error:
            self._leave()
            self._failed(error)
        else:
            self._leave()
            try:
                self._after_commit.run()
            finally:
                self._ended(result)

    async def run_async(self) -> Any:
        import asyncio

        if self._outer is not None:
            async with self._outer.open.nested():
                return await self._work()
        task = asyncio.ensure_future(self._hold_async())
        _tasks.add(task)
        task.add_done_callback(_tasks.discard)
        outcome = asyncio.wrap_future(self._outcome)
        try:
            await asyncio.wait([outcome, task], return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            job = running_job() if self._is_kept else None
            while job is not None and job.is_committing and not (outcome.done() or task.done()):
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([outcome, task], timeout=_CANCELLATION_POLL, return_when=asyncio.FIRST_COMPLETED)
            if job is None or not self._outcome.done() or self._outcome.exception() is not None:
                # The turn must not end while its method can still change the state.
                self._breaker.trip()
                task.cancel()
                await asyncio.wait([task])
                raise
        finally:
            outcome.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
        if not self._outcome.done():
            raise asyncio.CancelledError
        return self._result()

    async def _hold_async(self) -> None:
        from .._runtime.event_loop import bridge, wait_for

        result = None
        try:
            async with cast(Any, self._source.begin_async)(self._origin) as transaction:
                joined = self._join(transaction)
                self._enter(transaction)
                with self._breaker.armed(None):
                    if joined:
                        with explained():
                            await transaction.execute(_BEGIN)
                    with self._in_method():
                        result = await self._work()
                    await self._after_commit.confirm_async(transaction)
                    if (meeting := _meet_arrivals(bridge())) is not None:
                        await wait_for(meeting)
                    if joined:
                        with explained():
                            await transaction.execute(_END)
                    else:
                        await transaction.check()
                self._decide(result)
                if joined:
                    self._outcome.set_result(result)
                    await transaction.execute(_joining(await wait_for(joined.wait(bridge()))))
                    self._has_joined = True
                self._may_commit = True
        except BaseException as error:
            self._leave()
            self._failed(error)
        else:
            self._leave()
            try:
                await self._after_commit.run_async()
            finally:
                self._ended(result)

    def _join(self, transaction: Open) -> Optional[_quark.Transaction]:
        """Returns None in a test cluster, and if the store is elsewhere, where the transaction commits by itself."""
        try:
            self._joined = None if stand_in.current() or not transaction.has_store else self._turn.join_transaction()
        except ConflictError as moved:
            raise own(moved)
        return self._joined

    def _enter(self, transaction: Open) -> None:
        self._entered = Running(self._turn, self._key, transaction, self._name, self._after_commit, Savepoints(self._actor, self._turn, self._name))
        _running.set(self._entered)
        if transaction.after_commit is not None:
            transaction.after_commit(functools.partial(setattr, self, "_is_committed", True))

    @contextlib.contextmanager
    def _in_method(self) -> Iterator[None]:
        """What the method leaves running loses the transaction at its end. The hooks of a framework keep it until `_leave`."""
        inner = dataclasses.replace(cast(Running, self._entered))
        _running.set(inner)
        try:
            yield
        finally:
            inner.has_ended = True
            _running.set(self._entered)

    def _leave(self) -> None:
        if self._entered is not None:
            self._entered.has_ended = True

    def _ended(self, result: Any) -> None:
        if not self._may_commit:  # The driver has swallowed an exception that asks for a rollback.
            self._failed(InvalidArgumentError(f"method={self._name!r}: has rolled its transaction back; raise a refusal instead"))
        elif self._joined:
            self._joined.end(None)
        else:
            self._outcome.set_result(result)

    def _failed(self, error: BaseException) -> None:
        code, text = server_error(error)
        try:
            if self._has_joined and (self._is_committed or code is None or getattr(error, "statement", None)):
                code = None  # It may come from a hook of the application, after the COMMIT.
                logging.log_failure("quark.handler", self._actor.type_name, error, "the end of the transaction of %s failed", self._name)
        finally:
            if self._joined:
                self._joined.end(None if self._has_joined and self._is_committed else (code, text))
            if not self._outcome.done():
                # The error of a broken connection is not the method's.
                is_broken = self._breaker.is_tripped and isinstance(error, Exception)
                self._outcome.set_exception(self._discarded() if is_broken else error)


def _meet_arrivals(bridge: Any) -> Any:
    """Precedes the commit that ends an atomic task."""
    job = running_job() if is_in_atomic_task() else None
    return None if job is None else job.steps().meet_arrivals(bridge)


def _joining(commit: Optional[str]) -> Statement:
    if commit is None:
        raise _RolledBack
    return Statement(_JOIN, (commit,))
