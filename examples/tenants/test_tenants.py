"""Each test has a database of its own, and a store in memory."""

import logging
from collections.abc import Iterator
from pathlib import Path

import pytest
from fastapi.testclient import TestClient
from httpx import Response
from sqlalchemy import create_engine, delete, event

import models
import quark
from app import app
from quark.testing import Cluster

client = TestClient(app)


@pytest.fixture(autouse=True)
def database(tmp_path: Path) -> Iterator[None]:
    engine = create_engine(f"sqlite:///{tmp_path}/test.db")
    models.Base.metadata.create_all(engine)
    models.sessions.configure(bind=engine)
    yield
    engine.dispose()


@pytest.fixture
def log(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    caplog.set_level(logging.INFO, "tasks")
    caplog.handler.addFilter(logging.Filter("tasks"))
    caplog.handler.addFilter(quark.ContextFilter())
    return caplog


def upload(tenant: str, lines: int) -> Response:
    text = "\n".join(f"user{number}@example.com" for number in range(lines))
    return client.post(f"/tenants/{tenant}/imports", content=text, headers={"Content-Type": "text/plain"})


def test_an_import_shows_its_progress_and_resumes_after_a_failure(quark_worker: Cluster) -> None:
    def fail_at_line_150(mapper: object, connection: object, contact: models.Contact) -> None:
        if contact.email == "user150@example.com":
            raise ConnectionError("the database is away")

    event.listen(models.Contact, "before_insert", fail_at_line_150)
    path = f"/tenants/acme/imports/{upload('acme', 250).json()['id']}"
    quark_worker.settle()
    event.remove(models.Contact, "before_insert", fail_at_line_150)
    assert client.get(path).json() == {"status": "waiting", "progress": {"done": 100, "total": 250}}

    with models.sessions.begin() as session:
        session.execute(delete(models.Contact))  # Shows which lines the next attempt imports.
    quark_worker.advance(minutes=1)
    quark_worker.settle()
    assert client.get(path).json() == {"status": "done", "progress": {"done": 250, "total": 250}}
    with models.sessions() as session:
        assert session.query(models.Contact).count() == 150
    assert client.get(path.replace("acme", "globex")).status_code == 404


def test_a_tenant_does_not_wait_for_the_backlog_of_another(
    quark_cluster: Cluster, log: pytest.LogCaptureFixture
) -> None:
    for tenant in ["acme"] * 10 + ["globex"]:
        upload(tenant, 1)
    with quark_cluster.worker(max_tasks=1):
        quark_cluster.settle()
    assert "imported 1 lines for globex" in log.messages[:3]


def test_the_log_of_a_job_names_its_request(quark_worker: Cluster, log: pytest.LogCaptureFixture) -> None:
    request = upload("acme", 1).headers["X-Request-Id"]
    quark_worker.settle()
    assert [vars(record)["quark_context"] for record in log.records] == [{"request": request}]


def test_each_tenant_has_its_own_digest(quark_worker: Cluster, log: pytest.LogCaptureFixture) -> None:
    upload("acme", 3)
    for tenant in ("acme", "globex"):
        client.put(f"/tenants/{tenant}/digest", params={"hour": 8, "zone": "Asia/Tokyo"})
    client.delete("/tenants/globex/digest")
    quark_worker.settle()
    quark_worker.advance(days=1)
    quark_worker.settle()
    assert log.messages == ["imported 3 lines for acme", "digest for acme: 3 contacts"]
    assert client.put("/tenants/acme/digest", params={"hour": 25}).status_code == 422
