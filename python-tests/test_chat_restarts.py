"""The chat of examples/chat through rolling restarts of real processes."""

import asyncio
import collections
import contextlib
import itertools
import json
import os
import subprocess
import sys

import pytest

import quark
from support import LIMIT, ROOT

pytestmark = pytest.mark.one_python

#: Restarts, answers under way, and the seconds of an answer.
RESTARTS, CHATS, SECONDS = (10, 100, 20) if os.environ.get("QUARK_TEST_DEEP") else (3, 12, 1.2)
WORDS = 42

SILO = """
import asyncio, sys, quark, chat

async def main(name, membership, cluster, storage):
    silo = quark.Silo(name, membership=membership, cluster=cluster, storage=storage, actors=[chat.Chat])
    await silo.start()
    print("ready", flush=True)
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    await silo.stop(drain=30)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.timeout(900)
async def test_every_answer_is_stored_and_no_tab_goes_deaf(redis_url, cluster_name, tmp_path):
    variables = {**os.environ, "CHAT_PACE": str(SECONDS / WORDS), "PYTHONPATH": str(ROOT / "examples" / "chat")}
    silos, answers, seen, is_over = collections.deque(), collections.defaultdict(list), {}, False

    async def start(number):
        command = [sys.executable, "-B", "-c", SILO, f"chat-{number}", redis_url, cluster_name, f"sqlite:{tmp_path}/chats.db"]
        silos.append(await asyncio.create_subprocess_exec(*command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert await asyncio.wait_for(silos[-1].stdout.readline(), 60) == b"ready\n"

    async def parts(name, method, *arguments):
        async for part in client.call_stream("Chat", name, method, json.dumps(arguments).encode(), timeout=3600):
            yield json.loads(part)

    async def ask(name):
        await asyncio.sleep(SECONDS * int(name) / CHATS)
        for number in itertools.takewhile(lambda _: not is_over, itertools.count()):
            words = [word async for word in parts(name, "ask", f"question {number}")]
            assert len(words) == WORDS
            answers[name].append("".join(words))

    async def follow(name):
        while True:  # As a browser does.
            lines = []
            with contextlib.suppress(quark.ConnectionLostError):
                async for line in parts(name, "follow"):
                    lines += [line["text"]] if line["who"] == "bot" else []
                    seen[name] = lines

    tabs = askers = []
    try:
        for number in range(2):
            await start(number)
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            tabs, askers = ([asyncio.ensure_future(work(str(name))) for name in range(CHATS)] for work in (follow, ask))
            for number in range(2, 2 + RESTARTS):
                await start(number)
                silos[0].stdin.close()
                assert await asyncio.wait_for(silos[0].wait(), 60) == 0
                silos.popleft()
            is_over = True
            await asyncio.wait_for(asyncio.gather(*askers), SECONDS + LIMIT)
            # A tab sees only what is stored, as the history or after its turn.
            for _ in range(int(LIMIT / 0.05)):
                if seen == answers or any(tab.done() for tab in tabs):
                    break
                await asyncio.sleep(0.05)
            assert not [tab.result() for tab in tabs if tab.done()]
            assert seen == answers and len(answers) == CHATS
            print(f"{RESTARTS} restarts, {sum(map(len, answers.values()))} answers stored and seen in {CHATS} tabs")
            for tab in tabs:
                tab.cancel()
    finally:
        for task in (*tabs, *askers):
            task.cancel()
        await asyncio.gather(*tabs, *askers, return_exceptions=True)
        for silo in silos:
            silo.kill()
            await silo.wait()
