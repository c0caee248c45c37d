"""The program of the tests of interruptions."""

import asyncio
import os
import signal
import time

import quark
from chores import note, noted


@quark.task
def mourn(id: str, error: str) -> None:
    note(f"mourned {id}")


@quark.task(if_interrupted="fail", on_failure=mourn)
def send_once(number: int, seconds: float) -> None:
    note(f"began {number}")
    time.sleep(seconds)
    note(f"sent {number}")


@quark.task(if_interrupted="fail")
def charge_once() -> None:
    def charge():
        note("charging")
        if not quark.current_job().was_interrupted:
            os.kill(os.getpid(), signal.SIGKILL)

    quark.step("charge", charge).undo(mourn, "charge", "").blocking()


@quark.task(if_interrupted="fail")
async def mail_in_haste() -> None:
    async def send() -> None:
        note("sending")
        await asyncio.sleep(3600)

    await quark.step("send", send).timeout(0.2)


@quark.task(grace=60, retry=quark.Retry(attempts=1))
def mail_export() -> list:
    """Ends its clean-up when the test lets it."""
    job = quark.current_job()
    if not job.was_interrupted:
        note("exporting")
        try:
            while True:
                if quark.current_request().is_abandoned:
                    raise asyncio.CancelledError
                time.sleep(0.01)
        finally:
            note("cleaning up")
            while "go on" not in noted():
                time.sleep(0.01)
            note("cleaned up")
    return [job.id, job.attempt]


@quark.task
def render() -> None:
    note(f"rendering {os.getpid()}")
    while not quark.current_request().is_abandoned:
        time.sleep(0.05)
    note(f"told {os.getpid()}")


@quark.task(if_interrupted="fail")
def connect() -> None:
    """Fails when the test lets it."""
    try:
        note("connecting")
        while "go on" not in noted():
            time.sleep(0.01)
        raise ConnectionError("the server is busy")
    finally:
        note("disconnected")


def hold_lock(name: str) -> None:
    """Never asks whether it should stop, and returns as if it had finished."""
    if not quark.current_job().was_interrupted:
        try:
            note(f"locked {name}")
            while True:
                time.sleep(0.01)
        except asyncio.CancelledError:
            time.sleep(0.05)  # A second exception would end this.
            note(f"unlocked {name}")


rebuild = quark.task(name="rebuild", grace=0.2, retry=quark.Retry(attempts=1))(hold_lock)
rebuild_without_grace = quark.task(name="rebuild_without_grace")(hold_lock)


@quark.task(grace=0.2, retry=quark.Retry(attempts=1))
def rebuild_in_race(name: str) -> None:
    quark.race("first", quark.step("rebuild", hold_lock, name), quark.until("stop")).blocking()


@quark.task(grace=0.2, retry=quark.Retry(attempts=1))
async def rebuild_in_step(name: str) -> None:
    await quark.step("rebuild", hold_lock, name)


@quark.task(grace=0.2, retry=quark.Retry(attempts=1))
def rebuild_after_asking(name: str) -> None:
    if not quark.current_job().was_interrupted:
        note(f"locked {name}")
        while not quark.current_request().is_abandoned:
            time.sleep(0.01)
        hold_lock(name)
