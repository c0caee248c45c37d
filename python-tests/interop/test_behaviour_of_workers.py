"""The table of behaviour, in every language: silos that run tasks, which Python starts through their declarations."""

import asyncio
import contextvars
import json
import subprocess
import sys
from datetime import datetime, timedelta, timezone

import pytest

import quark
from behaviour import MARKS, Declined, scenario
from quark._silo import stores
from quark.admin import Admin
from support import LIMIT, until

pytestmark = MARKS

#: The stages of a scenario run side by side in this process, and each has a cluster of its own.
LOCATION = contextvars.ContextVar("location")


@pytest.fixture(autouse=True)
def _store_of_the_stage(monkeypatch, server_url):
    monkeypatch.setattr(stores, "location", lambda task: LOCATION.get())
    yield
    stores.close(server_url)


@quark.external_task
def errand(script: str = "") -> int: ...


@quark.external_task(name="errand")
def errand_with_a_number(script: int) -> int: ...


@quark.external_task
def swap(runs: str, data: bytes) -> tuple[bytes, bytes, int]: ...


@quark.external_task
def limited(script: str) -> int: ...


@quark.external_task
def fragile(script: str) -> int: ...


@quark.external_task
def relay() -> int: ...


@quark.external_task
def hurried() -> None: ...


@quark.external_task(name="mourn")
def without_a_worker() -> None: ...


async def start(stage, task, *values, **names):
    LOCATION.set(stores.Location(stage.url, stage.cluster))
    return await task.astart(*values, **names)


async def info_when(job, is_reached):
    while not is_reached(info := await job.info()):
        await asyncio.sleep(0.02)
    return info


async def has_logged(stage, *parts):
    def is_there():
        return any(all(part in line for part in parts) for line in stage.host.log.read_text().splitlines())

    await until(f"a line of the log has {parts}", is_there)


@scenario(max_tasks=1)
async def a_task_takes_bytes_a_step_with_a_limit_and_a_signal_and_resumes_on_another_worker(stage):
    data = bytes(range(256))
    job = await start(stage, swap, data=data, runs=str(stage.runs.path))
    await info_when(job, lambda info: info.waits_for == "other")
    assert await (await start(stage, errand)).result() == 1, "a task that waits has no slot"
    await stage.stop("a")
    await stage.start("b", max_tasks=1)
    await job.signal("other", b"\xfb\xff")
    assert await job.result() == (b"\xfb\xff", data, 256)
    assert stage.runs.take() == "1"


@scenario(max_tasks=1)
async def a_task_calls_actors_and_handlers_sends_starts_and_compensates(stage):
    rung = []

    def ring(request):
        rung.append(request.payload)
        return b"1"

    async with quark.Silo(membership=stage.url, cluster=stage.cluster, handlers={"Bell": ring}):
        with pytest.raises(Declined):
            await (await start(stage, errand, "deal refuse")).result()
    await stage.reaches(7, "card")
    assert rung == [b"[1]"]


@scenario(max_tasks=1)
async def a_signal_that_does_not_fit_holds_its_job_and_successors_get_the_unread_ones_and_the_options(stage):
    await start(stage, errand, str(stage.gate))
    await stage.gate.reached()
    first = await start(stage, relay.using(id="line", queue="big", context={"user": "ann"}))
    await first.signal("number", "two")
    stage.gate.open()
    await info_when(first, lambda info: "a signal does not fit" in (info.error or ""))
    await stage.stop("a")
    for number in (2, 1, 0):
        assert await relay.using(id="line").asignal("number", number)
    await stage.start("b", max_tasks=1)
    while len(done := [job async for job in stage.client.jobs("relay", status="done")]) < 3:
        await asyncio.sleep(0.02)
    assert [await relay.ajob(job.id).result() for job in sorted(done, key=lambda job: job.ended)] == [2, 1, 0]
    infos = [await relay.ajob(job.id).info() for job in done]
    assert [(info.queue, info.context) for info in infos] == 3 * [("big", {"user": "ann"})]


@scenario(max_tasks=1)
async def a_cancellation_holds_for_the_successor(stage):
    job = await start(stage, relay.using(id="line"))
    await job.signal("number", 7)
    await info_when(job, lambda info: info.waits_for == "rest")
    await job.cancel()
    while len(cancelled := [one async for one in stage.client.jobs("relay", status="cancelled")]) < 2:
        await asyncio.sleep(0.02)
    assert {one.error for one in cancelled} == {"was cancelled", "was cancelled with its predecessor"}


@scenario(max_tasks=1)
async def a_child_that_the_end_of_its_parent_could_not_interrupt_is_done(stage):
    @quark.task
    async def sends_errand() -> int:
        return await quark.step("child", errand, str(stage.gate))

    async with quark.Silo(membership=stage.url, storage=stage.url, cluster=stage.cluster, tasks=[sends_errand]):
        parent = await start(stage, sends_errand)
        await stage.gate.reached()
        child = errand.ajob((await parent.steps())[0].child)
        await parent.cancel()
        await info_when(parent, lambda info: info.ended)
        is_interrupted = stage.host.name in ("async", "rust")
        if not is_interrupted:
            await stage.run()
            stage.gate.open()
        info = await info_when(child, lambda info: info.ended)
        assert info.status == ("cancelled" if is_interrupted else "done")


@scenario(max_tasks=1)
async def a_task_waits_for_a_free_slot_of_any_worker(stage):
    first = await start(stage, errand, str(stage.gate))
    await stage.gate.reached()
    second = await start(stage, errand, str(stage.runs))
    await asyncio.sleep(0.3)  # A worker with a free slot looks three times meanwhile.
    assert (await second.status(), stage.runs.take()) == ("queued", "")
    await stage.start("b", max_tasks=1)
    assert await second.result() == 1 and await first.status() == "running"
    stage.gate.open()
    assert await first.result() == 1


@scenario(max_tasks=1)
async def fairness_keys_take_turns_among_the_tasks_whose_delays_have_ended(stage):
    await start(stage, errand, str(stage.gate))
    await stage.gate.reached()
    due = datetime.now(timezone.utc) + timedelta(seconds=0.3)
    flood = [await start(stage, errand.using(fairness_key="big", delay=due)) for _ in range(20)]
    late = await start(stage, errand.using(fairness_key="small", delay=due + timedelta(seconds=0.01)))
    await until("all are due", lambda: datetime.now(timezone.utc) > due + timedelta(seconds=0.1))
    stage.gate.open()
    assert [await job.result() for job in (*flood, late)] == 21 * [1]
    assert (await late.info()).began < (await flood[-1].info()).began


@scenario(max_tasks=1)
async def a_stop_lets_a_task_end_that_is_past_its_last_step(stage):
    job = await start(stage, errand, f"edit={stage.gate}.edited {stage.runs} {stage.gate}")
    await stage.gate.reached()
    await stage.start("b", max_tasks=1)
    stopping = asyncio.ensure_future(stage.stop("a"))
    await until("the worker drains", lambda: any(silo.draining for silo in stage.client.silos()))
    stage.gate.open()
    await stopping
    assert (await job.result(LIMIT), stage.runs.take()) == (1, "1")


@scenario(max_tasks=2)
async def a_pause_that_is_lifted_before_the_next_step_repeats_nothing(stage):
    job = await start(stage, errand, f"{stage.runs} {stage.gate} edit={stage.gate}.edited")
    await stage.gate.reached()
    admin = Admin(stage.url, stage.cluster)
    await asyncio.to_thread(admin.pause, "errand")
    await asyncio.to_thread(admin.resume, "errand")
    await (await start(stage, errand)).result(LIMIT)
    stage.gate.open()
    assert (await job.result(LIMIT), stage.runs.take()) == (1, "1")


@scenario()
async def a_task_without_a_worker_waits_for_one(stage):
    job = await start(stage, errand)
    with pytest.raises(quark.QuarkTimeoutError, match="no worker"):
        await job.result(timeout=0.3)
    await stage.start("b", max_tasks=1)
    assert await job.result() == 1


@scenario(max_tasks=1)
async def a_failure_is_repeated_by_the_policy_logged_and_told_to_on_failure(stage):
    mourned = asyncio.Queue()

    @quark.task
    async def mourn(id: str, error: str) -> None:
        mourned.put_nowait((id, error))

    job = await start(stage, errand, f"{stage.runs} fail")
    with pytest.raises(quark.JobFailed, match="broken"):
        await job.result()
    assert stage.runs.take() == "12"
    await has_logged(stage, "errand", "broken")
    async with quark.Silo(membership=stage.url, storage=stage.url, cluster=stage.cluster, tasks=[mourn]):
        id, error = await mourned.get()
    assert id == job.id and "broken" in error


@scenario(max_tasks=1)
async def progress_is_seen_while_a_task_runs_and_by_its_next_attempt(stage):
    job = await start(stage, errand, f"count count {stage.gate} fail")
    await info_when(job, lambda info: info.progress == 2)
    stage.gate.open()
    assert (await info_when(job, lambda info: info.ended)).progress == 4


@scenario(max_tasks=1)
async def a_refusal_is_not_repeated(stage):
    with pytest.raises(Declined):
        await (await start(stage, errand, f"{stage.runs} refuse")).result()
    assert stage.runs.take() == "1"


@scenario(max_tasks=1)
async def other_arguments_hold_a_job_that_uses_up_no_attempt_and_leaves_its_line(stage):
    job = await start(stage, errand_with_a_number.using(id="7"), 7)
    info = await info_when(job, lambda info: info.waits_for == "a rollback or a fix")
    assert (info.attempts, info.began) == (0, None) and "str" in info.error
    await has_logged(stage, "is held", job.id)
    assert await (await start(stage, errand.using(id="7", if_exists="skip"))).result() == 1
    await job.cancel()
    await info_when(job, lambda info: info.status == "cancelled")


@scenario(max_tasks=1)
async def a_task_is_cancelled_at_its_timeout(stage):
    info = await info_when(await start(stage, hurried), lambda info: info.ended)
    assert (info.status, info.has_timed_out) == ("cancelled", True)


@scenario(max_tasks=1)
async def an_attempt_that_hangs_is_given_up_and_the_next_one_knows_of_it(stage):
    assert await (await start(stage, limited, f"{stage.runs} fresh {stage.gate}")).result() == 2
    assert stage.runs.take() == "12"


@scenario(max_tasks=1)
async def the_limit_of_a_start_replaces_that_of_its_task(stage):
    job = await start(stage, fragile.using(attempt_timeout=0.25), f"fresh {stage.gate}")
    with pytest.raises(quark.JobFailed, match="the attempt took longer than attempt_timeout=0.25;"):
        await job.result()


@scenario(max_tasks=1)
async def a_task_that_must_not_run_twice_fails_when_it_is_cut_off_until_somebody_retries_it(stage):
    job = await start(stage, fragile, f"{stage.runs} fresh {stage.gate}")
    with pytest.raises(quark.JobFailed, match="Interrupted: the attempt took longer than attempt_timeout=1;"):
        await job.result()
    assert stage.runs.take() == "1"
    await asyncio.to_thread(Admin(stage.url, stage.cluster).jobs("fragile").retry)
    assert await job.result() and len(stage.runs.take()) == 1


@scenario(max_tasks=1)
async def a_task_is_held_at_a_new_step_in_its_past(stage):
    job = await start(stage, errand, f"edit={stage.gate} fail")
    await has_logged(stage, "is held", job.id)
    assert [step.name for step in await job.steps()] == ["old"]


@scenario(max_tasks=1)
async def a_task_has_no_other_method(stage):
    with pytest.raises(quark.InvalidArgumentError, match="other"):
        await stage.client.call("errand", "7", "other", json.dumps([str(stage.runs)]).encode())
    assert stage.runs.take() == ""


async def fails_at_once(stage, word, error):
    with pytest.raises(quark.JobFailed, match=error):
        await (await start(stage, errand, f"{stage.runs} {word}")).result()
    assert stage.runs.take() == "1"


@scenario(max_tasks=1)
async def a_task_cannot_wait_for_the_result_of_another_but_reads_one_that_has_ended(stage):
    other, ended = await start(stage, without_a_worker), await start(stage, errand)
    await fails_at_once(stage, f"result={other.id}", "while a task keeps its slot")
    assert await (await start(stage, errand, f"result={ended.id}")).result() == 1


@scenario(max_tasks=1)
async def a_task_fails_without_a_retry_if_a_method_that_it_has_called_waits_for_a_job(stage):
    other, rung = await start(stage, without_a_worker), []

    class Bell(quark.Actor[None]):
        async def ring(self, number: int) -> int:
            rung.append(number)
            return await self.silo.job(other.id).result()

    async with quark.Silo(membership=stage.url, storage=stage.url, cluster=stage.cluster, actors=[Bell]):
        with pytest.raises(quark.JobFailed, match="while a task keeps its slot"):
            await (await start(stage, errand, "deal")).result()
    assert rung == [1]


@scenario(max_tasks=1)
async def a_task_has_no_last_turn(stage):
    if stage.host.name not in ("async", "def"):  # Their tasks have no way to ask for one.
        await fails_at_once(stage, "last", "a task has no last turn")


@scenario(max_tasks=1)
async def a_reply_is_json_or_empty(stage):
    if stage.host.name == "c":  # The others encode it themselves.
        await fails_at_once(stage, "reply=hello", "the reply of the task is not JSON")
        info = await info_when(await start(stage, errand, "reply="), lambda info: info.ended)
        assert info.status == "done"


@scenario(max_tasks=1)
async def quark_call_takes_other_arguments_for_wrong_usage(stage):
    where = ["--membership", stage.url, "--cluster", stage.cluster]
    command = [sys.executable, "-m", "quark", "call", "--task", "errand", "[7]", "--timeout", "1h", *where]
    said = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=2 * LIMIT)
    assert said.returncode == 2 and "errand" in said.stderr and "str" in said.stderr, said.stderr
