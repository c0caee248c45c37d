"""Runs the command `quark` in child processes, for its tests."""

import contextlib
import os
import pty
import re
import secrets
import subprocess
import sys
import threading
from typing import Any, Dict, Iterator, List, Optional

import quark
from support import LIMIT
from time_limits import OutOfTime

COMMAND = [sys.executable, "-W", "error", "-m", "quark"]
#: Prefixes of environment variables that would change the output. They are removed.
DECISIVE = ("QUARK_", "PYTHONIO", "PYTHONUNBUFFERED", "COLUMNS")
PLAIN = {name: value for name, value in os.environ.items() if not name.startswith(DECISIVE)}
#: Unique, because a parallel run of the tests may get a port that a silo of this run had.
CLUSTER = f"command-{secrets.token_hex(6)}"
ENVIRONMENT = {**PLAIN, "PYTHONUTF8": "1", "COLUMNS": "80", "QUARK_CLUSTER": CLUSTER}


def run(*arguments: str, env: Optional[Dict[str, str]] = None, **options: Any) -> "subprocess.CompletedProcess[Any]":
    options = {"text": True, "stdin": None if "input" in options else subprocess.DEVNULL, **options}
    environment = {**ENVIRONMENT, **(env or {})}
    return subprocess.run([*COMMAND, *arguments], capture_output=True, timeout=LIMIT, env=environment, **options)


def printed(*arguments: str, **options: Any) -> Any:
    """Runs a command that must succeed without output on stderr, and returns its output."""
    ended = run(*arguments, **options)
    assert (ended.returncode, ended.stderr) == (0, type(ended.stderr)()), ended
    return ended.stdout


def on_a_terminal(*arguments: str, columns: int = 80) -> str:
    """Runs a command in a terminal, and returns its output."""
    control, terminal = pty.openpty()
    environment = {**ENVIRONMENT, "COLUMNS": str(columns)}
    running = subprocess.Popen([*COMMAND, *arguments], stdin=terminal, stdout=terminal, env=environment)
    os.close(terminal)
    said = b""
    with contextlib.suppress(OSError):  # Raised at the end of the output.
        while True:
            said += os.read(control, 4096)
    os.close(control)
    assert running.wait(LIMIT) == 0
    return said.decode().replace("\r\n", "\n")


class Child:
    """A running command whose output can be awaited."""

    def __init__(self, *arguments: str, command: List[str] = COMMAND, **options: Any) -> None:
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "env": ENVIRONMENT, **options}
        self.process = subprocess.Popen([*command, *arguments], text=True, **options)
        self._lines: List[str] = []
        self._changed = threading.Condition()
        self._ended = False
        self._reading = threading.Thread(target=self._read)
        self._reading.start()

    def _read(self) -> None:
        for line in self.process.stdout:
            with self._changed:
                self._lines.append(line)
                self._changed.notify_all()
        with self._changed:
            self._ended = True
            self._changed.notify_all()

    @property
    def text(self) -> str:
        return "".join(self._lines)

    def wait_for(self, pattern: str) -> "re.Match[str]":
        found: List[Any] = [None]

        def seen() -> bool:
            found[0] = re.search(pattern, self.text, re.MULTILINE)
            return found[0] is not None or self._ended

        with self._changed:
            if not self._changed.wait_for(seen, LIMIT):
                raise OutOfTime(f"{pattern} not in\n{self.text}")
        assert found[0], f"{pattern} not in\n{self.text}"
        return found[0]

    def end(self, number: int) -> int:
        """Sends a signal, reads the output to its end, and returns the exit code."""
        self.process.send_signal(number)
        code = self.process.wait(LIMIT)
        self._reading.join(LIMIT)
        return code

    def complaints(self) -> str:
        """Returns the output on stderr of a command that has ended."""
        return self.process.stderr.read()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self._reading.join()
        self.process.stdout.close()
        if self.process.stderr is not None:
            self.process.stderr.close()


@contextlib.contextmanager
def child(*arguments: str, **options: Any) -> Iterator[Child]:
    started = Child(*arguments, **options)
    try:
        yield started
    finally:
        started.close()


class Silo(Child):
    """A `quark silo` that is ready for calls."""

    def __init__(self, *arguments: str) -> None:
        super().__init__("silo", *arguments)
        try:
            self.silo_id, self.endpoint = self.wait_for(r"^(.+) listens at (\S+), cluster").groups()
            self.wait_for("^Ctrl-C leaves$")
        except BaseException:
            self.close()
            raise

    @property
    def url(self) -> str:
        """A static URL, by which clients find the silo at once. Gossip takes a second."""
        return f"static://{self.silo_id}@{self.endpoint}"

    @property
    def gossip(self) -> str:
        return self.wait_for(r"'(gossip://\S+)'").group(1)


@contextlib.contextmanager
def silo(*arguments: str) -> Iterator[Silo]:
    started = Silo(*arguments)
    try:
        yield started
    finally:
        started.close()


def wrong(*arguments: str, code: int = 1, **options: Any) -> str:
    """Runs a command that must fail, and returns the only line that it prints."""
    ended = run(*arguments, **options)
    assert (ended.returncode, ended.stdout) == (code, ""), ended
    lines = ended.stderr.splitlines()
    assert len(lines) == 1 and lines[0].startswith("quark: "), ended.stderr
    return lines[0]


def gossip(silo: quark.blocking.Silo) -> str:
    """Returns the URL by which others find a silo."""
    [own] = [info for info in silo.silos() if info.silo_id == silo.silo_id]
    return f"gossip://127.0.0.1:0?seed={own.labels['quark.gossip']}"
