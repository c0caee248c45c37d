"""The example ``media``: workers in C++ that are killed and stopped, and their caller in Python."""

import asyncio
import collections
import os
import pathlib
import random
import subprocess
import sys

import pytest

import quark
from support import LIMIT, ROOT, compiled

pytestmark = pytest.mark.one_python

FOLDER = ROOT / "examples" / "media"
IS_DEEP = bool(os.environ.get("QUARK_TEST_DEEP"))
#: The most rounds that a file lives through. Every other one has a kill, and five in a row end a job.
ROUNDS = 8


@quark.external_task
def encode_file(source: pathlib.Path, count: int) -> dict: ...


class Workers:
    def __init__(self):
        self._command = [compiled(FOLDER / "pipeline.cpp", *["-fsanitize=address"] * IS_DEEP)]
        self.running, self.lines = [], collections.Counter()

    async def start(self):
        self.running.append(await asyncio.create_subprocess_exec(*self._command, stdout=subprocess.PIPE))
        while (line := await asyncio.wait_for(self.running[-1].stdout.readline(), LIMIT)) != b"ready\n":
            assert line, "the worker has ended"
            self.lines[line.strip()] += 1

    async def end_oldest(self, how):
        worker = self.running.pop(0)
        getattr(worker, how)()
        self.lines.update((await worker.communicate())[0].splitlines())
        assert worker.returncode == (-9 if how == "kill" else 0)


@pytest.fixture
async def workers(redis_url, cluster_name, monkeypatch):
    for name, value in {"STORAGE": redis_url, "CLUSTER": cluster_name}.items():
        monkeypatch.setenv(f"QUARK_{name}", value)
    workers = Workers()
    await workers.start()
    await workers.start()
    yield workers
    while workers.running:
        await workers.end_oldest("terminate")


def decoded(file):
    runs = file.read_bytes()
    return b"".join(bytes([byte]) * count for count, byte in zip(runs[::2], runs[1::2]))


@pytest.mark.timeout(1800)  # Includes the time to compile the example.
@pytest.mark.parametrize("ways", [["terminate"], ["kill", "terminate"]], ids=["stops", "kills"])
async def test_files_are_encoded_whole_through_kills_and_stops(workers, tmp_path, ways):
    jobs = {}
    for number in range(100 if IS_DEEP and "kill" in ways else 2):
        file = tmp_path / str(number)
        file.write_bytes(bytes(random.choices(b"ab", k=1000)))
        jobs[file] = await encode_file.astart(file, 10)
        if number >= ROUNDS:
            await jobs[tmp_path / str(number - ROUNDS)].result(timeout=4 * LIMIT)
        await asyncio.sleep(random.uniform(0, 0.5))
        await workers.end_oldest(ways[number % len(ways)])
        await workers.start()
    for file, job in jobs.items():
        result = await job.result(timeout=4 * LIMIT)
        assert decoded(file.with_suffix(".runs")) == file.read_bytes()
        assert result["checksum"] == sum(file.read_bytes()) and not file.with_suffix(".pieces").exists()
    while workers.running:
        await workers.end_oldest("terminate")
    assert len(workers.lines) == 10 * len(jobs)
    assert "kill" in ways or set(workers.lines.values()) == {1}, "a stop repeats no step"


@pytest.mark.timeout(300)
@pytest.mark.usefixtures("workers")
async def test_the_caller_prints_the_result_or_the_refusal(tmp_path):
    def submit(file):
        command = [sys.executable, FOLDER / "submit.py", file]
        return subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, check=False)

    (tmp_path / "clip").write_bytes(b"a" * 100)
    assert "clip.runs'), bytes=20, checksum=9700)" in (await asyncio.to_thread(submit, tmp_path / "clip")).stdout
    assert (await asyncio.to_thread(submit, tmp_path / "gone")).stderr == f"cannot read {tmp_path / 'gone'}\n"
