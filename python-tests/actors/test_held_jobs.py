"""Deploys that change a running job: it is held where it cannot follow its journal, and resumes after a rollback."""

import asyncio
import contextlib
import dataclasses
import re

import pytest

import quark
from command_for_tests import printed
from quark.admin import Admin
from support import LIMIT, until

DAY = 86_400
ROUNDS = 6
HOURLY = quark.Retry(attempts=2, pauses=(3600, 3600))

effects = []


@pytest.fixture(autouse=True)
def no_effects():
    effects.clear()


@dataclasses.dataclass
class Receipt:
    round: int


@dataclasses.dataclass
class PricedReceipt:
    round: int
    price: int


class Declined(quark.ActorError):
    pass


class CardDeclined(quark.ActorError):
    pass


async def effect(name: str, round: int) -> Receipt:
    effects.append((name, round))
    return Receipt(round)


@quark.task
async def refund_of_held_job(round: int) -> None:
    effects.append(("refund", round))


def subscription(edit=None, edited=range(ROUNDS), **options):
    """Returns a version of a task. It has the edit in the rounds that are `edited`."""

    async def try_card(round: int) -> None:
        effects.append(("card", round))
        raise (CardDeclined if edit == "exception" else Declined)()

    async def one_round(round, edit):
        def step(name):
            return quark.step(f"{name} {round}", effect, name, round)

        declined = CardDeclined if edit == "exception" else Declined
        with contextlib.suppress(declined):
            await quark.step(f"card {round}", try_card, round)
        if edit == "reorder":
            await step("mail")
        try:
            charge = step("debit" if edit == "rename" else "charge").undo(refund_of_held_job, round)
            await (charge.returns(PricedReceipt) if edit == "type" else charge)
        except Exception:
            await step("dunning")
        if edit in ("add", "skip", "run"):
            await (step("receipt") if edit == "add" else step("receipt").if_past(edit))
        if edit == "skip in a branch":
            await asyncio.gather(step("receipt").if_past("skip"))
        if edit not in ("remove", "reorder"):
            await step("mail")
        if edit == "add a wait":
            await quark.sleep(f"pause {round}", DAY / 100)
        if edit == "kind of wait":
            if await quark.until(f"month {round}", timeout=DAY):
                await step("cancelled")
        elif edit == "skip the renamed wait":
            await quark.sleep(f"period {round}", DAY).if_past("skip")
        elif edit != "remove the wait":
            await quark.sleep(f"{'period' if edit == 'rename the wait' else 'month'} {round}", DAY)

    async def run(customer: str) -> None:
        for round in range(ROUNDS):
            await one_round(round, edit if round in edited else None)

    async def with_plan(customer: str, plan: str) -> None:
        await run(customer)

    function = with_plan if edit == "signature" else run
    return quark.task(name="held_subscription", retry=HOURLY, keep_jobs=30 * DAY, **options)(function)


async def deploy(cluster, task, days, job=None):
    """Runs a version for some days. Returns the id of the job, and what is known of it then."""
    async with cluster.silo("a", tasks=[task, refund_of_held_job]) as silo:
        job = job or (await task.astart("ann")).id
        await cluster.advance(days=days)
        return job, await silo.job(job).info()


def rounds_of(name):
    return [round for one, round in effects if one == name]


#: What a job does that is waiting in round 2: words of its reason if it is held, or None if it goes on.
EDITS = {
    "add": '"receipt [02]" is new',
    "remove": None,
    "rename": '"debit [02]" is new',
    "reorder": None,
    "type": "stored result of the step 'charge [02]' is no PricedReceipt",
    "signature": "stored call does not fit.*plan",
    "exception": 'stored error of "card [02]"',
    "add a wait": '"pause [02]" is new',
    "remove the wait": '"card 3" is new.*"month [02]"',
    "rename the wait": '"period [02]" is new',
    "kind of wait": None,
    "skip in a branch": '"receipt [02]" has if_past.*beside other branches',
    "skip the renamed wait": '"card 3" is new.*"month [02]".*Restore the old steps',
}


@pytest.mark.parametrize("edited", [range(ROUNDS), [2]], ids=["in a loop", "once"])
@pytest.mark.parametrize("edit", EDITS)
async def test_a_job_repeats_nothing_after_an_edit_and_goes_on_after_the_rollback(quark_cluster, edit, edited):
    job, _ = await deploy(quark_cluster, subscription(), 2.5)
    before = list(effects)
    _, info = await deploy(quark_cluster, subscription(edit, edited), 1, job)
    if EDITS[edit] is None:
        assert (info.waits_for, {round for _, round in effects[len(before) :]}) == ("month 3", {3})
    else:
        assert (info.status, info.waits_for, effects) == ("waiting", "a rollback or a fix", before)
        assert re.search(EDITS[edit], info.error), info.error
    if edit == "remove" and 3 in edited:
        # For the old code, the step that round 3 has gone without is a new one in the past.
        _, info = await deploy(quark_cluster, subscription(), 1, job)
        assert '"mail 3" is new' in info.error and rounds_of("mail") == [0, 1, 2]
        return
    _, info = await deploy(quark_cluster, subscription(), ROUNDS, job)
    assert info.status == "done"
    assert sorted(effects) == [(name, round) for name in ("card", "charge", "mail") for round in range(ROUNDS)]


@pytest.mark.parametrize("edit", ["type", "signature", "exception", "skip in a branch", "skip the renamed wait"])
async def test_a_job_that_is_not_strict_is_held_too_if_what_it_has_stored_does_not_fit(quark_cluster, edit):
    job, _ = await deploy(quark_cluster, subscription(strict=False), 2.5)
    before = list(effects)
    _, info = await deploy(quark_cluster, subscription(edit, strict=False), 2, job)
    assert (info.waits_for, info.attempts, effects) == ("a rollback or a fix", 0, before)


@pytest.mark.parametrize(("choice", "rounds"), [("skip", [3, 4, 5]), ("run", [0, 1, 2, 3, 4, 5])])
async def test_if_past_says_whether_a_new_step_runs_for_old_rounds(quark_cluster, choice, rounds):
    job, _ = await deploy(quark_cluster, subscription(), 2.5)
    _, info = await deploy(quark_cluster, subscription(choice), ROUNDS, job)
    assert (info.status, rounds_of("receipt")) == ("done", rounds)


async def test_a_job_that_is_not_strict_runs_a_new_step_for_old_rounds(quark_cluster):
    job, _ = await deploy(quark_cluster, subscription(strict=False), 2.5)
    await deploy(quark_cluster, subscription("add", strict=False), ROUNDS, job)
    assert rounds_of("receipt") == list(range(ROUNDS))


async def test_a_step_that_was_added_in_the_past_does_not_make_the_past_the_present(quark_cluster):
    def version(is_new):
        async def run(customer: str) -> None:
            for round in range(ROUNDS):
                if is_new:
                    await quark.sleep(f"pause {round}", 7200).if_past("run")
                    await quark.step(f"receipt {round}", effect, "receipt", round).if_past("skip")
                await quark.sleep(f"month {round}", DAY)

        return quark.task(name="held_pauses")(run)

    job, _ = await deploy(quark_cluster, version(False), 2.5)
    _, info = await deploy(quark_cluster, version(True), ROUNDS, job)
    assert (info.status, rounds_of("receipt")) == ("done", [3, 4, 5])


async def test_a_held_job_is_a_problem_that_only_a_forced_retry_or_a_fix_ends(quark_cluster, caplog):
    job, _ = await deploy(quark_cluster, subscription(), 2.5)
    problems = Admin(quark_cluster.url).jobs(status="problem")
    async with quark_cluster.silo("a", tasks=[subscription("remove the wait", [2])]) as silo:
        await quark_cluster.advance(days=1)
        with pytest.raises(quark.HandlerFailedError, match=f"{job} is held.*give an added one if_past"):
            await quark_cluster.settle()
        for action in (problems.dismiss, problems.run_again):
            assert (await asyncio.to_thread(action)).done == 0
        await asyncio.to_thread(problems.retry)
        await quark_cluster.advance(minutes=5)
        assert [one.id for one in await asyncio.to_thread(list, problems)] == [job]
        await asyncio.to_thread(problems.retry, force=True)
        await quark_cluster.advance(hours=2)
        assert await asyncio.to_thread(list, problems) == []
        steps = {step.name: step.status for step in await silo.job(job).steps()}
    assert (steps["month 2"], steps["month 3"], rounds_of("charge")) == ("skipped", "waiting", [0, 1, 2, 3])
    await until("it is logged", lambda: "a job is held" in caplog.text)


async def test_the_command_shows_a_held_job_without_denying_its_retry(quark_cluster, tmp_path):
    def release(step: str):
        async def run() -> None:
            await quark.step(step, print)
            await quark.sleep("day", DAY)

        return quark.task(name="held_and_shown")(run)

    old, url = release("charge"), f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", tasks=[old], storage=url, cluster="quark"):
        job = await old.astart()
        await quark_cluster.advance(minutes=1)
    async with quark_cluster.silo("b", tasks=[release("debit")], storage=url, cluster="quark"):
        await quark_cluster.advance(days=1)
    shown = await asyncio.to_thread(printed, "jobs", "show", job.id, "--storage", url, "--cluster", "quark")
    assert "no retry" not in shown
    assert "Restore the old steps, or give an added one if_past." in shown


async def test_a_held_job_can_be_cancelled_and_then_sends_its_undos(quark_cluster):
    job, _ = await deploy(quark_cluster, subscription(), 1.5)
    async with quark_cluster.silo("a", tasks=[subscription("type"), refund_of_held_job]) as silo:
        await quark_cluster.advance(days=1)
        assert rounds_of("refund") == []
        await silo.job(job).cancel()
        await quark_cluster.advance(minutes=1)
        await quark_cluster.settle()
        assert (await silo.job(job).status(), sorted(rounds_of("refund"))) == ("cancelled", [0, 1])


@pytest.mark.parametrize("is_async", [False, True], ids=["def", "async"])
async def test_a_hold_within_a_step_stores_no_failure_and_stops_the_timeout(quark_cluster, is_async):
    def version(kind):
        def on_thread() -> None:
            quark.step("charge", effect, "charge", 0).returns(kind).blocking()
            quark.sleep("night", DAY).blocking()

        async def on_loop() -> None:
            await quark.step("charge", effect, "charge", 0).returns(kind)
            await quark.sleep("night", DAY)

        async def run(customer: str) -> None:
            await quark.step("outer", on_loop if is_async else on_thread).retry(quark.Retry(attempts=1))
            await quark.sleep("month", 30 * DAY)

        return quark.task(name="held_within", timeout=3 * DAY, retry=HOURLY)(run)

    job, _ = await deploy(quark_cluster, version(Receipt), 0.5)
    for _ in range(2):
        _, info = await deploy(quark_cluster, version(PricedReceipt), 5, job)
        assert info.waits_for == "a rollback or a fix"
    # It was held after one of its three days.
    _, info = await deploy(quark_cluster, version(Receipt), 1.9, job)
    assert info.waits_for == "month"
    _, info = await deploy(quark_cluster, version(Receipt), 0.2, job)
    assert (info.status, effects) == ("cancelled", [("charge", 0)])


async def test_the_result_of_a_child_that_does_not_fit_holds_its_parent_until_a_fix(quark_cluster):
    @quark.task
    async def child_of_held_job() -> Receipt:
        return await effect("child", 0)

    def version(kind):
        async def run() -> int:
            return (await quark.step("child", child_of_held_job).returns(kind)).round

        return quark.task(name="held_parent", retry=HOURLY)(run)

    async with quark_cluster.silo("a", tasks=[parent := version(PricedReceipt), child_of_held_job]):
        job = await parent.astart()
        await quark_cluster.advance(hours=5)
        assert "the result of the child 'child' does not fit" in (await job.info()).error
    async with quark_cluster.silo("a", tasks=[version(Receipt)]) as silo:
        await quark_cluster.advance(hours=2)
        assert (await silo.job(job.id).result(LIMIT), effects) == (0, [("child", 0)])


async def test_the_retry_of_a_strict_job_runs_its_failed_step_although_others_have_followed(quark_cluster):
    async def ship() -> None:
        if not effects:
            raise ConnectionError("down")

    @quark.task
    async def strict_shipping() -> None:
        try:
            await quark.step("ship", ship).retry(quark.Retry(attempts=1))
        except quark.StepFailed:
            await quark.step("alert", effect, "alert", 0)
            raise
        await quark.step("bill", effect, "bill", 0)

    async with quark_cluster.silo("a", tasks=[strict_shipping]):
        job = await strict_shipping.astart()
        with pytest.raises(quark.JobFailed):
            await job.result(LIMIT)
        await asyncio.to_thread(job._find().retry, None, False)
        await quark_cluster.advance(minutes=1)
        assert (await job.status(), effects) == ("done", [("alert", 0), ("bill", 0)])


async def test_branches_that_share_a_semaphore_are_not_held(quark_cluster):
    async def branch(number, slots):
        async with slots:
            await quark.step(f"work {number}", effect, "work", number)
            await quark.sleep(f"rest {number}", 3600)

    @quark.task
    async def strict_fan_out() -> None:
        slots = asyncio.Semaphore(2)
        await asyncio.gather(*(branch(number, slots) for number in range(5)))

    async with quark_cluster.silo("a", tasks=[strict_fan_out]):
        job = await strict_fan_out.astart()
        await quark_cluster.advance(hours=4)
        assert (await job.status(), sorted(rounds_of("work"))) == ("done", [0, 1, 2, 3, 4])


async def test_bad_options_are_named(quark_cluster):
    with pytest.raises(TypeError, match="strict='yes': must be bool"):
        quark.job(strict="yes")

    @quark.task
    async def wrong_if_past() -> None:
        with pytest.raises(quark.InvalidArgumentError, match="if_past='later': must be 'skip' or 'run'"):
            (wait := quark.sleep("night", 0)).if_past("later")
        await wait

    async with quark_cluster.silo("a", tasks=[wrong_if_past]):
        await (await wrong_if_past.astart()).result(LIMIT)


@pytest.mark.parametrize("is_step", [False, True], ids=["job", "step"])
@pytest.mark.parametrize(
    "ending", ["returns", "refuses", "raises", "returns at once", "refuses at once", "raises at once", "wraps"]
)
async def test_a_job_or_an_outer_step_does_not_end_in_its_past(quark_cluster, ending, is_step):
    edit = None

    async def decline() -> None:
        raise Declined()

    @quark.task(strict=ending != "wraps", retry=HOURLY)
    async def ends_early() -> None:
        await (quark.step("rounds", rounds) if is_step else rounds())

    async def rounds() -> None:
        if edit == "returns at once":
            return
        if edit in ("refuses at once", "raises at once"):
            raise Declined() if edit == "refuses at once" else KeyError("plan")
        for round in range(3):
            await quark.step(f"charge {round}", effect, "charge", round).undo(refund_of_held_job, round)
            try:
                await quark.step(f"card {round}", decline)
            except Declined as error:
                if edit == "wraps":
                    raise CardDeclined() from error
            await quark.step(f"mail {round}", effect, "mail", round)
            if edit == "returns":
                return
            if edit:
                raise Declined() if edit == "refuses" else KeyError("price")
            await quark.sleep(f"month {round}", DAY)

    async with quark_cluster.silo("a", tasks=[ends_early, refund_of_held_job]):
        job = await ends_early.astart()
        await quark_cluster.advance(DAY + 60)
        edit = ending
        await quark_cluster.advance(2 * DAY)
        assert (await job.info()).waits_for == "a rollback or a fix"
        edit = None
        await asyncio.to_thread(job._find().retry, None, False)
        await quark_cluster.advance(DAY / 2)
        info = await job.info()
        assert (info.status, info.error) == ("waiting", None)
        await quark_cluster.advance(2 * DAY)
        await job.result(LIMIT)
    assert effects == [(name, round) for round in range(3) for name in ("charge", "mail")]


async def test_a_stop_wins_only_after_the_replay_of_the_other_branch_and_before_later_signals(quark_cluster):
    async def race() -> list:
        drafts = []

        async def rounds():
            for round in range(9):
                drafts.append((await quark.step(f"draft {round}", effect, "draft", round)).round)
                await quark.until(f"round {round}", signal="review")

        branches = [asyncio.create_task(one) for one in (rounds(), quark.until("stop"))]
        await asyncio.wait(branches, return_when=asyncio.FIRST_COMPLETED)
        branches[0].cancel()
        return drafts

    @quark.task
    async def stopped_article() -> list:
        return [await quark.step("race", race), await quark.until("last", signal="review")]

    async with quark_cluster.silo("a", tasks=[stopped_article]):
        job = await stopped_article.astart()
        for _ in range(5):
            await job.signal("review")
        await quark_cluster.advance(60)
    await job.signal("stop")
    await job.signal("review", "late")
    async with quark_cluster.silo("b", tasks=[stopped_article]):
        assert await job.result(LIMIT) == [[*range(6)], "late"]
    assert len(effects) == 6


async def test_a_wait_that_a_rollback_brings_back_after_its_timeout_has_one_result(quark_cluster):
    def version(waits):
        async def run(customer: str) -> None:
            if waits:
                effects.append(("answer", await quark.until("review", timeout=DAY)))
            await quark.step("mail", effect, "mail", 0)
            await quark.sleep("month", 10 * DAY)

        return quark.task(name="held_subscription", strict=False, keep_jobs=30 * DAY)(run)

    job, _ = await deploy(quark_cluster, version(waits=True), 0.5)
    async with quark_cluster.silo("a", tasks=[version(waits=False)]) as silo:
        await silo.job(job).signal("review", "yes")
        await quark_cluster.advance(days=2)
        assert {step.name: step.status for step in await silo.job(job).steps()}["review"] == "skipped"
    _, info = await deploy(quark_cluster, version(waits=True), 20, job)
    assert (info.status, set(rounds_of("answer"))) == ("done", {"yes"})


async def test_a_past_that_never_ends_stores_no_skips_for_the_future(quark_cluster):
    def version(charge, wait):
        async def run(customer: str) -> None:
            for round in range(ROUNDS):
                await quark.step(f"{charge} {round}", effect, "charge", round).if_past("skip")
                await quark.sleep(f"{wait} {round}", DAY).if_past("skip")

        return quark.task(name="held_subscription", retry=HOURLY, keep_jobs=30 * DAY)(run)

    job, _ = await deploy(quark_cluster, version("charge", "month"), 2.5)
    _, info = await deploy(quark_cluster, version("debit", "period"), 1, job)
    assert info.waits_for == "a rollback or a fix"
    _, info = await deploy(quark_cluster, version("debit", "month"), ROUNDS, job)
    assert (info.status, rounds_of("charge")) == ("done", [*range(ROUNDS)])


async def test_a_skip_is_stored_so_that_the_option_can_go(quark_cluster):
    job, _ = await deploy(quark_cluster, subscription(), 2.5)
    await deploy(quark_cluster, subscription("skip"), 1, job)
    _, info = await deploy(quark_cluster, subscription("add"), ROUNDS, job)
    assert (info.status, rounds_of("receipt")) == ("done", [3, 4, 5])


async def test_an_error_that_a_deploy_has_only_left_out_does_not_count_as_caught(quark_cluster):
    async def try_card() -> None:
        raise Declined()

    @quark.task(strict=False, keep_jobs=30 * DAY)
    async def pay(name: str) -> None:
        effects.append(version)
        if version != "moved up":
            await quark.step("first", abs, 0)
        if version == "without":
            await quark.sleep("later", 2 * DAY)
        try:
            await quark.step("card", try_card)
        except Declined:
            if version == "interrupted":
                await quark.sleep("before the end", 1.5 * DAY)
            raise

    job = None
    for version in ["interrupted", "without", "moved up"]:
        job, info = await deploy(quark_cluster, pay, 3 if version == "moved up" else 1, job)
    assert (info.status, effects.count("moved up")) == ("refused", 1)


async def test_the_step_after_a_race_whose_losers_are_cancelled_has_a_past(quark_cluster):
    def version(charge):
        async def run(customer: str) -> None:
            for round in range(ROUNDS):
                waits = quark.sleep(f"month {round}", DAY), quark.until(f"stop {round}", signal="stop")
                _, losers = await asyncio.wait(map(asyncio.create_task, waits), return_when=asyncio.FIRST_COMPLETED)
                losers.pop().cancel()
                await quark.step(f"{charge} {round}", effect, "charge", round)

        return quark.task(name="held_subscription", retry=HOURLY, keep_jobs=30 * DAY)(run)

    job, _ = await deploy(quark_cluster, version("charge"), 2.5)
    _, info = await deploy(quark_cluster, version("debit"), 1, job)
    assert (info.waits_for, rounds_of("charge")) == ("a rollback or a fix", [0, 1])
    _, info = await deploy(quark_cluster, version("charge"), ROUNDS, job)
    assert (info.status, rounds_of("charge")) == ("done", [*range(ROUNDS)])


async def test_one_stop_for_all_rounds_comes_in_the_same_round_of_each_replay(quark_cluster):
    @quark.task
    async def reviewed_article() -> None:
        stop = asyncio.create_task(quark.until("stop"))
        for round in range(ROUNDS):
            await quark.step(f"draft {round}", effect, "draft", round)
            await quark.sleep(f"review {round}", DAY)
            if stop.done():
                break
        effects.append(("stopped", round))
        await quark.sleep("embargo", DAY)

    async with quark_cluster.silo("a", tasks=[reviewed_article]):
        job = await reviewed_article.astart()
        await quark_cluster.advance(days=2.5)
        await job.signal("stop")
        await quark_cluster.advance(days=2)
        assert (await job.status(), rounds_of("draft"), rounds_of("stopped")) == ("done", [0, 1, 2], [2, 2])


@pytest.mark.parametrize("order", [1, -1], ids=["signal first", "deadline first"])
async def test_no_deadline_overtakes_a_signal_that_came_in_time_in_a_replay(quark_cluster, order):
    async def work():
        for round in range(3):
            await quark.step(f"work {round}", effect, "work", round)

    @quark.task
    async def approved_in_time() -> None:
        answers = []

        async def approval():
            answers.append(await quark.until("approved"))

        async def deadline():
            await quark.sleep("deadline", DAY)
            effects.append(("answers", len(answers)))

        await asyncio.gather(*[approval(), deadline()][::order], work())

    async with quark_cluster.silo("a", tasks=[approved_in_time]):
        job = await approved_in_time.astart()
        await quark_cluster.advance(hours=1)
        await job.signal("approved")
        await quark_cluster.advance(days=1)
        assert (await job.status(), rounds_of("answers")) == ("done", [1])


async def test_an_outer_step_of_a_strict_job_that_keeps_failing_uses_up_its_attempts(quark_cluster):
    async def connect() -> None:
        if not effects:
            await quark.step("inner", effect, "inner", 0)
        raise ConnectionError("down")

    @quark.task
    async def falls_back() -> None:
        with pytest.raises(quark.StepFailed):
            await quark.step("outer", connect).retry(quark.Retry(attempts=3))

    async with quark_cluster.silo("a", tasks=[falls_back]):
        job = await falls_back.astart()
        await quark_cluster.advance(minutes=10)
        assert await job.status() == "done"
