"""The files in deploy/: they start the service with systemd and Compose, and name existing metrics and settings."""

import contextlib
import io
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import time
import urllib.request
from pathlib import Path
from typing import Any, Dict, Iterator, List

import kubernetes_validate
import pytest
import yaml

import quark
from quark import _quark
from containers import compose_program, create_image
from support import ROOT, postgres_program
from time_limits import keep_waiting
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python

DEPLOY = ROOT / "deploy"
#: Seconds to wait for an event before a test fails.
LIMIT = 30.0


class Cart(quark.Actor):
    def add(self, item: str) -> None:
        if item == "none":
            raise ValueError(item)

    @quark.job
    def order(self) -> None:
        quark.step("count", int, "none").retry(quark.Retry(attempts=1)).blocking()


def known_metrics() -> str:
    """Returns the metrics text of a silo with a store, waiting messages and a peer, after successful and failed calls and jobs."""
    options: Any = {"membership": "memory://deploy", "storage": "memory://deploy", "actors": [Cart]}
    with quark.blocking.Silo("a", **options) as a:
        for number in range(40):  # Each silo reads a part of them, first when it starts.
            quark.enqueue(a.actor("Absent", str(number)).add, "apple")
    with quark.blocking.Silo("a", **options) as a, quark.blocking.Silo("b", **options) as b:
        end = time.monotonic() + LIMIT
        while "quark_messages" not in a.metrics_text():
            keep_waiting(end, "the metrics appear")
            time.sleep(0.01)
        for number in range(20):
            a.actor(Cart, str(number)).add("apple")
        with pytest.raises(quark.HandlerFailedError):
            a.actor(Cart, "1").add("none")
        a.actor(Cart, next(key for key in map(str, range(99)) if a.owns("Cart", key)), one_way=True).add("none")
        for number in range(20):
            quark.start(a.actor(Cart, str(number)).order)
        while not all(name in a.metrics_text() + b.metrics_text() for name in ("quark_unawaited", "quark_jobs_troubled")):
            keep_waiting(end, "the metrics appear")
            time.sleep(0.01)
        return a.metrics_text() + b.metrics_text()


def test_dashboard_and_alerts_name_metrics_and_labels_that_exist() -> None:
    text = known_metrics()
    metrics = {line.split()[2]: line.split()[3] for line in text.splitlines() if line.startswith("# TYPE")}
    labels = set(re.findall(r"(\w+)=\"", text)) | {"job", "instance"}
    dashboard = json.loads((DEPLOY / "grafana.json").read_text())
    rules = yaml.safe_load((DEPLOY / "alerts.yaml").read_text())["groups"][0]["rules"]
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    queries += [rule["expr"] for rule in rules]
    assert len(queries) > 15
    for query in queries:
        named = re.findall(r"\b(?:quark|rpc|db)_\w+(?=[\[{ ]|$)", re.sub(r"by \([^)]*\)", "", query))
        assert named, query
        for name in named:
            whole = re.sub(r"_(bucket|sum|count)$", "", name)
            assert name in metrics or metrics.get(whole) == "histogram", f"{name} in {query}"
        for label in re.findall(r"(\w+)[!=]~?=?\"", query) + re.findall(r"\w+", " ".join(re.findall(r"by \(([^)]*)\)", query))):
            assert label in labels, f"{label} in {query}"


def test_the_manual_says_what_to_do_about_each_alert() -> None:
    section = (ROOT / "docs/operating/runbook.md").read_text().split("## Alerts")[1].split("\n## ")[0]
    assert set(re.findall(r"`(Quark\w+)`", section)) == set(re.findall(r"alert: (\w+)", (DEPLOY / "alerts.yaml").read_text()))


def test_the_manual_names_the_metrics_and_attributes_that_a_silo_exports() -> None:
    named = set(re.findall(r"`([^`]+)`", (ROOT / "docs/reference/metrics.md").read_text()))
    with quark.blocking.Silo("a", membership="memory://manual", storage="memory://manual", actors=[Cart]) as a:
        a.actor(Cart, "1").add("apple")
        assert set(re.findall(r"^# TYPE (\w+)", a.metrics_text(), re.MULTILINE)) <= named
        attributes = {name for metric in a.metrics() for attributes, _ in metric.points for name in attributes}
        assert attributes - {"rpc.system.name"} <= named


def test_the_variables_are_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    texts = [path.read_text() for path in DEPLOY.iterdir() if path.suffix in (".yaml", ".service")]
    names = {name for text in texts for name in re.findall(r"\bQUARK_[A-Z_]+", text)}
    assert len(names) > 5
    for name in names:
        monkeypatch.setenv(name, "1")
    assert {name.lower() for name in names} == {f"quark_{name}" for name in _quark.environment()}


def test_kubernetes_accepts_the_manifests() -> None:
    documents = list(yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text()))
    assert [document["kind"] for document in documents] == ["Service", "NetworkPolicy", "PodDisruptionBudget", "StatefulSet"]
    for document in documents:
        kubernetes_validate.validate(document, "1.33", strict=True)


def test_the_service_tells_systemd_when_it_is_ready_and_stops_on_sigterm(tmp_path: Path) -> None:
    unit = (DEPLOY / "quark@.service").read_text()
    assert "Type=notify" in unit
    if shutil.which("systemd-analyze"):
        copy = tmp_path / "quark@.service"
        copy.write_text(unit.replace("/opt/quark/bin/quark", f"{sys.executable} -m quark"))
        checked = subprocess.run(["systemd-analyze", "verify", str(copy)], capture_output=True, text=True)
        assert "quark@" not in checked.stderr, checked.stderr
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(LIMIT)
        variables = {"SILO_ID": "a-1", "MEMBERSHIP": "gossip://127.0.0.1:0", "HTTP": "127.0.0.1:0"}
        environment = {**os.environ, "NOTIFY_SOCKET": str(tmp_path / "notify")}
        environment.update({f"QUARK_{name}": value for name, value in variables.items()})
        service = subprocess.Popen([sys.executable, "-m", "quark", "run", str(DEPLOY / "service.py")], env=environment)
        try:
            assert systemd.recv(100) == b"READY=1"
            service.send_signal(signal.SIGTERM)
            assert systemd.recv(100) == b"STOPPING=1"
            assert service.wait(LIMIT) == 0
        finally:
            service.kill()


@pytest.fixture
def compose(tmp_path: Path) -> Iterator[List[str]]:
    """The command for Compose, with images that have this machine's programs instead of downloaded ones."""
    program = compose_program()
    image = "quark-test-deploy"
    create_image(image)
    python = Path(sys.executable).resolve().parent
    programs = postgres_program("initdb").resolve().parent
    folders = {"/usr", "/etc/passwd", str(python.parent), sys.prefix, str(programs.parent)}
    mounts = [f"{folder}:{folder}:ro" for folder in sorted(folders) if folder == "/usr" or not folder.startswith("/usr/")]
    path = f"{Path(sys.executable).parent}:{programs}:/usr/bin:/bin"
    silo = {
        "image": image,
        "volumes": [*mounts, f"{DEPLOY}/service.py:/service.py:ro", f"{DEPLOY}/web.py:/web.py:ro"],
        "environment": {"PATH": path, "HOME": "/tmp"},
    }
    # What the real image does with its variables.
    start = (
        "echo $$POSTGRES_PASSWORD > /tmp/word && initdb -U $$POSTGRES_USER --pwfile /tmp/word -E UTF8 -N /data/pg"
        " && echo CREATE DATABASE $$POSTGRES_USER | postgres --single -D /data/pg postgres"
        " && echo host all all all scram-sha-256 > /data/pg/pg_hba.conf && exec postgres -D /data/pg -h 0.0.0.0 -k /tmp"
    )
    server = {"image": image, "volumes": mounts, "environment": {"PATH": path}, "user": "65534", "entrypoint": ["sh", "-c", start]}
    changes: Dict[str, Any] = {"version": "3.7", "services": {"web": silo, "worker": silo, "postgres": server}}
    # An older Compose wants a version in each file, which a newer one ignores.
    original = yaml.safe_load((DEPLOY / "compose.yaml").read_text())
    for name, content in (("compose.yaml", {"version": "3.7", **original}), ("changes.yaml", changes)):
        (tmp_path / name).write_text(yaml.safe_dump(content))
    command = [*program, "-p", f"quark-test-{os.getpid()}", "-f", str(tmp_path / "compose.yaml"), "-f", str(tmp_path / "changes.yaml")]
    yield command
    subprocess.run([*command, "down", "--volumes", "--timeout", "20"], capture_output=True)


def test_compose_starts_a_cluster(compose: List[str]) -> None:
    started = subprocess.run([*compose, "up", "--detach", "--no-build"], capture_output=True, text=True)
    assert started.returncode == 0, started.stderr

    def add(customer: str) -> bytes:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:8000/{customer}/apple", b"", LIMIT) as answer:
            return answer.read()
        return b""

    deadline = time.monotonic() + LIMIT
    while not add("early"):
        keep_waiting(deadline, "the web process and a worker")
        time.sleep(0.2)
    status, deadline = [*compose, "exec", "-T", "web", "python", "-m", "quark", "status"], time.monotonic() + LIMIT
    while (found := subprocess.run(status, capture_output=True, text=True)).stdout.count(" healthy ") < 2:
        keep_waiting(deadline, f"two workers: {found}")
    assert found.stdout.count("  through the database\n") == 2
    assert [add(f"customer-{number % 8}") for number in range(16)] == [b"1\n"] * 8 + [b"2\n"] * 8
