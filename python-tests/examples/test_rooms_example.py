"""The example ``rooms``, a game server in C++, with players on real sockets."""

import asyncio
import contextlib
import re
import subprocess

import pytest
from support import LIMIT, ROOT, compiled
from time_limits import OutOfTime

pytestmark = pytest.mark.one_python


@pytest.fixture
def program():
    return compiled(ROOT / "examples" / "rooms" / "rooms.cpp")


async def shows(stream, pattern):
    """Waits for a line that matches a pattern. Returns the match."""

    async def found():
        async for line in stream:
            if match := re.fullmatch(pattern, line.decode().rstrip()):
                return match
        raise AssertionError(f"ended without: {pattern}")

    try:
        return await asyncio.wait_for(found(), LIMIT)
    except asyncio.TimeoutError:
        raise OutOfTime(f"not within {LIMIT} s: {pattern}") from None


@pytest.mark.timeout(180)  # Includes the time to compile the example.
async def test_rooms_tick_while_they_have_players_and_end_when_idle(program):
    server = await asyncio.create_subprocess_exec(program, "0", "200", stdout=subprocess.PIPE)
    writers = []

    async def join(room):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writers.append(writer)
        writer.write(f"join {room}\n".encode())
        await shows(reader, f"you {len(writers)}")
        return reader, writer

    try:
        port = int((await shows(server.stdout, r"listening on 127.0.0.1:(\d+)"))[1])
        ann_sees, ann = await join("lobby")
        bob_sees, bob = await join("lobby")
        eve_sees, _ = await join("attic")
        ann.write(b"move 3 -4\n")
        for sees in (ann_sees, bob_sees):
            await shows(sees, r"tick \d+ 1:3,-4 2:0,0")

        ann.close()
        await shows(bob_sees, r"tick \d+ 2:0,0")
        bob.close()
        await shows(server.stdout, "room lobby was idle")
        # The attic outlives its idle time, although its player is silent.
        await shows(eve_sees, "tick 30 3:0,0")
        # The lobby is a new actor now, so its tick count restarts.
        again, _ = await join("lobby")
        await shows(again, "tick 1 4:0,0")

        server.terminate()
        await shows(server.stdout, "room attic was stopped")
        assert await asyncio.wait_for(server.wait(), LIMIT) == 0
    finally:
        for writer in writers:
            writer.close()
        with contextlib.suppress(ProcessLookupError):
            server.kill()
        await server.communicate()
