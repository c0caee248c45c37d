"""Installs devices that do not report yet: python install.py COUNT"""

import asyncio
import sys

from devices import Device, client


async def main(count: int) -> None:
    numbers = iter(range(1, count + 1))
    async with client() as fleet:

        async def install() -> None:
            for number in numbers:
                await fleet.actor(Device, f"pump-{number}", retry=True).install()

        await asyncio.gather(*(install() for _ in range(100)))
    print(count, "devices installed")


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1])))
