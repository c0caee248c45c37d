"""Customers who transfer money and order tea until Ctrl-C, and then an audit: python customers.py"""

import asyncio
import collections
import contextlib
import itertools
import random
import signal
import sys
import uuid
from typing import List

import quark
from bank import Account, InsufficientFunds, Order, Stock, client

MONEY, TEA, PRICE = 10_000, 1_000, 10


async def shop(bank: quark.Client, customer: str, others: List[str], tea: str, orders: List[str], stop: asyncio.Event) -> None:
    """No call fails if a silo is killed, because Quark repeats those with ``retry=True``."""
    account = bank.actor(Account, customer, retry=True)
    for number in itertools.count():
        if stop.is_set():
            return
        with contextlib.suppress(InsufficientFunds):
            await account.transfer(random.choice(others), random.randint(1, 500))
        await bank.actor(Order, f"{customer}-{number}", retry=True).place(customer, tea, random.randint(1, 3))
        orders.append(f"{customer}-{number}")
        if len(orders) % 20 == 0:
            print(len(orders), "orders", flush=True)
        await asyncio.sleep(0.1)


async def main() -> int:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, stop.set)
    run = uuid.uuid4().hex[:6]
    customers, tea = [f"customer-{run}-{number}" for number in range(5)], f"tea-{run}"
    orders: List[str] = []
    async with client() as bank:

        async def balances(*names: str) -> int:
            return sum(await asyncio.gather(*(bank.actor(Account, name, retry=True).balance() for name in names)))

        earlier = await balances("shop")
        await bank.actor(Stock, tea, retry=True).supply(TEA, PRICE)
        for customer in customers:
            await bank.actor(Account, customer, retry=True).deposit(MONEY // len(customers))
        await asyncio.gather(*(shop(bank, customer, customers, tea, orders, stop) for customer in customers))

        for _ in range(100):  # Money and orders may still be under way.
            statuses = collections.Counter([await bank.actor(Order, order, retry=True).status() for order in orders])
            kept, earned = await balances(*customers), await balances("shop") - earlier
            sold = TEA - await bank.actor(Stock, tea, retry=True).left()
            is_right = not statuses["placed"] and kept + earned == MONEY and earned == sold * PRICE
            if is_right:
                break
            await asyncio.sleep(0.3)
    print("orders:", ", ".join(f"{count} {status}" for status, count in statuses.most_common()))
    print(f"customers have {kept}, and the shop has {earned} for {sold} teas: {kept + earned} of {MONEY}")
    return 0 if is_right else 1


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
