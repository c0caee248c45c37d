"""The example ``checkout``, with the one command of its README."""

import re
import subprocess
import sys

import pytest

from support import ROOT, protobuf_flags

pytestmark = [pytest.mark.one_python, pytest.mark.slow]

FOLDER = ROOT / "examples" / "checkout"


@pytest.mark.timeout(600)  # Includes the time to compile it.
def test_services_in_cpp_and_python_call_each_other_through_a_kill_and_a_rolling_restart(redis_url):
    if protobuf_flags() is None:
        pytest.skip("protobuf for C++ is not installed")
    printed = subprocess.check_output([sys.executable, FOLDER / "run.py", redis_url], text=True)
    *prices, kill, restart = printed.splitlines()
    assert len(prices) == 3 and "\n".join(prices) in (FOLDER / "README.md").read_text()
    assert re.fullmatch(r"kill: \d+ OK(, \d+ UNAVAILABLE)?", kill)
    assert re.fullmatch(r"rolling restart: \d+ OK", restart)
