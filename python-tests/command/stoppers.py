"""The program of the tests of stops and crashes."""

import asyncio
import os
import subprocess
import time

import quark
from chores import note, noted


def wait_for(line: str) -> None:
    while line not in noted():
        time.sleep(0.02)


def work(kind: str) -> None:
    note(f"begins {kind}")
    wait_for("go on")
    note(f"ends {kind}")


class Shelf(quark.Actor[int]):
    async def add(self, amount: int) -> int:
        self.state += amount
        return self.state

    @quark.job
    async def restock(self) -> None:
        await quark.step("order", work, "actor")
        await quark.step("next", note, "next step")


@quark.task
async def restock_tea() -> None:
    await quark.step("restock", quark.ref(Shelf, "tea").restock)


@quark.task
def on_a_thread() -> None:
    work("def")


@quark.task
async def on_the_loop() -> None:
    note("begins async")
    while "go on" not in noted():
        await asyncio.sleep(0.02)
    note("ends async")


@quark.task(grace=600)
async def in_steps() -> None:
    await quark.step("send", work, "step")
    await quark.step("next", note, "next step")


@quark.task(grace=600)
def reorder() -> int:
    work("order")
    return quark.ref(Shelf, "tea").add(5)


@quark.task
def long_export() -> None:
    subprocess.run(["sh", "-c", 'sleep 600 & echo "pid $!" >> ledger; wait'], check=True)


@quark.task
def poison() -> None:
    note("poison")
    os._exit(1)


def render(name: str) -> None:
    note(f"begins {name}")
    time.sleep(0.5)
    if name == "poison":
        os._exit(1)
    time.sleep(2)


@quark.task
async def under_a_limit(name: str) -> None:
    await quark.step("render", render, name).limit(quark.Limit("renderer", at_once=4))


@quark.task
def bad_upload(number: int) -> None:
    if f"crashed {number}" not in noted():
        note(f"crashed {number}")
        os._exit(1)


@quark.task
def pay_back() -> None:
    note("refunded")


@quark.task
async def charge_and_die() -> None:
    def charge() -> None:
        note("charged")
        os._exit(1)

    await quark.step("charge", charge).undo(pay_back)
