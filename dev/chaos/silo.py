"""The Python program of a run: a silo or a client that writes a ledger and makes calls.

Its arguments, input and output are described in `src/program.rs`, the lines of the ledger in `src/ledger.rs`. `actors.py`
is the variant that uses actors instead of handlers.
"""

import asyncio
import functools
import logging
import os
import random
import sys
import time
from typing import Any, Awaitable, Callable, Dict, List, Optional, Set, Tuple

import quark
from quark import _quark

ACTORS = 60
BURST = 4


def now() -> int:
    return time.monotonic_ns() // 1_000_000


class Record:
    """A ledger. Each line is written with one write(2), so that SIGKILL loses none."""

    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)

    def write(self, line: str) -> None:
        os.write(self._file, (line + "\n").encode())


class Load:
    """Bursts of calls to one actor after another, at a fixed rate, without waiting for their results."""

    def __init__(self, node: Any, record: Record, who: str, actors: int = ACTORS) -> None:
        self._node, self._record, self._who, self._actors = node, record, who, actors
        self._calls: Set["asyncio.Task[None]"] = set()
        self._numbers: Dict[int, int] = {}
        self._stopped = False
        self._succeeded = self._failed = 0

    def stop(self) -> None:
        self._stopped = True

    async def call_until_stopped(self, rate: float) -> None:
        while not self._stopped:
            burst = self._burst()
            for actor in burst:
                number = self._numbers[actor] = self._numbers.get(actor, 0) + 1
                # Tasks start in the order in which they are created, and each sends its call when it starts.
                self._spawn(self._make(f"a{actor}", f"{self._who}:a{actor}:{number}"))
            await asyncio.sleep(len(burst) / rate)

    async def all_ended(self) -> None:
        while self._calls:
            await asyncio.wait(self._calls)

    def summary(self) -> str:
        return f"{self._succeeded} {self._failed}"

    def _burst(self) -> List[int]:
        """Returns the actor of each call of a burst."""
        return [self._pick_actor()] * BURST

    def _pick_actor(self) -> int:
        return random.randrange(self._actors)

    def _spawn(self, coroutine: Any) -> None:
        task = asyncio.ensure_future(coroutine)
        self._calls.add(task)
        task.add_done_callback(self._calls.discard)

    async def _make(self, actor: str, call: str) -> None:
        kind = random.randrange(100)
        size = random.randrange(1 << 16, 1 << 20) if 22 <= kind < 24 else 64
        payload = f"{call} ".encode().ljust(size, b".")
        method = "fail" if 15 <= kind < 17 else "slow" if 17 <= kind < 22 else "echo"
        one_way, cancelled = kind < 10, 10 <= kind < 15
        timeout_ms = random.randint(1000, 5000)
        if cancelled:
            self._cancel_midway()
        send = self._node.notify if one_way else self._node.call
        sending = functools.partial(send, "Ledger", actor, method, payload, timeout=timeout_ms / 1000)
        await self._send(call, "notify" if one_way else "call", timeout_ms, len(payload), sending)

    async def _send(self, call: str, way: str, timeout_ms: int, size: int, send: Callable[[], Awaitable[Any]]) -> None:
        """Makes a call, and records its start and end."""
        self._record.write(f"begin {call} {way} {timeout_ms} {size} {now()} {self._node.view_version}")
        await self._finish(call, send)

    async def _finish(self, call: str, send: Callable[[], Awaitable[Any]]) -> None:
        """Makes a call, and records its end."""
        node = self._node
        outcome, delivered, reply = "ok", "-", "-"
        try:
            answer = await send()
            if answer is not None:
                reply = answer.decode() if isinstance(answer, bytes) else answer
        except quark.QuarkError as error:
            outcome, delivered = error.name, error.delivered
        except asyncio.CancelledError:
            outcome, delivered = "CANCELLED", "unknown"
        self._record.write(f"end {call} {outcome} {delivered} {now()} {node.view_version} {reply}")
        if outcome == "ok":
            self._succeeded += 1
        else:
            self._failed += 1

    @staticmethod
    def _cancel_midway() -> None:
        task = asyncio.current_task()
        assert task is not None
        asyncio.get_running_loop().call_later(random.uniform(0, 0.05), task.cancel)


async def start(role: str, silo_id: str, url: str, cluster: str, host: str, pool: Any = None, **serves: Any) -> Any:
    """Starts a silo or a client. `serves` holds the silo's handlers, or its actors and storage."""
    # These variables are set by `src/security.rs`.
    security: Dict[str, Any] = {}
    if transport := os.environ.get("CHAOS_TRANSPORT"):
        names = ("CHAOS_AUTHORITY", "CHAOS_CERTIFICATE", "CHAOS_KEY")
        security = {"transport": transport, "tls": quark.Tls(*(os.environ[name] for name in names))}
    node: Any
    if role == "silo":
        options = {"allow_plaintext": True, **serves, **security}
        if host != "127.0.0.1":
            options["listen"] = f"{host}:0"
        node = quark.Silo(silo_id, membership=url, cluster=cluster, **options)
    else:
        node = quark.Client(membership=url, cluster=cluster, allow_plaintext=True, **security)
    if pool is not None:
        await pool.attach(node)
    await node.start()
    print("ready", node.endpoint if role == "silo" else "-", flush=True)
    return node


def queues(storage: str, cluster: str) -> List[Tuple[str, str, int]]:
    """Returns the actor's id, the name and the length of each queue in a store, and the same for each job that has not ended."""
    rows, found = _quark.Rows(_quark.Store(storage, cluster)), []
    while page := rows.queues(found[-1][:2] if found else None):
        found += page
    left = [(actor[1], queue, length) for actor, queue, length in found]
    jobs, place = rows.jobs("", None)
    while place is not None:
        more, place = rows.jobs("", place)
        jobs += more
    return left + [(actor[1], f"{status}-{id}", 1) for actor, id, _, status, _ in jobs if status in ("queued", "running", "waiting")]


async def follow_commands(node: Any, load: Load, rate: str, read: Optional[Callable[[], Awaitable[None]]] = None) -> None:
    """Makes calls and follows commands until standard input is closed, then leaves. `read` records the states of the actors."""
    calling = asyncio.ensure_future(load.call_until_stopped(float(rate)))
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        if line == "quiet\n":
            load.stop()
            await calling
            await load.all_ended()
            print("quiet", load.summary(), flush=True)
        elif line == "read\n" and read:
            await read()
            print("read", flush=True)
    await node.stop(10.0)
    load.stop()
    await calling
    await asyncio.wait_for(load.all_ended(), 2.0)


async def main(role: str, silo_id: str, life: str, url: str, cluster: str, host: str, ledger: str, rate: str) -> None:
    record = Record(ledger)

    async def handle(request: quark.Request) -> bytes:
        payload = request.payload
        call = payload[: payload.index(b" ")].decode()
        record.write(f"ran {call} {request.actor_id} {silo_id} {life} {now()} {request.view_version}")
        if request.method_name == "fail":
            raise ValueError("as requested")
        if request.method_name == "slow":
            await asyncio.sleep(0.2)
        return f"{call}/{len(payload)}".encode()

    node = await start(role, silo_id, url, cluster, host, handlers={"Ledger": handle})
    await follow_commands(node, Load(node, record, f"{silo_id}:{life}"), rate)


class MonotonicFormatter(logging.Formatter):
    """Gives log lines a timestamp that can be compared with those in the ledgers."""

    def formatTime(self, record: logging.LogRecord, datefmt: Any = None) -> str:
        return str(now())


def log_to_stderr() -> None:
    handler = logging.StreamHandler()
    handler.setFormatter(MonotonicFormatter("%(asctime)s %(levelname)s %(name)s %(message)s"))
    logging.getLogger("quark").addHandler(handler)
    logging.getLogger("quark").setLevel(logging.DEBUG)


if __name__ == "__main__":
    log_to_stderr()
    asyncio.run(main(*sys.argv[1:]))
