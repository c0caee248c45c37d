"""Tasks that fail for good in each way. Their worker writes its errors, as Sentry gets them, to the ledger."""

import asyncio
import json
import logging
import os
import signal
import time

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

import quark
from chores import ONCE, QUICK, note


class Ledger(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            note(f"event {json.dumps(event.get('extra', {}))}")


if os.environ.get("FAILING_SENTRY"):
    sentry_sdk.init(
        transport=Ledger(), default_integrations=False, integrations=[LoggingIntegration(event_level=logging.ERROR)]
    )


def fill_disk() -> None:
    raise OSError("the disk is full")


@quark.task
def alarm(job: str, error: str) -> None:
    note(f"alarm {job}")


@quark.task(retry=QUICK, on_failure=alarm)
def plainly() -> None:
    fill_disk()


@quark.task(retry=QUICK, on_failure=alarm)
def in_step() -> None:
    quark.step("write", fill_disk).blocking()


@quark.task(retry=ONCE, on_failure=alarm)
def in_doubt() -> None:
    quark.step("write", fill_disk).undo(alarm, "nobody", "").blocking()


@quark.task(retry=quark.Retry(attempts=5, never=OSError), on_failure=alarm)
def finally_() -> None:
    fill_disk()


@quark.task(retry=quark.Retry(give_up_after=0.1, pauses=(0.05, 0.05)), on_failure=alarm)
def for_too_long() -> None:
    fill_disk()


@quark.task(retry=QUICK, on_failure=alarm)
async def by_cancelled_future() -> None:
    """Nobody has cancelled the job itself."""

    async def fill_disk() -> None:
        (write := asyncio.Future()).cancel()
        await write

    await fill_disk()


@quark.task(retry=QUICK)
def grandchild() -> None:
    fill_disk()


@quark.task
def failing_child() -> None:
    quark.step("grandchild", grandchild).blocking()


@quark.task(on_failure=alarm)
async def in_child() -> None:
    await quark.step("child", failing_child)


@quark.task(timeout=0.1, on_failure=alarm)
async def late() -> None:
    await quark.sleep("long", 3600)


@quark.task(retry=ONCE, on_failure=alarm)
def by_death() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


@quark.task(retry=ONCE)
def at_length() -> None:
    quark.step("parse", parse).blocking()


def parse() -> None:
    raise ValueError("x" * 3_000_000)


@quark.task(retry=QUICK)
def after_kill() -> None:
    note(f"attempt {(attempt := quark.current_job().attempt)}")
    time.sleep(3600 if attempt == 1 else 0)
    fill_disk()


WITH_TRACEBACK = [plainly, in_step, in_doubt, finally_, for_too_long, in_child, by_cancelled_future]
