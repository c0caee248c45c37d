"""Threads that run plain handlers resemble the program's own in stack size, signal mask and tracing. Each test runs in
its own process with a timeout."""

import sys

import pytest

from support import ends_well

COMMON = """
import json, os, signal, subprocess, sys, threading, time, quark
from quark import blocking

def silo(handler, **options):
    return blocking.Silo("a", membership="memory://threads", handler=handler, **options)

def is_blocked(number, task):
    try:
        with open(f"/proc/self/task/{task}/status") as status:
            mask = next(line for line in status if line.startswith("SigBlk:"))
    except OSError:
        return True  # The thread has ended.
    return int(mask.split()[1], 16) >> (number - 1) & 1
"""

NESTED = """
sys.setrecursionlimit(10 * DEPTH)

def depth(value):
    n = 0
    while value:
        value, n = value[0], n + 1
    return n

def parse(request):
    return b"%d" % depth(json.loads(request.payload))

with silo(parse) as parser:
    assert parser.call("T", "1", "", b"[" * DEPTH + b"]" * DEPTH, timeout=20) == b"%d" % (DEPTH - 1)
"""


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="CPython 3.12 and later limit the depth of C code")
def test_a_handler_has_as_much_stack_as_the_programs_own_threads():
    ends_well(COMMON + "DEPTH = 9900" + NESTED)
    ends_well(COMMON + "threading.stack_size(256 << 20)\nDEPTH = 90000" + NESTED)


def test_a_start_leaves_the_stack_size_of_the_program_alone():
    ends_well(COMMON + "threading.stack_size(16 << 20)\nDEPTH = 2" + NESTED + "assert threading.stack_size() == 16 << 20")


def test_a_request_is_refused_at_once_if_no_thread_can_be_created():
    """Thread creation fails because a stack of 128 TiB cannot be allocated."""
    ends_well(
        COMMON
        + """
import logging
logging.disable()
size = threading.stack_size(1 << 47)
with silo(lambda request: b"done") as short:
    for i in range(20):
        try:
            short.call("T", str(i), "", timeout=50)
        except quark.OverloadedError as error:
            assert "no thread" in error.message and error.retryable and error.delivered == "no", repr(error)
        else:
            raise AssertionError
    threading.stack_size(size)
    with blocking.Client(membership="memory://threads"):
        pass  # Each start reads the size again.
    assert short.call("T", "1", "", timeout=20) == b"done"
"""
    )


def test_a_signal_that_the_program_blocks_after_the_start_stays_pending():
    ends_well(
        COMMON
        + """
with silo(lambda request: b"") as idle:
    for i in range(20):
        idle.call("T", str(i), "")
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    while not all(is_blocked(signal.SIGTERM, task) for task in os.listdir("/proc/self/task")):
        time.sleep(0.01)  # A thread has the program's mask until its handler has returned.
    for _ in range(20):
        os.kill(os.getpid(), signal.SIGTERM)
        assert signal.sigtimedwait([signal.SIGTERM], 20).si_signo == signal.SIGTERM
"""
    )


def test_child_processes_started_by_a_handler_inherit_the_programs_signal_mask():
    ends_well(
        COMMON
        + """
def start(request):
    code = "import signal; print([int(n) for n in signal.pthread_sigmask(signal.SIG_BLOCK, [])])"
    return subprocess.run([sys.executable, "-c", code], stdout=subprocess.PIPE, check=True).stdout

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
with silo(start) as starts:
    assert starts.call("T", "1", "", timeout=20).strip() == b"[%d]" % signal.SIGUSR1
"""
    )


def test_a_handler_does_not_get_the_full_mask_that_the_main_thread_has_for_a_moment():
    ends_well(
        COMMON
        + """
import threading

def mask(request):
    return b"%d" % len(signal.pthread_sigmask(signal.SIG_BLOCK, []))

with silo(mask) as masks:
    replies, is_asked = [], threading.Event()
    caller = threading.Thread(target=lambda: is_asked.wait() and replies.append(masks.call("T", "1", "", timeout=20)))
    caller.start()
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    is_asked.set()
    caller.join(0.02)
    signal.pthread_sigmask(signal.SIG_SETMASK, before)
    caller.join()
    assert replies == [b"0"], replies
"""
    )


def test_a_handler_blocks_all_signals_if_the_main_thread_does_so_after_the_start():
    ends_well(
        COMMON
        + """
with silo(lambda request: repr(signal.pthread_sigmask(signal.SIG_BLOCK, [])).encode()) as masks:
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    assert masks.call("T", "1", "", timeout=20).decode() == repr(signal.pthread_sigmask(signal.SIG_BLOCK, []))
"""
    )


@pytest.mark.parametrize("looks_on", ["settrace", "setprofile"])
def test_debuggers_profilers_and_coverage_see_handlers(looks_on: str):
    ends_well(
        COMMON
        + f"""
seen = set()
threading.{looks_on}(lambda frame, event, argument: seen.add(frame.f_code.co_name))

def on_request(request):
    return b""

with silo(on_request) as seen_silo:
    seen_silo.call("T", "1", "")
assert "on_request" in seen
"""
    )


BARE = """
import select, selectors

def patch():
    # As gevent and eventlet do.
    del selectors.EpollSelector, select.epoll
    selectors.DefaultSelector = selectors.SelectSelector
"""


@pytest.mark.parametrize("order", ["patch(); import quark", "import quark; patch()", "import quark; quark.Silo; patch()"])
def test_asyncio_silos_work_after_epoll_was_removed(order: str):
    ends_well(
        BARE
        + f"""
{order}
import asyncio

async def echo(request):
    return request.payload

async def main():
    async with quark.Silo("a", membership="memory://bare", handler=echo) as silo:
        for i in range(100):
            assert await silo.call("T", str(i), "", b"x", timeout=20) == b"x"

asyncio.run(main())
"""
    )


def test_a_blocking_call_on_the_loop_that_should_answer_it_is_an_error_at_once():
    ends_well(
        COMMON
        + """
import asyncio

async def echo(request):
    return request.payload

async def main():
    async with quark.Silo("a", membership="memory://own", handlers={"T": echo}) as silo:
        await silo.call("T", "1", "", b"x")
        with blocking.Client(membership="memory://own") as client:
            calls = [
                lambda: client.call("T", "1", "", timeout=300),
                lambda: client.call_many([("T", "2", ""), ("T", "3", "")], timeout=300),
            ]
            for call in calls:
                try:
                    call()
                except quark.ReentrantError as error:
                    assert "event loop" in error.message and error.delivered == "no", repr(error)
                else:
                    raise AssertionError
            refused = client.send(quark.Envelope(actor_type="T", actor_id="4"), timeout=300)
            assert refused.is_error and "event loop" in refused.error_message
            assert await silo.call("T", "5", "", b"x") == b"x"

asyncio.run(main())
"""
    )
