"""The Python program of a run with actors: like `silo.py`, but each call appends its id to the state of an actor.

It is started as `actors.py [--all-types] STORAGE ACTORS LONG_TURN TIMEOUT silo|client …`, like the program in `src/actors.rs`.
"""

import asyncio
import functools
import random
import sys
from typing import Any, Dict, List, Type

import quark
from silo import Load, Record, follow_commands, log_to_stderr, now, start

ALL_TYPES = "--all-types"
# As in `src/load.rs`.
WINDOW = 40
WINDOW_STEP = 2000


class Ledger(quark.Actor[List[str]]):
    def __init__(self, record: Record, silo_life: str) -> None:
        self.record, self.silo_life = record, silo_life

    async def append(self, call: str, takes: int) -> str:
        self.record.write(f"ran {call} {self.id} {self.silo_life} {now()} 0")
        try:
            # The state is read before the pause and written after it, so overlapping turns would lose an entry.
            before = list(self.state)
            await asyncio.sleep(takes / 1000)
            self.state = [*before, call]
            return f"{call}/{len(call)}"
        finally:
            self.record.write(f"done {call} {self.silo_life} {now()}")

    async def read(self) -> List[str]:
        return self.state


class Draft(Ledger):
    """Answers before it stores."""

    type_name = "Draft"
    save_every = 0.2


class Alarm(Ledger):
    """Sets a reminder for each call, which appends the call's id again, after a `!`."""

    type_name = "Alarm"

    async def append(self, call: str, takes: int) -> str:
        self.remind("_ring", after=random.uniform(0, 2), args=(call,), name=call)
        return await super().append(call, takes)

    async def _ring(self, call: str) -> None:
        self.state = [*self.state, f"!{call}"]


class ActorLoad(Load):
    """Calls that append their ids to an actor's state. One in a hundred has a long turn."""

    def __init__(
        self, node: Any, record: Record, who: str, actors: int, long_turn: int, timeout_ms: int, types: List[Type[Ledger]]
    ) -> None:
        super().__init__(node, record, who, actors)
        self._long_turn, self._timeout_ms, self._types = long_turn, timeout_ms, types

    def _pick_actor(self) -> int:
        if Draft not in self._types:
            return super()._pick_actor()
        return (now() // WINDOW_STEP + random.randrange(WINDOW)) % self._actors

    async def _make(self, actor: str, call: str) -> None:
        takes = self._long_turn if random.randrange(100) == 0 else random.randint(0, 3)
        actor_type = self._types[int(actor[1:]) % len(self._types)]
        ledger = self._node.actor(actor_type, actor, timeout=self._timeout_ms / 1000)
        await self._send(call, "call", self._timeout_ms, len(call), functools.partial(ledger.append, call, takes))


async def main(types: List[Type[Ledger]], storage: str, actors: str, long_turn: str, timeout_ms: str, *words: str) -> None:
    role, silo_id, life, url, cluster, host, ledger, rate = words
    record = Record(ledger)
    served = [functools.partial(actor_type, record, f"{silo_id} {life}") for actor_type in dict.fromkeys(types)]
    serves: Dict[str, Any] = {"actors": served}
    if storage != "none":
        serves["storage"] = storage
    node = await start(role, silo_id, url, cluster, host, **serves)
    load = ActorLoad(node, record, f"{silo_id}:{life}", int(actors), int(long_turn), int(timeout_ms), types)
    await follow_commands(node, load, rate)


log_to_stderr()
if sys.argv[1] == ALL_TYPES:
    asyncio.run(main([Ledger, Ledger, Draft, Alarm], *sys.argv[2:]))
else:
    asyncio.run(main([Ledger], *sys.argv[1:]))
