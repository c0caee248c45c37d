"""The chat of examples/chat through rolling restarts of real processes."""

import asyncio
import collections
import itertools
import os
import subprocess
import sys

import pytest

import quark
from support import LIMIT, ROOT

pytestmark = pytest.mark.one_python

#: Restarts, answers under way, and the seconds of an answer.
RESTARTS, CHATS, SECONDS = (10, 100, 20) if os.environ.get("QUARK_TEST_DEEP") else (3, 3, 1.2)
WORDS = 42

SILO = """
import asyncio, sys, quark, chat

async def main(name, membership, cluster, storage):
    silo = quark.Silo(name, membership=membership, cluster=cluster, storage=storage, actors=[chat.Chat], tasks=[chat.answer], max_tasks=100)
    await silo.start()
    print("ready", flush=True)
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    await silo.stop(drain=30)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.timeout(900)
async def test_every_answer_is_stored_and_no_tab_goes_deaf(redis_url, cluster_name, tmp_path):
    variables = {**os.environ, "CHAT_PACE": str(SECONDS / WORDS)}
    silos, answers, seen, is_over = collections.deque(), collections.defaultdict(list), collections.defaultdict(list), False

    async def start(number):
        command = [sys.executable, "-B", "-c", SILO, f"chat-{number}", redis_url, cluster_name, f"sqlite:{tmp_path}/chats.db"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        silos.append(await asyncio.create_subprocess_exec(*command, cwd=ROOT / "examples" / "chat", env=variables, **pipes))
        assert await asyncio.wait_for(silos[-1].stdout.readline(), 60) == b"ready\n"

    async def ask(name):
        await asyncio.sleep(SECONDS * int(name) / CHATS)
        chat = client.actor("Chat", name, retry=True)
        async with chat.history.follow() as entries:
            for number in itertools.takewhile(lambda _: not is_over, itertools.count()):
                await chat.ask(f"question-{number}")
                words = []
                async for _, event in entries:
                    if event["kind"] == "answer":
                        break
                    words = [*words, event["text"]] if event["kind"] == "word" else []
                assert len(words) == WORDS and event["text"] == "".join(words) and f"question-{number}." in event["text"]
                answers[name].append(event["text"])

    async def follow(name):
        async for _, event in client.actor("Chat", name).history.follow(start=0):
            if event["kind"] == "answer":
                seen[name].append(event["text"])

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
            await asyncio.wait_for(asyncio.gather(*askers), 2 * SECONDS + LIMIT)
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
