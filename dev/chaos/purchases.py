"""Purchases, for a run with jobs: sagas with undos, a child and a limit, which their client cancels at random.

`src/orders.rs` describes the lines of the ledger.
"""

import asyncio
import contextlib
import random
from typing import Any, List, Optional, Tuple

import quark
from silo import Record, now

ITEMS = [f"i{number}" for number in range(8)]
CUSTOMERS = [f"c{number}" for number in range(16)]
# As in `src/bank.rs`.
TIMEOUT = 120
RATE, PER = 4, 5
CHECKS = quark.Limit("checks", at_once=5, rate=RATE, per=PER)


class Wish:
    """The id of a purchase decides everything about it, except how far it has come when it is cancelled."""

    def __init__(self, purchase: str) -> None:
        dice = random.Random(f"purchase {purchase}")
        self.item, self.count = dice.choice(ITEMS), dice.randint(1, 5)
        self.customer, self.price = dice.choice(CUSTOMERS), dice.randint(1, 40)
        self.slow, self.packing = dice.choice([0.05, 1, 3]), dice.choice([dice.uniform(0, 0.02), 0.3, 12])
        self.is_refused = dice.random() < 0.2
        self.cancelled_after: Optional[float] = dice.choice([None, None, dice.uniform(0, 0.2), dice.uniform(0, 5), dice.uniform(0, 20)])

    def effects(self, outcome: str, found: List[str]) -> List[str]:
        """Returns all that the purchase must have done. Without success, that is the undo of whatever it has done, once."""
        stock, money = f"{self.item} {self.count}", f"{self.customer} {self.price}"
        undos = {f"taken {stock}": f"returned {stock}", f"paid {money}": f"refunded {money}", "noted": "struck", "packed": "unpacked"}
        if outcome == "cancelled" and self.cancelled_after is not None:
            return [effect for pair in undos.items() if pair[0] in found for effect in pair] + ["outcome cancelled"]
        return [*undos, *undos.values(), "outcome refused"] if self.is_refused else [*undos, f"outcome done {self.price}"]


class Refused(quark.ActorError):
    pass


class Book(quark.Actor[List[Tuple[str, str]]]):
    async def enter(self, order: str, what: str, amount: int) -> None:
        self.state.append((order, f"{what} {self.id} {amount}"))

    async def effects(self) -> List[Tuple[str, str]]:
        return self.state


class Notes(quark.Actor[List[str]]):
    async def note(self, note: str) -> None:
        self.state.append(note)

    async def effects(self) -> List[Tuple[str, str]]:
        return [(self.id, note) for note in self.state]


class Parcel(Notes):
    @quark.job
    async def pack(self) -> None:
        await quark.step("pack", self.note, "packed").undo(self.note, "unpacked")
        await quark.sleep("drying", Wish(self.id).packing)


class Purchase(Notes):
    def __init__(self, record: Record) -> None:
        self._record = record

    @quark.job
    async def buy(self) -> int:
        wish = Wish(self.id)
        stock, account, parcel = self.silo.actor("Stock", wish.item), self.silo.actor("Account", wish.customer), self.silo.actor(Parcel, self.id)
        await quark.step("reserve", stock.enter, self.id, "taken", wish.count).undo(stock.enter, self.id, "returned", wish.count)
        await quark.step("check", self._check, wish.slow / 2).limit(CHECKS)
        price, _ = await asyncio.gather(
            quark.step("pay", self._pay, wish).undo(account.enter, self.id, "refunded", quark.RESULT),
            quark.step("parcel", parcel.pack).undo(parcel.note, "unpacked"),
        )
        await quark.step("note", self._note_once).undo(self.note, "struck")
        if wish.is_refused:
            raise Refused()
        return price

    async def _note_once(self) -> None:
        await self.note("noted")

    @quark.interleaved
    async def _check(self, seconds: float) -> None:
        self._record.write(f"orders limited {RATE} {PER * 1000} {now()}")
        await asyncio.sleep(seconds)

    @quark.interleaved
    async def _pay(self, wish: Any) -> int:
        """Stands for another service, which takes a key, and answers late."""
        await self.silo.actor("Account", wish.customer, idempotency_key=quark.operation_id()).enter(self.id, "paid", wish.price)
        await asyncio.sleep(wish.slow)
        return wish.price


async def outcome_of(purchase: str, job: "quark.JobHandle[int]") -> str:
    """Cancels the job as its wish says, and returns what its caller gets."""
    result, delay = asyncio.ensure_future(job.result()), Wish(purchase).cancelled_after
    if delay is not None:
        await asyncio.sleep(delay)
        with contextlib.suppress(quark.QuarkError):
            await job.cancel()
    try:
        return f"done {await result}"
    except Refused:
        return "refused"
    except quark.JobCancelled:
        return "cancelled"
    except quark.QuarkError as error:
        return error.name
