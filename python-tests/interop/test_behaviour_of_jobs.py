"""The table of behaviour, in every language: jobs, their last turns and their cancellation."""

import asyncio

import pytest

import quark
from behaviour import MARKS, scenario
from support import LIMIT

pytestmark = MARKS


@scenario()
async def the_last_turn_of_a_job_has_one_commit(stage):
    await stage.run("job:ann first last add save")
    await stage.run("job:ann turn add add refuse")
    await stage.reaches(200)


@scenario()
async def a_cancelled_job_makes_no_more_calls(stage):
    await stage.run(f"job:ann {stage.gate} charge")
    await stage.gate.reached()
    await stage.start("b")
    await stage.run("cancel")
    stage.gate.open()
    for silo in ("a", "b"):  # A stop waits for the job, and the other silo for its call.
        await stage.stop(silo)
    assert stage.stored("card") is None


@scenario()
async def a_job_begins_again_after_a_failure_but_not_after_its_last_turn(stage):
    await stage.run("job:ann charge first run:eve fail")
    await stage.run("job:ann last add")
    await stage.run("job:ann turn add refuse")
    await stage.reaches(201)
    assert stage.stored("card")["count"] == 1 and (await stage.run(who="boss")).count >= 1


@scenario()
async def cancelled_jobs_take_no_more_turns(stage):
    await stage.run(f"job:ann {stage.gate} turn add")
    await stage.gate.reached()
    await stage.run("job:ann turn add")
    await stage.run("cancel job:ann turn add add add refuse")
    stage.gate.open()
    await stage.reaches(300)


@scenario()
async def a_job_begins_again_after_a_move(stage):
    first = await stage.run(f"job:ann {stage.gate} last add")
    await stage.gate.reached()
    await stage.start("b")
    stopping = asyncio.ensure_future(stage.stop("a"))
    while (await stage.run()).object == first.object:
        await asyncio.sleep(0.01)
    stage.gate.open()
    await stopping
    await stage.run("job:ann turn refuse")
    await stage.reaches(101)


@scenario()
async def a_job_gives_its_result_and_one_that_is_cancelled_sends_its_undos(stage):
    work = stage.client.actor("Probe", "ann", timeout=LIMIT).work
    assert await work(f"@undo=a=fail @child=b=@turn=c=add {stage.outcomes}") == 1
    await stage.outcomes.are("1 1")
    job = await quark.start(work, f"@undo=a=add,add,add {stage.outcomes} @sleep=b=3600000")
    await stage.outcomes.are("3")
    await job.cancel()
    with pytest.raises(quark.JobCancelled):
        await job.result(LIMIT)
    await stage.until_stored(6, "card")
    assert ([step.status for step in await job.steps()][0], stage.stored("card")["count"]) == ("undo_sent", 6)


@scenario()
async def a_move_lets_a_job_without_steps_end_if_it_cannot_be_interrupted(stage):
    first = await stage.run(f"job:ann {stage.runs} {stage.gate} turn add")
    await stage.gate.reached()
    await stage.start("b")
    stopping = asyncio.ensure_future(stage.stop("a"))
    while (await stage.run()).object == first.object:
        await asyncio.sleep(0.01)
    stage.gate.open()
    await stopping
    await stage.run("job:ann turn refuse")
    await stage.reaches(101)
    assert stage.runs.take() == ("11" if stage.host.name in ("async", "rust") else "1")


@scenario()
async def a_step_that_a_cancellation_could_not_interrupt_is_stored(stage):
    is_interrupted = stage.host.name in ("async", "rust")
    job = await quark.start(
        stage.client.actor("Probe", "ann", timeout=LIMIT).work, f"@step=a={stage.runs},{stage.gate}"
    )
    await stage.gate.reached()
    await job.cancel()
    await stage.run()
    if not is_interrupted:
        stage.gate.open()
    with pytest.raises(quark.JobCancelled):
        await job.result(LIMIT)
    stage.gate.open()
    done = [step.name for step in await job.steps() if step.status == "done"]
    assert (done, stage.runs.take()) == ([] if is_interrupted else ["a"], "1")


@scenario(attempts=1)
async def a_retry_runs_the_step_again_that_has_ended_the_job_and_not_one_that_it_has_gone_on_from(stage):
    script = f"@step=a={stage.runs},fail @turn=b=add @step=c={stage.runs},fail fail"
    job = await quark.start(stage.client.actor("Probe", "ann", timeout=LIMIT).work, script)
    for runs in ("1212", "12"):
        with pytest.raises(quark.JobFailed):
            await job.result(LIMIT)
        assert (stage.runs.take(), stage.stored()["count"]) == (runs, 1)
        if runs == "1212":
            await asyncio.to_thread(job._find().retry, None, False)
