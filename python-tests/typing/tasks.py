"""A user's program with tasks, checked by `mypy --strict` and pyright.

Each `type: ignore` is on a line that must be a type error. Both checkers report one that suppresses nothing.
"""

# pyright: reportUnnecessaryTypeIgnoreComment=true

from typing import Optional

from typing_extensions import assert_type

import quark
import quark.django


@quark.task
def count(text: str, *, twice: bool = False) -> int:
    return len(text) * (1 + twice)


@quark.task(queue="billing", retry=quark.Retry(attempts=20))
async def charge(amount: int) -> str:
    return str(amount)


@quark.external_task
def render(scene: bytes, width: int = 640) -> bytes:
    raise NotImplementedError


@quark.external_task(name="measure")
def size(scene: bytes) -> int:
    raise NotImplementedError


async def external() -> None:
    assert_type(render.start(b"").result(), bytes)
    assert_type(await quark.step("size", size, b""), int)
    render.start("scene")  # type: ignore


@quark.cron("0 3 * * *")
@quark.task
@quark.django.atomic
def nightly() -> None: ...


@quark.task
async def buy(order: int) -> None:
    assert_type(await quark.step("count", count, "tea"), int)
    assert_type(await quark.step("charge", charge.using(priority=1), order).undo(count, quark.RESULT), str)
    assert_type(await quark.until("approved", timeout=60).returns(bool), Optional[bool])
    await quark.step("wrong", charge, "5")  # type: ignore


def blocking() -> None:
    assert_type(count("tea"), int)
    assert_type(count.start("tea", twice=True).result(), int)
    assert_type(charge.using(id=7, delay=5, if_exists="replace").start(5).result(), str)
    assert_type(charge.job("charge:7:0"), quark.BlockingJobHandle[str])
    assert_type(buy.using(id=7).signal("approved"), bool)
    assert_type(list(count.start("tea").follow()), list[quark.JobInfo])
    assert_type(nightly.start().result(), None)
    quark.Silo(membership="memory://shop", tasks=[count, charge, buy, nightly])
    assert_type(quark.start_many(charge.prepare(order) for order in (1, 2))[0].result(), str)
    count.using(id=7).prepare("tea").schedule(cron="0 8 * * *")
    count.prepare(5)  # type: ignore
    count.start(5)  # type: ignore
    charge.start()  # type: ignore
    charge.using(if_exists="drop")  # type: ignore


async def on_loop() -> None:
    assert_type(await charge(5), str)
    assert_type(await (await count.astart("tea")).result(), int)
    assert_type(await (await charge.astart(5)).result(), str)
    assert_type([info async for info in (await charge.astart(5)).follow()], list[quark.JobInfo])
    await charge.astart("5")  # type: ignore
