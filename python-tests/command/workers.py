"""Runs the program `chores` with `quark run`, and starts its tasks from the test's process."""

import contextlib
import os
import subprocess
import sys
import time
from pathlib import Path

import chores
from command_for_tests import ENVIRONMENT, child
from support import LIMIT
from time_limits import keep_waiting

POOL = ("--pool", "process")


@contextlib.contextmanager
def in_folder(folder, patch):
    """Has the test and its workers share a store and a ledger there."""
    variables = {"QUARK_STORAGE": f"sqlite:{folder}/jobs.db", "QUARK_CLUSTER": ENVIRONMENT["QUARK_CLUSTER"]}
    patch.chdir(folder)
    for name, value in variables.items():
        patch.setenv(name, value)
    yield folder


@contextlib.contextmanager
def worker(*words, **variables):
    """A fork of a process with threads causes a warning, which the command's tests otherwise turn into errors."""
    env = {**ENVIRONMENT, "QUARK_STORAGE": os.environ["QUARK_STORAGE"], **variables}
    env["PYTHONPATH"] = str(Path(chores.__file__).parent)
    command = [sys.executable, "-m", "quark"]
    with child("run", "chores", "chores:lifespan", *words, command=command, stderr=subprocess.STDOUT, env=env) as one:
        one.wait_for("^running ")
        yield one


def wait_until(condition, event):
    end = time.monotonic() + LIMIT
    while not (found := condition()):
        keep_waiting(end, event)
        time.sleep(0.05)
    return found


def pids():
    """Returns the processes that have had trouble."""
    return [int(line.removeprefix("pid ")) for line in chores.noted() if line.startswith("pid ")]


def lives(pid):
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False
