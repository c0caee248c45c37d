"""The table of behaviour, in every language: logs and maps."""

import pytest

import quark
from behaviour import MARKS, SHORT, Declined, Stage, scenario
from support import until

pytestmark = MARKS


def kept(*notes, start=0):
    """Returns what `read` gives for these notes and their marks."""
    marks = dict(enumerate(notes, start))
    return [
        list(notes[-3:]),
        [[["ü", position], marks[position]] for position in sorted(marks, reverse=True)[:3]],
        marks.get(1),
    ]


@scenario(timeout=SHORT)
async def a_turn_that_was_given_up_reads_an_error_and_no_empty_log(stage):
    report = stage.gate.path.with_suffix(".read")
    await stage.run("add note")
    with pytest.raises(quark.HandlerFailedError, match="turn_timeout"):
        await stage.run(f"{stage.gate} ?{report}")
    if stage.host.name not in ("async", "rust"):  # Their turns are cancelled.
        stage.gate.open()
        await until("the turn has read", lambda: report.exists() and report.read_text())
        assert report.read_text() == "error"


@scenario()
@scenario(save_every=3_600_000)
async def collections_are_stored_with_their_turn_or_not_at_all(stage):
    await stage.run("add note")
    assert stage.stored()["count"] == 1
    await stage.fails("add note forget wipe fail")
    with pytest.raises(Declined):
        await stage.run("add note forget wipe refuse")
    assert await stage.read() == kept(1)
    await stage.fails("add note save add note fail")
    assert await stage.read() == kept(1, 2)
    assert await stage.read(who="eager") == kept(10)


@scenario()
async def a_turn_reads_its_own_writes(stage):
    assert await stage.read() == kept()
    assert await stage.read("add note add note") == kept(1, 2)
    assert await stage.read("add note forget") == kept(2, 3, start=1)
    assert await stage.read("forget add note add note add note") == kept(3, 4, 5, 6, start=2)
    assert await stage.read("wipe add note") == [[5, 6, 7], [[["ü", 6], 7]], None]


@scenario()
async def an_interleaved_method_reads_what_is_stored(stage):
    await stage.run("add note")
    turn = await stage.held(stage.run(f"add note forget {stage.gate}"))
    assert await stage.peek() == kept(1)
    stage.gate.open()
    await turn
    assert await stage.peek("turn add note") == kept(2, 3, start=1)
    await stage.run("job:ann last add note")
    await stage.reaches(4)
    assert await stage.peek() == kept(2, 3, 4, start=1)


@scenario()
async def collections_and_followers_go_through_a_move_and_end_with_a_deletion(stage):
    await stage.run("add note")
    async with stage.follow(start=0) as follower:
        await stage.start("b")
        await stage.run("add note")
        await stage.stop("a")
        assert await stage.read("add note") == kept(1, 2, 3)
        assert [await follower.__anext__() for _ in range(3)] == [(0, 1), (1, 2), (2, 3)]
        await stage.run("forget")
        with pytest.raises(quark.LogGapError, match="now begins at 1"):
            await stage.follow(start=0).__anext__()
        await stage.run("delete")
        assert [entry async for entry in follower] == []
    assert await stage.read() == kept()
    assert await stage.read("add note") == kept(1)


@scenario()
async def the_conflict_of_a_read_reaches_the_caller_and_repeats_a_call_with_a_key(stage):
    for who in ("ann", "bob"):
        await stage.run("add note", who)
        assert stage.store.delete("Probe", who, stage.store.load("Probe", who)[2])
    with pytest.raises(quark.ConflictError):
        await stage.read()
    assert await stage.read(who="bob", key="a") == kept()


async def test_a_log_and_a_map_pass_through_all_languages(hosts, server_url, cluster_name, tmp_path):
    notes = []
    for host in [*hosts, hosts[0]]:
        stage = Stage(host, server_url, cluster_name, tmp_path)
        await stage.start(host.name)
        try:
            async with stage.client:
                assert await stage.read() == kept(*notes), host.name
                notes.append((await stage.run("add note")).count)
        finally:
            await stage.stop(host.name)
    assert notes == [1, 2, 3, 4, 5, 6]


@scenario()
async def a_follower_of_an_empty_log_ends_with_a_deletion(stage):
    await stage.run("add")
    async with stage.follow(start=0) as follower:
        await stage.run("delete")
        assert [entry async for entry in follower] == []
