"""The table of behaviour, in every language: turns, failures, hooks and saves."""

import asyncio

import pytest

import quark
from behaviour import MARKS, SHORT, Declined, scenario
from support import until

pytestmark = MARKS


@scenario()
@scenario(on_failure="restart")
async def a_refusal_has_its_fields_stores_nothing_and_is_no_failure(stage):
    first = await stage.run("add")
    with pytest.raises(Declined):
        await stage.run("refuse")
    assert await stage.run() == first
    with pytest.raises(Declined) as refused:
        await stage.run("add timer remind delete refuse")
    assert refused.value.count == 2
    after = await stage.run()
    assert after[:2] == first[:2] and stage.stored()["count"] == 1
    # Python cannot undo a change, so it makes a new object.
    assert (after.object == first.object) == (stage.host.name not in ("async", "def"))
    assert (await stage.run(who="boss")).count == 0


@scenario()
async def a_failure_ends_the_object_only_after_a_change_and_tells_the_supervisor(stage):
    first = await stage.run("add")
    await stage.fails("fail")
    assert await stage.run() == first
    await stage.fails("add fail")
    after = await stage.run()
    assert after[:2] == first[:2] and after.object != first.object
    await stage.until_stored(2, "boss")


@scenario(on_failure="restart")
@scenario(on_failure="stop")
async def other_policies_end_the_object_after_any_failure(stage):
    first = await stage.run("add")
    await stage.fails("fail")
    after = await stage.run()
    assert after.count == 1 and after.object != first.object


async def call_behind_a_failure(stage):
    failing = await stage.held(stage.fails(f"add {stage.gate} fail"))
    waiting = asyncio.ensure_future(stage.run("add"))
    await asyncio.sleep(0)
    await stage.beside()  # Calls to one actor arrive in order.
    stage.gate.open()
    await failing
    return await waiting


@scenario()
@scenario(on_failure="restart")
async def a_waiting_call_survives_a_failure(stage):
    assert (await call_behind_a_failure(stage)).count == 1


@scenario(on_failure="stop")
async def stop_refuses_waiting_calls(stage):
    with pytest.raises(quark.ActivationFailedError, match="broken"):
        await call_behind_a_failure(stage)


@scenario(timeout=SHORT)
async def a_slow_turn_fails_whether_or_not_a_call_waits(stage):
    alone, awaited = [asyncio.ensure_future(stage.run(f"add {stage.gate}", who)) for who in ("ann", "bob")]
    await stage.gate.reached()
    assert (await stage.run(who="bob")).count == 0
    for slow in (alone, awaited):
        with pytest.raises(quark.HandlerFailedError, match="turn_timeout"):
            await slow
    stage.gate.open()
    await stage.until_stored(2, "boss")
    assert (await stage.run()).count == (await stage.run(who="bob")).count == 0


@scenario()
async def a_failure_without_a_caller_is_logged(stage):
    await stage.run("bad_timer", "unheard")
    await until(
        "the log has it",
        lambda: any("_fail" in line and "unheard" in line for line in stage.host.log.read_text().splitlines()),
    )
    await stage.until_stored(2, "boss")
    assert stage.stored("unheard")["count"] == 0


@scenario()
async def what_the_hooks_change_is_stored(stage):
    assert (await stage.beside(who="eager")).count in (10, 11)
    await stage.until_stored(11, "eager")
    await stage.fails("add fail", "noting")
    assert (await stage.run(who="noting")).count == 100


@scenario()
async def a_default_that_is_not_constant_belongs_to_one_actor(stage):
    ann, bob = await stage.beside(), await stage.run(who="bob")
    assert (stage.stored()["token"], stage.stored("bob")["token"]) == (ann.token, bob.token) and ann.token != bob.token
    await stage.run("deactivate")
    assert (await stage.run()).token == ann.token


@scenario(schema=2)
async def an_upgrade_is_stored_with_the_first_change(stage):
    stage.store.save("Probe", "ann", None, "json", 1, "test", b'{"count":3,"token":7}')
    assert (await stage.beside()).count == 3000
    await stage.fails("fail")
    assert (await stage.run("deactivate")).count == 3000 and stage.stored()["count"] == 3
    assert (await stage.run("add deactivate")).count == stage.stored()["count"] == (await stage.run()).count == 3001


@scenario()
@scenario(save_every=3_600_000)
async def a_failure_goes_back_to_the_last_save(stage):
    await stage.fails("add save add fail")
    assert stage.stored()["count"] == (await stage.run()).count == 1


@scenario(overlap_saves=1)
async def turns_that_overlap_a_save_are_answered_after_it_or_fail_with_it(stage):
    seen = await asyncio.gather(*(stage.run("add note", key=str(key // 2)) for key in range(40)))
    assert sorted(one.count for one in seen) == sorted(2 * [*range(1, 21)]) and stage.stored()["count"] == 20
    first = await stage.held(stage.run(f"add note {stage.gate}"))
    behind = asyncio.ensure_future(stage.run("refuse"))
    await asyncio.ensure_future(stage.beside())  # Calls keep their order, so the refusal waits in the mailbox.
    assert stage.store.save(
        "Probe", "ann", stage.store.load("Probe", "ann")[2], "json", 1, "other", b'{"count":7,"token":7}'
    )
    stage.gate.open()
    with pytest.raises(quark.ConflictError, match="silo other stored first"):
        await first
    with pytest.raises(quark.ConflictError, match="earlier turn whose save failed") as failed:
        await behind
    assert (failed.value.delivered, (await stage.run()).count, (await stage.read())[0]) == ("yes", 7, [18, 19, 20])


@scenario(save_every=3_600_000)
async def deferred_changes_survive_a_failure_and_a_stop(stage):
    await stage.run("add save")
    await stage.run("add")
    assert stage.stored()["count"] == 1 and (await stage.beside()).count == 2
    await stage.fails("add fail")
    assert (await stage.run("add")).count == 3
    await stage.stop("a")
    assert stage.stored()["count"] == 3
