"""The worker of test_deploys_by_signals.py in Python. Each task and step begins with a line in the ledger."""

import time

import quark


def perform(tag: str, ms: int) -> None:
    with open("ledger", "a") as ledger:
        ledger.write(f"{tag}\n")
    time.sleep(ms / 1000)


@quark.task
def deployed_plain(number: int, ms: int) -> None:
    perform(str(number), ms)


@quark.task
def deployed_in_steps(number: int, ms: int) -> None:
    for name in "abc":
        quark.step(name, perform, f"{number}{name}", ms).blocking()
