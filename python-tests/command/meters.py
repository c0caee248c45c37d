"""A loop that handles signals, and starts itself again after a few."""

import os

import quark

ROUNDS = 25 if os.environ.get("QUARK_TEST_DEEP") else 4


def restart() -> None:
    meter.using(id="ann", if_exists="replace").start()


def note(reading: int) -> None:
    with open("ledger", "a") as ledger:
        ledger.write(f"{reading} {quark.operation_id()}\n")


@quark.task
def meter() -> None:
    for number in range(ROUNDS):
        reading = quark.until(f"reading {number}", signal="reading").blocking()
        quark.step(f"book {number}", note, reading).blocking()
    quark.step("restart", restart).blocking()
