"""Forked child processes. Silos and clients that run at a fork do not run in the child, and the parent is not affected.
Each test runs in its own process with a timeout; the row numbers are those of dev/FAULTS.md."""

import os

import pytest

from support import ends_well

#: Allows forks of a process with threads, about which CPython 3.12 and later warn.
FORKS = ("-W", "ignore::DeprecationWarning")

START = """
import os, sys, quark
from quark import blocking

def echo(request):
    return request.payload

def refused(verb):
    try:
        verb()
    except quark.NotRunningError as error:
        return "fork" in str(error) and error.delivered == "no" and not error.retryable
    return False

def ended(child):
    status = os.waitpid(child, 0)[1]
    return os.WEXITSTATUS(status) if os.WIFEXITED(status) else -os.WTERMSIG(status)
"""


def test_row_25_every_method_raises_not_running_in_a_forked_child():
    ends_well(
        START
        + """
url = "memory://fork"
silo, client = blocking.Silo("a", membership=url, handler=echo), blocking.Client(membership=url)
silo.start()
client.start()
unstarted = blocking.Silo("b", membership=url, handler=echo)
child = os.fork()
if child == 0:
    verbs = [unstarted.start, lambda: blocking.Silo("c", membership=url, handler=echo).start()]
    verbs += [lambda: blocking.Client(membership=url).start()]
    for caller in (silo, client):
        verbs += [
            lambda caller=caller: caller.call("T", "1", ""),
            lambda caller=caller: caller.notify("T", "1", ""),
            lambda caller=caller: caller.send(quark.Envelope(actor_type="T", actor_id="1")),
            lambda caller=caller: caller.owner("T", "1"),
            caller.silos,
            caller.start,
        ]
        verbs.append(caller.stop)
        if caller.is_running or "not running" not in repr(caller):
            os._exit(100)
    os._exit(next((n for n, verb in enumerate(verbs, 1) if not refused(verb)), 0))
assert ended(child) == 0, "the exit code is the number of the method that worked"
for caller in (silo, client):
    assert caller.is_running and caller.call("T", "1", "", b"x") == b"x"
client.stop()
silo.stop()
""",
        flags=FORKS,
    )


VERBS = """
import asyncio
url = "memory://fork"

async def all_refuse(silo, membership, transport):
    envelope = quark.Envelope(actor_type="T", actor_id="1")
    verbs = [
        lambda: silo.call("T", "1", ""),
        lambda: silo.notify("T", "1", ""),
        lambda: silo.send(envelope),
        lambda: silo.events().__anext__(),
        silo.start,
        silo.stop,
        quark.Silo("b", membership=url, handler=echo).start,
        quark.Client(membership=url).start,
        membership.stop,
        lambda: quark.Membership(url).start("c"),
        lambda: transport.send("t", envelope),
        transport.stop,
        quark.Transport("u", handler=echo).start,
    ]
    for number, verb in enumerate(verbs, 1):
        try:
            await verb()
        except quark.NotRunningError as error:
            if "fork" in str(error):
                continue
        except Exception:
            pass
        return number
    return 0
"""


@pytest.mark.parametrize("loop", ["its own loop", "the coroutine that forked"])
def test_row_25_every_asyncio_method_raises_not_running_in_a_forked_child(loop: str):
    """The coroutine that forked continues in the child, where its loop does not run."""
    in_child = "asyncio.run(all_refuse(*parts))" if loop == "its own loop" else "await all_refuse(*parts)"
    ends_well(
        START
        + VERBS
        + f"""
async def main():
    silo, membership = quark.Silo("a", membership=url, handler=echo), quark.Membership("memory://alone")
    transport = quark.Transport("t", handler=echo, listen="127.0.0.1:0")
    parts = silo, membership, transport
    await silo.start()
    await membership.start("m", "127.0.0.1:1")
    await transport.start()
    child = os.fork()
    if child == 0:
        code = 100
        try:
            code = {in_child}
        finally:
            os._exit(code)
    assert ended(child) == 0, "the exit code is the number of the method that did something else"
    assert await silo.call("T", "1", "", b"x") == b"x"
    for part in parts:
        await part.stop()

asyncio.run(main())
""",
        flags=FORKS,
    )


WAYS = ["sys.exit(3)", "os._exit(3)", "raise SystemExit(3)", "os.kill(os.getpid(), 9)", "pass"]
#: Children for each way; QUARK_TEST_ENDS overrides it, up to 10.
TIMES = min(int(os.environ.get("QUARK_TEST_ENDS", "3")), 10)


@pytest.mark.parametrize("way", WAYS)
def test_row_25_a_child_does_not_disturb_its_parent_however_it_ends(way: str):
    """The child destroys the inherited objects in any order, while calls are in progress in the parent."""
    out = ends_well(
        START
        + f"""
import asyncio, atexit, threading
url, parent = "memory://fork", os.getpid()
atexit.register(lambda: print("exit", "parent" if os.getpid() == parent else "child", flush=True))
membership, transport = quark.Membership("memory://alone"), quark.Transport("t", handler=echo, listen="127.0.0.1:0")

async def start():
    await membership.start("m", "127.0.0.1:1")
    await transport.start()

asyncio.run(start())
host = blocking.Silo("host", membership=url, handlers={{"T": echo}})
silo = blocking.Silo("silo", membership=url, handlers={{"Other": echo}})
client = blocking.Client(membership=url)
for node in (host, silo, client):
    node.start()
going, made, wrong = True, [0] * 3, []

def calls(n, node):
    while going:
        if node.call("T", str(made[n]), "", b"%d" % made[n], timeout=20) != b"%d" % made[n]:
            wrong.append(n)
        made[n] += 1

threads = [threading.Thread(target=calls, args=pair) for pair in enumerate((host, silo, client))]
for thread in threads:
    thread.start()
for _ in range({TIMES}):
    child = os.fork()
    if child == 0:
        threading.excepthook = sys.excepthook = print
        {way}
        sys.exit(3)
    assert ended(child) == {-9 if "kill" in way else 3}
    after = [n + 20 for n in made]
    while any(n < limit for n, limit in zip(made, after)):
        threads[0].join(0.001)
going = False
for thread in threads:
    thread.join()
assert not wrong
for node in (client, silo, host):
    node.stop()
asyncio.run(transport.stop())
asyncio.run(membership.stop())
""",
        flags=FORKS,
    )
    quiet = way.startswith("os.")
    assert sorted(out.split("\n")) == sorted(["", "exit parent"] + ([] if quiet else ["exit child"] * TIMES))


def test_row_25_a_child_may_leave_the_with_block_of_a_silo():
    """The child has no running silo to stop, and its exit code is kept."""
    ends_well(
        START
        + """
with blocking.Silo("a", membership="memory://a", handler=echo), blocking.Client(membership="memory://a"):
    child = os.fork()
    if child == 0:
        sys.exit(3)
    assert ended(child) == 3
""",
        flags=FORKS,
    )


def test_row_25_a_child_may_leave_the_async_with_block_of_a_silo():
    ends_well(
        START
        + """
import asyncio

async def main():
    async with quark.Silo("a", membership="memory://a", handler=echo) as silo:
        loop, child = asyncio.get_running_loop(), os.fork()
        if child == 0:
            # CPython 3.14 reports any task that continues in a forked child.
            report = loop.default_exception_handler
            loop.set_exception_handler(lambda _, what: "is not the running loop" in str(what) or report(what))
            raise ArithmeticError
        assert ended(child) == 4
        assert await silo.call("T", "1", "", b"x") == b"x"

try:
    asyncio.run(main())
except ArithmeticError:
    os._exit(4)
""",
        flags=FORKS,
    )


def test_row_25_a_child_forked_before_the_first_start_can_start_silos():
    """Importing Quark and creating a silo object start nothing."""
    ends_well(
        START
        + """
described = blocking.Silo("described", membership="memory://a", handler=echo)
for code in (5, 6):
    child = os.fork()
    if child == 0:
        with described, blocking.Client(membership="memory://a") as client:
            assert client.call("T", "1", "", b"x", timeout=20) == b"x"
        sys.exit(code)
    assert ended(child) == code
with described:
    assert described.call("T", "1", "", b"x", timeout=20) == b"x"
"""
    )


def test_row_25_a_child_forked_after_everything_was_stopped_can_start_silos():
    """Such children are, for example, the workers of a server that used Quark before the fork, and their children."""
    ends_well(
        START
        + """
import asyncio
url = "memory://again"

def once():
    with blocking.Silo("a", membership=url, handler=echo) as silo, blocking.Client(membership=url) as client:
        assert silo.call("T", "1", "", b"x", timeout=20) == b"x"
        assert client.call("T", "1", "", b"x", timeout=20) == b"x"
        return silo, client

async def again():
    async def answer(request):
        return request.payload
    async with quark.Silo("b", membership=url, handler=answer) as silo:
        for i in range(100):
            assert await silo.call("T", str(i), "", b"x", timeout=20) == b"x"

def generation(left):
    stopped = once()
    asyncio.run(again())
    for _ in range(3):
        child = os.fork()
        if child == 0:
            for node in stopped:
                assert not node.is_running
                try:
                    node.call("T", "1", "")
                except quark.NotRunningError:
                    node.stop()
                else:
                    raise AssertionError
            if left:
                generation(left - 1)
            sys.exit(3)
        assert ended(child) == 3
    once()

generation(2)
""",
        flags=FORKS,
    )


def test_row_25_a_client_created_by_the_parent_has_another_id_in_each_child():
    out = ends_well(
        START
        + """
client = blocking.Client(membership="memory://ids")
with blocking.Client(membership="memory://ids"):
    pass
for _ in range(3):
    child = os.fork()
    if child == 0:
        with client, blocking.Client(membership="memory://ids") as other:
            print(client.client_id, other.client_id, flush=True)
        os._exit(0)
    assert ended(child) == 0
""",
        flags=FORKS,
    )
    assert len(set(out.split())) == 6


def test_row_25_a_child_forked_after_a_stop_logs_as_its_parent_did():
    ends_well(
        START
        + """
import logging, time

class Seen(logging.Handler):
    def emit(self, record):
        seen.append(record.getMessage())

seen = []
logging.basicConfig(level=logging.INFO, handlers=[Seen()])

def once(name):
    with blocking.Silo(name, membership="memory://log", handler=echo):
        pass
    end = time.monotonic() + 20
    while not any(name in line and "stopped" in line for line in seen):
        assert time.monotonic() < end, seen
        time.sleep(0.001)

once("parents")
child = os.fork()
if child == 0:
    once("childs")
    sys.exit(3)
assert ended(child) == 3
""",
        flags=FORKS,
    )


def test_a_child_starts_a_task_although_another_thread_was_in_its_first_start_at_the_fork(tmp_path):
    ends_well(
        START
        + """
import threading

os.environ["QUARK_STORAGE"] = "sqlite:" + sys.argv[1]
is_halfway, has_forked = threading.Event(), threading.Event()

def number():
    is_halfway.set()
    has_forked.wait()
    return int

@quark.task(name="slow")
def slow(value: "number()") -> None: ...

@quark.task(name="other")
def other(value: int) -> None: ...

starter = threading.Thread(target=slow.start, args=(1,))
starter.start()
is_halfway.wait()
child = os.fork()
if child == 0:
    os._exit(3 if other.start(1).status() == "queued" else 1)
assert ended(child) == 3
has_forked.set()
starter.join()
""",
        flags=FORKS,
        args=[str(tmp_path / "jobs.db")],
    )
