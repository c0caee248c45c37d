"""The table of behaviour, in every language: keys, refusals and values in calls."""

import asyncio
import json
import signal

import pytest

import quark
from behaviour import MARKS, Declined, Seen, scenario
from support import LIMIT, until

pytestmark = MARKS


@scenario()
async def a_refusal_passes_through_other_actors(stage):
    with pytest.raises(Declined) as refused:
        await stage.run("add run:bob add add refuse")
    assert (refused.value.count, (await stage.run()).count) == (2, 0)


@scenario()
@scenario(save_every=3_600_000)
async def a_key_remembers_a_reply_or_a_refusal_but_no_failure(stage):
    first = await stage.run("add", key="a")
    assert stage.stored()["count"] == 1
    for _ in range(2):
        with pytest.raises(Declined) as refused:
            await stage.run("add refuse", key="b")
        assert refused.value.count == 2
        await stage.run("add deactivate")
    assert await stage.run("add", key="a") == first
    with pytest.raises(quark.InvalidArgumentError, match="other arguments"):
        await stage.run("add add", key="a")
    with pytest.raises(quark.HandlerFailedError, match="broken"):
        await stage.run("add run:bob fail", key="c")
    assert (await stage.run("add", key="c")).count == 4


@scenario()
async def a_fallback_handler_gets_neither_the_hand_over_of_the_last_silo_nor_a_call_with_a_key(stage):
    received = []

    async def fallback(request):
        received.append(request.method_name)
        return request.payload

    async with quark.Silo("gateway", membership=stage.url, cluster=stage.cluster, handler=fallback) as gateway:
        await stage.run("add", key="a")
        await stage.stop("a")
        await until("only the gateway is left", lambda: len(gateway.silos()) == 1)
        with pytest.raises(quark.NoSiloError, match="fallback handler"):
            await gateway.actor("Probe", "ann", timeout=0.2, idempotency_key="b").run("add")
        with pytest.raises(quark.NoSiloError, match="none came before the deadline"):
            await gateway.actor("Probe", "ann", timeout=0.2).run("add")
        waiting = asyncio.ensure_future(gateway.actor("Probe", "ann", timeout=LIMIT, idempotency_key="b").run("add"))
        await stage.start("a")
        assert (Seen(*await waiting).count, received) == (2, [])


@scenario()
async def a_call_with_a_key_has_one_commit(stage):
    with pytest.raises(quark.QuarkError, match="stored once"):
        await stage.run("add save", key="a")
    with pytest.raises(quark.QuarkError, match="can take no turn"):
        await stage.call("beside", "turn add", "ann", key="b")
    assert (await stage.call("beside", "", "ann", key="c")).count == (await stage.run()).count == 0


@scenario()
async def a_refusal_that_is_passed_on_is_final(stage):
    with pytest.raises(Declined):
        await stage.run("run:bob refuse", key="a")
    with pytest.raises(quark.InvalidArgumentError, match="other arguments"):
        await stage.run("add", key="a")
    await stage.run("send:bob run:eve add refuse")
    await stage.reaches(100)
    await stage.run("job:bob run:eve add add refuse")
    await stage.reaches(300)


@scenario()
async def a_refusal_without_fields_is_final_too(stage):
    await stage.run("send:bob run:eve decline")
    await stage.reaches(1000)
    await stage.run("job:bob run:eve run:joe decline")
    await stage.reaches(2000)


@scenario()
async def a_key_takes_the_same_values_in_any_spelling_and_no_others(stage):
    async def tag(arguments):
        return json.loads(await stage.client.call("Probe", "ann", "tag", arguments.encode(), idempotency_key="a"))

    assert await tag("[[[1,50],[2,3]],0.00001]") == await tag("[[[2,3],[1,50]],1e-05]") == 1
    with pytest.raises(quark.InvalidArgumentError, match="other arguments"):
        await tag("[[[50,1],[2,3]],0.00001]")


@scenario()
async def keys_are_remembered_by_an_object_and_by_the_next(stage):
    for script in ("", "deactivate"):
        await stage.run(script)
        assert [(await stage.run("add", key=key)).count for key in "abab"] == [1, 2, 1, 2]
    await quark.enqueue(stage.client.actor("Probe", "ann", idempotency_key="c").run, "add")
    with pytest.raises(quark.InvalidArgumentError, match="as a message"):
        await stage.run("add", key="c")
    await stage.reaches(3)


@scenario()
async def a_refusal_that_is_returned_under_another_name_is_final(stage):
    await stage.run("shut")
    await stage.reaches(200)


@scenario()
async def a_refusal_keeps_its_name_in_any_form_and_no_field_silently_becomes_null(stage):
    with pytest.raises(Declined) as refused:
        await stage.run("add variant")  # Only Rust has refusals in several forms.
    assert refused.value.count == 1
    if stage.host.name != "c":  # It encodes its refusals itself.
        with pytest.raises(quark.HandlerFailedError, match="(?i)nan") as refused:
            await stage.run("refuse_nan")
        assert getattr(refused.value, "data", {}).get("price", "absent") is not None


@scenario()
async def a_type_that_contains_itself_can_be_passed_and_stored(stage):
    if stage.host.name != "c":  # It has only bytes.
        tree = {"branches": [{"branches": [{"branches": []}]}, {"branches": []}]}
        assert await stage.client.actor("Probe", "ann", timeout=LIMIT).keep(tree) == [tree]


@scenario()
async def calls_wait_in_order_for_a_silo_whose_process_has_stood_still(stage):
    await stage.run("add")
    stage.host.process.send_signal(signal.SIGSTOP)
    try:
        calls = asyncio.gather(*(stage.run("add") for _ in range(3)))
        await asyncio.sleep(3.1)  # The lease under which a silo serves.
    finally:
        stage.host.process.send_signal(signal.SIGCONT)
    assert [seen.count for seen in await calls] == [2, 3, 4]
