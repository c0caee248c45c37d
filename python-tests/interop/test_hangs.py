"""Code that hangs past its own time limit is named, is given up, and frees its slot, wherever it runs."""

import os
import re
import secrets
import subprocess
import sys
import time
from pathlib import Path

import pytest

import quark
from command_for_tests import ENVIRONMENT, child, run
from support import LIMIT, compiled
from time_limits import keep_waiting

pytestmark = [pytest.mark.one_python, pytest.mark.timeout(400)]  # A test may wait for the compiler.

FOLDER = Path(__file__).parent


@quark.external_task
def hang(gate: str) -> None: ...


@quark.external_task
def hang_in_step(gate: str, has_undo: bool) -> None: ...


@quark.external_task
def pass_gate(gate: str) -> None: ...


@pytest.fixture(scope="module", params=["threads", "pool", "cpp"])
def where(request):
    return request.param


@pytest.fixture(scope="module")
def worker(where, redis_url):
    """A worker with one slot."""
    variables = {"QUARK_STORAGE": redis_url, "QUARK_CLUSTER": f"test-{secrets.token_hex(6)}"}
    if where == "cpp":
        command = [compiled(FOLDER / "worker.cpp", "-fsanitize=address"), "a", *variables.values()]
    else:
        command = [sys.executable, "-m", "quark", "run", FOLDER / "hanging.py", "--max-tasks", "1"]
        command += ["--pool", "process"] * (where == "pool")
    options = {"stdin": subprocess.PIPE, "stderr": subprocess.STDOUT, "env": {**ENVIRONMENT, **variables}}
    with pytest.MonkeyPatch.context() as patch, child(command=command, **options) as one, one.process.stdin:
        for name, value in variables.items():
            patch.setenv(name, value)
        one.wait_for("^(running|ready)")
        yield one


@pytest.mark.parametrize(
    ("task", "values", "named", "doubts"),
    [
        pytest.param(hang, [], "hang timed out after 0.5 s", (), id="task"),
        pytest.param(hang_in_step, [False], 'hang_in_step has a step "work" that timed out', (), id="step"),
        pytest.param(hang_in_step, [True], 'hang_in_step has a step "work" that timed out', ("work",), id="undo"),
    ],
)
def test_code_that_hangs_is_named_and_given_up_and_frees_its_slot(worker, where, tmp_path, task, values, named, doubts):
    job = task.start(str(tmp_path / "never"), *values)
    with pytest.raises(quark.JobFailed, match="TimeoutError: the attempt took longer than"):
        job.result(LIMIT)
    effect = "its process is killed" if where == "pool" else "its thread may run on"
    worker.wait_for(f"{named}; it is given up after its grace, and {effect}.*{re.escape(job.id)}")
    pass_gate.start(str(tmp_path)).result(LIMIT)
    assert (worker.text.count(f"at {tmp_path}/never"), job.info().doubts) == (2, doubts)


@pytest.mark.parametrize("where", ["threads", "cpp"], indirect=True)
def test_a_worker_is_degraded_while_the_thread_of_a_step_hangs(worker, redis_url, tmp_path):
    hang_in_step.start(str(tmp_path / "never"), True)
    status = "status", "--membership", redis_url, "--cluster", os.environ["QUARK_CLUSTER"]
    end = time.monotonic() + LIMIT
    while "but its thread still runs" not in (said := run(*status).stdout):
        keep_waiting(end, "the problem")
        time.sleep(1)
    assert "degraded" in said
