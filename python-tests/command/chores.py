"""The program of the tests of workers."""

import asyncio
import contextlib
import ctypes
import datetime
import logging
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import quark

ONCE, QUICK = quark.Retry(attempts=1), quark.Retry(attempts=2, pauses=(0.01, 0.01))
ONE = quark.Limit("one", at_once=1)
KEPT, OPEN = [], {}

if os.environ.get("CHORES_THREAD"):
    threading.Thread(target=time.sleep, args=[3600], name="listener", daemon=True).start()


if os.environ.get("CHORES_PATIENCE"):
    quark.Actor.turn_timeout = float(os.environ["CHORES_PATIENCE"])


def note(text):
    with open("ledger", "a") as file:
        file.write(f"{text}\n")


def noted():
    return Path("ledger").read_text().splitlines() if os.path.exists("ledger") else []


@contextlib.contextmanager
def around(run):
    OPEN["run"] = f"{run.kind} {run.name}"
    yield


@contextlib.asynccontextmanager
async def lifespan():
    OPEN["loop"] = asyncio.get_running_loop()
    yield {"around": around}
    note(f"closed {os.getpid()}")


@quark.task
def pid() -> int:
    return os.getpid()


@quark.task
def write(text: str) -> None:
    note(text)


@quark.task
def mirror(when: datetime.date, *, tags: set[str]) -> tuple[datetime.date, set[str]]:
    return when, tags


@quark.task(retry=QUICK)
def second_attempt() -> list:
    note(quark.operation_id())
    if quark.current_request().attempt == 1:
        raise KeyError("x")
    return [len(set(noted())), OPEN["run"], isinstance(quark.now(), datetime.datetime)]


@quark.task(retry=ONCE)
def refuses() -> str:
    class Declined(quark.ActorError):
        reason: str

    def charge():
        raise Declined("no funds")

    try:
        quark.step("charge", charge).retry(quark.Retry(never=lambda error: True)).blocking()
    except Declined as error:
        return error.reason


@quark.task
def workflow() -> list:
    async def on_loop() -> bool:
        return asyncio.get_running_loop() is OPEN["loop"]

    quark.step("first", note, "first").limit(ONE).blocking()
    quark.sleep("pause", 1.5).blocking()
    child = quark.step("child", mirror, datetime.date(2026, 3, 1), tags={"a"}).blocking()
    return [str(child[0]), quark.step("async", on_loop).blocking(), quark.until("go").blocking(), noted()]


@quark.task(retry=ONCE)
def saga() -> None:
    quark.step("book", note, "booked").undo(write, "released").blocking()
    raise ConnectionError("down")


@quark.task(retry=quark.Retry(attempts=1))
def starts_at_gate() -> list:
    note("at the gate")
    while not os.path.exists("gate"):
        time.sleep(0.01)
    jobs = [write.using(id=7).start("one"), *quark.start_many([write.prepare("other")])]
    return [quark.find_job(jobs[1].id).status(), quark.last_job(write.using(id=7)).id == jobs[0].id]


@quark.task
def starts() -> list:
    async def on_own_loop():
        async def double(number: int) -> int:
            return 2 * number

        await write.astart("from a loop")
        return await asyncio.gather(quark.step("one", double, 1), quark.step("other", lambda: 3))

    with ThreadPoolExecutor(2) as threads:
        threads.submit(write.start, "from a thread").result()
    write.start("from the task")
    return asyncio.run(on_own_loop())


@quark.task(retry=ONCE)
def starts_with_key() -> list:
    def start() -> str:
        return pid.using(idempotency_key=key).start().id

    key = quark.operation_id()
    return [start(), quark.step("start", start).retry(ONCE).blocking()]


@quark.task(retry=ONCE)
def starts_many_and_schedules() -> list:
    def start(id: str) -> list:
        pid.using(id=id).prepare().schedule(every=3600)
        return [job.id for job in quark.start_many([pid.prepare(), pid.prepare()])]

    return start("plain") + quark.step("start", start, "step").retry(ONCE).blocking()


@quark.task(retry=ONCE)
def nests() -> int:
    async def outer() -> int:
        await quark.sleep("pause", 0.01)
        return await quark.step("inner", lambda: 7)

    return quark.step("outer", outer).blocking()


@quark.task(retry=ONCE)
def polls_in_step() -> None:
    def book() -> None:
        while not quark.current_request().is_abandoned:
            time.sleep(0.01)
        note(quark.current_job().id)
        raise TimeoutError

    quark.step("book", book).timeout(0.1).undo(pid).blocking()


@quark.task
def logs() -> None:
    logging.getLogger("chores").info("a line of the program")


@quark.task(retry=ONCE)
def too_large() -> str:
    return "x" * (40 << 20)


@quark.task(retry=ONCE)
def exits() -> None:
    sys.exit(0)


@quark.task
def forks() -> int:
    if (child := os.fork()) == 0:
        return 0
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def trouble(kind):
    note(f"pid {os.getpid()}")
    if kind == "subprocess":
        note(f"pid {subprocess.Popen(['sleep', '3600']).pid}")
    if kind in ("sleep", "subprocess"):
        try:
            time.sleep(3600)
        finally:
            note("cleaned up")
    while kind == "stubborn":
        with contextlib.suppress(BaseException):
            time.sleep(3600)
    while kind == "prints":
        print("x" * 1000)
    if kind == "frozen":
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
        ctypes.PyDLL(None).sleep(3600)
    if kind == "segfault":
        ctypes.string_at(0)
    if kind == "killed":
        os.kill(os.getpid(), signal.SIGKILL)
    if kind == "closes":
        os.closerange(3, 1000)
    if kind == "leak":
        KEPT.append(b"x" * (200 << 20))


@quark.task(retry=QUICK)
def troubled(kind: str) -> int:
    trouble(kind)
    return os.getpid()


@quark.task(timeout=2)
def limited(kind: str) -> None:
    trouble(kind)


@quark.task(retry=ONCE)
def limited_step(kind: str) -> str:
    quark.step("before", note, "before").blocking()
    try:
        quark.step("work", trouble, kind).timeout(0.5).retry(QUICK).blocking()
    except quark.StepFailed as error:
        return f"{error.step} has failed"


@quark.task(retry=ONCE)
def dies_in_step() -> str:
    def book():
        note("booking")
        if noted().count("booking") == 1:
            trouble("killed")

    quark.step("book", book).undo(write, "released").blocking()
    return "booked"


@quark.task
def hangs_after_cancelled_step() -> None:
    def poll() -> None:
        note("polling")
        while not quark.current_request().is_abandoned:
            time.sleep(0.01)

    async def cancel_step() -> None:
        step = asyncio.ensure_future(quark.step("poll", poll))
        while not noted():
            await asyncio.sleep(0.01)
        step.cancel()
        await asyncio.wait([step])

    asyncio.run(cancel_step())
    time.sleep(0.6)  # The worker looks at the run meanwhile.
    trouble("sleep")


def clean_up_slowly():
    """Takes longer than the pool's default grace."""
    time.sleep(3)
    note(f"cleaned up in {os.getpid()}")


@quark.task
def is_suspended() -> None:
    try:
        quark.sleep("pause", 3600).blocking()
    finally:
        clean_up_slowly()


@quark.task(timeout=0.2)
def hangs() -> None:
    time.sleep(3600)


@quark.task(timeout=0.2)
def returns_late() -> None:
    while not quark.current_request().is_abandoned:
        time.sleep(0.01)


@quark.task
def freezes() -> None:
    """Keeps the GIL until it can read from the named pipe."""
    note("frozen")
    ctypes.PyDLL(None).open(b"gate", os.O_RDONLY)


@quark.task
def newsletter() -> None:
    note("sending")
    with ThreadPoolExecutor(1) as threads:
        threads.submit(time.sleep, 3600)


@quark.task(retry=ONCE)
def converts() -> str:
    if noted():
        return "converted"
    note("converting")
    while not os.path.exists("stopping"):
        time.sleep(0.01)
    raise RuntimeError("the converter has ended")


@quark.task
async def runs_tool() -> None:
    asyncio.get_running_loop().call_soon(sys.exit, 0)


@quark.task
def leaves_fork() -> int:
    if (child := os.fork()) == 0:
        note("forked")
        time.sleep(3600)
    return child


@quark.task(retry=ONCE)
def fails_at_length() -> None:
    raise ValueError("x" * 50_000)


@quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)))
def resumes() -> None:
    def page_after(job: quark.CurrentJob) -> None:
        job.report((job.progress or 0) + 1)
        raise LookupError(f"no page {job.progress}")

    quark.step("export", lambda: page_after(quark.current_job())).blocking()


@quark.task(retry=ONCE)
def reports_often() -> list:
    """Returns the number of its messages to the worker, the errors of its wrong reports, and its progress."""
    from quark._command.run.pool.channel import Channel

    job, errors = quark.current_job(), []
    with mock.patch.object(Channel, "send", autospec=True, side_effect=Channel.send) as send:
        job.report("x" * 16_382)
        for done in range(1_000):
            job.report(done + 1)
        for wrong in ("x" * 16_383, object()):
            try:
                job.report(wrong)
            except Exception as error:
                errors.append(type(error).__name__)
    return [send.call_count, errors, job.progress]


@quark.task
def counts_messages() -> int:
    """Returns the number of messages that its process has sent since the first such task began."""
    from quark._command.run.pool.channel import Channel

    if "send" not in OPEN:
        OPEN["send"] = mock.patch.object(Channel, "send", autospec=True, side_effect=Channel.send).start()
    return OPEN["send"].call_count


@quark.task(retry=ONCE)
def reports_before(kind: str) -> None:
    job = quark.current_job()
    for done in range(100):
        job.report(done + 1)
    if kind == "raises":
        raise LookupError("no further page")
    trouble(kind)


@quark.task(timeout=0.5)
async def is_refunded() -> None:
    await quark.step("charge", lambda: None).undo(pid)
    await quark.until("approved")


@quark.task
def waits_for_file(name: str) -> None:
    while not os.path.exists(name):
        time.sleep(0.05)


@quark.task(retry=ONCE)
def repeats(value):
    return value * 2
