"""The example ``media``: its workers in C++ hang, crash and are stopped, under AddressSanitizer."""

import asyncio
import collections
import os
import pathlib
import random
import signal
import subprocess
import sys

import pytest

import quark
from support import LIMIT, ROOT, compiled, until

pytestmark = pytest.mark.one_python

FOLDER = ROOT / "examples" / "media"
IS_DEEP = bool(os.environ.get("QUARK_TEST_DEEP"))
#: The most rounds that a file lives through. Every other one has a kill, and five in a row end a job.
ROUNDS = 8


@quark.external_task
def encode_file(source: pathlib.Path, count: int) -> dict: ...


def pipeline():
    return compiled(FOLDER / "pipeline.cpp", "-fsanitize=address")


class Workers:
    def __init__(self):
        self._command = [pipeline()]
        self.running, self.lines = [], collections.Counter()

    async def start(self):
        self.running.append(await asyncio.create_subprocess_exec(*self._command, stdout=subprocess.PIPE))
        while not (line := await asyncio.wait_for(self.running[-1].stdout.readline(), LIMIT)).startswith(b"running "):
            assert line, "the worker has ended"
            self.lines[line.strip()] += 1

    async def end_oldest(self, how):
        worker = self.running.pop(0)
        getattr(worker, how)()
        self.lines.update((await worker.communicate())[0].splitlines())
        assert worker.returncode == (-9 if how == "kill" else 0)


class Supervisor:
    """Has one worker at a time, and notes how each has ended."""

    def __init__(self, log, **variables):
        # The sanitizer would report the segfault, which here is no finding.
        self._environment = {**os.environ, "ASAN_OPTIONS": "handle_segv=0", **variables}
        self.log, self.exit_codes = log, []
        self.start()

    def start(self):
        with self.log.open("a") as log:
            self.worker = subprocess.Popen([pipeline()], stdout=log, stderr=log, env=self._environment)

    async def outlive_worker(self):
        await until("the worker has ended", lambda: self.worker.poll() is not None, 3 * LIMIT)
        self.exit_codes.append(self.worker.returncode)

    async def sees_a_piece_begin(self):
        before = self.log.read_text().count("encoding ")
        await until("a piece begins", lambda: self.log.read_text().count("encoding ") > before, 3 * LIMIT)


@pytest.fixture(autouse=True)
def _store(redis_url, cluster_name, monkeypatch):
    for name, value in {"STORAGE": redis_url, "CLUSTER": cluster_name}.items():
        monkeypatch.setenv(f"QUARK_{name}", value)


@pytest.fixture
async def workers():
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


@pytest.mark.timeout(1800)
async def test_no_piece_is_lost_through_a_hang_a_segfault_and_a_stop(tmp_path):
    file, stuck = tmp_path / "film", tmp_path / "film.pieces" / "piece-0.unfinished"
    file.write_bytes(bytes(random.choices(b"ab", k=1000)))
    stuck.parent.mkdir()
    os.mkfifo(stuck)  # Opening it blocks, as a file on a dead server does.
    cpu = Supervisor(tmp_path / "cpu.log", QUARK_QUEUES="default")
    gpu = Supervisor(tmp_path / "gpu.log", QUARK_QUEUES="gpu", QUARK_MAX_TASKS="1")
    try:
        # The one piece of this job hangs. Those of the next keep the worker busy for the two signals.
        jobs = {file: await encode_file.astart(file, 1)}
        await gpu.outlive_worker()
        stuck.unlink()
        other = tmp_path / "trailer"
        other.write_bytes(bytes(random.choices(b"ab", k=1000)))
        jobs[other] = await encode_file.astart(other, 10)
        for number in (signal.SIGSEGV, signal.SIGTERM):
            gpu.start()
            await gpu.sees_a_piece_begin()
            gpu.worker.send_signal(number)
            await gpu.outlive_worker()
        gpu.start()
        for file, job in jobs.items():
            await job.result(timeout=4 * LIMIT)
            assert decoded(file.with_suffix(".runs")) == file.read_bytes()
        for supervisor in (gpu, cpu):
            supervisor.worker.terminate()
            await supervisor.outlive_worker()
    finally:
        for supervisor in (gpu, cpu):
            supervisor.worker.kill()
            supervisor.worker.wait()
    logs = gpu.log.read_text(), cpu.log.read_text()
    assert (gpu.exit_codes, cpu.exit_codes) == ([1, -signal.SIGSEGV, 0, 0], [0]), logs
    assert "tasks that hang hold all slots (encode_piece)" in logs[0]
    assert "encoding " not in logs[1] and "Sanitizer" not in "".join(logs)


@pytest.mark.timeout(300)
@pytest.mark.usefixtures("workers")
async def test_the_caller_prints_the_progress_and_the_result_or_the_refusal(tmp_path):
    def submit(file):
        command = [sys.executable, FOLDER / "submit.py", file]
        return subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, check=False)

    (tmp_path / "clip").write_bytes(b"a" * 100)
    *_, progress, result = (await asyncio.to_thread(submit, tmp_path / "clip")).stdout.splitlines()
    assert progress == "encoded 100 bytes" and result.endswith("clip.runs'), bytes=20, checksum=9700)")
    assert (await asyncio.to_thread(submit, tmp_path / "gone")).stderr == f"cannot read {tmp_path / 'gone'}\n"
