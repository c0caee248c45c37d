"""Interpreters that exit while Quark is busy. The exit does not hang, keeps the exit code of the program and prints
nothing. Each program runs in its own process with a timeout. Most run many times, because bugs at exit show up only
occasionally. The row numbers are those of dev/FAULTS.md."""

import os
import sys

import pytest

from support import run_child

#: Runs per program; QUARK_TEST_ENDS overrides it.
TIMES = int(os.environ.get("QUARK_TEST_ENDS", "3"))
#: Seconds per program. An exit takes at most 5 s; the rest is for a heavily loaded machine.
LIMIT = 15.0

pytestmark = pytest.mark.timeout(120 + TIMES * LIMIT)

COMMON = """
import asyncio, os, signal, sys, threading, time, quark
from quark import blocking
url = "memory://exit"

def until(holds):
    while not holds():
        time.sleep(0.001)

async def soon(holds):
    while not holds():
        await asyncio.sleep(0.001)
"""


def ends(code: str, returncode: int = 0, times: int = TIMES) -> None:
    for _ in range(times):
        # Silos are deliberately not stopped, which may cause this warning.
        ended = run_child(COMMON + code, LIMIT, flags=["-W", "ignore::ResourceWarning"])
        well = (ended.returncode, ended.stdout, ended.stderr) == (returncode, "", "")
        assert well, f"{ended.returncode}\n{ended.stdout[:2000]}\n{ended.stderr[:2000]}"


@pytest.mark.parametrize("kind", ["silo", "client"])
def test_row_26_daemon_threads_blocked_in_calls_do_not_delay_the_exit(kind: str):
    ends(
        f"""
entered = []

def never(request):
    entered.append(request)
    time.sleep(60)

def call(i):
    {kind}.call("T", str(i), "", timeout=50)

silo, client = blocking.Silo("a", membership=url, handler=never), blocking.Client(membership=url)
silo.start()
client.start()
threads = [threading.Thread(target=call, args=[i], daemon=True) for i in range(200)]
for thread in threads:
    thread.start()
until(lambda: len(entered) == 4)
sys.exit(7)
""",
        7,
    )


@pytest.mark.parametrize(
    ("function", "call"),
    [
        ("current_bridge", 'call("T", "1", "")'),
        ("error_from_core", 'call("T", "1", "", timeout=0.01)'),
        ("<genexpr>", 'call_many(("T", id, "") for id in "ab")'),
    ],
)
def test_row_26_the_interpreter_may_exit_while_a_call_runs_python_code(function: str, call: str):
    ends(
        f"""
entered = threading.Event()

def stay(frame, event, argument):
    while event == "call" and frame.f_code.co_name == "{function}":
        entered.set()
        time.sleep(0.001)

def call():
    sys.setprofile(stay)
    silo.{call}

class SlowEnd:
    def __del__(self, sleep=time.sleep):
        sleep(0.05)  # The thread wakes while the interpreter is finalized.

sys.modules["slow_end"] = SlowEnd()
silo = blocking.Silo("a", membership=url, handler=lambda request: time.sleep(60))
silo.start()
threading.Thread(target=call, daemon=True).start()
entered.wait()
sys.exit(7)
""",
        7,
        times=1,
    )


def test_row_26_the_interpreter_may_exit_while_a_thread_of_quark_drops_an_object():
    ends(
        """
import gc
entered, local = threading.Event(), threading.local()

class Connection:
    def __del__(self, sleep=time.sleep):
        entered.set()
        while True:
            sleep(0.001)

class SlowEnd:
    def __del__(self, sleep=time.sleep):
        sleep(0.05)  # The thread wakes while the interpreter is finalized.

def connect(request):
    local.connection = Connection()

sys.modules["slow_end"] = SlowEnd()
with blocking.Silo("a", membership=url, handler=connect) as silo:
    silo.call("T", "1", "")
del silo
gc.collect()
entered.wait()
sys.exit(7)
""",
        7,
        times=1,
    )


# CPython 3.10 crashes in the same way without Quark if the program's own threads are busy.
@pytest.mark.skipif(sys.version_info[:2] == (3, 10), reason="CPython 3.10 crashes when it exits beside busy threads")
@pytest.mark.parametrize(
    "work", ["time.sleep(60)", "while True: pass", "while True: silo.view_version", "while True: time.sleep(0)"]
)
def test_row_26_busy_plain_handlers_do_not_delay_the_exit(work: str):
    ends(
        f"""
entered = []

def busy(request):
    entered.append(request)
    {work}

silo = blocking.Silo("a", membership=url, handler=busy)
silo.start()
for i in range(40):
    silo.notify("T", str(i), "")
until(lambda: len(entered) == 4)
sys.exit(7)
""",
        7,
        times=5,  # Four threads competing for the GIL make each run slow.
    )


def test_row_26_the_interpreter_may_exit_at_any_moment_of_a_plain_handler():
    ends(
        """
calls = []

def handler(request):
    return request.payload

def call(node, i):
    while True:
        node.call("T", str(i), "", b"x")
        calls.append(i)

silo, client = blocking.Silo("a", membership=url, handler=handler), blocking.Client(membership=url)
silo.start()
client.start()
for i in range(8):
    threading.Thread(target=call, args=[(silo, client)[i % 2], i], daemon=True).start()
until(lambda: len(calls) > 100)
sys.exit(7)
""",
        7,
    )


def test_row_26_the_exit_waits_for_other_threads_that_are_in_calls():
    ends(
        """
replies, entered = [], threading.Event()

def slow(request):
    entered.set()
    time.sleep(0.1)  # By then the main thread has ended.
    return b"reply"

silo = blocking.Silo("a", membership=url, handler=slow)
silo.start()
threading.Thread(target=lambda: os._exit(9 if silo.call("T", "1", "") == b"reply" else 1)).start()
entered.wait()
""",
        9,
        times=5,
    )


def test_row_26_sys_exit_in_a_plain_handler_fails_only_the_call():
    ends(
        """
import logging
logging.disable()

def leaving(request):
    sys.exit(7)

silo = blocking.Silo("a", membership=url, handler=leaving)
silo.start()
try:
    silo.call("T", "1", "")
except quark.HandlerFailedError as error:
    sys.exit(8 if "SystemExit: 7" in str(error) else 1)
""",
        8,
        times=5,
    )


@pytest.mark.parametrize("membership", ["memory://a", "gossip://127.0.0.1:0", "static://"])
def test_row_26_a_program_may_exit_without_stopping_anything(membership: str):
    ends(
        f"""
def echo(request):
    return request.payload

silo = blocking.Silo("a", membership="{membership}", handler=echo)
silo.start()
assert silo.call("T", "1", "", b"x") == b"x"

async def parts():
    global membership, transport
    membership, transport = quark.Membership("memory://b"), quark.Transport("t", handler=echo, listen="127.0.0.1:0")
    await membership.start("m", "127.0.0.1:1")
    await transport.start()

asyncio.run(parts())
"""
    )


@pytest.mark.parametrize("end", ["", "silo.stop()", "atexit.register(silo.stop)", "sys.exit()"])
def test_row_26_a_program_may_exit_while_handlers_make_calls_placed_by_a_function(end: str):
    ends(
        f"""
import atexit, logging
logging.disable()  # Handlers whose calls end with the stop log errors.

def room(request):
    return silo.call("Player", "ann", "won", timeout=5)

def choose(actor_type, actor_id, silos, local):
    return local

silo = blocking.Silo("a", membership=url, handlers={{"Room": room, "Player": lambda request: b"ok"}}, placement={{"Player": choose}})
silo.start()
assert silo.call_many([("Room", str(i), "score", b"") for i in range(50)]) == [b"ok"] * 50
for i in range(50):
    silo.notify("Room", str(i), "score")
{end}
"""
    )


def test_row_26_an_uncaught_exception_ends_the_program_as_usual():
    for _ in range(5):
        ended = run_child(
            COMMON
            + """
silo = blocking.Silo("a", membership=url, handler=lambda request: time.sleep(60))
silo.start()
silo.notify("T", "1", "")
raise ArithmeticError("as it is")
""",
            LIMIT,
            flags=["-W", "ignore::ResourceWarning"],
        )
        assert ended.returncode == 1 and ended.stderr.endswith("ArithmeticError: as it is\n"), ended.stderr


def test_row_26_a_call_by_an_atexit_function_that_runs_after_quarks_own_fails_at_once():
    """Functions registered before the import run after Quark's own."""
    ended = run_child(
        """
import atexit

@atexit.register
def end():
    for verb in (lambda: silo.call("T", "1", "", timeout=300), lambda: silo.notify("T", "1", "")):
        try:
            verb()
        except quark.NotRunningError as error:
            print("atexit" in error.message)
    silo.stop(drain=300)
    print(silo.is_running)

import quark
from quark import blocking
silo = blocking.Silo("a", membership="memory://x", handler=lambda request: b"")
silo.start()
silo.call("T", "1", "")
"""
    )
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "True\nTrue\nFalse\n", "")
