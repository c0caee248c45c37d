"""Follows the README's first task, docs/tutorial.md and other pages as a reader does: in one shell, in an empty folder, with the installed package.

A comment before each block says what the reader does. ``<!-- step: file NAME -->`` saves it, and ``append NAME`` adds it to
that file. ``<!-- step: console -->`` types its commands, whose output must follow; three dots stand for any text. ``console soon``
repeats a command until its output fits. A ``cell`` runs as in a notebook.

The containers run this machine's programs instead of downloaded images, so the page's Dockerfile is not built.
"""

import ast
import contextlib
import io
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import time
from pathlib import Path
from typing import Callable, Dict, Iterator, List, Tuple

import pytest

from command_for_tests import PLAIN
from containers import compose_program, create_image
from support import ROOT, postgres_program
from time_limits import keep_waiting

PAGE = (ROOT / "docs/tutorial.md").read_text(encoding="utf-8")
STEP = re.compile(r"^<!-- step: (\w+) ?(\S*) -->\n```\w*\n(.*?)^```$", re.DOTALL | re.MULTILINE)
ON_THE_HOST, IN_CONTAINERS = map(STEP.findall, PAGE.split("\n## 6. Two containers\n"))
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
        wanted = expected.splitlines()

        def fits() -> bool:
            shown = LEFT_OUT.sub("", self._text()[self._seen :]).strip()
            # The lines of a command and of a worker in the background may come in either order.
            lines = [line for line in shown.splitlines() if line in wanted or "..." not in wanted]
            is_permuted = bool(lines) and sorted(lines) == sorted(line for line in wanted if line != "...")
            return re.fullmatch(pattern, shown, re.DOTALL) is not None or is_permuted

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
        else:
            fits_after_typing()
            self._wait(fits, problem)

    def _text(self) -> str:
        return self._screen.read_text(encoding="utf-8", errors="replace")

    def _wait(self, holds: Callable[[], bool], problem: str) -> None:
        end = time.monotonic() + PATIENCE
        while not holds():
            keep_waiting(end, f"{problem}\n{self._text()}")
            time.sleep(0.05)


def follow(steps: List[Tuple[str, str, str]], folder: Path) -> None:
    """Takes the steps in a folder. Programs in the folder `bin` beside it hide those of the machine."""
    environment = {name: value for name, value in PLAIN.items() if not name.startswith("PYTHONPATH")}
    environment["PATH"] = os.pathsep.join([str(folder.with_name("bin")), os.path.dirname(sys.executable), PLAIN["PATH"]])
    environment["no_proxy"] = "127.0.0.1"
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = str(probe.getsockname()[1])
    with contextlib.closing(Terminal(folder, folder.with_name("screen"), environment)) as terminal:
        for kind, option, block in steps:
            if kind == "console":
                for command, expected in re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", block, re.MULTILINE):
                    terminal.enter(command.replace("8000", port), expected, repeats=option == "soon")
            else:
                with (folder / option).open("a" if kind == "append" else "w", encoding="utf-8") as file:
                    file.write(block)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "shop").mkdir()
    return tmp_path / "shop"


@pytest.fixture
def compose(folder: Path) -> Iterator[None]:
    """Provides a `docker compose` that replaces the images of the page's compose.yaml, and keeps all its other settings."""
    program, image = compose_program(), f"quark-tutorial-{os.getpid()}"
    create_image(image)
    postgres = postgres_program("initdb").resolve().parent
    needed = {"/usr", "/etc/passwd", str(Path(sys.executable).resolve().parents[1]), sys.prefix, str(postgres.parent)}
    mounts = [f"{path}:{path}:ro" for path in sorted(needed) if not path.startswith("/usr/")]
    variables = {"PATH": f"{Path(sys.executable).parent}:{postgres}:/usr/bin:/bin", "PGHOST": "/tmp"}
    worker = {"image": image, "volumes": [*mounts, f"{folder}/shop.py:/app/shop.py:ro"], "working_dir": "/app", "environment": variables}
    # What the real image does with its variables.
    start = (
        "echo $$POSTGRES_PASSWORD > /tmp/word && initdb -U $$POSTGRES_USER --pwfile /tmp/word -E UTF8 -N /tmp/pg"
        " && echo CREATE DATABASE $$POSTGRES_USER | postgres --single -D /tmp/pg postgres"
        " && echo host all all all scram-sha-256 >> /tmp/pg/pg_hba.conf && exec postgres -D /tmp/pg -h 0.0.0.0 -k /tmp"
    )
    server = {"image": image, "volumes": mounts, "environment": variables, "user": "65534", "entrypoint": ["sh", "-c", start]}
    changes = folder.with_name("changes.json")
    changes.write_text(json.dumps({"services": {"a": worker, "b": worker, "db": server}}))
    command = [*program, "-p", image, "-f", str(folder / "compose.yaml"), "-f", str(changes)]
    docker = folder.with_name("bin") / "docker"
    docker.parent.mkdir()
    # The test's shell has no terminal, and `exec` must not read the shell's input.
    docker.write_text(
        f"""#!/bin/sh
shift
if [ "$1" = exec ] && [ "$2" != -T ]; then shift; set -- exec -T "$@"; fi
PATH={shlex.quote(PLAIN["PATH"])} exec {shlex.join(command)} "$@" < /dev/null
"""
    )
    docker.chmod(0o755)
    yield
    subprocess.run([*command, "down", "--volumes", "--timeout", "1"], capture_output=True)
    subprocess.run(["docker", "rmi", image], capture_output=True)


def test_each_block_is_a_step() -> None:
    steps = ON_THE_HOST + IN_CONTAINERS
    assert len(steps) == PAGE.count("\n```") // 2 > 0
    assert all(kind in ("file", "append") or (kind, option) in (("console", ""), ("console", "soon")) for kind, option, _ in steps)


@pytest.mark.one_python
def test_each_step_on_the_host_prints_what_the_page_shows(folder: Path) -> None:
    follow(ON_THE_HOST, folder)


def steps_of(page: str) -> List[Tuple[str, str, str]]:
    return STEP.findall((ROOT / page).read_text(encoding="utf-8"))


@pytest.mark.one_python
@pytest.mark.parametrize("page", ["README.md", "docs/tasks/start.md", "docs/tasks/workers.md", "docs/frameworks/fastapi.md", "docs/tasks/store.md"])
def test_each_step_of_another_page_prints_what_that_shows(folder: Path, page: str) -> None:
    steps = [step for step in steps_of(page) if step[0] != "cell"]
    assert steps
    follow(steps, folder)


async def test_the_cell_of_a_notebook_runs_again_after_an_edit(folder: Path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(folder)
    [cell] = (block for kind, _, block in steps_of("docs/frameworks/fastapi.md") if kind == "cell")
    notebook = {"__name__": "__main__"}
    for number, source in enumerate([cell, cell.replace("+", "*")]):
        await eval(compile(source, f"<cell {number}>", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), notebook)
    assert capsys.readouterr().out == "3\n2\n"


@pytest.mark.one_python
@pytest.mark.timeout(130)
@pytest.mark.usefixtures("compose")
def test_each_step_with_containers_prints_what_the_page_shows(folder: Path) -> None:
    follow([step for step in ON_THE_HOST if step[0] != "console"] + IN_CONTAINERS, folder)
