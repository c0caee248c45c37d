"""The tasks of `worker.cpp` that hang, in Python."""

import contextlib
import os
import time

import quark

TWICE = quark.Retry(attempts=2, pauses=(0.01, 0.01))


def wait_at(gate):
    print(f"at {gate}", flush=True)
    while not os.path.exists(gate):
        with contextlib.suppress(BaseException):
            time.sleep(3600)


@quark.task
def pass_gate(gate: str) -> None:
    wait_at(gate)


@quark.task(retry=TWICE, attempt_timeout=0.5, grace=0.2)
def hang(gate: str) -> None:
    wait_at(gate)


@quark.task(retry=TWICE, grace=0.2)
def hang_in_step(gate: str, has_undo: bool) -> None:
    step = quark.step("work", wait_at, gate).timeout(0.3)
    (step.undo(pass_gate, gate) if has_undo else step).blocking()
