"""The table of behaviour, in every language: signals, and tasks that are started by their names."""

import asyncio
import json

import pytest

import quark
from behaviour import MARKS, scenario
from quark._values.shapes import BLANK, data_of
from support import LIMIT, until

pytestmark = MARKS


@quark.task(retry=quark.Retry(attempts=1))
async def answer_plus(number: int) -> int:
    assert quark.current_job().context == {"request": "7"}
    return number + await quark.until("first", signal="answer") + await quark.until("second", signal="answer")


@quark.task(retry=quark.Retry(attempts=1))
def second_attempt_plus(number: int) -> int:
    if quark.current_request().attempt < 2:
        raise ValueError("not yet")
    return number + int(quark.current_job().context["more"])


class Probe(quark.Actor[None]):
    """Declares the job of the probe, so that a step takes it as a child."""

    @quark.job
    async def work(self, script: str) -> float: ...


@pytest.fixture(autouse=True)
def store_for_clients(hosts, server_url, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", server_url)


def worker(stage, *more, actors=()):
    tasks = [answer_plus, second_attempt_plus, *more]
    return quark.Silo(membership=stage.url, storage=stage.url, cluster=stage.cluster, tasks=tasks, actors=actors)


@scenario()
async def a_job_gets_a_signal_before_or_during_its_wait_and_none_after_its_timeout(stage):
    script = f"@step=a={stage.gate} @signal=early=60000 @signal=late=60000 @signal=never=1 {stage.outcomes}"
    job = await quark.start(stage.client.actor("Probe", "ann").work, script)
    await job.signal("early", 5)
    stage.gate.open()
    while "late" not in [step.name for step in await job.steps()]:
        await asyncio.sleep(0.01)
    await job.signal("late", 6)
    await stage.outcomes.are("1 5 6 none")


@scenario()
async def a_state_arguments_and_a_signal_are_read_beside_their_shapes(stage):
    assert stage.store.save("Probe", "ann", None, "json", 1, "other", BLANK + b'{"count":7,"token":7}')
    shaped = await stage.client.call("Probe", "ann", "run", BLANK + b'["add"]', encoding="json")
    plain = await stage.client.call("Probe", "ann", "run", b'["add"]')
    assert (json.loads(data_of(shaped))[:2], json.loads(plain)[:2]) == ([8, 7], [9, 7])
    job = await quark.start(stage.client.actor("Probe", "ann").work, f"@signal=go=60000 {stage.outcomes}")
    await asyncio.to_thread(job._find().signal, None, ("go", BLANK + b"5", None))
    await stage.outcomes.are("5")


@scenario()
async def waits_take_the_signals_of_one_name_in_turn_and_a_repeated_one_once(stage):
    script = f"@step=a={stage.gate} @next=x=60000 @next=y=60000 @next=z=60000 @next=none=1 {stage.outcomes}"
    job = await quark.start(stage.client.actor("Probe", "ann").work, script)
    for value, key in ((5, "k"), (5, "k"), (6, None)):
        await job.signal("event", value, idempotency_key=key)
    stage.gate.open()
    while "z" not in [step.name for step in await job.steps()]:
        await asyncio.sleep(0.01)
    await job.signal("event", 7)
    await stage.outcomes.are("1 5 6 7 none")


@scenario()
async def a_wait_with_the_name_of_its_signal_takes_that_too(stage):
    script = f"@signal=event=60000 @next=x=60000 @next=none=1 {stage.outcomes}"
    job = await quark.start(stage.client.actor("Probe", "ann").work, script)
    for value in (5, 6):
        await job.signal("event", value)
    await stage.outcomes.are("5 6 none")


@scenario()
async def a_task_is_a_child_with_the_policy_of_its_step(stage):
    async with worker(stage):
        await stage.run(f"job:ann @task=a=40 {stage.outcomes}")
        await stage.outcomes.are("42")


@scenario()
async def a_task_is_started_with_terms_signalled_and_awaited_by_its_name(stage):
    async with worker(stage):
        await stage.run(f"job:ann @start=a=40 {stage.outcomes}")
        await stage.outcomes.are("42")
        [job] = [job async for job in stage.client.jobs(answer_plus, timeout=LIMIT)]
        assert job.id.startswith("answer_plus:a:") and (job.began - job.sent).total_seconds() >= 0.09


@scenario(attempts=5)
async def a_replay_repeats_no_search_no_start_and_no_signal(stage):
    async with worker(stage):
        await stage.run(f"job:ann @start=a=40 @turn=b=add later {stage.outcomes}")
        await stage.outcomes.are("42 1")
        assert len([job async for job in stage.client.jobs(answer_plus, timeout=LIMIT)]) == 1


@scenario()
async def a_job_reads_the_context_that_it_has_inherited(stage):
    @quark.task(retry=quark.Retry(attempts=1))
    async def ask_probe(script: str) -> None:
        await quark.step("child", silo.actor(Probe, "ann").work, script)

    class Starter(quark.Actor[None]):
        async def start(self, script: str) -> None:
            await self.enqueue(ask_probe.using(context={"request": "17"}), script)

    async with worker(stage, ask_probe, actors=[Starter]) as silo:
        await silo.actor(Starter, "a").start(f"@context=request=- {stage.outcomes}")
        await stage.outcomes.are("17")


@scenario(max_tasks=1)
async def the_only_worker_starts_a_task_during_its_drain(stage):
    job = await quark.start(stage.client.actor("errand", "a").run, f"{stage.gate} start")
    await stage.gate.reached()
    stopped = asyncio.ensure_future(stage.stop("a"))
    await until("the worker drains", lambda: all(silo.draining for silo in stage.client.silos()))
    stage.gate.open()
    await stopped
    assert await job.result(LIMIT) == 1
    assert [job.status async for job in stage.client.jobs("elsewhere")] == ["queued"]


@scenario()
async def a_job_gets_the_signal_and_its_actor_the_message_that_were_sent_while_no_silo_ran(stage):
    script = f"@signal=approved=60000 {stage.outcomes}"
    job = await quark.start(stage.client.actor("Probe", "ann").work, script)
    await stage.stop("a")
    await job.signal("approved", 5)
    await quark.enqueue(stage.client.actor("Probe", "bob").run, "add")
    cancelled = await quark.start(stage.client.actor("Probe", "cy").work, str(stage.runs))
    await cancelled.cancel()
    assert await job.status() in ("queued", "waiting")
    await stage.start("b")
    await stage.outcomes.are("5")
    await stage.reaches(1, "bob")
    with pytest.raises(quark.JobCancelled):
        await cancelled.result(LIMIT)
    assert stage.runs.take() == ""
