"""Fixtures for all Python tests."""

from __future__ import annotations

import asyncio
import os
import secrets
import sys
from typing import Generator, Iterator

import pytest

import command_for_tests
from support import own_postgres, shared_redis
from time_limits import is_out_of_time

# So that a failed `assert` in this helper shows its values.
pytest.register_assert_rewrite("behaviour")

#: How the shared Redis runs, once a test has used it.
REDIS = pytest.StashKey[str]()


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
