"""The Python program of the bank. It is started as `bank.py STORAGE PADDING silo|client …`, like the program in `src/bank.rs`."""

import asyncio
import contextlib
import functools
import random
import sys
from dataclasses import dataclass, field
from typing import Iterator, List, Tuple, Type

import quark
from silo import Load, Record, follow_commands, log_to_stderr, now, start

# As in `src/bank.rs` and `src/load.rs`.
ACCOUNTS = 400
TIMEOUT = 120
WINDOW = 40
WINDOW_STEP = 2000
WAVE = 20
CONFIRMED = 4
CONFIRMATION = 0.5


class InsufficientFunds(quark.ActorError):
    balance: int


@dataclass
class Statement:
    balance: int = 100
    debits: List[str] = field(default_factory=list)
    credits: List[str] = field(default_factory=list)
    padding: str = ""


class Account(quark.Actor[Statement]):
    journal = quark.Log[str]()
    received = quark.Map[str, int]()

    def __init__(self, padding: int, record: Record) -> None:
        self._padding, self._record = padding, record

    @contextlib.contextmanager
    def _running(self, method: str, call: str) -> Iterator[None]:
        began, ending = now(), "cut"
        try:
            yield
            ending = "done"
        except InsufficientFunds:
            ending = "done"
            raise
        finally:
            self._record.write(f"bank ran {method} {call} {began} {now()} {ending}")

    def _pad(self) -> None:
        self.state.padding = self.state.padding or self.id * (self._padding // len(self.id))

    async def transfer(self, call: str, payee: str, amount: int) -> int:
        with self._running("transfer", call):
            if amount > self.state.balance:
                raise InsufficientFunds(self.state.balance)
            self.state.balance -= amount
            self._pad()
            self.state.debits.append(f"{call} {payee} {amount}")
            await self.journal.last(1)
            self.journal.append(f"debit {self.state.debits[-1]}")
            number = len(self.state.debits)
            self.enqueue(self.silo.actor(type_of(payee), payee).deposit, call, number, amount)
            return number

    async def deposit(self, call: str, number: int, amount: int) -> None:
        with self._running("deposit", call):
            self.state.balance += amount
            self._pad()
            self.state.credits.append(f"{call} {number} {amount}")
            self.journal.append(f"credit {self.state.credits[-1]}")
            payer = call.split(":")[-2]
            self.received[payer] = await self.received.get(payer, 0) + amount
            if number % CONFIRMED == 0:
                self.enqueue(self.confirm, call)

    @quark.job
    async def confirm(self, call: str) -> None:
        with self._running("confirm", call):
            await asyncio.sleep(CONFIRMATION)

    async def statement(self) -> Tuple[Statement, Tuple[List[str], List[Tuple[str, int]]]]:
        return self.state, (await self.journal.read(0, 10_000), await self.received.items())


TYPES = [type(name, (Account,), {}) for name in ("Checking", "Savings", "Business", "Trust")]


def type_of(account: str) -> Type[Account]:
    return TYPES[int(account[1:]) % len(TYPES)]


class Transfers(Load):
    def _pick_actor(self) -> int:
        return (now() // WINDOW_STEP + random.randrange(WINDOW)) % ACCOUNTS

    async def _make(self, actor: str, call: str) -> None:
        payer, number = int(actor[1:]), int(call.rsplit(":", 1)[1])
        payee = f"a{(payer + 1 + (payer + number // 3) % 2) % ACCOUNTS}"
        key = {"retry": True} if number % 2 else {"idempotency_key": call}

        async def transfer() -> str:
            account = self._node.actor(type_of(actor), actor, timeout=TIMEOUT, **key)
            try:
                return str(await account.transfer(call, payee, 1 + (37 * number + 11 * payer) % 40))
            except InsufficientFunds:
                return "refused"

        await self._send(call, "call", TIMEOUT * 1000, 0, transfer)
        if number % 4 == 0:
            await self._finish(call, transfer)


class Waves(Transfers):
    def _burst(self) -> List[int]:
        first = now() // WINDOW_STEP
        return [place % ACCOUNTS for place in range(first, first + WAVE)]


async def main(storage: str, padding: str, role: str, silo_id: str, life: str, url: str, cluster: str, host: str, ledger: str, rate: str) -> None:
    record = Record(ledger)
    actors = [functools.partial(kind, int(padding), record) for kind in TYPES]
    node = await start(role, silo_id, url, cluster, host, actors=actors, storage=storage)
    load = Waves if int(padding) else Transfers
    await follow_commands(node, load(node, record, f"{silo_id}:{life}"), rate)


log_to_stderr()
asyncio.run(main(*sys.argv[1:]))
