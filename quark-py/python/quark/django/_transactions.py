"""One transaction with the tables of a Django application, where the store is its PostgreSQL."""

import contextlib
import functools
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Callable, Optional, cast

from asgiref.sync import sync_to_async
from django.db import connections, transaction
from django.utils.functional import Promise

from .. import _quark
from .._workflows.step_levels import is_in_atomic_task, running_steps
from .._runtime.around import Around
from .._runtime.errors import InvalidArgumentError, QuarkError
from .._silo import stores
from .._silo.stores import Location
from .._sql import joining, stand_in, turns
from .._sql.cancellations import Cancellation
from .._sql.outbox import Batch, Message
from .._sql.signals import Signal
from .._sql.statements import Execute, Statement
from .._sql.turns import Function
from .._tasks import eager, signalling
from . import _client, _connections, _eager, _internals, _pending, _project, _settings, _test_cases

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    _Parameters = ParamSpec("_Parameters")


def enqueue(
    method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> None:
    """Sends a message, or starts a job or a task: ``quark.django.enqueue(quark.ref(Account, "ann").deposit, 5)``.

    Within ``transaction.atomic()`` it does so if that commits, and otherwise at once.
    """
    _send(_message(method, values, names, has_handle=False))


def start(method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> str:
    """Same as :func:`enqueue` for a job or a task, and returns its id for :meth:`quark.Silo.job`."""
    return str(_send(_message(method, values, names, has_handle=True)))


def signal(to: object, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> bool:
    """Signals any job, within ``transaction.atomic()`` if that commits. Returns whether there is one that has not ended.

    ``to`` is a task with an id, a handle, or the id of a job.
    """
    sent, _ = signalling.for_connection(to, name, Django().plain(value), idempotency_key)
    execute = _executor(_connection_for_sending())
    with transaction.atomic(_settings.database()):
        return bool(Django().signal(sent, execute))


async def aenqueue(
    method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> None:
    """Same as :func:`enqueue` for ``async`` views."""
    await sync_to_async(_send)(_message(method, values, names, has_handle=False))


async def astart(
    method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> str:
    """Same as :func:`start` for ``async`` views."""
    return str(await sync_to_async(_send)(_message(method, values, names, has_handle=True)))


def atomic(method: Function) -> Function:
    """Runs a ``def`` task, step or method of an actor in ``transaction.atomic()``, in which its outcome is stored too."""
    source = turns.Source(lambda *actor: _settings.database(), _begin, None, _begin_plain)
    return turns.atomic(source, method)


class Django:
    """Tells tasks of the project's store, and starts them."""

    def location(self) -> Location:
        """Returns where their handles look."""
        found = stand_in.store_of(_test_cases.cluster_name()) if _test_cases.is_in_charge() else None
        return Location(*(found or _settings.location()))

    def variables(self) -> dict[str, str]:
        """Returns what ``manage.py quark`` gives to its workers."""
        return _settings.variables()

    def around_runs(self) -> Around:
        """Returns it for ``manage.py quark``, and for a program that calls ``django.setup()`` itself."""
        return _project.around_in_worker()

    def has_lost_all_connections(self) -> bool:
        """Returns whether jobs that were given up hold all that jobs may have to one database."""
        return _connections.has_lost_a_database()

    def close_connections(self) -> None:
        """Closes those to databases and caches, which the system checks may have opened."""
        _connections.close_for_fork()

    def end_queries_with_process(self) -> None:
        """Prepares a process of the pool."""
        _connections.end_queries_with_process()

    def plain(self, value: Any) -> Any:
        """Turns lazy strings into the text that they have now."""
        if type(value) in (list, tuple):
            return type(value)(map(self.plain, value))
        if type(value) is dict:
            return {self.plain(key): self.plain(one) for key, one in value.items()}
        return str(value) if isinstance(value, Promise) else value

    def send(self, message: Message) -> str:
        """Returns the id of the job."""
        return str(_send(message))

    async def send_async(self, message: Message) -> str:
        """The same on an event loop."""
        return await sync_to_async(self.send)(message)

    def send_many(self, batch: Batch) -> Optional[list[str]]:
        """Returns the ids of the jobs; None outside of transactions if the store is elsewhere."""
        return _send_many(batch)

    async def send_many_async(self, batch: Batch) -> Optional[list[str]]:
        """The same on an event loop."""
        return await sync_to_async(_send_many)(batch)

    def signal(self, signal: Signal, send: Optional[Execute] = None) -> Optional[bool]:
        """Returns whether there is a job; None outside of transactions. `send` is for a transaction of Quark's own."""
        if not _has_transaction(connection := _connection_for_sending()):
            return None
        if (steps := running_steps()) is None:
            return self._signal_in(connection, signal, send)
        recordings, [known] = signal.recall(steps)
        if known is not None:
            return bool(known)
        is_found = self._signal_in(connection, signal, send)
        _record(connection, recordings, ["1" if is_found else ""])
        return is_found

    def _signal_in(self, connection: Any, signal: Signal, send: Optional[Execute]) -> bool:
        execute, is_held = functools.partial(_execute, connection.alias), _is_held(connection)
        if _is_on_server(connection) and signal.is_possible(execute):
            if (is_found := signal.send(send or execute, _settings.cluster())) and connection.in_atomic_block:
                transaction.on_commit(signal.hurry, connection.alias)
            return is_found
        started = stand_in.held_starts(stand_in.test_cluster() or "")
        if (job := signal.find(False, [*started, *self.started()])) is None:
            return False
        if is_held:
            _test_cases.hold(lambda cluster: signal.held(job))
            _eager.run_at_commit(connection, [])
        else:
            self.after_commit(signal.send_after_commit)
        return True

    async def signal_async(self, signal: Signal) -> Optional[bool]:
        """The same on an event loop."""
        return await sync_to_async(self.signal)(signal)

    def started(self) -> list[str]:
        """Returns the ids of the jobs that the running transaction has started."""
        return _pending.started(connections[_settings.database()])

    def cancel(self, cancellation: Cancellation) -> None:
        """Cancels one of those."""
        connection = connections[_settings.database()]
        if _is_held(connection):
            _test_cases.hold(lambda cluster: cancellation.held())
            _eager.run_at_commit(connection, [])
        elif (test := stand_in.current()) is not None:
            transaction.on_commit(functools.partial(stand_in.hold, test, cancellation.held()), connection.alias)
        else:
            if _is_on_server(connection):
                cancellation.send_blocking(functools.partial(_execute, connection.alias))
            self.after_commit(cancellation)

    def after_commit(self, work: Callable[[], object]) -> None:
        """Has it done once the starts of the running transaction are stored."""
        connection = connections[_settings.database()]
        if _is_held(connection):
            _test_cases.hold(lambda cluster: stand_in.Held(None, None, work))
        elif stand_in.current() is not None:
            transaction.on_commit(work, connection.alias)
        else:
            _pending.keep(connection, work, _store)
        _eager.run_at_commit(connection, [])

    def at_commit(self, work: Callable[[], object], hand_in: Callable[[Execute], None]) -> None:
        """The same, or at once outside of transactions. One on the store's database first runs `hand_in`."""
        connection = connections[_settings.database()]
        if _is_held(connection) or _internals.is_in_own_block(connection):
            if _is_on_server(connection):
                hand_in(functools.partial(_execute, connection.alias))
            self.after_commit(work)
        else:
            others = filter(_has_transaction, connections.all(initialized_only=True))
            transaction.on_commit(work, next(others, connection).alias)

    async def at_commit_async(self, work: Callable[[], object], hand_in: Callable[[Execute], None]) -> None:
        """The same on an event loop."""
        await sync_to_async(self.at_commit)(work, hand_in)

    def before_wait(self) -> bool:
        """Runs what a test has started. Returns whether a job that has not ended by now will not end by itself."""
        if (is_testing := _test_cases.is_in_charge()) and eager.runner() is None:
            _test_cases.settle(allow_failures=True)
        return is_testing


def _message(method: Any, values: Sequence[Any], names: Mapping[str, Any], has_handle: bool) -> Message:
    return Message.of(method, Django().plain(tuple(values)), Django().plain(dict(names)), has_handle=has_handle)


def _has_transaction(connection: Any) -> bool:
    """That of a ``TestCase`` does not count."""
    return _internals.is_in_own_block(connection) or connection.connection is not None and not connection.in_atomic_block and not connection.autocommit


def _has_store(connection: Any) -> bool:
    """Returns whether work is stored through a connection."""
    database = tuple(str(connection.settings_dict.get(name)) for name in ("HOST", "PORT", "NAME", "OPTIONS"))
    ask = functools.partial(_pending.ask_driver, connection)
    return connection.vendor == "postgresql" and joining.is_store(database, ask, own_url=_settings.database_url)


def _is_on_server(connection: Any) -> bool:
    """The same, unless a test or the setting ``eager`` stands in for the store."""
    return not _is_held(connection) and stand_in.current() is None and eager.runner() is None and _has_store(connection)


def _connection_for_sending() -> Any:
    alias = _settings.database()
    connection = connections[alias]
    for other in () if _has_transaction(connection) else filter(_has_transaction, connections.all(initialized_only=True)):
        raise InvalidArgumentError(
            f"the transaction is on the database {other.alias!r}, but Quark is in {alias!r}, so this would be sent even "
            f"after a rollback; send it in transaction.on_commit(…, using={other.alias!r})"
        )
    return connection


def _send(message: Message) -> Optional[str]:
    def send(_: Batch) -> list[str]:
        if _is_stored_after_commit(connection, message):
            jobs = _checked_jobs_for(message)
            Batch.of_one(message).look_up(lambda: jobs)
        return [_send_checked(connection, message) or ""]

    connection = _connection_for_sending()
    return _send_once(connection, Batch.of_one(message), send)[0] or None


def _send_once(connection: Any, batch: Batch, send: Callable[[Batch], list[str]]) -> list[str]:
    """Sends what no earlier run of the running job has committed. Returns the ids of all jobs."""
    if (steps := running_steps()) is None:
        return send(batch)
    recordings, known = batch.recall(steps)
    new = [position for position, job in enumerate(known) if job is None]
    if len(new) < len(known):
        batch = Batch.of([batch.messages[position] for position in new], [batch.ids[position] for position in new])
    jobs = send(batch) if new else []
    _record(connection, recordings, jobs)
    sent = iter(jobs)
    return [next(sent) if job is None else job for job in known]


def _record(connection: Any, recordings: _quark.Recordings, answers: list[str]) -> None:
    """Django has no hook for a transaction that is managed by hand, so a replay repeats its requests."""
    if _is_held(connection) or not _has_transaction(connection):
        recordings.record(answers)
    elif connection.in_atomic_block:
        _internals.on_commit(connection, lambda: recordings.record(answers))


def _send_checked(connection: Any, message: Message) -> Optional[str]:
    job = _send_on(connection, message)
    _pending.note_start(connection, job)
    if message.is_task:
        _eager.run_at_commit(connection, [job or message.job_id])
    return job


def _send_many(batch: Batch) -> Optional[list[str]]:
    connection = _connection_for_sending()
    is_after_commit = _is_stored_after_commit(connection, batch.message(0))
    if is_after_commit and not _has_transaction(connection):
        return None
    return _send_once(connection, batch, lambda new: _send_batch(connection, new, is_after_commit))


def _send_batch(connection: Any, batch: Batch, is_after_commit: bool) -> list[str]:
    is_in_test = _is_held(connection) or stand_in.current() is not None
    if is_in_test or is_after_commit:
        if is_after_commit:
            store = _checked_jobs_for(batch.message(0))
            batch.look_up(lambda: store)
        else:
            batch.check()
        with _eager.postponed(connection):
            return [str(_send_checked(connection, message)) for message in batch.messages]
    execute = _executor(connection)
    with transaction.atomic(connection.alias):
        jobs = batch.send_in_sql(execute, _settings.cluster())
    for job in jobs:
        _pending.note_start(connection, job)
    for message in batch.one_of_each_task() if connection.in_atomic_block or connection.get_autocommit() else ():
        transaction.on_commit(functools.partial(_send_hint, connection, message), connection.alias)
    return jobs


def _send_on(connection: Any, message: Message) -> Optional[str]:
    execute = _executor(connection)
    if _is_held(connection):
        # A worker of the test's own may wait for what its actors are sent.
        is_for_others = not message.is_task and not _test_cases.is_in_test_case(connection) and _has_schema(connection)
        job: Optional[str] = message.send_in_sql(execute, _settings.cluster()) if is_for_others else None
        Batch.of_one(message).check()
        _test_cases.hold(lambda cluster: message.held(cluster, job))
        return job or message.id
    if not _is_stored_after_commit(connection, message):
        job = message.send(execute, _settings.cluster(), functools.partial(transaction.on_commit, using=connection.alias))
        if stand_in.current() is None and (connection.in_atomic_block or connection.get_autocommit()):
            transaction.on_commit(functools.partial(_send_hint, connection, message), connection.alias)
        return cast(Optional[str], job)
    if _has_transaction(connection):
        _pending.keep(connection, message, _store)
    else:
        transaction.on_commit(functools.partial(_store, [message], []), using=connection.alias)
    return message.id


def _is_stored_after_commit(connection: Any, message: Message) -> bool:
    is_in_test = _is_held(connection) or stand_in.current() is not None
    return not is_in_test and (_is_eager(message) or not _has_store(connection))


def _jobs_for(message: Message) -> _quark.Jobs:
    """Returns the store that takes a message after the commit."""
    return _location_for(message).jobs()


def _checked_jobs_for(message: Message) -> _quark.Jobs:
    """The same before the commit, where a missing file or an unfit Redis is refused."""
    location = _location_for(message)
    jobs = location.jobs()
    location.check_redis()
    return jobs


def _location_for(message: Message) -> Location:
    return stores.location("eager") if _is_eager(message) else Location(*_settings.location())


def _is_eager(message: Message) -> bool:
    return message.is_task and eager.runner() is not None


def _send_hint(connection: Any, message: Message) -> None:
    """Uses the driver's own connection, so that it does not count among the queries of the application."""
    if connection.connection is not None and (hint := message.hint(_settings.cluster())):
        with contextlib.suppress(connection.Database.Error), connection.connection.cursor() as cursor:
            cursor.execute(hint.text("%s"), hint.values)


def _is_held(connection: Any) -> bool:
    """Returns whether a test keeps what is sent, because its transaction never commits, or its cluster is not running."""
    return _test_cases.is_in_charge() or stand_in.current() is not None and _test_cases.is_in_test_case(connection)


def _has_schema(connection: Any) -> bool:
    return _settings.has_one_transaction() and bool(_execute(connection.alias, Statement("SELECT to_regclass('quark.message')")))


def _store(messages: list[Message], cancelled: list[str]) -> None:
    """Has a store of its own take what a transaction has sent. That tells workers of tasks, but not silos of other work."""
    for some in filter(None, ([one for one in messages if _is_eager(one) == is_eager] for is_eager in (True, False))):
        _jobs_for(some[0]).store_all([one.request() for one in some], cancelled)
    actors = {message.letter[:2] for message in messages if not message.is_task}
    for actor in actors if actors and _settings.membership() else ():
        with contextlib.suppress(QuarkError):
            for method, payload in (("quark.wake", b""), ("quark.resume", b"jobs"), ("quark.resume", b"delays")):
                _client.client().notify(*actor, method, payload, timeout=1)


def _executor(connection: Any) -> Execute:
    """Outside of the application's transactions the commit is Quark's own, and so waits for the disk."""
    execute = functools.partial(_execute, connection.alias)
    is_own = not connection.in_atomic_block and not _has_transaction(connection)
    return (lambda statement: execute(statement.durable())) if is_own else execute


def _execute(alias: str, statement: Statement) -> Any:
    with connections[alias].cursor() as cursor:
        cursor.execute(statement.text("%s"), statement.values)
        return cursor.fetchone()[0]


@contextlib.contextmanager
def _begin(alias: str) -> Iterator[turns.Open]:
    # A connection that stays open would keep a test's database from being dropped.
    own = functools.partial(_connections.renewed, is_in_atomic_task(), closes_all=stand_in.current() is not None)
    with _test_cases.shared_connections() or own():
        if not connections[alias].settings_dict["AUTOCOMMIT"]:
            raise InvalidArgumentError(f"DATABASES[{alias!r}]['AUTOCOMMIT']=False: an atomic method could not commit")
        with _begin_plain(alias) as opened:
            yield opened


@contextlib.contextmanager
def _begin_plain(alias: str) -> Iterator[turns.Open]:
    connection, nested = connections[alias], functools.partial(transaction.atomic, alias)
    with nested():
        is_real = not _test_cases.is_in_test_case(connection)
        after_commit = functools.partial(transaction.on_commit, using=alias) if is_real else None
        execute, probe = functools.partial(_execute, alias), Statement(f"SELECT 1{connection.features.bare_select_suffix}")
        raw, around = connection.connection if is_real else None, functools.partial(_connections.closing_blocks, [connection])
        has_store = stand_in.current() is None and _has_store(connection)
        yield turns.Open(None, execute, functools.partial(execute, probe), nested, connection, after_commit, Django(), raw=raw, around=around, has_store=has_store)
