"""A whole run has a process for each file, but plain pytest and a run with a filter import all files into one."""

import subprocess
import sys

import pytest

from support import ROOT

pytestmark = [pytest.mark.one_python, pytest.mark.slow]


def test_no_two_files_have_tasks_with_the_same_name():
    command = [sys.executable, "-m", "pytest", "-qq", "-p", "no:cacheprovider", "--collect-only", "python-tests"]
    collected = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert collected.returncode == 0, collected.stdout
