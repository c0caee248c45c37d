"""With `--pool process`, a hang, a crash or a leak harms only its task, and no process is left behind."""

import os
import signal
from decimal import Decimal
from pathlib import Path

import pytest

import chores
import quark
from command_for_tests import printed, wrong
from quark.admin import Admin
from support import LIMIT
from workers import POOL, in_folder, lives, pids, wait_until, worker


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        yield tmp_path


def children_of(pid):
    return [int(one) for path in Path(f"/proc/{pid}/task").glob("*/children") for one in path.read_text().split()]


def test_a_time_limit_ends_a_task_whatever_it_does():
    kinds = ["subprocess", "stubborn", "frozen"]
    with worker(*POOL, "--max-tasks", "3") as one:
        for job in [chores.limited.start(kind) for kind in kinds]:
            with pytest.raises(quark.JobCancelled, match="timeout"):
                job.result(LIMIT)
        assert len(pids()) == 4 and not any(map(lives, pids())), "a job ends after its processes"
        assert chores.noted().count("cleaned up") == 1
        assert chores.pid.start().result(LIMIT) and one.process.poll() is None


def test_the_progress_and_the_traceback_of_a_task_leave_its_process():
    with worker(*POOL, "--max-tasks", "1"):
        job = chores.resumes.start()
        with pytest.raises(quark.JobFailed, match="no page 2"):
            job.result(LIMIT)
    assert job.info().progress == 2
    assert "in page_after" in printed("jobs", "show", job.id, "--storage", os.environ["QUARK_STORAGE"])


def test_arguments_and_results_keep_their_types_between_the_processes():
    with worker(*POOL, "--max-tasks", "1"):
        assert chores.repeats.start((Decimal("9.90"),)).result(LIMIT) == (Decimal("9.90"),) * 2


def test_a_plain_task_costs_its_process_one_message():
    with worker(*POOL, "--max-tasks", "1"):
        assert [chores.counts_messages.start().result(LIMIT) for _ in range(3)] == [0, 1, 2]


def test_a_report_costs_no_message_and_a_wrong_one_raises_at_once():
    with worker(*POOL, "--max-tasks", "1"):
        assert chores.reports_often.start().result(LIMIT) == [0, ["PayloadTooLargeError", "TypeError"], 1_000]


def test_the_last_report_is_stored_whatever_the_task_does_next():
    with worker(*POOL, "--max-tasks", "1"):
        jobs = [chores.reports_before.start(kind) for kind in ("returns", "raises", "killed")]
        wait_until(lambda: [job.status() for job in jobs] == ["done", "failed", "failed"], "their ends")
        assert [job.info().progress for job in jobs] == [100] * 3
        frozen = chores.reports_before.start("frozen")
        wait_until(lambda: frozen.info().progress == 100, "the report of a task that keeps the GIL")


def test_a_task_starts_many_and_sets_schedules_from_its_process():
    with worker(*POOL, "--max-tasks", "1"):
        started = chores.starts_many_and_schedules.start().result(LIMIT)
        assert len([chores.pid.job(id).result(LIMIT) for id in set(started)]) == 4
    assert {one.actor_id for one in Admin().schedules(chores.pid)} == {"plain", "step"}


def test_a_cancellation_ends_a_task_whose_output_nobody_reads():
    with worker(*POOL, "--max-tasks", "1") as one:
        with one._changed:  # Holds up the reader of the output.
            job = chores.troubled.start("prints")
            [pid] = wait_until(pids, "the task")
            job.cancel()
            wait_until(lambda: not lives(pid), "the end of its process")
        assert chores.pid.start().result(LIMIT) != pid and job.status() == "cancelled"


@pytest.mark.parametrize("kind", ["sleep", "stubborn", "killed"])
def test_the_timeout_of_a_step_or_the_end_of_its_process_counts_against_the_step(kind):
    with worker(*POOL, "--max-tasks", "1") as one:
        assert chores.limited_step.start(kind).result(LIMIT) == "work has failed"
        assert len(set(pids())) == 2 and not any(map(lives, pids())) and chores.noted().count("before") == 1
        one.wait_for(
            "quark.task: limited_step has a step .work. " + ("whose process" if kind == "killed" else "that timed")
        )
        one.wait_for("the pool does not contain `async` tasks, nor their steps: runs_tool")


def test_a_task_that_has_cancelled_one_of_its_steps_is_still_interrupted():
    with worker(*POOL, "--max-tasks", "1"):
        job = chores.hangs_after_cancelled_step.start()
        [pid] = wait_until(pids, "the task")
        job.cancel()
        wait_until(lambda: not lives(pid), "the end of its process")
        assert "cleaned up" in chores.noted()


def test_a_suspension_lets_a_slow_finally_end_and_keeps_the_process():
    with worker(*POOL, "--max-tasks", "1"):
        pid = chores.pid.start().result(LIMIT)
        job = chores.is_suspended.start()
        wait_until(lambda: chores.noted() or not lives(pid), "the end of the run")
        wait_until(lambda: job.status() == "waiting", "the suspension")
        assert chores.noted() == [f"cleaned up in {pid}"] and lives(pid)


def test_the_end_of_a_process_fails_only_its_attempt():
    with worker(*POOL, "--max-tasks", "2") as one:
        neighbour = chores.troubled.start("sleep")
        [beside] = wait_until(pids, "the neighbour")
        for kind, error in (
            ("segfault", "ended with SIGSEGV"),
            ("killed", "ended with SIGKILL"),
            ("closes", "has closed its socket"),
        ):
            with pytest.raises(quark.JobFailed, match=f"its process {error}"):
                chores.troubled.start(kind).result(LIMIT)
        assert len(set(pids())) == 7 and [pid for pid in pids() if lives(pid)] == [beside]
        assert neighbour.status() == "running"
        one.wait_for(r'Segmentation fault[\s\S]*chores.py", line \d+ in trouble')


def test_the_end_of_a_process_in_a_step_with_an_undo_uses_up_no_attempt():
    with worker(*POOL, "--max-tasks", "1"):
        assert chores.dies_in_step.start().result(LIMIT) == "booked"


def test_a_process_is_reused_until_it_has_grown_too_much():
    with worker(*POOL, "--max-tasks", "1", "--max-memory", "180MB") as one:
        first = chores.pid.start().result(LIMIT)
        assert chores.troubled.start("leak").result(LIMIT) == first
        second = chores.pid.start().result(LIMIT)
        assert second != first
        wait_until(lambda: f"closed {first}" in chores.noted(), "the end of its lifespan")
        os.kill(second, signal.SIGKILL)
        wait_until(lambda: not Path(f"/proc/{second}").exists(), "the end of the idle process")
        job = chores.pid.start()
        assert job.result(LIMIT) != second and not job.info().error
        assert one.end(signal.SIGTERM) == 0 and f"closed {job.result()}" in chores.noted()


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_the_processes_of_tasks_end_with_their_worker(number):
    with worker(*POOL, "--max-tasks", "2", "--drain", "0.2") as one:
        job = chores.troubled.start("subprocess")
        wait_until(lambda: len(pids()) == 2, "the task")
        [keeper] = children_of(one.process.pid)
        others = [keeper, *children_of(keeper), *pids()]
        one.end(number)
        wait_until(lambda: not any(map(lives, others)), "the end of all processes")
    assert not job.info().error


def test_a_worker_whose_keeper_has_ended_kills_its_processes_and_replaces_itself():
    with worker(*POOL, "--max-tasks", "2") as one:
        job = chores.troubled.start("subprocess")
        wait_until(lambda: len(pids()) == 2, "the task")
        [keeper] = children_of(one.process.pid)
        others = [*children_of(keeper), *pids()]
        os.kill(keeper, signal.SIGKILL)
        one.wait_for(r"the keeper of the pool has ended, so this worker stops and is replaced[\s\S]*^running ")
        assert not any(map(lives, others))
        wait_until(lambda: len(pids()) == 4, "the next attempt")
        assert job.status() == "running" and one.process.poll() is None


def test_options_that_cannot_work_are_refused():
    program = str(Path(chores.__file__))
    assert "--max-memory needs --pool process" in wrong("run", program, "--max-memory", "1GB", code=2)
    assert "'500' must be a size with a unit" in wrong("run", program, *POOL, "--max-memory", "500", code=2)
    assert "not one in memory" in wrong("run", program, *POOL, "--storage", "memory://shop", code=2)


def test_a_task_starts_and_finds_others_while_its_worker_drains():
    with worker(*POOL, "--max-tasks", "1", "--drain", "600") as stopping:
        job = chores.starts_at_gate.start()
        wait_until(chores.noted, "the task has begun")
        stopping.process.terminate()
        stopping.wait_for("stopping")
        Path("gate").touch()
        assert job.result(LIMIT) == ["queued", True]
    with worker():
        wait_until(lambda: {"one", "other"} <= set(chores.noted()), "both have run")
    # The first worker may have closed its lifespan before it was killed.
    assert sorted(line for line in chores.noted() if not line.startswith("closed")) == ["at the gate", "one", "other"]
