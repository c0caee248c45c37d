"""Races in a process of the pool."""

import os
import sys
from pathlib import Path

import pytest

import quark
from command_for_tests import ENVIRONMENT, child
from support import LIMIT
from workers import POOL, in_folder, wait_until

PROGRAM = """
import pathlib, time, quark

def poll():
    pathlib.Path("polls").touch()
    while not quark.current_request().is_abandoned:
        time.sleep(0.01)

def hang():
    pathlib.Path("hangs").touch()
    time.sleep(3600)

@quark.task(grace=0.5)
def contest():
    values = [quark.race("waits", quark.sleep("day", 86400), quark.until("stop", signal="stop")).blocking().value]
    for loser in (poll, hang):
        race = quark.race(loser.__name__, quark.step("work", loser), quark.until("stop", signal="stop"))
        values.append(race.blocking().value)
    return values
"""


@quark.external_task
def contest() -> list: ...


@pytest.mark.slow
def test_a_race_in_the_pool_is_suspended_and_stops_or_kills_its_losers(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        Path("contests.py").write_text(PROGRAM)
        variables = {**ENVIRONMENT, "QUARK_STORAGE": os.environ["QUARK_STORAGE"]}
        with child(
            "run", "contests", *POOL, "--max-tasks", "1", command=[sys.executable, "-m", "quark"], env=variables
        ):
            job = contest.start()
            for value, is_ready in enumerate(
                [lambda: job.status() == "waiting", Path("polls").exists, Path("hangs").exists]
            ):
                wait_until(is_ready, f"race {value}")
                job.signal("stop", value)
            assert job.result(LIMIT) == [0, 1, 2]
