"""The Redis that the tests of a run share: a container where Docker answers, otherwise a process."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import Dict, Optional, Tuple

import pytest

from support import BUILT, LIMIT, ROOT, until

pytestmark = pytest.mark.one_python

SHARED = [str(BUILT / "quark-test-redis"), "--shared"]
PLAIN = {name: value for name, value in os.environ.items() if name not in ("QUARK_TEST_REDIS", "QUARK_TEST_NEEDS_DOCKER")}


def exists(container: str) -> bool:
    return subprocess.run(["docker", "container", "inspect", container], capture_output=True).returncode == 0


def address(url: str) -> Tuple[str, int]:
    host, port = url.removeprefix("redis://").split(":")
    return host, int(port)


@pytest.mark.parametrize("end", [None, signal.SIGINT, signal.SIGKILL])
async def test_the_container_listens_only_on_loopback_and_is_removed_however_the_run_ends(end: Optional[signal.Signals]):
    with subprocess.Popen(SHARED, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as run:
        url, said = run.stdout.readline().rstrip("\n").split(" ", 1)
        if "as a process" in said:
            pytest.skip("Docker does not run here")
        container = said.split(" in the Docker container ")[1]
        assert exists(container)
        with socket.create_connection(address(url), LIMIT) as redis:
            redis.sendall(b"CONFIG GET bind\r\n")
            assert redis.recv(100).split()[-1] == b"127.0.0.1"
        if end is not None:
            os.killpg(run.pid, end)
    await until("the container is removed", lambda: not exists(container))
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address(url))


@pytest.fixture
def without_docker(tmp_path: Path) -> Dict[str, str]:
    """The variables of a machine whose Docker does not answer."""
    (tmp_path / "docker").write_text("#!/bin/sh\necho 'no daemon' >&2\nexit 1\n")
    (tmp_path / "docker").chmod(0o755)
    return {**PLAIN, "PATH": f"{tmp_path}{os.pathsep}{PLAIN['PATH']}"}


def test_without_docker_pytest_uses_a_process_and_says_why(without_docker: Dict[str, str]):
    test = f"{__file__}::{test_the_shared_redis_answers.__name__}"
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", test]
    said = subprocess.check_output(command, cwd=ROOT, env=without_docker, text=True)
    assert "as a process, because Docker does not answer: " in said


def test_a_run_that_needs_docker_takes_no_process(without_docker: Dict[str, str]):
    ended = subprocess.run(SHARED, env={**without_docker, "QUARK_TEST_NEEDS_DOCKER": "1"}, input="", capture_output=True, text=True)
    assert (ended.returncode, ended.stdout) == (1, "")
    assert ended.stderr.startswith("QUARK_TEST_NEEDS_DOCKER is set, but Docker does not answer: ")


def test_the_shared_redis_answers(redis_url: str):
    with socket.create_connection(address(redis_url), LIMIT) as redis:
        redis.sendall(b"PING\r\n")
        assert redis.recv(100) == b"+PONG\r\n"
