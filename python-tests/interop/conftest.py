"""The fixtures of the table of behaviour."""

import contextlib
import os
import sys

import pytest

from behaviour import Host
from support import BUILT, ROOT, compiled

FOLDER = ROOT / "python-tests" / "interop"


@pytest.fixture(scope="module", params=["redis", "postgres"] if os.environ.get("QUARK_TEST_DEEP") else ["redis"])
def server_url(request):
    """The membership and the store."""
    return request.getfixturevalue(f"{request.param}_url")


@pytest.fixture(scope="module")
def hosts(tmp_path_factory, server_url):
    folder = tmp_path_factory.mktemp("probes")
    urls, python = [server_url, server_url], [sys.executable, str(FOLDER / "probe.py")]
    commands = {
        "async": [*python, *urls, "async"],
        "def": [*python, *urls, "def"],
        "rust": [str(BUILT / "examples" / "interop_cart"), "probe", *urls],
        "cpp": [compiled(FOLDER / "probe.cpp"), *urls],
        "c": [compiled(FOLDER / "probe.c"), *urls],
    }
    with contextlib.ExitStack() as stack:
        started = [Host(name, command, folder) for name, command in commands.items()]
        for host in started:
            stack.enter_context(host.process)
            stack.callback(host.process.kill)
        yield started
