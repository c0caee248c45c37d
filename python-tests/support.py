"""Helpers shared by the tests."""

import asyncio
import json
import os
import pathlib
import signal
import subprocess
import sys
import textwrap
import time
from typing import Any, Callable, Optional, Sequence

ROOT = pathlib.Path(__file__).resolve().parent.parent
#: Seconds to wait for an event before a test fails. Long enough for a heavily loaded machine.
LIMIT = 20.0


def vectors(name: str) -> Any:
    """Reads a file of test data shared by all languages."""
    return json.loads((ROOT / "dev" / "testdata" / name).read_text(encoding="utf-8"))


async def until(what: str, holds: Callable[[], bool]) -> None:
    """Waits until a condition holds. Fails after LIMIT seconds, and names the condition by `what`."""
    end = time.monotonic() + LIMIT
    while not holds():
        assert time.monotonic() < end, f"not within {LIMIT} s: {what}"
        await asyncio.sleep(0.002)


def run_child(
    code: str,
    timeout: float = 30.0,
    *,
    flags: Sequence[str] = (),
    args: Sequence[str] = (),
    folder: Optional[pathlib.Path] = None,
) -> "subprocess.CompletedProcess[str]":
    """Runs a program in a separate process, where warnings are errors.

    With `folder`, the program is saved there as a file, which ``multiprocessing`` needs. A program that exceeds the
    timeout fails the test, and the stacks of all its threads are shown.
    """
    command = [sys.executable, "-X", "faulthandler", "-W", "error", *flags]
    code = textwrap.dedent(code)
    if folder is None:
        command += ["-c", code]
    else:
        (folder / "program.py").write_text(code, encoding="utf-8")
        command += [str(folder / "program.py")]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*command, *args], text=True, start_new_session=True, **pipes) as child:
        try:
            out, error = child.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            os.killpg(child.pid, signal.SIGABRT)  # Includes its children, one of which may be hanging.
            out, error = child.communicate(timeout=timeout)
            raise AssertionError(f"not within {timeout} s\n{out[-2000:]}\n{error[-4000:]}") from None
    return subprocess.CompletedProcess(command, child.returncode, out, error)


def ends_well(code: str, timeout: float = 30.0, **options: Any) -> str:
    """Runs a program in a separate process, which must succeed without output on stderr. Returns its output."""
    ended = run_child(code, timeout, **options)
    well = (ended.returncode, ended.stderr) == (0, "")
    assert well, f"{ended.returncode}\n{ended.stdout}\n{ended.stderr}"
    return ended.stdout
