"""The table of behaviour, in every language: interleaved methods, their turns, and threads."""

import asyncio
import json

import pytest

import quark
from behaviour import MARKS, SHORT, Declined, scenario
from support import LIMIT, until

pytestmark = MARKS


@scenario()
async def interleaved_reads_see_the_stored_state_beside_failures(stage):
    await stage.run("add")
    for _ in range(5):
        seen = await asyncio.gather(stage.fails("add fail"), *(stage.beside() for _ in range(5)))
        assert {one.count for one in seen[1:]} == {1}


@scenario()
async def the_turn_of_an_interleaved_method_is_like_any_other(stage):
    first = await stage.run()
    await stage.beside("turn add")
    assert await stage.run() == first._replace(count=1)
    with pytest.raises(Declined):
        await stage.beside("turn add refuse")
    with pytest.raises(quark.QuarkError):
        await stage.beside("turn add fail")
    assert (await stage.run()).count == stage.stored()["count"] == 1


@scenario()
async def a_method_gets_its_turn_after_its_object_has_ended(stage):
    method = await stage.held(stage.beside(f"{stage.gate} turn add"))
    await stage.run("add deactivate")
    await stage.fails("add fail")
    await stage.run("add")
    stage.gate.open()
    await method
    assert (await stage.run()).count == stage.stored()["count"] == 3


@scenario()
async def a_method_gets_its_turn_after_a_move(stage):
    first = await stage.run("add")
    method = await stage.held(stage.beside(f"{stage.gate} turn add remind"))
    await stage.start("b")
    stopping = asyncio.ensure_future(stage.stop("a"))
    while (await stage.run()).object == first.object:
        await asyncio.sleep(0.01)
    await stage.run("add")
    stage.gate.open()
    await asyncio.gather(method, stopping)
    await stage.until_stored(4)
    assert (await stage.run()).count == 4


@scenario()
async def a_method_gets_no_turn_after_a_deletion(stage):
    method = await stage.held(stage.beside(f"{stage.gate} turn add"))
    await stage.run("add delete")
    assert (await stage.run()).count == 0
    stage.gate.open()
    with pytest.raises(quark.QuarkError, match="has ended"):
        await method
    assert (await stage.run()).count == 0


@scenario(timeout=SHORT)
async def a_silent_answer_ends_after_its_object(stage):
    parts = stage.client.call_stream("Probe", "ann", "parts", json.dumps([f"part {stage.gate} part"]).encode())
    with pytest.raises(quark.ConnectionLostError, match="silence_timeout"):
        async for part in parts:
            assert bytes(part) == b"0"
            await stage.run("deactivate")


@scenario()
async def a_chain_that_waits_for_itself_fails_with_its_code(stage):
    for script in ("run:bob run:ann", "run:bob run:eve run:ann", "run:bob beside:ann turn add"):
        with pytest.raises(quark.HandlerFailedError) as failed:
            await stage.run(f"add {script}")
        assert isinstance(failed.value.inner, quark.ReentrantError), script
    assert (await stage.run("run:bob beside:ann")).count == 0


@scenario()
async def turns_do_not_nest(stage):
    with pytest.raises(quark.HandlerFailedError, match="turns do not nest"):
        await stage.beside("nest")
    await stage.beside("turn add")
    assert stage.stored()["count"] == 1


@scenario()
async def a_hook_that_changes_nothing_loses_nothing_to_an_earlier_object(stage):
    method = await stage.held(stage.beside(f"{stage.gate} turn add", "quiet"))
    await stage.run("deactivate", "quiet")
    await stage.run("add", "quiet")
    stage.gate.open()
    await method
    assert (await stage.run(who="quiet")).count == 2
    await stage.stop("a")
    assert not [line for line in stage.host.log.read_text().splitlines() if "quiet" in line]


@scenario()
async def a_method_that_never_waits_has_a_task_and_a_context_of_its_own(stage):
    if stage.host.name in ("async", "def"):  # Only Python gives a method these.
        for who in ("ann", "bob", "ann"):
            assert await stage.client.actor("Probe", who, timeout=LIMIT).local() == [who]


@scenario()
async def a_task_that_was_begun_in_a_turn_takes_its_own_afterwards(stage):
    if stage.host.name not in (
        "rust",
        "c",
    ):  # A task in Rust cannot borrow the `Beside`, and C passes each turn by hand.
        await stage.run(f"job:ann spawn {stage.gate} turn add")
        await stage.gate.reached()
        await stage.run()  # The first turn has ended.
        stage.gate.open()
        await stage.reaches(1)


@scenario(threads=2)
async def no_more_methods_run_at_once_than_the_type_has_threads(stage):
    most = 5 if stage.host.name in ("async", "rust") else 2  # Their methods need no thread while they wait.
    for who in "abcde":
        await stage.run(who=who)
    calls = asyncio.gather(*(stage.run(f"{stage.runs} {stage.gate}", who) for who in "abcde"))
    await until(f"{most} methods run", lambda: len(stage.runs.path.read_text()) >= most)
    await asyncio.sleep(0.2)  # Gives the others time to begin, which they must not.
    assert stage.runs.take() == "1" * most
    stage.gate.open()
    await calls
