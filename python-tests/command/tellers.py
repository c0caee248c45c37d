"""Tasks that use actors, for `test_tasks_with_actors.py`. Each is written with and without `async`."""

import asyncio
import contextvars
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Optional

import quark

ONCE = quark.Retry(attempts=1)


class Overdrawn(quark.ActorError):
    missing: int


class Wallet(quark.Actor[int]):
    bookings = quark.Log[int]()

    def add(self, cents: int) -> int:
        self.state += cents
        self.bookings.append(cents)
        return self.state

    def take(self, cents: int) -> int:
        if cents > self.state:
            raise Overdrawn(missing=cents - self.state)
        return self.add(-cents)

    def balance(self) -> int:
        return self.state

    def coins(self) -> Iterator[int]:
        yield from range(self.state)

    def order_bonus(self, cents: int) -> None:
        self.enqueue(pay_in, self.id, cents)

    def pass_on(self, other: str) -> None:
        self.enqueue(quark.ref(Wallet, other).add, quark.ref(Wallet, f"{other}'s bank").add(1))

    @quark.job
    def earn(self, cents: int) -> int:
        return quark.step("earn", self.add, cents).blocking()

    @quark.job
    def earn_through_task(self, cents: int) -> int:
        return quark.step("child", pay_in, self.id, cents).blocking()


FEES = quark.ref(Wallet, "fees")


@quark.task(retry=ONCE)
def pay_in(name: str, cents: int) -> int:
    return quark.step("add", quark.ref(Wallet, name).add, cents).blocking()


@quark.task(retry=ONCE)
def balance_of(name: str) -> int:
    return quark.ref(Wallet, name).balance()


@quark.task(retry=ONCE)
def pay_fee(cents: int) -> int:
    before = quark.step("before", FEES.balance).blocking()
    return quark.step("add", FEES.add, cents).blocking() - before


@quark.task(retry=ONCE)
async def remit(source: str, target: str, cents: int, fee: int) -> Optional[int]:
    payer = quark.ref(Wallet, source)
    await quark.step("take", payer.take, cents).undo(payer.add, cents)
    await quark.sleep("pause", 0)
    await quark.step("fee", payer.take, fee)
    return await quark.step("give", quark.ref("Wallet", target).add, cents)


@quark.task(retry=ONCE)
def remit_blocking(source: str, target: str, cents: int, fee: int) -> Optional[int]:
    payer = quark.ref(Wallet, source)
    quark.step("take", payer.take, cents).undo(payer.add, cents).blocking()
    quark.sleep("pause", 0).blocking()
    quark.step("fee", payer.take, fee).blocking()
    return quark.step("give", quark.ref("Wallet", target).add, cents).blocking()


@quark.task(retry=ONCE)
async def use_wallet(name: str) -> list[Any]:
    wallet = quark.ref(Wallet, name)
    seen: list[Any] = [await wallet.add(1), await quark.ref("Wallet", name).add(1)]
    seen += [await quark.ref(Wallet, name, idempotency_key="once").add(1) for _ in range(2)]
    seen.append(await asyncio.to_thread(wallet.balance))
    seen.append([coin async for coin in wallet.coins()])
    async with wallet.bookings.follow(start=2) as entries:
        seen.append(await entries.__anext__())
    await quark.start(quark.ref(Wallet, name, priority=1).earn, 10)
    seen.append(await quark.ref(Wallet, name, priority=1).earn(10))
    await quark.enqueue(wallet.add, 100)
    return seen


@quark.task(retry=ONCE)
def use_wallet_blocking(name: str) -> list[Any]:
    async def balance() -> int:
        return await wallet.balance()

    wallet = quark.ref(Wallet, name)
    seen: list[Any] = [wallet.add(1), quark.ref("Wallet", name).add(1)]
    seen += [quark.ref(Wallet, name, idempotency_key="once").add(1) for _ in range(2)]
    seen.append(asyncio.run(balance()))
    seen.append(list(wallet.coins()))
    with wallet.bookings.follow(start=2) as entries:
        seen.append(next(entries))
    quark.start(quark.ref(Wallet, name, priority=1).earn, 10)
    seen.append(quark.ref(Wallet, name, priority=1).earn(10))
    quark.enqueue(wallet.add, 100)
    return seen


@quark.task(retry=ONCE)
def call_wallet(name: str, method: str, argument: Any) -> Any:
    return quark.step("call", getattr(quark.ref(Wallet, name), method), argument).blocking()


@quark.task(retry=ONCE)
def misuse_wallet(mistake: str) -> None:
    wallet = quark.ref(Wallet, "ann")
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(contextvars.copy_context().run, wallet.balance).result() == 0
        mistakes = {
            "type": lambda: quark.ref("Walet", "ann").balance(),
            "method": lambda: wallet.balanse(),
            "method by name": lambda: quark.step("read", quark.ref("Wallet", "ann").balanse).blocking(),
            "cluster": lambda: quark.ref(Wallet, "ann", cluster="other").balance(),
            "cluster of a step": lambda: quark.step("read", quark.ref(Wallet, "ann", cluster="other").balance),
            "cluster of a message": lambda: quark.enqueue(quark.ref(Wallet, "ann", cluster="other").add, 1),
            "thread": lambda: thread.submit(contextvars.Context().run, wallet.balance).result(),
        }
        mistakes[mistake]()
