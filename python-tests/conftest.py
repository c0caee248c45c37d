"""Fixtures for all Python tests."""

from __future__ import annotations

import asyncio
import gc
import os
import secrets
import shutil
import sys
import tempfile
from typing import Generator, Iterator

import pytest

import command_for_tests
from support import own_postgres, shared_redis
from time_limits import is_out_of_time

# So that a failed `assert` in this helper shows its values.
pytest.register_assert_rewrite("behaviour")

# As in pyproject.toml, for the runs of pytest that tests start.
os.environ["PYTEST_ADDOPTS"] = f"{os.environ.get('PYTEST_ADDOPTS', '')} -p no:langsmith_plugin"

# Otherwise grpcio's fork handlers end some forked children before they can execute another program.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

#: How the shared Redis runs, once a test has used it.
REDIS = pytest.StashKey[str]()


#: The fixtures of the shared servers, and the parameters that stand for them.
SERVERS = ("redis_url", "postgres_url", "redis", "postgres")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="leave out the tests that need a server or are marked slow")
    parser.addoption("--share", default="1/1", metavar="I/N", help="run each Nth of the selected tests, from the Ith")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Gives this process a temporary folder of its own. In the shared one, processes disturb each other's clean-up."""
    if config.option.basetemp is None:
        folder = config.option.basetemp = tempfile.mkdtemp(prefix="pytest-")
        config.add_cleanup(lambda: shutil.rmtree(folder, ignore_errors=True))


def is_quick(item: pytest.Item) -> bool:
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    words = [*item.fixturenames, *(value for value in parameters if isinstance(value, str))]
    return not item.get_closest_marker("slow") and not any(word in SERVERS for word in words)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Runs after `-k` and `-m`, so that the shares divide the tests that those have selected."""
    first, count = map(int, config.getoption("share").split("/"))
    kept = [item for item in items if not config.getoption("quick") or is_quick(item)][first - 1 :: count]
    config.hook.pytest_deselected(items=list(set(items) - set(kept)))
    items[:] = kept


def pytest_collection() -> None:
    """Imports leave little garbage."""
    gc.disable()


def pytest_collection_finish() -> None:
    """Spares each later collection of garbage the modules that have been imported."""
    gc.freeze()
    gc.enable()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if REDIS in config.stash:
        terminalreporter.write_line(f"Redis: {config.stash[REDIS]}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Tells `cargo xtask test` the kind of each failure. It does so at once, because the process may be killed later."""
    report = yield
    if report.failed:
        kind = "OUT OF TIME" if call.excinfo and is_out_of_time(call.excinfo.value) else "WRONG RESULT"
        item.config.get_terminal_writer().write(f"\n{kind}: {item.nodeid}\n", flush=True)
    return report


@pytest.fixture(scope="session")
def redis_url(pytestconfig: pytest.Config) -> Iterator[str]:
    """The URL of a Redis shared by all tests: use a unique `cluster_name`, and never flush it."""
    given = os.environ.get("QUARK_TEST_REDIS")
    if given:
        pytestconfig.stash[REDIS] = "the server in QUARK_TEST_REDIS"
        yield given
    else:
        with shared_redis() as (url, how):
            pytestconfig.stash[REDIS] = how
            yield url


@pytest.fixture(scope="session")
def postgres_url() -> Iterator[str]:
    """The URL of a PostgreSQL shared by all tests: use a unique `cluster_name`."""
    given = os.environ.get("QUARK_TEST_POSTGRES")
    if given:
        yield given
    else:
        with own_postgres() as url:
            yield url


@pytest.fixture(scope="module")
def host() -> Iterator[command_for_tests.Silo]:
    """A silo of the command `quark`, shared by all tests of a module that only call it."""
    with command_for_tests.silo("host") as running:
        yield running


@pytest.fixture
def cluster_name() -> str:
    """A cluster name used by no other test."""
    return f"test-{secrets.token_hex(6)}"


if sys.version_info < (3, 10):

    @pytest.fixture(scope="session", autouse=True)
    def loop_to_restore() -> Iterator[None]:
        """Provides a loop and closes it. Without one, the last pytest-asyncio for CPython 3.9 creates a loop and never
        closes it.
        """
        loop = asyncio.new_event_loop()
        asyncio.set_event_loop(loop)
        yield
        loop.close()
