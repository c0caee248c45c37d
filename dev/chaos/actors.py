"""The Python program of a run with actors: like `silo.py`, but each call appends its id to the state of an actor.

It is started as `actors.py STORAGE ACTORS LONG_TURN TIMEOUT silo|client …`, like the program in `src/actors.rs`.
"""

import asyncio
import functools
import random
import sys
from typing import Any, List

import quark
from silo import Load, Record, follow_commands, log_to_stderr, now, start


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


class ActorLoad(Load):
    """Calls that append their ids to an actor's state. One in a hundred has a long turn."""

    def __init__(self, node: Any, record: Record, who: str, actors: int, long_turn: int, timeout_ms: int) -> None:
        super().__init__(node, record, who, actors)
        self._long_turn, self._timeout_ms = long_turn, timeout_ms

    async def _make(self, actor: str, call: str) -> None:
        takes = self._long_turn if random.randrange(100) == 0 else random.randint(0, 3)
        ledger = self._node.actor(Ledger, actor, timeout=self._timeout_ms / 1000)
        await self._send(call, "call", self._timeout_ms, len(call), functools.partial(ledger.append, call, takes))


async def main(storage: str, actors: str, long_turn: str, timeout_ms: str, *words: str) -> None:
    role, silo_id, life, url, cluster, host, ledger, rate = words
    record = Record(ledger)
    serves = {"actors": [functools.partial(Ledger, record, f"{silo_id} {life}")]}
    if storage != "none":
        serves["storage"] = storage
    node = await start(role, silo_id, url, cluster, host, **serves)
    load = ActorLoad(node, record, f"{silo_id}:{life}", int(actors), int(long_turn), int(timeout_ms))
    await follow_commands(node, load, rate)


log_to_stderr()
asyncio.run(main(*sys.argv[1:]))
