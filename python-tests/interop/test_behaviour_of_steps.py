"""The table of behaviour, in every language: the steps and waits of jobs."""

import asyncio
import contextlib
import time

import pytest

import quark
from behaviour import MARKS, Host, Stage, scenario
from support import LIMIT, until
from time_limits import keep_waiting

pytestmark = MARKS


@contextlib.asynccontextmanager
async def killed_afterwards(stage, storage=None):
    """Runs the stage's only silo in a process of its own, which may reach the store by another URL."""
    command = list(stage.host.command)
    command[command.index(stage.url) + 1] = storage or stage.url
    doomed = Host(f"{stage.host.name}-doomed", command, stage.gate.path.parent)
    with doomed.process:
        try:
            await Stage(doomed, stage.url, stage.cluster, stage.gate.path.parent).start("doomed")
            await until(
                "the client sees only that silo", lambda: [silo.silo_id for silo in stage.client.silos()] == ["doomed"]
            )
            yield
        finally:
            doomed.process.kill()


@scenario()
async def a_job_goes_on_after_a_kill_and_its_turns_and_calls_take_effect_once(stage):
    await stage.stop("a")
    async with killed_afterwards(stage):
        await stage.run(
            f"job:ann @step=a={stage.runs} @turn=b=add @call=c=add @step=d=@turn=e=add,{stage.gate} {stage.outcomes}"
        )
        await stage.gate.reached()
    stage.gate.open()
    await stage.start("b")
    await stage.outcomes.are("1 1 1 1")
    assert (stage.runs.take(), stage.stored()["count"], stage.stored("card")["count"]) == ("1", 2, 1)


@scenario()
async def a_stop_lets_the_running_step_end_and_none_runs_twice(stage):
    first = await stage.run(
        f"job:ann @step=a={stage.runs} @step=b={stage.runs},{stage.gate} @step=c={stage.runs} {stage.outcomes}"
    )
    await stage.gate.reached()
    await stage.start("b")
    stopping = asyncio.ensure_future(stage.stop("a"))
    while (await stage.run()).object == first.object:
        await asyncio.sleep(0.01)
    stage.gate.open()
    await stopping
    await stage.outcomes.are("1 1 1")
    assert stage.runs.take() == "111"


@scenario(attempts=5)
async def a_step_is_repeated_by_its_own_policy_and_its_failure_or_refusal_is_stored(stage):
    failing = f"@step=a={stage.runs},first,fail @step=b={stage.runs},fail"
    refusing = f"@step=e={stage.runs},turn,add,refuse @turn=f={stage.runs},add,add,refuse @call=g={stage.runs},refuse"
    # Only a later run of the job writes the outcomes, all of which it finds stored.
    await stage.run(f"job:ann {failing} {refusing} @turn=h=add later {stage.outcomes}")
    await stage.outcomes.are("2 StepFailed(b,broken) Declined(1) Declined(2) Declined(0) 1")
    assert stage.runs.take() == "1212111"


@scenario(attempts=5)
async def a_call_is_repeated_only_if_no_stored_step_has_followed_it(stage):
    # Each step has two attempts, and the job four runs.
    outer, plain = "@step=a=poke,@turn=b=add,first,fail", "@step=c=poke,first,fail"
    await stage.run(f"job:ann poke poke {outer} {plain} poke later {stage.outcomes}")
    await stage.outcomes.are("2 2")
    assert stage.stored("card")["count"] == 2 + 1 + 2 + 4


@scenario()
async def a_name_that_is_used_twice_holds_the_job(stage):
    work = stage.client.actor("Probe", "ann", timeout=LIMIT).work
    info = await held(await quark.start(work, "@turn=a=add @step=b=@turn=a=add @turn=a=add"))
    assert 'the name "a" is used twice' in info.error and info.attempts == 0
    assert stage.stored()["count"] == 2


@scenario()
async def a_job_sleeps_and_waits_for_a_value_or_its_timeout(stage):
    began = time.monotonic()
    await stage.run(f"job:ann @sleep=a=300 @until=b=200 {stage.outcomes} @until=c=3600000 @until=d=0 {stage.outcomes}")
    await stage.outcomes.are("none none")
    assert time.monotonic() - began >= 0.5
    await stage.run("add")
    await stage.run("add add")
    await stage.outcomes.are("none none 3 3")


@scenario()
async def a_turn_step_takes_effect_once_although_attempts_have_timed_out(stage):
    if stage.host.name == "rust":  # Only there does a turn that nobody waits for still run.
        await stage.run(f"job:ann @until=a=3600000 @hurry=b=add {stage.outcomes}")
        busy = await stage.held(stage.run(f"add add save {stage.gate}"))
        await asyncio.sleep(0.5)  # Gives several attempts the time to wait in vain.
        stage.gate.open()
        await busy
        await stage.outcomes.are("2 3")
        assert (await stage.run()).count == 3


@scenario()
async def a_stored_step_that_a_later_run_leaves_out_is_skipped_and_named(stage):
    work = stage.client.actor("Probe", "ann", timeout=LIMIT).work
    await stage.stop("a")
    async with killed_afterwards(stage):
        job = await quark.start(work, f"@turn=kept=add first @turn=optional=add {stage.gate}")
        await stage.gate.reached()
    await stage.start("b")
    await held(job)  # It would end in its past.
    await asyncio.to_thread(job._find().retry, None, True)
    await job.result(LIMIT)
    assert [(step.name, step.status) for step in await job.steps()] == [("kept", "done"), ("optional", "skipped")]
    await until(
        "it is logged",
        lambda: any("skipped" in line and '["optional"]' in line for line in stage.host.log.read_text().splitlines()),
    )


@scenario()
async def the_next_attempt_of_a_step_waits_again_where_the_last_has_timed_out(stage):
    await stage.run(f"job:ann @step=a=@until=b=50,{stage.outcomes},{stage.gate},first,fail")
    await stage.outcomes.are("none")
    await stage.run("add add")
    stage.gate.open()
    await stage.outcomes.are("2")


DAY = 86_400_000


@scenario()
async def the_late_result_of_a_step_with_an_undo_is_taken_and_undone(stage):
    await stage.run(f"job:ann @late=pay=add {stage.outcomes} turn refuse")
    await stage.outcomes.are("1")
    await stage.reaches(1, "card")


@scenario()
async def a_step_around_steps_side_by_side_is_repeated_and_they_take_effect_once(stage):
    if stage.host.name != "def":
        await stage.run(f"job:ann @all=a=30,add @all=b=0,add {stage.outcomes}")
        await stage.outcomes.are("1 2")


@scenario()
async def a_refusal_ends_the_steps_beside_it(stage):
    if stage.host.name != "def":
        await stage.run(f"job:ann @all=a={DAY},refuse @first=b={DAY},refuse {stage.outcomes}")
        await stage.outcomes.are("Declined(0) Declined(0)")


@scenario()
async def a_race_keeps_its_winner_in_later_runs(stage):
    if stage.host.name != "def":
        await stage.run(f"job:ann @first=a={DAY},add {stage.outcomes} {stage.runs} later {stage.outcomes}")
        await until("the job has run four times", lambda: stage.runs.path.read_text() == "1234")
        await stage.outcomes.are("1")
        assert stage.stored("card")["count"] == 1


@scenario()
async def a_job_whose_result_cannot_be_stored_fails_at_once(stage):
    if stage.host.name != "c":  # It encodes nothing.
        job = await quark.start(stage.client.actor("Probe", "ann").work, str(stage.runs))
        with pytest.raises(quark.JobFailed):
            await job.result(timeout=LIMIT)
        assert stage.runs.take() == "1"


@scenario()
async def more_jobs_sleep_at_once_than_there_are_threads(stage):
    # A type has 100. A further job costs the silos of all languages time on the same cores.
    probes = [stage.client.actor("Probe", who) for who in range(110)]
    jobs = await asyncio.gather(*(quark.start(probe.work, "@sleep=a=2000") for probe in probes))
    for job in jobs:
        await job.result(timeout=LIMIT)
    assert {info.attempts for info in await asyncio.gather(*(job.info() for job in jobs))} == {0}


async def deployed_between_two_runs(stage, edited):
    """Starts a job with this word before its step. The word's file is created after the job's first run."""
    switch = stage.gate.path.with_name(f"{stage.host.name}.deployed")
    script = f"{edited}={switch} @turn=pay=add {stage.gate} later {stage.outcomes}"
    job = await quark.start(stage.client.actor("Probe", "ann", timeout=LIMIT).work, script)
    await stage.gate.reached()
    switch.touch()
    stage.gate.open()
    return job, switch


async def held(job):
    end = time.monotonic() + LIMIT
    while (info := await job.info()).waits_for != "a rollback or a fix":
        keep_waiting(end, "the job is held")
        await asyncio.sleep(0.01)
    return info


async def is_held_until_the_rollback(stage, edited, reason, outcomes):
    job, switch = await deployed_between_two_runs(stage, edited)
    assert reason in (await held(job)).error
    switch.unlink()
    await stage.stop("a")
    await stage.start("b")
    await stage.outcomes.are(outcomes)
    assert stage.stored()["count"] == 1


@scenario(attempts=1)
async def a_job_is_held_at_a_new_step_in_the_past_until_the_rollback(stage):
    await is_held_until_the_rollback(
        stage, "@new=mail", '"mail" is new, but the replay has not reached the stored step', "none 1"
    )


@scenario(attempts=1)
async def a_stored_result_that_does_not_fit_holds_the_job_until_the_rollback(stage):
    await is_held_until_the_rollback(stage, "@typed=price", "the stored result", "1 1")


@scenario()
async def a_new_step_with_if_past_is_skipped_in_the_past_and_runs_in_the_present(stage):
    job, switch = await deployed_between_two_runs(stage, "@skip=mail")
    await stage.outcomes.are("none 1")
    await job.result(LIMIT)
    await stage.run(f"job:ann @skip=mail={switch} {stage.outcomes}")
    await stage.outcomes.are("1")
