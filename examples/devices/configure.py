"""Sends a new configuration to all devices, and waits until they have it: python configure.py LIMIT"""

import asyncio
import dataclasses
import sys
import time

from devices import Configuration, Device, client
from topic import Topic


async def main(configuration: Configuration) -> None:
    async with client() as fleet:
        began = time.monotonic()
        await fleet.actor(Topic, "configuration", retry=True).publish(dataclasses.asdict(configuration))
        # The event is stored, and arrives even if this program ends here.
        while True:
            await asyncio.sleep(1)
            have_it = [condition.configuration == configuration async for _, condition in fleet.states(Device)]
            print(f"{sum(have_it)} of {len(have_it)} devices after {time.monotonic() - began:.0f} s", flush=True)
            if all(have_it):
                return


if __name__ == "__main__":
    asyncio.run(main(Configuration(float(sys.argv[1]))))
