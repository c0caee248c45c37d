"""A silo with an actor for each device: python devices.py NUMBER"""

import asyncio
import dataclasses
import os
import signal
import statistics
import sys
from datetime import datetime
from typing import List, Optional

import quark
from topic import Subscriber, Topic

#: The gossip port of each process. Each contacts the others, so any of them may restart.
PORTS = os.environ.get("FLEET_PORTS", "7951 7952 7953").split()
SEEDS = "&".join(f"seed=127.0.0.1:{port}" for port in PORTS)
STORAGE = os.environ.get("QUARK_STORAGE", "sqlite:devices.db")
#: Seconds without a report until a device counts as silent.
PATIENCE = float(os.environ.get("FLEET_PATIENCE", 10))


@dataclasses.dataclass
class Configuration:
    #: The temperature above which a device is hot.
    limit: float = 80.0


@dataclasses.dataclass
class Condition:
    is_installed: bool = False
    configuration: Configuration = dataclasses.field(default_factory=Configuration)
    temperature: float = 0.0
    reported: Optional[datetime] = None
    is_hot: bool = False
    is_silent: bool = False


class Device(quark.Actor[Condition]):
    configurations = quark.Log[Configuration]()

    def __init__(self) -> None:
        self.recent: List[float] = []  # In memory only.

    async def install(self) -> None:
        if not self.state.is_installed:
            self.state.is_installed = True
            self.enqueue(self.silo.actor(Topic, "configuration").subscribe, Subscriber("Device", self.id, "configure"))

    async def configure(self, configuration: Configuration) -> None:
        self.state.configuration = configuration
        self.configurations.append(configuration)

    async def report(self, temperature: float) -> None:
        """Returns when the report is stored."""
        await self.install()
        self.state.temperature, self.state.reported, self.state.is_silent = temperature, quark.now(), False
        if not self.recent:
            self.set_timer("_judge", every=1)
        self.recent.append(temperature)
        self.remind("_miss", after=PATIENCE)  # Replaces the earlier reminder.

    async def _judge(self) -> None:
        """Averages the last second's readings, because single readings may be wrong."""
        if self.recent:
            self.state.is_hot = statistics.fmean(self.recent) > self.state.configuration.limit
            self.recent.clear()
        self.cancel_timer("_judge")  # A device that does not report costs no time.

    async def _miss(self) -> None:
        self.state.is_silent = True
        print(f"ALARM: no report from {self.id} for {PATIENCE:g} s", flush=True)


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
        actors=[Device, Topic],
        min_silos=2,
    )
    async with silo:
        print(silo.silo_id, "runs", flush=True)
        await stop.wait()


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1])))
