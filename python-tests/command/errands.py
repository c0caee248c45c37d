"""The program of the tests of `quark run --until-empty`."""

import asyncio
import os
import time

import quark
from quark._command.run.life import Life

SLOWLY = quark.Limit("slowly", rate=1, per=4)


def note(text):
    with open("ledger", "a") as file:
        print(text, file=file)


if os.environ.get("ERRANDS_LOOKS"):
    is_empty = Life._is_empty

    async def noted_look(life):
        while not os.path.exists("look"):
            await asyncio.sleep(0.01)
        note(f"empty: {(answer := await is_empty(life))}")
        return answer

    Life._is_empty = noted_look


@quark.task(name="errand_double")
def double(number: int) -> int:
    return 2 * number


@quark.task(name="errand_big", queue="big")
def big() -> None: ...


@quark.task(name="errand_total")
async def total(count: int) -> int:
    return sum(await asyncio.gather(*(quark.step(f"part {number}", double, number) for number in range(count))))


@quark.task(name="errand_approved")
async def approved() -> bool:
    return await quark.until("approved")


@quark.task(name="errand_fails", retry=quark.Retry(pauses=(3600, 3600)))
def fails() -> None:
    raise ConnectionError("the server is down")


@quark.task(name="errand_limited")
async def limited() -> None:
    await quark.step("work", lambda: None).limit(SLOWLY)


@quark.task(name="errand_at_gate")
def at_gate() -> None:
    note("at the gate")
    while not os.path.exists("gate"):
        time.sleep(0.01)


@quark.task(name="errand_write")
def write(text: str) -> None:
    note(text)


@quark.task(name="errand_wind_up")
async def wind_up() -> None:
    await quark.enqueue(quark.ref(Carillon, "1").tick, 3)


class Carillon(quark.Actor):
    """Its messages, and then its job, each outlast the looks of a worker that has no tasks to run."""

    async def tick(self, left: int) -> None:
        await asyncio.sleep(1)
        self.enqueue(self.tick, left - 1) if left else self.enqueue(self.ring)

    @quark.job
    async def ring(self) -> None:
        await asyncio.sleep(4)
        await quark.step("ring", note, "rung")
