"""The one call that runs a worker, in C and in Rust. The example ``media`` has it in C++."""

import asyncio
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

import quark
from command_for_tests import printed, wrong
from support import BUILT, LIMIT, ROOT, compiled, until
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python

only_in_c = pytest.mark.parametrize("command", ["c"], indirect=True)


@quark.external_task
def walk(gate: str) -> None: ...


@quark.external_task
def paint(gate: str) -> None: ...


@quark.external_task
def hang(gate: str) -> None: ...


@quark.external_task
def terminate_child() -> bool: ...


class Worker:
    def __init__(self, command, log, variables):
        self._log = log
        environment = {**os.environ, **{f"QUARK_{name.upper()}": value for name, value in variables.items()}}
        with log.open("w") as file:
            self.process = subprocess.Popen(command, stdout=file, stderr=file, env=environment)

    @property
    def output(self):
        return self._log.read_text()

    async def shows(self, text):
        await until(f"the worker prints {text!r}", lambda: text in self.output)

    async def exit_code(self):
        await until("the worker has ended", lambda: self.process.poll() is not None)
        return self.process.returncode


@pytest.fixture(params=["c", "rust"])
def command(request):
    if request.param == "rust":
        return [BUILT / "examples" / "interop_cart", "lone"]
    return [compiled(ROOT / "python-tests" / "interop" / "lone.c")]


@pytest.fixture
def start(command, redis_url, cluster_name, tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", redis_url)
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)
    started = []

    def start(*arguments, **variables):
        started.append(Worker([*command, *arguments], tmp_path / f"{len(started)}.log", variables))
        return started[-1]

    yield start
    for worker in started:
        worker.process.kill()
        worker.process.wait()


@pytest.fixture
def gate(tmp_path):
    return tmp_path / "gate"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
async def test_a_signal_lets_the_running_task_end_and_main_go_on(start, gate, number):
    worker, job = start(), await walk.astart(str(gate))
    await worker.shows("walk at")
    worker.process.send_signal(number)
    other = start(max_tasks="1")
    await other.shows("queues: all; slots: 1")
    gate.touch()
    assert (await worker.exit_code(), await job.status()) == (0, "done")
    assert "main goes on" in worker.output and "walk at" not in other.output


async def test_a_task_that_hangs_does_not_outlast_the_drain_and_runs_again(start, gate):
    worker, job = start(drain="0.2"), await walk.astart(str(gate))
    await worker.shows("walk at")
    worker.process.terminate()
    assert await worker.exit_code() == 0
    assert "ends with the process" in worker.output and "main goes on" not in worker.output
    assert "buffered by walk" in worker.output or "lone" in worker.process.args, "the streams of C are flushed"
    gate.touch()
    start()
    await job.result(LIMIT)
    assert (await job.info()).attempts == 0


async def test_the_thread_that_watches_a_worker_sleeps_while_no_task_runs(start, gate):
    worker = start()
    gate.touch()
    await (await walk.astart(str(gate))).result(LIMIT)

    threads = Path(f"/proc/{worker.process.pid}/task").glob("*/status")
    watcher = next(status for status in threads if status.read_text().startswith("Name:\tquark-worker\n"))
    deadline, switches = time.monotonic() + LIMIT, None
    while switches != (switches := re.search(r"\nvoluntary_ctxt_switches:.*", watcher.read_text())[0]):
        keep_waiting(deadline, "the thread sleeps through ten of its looks")
        await asyncio.sleep(0.5)
    worker.process.terminate()
    assert await worker.exit_code() == 0


async def test_a_second_signal_ends_the_worker_at_once(start, gate):
    worker = start()
    await walk.astart(str(gate))
    await worker.shows("walk at")
    await until("a signal has ended the worker", lambda: worker.process.terminate() or worker.process.poll())
    assert worker.process.returncode == 128 + signal.SIGTERM


async def test_it_fails_when_tasks_that_were_given_up_hold_all_slots(start, gate, tmp_path):
    worker = start()
    with pytest.raises(quark.JobFailed, match="attempt_timeout"):
        await (await hang.astart(str(gate))).result(LIMIT)
    await (await walk.astart(str(tmp_path))).result(LIMIT)
    await hang.astart(str(gate))
    assert await worker.exit_code() == 1
    assert "ERROR quark::silo: the worker ends: tasks that hang hold all slots (hang)" in worker.output


async def test_the_same_program_takes_the_queues_that_its_environment_names(start, tmp_path):
    plain, painted = start(queues="default"), await paint.astart(str(tmp_path))
    await (await walk.astart(str(tmp_path))).result(LIMIT)
    assert await painted.status() == "queued"
    with_gpu = start(queues="gpu, big")
    await painted.result(LIMIT)
    assert "paint at" in with_gpu.output and "paint at" not in plain.output


async def test_a_file_is_store_enough(start, tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", f"sqlite:{tmp_path}/tasks.db")
    worker = start()
    await worker.shows("running ")
    await (await walk.astart(str(tmp_path))).result(LIMIT)
    printed("call", "paint", str(tmp_path), env=dict(os.environ))
    printed("call", "walk", str(tmp_path), env=dict(os.environ))
    assert "paint at" in worker.output and worker.output.count("walk at") == 2
    assert re.search("task named wlak.*the tasks are .*walk", wrong("call", "wlak", code=2, env=dict(os.environ)))


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("storage", "", "a worker needs a store; set QUARK_STORAGE"),
        ("queues", "gpu,,big", 'QUARK_QUEUES=""'),
        ("max_tasks", "0", 'QUARK_MAX_TASKS="0": must be a whole number from 1 to 4096'),
        ("drain", "10s", 'QUARK_DRAIN="10s": must be a number of seconds'),
        ("listen", "nowhere", "QUARK_LISTEN"),
    ],
)
async def test_a_variable_that_cannot_be_used_is_named(start, name, value, said):
    worker = start(**{name: value})
    assert await worker.exit_code() == 1 and said in worker.output, worker.output


@only_in_c
async def test_a_child_of_a_task_can_still_be_terminated(start):
    start()
    assert await (await terminate_child.astart()).result(LIMIT)


@only_in_c
async def test_one_task_that_hangs_ends_a_worker_on_an_event_loop(start, gate, tmp_path):
    worker = start("loop")
    await (await walk.astart(str(tmp_path))).result(LIMIT)
    await hang.astart(str(gate))
    assert await worker.exit_code() == 1 and "tasks that hang hold all slots" in worker.output


@pytest.mark.timeout(400)  # Includes the time to compile the program.
@only_in_c
@pytest.mark.parametrize("language", ["c", *["cpp"] * bool(os.environ.get("QUARK_TEST_DEEP"))])
async def test_the_worker_of_the_manual_greets(start, command, language):
    @quark.external_task
    def greet(name: str) -> str: ...

    section = (ROOT / "docs" / "languages" / f"{language}.md").read_text().partition("## A worker")[2]
    source = BUILT / f"manual_worker.{language}"
    source.write_text(section.partition(f"```{language}\n")[2].partition("```")[0])
    command[:] = [compiled(source)]
    start()
    assert await (await greet.astart("Ann")).result(LIMIT) == "hello, Ann"
