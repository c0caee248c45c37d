"""Follows docs/TUTORIAL.md as a reader does: in one shell, in an empty folder, with the installed package.

A comment before each block says what the reader does. ``<!-- step: file NAME -->`` saves it. ``<!-- step: console -->`` types
its commands, whose output must follow; three dots stand for any text. ``console soon`` repeats a command until its output fits.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import time
import urllib.parse
from pathlib import Path
from typing import Callable, Dict

import pytest

from command_for_tests import PLAIN
from support import ROOT, own_postgres, postgres_program
from time_limits import keep_waiting

PAGE = (ROOT / "docs" / "TUTORIAL.md").read_text(encoding="utf-8")
STEPS = re.findall(r"^<!-- step: (\w+) ?(\S*) -->\n```\w*\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
#: What the page leaves out: records of the log, and the shell's words about its jobs.
LEFT_OUT = re.compile(r"^(\d{4}-\d\d-\d\d .*(\n    .*)*|bash: line \d+: +\d+ (Killed|Terminated).*)\n", re.MULTILINE)
#: Seconds for a command.
PATIENCE = 60.0


class Terminal:
    """A shell. It ends with all its jobs."""

    def __init__(self, folder: Path, screen: Path, environment: Dict[str, str]) -> None:
        self._screen, self._seen, self._prompt = screen, 0, screen.with_name("prompt")
        with screen.open("ab") as output:
            pipes = {"stdin": subprocess.PIPE, "stdout": output, "stderr": output}
            self._shell = subprocess.Popen(["bash"], cwd=folder, env=environment, start_new_session=True, **pipes)

    def close(self) -> None:
        os.killpg(self._shell.pid, signal.SIGKILL)
        self._shell.communicate()

    def enter(self, command: str, expected: str, repeats: bool) -> None:
        pattern = ".*".join(map(re.escape, expected.strip().split("...")))

        def fits() -> bool:
            return re.fullmatch(pattern, LEFT_OUT.sub("", self._text()[self._seen :]).strip(), re.DOTALL) is not None

        def fits_after_typing() -> bool:
            self._seen = len(self._text())
            self._prompt.unlink(missing_ok=True)
            self._shell.stdin.write(f"{command}\n: > '{self._prompt}'\n".encode())
            self._shell.stdin.flush()
            self._wait(self._prompt.exists, f"{command} has not ended")
            return fits()

        problem = f"{command} has not printed\n{expected}"
        if repeats:
            self._wait(fits_after_typing, problem)
        elif command.endswith("&"):
            fits_after_typing()
            self._wait(fits, problem)
        else:
            assert fits_after_typing(), f"{problem}\n{self._text()}"

    def _text(self) -> str:
        return self._screen.read_text(encoding="utf-8", errors="replace")

    def _wait(self, holds: Callable[[], bool], problem: str) -> None:
        end = time.monotonic() + PATIENCE
        while not holds():
            keep_waiting(end, f"{problem}\n{self._text()}")
            time.sleep(0.05)


def test_each_block_is_a_step() -> None:
    assert len(STEPS) == PAGE.count("\n```") // 2 > 0
    assert all(kind == "file" or (kind, option) in (("console", ""), ("console", "soon")) for kind, option, _ in STEPS)


@pytest.mark.one_python
@pytest.mark.timeout(130)
def test_each_step_prints_what_the_page_shows(tmp_path: Path) -> None:
    folder = tmp_path / "shop"
    folder.mkdir()
    with own_postgres() as url:
        server = urllib.parse.urlsplit(url)
        environment = {name: value for name, value in PLAIN.items() if not name.startswith(("PG", "PYTEST", "PYTHONPATH"))}
        environment.update(PGHOST=server.hostname, PGPORT=str(server.port), PGUSER=server.username, PGPASSWORD=server.password or "")
        environment["PATH"] = os.pathsep.join([os.path.dirname(sys.executable), str(postgres_program("psql").parent), PLAIN["PATH"]])
        with contextlib.closing(Terminal(folder, tmp_path / "screen", environment)) as terminal:
            for kind, option, block in STEPS:
                if kind == "file":
                    (folder / option).write_text(block, encoding="utf-8")
                    continue
                for command, expected in re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", block, re.MULTILINE):
                    terminal.enter(command, expected, repeats=option == "soon")
