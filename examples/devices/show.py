"""Shows the fleet as it is stored, without starting a device: python show.py"""

import asyncio

import quark
from devices import Device, client


async def main() -> None:
    async with client() as fleet:
        async for name, condition in fleet.states(Device):
            line = f"{name:<10} {fleet.owner('Device', name)}  limit {condition.configuration.limit:g} °C"
            if condition.reported is not None:
                age = (quark.now() - condition.reported).total_seconds()
                alarm = "SILENT" if condition.is_silent else "HOT" if condition.is_hot else "ok"
                line += f"  {condition.temperature:5.1f} °C {age:4.0f} s ago  {alarm}"
            print(line)


if __name__ == "__main__":
    asyncio.run(main())
