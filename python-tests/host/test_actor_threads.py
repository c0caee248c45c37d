"""The threads of `def` methods: those that wait or are stuck hold up no others."""

import asyncio
import logging
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal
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


@pytest.mark.parametrize("name, value", [("keep_jobs", "3600"), ("keep_jobs", None), ("keep_jobs", timedelta(0)), ("threads", "4"), ("threads", Decimal(4))])
async def test_a_setting_of_the_wrong_type_is_named_and_stops_no_silo(quark_cluster: Any, name: str, value: Any, caplog: Any) -> None:
    class Order(quark.Actor[None]):
        @quark.job
        async def fulfil(self) -> None: ...

    setattr(Order, name, value)
    async with quark_cluster.silo("a", actors=[Order]):
        assert f"Order.{name}={value!r}: must be" in caplog.text


@pytest.mark.parametrize("has_loop", [False, True], ids=["only def", "with async def"])
@pytest.mark.parametrize("has_steps", [False, True], ids=["plain", "steps"])
async def test_max_jobs_limits_the_threads_of_def_jobs(quark_cluster: Any, has_loop: bool, has_steps: bool) -> None:
    together, own, connections = threading.Barrier(4, timeout=LIMIT), threading.local(), []

    class Work(quark.Actor[None]):
        max_jobs = 4

        @quark.job
        def run(self) -> None:
            if not hasattr(own, "connection"):
                own.connection = object()
                connections.append(own.connection)
            if has_steps:
                quark.step("first", int).blocking()
            together.wait()

        if has_loop:

            async def ping(self) -> None: ...

    async with quark_cluster.silo("a", actors=[Work]) as silo:
        for job in await asyncio.gather(*(quark.start(silo.actor(Work, number).run) for number in range(100))):
            await job.result(LIMIT)
    assert len(connections) == 4


async def test_jobs_get_threads_beyond_max_jobs_where_they_would_otherwise_wait_for_each_other(quark_cluster: Any) -> None:
    side_by_side, begun, released = threading.Barrier(3, timeout=LIMIT), threading.Event(), threading.Event()

    class Work(quark.Actor[None]):
        max_jobs = 1
        turn_timeout = 0.5

        @quark.job
        def ignore_cancellation(self) -> None:
            begun.set()
            released.wait(2 * LIMIT)

        @quark.job
        def nap(self) -> None:
            quark.sleep("nap", 5).blocking()

        @quark.job
        async def fan_out(self) -> None:
            await asyncio.gather(*(quark.step(f"meet {number}", side_by_side.wait) for number in range(3)))

    async with quark_cluster.silo("a", actors=[Work]) as silo:
        try:
            stubborn = await quark.start(silo.actor(Work, "stubborn").ignore_cancellation)
            await until("it runs", begun.is_set)
            await stubborn.cancel()
            naps = [await quark.start(silo.actor(Work, number).nap) for number in range(3)]
            await (await quark.start(silo.actor(Work, "fan").fan_out)).result(LIMIT)
            await quark_cluster.advance(5)
            await asyncio.gather(*(nap.result(LIMIT) for nap in naps))
        finally:
            released.set()
