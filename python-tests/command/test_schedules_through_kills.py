"""Many schedules of one task, whose worker is killed while they come due."""

import collections
import concurrent.futures
import os
import re
import signal
import subprocess
import sys
import time

import pytest

import quark
from command_for_tests import CLUSTER, COMMAND, ENVIRONMENT, child
from quark.admin import Admin
from workers import wait_until

IS_DEEP = bool(os.environ.get("QUARK_TEST_DEEP"))
COUNT = 10_000 if IS_DEEP else 100

PROGRAM = """
import quark

@quark.task
def greet(user: int) -> None:
    with open("ledger", "a") as ledger:
        ledger.write(f"{user} {quark.current_job().id}\\n")
"""


@quark.external_task
def greet(user: int) -> None: ...


@pytest.mark.timeout(3_000 if IS_DEEP else 300)
@pytest.mark.parametrize("store", ["sqlite", "redis", "postgres"] if IS_DEEP else ["sqlite"])
def test_each_schedule_starts_one_job_through_a_kill(store, request, tmp_path, monkeypatch):
    url = f"sqlite:{tmp_path}/jobs.db" if store == "sqlite" else request.getfixturevalue(f"{store}_url")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUARK_STORAGE", url)
    monkeypatch.setenv("QUARK_CLUSTER", CLUSTER)
    (tmp_path / "greetings.py").write_text(PROGRAM)
    (ledger := tmp_path / "ledger").touch()

    def state(*words, lines=""):
        """It may take longer than other commands of the tests."""
        command = [*COMMAND, "state", *words, "--storage", url]
        return subprocess.run(command, input=lines, env=ENVIRONMENT, capture_output=True, text=True, check=True).stdout

    def worker():
        command = [sys.executable, "-m", "quark"]
        return child("run", "greetings", command=command, env={**ENVIRONMENT, "QUARK_STORAGE": url})

    def jobs():
        """Code that the kill has cut off runs again, within the same job."""
        return {tuple(line.split()) for line in ledger.read_text().splitlines()}

    with concurrent.futures.ThreadPoolExecutor(16) as threads:
        list(threads.map(lambda user: greet.using(id=user).prepare(user).schedule(every=86_400), range(COUNT)))
    # An import that changes their times makes all due at once.
    exported = state("export")
    due_now = re.sub(r'"due_ms":\d+', f'"due_ms":{time.time_ns() // 1_000_000}', exported)
    state("import", "--replace", lines=due_now)
    admin = Admin()
    with worker() as first:
        wait_until(ledger.read_text, "a schedule has come due")
        first.end(signal.SIGKILL)
    assert len(jobs()) < COUNT
    with worker():
        while len(jobs()) < COUNT:
            goal = min(len(jobs()) + 20, COUNT)
            wait_until(lambda goal=goal: len(jobs()) >= goal, "further schedules have come due")
        wait_until(lambda: admin.jobs("greet", status="done").count() >= COUNT, "all jobs have ended")
    assert collections.Counter(int(user) for user, _ in jobs()) == collections.Counter(range(COUNT))
    assert {job.id for job in admin.jobs("greet")} == {job for _, job in jobs()}
