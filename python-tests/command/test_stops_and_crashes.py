"""A stop lets running code finish, and a job is given up only for its own crashes."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import quark
import stoppers
from chores import note, noted
from command_for_tests import ENVIRONMENT, child
from quark._silo import stores
from support import LIMIT
from workers import in_folder, lives, pids, wait_until, worker


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        yield tmp_path
        stores.close(os.environ["QUARK_STORAGE"])


@contextlib.contextmanager
def fragile_worker():
    """It may crash before it has said that it runs."""
    env = {
        **ENVIRONMENT,
        "QUARK_STORAGE": os.environ["QUARK_STORAGE"],
        "PYTHONPATH": str(Path(stoppers.__file__).parent),
    }
    with child("run", "stoppers", command=[sys.executable, "-m", "quark"], stderr=subprocess.STDOUT, env=env) as one:
        yield one.process


def begun():
    return sorted(line.removeprefix("begins ") for line in noted() if line.startswith("begins "))


def goes_on(one, seconds):
    with pytest.raises(subprocess.TimeoutExpired):
        one.process.wait(seconds)


@pytest.mark.one_python
def test_a_stop_waits_for_tasks_and_steps_and_begins_no_further_step():
    with worker("stoppers") as one:
        jobs = [task.start() for task in (stoppers.on_a_thread, stoppers.on_the_loop, stoppers.in_steps)]
        wait_until(lambda: len(begun()) == 3, "the tasks")
        one.process.terminate()
        one.wait_for("stopping; still waiting for .*on_the_loop")
        late = stoppers.pay_back.start()
        goes_on(one, 9)
        note("go on")
        assert one.process.wait(LIMIT) == 0
    assert [job.status() for job in (*jobs, late)] == ["done", "done", "queued", "queued"]
    assert "interrupted" not in one.text
    assert "next step" not in noted()
    with worker("stoppers"):
        jobs[2].result(LIMIT)
    assert begun() == ["async", "def", "step"]


@pytest.mark.one_python
def test_a_stop_waits_for_the_step_of_an_actor():
    with worker("stoppers") as one:
        job = stoppers.restock_tea.start()
        wait_until(begun, "the step")
        one.process.terminate()
        one.wait_for("stopping; still waiting for a step")
        note("go on")
        assert one.process.wait(LIMIT) == 0
    with worker("stoppers"):
        job.result(LIMIT)
    assert begun() == ["actor"]


def test_code_in_its_grace_is_stored_and_reaches_the_actors_of_its_worker():
    with worker("stoppers", "--drain", "0.1") as one:
        steps, order = stoppers.in_steps.start(), stoppers.reorder.start()
        wait_until(lambda: len(begun()) == 2, "the tasks")
        one.process.terminate()
        goes_on(one, 2)
        note("go on")
        assert one.process.wait(LIMIT) == 0
    with worker("stoppers"):
        assert (steps.result(LIMIT), order.result(LIMIT)) == (None, 5)
    assert begun() == ["order", "step"]


@pytest.mark.one_python
def test_a_worker_that_reloads_has_a_limit():
    with worker("stoppers", "--reload") as one:
        stoppers.on_a_thread.start()
        wait_until(begun, "the task")
        one.process.terminate()
        one.wait_for("stopping; waiting up to 10 s for on_a_thread")
        note("go on")


async def test_a_silo_in_a_test_has_a_limit(quark_cluster, monkeypatch):
    from quark._silo.base import DEFAULT_DRAIN

    assert quark.Silo(membership=quark_cluster.url)._drain is not DEFAULT_DRAIN
    monkeypatch.delitem(sys.modules, "quark._pytest")
    assert quark.Silo(membership=quark_cluster.url)._drain is DEFAULT_DRAIN
    assert quark_cluster.silo("a")._drain is not DEFAULT_DRAIN


@pytest.mark.parametrize(
    "words", [("--drain", "0.1"), (), ("--workers", "2")], ids=["drain", "second signal", "supervisor"]
)
def test_the_programs_of_a_task_that_is_cut_off_end_with_its_worker(words):
    with worker("stoppers", *words) as one:
        stoppers.long_export.start()
        [pid] = wait_until(pids, "the program")
        one.process.terminate()
        if "--drain" not in words:
            one.wait_for("stopping; waiting")
            goes_on(one, 1)
            one.process.terminate()
        one.process.wait(LIMIT)
        wait_until(lambda: not lives(pid), "the end of the program")


@pytest.mark.one_python
@pytest.mark.timeout(300)
def test_a_kill_during_a_stop_is_no_crash():
    job = stoppers.on_a_thread.start()
    for deploy in range(1, 6):
        with worker("stoppers") as one:
            wait_until(lambda: len(begun()) == deploy, "the task")  # noqa: B023
            one.process.terminate()
            one.wait_for("stopping; waiting")
            goes_on(one, 2)
            one.end(signal.SIGKILL)
    note("go on")
    with worker("stoppers"):
        job.result(LIMIT)


@pytest.mark.one_python
@pytest.mark.timeout(300)
def test_a_task_runs_alone_before_it_would_be_given_up_for_the_crashes_of_others():
    job = stoppers.on_a_thread.start()
    for number in range(1, 6):
        with fragile_worker() as process:
            wait_until(lambda: len(begun()) == number, "the task")  # noqa: B023
            stoppers.bad_upload.start(number)
            if number == 5:
                with pytest.raises(subprocess.TimeoutExpired):
                    process.wait(2)
                note("go on")
            assert process.wait(LIMIT) == 1
    with worker("stoppers"):
        job.result(LIMIT)


@pytest.mark.one_python
@pytest.mark.timeout(300)
def test_a_job_that_crashes_each_worker_is_given_up():
    note("go on")
    jobs = [stoppers.poison.start(), stoppers.on_a_thread.start()]

    def have_ended():
        return all(job.info().ended for job in jobs)

    while not have_ended():
        assert noted().count("poison") <= 5
        with fragile_worker() as process:
            wait_until(lambda: have_ended() or process.poll() is not None, "a crash or the end")
    assert [job.status() for job in jobs] == ["failed", "done"]


@pytest.mark.one_python
@pytest.mark.timeout(300)
def test_suspects_run_one_at_a_time_also_after_their_wait_for_a_limit():
    jobs = [stoppers.under_a_limit.start(name) for name in ("poison", "ann", "bob")]

    def have_ended():
        return all(job.info().ended for job in jobs)

    while not have_ended():
        with fragile_worker() as process:
            wait_until(lambda: have_ended() or process.poll() is not None, "a crash or the end")
    assert [job.status() for job in jobs] == ["failed", "done", "done"]
    assert begun().count("ann") <= 3 and begun().count("bob") <= 3


def test_a_cancelled_job_does_not_repeat_the_step_that_has_crashed_its_worker():
    job = stoppers.charge_and_die.start()
    with fragile_worker() as process:
        assert process.wait(LIMIT) == 1
    job.cancel()
    with worker("stoppers"), pytest.raises(quark.JobCancelled):
        job.result(LIMIT)
    assert (noted(), job.info().doubts) == (["charged"], ("charge",))


@pytest.mark.one_python
def test_a_worker_does_not_outlive_a_supervisor_that_is_killed():
    with worker("stoppers", "--workers", "2") as one:
        stoppers.long_export.start()
        [pid] = wait_until(pids, "the program")
        one.process.kill()
        wait_until(lambda: not lives(pid), "the end of the worker and its program")
