"""`attempt_timeout`, `grace`, `if_interrupted` and `current_job()`, within one process."""

import asyncio
import contextlib
import gc
import math
import sys
import threading
from datetime import timedelta
from subprocess import PIPE

import pytest

import quark
from quark._host import stacks
from support import LIMIT, until

TWICE = quark.Retry(attempts=2, pauses=(0.01, 0.01))


@pytest.fixture
def gate():
    gate = threading.Event()
    yield gate
    gate.set()


@pytest.fixture
def silo(cluster_name, tmp_path):
    """Makes silos that follow the real clock."""
    return lambda **options: quark.Silo(
        membership=f"memory://{cluster_name}", storage=f"sqlite:{tmp_path}/jobs.db", **options
    )


@pytest.mark.parametrize(
    ("option", "value", "shown"),
    [
        *((name, *value) for name in ("attempt_timeout", "grace") for value in [(-1, "-1"), (math.inf, "inf")]),
        ("attempt_timeout", 0, "0"),
        ("grace", "60", "'60'"),
        ("if_interrupted", "skip", '"skip"'),
        ("if_interrupted", True, "True"),
    ],
)
def test_a_bad_option_is_refused_by_name_and_value(option, value, shown):
    with pytest.raises((quark.InvalidArgumentError, TypeError), match=f"{option}={shown}"):
        quark.task(name="mail", **{option: value})(lambda: None)


async def test_a_job_knows_itself_in_its_code_its_steps_and_around(silo):
    seen = []

    @contextlib.contextmanager
    def around(run):
        seen.append(quark.current_job())
        yield

    @quark.task(retry=TWICE)
    async def mail() -> None:
        seen.append(job := quark.current_job())
        if not job.is_last_attempt:
            raise ConnectionError
        await quark.step("send", lambda: seen.append(quark.current_job()))

    async with silo(tasks=[mail], around=around):
        job = await mail.using(priority=7).astart()
        await job.result(LIMIT)
        sent = (await job.info()).sent
    first = quark.CurrentJob(job.id, sent, 7, attempt=1, is_last_attempt=False, was_interrupted=False)
    second = quark.CurrentJob(job.id, sent, 7, attempt=2, is_last_attempt=True, was_interrupted=False)
    assert seen == [first] * 2 + [second] * 4


async def test_a_direct_call_has_a_stand_in_and_other_code_has_no_job():
    @quark.task
    def plain():
        return quark.current_job(), quark.operation_id()

    @quark.task
    async def awaited():
        before = quark.operation_id()
        await asyncio.sleep(0)
        assert quark.operation_id() == before
        return quark.current_job(), before

    jobs, ids = zip(plain(), plain(), await awaited(), *await asyncio.gather(awaited(), awaited()))
    assert len(set(ids)) == 5 and {(job.attempt, job.was_interrupted) for job in jobs} == {(1, False)}
    awaited().close()
    gc.collect()  # A warning of a coroutine that was never awaited would be an error.
    with pytest.raises(RuntimeError, match="only while a task or a job runs"):
        quark.current_job()


async def test_the_next_attempt_waits_for_the_thread_of_the_last_whose_result_does_not_count(silo, gate):
    events = []

    @quark.task(retry=TWICE, attempt_timeout=timedelta(seconds=1))
    def convert() -> int:
        if (attempt := quark.current_job().attempt) == 1:
            while not quark.current_request().is_abandoned:
                gate.wait(0.01)
            gate.wait(0.3)
        events.append(attempt)
        return attempt

    async with silo(tasks=[convert]):
        assert (await (await convert.astart()).result(LIMIT), events) == (2, [1, 2])


async def test_the_next_attempt_waits_for_all_steps_of_a_gather(silo, gate):
    events = []

    def upload():
        events.append("begins")
        while not (quark.current_job().attempt > 1 or quark.current_request().is_abandoned):
            gate.wait(0.01)
        gate.wait(0.3)
        events.append("ends")

    @quark.task(retry=TWICE, attempt_timeout=1)
    async def export() -> None:
        await asyncio.gather(quark.step("upload", upload), quark.step("other", asyncio.sleep, 3600))

    async with silo(tasks=[export]):
        with pytest.raises(quark.JobFailed, match="TimeoutError"):
            await (await export.astart()).result(LIMIT)
    assert events == ["begins", "ends"] * 2


async def test_never_covers_an_attempt_timeout(silo):
    attempts = []

    @quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01), never=TimeoutError), attempt_timeout=0.5)
    async def fetch() -> None:
        attempts.append(quark.current_job().attempt)
        await asyncio.Event().wait()

    async with silo(tasks=[fetch]):
        with pytest.raises(quark.JobFailed, match="TimeoutError"):
            await (await fetch.astart()).result(LIMIT)
    assert attempts == [1]


async def test_an_attempt_counts_neither_its_waits_nor_its_wait_for_a_slot(silo):
    @quark.task
    async def other() -> None:
        await asyncio.sleep(2.5)

    @quark.task(attempt_timeout=2, if_interrupted="fail")
    async def flow() -> bool:
        await quark.step("start", other.astart)
        for number in range(4):
            await quark.sleep(f"pause {number}", 0.7)
        return quark.current_job().was_interrupted

    async with silo(tasks=[flow, other], max_tasks=1):
        assert await (await flow.astart()).result(LIMIT) is False


async def test_an_attempt_timeout_follows_the_clock_of_a_test(quark_cluster):
    @quark.task(attempt_timeout=3600, retry=quark.Retry(attempts=1))
    async def stuck() -> None:
        has_begun.set()
        await asyncio.Event().wait()

    has_begun = asyncio.Event()
    async with quark_cluster.silo("a", tasks=[stuck]):
        job = await stuck.astart()
        await has_begun.wait()
        await quark_cluster.advance(hours=2)
        with pytest.raises(quark.JobFailed, match="TimeoutError.*attempt_timeout=3600"):
            await job.result(LIMIT)


async def test_an_attempt_timeout_waits_for_a_step_with_a_compensation(silo):
    events = []

    @quark.task
    def refund() -> None:
        events.append("refunded")

    async def charge():
        await asyncio.sleep(1.5)
        events.append("charged")

    @quark.task(attempt_timeout=1, grace=0, if_interrupted="fail")
    async def buy() -> None:
        await quark.step("charge", charge).undo(refund)
        await quark.step("ship", events.append, "shipped")

    async with silo(tasks=[buy, refund]):
        with pytest.raises(quark.JobFailed, match="Interrupted"):
            await (await buy.astart()).result(LIMIT)
        await until("the refund", lambda: "refunded" in events)
    assert events == ["charged", "refunded"]


async def test_an_attempt_timeout_tells_a_step_with_a_compensation_whose_early_result_does_not_count(silo, gate):
    attempts = []

    @quark.task
    def refund() -> None: ...

    def charge() -> int:
        attempts.append(attempt := quark.current_step().attempt)
        while attempt == 1 and not quark.current_request().is_abandoned:
            gate.wait(0.01)
        return attempt

    @quark.task(attempt_timeout=1, retry=quark.Retry(attempts=5, pauses=(0.01, 0.01)))
    async def buy() -> int:
        return await quark.step("charge", charge).undo(refund)

    async with silo(tasks=[buy, refund]):
        assert (await (await buy.astart()).result(LIMIT), attempts) == (2, [1, 2])


async def test_an_attempt_does_not_count_its_wait_for_the_store_but_adds_up_its_quick_steps(silo, tmp_path):
    is_locked, has_begun = asyncio.Event(), asyncio.Event()

    async def charge():
        has_begun.set()
        await is_locked.wait()

    @quark.task(attempt_timeout=2, retry=quark.Retry(attempts=1))
    async def order() -> None:
        await quark.step("charge", charge)
        await quark.step("ship", int)

    @quark.task(attempt_timeout=0.3, if_interrupted="fail")
    async def endless() -> None:
        for number in range(100_000):
            await quark.step(f"step {number}", asyncio.sleep, 0.005)

    # Within one process, two copies of SQLite would not see each other's locks.
    lock = f"import sqlite3, time; store = sqlite3.connect('{tmp_path}/jobs.db', {LIMIT}); input(); "
    lock += "store.execute('BEGIN IMMEDIATE'); print(flush=True); time.sleep(2.5)"
    other = await asyncio.create_subprocess_exec(sys.executable, "-c", lock, stdin=PIPE, stdout=PIPE)
    async with silo(tasks=[order, endless]):
        with pytest.raises(quark.JobFailed, match="attempt_timeout"):
            await (await endless.astart()).result(LIMIT)
        job = await order.astart()
        await has_begun.wait()
        other.stdin.write(b"\n")
        await other.stdout.readline()
        is_locked.set()
        await other.communicate()
        await job.result(LIMIT)


async def test_timeouts_use_up_the_attempts_of_a_job_that_waits_for_a_limit_between_them(silo):
    calls = []

    async def ask():
        calls.append(True)
        await asyncio.Event().wait()

    @quark.task(attempt_timeout=0.3, retry=TWICE)
    def fetch() -> None:
        quark.step("ask", ask).limit(quark.Limit("partner", rate=1, per=1.5)).blocking()

    async with silo(tasks=[fetch]):
        with pytest.raises(quark.JobFailed, match="TimeoutError"):
            await (await fetch.astart()).result(LIMIT)
    assert len(calls) <= 2


@pytest.mark.parametrize("reason", ["timeout", "lost race"])
async def test_a_job_resumes_without_a_step_that_is_given_up_and_repeats_no_step_beside_it(silo, gate, reason):
    events = []

    def hang():
        events.append("hangs")
        gate.wait()

    async def beside():
        events.append("beside")
        await asyncio.sleep(1.5)

    @quark.task(grace=0.1, retry=quark.Retry(attempts=1), if_interrupted="repeat" if reason == "timeout" else "fail")
    async def flow() -> list:
        stuck = quark.step("stuck", hang)
        stuck = stuck.timeout(0.5) if reason == "timeout" else asyncio.wait_for(stuck, 0.5)
        ends = await asyncio.gather(stuck, quark.step("beside", beside), return_exceptions=True)
        return [type(end).__name__ for end in ends]

    async with silo(tasks=[flow]):
        ends = await (await flow.astart()).result(LIMIT)
        gate.set()
    assert ends == ["StepFailed" if reason == "timeout" else "TimeoutError", "NoneType"]
    assert sorted(events) == ["beside", "hangs"]


async def test_a_blocking_branch_of_a_race_is_named_by_its_own_line(silo):
    def look() -> list:
        return stacks.of_actor("contest", "7")

    @quark.task
    def contest() -> list:
        return quark.race("first", quark.step("look", look), quark.until("stop")).blocking().value

    async with silo(tasks=[contest]):
        (method, lines), *_ = await (await contest.using(id=7).astart()).result(LIMIT)
    assert method == "the step first/look" and " in look" in lines[-1]


async def test_a_cancelled_step_that_is_given_up_does_not_begin_in_the_replay_which_is_logged(silo, gate, caplog):
    events = []

    def hang():
        events.append("hangs")
        gate.wait()

    @quark.task(grace=0.1, if_interrupted="fail")
    async def flow() -> None:
        loser = asyncio.ensure_future(quark.step("loser", hang))
        await quark.step("winner", until, "the loser runs", lambda: bool(events))
        loser.cancel()
        events.append("outside")
        await until("the replay", lambda: events.count("outside") == 2)

    async with silo(tasks=[flow]):
        await (await flow.astart()).result(LIMIT)
        gate.set()
        await until("the warning", lambda: "its code outside of steps runs again" in caplog.text)
    assert events == ["hangs", "outside", "outside"]


@pytest.mark.parametrize("has_steps", [False, True])
async def test_a_thread_that_ends_within_its_grace_without_asking_was_not_interrupted(silo, gate, has_steps):
    events = []

    def work():
        events.append("work")
        gate.wait()

    @quark.task(grace=2 * LIMIT, if_interrupted="fail")
    def export() -> bool:
        if has_steps:
            quark.step("work", work).blocking()
            quark.step("more", int).blocking()
        else:
            work()
        return quark.current_job().was_interrupted

    @quark.task(grace=2 * LIMIT, if_interrupted="fail")
    async def witness() -> None:
        events.append("witness")
        try:
            await asyncio.Event().wait()
        finally:
            gate.set()

    async with silo(tasks=[export, witness], drain=0.1):
        ids = [(await task.astart()).id for task in (export, witness)]
        await until("both run", lambda: len(events) == 2)
    async with silo(tasks=[export, witness]):
        assert await export.ajob(ids[0]).result(LIMIT) is False
        with pytest.raises(quark.JobFailed, match="Interrupted: its worker has stopped"):
            await witness.ajob(ids[1]).result(LIMIT)
    assert sorted(events) == ["witness", "work"]
