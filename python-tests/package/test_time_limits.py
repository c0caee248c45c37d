"""The lines from which `cargo xtask test` learns whether a failed test has only run out of time."""

import os
import re
import subprocess
import sys

from support import LIMIT, ROOT

TESTS = """
import asyncio, subprocess, time
import pytest, quark
from time_limits import keep_waiting

def test_passes(): ...

def test_skipped():
    pytest.skip("as asked")

def test_late_in_a_loop():
    keep_waiting(time.monotonic(), "an event")

def test_late_in_asyncio():
    async def main():
        await asyncio.wait_for(asyncio.Event().wait(), 0.01)
    asyncio.run(main())

def test_late_for_a_process():
    subprocess.run(["sleep", "600"], timeout=0.01)

@pytest.mark.timeout(0.1, func_only=True)
def test_late_for_pytest():
    time.sleep(600)

def test_wrong_value():
    assert 1 == 2

def test_wrong_because_nothing_is_raised():
    with pytest.raises(TimeoutError): ...

def test_wrong_because_a_call_has_timed_out():
    raise quark.QuarkTimeoutError("no answer", delivered="unknown")

def test_wrong_and_then_late():
    try:
        assert 1 == 2
    finally:
        keep_waiting(time.monotonic(), "the end")
"""


def test_each_failure_is_named_as_a_timeout_or_as_a_wrong_result(tmp_path):
    (tmp_path / "test_some.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "conftest", "-p", "no:django", "-p", "no:anyio"]
    variables = {**os.environ, "PYTHONPATH": str(ROOT / "python-tests")}
    ended = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=5 * LIMIT)
    said = re.findall(r"^(OUT OF TIME|WRONG RESULT): test_some.py::(\w+)$", ended.stdout, re.MULTILINE)
    late = [("OUT OF TIME", name) for name in re.findall(r"test_late\w+", TESTS)]
    wrong = [("WRONG RESULT", name) for name in re.findall(r"test_wrong\w+", TESTS)]
    assert said == late + wrong
