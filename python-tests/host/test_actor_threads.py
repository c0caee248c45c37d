"""The threads of `def` methods: those that wait or are stuck hold up no others."""

import asyncio
import logging
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

import quark
from quark import blocking
from support import LIMIT, ends_well, until


@pytest.mark.parametrize("beside", [False, True], ids=["turns", "interleaved"])
def test_def_actors_that_wait_for_calls_hold_no_thread_that_others_need(beside):
    everybody = threading.Barrier(2, timeout=LIMIT)
    arrived = []

    class Node(quark.Actor[int]):
        def ask(self) -> int:
            arrived.append(self.id)
            return self.silo.actor(Node, "root").answer()

        def answer(self) -> int:
            if not self.state:
                everybody.wait()
            self.state += 1
            return self.state

        if beside:
            ask = quark.interleaved(ask)

    with blocking.Silo("a", membership="memory://threads", actors=[Node]) as silo, ThreadPoolExecutor(70) as callers:
        answers = [callers.submit(silo.actor(Node, str(number)).ask) for number in range(70)]
        asyncio.run(until("more methods wait than the class has threads", lambda: len(arrived) == 70))
        everybody.wait()
        assert sorted(answer.result(LIMIT) for answer in answers) == list(range(1, 71))


async def test_stuck_def_methods_take_no_threads_from_their_class_or_another(caplog):
    caplog.set_level(logging.CRITICAL)
    release, stuck = threading.Event(), []

    class Stuck(quark.Actor[int]):
        turn_timeout = 1

        async def ping(self) -> None: ...

        def hang(self) -> None:
            stuck.append(self.id)
            release.wait(2 * LIMIT)

        def read(self) -> int:
            return self.state

    class Other(Stuck):
        turn_timeout = LIMIT

    async with quark.Silo("a", membership="memory://stuck", actors=[Stuck, Other]) as silo:
        calls = asyncio.gather(*(silo.actor(Stuck, str(number)).hang() for number in range(32)), return_exceptions=True)
        try:
            await until("all threads are taken", lambda: len(stuck) == 32)
            assert await silo.actor(Other, "1").read() == 0
            assert all("turn_timeout=1" in str(error) for error in await calls)
            assert await silo.actor(Stuck, "1", timeout=LIMIT).read() == 0
        finally:
            release.set()


def test_a_program_ends_although_a_def_method_beside_coroutines_is_stuck():
    ends_well("""
        import asyncio, logging, threading, quark
        begun = threading.Event()

        class Mixed(quark.Actor[int]):
            async def ping(self) -> None: ...
            def hang(self) -> None:
                begun.set()
                threading.Event().wait()

        async def main():
            silo = quark.Silo("a", membership="memory://exit", actors=[Mixed])
            await silo.start()
            await silo.actor(Mixed, "1", one_way=True).hang()
            await asyncio.get_running_loop().run_in_executor(None, begun.wait)
            await silo.stop(drain=0.05)

        logging.disable()
        asyncio.run(main())
    """)


async def test_threads_limits_the_def_methods_that_run_at_once(quark_cluster: Any) -> None:
    pairs = threading.Barrier(2, timeout=LIMIT)

    class Invoices(quark.Actor[None]):
        threads = 2

        def write(self) -> int:
            pairs.wait()
            time.sleep(0.02)  # Long enough for further threads to begin.
            return threading.get_ident()

    async with quark_cluster.silo("a", actors=[Invoices]) as silo:
        used = await asyncio.gather(*(quark.call(silo.actor(Invoices, str(number)).write) for number in range(12)))
    assert len(set(used)) == 2


@pytest.mark.parametrize("own", [["general"], None, 0, lambda self: 3, property(lambda self: 3)])
async def test_a_class_may_mean_something_else_by_threads(quark_cluster: Any, own: Any, caplog: Any) -> None:
    class Boards:
        threads = own

    class Forum(quark.Actor[None], Boards):
        @quark.job
        async def tidy(self) -> None:
            pass

        async def has_its_own(self) -> bool:
            return type(self).threads is own

    async with quark_cluster.silo("a", actors=[Forum]) as silo:
        assert await silo.actor(Forum, "1").has_its_own()
    assert ("Forum.threads=0: must be an int from 1 to 1024" in caplog.text) == ("threads" in caplog.text) == (own == 0)
