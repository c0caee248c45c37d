"""The pytest plugin with the fixtures ``quark_cluster``, ``quark_worker`` and ``quark_django``, loaded by its entry point."""

import contextlib
import sys
from typing import TYPE_CHECKING, Iterator

import pytest

if TYPE_CHECKING:
    from .testing import Cluster


def pytest_runtest_logfinish() -> None:
    """Drops the jobs that ``eager`` has left waiting, so that the next test does not run them."""
    if (eager := sys.modules.get(f"{__package__}._tasks.eager")) is not None:
        eager.reset()


@pytest.fixture
def quark_cluster(request: pytest.FixtureRequest) -> "Iterator[Cluster]":
    """A cluster in this process with simulated faults; see :class:`quark.testing.Cluster`."""
    from .testing import Cluster

    with Cluster(restart_jobs="quark_worker" in request.fixturenames) as cluster:
        yield cluster


@pytest.fixture
def quark_worker(quark_cluster: "Cluster") -> "Iterator[Cluster]":
    """That cluster, with a worker for all imported tasks and actors. Each job is replayed after each step and wait, as it may be in production.

    Schedules fire only within ``advance``.
    """
    quark_cluster._hold_schedules()
    with _imported_actors(quark_cluster, quark_cluster._name), quark_cluster.worker():
        yield quark_cluster


@contextlib.contextmanager
def _imported_actors(cluster: "Cluster", name: str) -> Iterator[None]:
    """Runs them until the test creates a silo with actors of its own, which may have other dependencies."""
    from ._sql import stand_in
    from ._tasks import imported_actors

    with contextlib.ExitStack() as stack:
        if actors := imported_actors.runnable(cluster.url):
            stack.enter_context(cluster.worker("imported-actors", actors=actors))
            stack.enter_context(stand_in.before_other_actors(name, stack.close))
        yield


@pytest.fixture
def quark_django(transactional_db: None, quark_cluster: "Cluster") -> "Iterator[Cluster]":
    """A cluster in which the actors of a Django project run. They see only what is committed, hence pytest-django's ``transactional_db``."""
    from .django._testing import running

    quark_cluster._hold_schedules()
    with running(quark_cluster):
        yield quark_cluster
