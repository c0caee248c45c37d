"""A silo with an actor for each device: python devices.py NUMBER"""

import asyncio
import dataclasses
import os
import signal
import statistics
import sys
from datetime import datetime
from typing import List, Optional, Set

import quark

#: The gossip port of each process. Each contacts the others, so any of them may restart.
PORTS = os.environ.get("FLEET_PORTS", "7951 7952 7953").split()
SEEDS = "&".join(f"seed=127.0.0.1:{port}" for port in PORTS)
STORAGE = os.environ.get("QUARK_STORAGE", "sqlite:devices.db")
#: Seconds without a report until a device counts as silent.
PATIENCE = float(os.environ.get("FLEET_PATIENCE", 10))
HOT = 80.0


@dataclasses.dataclass
class Condition:
    temperature: float = 0.0
    reported: Optional[datetime] = None
    is_hot: bool = False
    is_silent: bool = False


class Device(quark.Actor[Condition]):
    async def on_activate(self) -> None:
        self.recent: List[float] = []  # In memory only.
        self.set_timer("_judge", every=1)

    async def report(self, temperature: float) -> None:
        """Returns when the report is stored."""
        if self.state.reported is None:
            await self.silo.actor(Fleet, "all").add(self.id)
        self.state.temperature, self.state.reported, self.state.is_silent = temperature, quark.now(), False
        self.recent.append(temperature)
        self.remind("_miss", after=PATIENCE)  # Replaces the earlier reminder.

    async def condition(self) -> Condition:
        return self.state

    async def _judge(self) -> None:
        """Averages the last second's readings, because single readings may be wrong."""
        if self.recent:
            self.state.is_hot = statistics.fmean(self.recent) > HOT
            self.recent.clear()

    async def _miss(self) -> None:
        self.state.is_silent = True
        print(f"ALARM: no report from {self.id} for {PATIENCE:g} s", flush=True)


class Fleet(quark.Actor[Set[str]]):
    """The names of all devices."""

    async def add(self, device: str) -> None:
        self.state.add(device)

    async def devices(self) -> List[str]:
        return sorted(self.state)


def client() -> quark.Client:
    return quark.Client(membership=f"gossip://127.0.0.1:0?{SEEDS}")


async def main(number: int) -> None:
    stop = asyncio.Event()
    for name in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(name, stop.set)
    silo = quark.Silo(
        f"fleet-{number}",
        membership=f"gossip://127.0.0.1:{PORTS[number - 1]}?{SEEDS}",
        storage=STORAGE,
        actors=[Device, Fleet],
        min_silos=2,
    )
    async with silo:
        print(silo.silo_id, "runs", flush=True)
        await stop.wait()


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1])))
