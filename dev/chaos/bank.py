"""The Python program of the bank. It is started as `bank.py STORAGE silo|client …`, like the program in `src/bank.rs`."""

import asyncio
import random
import sys
from dataclasses import dataclass, field
from typing import List, Tuple

import quark
from silo import Load, Record, follow_commands, log_to_stderr, now, start

# As in `src/bank.rs` and `src/load.rs`.
ACCOUNTS = 400
TIMEOUT = 120
WINDOW = 40
WINDOW_STEP = 2000


class InsufficientFunds(quark.ActorError):
    balance: int


@dataclass
class Statement:
    balance: int = 100
    debits: List[str] = field(default_factory=list)
    credits: List[str] = field(default_factory=list)


class Account(quark.Actor[Statement]):
    journal = quark.Log[str]()
    received = quark.Map[str, int]()

    async def transfer(self, call: str, payee: str, amount: int) -> int:
        if amount > self.state.balance:
            raise InsufficientFunds(self.state.balance)
        self.state.balance -= amount
        self.state.debits.append(f"{call} {payee} {amount}")
        await self.journal.last(1)
        self.journal.append(f"debit {self.state.debits[-1]}")
        number = len(self.state.debits)
        self.enqueue(self.silo.actor(Account, payee).deposit, call, number, amount)
        return number

    async def deposit(self, call: str, number: int, amount: int) -> None:
        self.state.balance += amount
        self.state.credits.append(f"{call} {number} {amount}")
        self.journal.append(f"credit {self.state.credits[-1]}")
        payer = call.split(":")[-2]
        self.received[payer] = await self.received.get(payer, 0) + amount

    async def statement(self) -> Tuple[Statement, Tuple[List[str], List[Tuple[str, int]]]]:
        return self.state, (await self.journal.read(0, 10_000), await self.received.items())


class Transfers(Load):
    def _pick_actor(self) -> int:
        return (now() // WINDOW_STEP + random.randrange(WINDOW)) % ACCOUNTS

    async def _make(self, actor: str, call: str) -> None:
        payer, number = int(actor[1:]), int(call.rsplit(":", 1)[1])
        payee = f"a{(payer + 1 + (payer + number // 3) % 2) % ACCOUNTS}"
        key = {"retry": True} if number % 2 else {"idempotency_key": call}

        async def transfer() -> str:
            account = self._node.actor(Account, actor, timeout=TIMEOUT, **key)
            try:
                return str(await account.transfer(call, payee, 1 + (37 * number + 11 * payer) % 40))
            except InsufficientFunds:
                return "refused"

        await self._send(call, "call", TIMEOUT * 1000, 0, transfer)
        if number % 4 == 0:
            await self._finish(call, transfer)


async def main(storage: str, role: str, silo_id: str, life: str, url: str, cluster: str, host: str, ledger: str, rate: str) -> None:
    node = await start(role, silo_id, url, cluster, host, actors=[Account], storage=storage)
    await follow_commands(node, Transfers(node, Record(ledger), f"{silo_id}:{life}"), rate)


log_to_stderr()
asyncio.run(main(*sys.argv[1:]))
