"""A replay repeats no start, signal, message or call that a step or a wait has followed."""

import asyncio
import contextlib
import itertools
import logging
from datetime import timedelta

import pytest

import quark
from boxes import Closed, each_store, fresh, runs  # noqa: F401
from flows import DAY
from quark.testing import Cluster
from support import LIMIT, eventually, until

SOON = quark.Retry(attempts=3, pauses=(0.01, 0.01))


class Purse(quark.Actor[int]):
    async def credit(self, how: str) -> int:
        runs.append(how)
        self.state += 1
        return self.state

    async def refuse_at_first(self) -> None:
        runs.append("asked")
        if runs.count("asked") == 1:
            raise Closed(since=7)

    async def fail_at_first(self) -> None:
        runs.append("asked")
        if runs.count("asked") == 1:
            raise ConnectionError("away")

    async def page(self, size: int) -> str:
        runs.append("page")
        return "x" * size


PURSE = quark.ref(Purse, "ann")


@quark.task
def recorded_mail(text: object) -> None:
    runs.append(text)


@quark.task
async def recorded_ballot() -> list:
    return [await quark.until(f"vote {number}", signal="vote", timeout=9 * DAY) for number in range(3)]


def nothing() -> None:
    pass


async def played(test_cluster, task, days=3, **options):
    """Runs a job of the task for some days. Returns its result or, if it has none, its info."""

    async def settle() -> None:
        with contextlib.suppress(quark.HandlerFailedError):  # It reports a failed attempt, and a held job.
            await test_cluster.settle()

    async with test_cluster.silo("a", tasks=[task, recorded_mail, recorded_ballot], actors=[Purse], **options):
        job = await task.astart()
        for _ in range(days):
            await settle()
            await test_cluster.advance(DAY + 1)
        await settle()
        info = await job.info()
        return await job.result(LIMIT) if info.status == "done" else info


@pytest.mark.parametrize("is_async", [True, False])
async def test_a_replay_gets_the_times_that_the_first_run_has_read(quark_cluster, is_async):
    def waits():
        end = quark.now() + timedelta(days=2.5)
        for day in itertools.takewhile(lambda _: quark.now() < end, itertools.count()):
            yield quark.step(f"poll {day}", lambda: runs.append(quark.now()))
            yield quark.sleep(f"night {day}", DAY)

    async def polls() -> None:
        for wait in waits():
            await wait

    def polls_blocking() -> None:
        for wait in waits():
            wait.blocking()

    assert await played(quark_cluster, quark.task(polls if is_async else polls_blocking), days=5) is None
    assert [(time - runs[0]).days for time in runs] == [0, 1, 2]


async def test_a_retry_reads_the_time_anew_and_a_new_reading_in_the_past_holds_no_job(quark_cluster):
    @quark.task(retry=quark.Retry(attempts=2, pauses=(DAY, DAY)))
    async def looks_late() -> None:
        if runs:
            quark.now()
        await quark.step("first", nothing)
        runs.append(quark.now())
        if len(runs) == 1:
            raise ConnectionError

    assert await played(quark_cluster, looks_late) is None
    assert runs[1] - runs[0] > timedelta(hours=1)


def present():
    return quark.now()


async def test_readings_that_a_replay_leaves_out_are_not_given_to_other_code(quark_cluster):
    async def ticks(name):
        if not quark.is_replaying():
            present()
        await quark.sleep(name, DAY)

    @quark.task
    async def offers() -> None:
        await asyncio.gather(ticks("left"), ticks("right"))
        runs.append(present())
        await quark.sleep("offer", DAY)
        runs.append(present())

    began = quark.now()
    assert await played(quark_cluster, offers) is None
    assert [round((time - began) / timedelta(days=1)) for time in runs] == [1, 1, 2]


async def test_a_branch_that_has_ended_keeps_its_time(quark_cluster):
    async def signs(days):
        await quark.sleep(f"signature {days}", days * DAY)
        await recorded_mail.astart(time := quark.now())
        return time

    @quark.task
    async def collects() -> list:
        return await asyncio.gather(*map(signs, [1, 2, 3]))

    times = await played(quark_cluster, collects, days=4)
    assert times == runs and [round((time - times[0]) / timedelta(days=1)) for time in times] == [0, 1, 2]


@pytest.mark.parametrize("is_in_branch", [False, True])
async def test_a_deploy_that_adds_or_edits_a_reading_moves_no_deadline(quark_cluster, is_in_branch):
    async def before():
        runs.append(quark.now())
        await quark.sleep("night", 2 * DAY)

    async def after():
        added = quark.now()
        edited = quark.now()
        assert any(quark.now() > edited for _ in range(9)), "a loop comes to the present"
        await quark.sleep("night", 2 * DAY)
        runs.extend([added, edited])

    def release(code):
        @quark.task(name="has_a_deadline")
        async def job() -> None:
            await (asyncio.gather(code()) if is_in_branch else code())

        return job

    old, new = release(before), release(after)
    async with quark_cluster.silo("a", tasks=[old]):
        await old.astart()
        await quark_cluster.advance(DAY)
    async with quark_cluster.silo("b", tasks=[new]):
        await quark_cluster.advance(DAY + 1)
    assert runs == [runs[0]] * 3


async def test_a_retry_by_hand_gives_the_failed_step_the_present_time_and_keeps_that(quark_cluster):
    def post(signed_at):
        runs.append(signed_at)
        if len(runs) == 1:
            raise ConnectionError

    @quark.task(retry=quark.Retry(attempts=1))
    async def signs() -> None:
        await quark.step("first", nothing)
        await quark.step("post", post, signed_at := quark.now())
        await quark.sleep("night", DAY)
        runs.append(signed_at)

    async with quark_cluster.silo("a", tasks=[signs]):
        job = await signs.astart()
        with pytest.raises(quark.JobFailed):
            await job.result(LIMIT)
        await quark_cluster.advance(3600)
        await asyncio.to_thread(job._find().retry, None, False)
        await until("the second attempt", lambda: len(runs) == 2)
        await quark_cluster.advance(DAY + 1)
        await job.result(LIMIT)
    assert runs[1] - runs[0] >= timedelta(hours=1) and runs[2] == runs[1]


async def test_each_kind_of_request_is_made_once_and_keeps_its_answer(quark_cluster, each_store, caplog):
    answers = []

    @quark.task
    async def asks_all() -> list:
        ballot = await recorded_ballot.using(id=1).astart()
        jobs = [await recorded_mail.astart("twice") for _ in range(2)]
        jobs += await quark.astart_many(recorded_mail.prepare(text) for text in ("one", "other"))
        await quark.enqueue(quark.ref(Purse, "bob").credit, "message")
        await ballot.signal("vote", 1)
        is_found = await recorded_ballot.using(id=1).asignal("vote", 2)
        answers.append(([job.id for job in jobs], is_found, await PURSE.credit("call")))
        for night in range(2):
            await quark.sleep(f"night {night}", DAY)
        await ballot.signal("vote", 3)
        steps = await asks_all.ajob(quark.current_job().id).steps()
        return [ballot.id, [step.name for step in steps]]

    async with quark_cluster.silo("a", tasks=[asks_all, recorded_mail, recorded_ballot], actors=[Purse], **each_store):
        job = await asks_all.astart()
        for _ in range(2):
            await quark_cluster.settle()
            await quark_cluster.advance(DAY + 1)
        ballot, steps = await job.result(LIMIT)
        assert await recorded_ballot.ajob(ballot).result(LIMIT) == [1, 2, 3]
    assert sorted(runs) == ["call", "message", "one", "other", "twice", "twice"]
    assert len(answers) == 3 and answers[0] == answers[1] == answers[2] and len(set(answers[0][0])) == 4
    assert steps == ["night 0", "night 1"]
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []


async def test_a_def_task_and_an_outer_step_repeat_nothing():
    def outer() -> None:
        recorded_mail.start("same")
        quark.sleep("inner", DAY).blocking()

    @quark.task
    def nested() -> None:
        quark.step("outer", outer).blocking()
        recorded_mail.start("same")
        quark.sleep("night", DAY).blocking()

    async with Cluster(restart_jobs=True) as cluster:
        assert await played(cluster, nested) is None
    assert runs == ["same", "same"]


@pytest.mark.parametrize("has_old", [False, True])
async def test_a_replay_does_not_cancel_the_job_that_has_replaced_the_last_one(quark_cluster, has_old):
    reminder = recorded_mail.using(id="ann", delay=2 * DAY)

    @quark.task
    async def reminds_anew() -> None:
        if has_old:
            await reminder.astart("old")
        if old := await quark.last_job(reminder):
            await old.cancel()
        await reminder.astart("new")
        await quark.sleep("night", DAY)

    assert await played(quark_cluster, reminds_anew) is None
    assert runs == ["new"]


async def test_a_cancellation_that_only_a_replay_makes_holds_the_job(quark_cluster):
    started = []

    @quark.task
    async def cancels_what_it_finds() -> None:
        for job in started:
            await job.cancel()
        started.append(await recorded_mail.using(delay=2 * DAY).astart("kept"))
        await quark.sleep("night", DAY)

    info = await played(quark_cluster, cancels_what_it_finds)
    assert "the cancellation of a job of recorded_mail is new" in info.error and runs == ["kept"]


async def test_a_loop_that_polls_an_actor_sees_each_new_answer(quark_cluster):
    @quark.task
    async def polls() -> list:
        seen = []
        while 3 not in seen:
            seen.append(await PURSE.credit("poll"))
            await quark.sleep(f"night {len(seen)}", DAY)
        return seen

    assert await played(quark_cluster, polls) == [1, 2, 3]
    assert len(runs) == 3


async def test_a_branch_that_ends_beside_a_wait_is_recorded_at_the_suspension(quark_cluster):
    async def remind() -> None:
        await quark.sleep("one day", DAY)
        await recorded_mail.astart("reminder")

    async def both() -> None:
        await asyncio.gather(remind(), quark.sleep("two days", 2 * DAY))

    @quark.task
    async def reminds() -> None:
        await both()
        await quark.step("again", both)

    assert await played(quark_cluster, reminds, days=4) is None
    assert runs == ["reminder"] * 2


async def test_a_retry_repeats_what_follows_the_last_step_and_what_a_plain_step_asks(quark_cluster):
    async def plain() -> None:
        await recorded_mail.astart("in a step")
        if quark.current_step().attempt == 1:
            raise ConnectionError("away")

    @quark.task(retry=SOON)
    async def retried() -> None:
        await recorded_mail.astart("before")
        await quark.step("plain", plain)
        await recorded_mail.astart("after")
        if quark.current_job().attempt == 1:
            raise ConnectionError("away")

    assert await played(quark_cluster, retried, days=1) is None
    assert sorted(runs) == ["after", "after", "before", "in a step", "in a step"]


async def test_a_task_without_steps_loses_no_start_in_a_retry(quark_cluster):
    @quark.task(retry=SOON)
    def rings() -> None:
        for text in ("ring", "ring", quark.current_job().attempt):
            recorded_mail.start(text)
        if quark.current_job().attempt == 1:
            raise ConnectionError("away")

    assert await played(quark_cluster, rings, days=1) is None
    assert sorted(runs, key=str) == [1, 2, *["ring"] * 4]


async def test_an_error_is_replayed_if_the_code_has_gone_on_from_it(quark_cluster):
    @quark.task
    async def handles() -> int:
        since = None
        try:
            await PURSE.refuse_at_first()
        except Closed as refusal:
            since = refusal.since
        await quark.sleep("night", DAY)
        return since

    assert await played(quark_cluster, handles) == 7
    assert runs == ["asked"]


async def test_an_error_that_fails_the_attempt_is_not_replayed(quark_cluster):
    async def slow() -> None:
        await asyncio.sleep(0.1)

    @quark.task(retry=SOON)
    async def fails() -> None:
        failure, _ = await asyncio.gather(PURSE.fail_at_first(), quark.step("slow", slow), return_exceptions=True)
        if failure is not None:
            raise failure

    assert await played(quark_cluster, fails, days=1) is None
    assert runs == ["asked", "asked"]


@pytest.mark.parametrize("size", [3, 10_000], ids=["small", "large"])
async def test_the_order_within_a_set_does_not_count(quark_cluster, size):
    turns = itertools.count()

    @quark.task(strict=True)
    async def shuffles() -> None:
        await recorded_mail.astart(list(range(size))[:: (-1) ** next(turns)])
        await quark.sleep("night", DAY)

    assert await played(quark_cluster, shuffles) is None
    assert len(runs) == 1 and next(turns) == 2


async def test_a_request_that_a_replay_leaves_out_takes_no_later_one_away(quark_cluster):
    @quark.task
    async def guarded() -> None:
        for night in range(3):
            if not quark.is_replaying():
                await recorded_mail.astart("ping")
            await quark.sleep(f"night {night}", DAY)

    assert await played(quark_cluster, guarded) is None
    assert runs == ["ping"] * 3


@pytest.mark.parametrize("is_within_step", [False, True], ids=["in the job", "in an outer step"])
@pytest.mark.parametrize("kind", ["start of recorded_mail", "call of Purse.credit"])
async def test_other_arguments_in_the_past_hold_the_job(quark_cluster, kind, is_within_step):
    tokens = map(str, itertools.count())

    async def body() -> None:
        try:
            await (PURSE.credit if "call" in kind else recorded_mail.astart)(next(tokens))
        except Exception:
            runs.append("handled")
        await quark.sleep("night", DAY)

    @quark.task(strict=True)
    async def drifts() -> None:
        await (quark.step("outer", body) if is_within_step else body())

    info = await played(quark_cluster, drifts)
    assert info.status == "waiting" and f"the {kind} is new or has other arguments" in info.error
    assert runs == ["0"]


@pytest.mark.parametrize("kind", ["async", "def"])
async def test_the_cancellation_of_a_job_that_a_request_holds_makes_no_request(kind):
    tokens = map(str, itertools.count())

    async def on_the_loop() -> None:
        try:
            await recorded_mail.astart(next(tokens))
            await quark.sleep("night", DAY)
        finally:
            await recorded_mail.astart("released")

    def on_a_thread() -> None:
        try:
            recorded_mail.start(next(tokens))
            quark.sleep("night", DAY).blocking()
        finally:
            recorded_mail.start("released")

    drifts = quark.task(on_the_loop if kind == "async" else on_a_thread)
    async with Cluster(restart_jobs=False) as cluster, cluster.silo("a", tasks=[drifts, recorded_mail]):
        job = await drifts.astart()
        await cluster.advance(days=2)
        assert "is new or has other arguments" in (await job.info()).error
        await job.cancel()
        await cluster.advance(days=1)
        assert (await job.status(), runs) == ("cancelled", ["0"])


async def test_force_lets_a_new_request_in_the_past_be_made(quark_cluster):
    texts = ["old"]

    @quark.task(strict=True)
    def deployed() -> None:
        for text in texts:
            recorded_mail.start(text)
        quark.sleep("night", DAY).blocking()

    async def is_held() -> bool:
        return bool((await job.info()).error)

    async with quark_cluster.silo("a", tasks=[deployed, recorded_mail]):
        job = await deployed.astart()
        await quark_cluster.settle()
        texts.append("new")
        await quark_cluster.advance(DAY + 1)
        await eventually(is_held)
        assert runs == ["old"]
        await asyncio.to_thread(job._find().retry, None, True)
        await job.result(LIMIT)
        await quark_cluster.settle()
    assert runs == ["old", "new"]


async def test_without_strict_a_new_request_in_the_past_is_made(quark_cluster):
    tokens = itertools.count()

    @quark.task(strict=False)
    async def lenient() -> None:
        await recorded_mail.astart(next(tokens))
        await quark.sleep("night", DAY)

    assert await played(quark_cluster, lenient) is None
    assert runs == [0, 1]


async def test_a_call_whose_answer_the_code_has_given_up_holds_no_job(quark_cluster):
    @quark.task(strict=True)
    async def impatient() -> None:
        call = asyncio.ensure_future(quark.ref("Absent", 1).wait())
        await asyncio.sleep(0)
        call.cancel()
        with contextlib.suppress(asyncio.CancelledError, quark.QuarkError):
            await call
        await quark.sleep("night", DAY)

    assert await played(quark_cluster, impatient) is None


async def test_large_answers_are_recorded_up_to_a_limit(quark_cluster, each_store):
    async def read(pages: int) -> None:
        for _ in range(pages):
            await PURSE.page(3_500_000)

    @quark.task
    async def reads() -> str:
        await read(2)
        await quark.sleep("night", DAY)
        assert len(await reads.ajob(quark.current_job().id).steps()) == 1
        await quark.step("plain", read, 10)
        await read(10)
        with pytest.raises(quark.StepFailed) as failure:
            await quark.step("too late", nothing)
        return str(failure.value)

    assert "more than 32 MiB" in await played(quark_cluster, reads, days=1, **each_store)
    assert len(runs) == 22
