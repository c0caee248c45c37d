"""Rolling deploys with the default settings, as a ledger outside of Quark sees them."""

import asyncio
import collections
import os
import random
import subprocess
import sys

import pytest

import quark
from support import LIMIT, ROOT, compiled, until

pytestmark = [pytest.mark.one_python, pytest.mark.timeout(600)]

FOLDER = ROOT / "python-tests" / "interop"
IS_DEEP = bool(os.environ.get("QUARK_TEST_DEEP"))
#: Six kills are one more than a job may crash.
DEPLOYS = 50 if IS_DEEP else 6
#: In milliseconds.
LONGEST = 12_000 if IS_DEEP else 1_500


@quark.external_task
def deployed_plain(number: int, ms: int) -> None: ...


@quark.external_task
def deployed_in_steps(number: int, ms: int) -> None: ...


class Deploys:
    def __init__(self, command, folder):
        self._command, self._folder, self._random = command, folder, random.Random(1)
        self.workers, self.jobs, self.expected = [], [], []

    def ledger(self):
        path = self._folder / "ledger"
        return collections.Counter(path.read_text().split() if path.exists() else [])

    async def start_worker(self):
        log = self._folder / f"{len(self.workers)}.log"
        with log.open("w") as file:
            self.workers.append(subprocess.Popen(self._command, stdout=file, stderr=file, cwd=self._folder))
        await until("the worker runs", lambda: "running " in log.read_text())

    async def start_work(self):
        """Returns once some of it has begun."""
        first = len(self.jobs)
        for number, ms in enumerate([LONGEST if first % 20 == 0 else 300, self._random.randrange(100)], first):
            self.jobs.append(await deployed_plain.astart(number, ms))
            self.expected.append(str(number))
        for number in (first + 2, first + 3):
            self.jobs.append(await deployed_in_steps.astart(number, self._random.randrange(300)))
            self.expected += [f"{number}{name}" for name in "abc"]
        await until("a task has begun", lambda: str(first) in self.ledger())

    async def run(self, after_sigterm=None):
        for _ in range(DEPLOYS):
            await self.start_work()
            old = self.workers[-1]
            old.terminate()
            await self.start_worker()
            if after_sigterm:
                await after_sigterm(old)
        for job in self.jobs:
            await job.result(LIMIT + LONGEST / 100)


@pytest.fixture(params=["threads", "pool", "c"])
def deploys(request, postgres_url, cluster_name, tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", postgres_url)
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)
    monkeypatch.setenv("QUARK_MAX_TASKS", "16")
    python = [sys.executable, "-W", "ignore", "-m", "quark", "run", str(FOLDER / "deployed.py")]
    commands = {"threads": python, "pool": [*python, "--pool", "process"]}
    deploys = Deploys(commands.get(request.param) or [compiled(FOLDER / "deployed.c")], tmp_path)
    yield deploys
    for worker in deploys.workers:
        worker.kill()
        worker.wait()


async def test_no_task_or_step_runs_twice_over_deploys_by_sigterm(deploys):
    await deploys.start_worker()
    await deploys.run()
    assert deploys.ledger() == collections.Counter(deploys.expected)
    assert [worker.wait(LIMIT) for worker in deploys.workers[:-1]] == [0] * DEPLOYS


async def test_a_sigkill_after_each_sigterm_gives_up_no_job(deploys):
    await deploys.start_worker()
    endless = await deployed_plain.astart(-1, 3_600_000)
    await until("it has begun", lambda: "-1" in deploys.ledger())

    async def kill(worker):
        """The process manager has less patience than that job needs."""
        runs = deploys.ledger()["-1"]
        await asyncio.sleep(0.5)
        worker.kill()
        await until("the job has resumed", lambda: deploys.ledger()["-1"] > runs)

    await deploys.run(after_sigterm=kill)
    assert set(deploys.ledger()) == {"-1", *deploys.expected}
    assert not (await endless.info()).ended
