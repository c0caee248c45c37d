"""The table of behaviour, in every language: races."""

import asyncio
import contextlib

import pytest

import quark
from behaviour import MARKS, scenario
from quark.admin import Admin
from store_relay import Relay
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
        "r/work/hold": "undo_sent",
        "r/work/approved": "cancelled",
    }
    assert (stage.stored("card")["count"], (await job.info()).unread_signals) == (2, ("approved",))


@scenario()
async def a_branch_is_replayed_up_to_its_wait_before_it_loses(stage):
    script = f"@race=r={stage.runs},@signal=approved=3600000,@step=pay={stage.runs} {stage.outcomes}"
    job = await quark.start(stage.client.actor("Probe", "ann").work, script)
    await stores(job, "r/work/approved")
    await stage.stop("a")
    admin = Admin(stage.url, stage.cluster)
    assert stage.runs.take() == "1"
    await asyncio.to_thread(admin.pause, job.id)
    await stage.start("b")
    await job.signal("event", 7)
    await asyncio.to_thread(admin.resume, job.id)
    await stage.outcomes.are("7")
    assert stage.runs.take() == "1"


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


def payment(stage):
    """Returns a race of a charge that has a compensation, and that an approval lets go on to a payment."""
    return f"@race=r=@undo=hold=add,@signal=approved=60000,@step=pay={stage.runs}"


async def insist(job, name, value):
    while True:
        with contextlib.suppress(quark.StorageUnavailableError):
            return await job.signal(name, value, idempotency_key=name)
        await asyncio.sleep(0.05)


@scenario()
async def a_race_is_decided_once_through_an_outage_of_the_store(stage):
    await stage.stop("a")
    relay = Relay(stage.url)
    async with relay.running() as url, killed_afterwards(stage, storage=url):
        script = f"{payment(stage)} {stage.gate} {stage.outcomes}"
        job = await quark.start(stage.client.actor("Probe", "ann").work, script)
        await stores(job, "r/work/approved")
        # The outage begins with the commit of the signal, whose silo cannot learn that it has taken effect.
        relay.trigger = b"event"
        sent = asyncio.ensure_future(insist(job, "event", 7))
        await until("the store is away", lambda: relay.breaks >= 3)
        relay.loses_answers = False
        await sent
        await insist(job, "approved", 1)
        await until("the undo has run", lambda: stage.stored("card")["count"] >= 2)
        stage.gate.open()
        await stage.outcomes.are("7")
    assert (stage.stored("card")["count"], stage.runs.take()) == (2, "")


@scenario()
async def the_earliest_event_during_a_pause_wins(stage):
    job = await quark.start(stage.client.actor("Probe", "ann").work, f"{payment(stage)} {stage.outcomes}")
    await stores(job, "r/work/approved")
    admin = Admin(stage.url, stage.cluster)
    await asyncio.to_thread(admin.pause, job.id)
    await job.signal("event", 7)
    await job.signal("approved", 1)
    await asyncio.to_thread(admin.resume, job.id)
    await stage.outcomes.are("7")
    await until("the undo has run", lambda: stage.stored("card")["count"] >= 2)
    assert (stage.stored("card")["count"], stage.runs.take()) == (2, "")


@scenario(attempts=1)
async def the_retry_of_a_later_failure_begins_no_loser(stage):
    script = f"{payment(stage)} {stage.outcomes} {stage.runs} fail"
    job = await quark.start(stage.client.actor("Probe", "ann").work, script)
    await stores(job, "r/work/approved")
    await job.signal("event", 7)
    with pytest.raises(quark.JobFailed, match="broken"):
        await job.result(LIMIT)
    await until("the undo has run", lambda: stage.stored("card")["count"] >= 2)
    stage.outcomes.path.write_text("")
    stage.runs.take()
    await asyncio.to_thread(Admin(stage.url, stage.cluster).jobs("Probe", status="failed").retry)
    await stage.outcomes.are("7")
    await until("the job has run again", stage.runs.path.read_text)
    assert stage.stored("card")["count"] == 2
    assert "r/work/pay" not in [step.name for step in await job.steps()]
