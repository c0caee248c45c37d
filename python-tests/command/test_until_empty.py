"""`quark run --until-empty` exits when its work is done, and not before."""

import asyncio
import contextlib
import os
import signal
import subprocess
from pathlib import Path

import pytest

import errands
import quark
from chores import noted
from command_for_tests import ENVIRONMENT, child, wrong
from quark.admin import Admin
from store_relay import Relay
from support import LIMIT, until
from workers import wait_until

pytestmark = pytest.mark.slow
#: These hold for any store.
ON_SQLITE = pytest.mark.parametrize("store", ["sqlite"], indirect=True)


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def store(request, tmp_path, monkeypatch, cluster_name):
    url = f"sqlite:{tmp_path}/jobs.db" if request.param == "sqlite" else request.getfixturevalue(f"{request.param}_url")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUARK_STORAGE", url)
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)
    return url


@contextlib.contextmanager
def worker(*words, **variables):
    own = {name: os.environ[name] for name in ("QUARK_STORAGE", "QUARK_CLUSTER")}
    env = {**ENVIRONMENT, **own, "PYTHONPATH": str(Path(errands.__file__).parent), **variables}
    with child("run", "errands", *words, stderr=subprocess.STDOUT, env=env) as one:
        yield one


def work_off(*words):
    with worker("--until-empty", *words) as one:
        assert one.process.wait(3 * LIMIT) == 0, one.text


def test_it_runs_what_is_ready_and_leaves_what_waits_for_the_next_worker(store):
    parent, waiting, failing = errands.total.start(20), errands.approved.start(), errands.fails.start()
    delayed, behind = errands.double.using(delay=3600).start(1), errands.approved.using(id=7)
    first, second = behind.start(), behind.start()
    work_off()
    assert parent.result(LIMIT) == 380
    assert [job.status() for job in (waiting, failing, first)] == ["waiting"] * 3
    assert [job.status() for job in (delayed, second)] == ["queued"] * 2
    waiting.signal("approved")
    work_off()
    assert waiting.status() == "done"


def test_it_leaves_the_jobs_of_other_queues_and_tasks_and_those_that_are_paused(store):
    @quark.task
    def foreign() -> None: ...

    own = errands.double.using(queue="urgent").start(1)
    others = [errands.big.start(), errands.double.using(queue="big").start(1), foreign.start()]
    others += [errands.write.start("paused task"), errands.double.start(2)]
    Admin().pause(errands.write)
    Admin().pause(others[-1])
    work_off("--queue", "default", "--queue", "urgent")
    assert own.status() == "done"
    assert {job.info().began for job in others} == {None}


def test_it_stays_for_the_messages_and_jobs_of_its_actors(store):
    errands.wind_up.start()
    work_off()
    assert noted() == ["rung"]


def test_it_stays_for_jobs_at_a_limit_and_fires_a_schedule_that_is_due(store):
    errands.write.using(id=1).prepare("scheduled").schedule(every=3600)
    Admin().run_now(errands.write, id=1)
    jobs = [errands.limited.start() for _ in range(3)]
    work_off()
    assert [job.status() for job in jobs] == ["done"] * 3
    assert noted() == ["scheduled"]


def test_it_takes_over_the_job_of_a_worker_that_is_killed_meanwhile(store):
    job = errands.at_gate.start()
    with worker() as other:
        wait_until(noted, "the job runs")
        with worker("--until-empty", ERRANDS_LOOKS="1") as one:
            one.wait_for("^running ")
            Path("look").touch()
            wait_until(lambda: len(noted()) > 2, "it has looked twice")
            assert set(noted()[1:]) == {"empty: False"}
            other.end(signal.SIGKILL)
            Path("gate").touch()
            assert one.process.wait(3 * LIMIT) == 0, one.text
    assert job.status() == "done"


@ON_SQLITE
@pytest.mark.parametrize(
    "words", [("--workers", "2"), ("--pool", "spawn", "--max-tasks", "2")], ids=["workers", "pool"]
)
def test_all_its_processes_exit(store, words):
    job = errands.total.start(20)
    work_off(*words)
    assert job.status() == "done"


@pytest.mark.parametrize("store", ["redis"], indirect=True)
async def test_a_store_that_is_away_is_not_empty(store):
    async with (relay := Relay(store)).running() as url:
        with worker("--until-empty", ERRANDS_LOOKS="1", QUARK_STORAGE=url) as one:
            await until("it runs", lambda: "running " in one.text)
            relay.loses_answers = True
            Path("look").touch()
            await until("it has looked", noted, 3 * LIMIT)
            assert noted()[0] == "empty: False"
            relay.loses_answers = False
            assert await asyncio.to_thread(one.process.wait, 3 * LIMIT) == 0, one.text


@ON_SQLITE
def test_it_refuses_a_worker_that_could_not_end_or_would_lose_its_jobs(store):
    env = {"PYTHONPATH": str(Path(errands.__file__).parent)}
    assert "does not go with --reload" in wrong("run", "errands", "--until-empty", "--reload", env=env, code=2)
    assert "a store in SQLite" in wrong("run", "errands", "--until-empty", "--storage", "memory://x", env=env, code=2)
