"""A silo with a handler in Python, which starts the one in C and kills it: python greeter.py REDIS_URL PROGRAM"""

import asyncio
import subprocess
import sys

import quark


async def greet(request: quark.Request) -> bytes:
    return f"Python greets {request.actor_id}".encode()


async def main(url: str, program: str) -> None:
    async with quark.Silo("python", membership=url, cluster="greeters", handlers={"Greeter": greet}) as silo:
        with subprocess.Popen([program, url], stdin=subprocess.PIPE) as other:
            async for event in silo.events(since=()):
                if event.silo.silo_id != "c" or event.kind == "updated":
                    continue
                print("c", event.kind, event.silo.status.name)
                for name in ("ann", "eve"):
                    print((await silo.call("Greeter", name, "greet")).decode())
                if event.kind == "left":
                    return
                other.kill()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
