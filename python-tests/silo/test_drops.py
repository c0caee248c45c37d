"""Silos, clients and transports without remaining references are released in any order, with everything that
they refer to, unless a silo still serves. Each test runs in its own process with a timeout; the row numbers are those of dev/FAULTS.md."""

import pytest

from support import ends_well
from test_leaks import COMMON

#: Clients are deliberately dropped without a stop.
UNSTOPPED = ("-W", "ignore::ResourceWarning")

OWNERS = {
    "never started": "pass",
    "started and stopped": "owner.silo.start(); owner.silo.stop()",
    "started, used and stopped": "owner.silo.start(); owner.silo.call('T', '1', ''); owner.silo.stop()",
}


@pytest.mark.parametrize("life", OWNERS)
@pytest.mark.parametrize("handler", ["self.handle", "lambda request: self.handle(request)"])
def test_row_32_an_object_that_is_the_handler_of_its_own_silo_is_collected(life: str, handler: str):
    """The reference cycle passes through native code, where the garbage collector must see it."""
    ends_well(
        COMMON
        + f"""
class Owner:
    def __init__(self):
        self.silo = blocking.Silo("a", membership=url, handler={handler})

    def handle(self, request):
        return request.payload

owner = Owner()
{OWNERS[life]}
gone = weakref.ref(owner), weakref.ref(owner.silo), weakref.ref(owner.silo._native)
del owner
until_gone(*gone)
""",
        flags=UNSTOPPED,
    )


@pytest.mark.parametrize("life", ["pass", "await silo.start(); await silo.stop()"])
def test_row_32_a_coroutine_handler_that_refers_to_its_silo_is_collected(life: str):
    ends_well(
        COMMON
        + f"""
async def main():
    async def handler(request):
        return silo.silo_id.encode()

    silo = quark.Silo("a", membership=url, handlers={{"T": handler, "U": lambda request: silo}})
    {life}
    return weakref.ref(silo), weakref.ref(handler)

gone = asyncio.run(main())
until_gone(*gone)
""",
        flags=UNSTOPPED,
    )


def test_row_32_each_handler_is_released_once_and_no_later_than_its_silo():
    ends_well(
        COMMON
        + """
import random
dropped = []

class Handler:
    def __call__(self, request):
        return request.payload

class Coroutine:
    async def __call__(self, request):
        return request.payload

def handlers(n):
    made = [kind() for kind in (Handler, Coroutine, Handler)]
    for i, handler in enumerate(made):
        weakref.finalize(handler, dropped.append, (n, i))
    return made

async def life(n, order):
    plain, coroutine, other = handlers(n)
    things = [
        quark.Silo("a", membership=url, handlers={"P": plain, "C": coroutine}),
        quark.Transport("t", handler=other, listen="127.0.0.1:0"),
        quark.Client(membership=url),
    ]
    del plain, coroutine, other
    if order.random() < 0.8:
        for thing in things:
            await thing.start()
        for kind in "PC":
            assert await things[2].call(kind, "1", "", b"x") == b"x"
        order.shuffle(things)
        for thing in things:
            await thing.stop()
    order.shuffle(things)
    while things:
        things.pop()
        if order.random() < 0.2:
            gc.collect()

order = random.Random(1)
loop = asyncio.new_event_loop()
for n in range(100):
    loop.run_until_complete(life(n, order))
loop.close()
until(lambda: gc.collect() + len(quark.HashRing()) >= 0 and len(dropped) >= 300)
assert sorted(dropped) == [(n, i) for n in range(100) for i in range(3)]
"""
    )


def test_row_32_dropping_an_unstarted_or_stopped_object_causes_no_warning():
    ends_well(
        COMMON
        + """
import warnings

def lives():
    blocking.Silo("a", membership=url, handler=print)
    blocking.Client(membership=url)
    stopped = blocking.Silo("a", membership=url, handler=lambda request: stopped.stop())
    stopped.start()
    stopped.call("T", "1", "")
    until(lambda: not stopped.is_running)
    with blocking.Client(membership=url):
        pass
    failed = blocking.Silo("a", membership="redis://127.0.0.1:1", handler=print, start_timeout=0.01)
    try:
        failed.start()
    except quark.MembershipUnavailableError:
        pass

with warnings.catch_warnings(record=True) as said:
    warnings.simplefilter("always")
    lives()
    gc.collect()
assert said == []
"""
    )


def test_row_32_a_client_dropped_without_a_stop_fails_its_calls():
    ends_well(
        COMMON
        + """
import warnings

entered = []

async def never(request):
    entered.append(request)
    await asyncio.get_running_loop().create_future()

async def main():
    async with quark.Silo("a", membership=url, handler=never) as silo:
        client = quark.Client(membership=url)
        await client.start()
        message = ("T", "1", "", b"", None, None, None, None)
        future, handle = client._native.call(quark._runtime.event_loop.bridge(), message, None, False, None)
        while not entered:
            await asyncio.sleep(0.001)
        with warnings.catch_warnings(record=True) as said:
            warnings.simplefilter("always")
            del client
            gc.collect()
        assert [warning.category for warning in said] == [ResourceWarning], said
        try:
            await asyncio.wait_for(future, 10)
        except quark.QuarkError as error:
            assert error.delivered in ("unknown", "yes")
        else:
            raise AssertionError("the call was answered")
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()

asyncio.run(main())
""",
        flags=UNSTOPPED,
    )
