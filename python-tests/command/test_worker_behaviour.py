"""A task behaves the same on a thread, in a forked process, and in one that has imported the program itself."""

import datetime
from pathlib import Path

import pytest

import chores
import quark
from support import LIMIT
from workers import POOL, in_folder, wait_until, worker

WAYS = {"threads": ((), {}), "forked": (POOL, {}), "imported": (POOL, {"CHORES_THREAD": "1"})}


@pytest.fixture(scope="module", params=WAYS)
def running(request, tmp_path_factory):
    words, variables = WAYS[request.param]
    with pytest.MonkeyPatch.context() as patch, in_folder(tmp_path_factory.mktemp("worker"), patch):
        with worker("--max-tasks", "2", *words, **variables) as one:
            assert ("the import has started the thread listener" in one.text) == (request.param == "imported")
            assert (chores.pid.start().result(LIMIT) == one.process.pid) == (request.param == "threads")
            yield one


@pytest.fixture(autouse=True)
def empty_ledger(running):
    Path("ledger").write_text("")


def test_arguments_and_results_keep_their_types():
    day = datetime.date(2026, 3, 1)
    assert chores.mirror.start(day, tags={"a"}).result(LIMIT) == (day, {"a"})


def test_a_failure_is_retried_with_the_same_operation_id_and_within_the_middleware():
    assert chores.second_attempt.start().result(LIMIT) == [1, "job run", True]


def test_a_refusal_of_a_step_has_its_class_also_if_that_is_local():
    assert chores.refuses.start().result(LIMIT) == "no funds"


def test_steps_limits_waits_children_and_signals_work_together():
    job = chores.workflow.start()
    job.signal("go", "gone")
    assert job.result(LIMIT) == ["2026-03-01", True, "gone", ["first"]]


def test_a_failure_sends_its_undos():
    with pytest.raises(quark.JobFailed, match="ConnectionError: down"):
        chores.saga.start().result(LIMIT)
    wait_until(lambda: chores.noted() == ["booked", "released"], "the undo")


def test_tasks_are_started_and_steps_are_taken_from_threads_and_event_loops():
    assert chores.starts.start().result(LIMIT) == [2, 3]
    wait_until(lambda: sorted(chores.noted()) == ["from a loop", "from a thread", "from the task"], "the three tasks")


def test_a_task_and_its_step_start_one_job_with_one_key():
    first, second = chores.starts_with_key.start().result(LIMIT)
    assert first == second and chores.pid.job(first).result(LIMIT)


def test_an_async_step_has_steps_of_its_own():
    assert chores.nests.start().result(LIMIT) == 7


def test_a_step_with_a_compensation_sees_its_own_timeout_and_knows_its_job():
    job = chores.polls_in_step.start()
    with pytest.raises(quark.JobFailed, match="TimeoutError"):
        job.result(LIMIT)
    assert chores.noted() == [job.id]


def test_the_log_of_a_task_is_that_of_its_worker(running):
    chores.logs.start()
    running.wait_for("INFO chores: a line of the program")


@pytest.mark.parametrize(
    ("task", "error"), [(chores.too_large, "the limit is max_state"), (chores.exits, "SystemExit")]
)
def test_a_result_that_is_too_large_or_an_exit_fails_only_its_job(task, error):
    with pytest.raises(quark.JobFailed, match=error):
        task.start().result(LIMIT)
    assert chores.pid.start().result(LIMIT)


def test_a_fork_of_a_task_ends_when_it_returns():
    assert chores.forks.start().result(LIMIT) == 0
