"""A worker keeps only what it can begin, and says what it loses, what it cuts off, and when its queue stands still."""

import json
import os
import re
import signal
import socket
import urllib.request
from pathlib import Path

import pytest

import chores
import quark
from command_for_tests import run
from support import LIMIT
from workers import in_folder, wait_until, worker

ID = r"\(\w+:~\w+:\w+\)"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        yield tmp_path


def problems():
    return "\n".join(problem["text"] for problem in json.loads(run("status", "--json").stdout)["problems"])


def metrics(one):
    url = one.wait_for(r"^the page is at (\S+)").group(1)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/metrics") as answer:
        return answer.read().decode()


def test_a_frozen_worker_releases_what_it_cannot_begin_and_never_runs_it_later():
    os.mkfifo("gate")
    with worker("--max-tasks", "3") as frozen:
        freezing = chores.freezes.start()
        wait_until(chores.noted, "the freeze")
        jobs = [chores.write.start(str(number)) for number in range(2)]
        wait_until(lambda: all(job.info().began for job in jobs), "the claims")
        wait_until(lambda: not any(job.info().began for job in jobs), "their release")
        assert "this worker claims no tasks" in wait_until(problems, "the problem")
        with worker():
            assert [(job.result(LIMIT), job.info().error) for job in jobs] == [(None, None)] * 2
        Path("gate").write_text("")
        freezing.result(LIMIT)
        assert chores.pid.start().result(LIMIT) == frozen.process.pid
        assert sorted(chores.noted()) == ["0", "1", "frozen"]
        frozen.wait_for(f"write could not begin here, and is left to the next free worker {ID}")


def test_a_lost_thread_is_named_with_its_line_and_a_queue_that_stands_still_is_a_problem():
    with worker("--max-tasks", "1", "--http", "127.0.0.1:0", "--queue", "default") as one:
        chores.hangs.start()
        one.wait_for(f"WARNING quark.task: hangs timed out after 0.2 s; its thread still runs {ID}")
        chores.pid.start()
        run("call", "--task", "unknown", "--enqueue")
        troubles = r'troubled{quark_actor_type="(\w+)",quark_reason="(places|noworker)"}'
        expected = {("pid", "places"), ("unknown", "noworker")}
        wait_until(lambda: set(re.findall(troubles, metrics(one))) == expected, "the troubles")
        said = problems()
    assert re.search(r"hangs was cancelled .* its thread still runs, at chores.py:\d+ in hangs: time.sleep", said)
    assert "1 or more jobs of pid wait, because all 1 slots of a worker are taken" in said


def test_the_log_advises_no_retry_of_a_task_that_has_returned_after_its_timeout():
    with worker() as one:
        chores.returns_late.start()
        line = one.wait_for("returns_late timed out .* quark jobs .*").group()
    assert "and then returned" in line and "retry" not in line


def test_a_worker_whose_threads_are_all_lost_replaces_itself():
    with worker("--max-tasks", "16", CHORES_PATIENCE="0.1") as one:
        for _ in range(48):
            chores.hangs.start()
        one.wait_for("tasks that hang hold all threads")
        one.wait_for(r"so this worker stops and is replaced[\s\S]*^running ")
        assert chores.pid.start().result(LIMIT) == one.process.pid


def test_a_stop_names_what_it_cuts_off_and_does_not_wait_for_its_threads():
    with worker("--drain", "0.3") as one:
        job = chores.newsletter.start()
        wait_until(chores.noted, "the task")
        assert one.end(signal.SIGTERM) == 0
    assert "stopping; waiting up to 0.3 s for newsletter" in one.text
    assert re.search(f"newsletter was interrupted, and starts over on the next worker {ID}", one.text)
    assert job.status() == "queued"


def test_a_failure_during_the_stop_of_the_last_worker_uses_up_no_attempt():
    with worker() as one:
        job = chores.converts.start()
        wait_until(chores.noted, "the task")
        one.process.send_signal(signal.SIGINT)
        one.wait_for("stopping; waiting")
        Path("stopping").touch()
        assert one.process.wait(LIMIT) == 0
    with worker():
        assert job.result(LIMIT) == "converted"


def test_an_exit_that_nobody_has_asked_for_is_no_success():
    with worker() as one:
        chores.runs_tool.start()
        one.wait_for(r"the program has called sys.exit\(\)")
        assert one.process.wait(LIMIT) == 1


def test_a_forked_child_does_not_keep_the_ports_of_its_worker():
    with worker("--http", "127.0.0.1:0") as one:
        port = int(one.wait_for(r"^the page is at \S+:(\d+)").group(1))
        child = chores.leaves_fork.start().result(LIMIT)
        try:
            wait_until(chores.noted, "the child")
            one.process.kill()
            one.process.wait()
            socket.create_server(("127.0.0.1", port)).close()
        finally:
            os.kill(child, signal.SIGKILL)


@pytest.mark.parametrize("is_verbose", [False, True])
def test_each_event_of_a_task_is_one_line_without_a_word_of_actors(is_verbose):
    with worker(*["-v"] * is_verbose) as one:
        chores.second_attempt.start().result(LIMIT)
        failing = chores.exits.start()
        with pytest.raises(quark.JobFailed):
            failing.result(LIMIT)
        one.wait_for(
            f"ERROR quark.task: exits failed for good: SystemExit: 0; retry it with quark jobs retry {failing.id}"
        )
    expected = ["started", "failed, attempt 1 of 2, again in 0 s: KeyError: 'x'", "started", "done in"]
    lines = re.findall(rf"quark.task: second_attempt (.*?)(?: [\d.]+ s)? {ID}", one.text)
    assert lines == (expected if is_verbose else expected[1:2])
    assert re.search(r'Traceback .*\n +File "\S+chores.py", line \d+, in second_attempt', one.text)
    assert is_verbose or "actor" not in one.text


def test_a_long_error_is_shortened_in_the_line_of_its_task_and_in_the_list():
    with worker() as one:
        with pytest.raises(quark.JobFailed):
            chores.fails_at_length.start().result(LIMIT)
        one.wait_for(r"fails_at_length failed for good: ValueError: x{900,1000} … \(\d+ bytes left out\) … x+; retry")
        listed = run("jobs", "list").stdout
        assert re.search(r"ValueError: x{200,300} …$", listed.replace("\n" + " " * 8, ""), re.MULTILINE)
        assert max(map(len, listed.splitlines())) == 120 and re.search(r"^fails_at_length:\S+  failed$", listed, re.M)


def test_status_names_the_task_whose_jobs_do_not_fit():
    @quark.external_task(name="write")
    def as_it_was() -> None: ...

    jobs = [as_it_was.start() for _ in range(4)]
    with worker():
        wait_until(lambda: all(job.info().error for job in jobs), "the holds")
        found = wait_until(lambda: "requests" in (text := problems()) and text, "the problem")
    assert "write/run fails" in found and "_OTHER" not in found
