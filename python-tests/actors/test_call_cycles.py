"""Call cycles fail at once, also if they begin in a hook or in a turn of an interleaved method."""

import contextlib
import time
from typing import Any, List, Tuple

import pytest

import quark
from quark import blocking
from support import LIMIT, until
from time_limits import keep_waiting

#: Seconds after which the calls of an undetected cycle would time out: far more than the tests wait.
DEADLINE = 10 * LIMIT


class Asking(quark.Actor):
    """Calls an actor that calls it back: in its start, in its end, or in a turn of an interleaved method."""

    heard: List[Tuple[str, str]] = []

    async def on_activate(self) -> None:
        if self.id == "start":
            await self._ask("start")

    async def on_deactivate(self, reason: str) -> None:
        if self.id == "end":
            await self._ask("end")

    async def _ask(self, when: str) -> None:
        try:
            await self.silo.actor(Asking, "other", timeout=DEADLINE).call_back(self.id)
            self.heard.append((when, "an answer"))
        except quark.HandlerFailedError as error:
            self.heard.append((when, error.message))

    async def call_back(self, actor_id: str) -> None:
        await self.silo.actor(Asking, actor_id).nothing()

    async def nothing(self) -> None: ...

    async def leave(self) -> None:
        self.deactivate()

    @quark.interleaved
    async def ask_in_turn(self) -> None:
        await self._ask("beside")
        async with self.turn():
            await self._ask("turn")
        await self._ask("after")


class AskingThread(quark.Actor):
    """The same without an event loop."""

    heard = Asking.heard

    def on_activate(self) -> None:
        if self.id == "start":
            self._ask("start")

    def on_deactivate(self, reason: str) -> None:
        if self.id == "end":
            self._ask("end")

    def _ask(self, when: str) -> None:
        try:
            self.silo.actor(AskingThread, "other", timeout=DEADLINE).call_back(self.id)
            self.heard.append((when, "an answer"))
        except quark.HandlerFailedError as error:
            self.heard.append((when, error.message))

    def call_back(self, actor_id: str) -> None:
        self.silo.actor(AskingThread, actor_id).nothing()

    def nothing(self) -> None: ...

    def leave(self) -> None:
        self.deactivate()

    @quark.interleaved
    def ask_in_turn(self) -> None:
        self._ask("beside")
        with self.turn():
            self._ask("turn")
        self._ask("after")


def cycle(kind: Any, actor_id: str) -> str:
    name = kind.__name__
    return f"ReentrantError: REENTRANT: the actors wait for each other: {name}/{actor_id} -> {name}/other -> {name}/{actor_id}"


CASES = [
    ("start", "nothing", ["start"]),
    ("end", "leave", ["end"]),
    ("both", "ask_in_turn", ["beside", "turn", "after"]),
]


def expected(kind: Any, actor_id: str, steps: List[str]) -> List[Tuple[str, str]]:
    return [(step, "an answer" if step in ("beside", "after") else cycle(kind, actor_id)) for step in steps]


@pytest.mark.parametrize("actor_id, method, steps", CASES)
async def test_a_cycle_in_a_hook_or_in_a_turn_of_an_interleaved_method_ends_at_once(
    cluster_name: str, actor_id: str, method: str, steps: List[str]
):
    Asking.heard.clear()
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Asking]) as silo:
        await getattr(silo.actor(Asking, actor_id), method)()
        await until("every step ends", lambda: len(Asking.heard) == len(steps))
    assert Asking.heard == expected(Asking, actor_id, steps)


@pytest.mark.parametrize("actor_id, method, steps", CASES)
def test_a_cycle_of_threads_in_a_hook_or_in_a_turn_of_an_interleaved_method_ends_at_once(
    cluster_name: str, actor_id: str, method: str, steps: List[str]
):
    Asking.heard.clear()
    with blocking.Silo("a", membership=f"memory://{cluster_name}", actors=[AskingThread]) as silo:
        getattr(silo.actor(AskingThread, actor_id), method)()
        end = time.monotonic() + LIMIT
        while len(Asking.heard) < len(steps):
            keep_waiting(end, "every step ends")
            time.sleep(0.002)
    assert Asking.heard == expected(AskingThread, actor_id, steps)


class Stopping(quark.Actor):
    start_timeout = DEADLINE

    async def on_activate(self) -> None:
        await self.silo.stop(drain=DEADLINE)

    async def nothing(self) -> None: ...


class StoppingThread(quark.Actor):
    start_timeout = DEADLINE

    def on_activate(self) -> None:
        self.silo.stop(drain=DEADLINE)

    def nothing(self) -> None: ...


async def test_a_start_that_stops_its_silo_does_not_wait_for_itself(cluster_name: str):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Stopping]) as silo:
        # The call may find that no silo is left.
        with contextlib.suppress(quark.NoSiloError):
            await silo.actor(Stopping, "1").nothing()


def test_a_start_on_a_thread_that_stops_its_silo_does_not_wait_for_itself(cluster_name: str):
    with blocking.Silo("a", membership=f"memory://{cluster_name}", actors=[StoppingThread]) as silo:
        with contextlib.suppress(quark.NoSiloError):
            silo.actor(StoppingThread, "1").nothing()
