"""The table of behaviour, in every language: races."""

import asyncio

import quark
from behaviour import MARKS, scenario
from support import LIMIT, until
from test_behaviour_of_steps import killed_afterwards

pytestmark = MARKS


async def stores(job, name):
    async def look():
        while name not in [step.name for step in await job.steps()]:
            await asyncio.sleep(0.01)

    await asyncio.wait_for(look(), LIMIT)


@scenario(attempts=5)
async def a_race_stores_its_winner_or_its_error_and_a_losing_wait_takes_no_signal(stage):
    races = f"@race=a={stage.runs} @race=b={stage.runs},fail @signal=go=60000 @race=c={stage.runs}"
    # Only a later run of the job writes the outcomes.
    job = await quark.start(stage.client.actor("Probe", "ann").work, f"{races} later {stage.outcomes}")
    await stores(job, "go")
    await job.signal("event", 7)
    await job.signal("go", 0)
    await stage.outcomes.are("1 StepFailed(b/work,broken) 0 7")
    assert stage.runs.take() == "112"


@scenario()
async def a_loser_is_undone_once_and_passes_no_wait_after_a_kill(stage):
    await stage.stop("a")
    work = f"@undo=hold=add,@signal=approved=60000,@step=pay={stage.runs}"
    async with killed_afterwards(stage):
        job = await quark.start(
            stage.client.actor("Probe", "ann").work, f"@race=r={work} {stage.gate} {stage.outcomes}"
        )
        await stores(job, "r/work/approved")
    await stage.start("b")
    await until("the client sees only that silo", lambda: [silo.silo_id for silo in stage.client.silos()] == ["b"])
    await job.signal("event", 7)
    await job.signal("approved", 1)
    await until("the undo has run", lambda: stage.stored("card")["count"] == 2)
    stage.gate.open()
    await stage.outcomes.are("7")
    await job.result(LIMIT)
    assert {step.name: step.status for step in await job.steps()} == {
        "r": "done",
        "r/stop": "done",
        "r/work/hold": "undone",
        "r/work/approved": "cancelled",
    }
    assert (stage.stored("card")["count"], (await job.info()).unread_signals) == (2, ("approved",))


@scenario()
async def a_running_loser_begins_no_further_step(stage):
    script = f"@race=r={stage.runs},{stage.gate},@step=pay={stage.runs} {stage.outcomes}"
    job = await quark.start(stage.client.actor("Probe", "ann").work, script)
    await stage.gate.reached()
    await job.signal("event", 7)
    await stores(job, "r")
    stage.gate.open()
    await stage.outcomes.are("7")
    assert stage.runs.take() == "1"
