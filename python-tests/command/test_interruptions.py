"""What becomes of a task whose worker is killed, stopped or evicted."""

import collections
import contextlib
import os
import signal
import sqlite3
import subprocess

import pytest

import mailer
import quark
from chores import note, noted
from command_for_tests import run
from quark._silo import stores
from support import LIMIT
from workers import POOL, in_folder, wait_until, worker

TASKS, ENDS = (500, 20) if os.environ.get("QUARK_TEST_DEEP") else (60, 4)
each_pool = pytest.mark.parametrize("pool", [(), POOL], ids=["threads", "processes"])


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        yield tmp_path
        stores.close(os.environ["QUARK_STORAGE"])


def counted(word):
    return collections.Counter(line.split()[1] for line in noted() if line.startswith(f"{word} "))


@pytest.mark.timeout(400)
@pytest.mark.parametrize("store", ["sqlite", "redis", "postgres"] if os.environ.get("QUARK_TEST_DEEP") else ["sqlite"])
def test_through_kills_and_stops_each_task_begins_at_most_once_and_is_done_or_interrupted(store, request, monkeypatch):
    if store != "sqlite":
        monkeypatch.setenv("QUARK_STORAGE", request.getfixturevalue(f"{store}_url"))
    jobs, share = [], TASKS // ENDS
    for end in range(ENDS):
        # One task of each round is sure to be cut off.
        endless = len(jobs) + share // 2
        numbers = range(len(jobs), len(jobs) + share)
        jobs += [mailer.send_once.start(number, 3600 if number == endless else number % 5 / 20) for number in numbers]
        with worker("mailer", "--drain", "0.05", "--max-tasks", "4", *POOL * (end // 2 % 2)) as one:
            wait_until(lambda endless=endless: counted("began")[str(endless)], "the long task")
            one.end(signal.SIGTERM if end % 2 else signal.SIGKILL)
    interrupted = []
    with worker("mailer"):
        for number, job in enumerate(jobs):
            try:
                job.result(3 * LIMIT)
                assert counted("sent")[str(number)] == 1
            except quark.JobFailed as error:
                assert error.exception_type == "Interrupted" and job.status() == "failed"
                interrupted.append(job.id)
        wait_until(lambda: set(counted("mourned")) == set(interrupted), "each on_failure")
    print(f"{len(jobs) - len(interrupted)} done, {len(interrupted)} interrupted")
    assert set(counted("began").values()) == {1} and ENDS <= len(interrupted) < TASKS


@each_pool
def test_a_step_with_a_compensation_is_not_repeated_after_a_crash_until_somebody_retries_its_job(pool):
    with worker("mailer", *pool):
        job = mailer.charge_once.start()
        wait_until(noted, "the charge")
        with worker("mailer"):
            with pytest.raises(quark.JobFailed, match="Interrupted"):
                job.result(2 * LIMIT)
            assert (noted(), job.info().doubts) == (["charging"], ("charge",))
            store = "--storage", os.environ["QUARK_STORAGE"]
            assert job.id in run("jobs", "list", "--status", "failed", "--error", "Interrupted", *store).stdout
            assert run("jobs", "retry", job.id, *store).returncode == 0
            job.result(LIMIT)
            assert noted() == ["charging"] * 2


def test_the_timeout_of_a_step_is_an_interruption():
    with worker("mailer"):
        with pytest.raises(quark.JobFailed, match="Interrupted: a step took longer than its timeout"):
            mailer.mail_in_haste.start().result(LIMIT)
    assert noted() == ["sending"]


@each_pool
def test_a_grace_prolongs_a_stop_which_keeps_the_claim_and_uses_up_no_attempt(pool):
    with worker("mailer", "--drain", "0.1", *pool) as first:
        job = mailer.mail_export.start()
        wait_until(noted, "the task")
        first.process.send_signal(signal.SIGTERM)
        wait_until(lambda: "cleaning up" in noted(), "the end of the drain time")
        with worker("mailer"):
            mailer.send_once.start(1, 3).result(LIMIT)  # Longer than a stop waits without a grace.
            assert (job.status(), first.process.poll()) == ("running", None)
            note("go on")
            assert job.result(LIMIT) == [job.id, 1] and "cleaned up" in noted()
        first.wait_for('mail_export was interrupted.* set if_interrupted to "fail"')
        assert first.process.wait(LIMIT) == 0


@each_pool
def test_the_end_of_a_grace_unwinds_each_thread_once_and_what_follows_is_an_interruption(pool):
    tasks = [mailer.rebuild, mailer.rebuild_in_race, mailer.rebuild_in_step, mailer.rebuild_after_asking]
    with worker("mailer", "--drain", "0.1", *pool) as one:
        jobs = [task.start(task.name) for task in tasks]
        wait_until(lambda: len(counted("locked")) == len(tasks), "the tasks")
        one.end(signal.SIGTERM)
    assert counted("unlocked") == {task.name: 1 for task in tasks}
    assert {job.status() for job in jobs} <= {"queued", "waiting"}
    with worker("mailer"):
        for job in jobs:
            job.result(LIMIT)


@pytest.mark.one_python
@each_pool
def test_the_ledger_of_atomic_code_has_all_rows_of_an_attempt_or_none(pool):
    import importer  # The other tests do without SQLAlchemy.

    def query(task, statement):
        with contextlib.closing(sqlite3.connect(f"{task.name}.db")) as ledger:
            return [number for (number,) in ledger.execute(statement)]

    tasks = [importer.timed_task, importer.timed_step, importer.stopped_step, importer.killed_step]
    for task in tasks:
        query(task, "CREATE TABLE line (number int)")
    with worker("importer", "--drain", "0.1", "--max-tasks", "3", *pool) as one:
        jobs = [task.start() for task in tasks[:3]]
        for job in jobs[:2]:
            job.result(2 * LIMIT)
        wait_until(lambda: counted("stalls")["stopped_step"], "the step")
        one.end(signal.SIGTERM)
    with worker("importer", "--max-tasks", "2", *pool) as one:
        jobs[2].result(LIMIT)
        killed = importer.killed_step.start()
        wait_until(lambda: killed.info().progress == 3, "the stored progress")
        one.end(signal.SIGKILL)
    with worker("importer"):
        killed.result(2 * LIMIT)
    for task in tasks:
        assert query(task, "SELECT number FROM line") == list(range(importer.ROWS)), task.name


@pytest.mark.one_python
@pytest.mark.parametrize("workers", ["1", "2"])
def test_a_stop_waits_for_a_commit_beyond_its_drain_time(workers):
    import importer

    with worker("importer", "--drain", "0.1", "--workers", workers) as one:
        job = importer.slow_commit.start()
        wait_until(noted, "the commit")
        one.process.send_signal(signal.SIGTERM)
        with pytest.raises(subprocess.TimeoutExpired):
            one.process.wait(10)
        note("go on")
        assert one.process.wait(LIMIT) == 0
    assert (job.status(), noted().count("commits")) == ("done", 1)


def test_without_a_grace_a_thread_is_not_unwound_and_the_log_names_its_task():
    with worker("mailer", "--drain", "0.1") as one:
        job = mailer.rebuild_without_grace.start("input")
        wait_until(noted, "the task")
        one.process.send_signal(signal.SIGTERM)
        one.wait_for(f"rebuild_without_grace is cut off .* --drain.* grace .*{job.id}")
        assert one.process.wait(LIMIT) == 0
    assert not counted("unlocked")


def test_a_process_without_a_grace_is_told_before_the_end_of_the_drain_time_kills_it():
    with worker("mailer", "--drain", "0.1", *POOL) as one:
        mailer.connect.start()
        wait_until(noted, "the task")
        one.end(signal.SIGTERM)
    assert "disconnected" in noted()


def test_an_error_that_the_stop_may_have_caused_is_an_interruption_with_its_text():
    with worker("mailer", "-v") as one:
        job = mailer.connect.start()
        wait_until(noted, "the task")
        one.process.send_signal(signal.SIGTERM)
        one.wait_for("stopping; waiting")
        note("go on")
        with pytest.raises(quark.JobFailed, match="Interrupted: .* ConnectionError: the server is busy"):
            job.result(LIMIT)


def test_an_evicted_worker_tells_its_copy_of_a_task_to_stop(redis_url, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", redis_url)
    # Two others can confirm that it is silent, without a wait for its row to expire.
    with worker("mailer") as frozen:
        mailer.render.start()
        wait_until(noted, "the task")
        with worker("mailer"), worker("mailer"):
            frozen.process.send_signal(signal.SIGSTOP)
            wait_until(lambda: len(counted("rendering")) == 2, "the takeover")
            frozen.process.send_signal(signal.SIGCONT)
            assert wait_until(lambda: counted("told"), "its stop") == {str(frozen.process.pid): 1}
