"""Workers in C++ under AddressSanitizer, which are killed or crash, and the Python that starts their tasks."""

import os
import signal
import subprocess

import pytest

import quark
from support import LIMIT, ROOT, compiled, until

pytestmark = [pytest.mark.one_python, pytest.mark.timeout(400)]  # The first test waits for the compiler.


@quark.external_task
def mirror(data: bytes, gate: str) -> bytes: ...


@quark.external_task
def misbehave(way: str, cure: str = "") -> None: ...


@quark.external_task
def pass_gate(gate: str) -> str: ...


class Worker:
    def __init__(self, command, log):
        self._log = log
        with log.open("w") as file:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, stderr=file)

    @property
    def output(self):
        return self._log.read_text()

    async def shows(self, text, limit=LIMIT):
        await until(f"a worker prints {text!r}", lambda: text in self.output, limit)


@pytest.fixture
def workers(redis_url, cluster_name, tmp_path, monkeypatch):
    """Starts a worker. At the end, those that live must stop without a finding of the sanitizer."""
    program, started = compiled(ROOT / "python-tests" / "interop" / "worker.cpp", "-fsanitize=address"), []
    monkeypatch.setenv("QUARK_STORAGE", redis_url)
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)

    async def start(name):
        started.append(worker := Worker([program, name, redis_url, cluster_name], tmp_path / f"{name}.log"))
        await worker.shows("ready")
        return worker

    yield start
    living = [worker for worker in started if worker.process.poll() is None]
    try:
        for worker in started:
            worker.process.stdin.close()
        for worker in living:
            assert worker.process.wait(LIMIT) == 0, worker.output
    finally:
        for worker in started:
            worker.process.kill()
            worker.process.wait()
    assert not [worker.output for worker in started if "Sanitizer" in worker.output]


async def test_four_tasks_run_at_once_on_four_workers_with_one_slot(workers, tmp_path):
    gate, four = tmp_path / "gate", [await workers(name) for name in "abcd"]
    jobs = [await pass_gate.astart(str(gate)) for _ in four]
    for worker in four:
        await worker.shows(f"at {gate}")
    gate.touch()
    assert sorted([await job.result(LIMIT) for job in jobs]) == list("abcd")


async def test_two_megabytes_of_random_bytes_come_back_through_a_kill(workers, tmp_path):
    data, gate, first = os.urandom(2 << 20), tmp_path / "gate", await workers("a")
    limit = 5 * LIMIT  # Sanitized and not optimized, each run reads and writes JSON for some seconds of processor time.
    job = await mirror.astart(data, str(gate))
    await first.shows(f"at {gate}", limit)
    second = await workers("b")
    first.process.kill()
    await second.shows(f"at {gate}", limit)
    gate.touch()
    is_same = await job.result(limit) == data
    assert is_same and "reversing" not in second.output


async def test_a_segfault_is_told_and_loses_no_start(workers, tmp_path):
    cure, first = tmp_path / "cure", await workers("a")
    job = await misbehave.astart("segfault", str(cure))
    await until("the worker has crashed", lambda: first.process.poll() == -signal.SIGSEGV)
    cure.touch()
    waiting = await pass_gate.astart(str(cure))
    await (await workers("b")).shows(f"at {cure}.gate")
    info = await job.info()
    assert (info.attempts, info.error) == (1, "silo a ended while it ran")
    cure.with_suffix(".gate").touch()
    assert (await job.result(LIMIT), await waiting.result(LIMIT)) == (None, "b")


async def test_an_exception_is_in_the_default_log_with_the_default_policy(workers):
    worker = await workers("a")
    job = await misbehave.astart("throw")
    await worker.shows(f"out of paint ({job.id})")
    assert "WARNING quark::task: misbehave failed, attempt 1 of 5, again in" in worker.output


async def test_a_task_cannot_wait_for_a_condition(workers):
    await workers("a")
    with pytest.raises(quark.JobFailed, match="a task has no state"):
        await (await misbehave.astart("until")).result(LIMIT)


async def test_a_workflow_has_them_as_a_child_and_an_undo(workers, redis_url, cluster_name, tmp_path):
    class Unwanted(quark.ActorError):
        picture: bytes

    @quark.task
    async def film(gate: str, undone: str) -> None:
        raise Unwanted(await quark.step("render", mirror, gate=gate, data=b"\x00\xff").undo(pass_gate, undone))

    worker, gate, undone = await workers("a"), tmp_path / "gate", tmp_path / "undone"
    gate.touch()
    undone.touch()
    async with quark.Silo(membership=redis_url, storage=redis_url, cluster=cluster_name, tasks=[film]):
        with pytest.raises(Unwanted) as refusal:
            await (await film.astart(str(gate), str(undone))).result(LIMIT)
        assert refusal.value.picture == b"\x00\xff"
        await worker.shows(f"at {undone}")


async def test_one_name_in_two_languages_is_reported_by_both(workers, redis_url, cluster_name, caplog):
    @quark.task(name="mirror")
    def other(width: int) -> None:
        pass

    worker = await workers("a")
    async with quark.Silo("b", membership=redis_url, storage=redis_url, cluster=cluster_name, tasks=[other]):
        await worker.shows("two tasks have the name mirror: silo a defines it in the module <C or C++>")
        await until("Python warns too", lambda: "two tasks have the name mirror: silo b" in caplog.text)
