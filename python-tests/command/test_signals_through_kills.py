"""A loop that restarts itself handles each keyed signal once and in order, while its workers are killed."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import meters
from command_for_tests import ENVIRONMENT, child
from workers import POOL, wait_until

SIGNALS, KILLS = (1000, 8) if os.environ.get("QUARK_TEST_DEEP") else (24, 1)


def booked():
    """A kill may repeat the step that it interrupts, which then has the same id."""
    return [int(line.split()[0]) for line in dict.fromkeys(Path("ledger").read_text().splitlines())]


def send(readings):
    for reading in readings:
        for one in (reading, reading // 2):
            assert meters.meter.using(id="ann").signal("reading", one, idempotency_key=str(one))


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("store", ["sqlite", "postgres", "redis"])
def test_each_signal_is_handled_once_and_in_order(request, tmp_path, monkeypatch, cluster_name, store):
    url = f"sqlite:{tmp_path}/jobs.db" if store == "sqlite" else request.getfixturevalue(f"{store}_url")
    variables = {"QUARK_STORAGE": url, "QUARK_CLUSTER": cluster_name}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(tmp_path)
    Path("ledger").touch()
    env = {**ENVIRONMENT, **variables, "PYTHONPATH": str(Path(meters.__file__).parent)}
    env["QUARK_TEST_DEEP"] = os.environ.get("QUARK_TEST_DEEP", "")
    options = {"command": [sys.executable, "-m", "quark"], "stderr": subprocess.STDOUT, "env": env}
    meters.meter.using(id="ann").start()
    with ThreadPoolExecutor(1) as sender:
        for life in range(KILLS + 1):
            first, goal = (SIGNALS * part // (KILLS + 1) for part in (life, life + 1))
            # Some wait for the worker, and the others come while it runs, and while it is killed.
            middle = (first + goal) // 2
            send(range(first, middle))
            with child("run", "meters", *(POOL if life % 2 else ()), **options) as worker:
                worker.wait_for("^running ")
                wait_until(lambda first=first: len(booked()) > first, "the next reading")
                sending = sender.submit(send, range(middle, goal))
                # A kill follows the last reading of a job, so that it often meets the restart.
                count = goal if life == KILLS else (goal - 1) // meters.ROUNDS * meters.ROUNDS
                wait_until(lambda count=count: len(booked()) >= count, f"{count} readings")
                worker.process.kill()
            sending.result()
    assert booked() == [*range(SIGNALS)]
