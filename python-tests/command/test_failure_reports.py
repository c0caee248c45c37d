"""A job that fails for good says so once: in the log, to Sentry, and to its `on_failure`."""

import json
import os
import re
import signal

import pytest

import failing
import quark
from chores import noted
from command_for_tests import printed
from quark._silo import stores
from support import LIMIT
from workers import POOL, in_folder, wait_until, worker


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        yield tmp_path
        stores.close(os.environ["QUARK_STORAGE"])


def after(word):
    return [line.removeprefix(f"{word} ") for line in noted() if line.startswith(f"{word} ")]


def errors(log):
    """Returns the records of that level, each with its further lines."""
    return re.findall(r" ERROR .*(?:\n    .*)*", log)


@pytest.mark.parametrize("pool", [(), POOL], ids=["threads", "processes"])
def test_each_end_has_one_error_one_event_and_one_alarm(pool):
    traced = [task.start().id for task in failing.WITH_TRACEBACK]
    ends = [*traced, failing.late.start().id, *([failing.by_death.start().id] if pool else [])]
    with worker("failing", *pool, FAILING_SENTRY="1") as one:
        wait_until(lambda: len(after("alarm")) == len(after("event")) == len(ends), "each alarm and event")
        printed("jobs", "retry", traced[0], "--storage", os.environ["QUARK_STORAGE"])
        ends.append(traced[0])
        wait_until(lambda: len(after("alarm")) == len(after("event")) == len(ends), "those of the second end")
        one.end(signal.SIGTERM)
    events, logged = [json.loads(event) for event in after("event")], errors(one.text)
    assert sorted(after("alarm")) == sorted(event.get("job_id") for event in events) == sorted(ends)
    assert sorted(job for job in set(ends) for error in logged if job in error) == sorted(ends)
    assert len(logged) == len(ends)
    for job in traced:
        assert all("in fill_disk" in event["traceback"] for event in events if event["job_id"] == job)
        assert all("in fill_disk" in error for error in logged if job in error)


async def test_without_the_command_a_failure_has_one_error_too(quark_cluster, caplog):
    async with quark_cluster.silo("a", tasks=[failing.in_child, failing.failing_child, failing.grandchild]):
        job = await failing.in_child.astart()
        await quark_cluster.advance(5)
        with pytest.raises(quark.JobFailed):
            await job.result(LIMIT)
        wait_until(lambda: any(record.levelname == "ERROR" for record in caplog.records), "the error")
    [error] = [record for record in caplog.records if record.levelname == "ERROR"]
    assert error.job_id == job.id and "in fill_disk" in error.exc_text


def test_the_log_cuts_the_message_of_an_exception():
    with worker("failing") as one:
        one.wait_for(f"failed for good.*{failing.at_length.start().id}")
        one.end(signal.SIGTERM)
    assert "characters left out" in one.text and len(one.text) < 100_000


def test_after_a_kill_the_job_its_log_and_the_commands_count_the_same_attempts():
    job, store = failing.after_kill.start(), ("--storage", os.environ["QUARK_STORAGE"])
    assert job.info().attempt is None
    with worker("failing") as one:
        wait_until(noted, "the first attempt")
        one.end(signal.SIGKILL)
    with worker("failing") as one:
        one.wait_for(r"after_kill failed for good: .* \(attempt 3\)")
    assert after("attempt") == ["1", "2", "3"] and job.info().attempt == 3
    assert "begins attempt 2 after a crash" in one.text and "failed, attempt 2 of 3" in one.text
    assert re.search("^attempt +3$", printed("jobs", "show", job.id, *store), re.MULTILINE)
    assert json.loads(printed("jobs", "list", "--json", *store))["attempt"] == 3
