"""Tasks that move a coin from one cart to another, for `test_transfers_through_kills.py`."""

import asyncio
import time

import quark

RETRY = quark.Retry(attempts=100, pauses=(0.05, 0.5))
#: The seconds between an effect and the next step, in which most kills come.
PAUSE = 0.02


class Withdrawn(quark.ActorError): ...


def take(source: str) -> quark.Step[int]:
    cart = quark.ref("Cart", source)
    return quark.step("take", cart.take, "coin").undo(cart.add, "coin", 1)


def give(target: str, is_withdrawn: bool) -> quark.Step[int]:
    if is_withdrawn:
        raise Withdrawn()
    return quark.step("give", quark.ref("Cart", target).add, "coin", 1)


@quark.task(retry=RETRY)
async def transfer_coin(source: str, target: str, is_withdrawn: bool) -> None:
    await take(source)
    await asyncio.sleep(PAUSE)
    await give(target, is_withdrawn)


@quark.task(retry=RETRY)
def transfer_coin_blocking(source: str, target: str, is_withdrawn: bool) -> None:
    take(source).blocking()
    time.sleep(PAUSE)
    give(target, is_withdrawn).blocking()
