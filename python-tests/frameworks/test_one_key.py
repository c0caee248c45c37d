"""One key names one job, and bad input gets one error, whichever way each start takes."""

import contextlib
import functools
import itertools
import json
import secrets
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

import psycopg
import pytest
import sqlalchemy
from sqlalchemy.orm import Session

import quark
import quark.sql
import quark.sqlalchemy
from drivers import database, server  # noqa: F401
from quark._sql.outbox import Message
from quark.admin import Admin
from support import LIMIT

RUNS = []


@quark.task(retry=quark.Retry(attempts=1))
def one_key(label: str, value: Any = None) -> str:
    RUNS.append(label)
    if value == "fails":
        raise LookupError(label)
    return label


class Till(quark.Actor[list[str]]):
    def note(self, label: str) -> None:
        self.state.append(label)

    @quark.job
    def count(self, label: str) -> str:
        RUNS.append(label)
        return label

    def notes(self) -> list[str]:
        return self.state


class Ways:
    """Each method starts `one_key`, and returns the id of the job if it gets one."""

    EVERYWHERE = ["direct", "many", "through_silo", "after_commit", "many_after_commit", "enqueue_after_commit"]
    IN_POSTGRES = ["in_transaction", "many_in_transaction", "plain_sql"]

    def __init__(self, url, cluster, folder):
        self.url, self.cluster, self.silo = url, cluster, None
        self.names = self.EVERYWHERE + (self.IN_POSTGRES if url.startswith("postgres") else [])
        self.other_database = sqlalchemy.create_engine(f"sqlite:///{folder}/application.db")
        self._connections, self._own = [], threading.local()

    def start(self, way, *values, **options):
        return getattr(self, way)(one_key.using(**options), *values)

    def direct(self, task, *values):
        return task.start(*values).id

    def many(self, task, *values):
        return quark.start_many([task.prepare(*values)])[0].id

    def through_silo(self, task, *values):
        """As a client without a store does."""
        message = Message.of(task, values, {}, has_handle=True)
        return self.silo._native.jobs(None).start(None, message.letter, None, message.key).id

    def after_commit(self, task, *values):
        with Session(self.other_database) as session, session.begin():
            return quark.sqlalchemy.start(session, task, *values)

    def many_after_commit(self, task, *values):
        with Session(self.other_database) as session, session.begin():
            return quark.sqlalchemy.start_many(session, [task.prepare(*values)])[0]

    def enqueue_after_commit(self, task, *values):
        with Session(self.other_database) as session, session.begin():
            quark.sqlalchemy.enqueue(session, task, *values)

    def in_transaction(self, task, *values):
        with self.transaction() as connection:
            return quark.sql.start(connection, task, *values)

    def many_in_transaction(self, task, *values):
        with self.transaction() as connection:
            return quark.sql.start_many(connection, [task.prepare(*values)])[0]

    def plain_sql(self, task, *values):
        sql = "SELECT quark.start_task('one_key', %s, id => %s, key => %s, cluster => %s)"
        with self.transaction() as connection:
            return connection.execute(sql, (json.dumps(values), task._id, task._key, self.cluster)).fetchone()[0]

    @contextlib.contextmanager
    def transaction(self):
        if not hasattr(self._own, "connection"):
            self._own.connection = psycopg.connect(self.url, autocommit=True)
            self._connections.append(self._own.connection)
        with self._own.connection.transaction():
            yield self._own.connection

    @contextlib.contextmanager
    def worker(self):
        options = {"membership": f"memory://{self.cluster}", "storage": self.url, "cluster": self.cluster}
        with quark.blocking.Silo(tasks=[one_key], actors=[Till], **options) as self.silo:
            yield self.silo

    def settle(self):
        """Waits for all jobs, also for those that nobody has got a handle of."""
        for job in list(Admin(self.url, self.cluster).jobs(one_key)):
            with contextlib.suppress(quark.JobFailed):
                one_key.job(job.id).result(LIMIT)

    def close(self):
        self.other_database.dispose()
        for connection in self._connections:
            connection.close()


@pytest.fixture
def ways(request, tmp_path, cluster_name, monkeypatch):
    if (store := getattr(request, "param", "postgres")) == "sqlite":
        url = f"sqlite:{tmp_path}/jobs.db"
    else:
        url = request.getfixturevalue("server" if store == "postgres" else "redis_url")
    monkeypatch.setenv("QUARK_STORAGE", url)
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)
    RUNS.clear()
    with contextlib.closing(Ways(url, cluster_name, tmp_path)) as ways:
        yield ways


on_each_store = pytest.mark.parametrize("ways", ["sqlite", "redis", "postgres"], indirect=True)


@on_each_store
@pytest.mark.parametrize("id", [None, "chosen"])
def test_each_pair_of_ways_runs_one_job_for_one_key(ways, id):
    labels, together = [], threading.Barrier(2)

    def start(way, label, waits=False):
        if waits:
            together.wait(LIMIT)
        return ways.start(way, label, id=id and label, idempotency_key=f"it's {label}")

    with ways.worker(), ThreadPoolExecutor(2) as threads:
        given = {}
        for pair in itertools.product(ways.names, repeat=2):
            labels.append(label := " then ".join(pair))
            given[label] = [start(way, label) for way in pair]
            # A function of SQL cannot compute the id that another database has given out, so it may return an alias.
            assert len(set(filter(None, given[label]))) <= 1 or pair[1] == "plain_sql", label
        for pair in itertools.combinations_with_replacement(ways.names, 2):
            labels.append(label := " with ".join(pair))
            given[label] = list(threads.map(functools.partial(start, label=label, waits=True), pair))
        for label, jobs in given.items():
            assert all(one_key.job(job).result(LIMIT) == label for job in filter(None, jobs))
        ways.settle()
    assert Counter(RUNS) == Counter(labels)


def test_each_way_compares_the_arguments_of_each_other_by_their_values(ways):
    odd = {"zz": [1.5e-7, -0.0, 1e22, 12.50, None, True], "b": 'é"\\\n\x01😀', "aa": {}, "": [[]]}
    with ways.worker():
        for first, second in itertools.product(ways.names, repeat=2):
            key = f"{first} {second}"
            ways.start(first, key, odd, idempotency_key=key)
            ways.start(second, key, dict(reversed(odd.items())), idempotency_key=key)
            with pytest.raises((quark.InvalidArgumentError, psycopg.DataError)) as refusal:
                ways.start(second, key, {**odd, "b": ""}, idempotency_key=key)
            name = f"key='{key}'" if second == "plain_sql" else f'idempotency_key="{key}"'
            assert f"{name}: was used for one_key with other arguments" in str(refusal.value)
        ways.settle()
    assert len(RUNS) == len(set(RUNS)) == len(ways.names) ** 2


@pytest.mark.parametrize(
    ("options", "value", "message"),
    [
        ({"id": "a\n"}, "", 'id="a\\n": must not contain control characters (in a start of one_key)'),
        ({"idempotency_key": ""}, "", 'idempotency_key="": must not be empty (in a start of one_key)'),
        ({"if_exists": "skip"}, "", 'if_exists="skip": needs an id, which says what counts as the same task'),
        ({}, "x" * (4 << 20), "the arguments of one_key have 4194372 bytes, the limit is 4194304; pass less, or raise"),
    ],
    ids=["id", "key", "option", "size"],
)
def test_bad_input_gets_the_same_error_on_each_way_and_stores_nothing(ways, options, value, message):
    with ways.worker():
        for way in set(ways.names) - {"plain_sql"}:
            with pytest.raises(quark.QuarkError) as refusal:
                ways.start(way, "bad", value, **options)
            assert refusal.value.message.removeprefix("starts[0]: ").startswith(message), way
            assert "one_key" in refusal.value.message
    assert not list(Admin(ways.url, ways.cluster).jobs(everything=True))


def test_a_raised_limit_holds_on_each_way(ways):
    quark.configure(max_payload=5 << 20)
    names = ["direct", "after_commit", "in_transaction", "many_in_transaction"]
    try:
        with ways.worker():
            jobs = [ways.start(way, way, "x" * (4 << 20)) for way in names]
            assert [one_key.job(job).result(LIMIT) for job in jobs] == names
    finally:
        quark.configure(max_payload=None)


@pytest.mark.parametrize("id", [None, "chosen"])
def test_a_key_whose_time_is_over_starts_a_new_job_although_its_first_has_failed(ways, id):
    def start_all():
        jobs = [ways.start(way, way, "fails", id=id and way, idempotency_key=way) for way in ways.names]
        ways.settle()
        return jobs

    with ways.worker():
        first = start_all()
        with ways.transaction() as connection:
            connection.execute("UPDATE quark.answer SET ends = 1 WHERE cluster = %s", (ways.cluster,))
            connection.execute("UPDATE quark.job SET ended = 1 WHERE cluster = %s", (ways.cluster,))
        second = start_all()
        assert second == start_all() and set(first) & set(second) == {None}
    assert Counter(RUNS) == dict.fromkeys(ways.names, 2)


def test_a_repeatable_read_finds_the_key_of_a_job_that_has_ended_since_its_snapshot(ways):
    keyed = one_key.using(idempotency_key="k")
    first = keyed.start("once").id
    with psycopg.connect(ways.url) as connection:
        connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        connection.execute("SELECT FROM quark.jobs")
        with ways.worker():
            ways.settle()
        assert quark.sql.start(connection, keyed, "once") == first


@pytest.mark.parametrize("ending", ["commit", "rollback"])
def test_a_start_waits_for_an_open_transaction_with_its_key_and_holds_up_no_other(ways, ending):
    keyed = one_key.using(idempotency_key="k")
    with ways.worker(), psycopg.connect(ways.url) as connection, ThreadPoolExecutor(1) as thread:
        first = quark.sql.start(connection, keyed, "kept")
        second = thread.submit(ways.direct, keyed, "kept")
        assert one_key.using(idempotency_key="other").start("other").result(LIMIT) == "other"
        assert not wait([second], timeout=0.2).done
        getattr(connection, ending)()
        assert (second.result(LIMIT) == first) == (ending == "commit")
        ways.settle()
    assert RUNS == ["other", "kept"]


def test_a_start_after_a_commit_waits_for_a_table_that_vacuum_has_locked(ways):
    ways.start("direct", "first", idempotency_key="first")
    with Session(ways.other_database) as session, psycopg.connect(ways.url) as vacuum, ThreadPoolExecutor(1) as thread:
        job = quark.sqlalchemy.start(session, one_key.using(idempotency_key="k"), "kept")
        vacuum.execute("LOCK quark.answer")
        committed = thread.submit(session.commit)
        assert not wait([committed], timeout=0.2).done
        vacuum.rollback()
        committed.result(LIMIT)
    with ways.worker():
        assert one_key.job(job).result(LIMIT) == "kept"


def test_an_id_that_was_given_out_before_the_commit_leads_to_the_job_of_its_key(ways):
    keyed = one_key.using(idempotency_key="k")
    with ways.worker():
        with Session(ways.other_database) as session, session.begin():
            given = quark.sqlalchemy.start(session, keyed, "once")
            stored = keyed.start("once").id
        assert given != stored and one_key.job(given).result(LIMIT) == "once"
        assert [job.id for job in Admin(ways.url, ways.cluster).jobs(one_key)] == [stored]
    assert RUNS == ["once"]


@pytest.mark.parametrize("if_exists", ["skip", "replace"])
def test_such_an_id_also_leads_to_the_job_that_the_first_start_of_its_key_has_met(ways, if_exists):
    keyed = one_key.using(id=7, if_exists=if_exists, delay=3600, idempotency_key="k")
    with ways.worker():
        earlier = one_key.using(id=7, delay=3600).start("once")
        with Session(ways.other_database) as session, session.begin():
            given = quark.sqlalchemy.start(session, keyed, "once")
            ways.in_transaction(keyed, "once")
        earlier.signal("admits the start of the transaction")
        with ways.transaction() as connection:
            assert quark.sql.signal(connection, given, "go")
        one_key.job(given).cancel()
        with pytest.raises(quark.JobCancelled):
            earlier.result(LIMIT)


def test_a_transaction_signals_a_job_by_each_id_that_its_key_has_given_out(ways):
    keyed = one_key.using(delay=3600, idempotency_key="k")
    with ways.worker():
        with Session(ways.other_database) as session, session.begin():
            ids = [quark.sqlalchemy.start(session, keyed, "once"), ways.direct(keyed, "once")]
        with ways.transaction() as connection:
            assert [quark.sql.signal(connection, id, "go") for id in ids] == [True, True]


def test_forgetting_a_job_frees_its_key_in_all_forms(ways):
    names = ["direct", "after_commit", "in_transaction"]
    with ways.worker():
        for way in names:
            one_key.job(job := ways.start(way, way, idempotency_key=way)).result(LIMIT)
            assert Admin(ways.url, ways.cluster).forget(job).keys == 1
        with ways.transaction() as connection:
            live = "SELECT name FROM quark.answer WHERE cluster = %s AND ends > quark.now_ms()"
            assert connection.execute(live, (ways.cluster,)).fetchall() == []


def test_transactions_that_take_the_same_keys_in_opposite_orders_both_commit(ways):
    together = threading.Barrier(2)

    def send(numbers):
        starts = [one_key.using(idempotency_key=str(number)).prepare(str(number)) for number in numbers]
        with ways.transaction() as connection:
            together.wait(LIMIT)
            return quark.sql.start_many(connection, starts)

    with ThreadPoolExecutor(2) as threads:
        forwards, backwards = threads.map(send, (range(1_000), reversed(range(1_000))))
    assert forwards == backwards[::-1] and len(set(forwards)) == 1_000


def test_the_messages_and_jobs_of_actors_share_their_keys_with_transactions(ways):
    with ways.worker() as silo:
        for key, order in (("a", 1), ("b", -1)):
            proxy, ref = silo.actor(Till, "1", idempotency_key=key), quark.ref(Till, "1", idempotency_key=key)

            def directly(key=key, proxy=proxy):
                quark.enqueue(proxy.note, key)
                return quark.start(proxy.count, key).id

            def in_transaction(key=key, ref=ref):
                with ways.transaction() as connection:
                    quark.sql.enqueue(connection, ref.note, key)
                    return quark.sql.start(connection, ref.count, key)

            [job] = {send() for send in (directly, in_transaction)[::order]}
            assert silo.job(job).result(LIMIT) == key
        assert silo.actor(Till, "1").notes() == RUNS == ["a", "b"]


@on_each_store
def test_an_id_that_begins_like_one_of_quark_is_chosen_all_the_same(ways):
    for id in ("~ann", "~0123456789abcdef"):
        line = one_key.using(id=id)
        line.start("first")
        quark.start_many([line.using(if_exists="skip").prepare("skipped")])
        line.start("second")
        with ways.worker():
            ways.settle()
        assert RUNS == ["first", "second"]
        RUNS.clear()


def test_a_role_may_start_from_python_what_it_may_start_in_sql(ways):
    role, till = f"web_{secrets.token_hex(4)}", quark.ref(Till, "1")
    starts = {
        "start_task": lambda: quark.sql.start_many(connection, [one_key.using(queue="big").prepare("")]),
        "enqueue": lambda: quark.sql.enqueue(connection, till.note, ""),
        "start": lambda: quark.sql.start(connection, till.count, ""),
    }
    with psycopg.connect(ways.url) as connection:
        connection.execute(f"CREATE ROLE {role}; GRANT USAGE ON SCHEMA quark TO {role}")
        for function, start in starts.items():
            connection.execute(f"SET ROLE {role}")
            with pytest.raises(psycopg.errors.InsufficientPrivilege, match=function), connection.transaction():
                start()
            connection.execute(f"RESET ROLE; GRANT EXECUTE ON FUNCTION quark.{function} TO {role}; SET ROLE {role}")
            start()
        connection.rollback()
