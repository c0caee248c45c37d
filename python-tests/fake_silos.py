"""Silos without the native module, for tests of actor classes: they run the actors and keep their states."""

import asyncio
import collections
import concurrent.futures
import dataclasses
import threading
from typing import Any, Deque, Dict, List, Optional, Tuple

import pytest

import quark
from quark._actors import proxies, refusals
from quark._actors.base import Actor
from quark._host import registration
from quark._runtime import requests
from support import LIMIT


class Request:
    """Stands in for `quark.Request`."""

    reminder = None
    _is_own = False

    def __init__(self, method_name: str, payload: bytes) -> None:
        self.method_name, self.payload, self.is_answered = method_name, payload, False


class Job:
    """Stands in for the native job."""

    #: The fake silos have no timers, reminders or jobs.
    timer = store_time = None
    is_loan = is_job = is_cancelled = drops_result = False

    def __init__(self, mailbox: "Mailbox", request: Any = None, reason: Any = None, ticket: Any = None) -> None:
        self.mailbox, self.request, self.reason, self.ticket = mailbox, request, reason, ticket
        self.actor_id, self.object = mailbox.actor_id, mailbox.object
        self.interleaved = request is not None and request.method_name in mailbox.options["interleaved"]
        self.reply: "concurrent.futures.Future[bytes]" = concurrent.futures.Future()

    @property
    def state(self) -> Optional[Tuple[int, bytes]]:
        return None if self.mailbox.state is None else (self.mailbox.schema, self.mailbox.state)

    def finish(self, object: Any = None, reply: Any = None, state: Any = None, end: Any = None) -> Optional["Job"]:
        mailbox = self.mailbox
        if object is not None:
            mailbox.object = object
        if state is not None and self.reason != "deleted":
            self._store(state)
        self.reply.set_result(b"" if reply is None else bytes(reply))
        return self._following(None if end is None else "deleted" if end == "delete" else "idle")

    def finish_turn(self, bridge: Any, state: Any, end: Any) -> Any:
        self._run_later(self.finish(None, None, state, end))
        return self._stored(bridge)

    def save(self, bridge: Any, state: Optional[bytes]) -> Any:
        if state is not None:
            self._store(state)
        return self._stored(bridge)

    def _store(self, state: bytes) -> None:
        self.mailbox.state, self.mailbox.schema = state, self.mailbox.options["schema"]
        self.mailbox.saved.append(state)

    def _stored(self, bridge: Any) -> Any:
        if bridge is None:
            return None
        stored = bridge.loop().create_future()
        bridge.loop().call_soon(lambda: stored.done() or stored.set_result(None))
        return stored, None

    def _run_later(self, job: Optional["Job"]) -> None:
        if job is not None:
            self.mailbox.run(job)

    def fail(self, message: str, data: Any = None, changed: bool = False, refusal: bool = False, code: Any = None) -> Optional["Job"]:
        message.encode()  # Like the native job, rejects text that cannot be encoded as UTF-8.
        self.mailbox.failed.append((message, changed, refusal))
        error = quark.HandlerFailedError(message) if data is None else refusals.received(message, data)
        self.reply.set_exception(error)
        if self.mailbox.object is None:  # The start failed.
            while self.mailbox.waiting:
                self.mailbox.waiting.popleft().reply.set_exception(error)
        return self._following("failed" if changed else None)

    def reject(self, message: str) -> Optional["Job"]:
        message.encode()
        self.reply.set_exception(quark.InvalidArgumentError(message))
        return self._following(None)

    def ask_turn(self, ticket: Any) -> None:
        if self.object is self.mailbox.object:
            self.mailbox.push(Job(self.mailbox, ticket=ticket))
        else:
            self.mailbox.begin(NoTurn(self.mailbox, reason="it has ended", ticket=ticket))

    def await_turn(self, ticket: Any, prepare: Any) -> None:
        given = threading.Event()
        prepare(given.set)
        self.ask_turn(ticket)
        given.wait()

    def check_granted(self) -> None:
        if self.reason is not None:
            raise quark.ActivationFailedError(self.reason)

    def on_thread(self, function: Any) -> None:
        threading.Thread(target=function, daemon=True).start()

    def leave_thread(self) -> None:
        pass

    def set_running(self) -> None:
        pass

    def on_cancel(self, bridge: Any, cancel: Any) -> None:
        self.cancel = cancel

    def scope(self, request: Any) -> Any:
        return request

    def _following(self, reason: Optional[str]) -> Optional["Job"]:
        if self.reason is not None:
            self.mailbox.object = None
        elif reason is not None:
            self.mailbox.state = None if reason == "deleted" else self.mailbox.state
            return Job(self.mailbox, reason=reason)
        return None if self.interleaved else self.mailbox.next()


class NoTurn(Job):
    """Tells an interleaved method that it gets no turn."""

    def finish(self, *arguments: Any, **options: Any) -> Any:
        raise RuntimeError("this step has ended")


class Mailbox:
    """The requests and the stored state of an actor."""

    def __init__(self, silo: Any, native: Any, actor_id: str) -> None:
        (_, self.start, self.is_async, self.options), self.silo, self.actor_id = native, silo, actor_id
        self.lock, self.is_busy = threading.RLock(), False
        self.waiting: Deque[Job] = collections.deque()
        self.object: Any = None
        self.state: Optional[bytes] = None
        self.schema = self.options["schema"]
        self.saved: List[bytes] = []
        self.failed: List[Any] = []

    def push(self, job: Job) -> None:
        with self.lock:
            if job.interleaved and self.object is not None:
                return self.begin(job)
            self.waiting.append(job)
            if not self.is_busy:
                self.is_busy = True
                self.begin(self.next())

    def next(self) -> Optional[Job]:
        with self.lock:
            while self.waiting:
                if self.object is None:
                    return Job(self)
                job = self.waiting.popleft()
                if not job.interleaved:
                    job.object = self.object
                    return job
                self.begin(job)
            self.is_busy = False
            return None

    def begin(self, job: Any) -> None:
        job.object = self.object
        self.run(job)

    def run(self, job: Any) -> None:
        if self.is_async:
            self.silo.loop().call_soon_threadsafe(self.start, job, self.silo, True)
        else:
            self.silo.threads.submit(self.start, job, False)


class BlockingSilo:
    """Stands in for `quark.blocking.Silo`."""

    def __init__(self, *actors: Any) -> None:
        self.native = {native[0]: native for native in registration.native_actors(actors, None, requests.HandlerContext(), self)}
        self.mailboxes: Dict[Any, Mailbox] = {}
        self.threads = concurrent.futures.ThreadPoolExecutor(8)
        self.calls: List[Any] = []

    def mailbox(self, actor_type: str, actor_id: str) -> Mailbox:
        if (actor_type, actor_id) not in self.mailboxes:
            self.mailboxes[actor_type, actor_id] = Mailbox(self, self.native[actor_type], actor_id)
        return self.mailboxes[actor_type, actor_id]

    def send(self, actor_type: str, actor_id: str, method: str, payload: bytes = b"", **options: Any) -> Any:
        self.calls.append((method, payload, options))
        mailbox = self.mailbox(actor_type, actor_id)
        job = Job(mailbox, Request(method, payload))
        mailbox.push(job)
        return job.reply

    def call(self, *message: Any, **options: Any) -> bytes:
        reply: bytes = self.send(*message, **options).result(LIMIT)
        return reply

    def notify(self, *message: Any, **options: Any) -> None:
        self.send(*message, **options)

    def actor(self, actor: Any, actor_id: str, **options: Any) -> Any:
        return proxies.proxy(self, actor, actor_id, **options)


class Silo(BlockingSilo):
    """Stands in for `quark.Silo`, and for the bridge of its loop."""

    def __init__(self, *actors: Any) -> None:
        super().__init__(*actors)
        self.event_loop = asyncio.get_running_loop()

    def loop(self) -> asyncio.AbstractEventLoop:
        return self.event_loop

    async def call(self, *message: Any, **options: Any) -> bytes:
        return await asyncio.wait_for(asyncio.wrap_future(self.send(*message, **options)), LIMIT)

    async def notify(self, *message: Any, **options: Any) -> None:
        self.send(*message, **options)


@dataclasses.dataclass
class Basket:
    items: Dict[str, int] = dataclasses.field(default_factory=dict)


class Cart(Actor[Basket]):
    async def add(self, item: str, quantity: int = 1) -> int:
        count = self.state.items.get(item, 0)
        await asyncio.sleep(0)
        self.state.items[item] = count + quantity
        return sum(self.state.items.values())

    async def total(self) -> int:
        return sum(self.state.items.values())


class Shelf(Actor[Basket]):
    """A cart with `def` methods, which needs no event loop."""

    def add(self, item: str, quantity: int = 1) -> int:
        self.state.items[item] = self.state.items.get(item, 0) + quantity
        return sum(self.state.items.values())


class Fragile(Actor[Basket]):
    def change(self, value: Any, error: str = "") -> int:
        self.state.items["a"] = value
        if error:
            raise ValueError(error)
        return id(self)

    def fail(self) -> None:
        raise ValueError("unchanged")

    def identity(self) -> List[Any]:
        return [id(self), self.state.items]


def refused(*actors: Any) -> str:
    with pytest.raises(TypeError) as caught:
        BlockingSilo(*actors)
    return str(caught.value)
