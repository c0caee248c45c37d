"""xoscar: actors in the main process of a pool, a future for each request."""

import itertools

import xoscar
from meter import Load, measure, until_dismissed

#: Fixed, because the server does not know how many actors its caller will need.
ACTORS = 1000


class Echo(xoscar.Actor):
    def echo(self, text: str) -> str:
        return text


async def serve(_: str, __: str) -> None:
    pool = await xoscar.create_actor_pool("127.0.0.1", n_process=0)
    for number in range(ACTORS):
        await xoscar.create_actor(Echo, uid=str(number), address=pool.external_address)
    print("ready", pool.external_address, flush=True)
    await until_dismissed()
    await pool.stop()


async def call(_: str, load: Load) -> None:
    text = "7" * load.payload
    names = (str(number) for number in range(min(load.actors, ACTORS)))
    actors = itertools.cycle([await xoscar.actor_ref(address=load.address, uid=name) for name in names])

    async def one() -> None:
        assert await next(actors).echo(text) == text

    await measure(load, one, load.depth)
