"""The Python silo of the demo. It runs the same actors as the Rust silo.

`silo.py ID URL CLUSTER` prints `ready ENDPOINT -` and leaves when its standard input is closed.
"""

import asyncio
import dataclasses
import sys
import time

import quark


@dataclasses.dataclass
class Tally:
    """The state of a counter."""

    #: The creation time of this state. Distinguishes it from earlier, lost states of the same counter.
    since: int = 0
    count: int = 0


@dataclasses.dataclass
class Counted:
    """The reply of a counter."""

    silo: str
    since: int
    count: int


class Counter(quark.Actor[Tally]):
    async def increment(self) -> Counted:
        count = self.state.count
        await asyncio.sleep(0)  # If turns overlapped, another one would now read the same count.
        self.state = Tally(self.state.since or time.time_ns(), count + 1)
        return Counted(self.silo.silo_id, self.state.since, self.state.count)


async def main(silo_id: str, url: str, cluster: str) -> None:
    async with quark.Silo(silo_id, membership=url, cluster=cluster, actors=[Counter]) as silo:
        print("ready", silo.endpoint, "-", flush=True)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
