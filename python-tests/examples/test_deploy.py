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

pytestmark = pytest.mark.one_python

DEPLOY = ROOT / "deploy"
CLUSTER = DEPLOY / "cluster"
#: Seconds to wait for an event before a test fails.
LIMIT = 30.0


class Cart(quark.Actor):
    def add(self, item: str) -> None:
        if item == "none":
            raise ValueError(item)

    @quark.job
    def order(self) -> None:
        quark.step("count", int, "none").retry(quark.Retry(attempts=1)).blocking()


@quark.task
def deployed() -> None: ...


def known_metrics() -> str:
    """Returns the metrics text of a silo with a store, waiting messages and a peer, after successful and failed calls and jobs."""
    options: Any = {"membership": "memory://deploy", "storage": "memory://deploy", "actors": [Cart], "tasks": [deployed]}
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
        while not all(name in a.metrics_text() + b.metrics_text() for name in ("quark_unawaited", "quark_jobs_troubled", "quark_jobs_backlog")):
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
    texts = [path.read_text() for path in DEPLOY.rglob("*") if path.suffix in (".yaml", ".service")]
    names = {name for text in texts for name in re.findall(r"\bQUARK_[A-Z_]+", text)}
    assert len(names) > 5
    for name in names:
        monkeypatch.setenv(name, "1")
    assert {name.lower() for name in names} == {f"quark_{name}" for name in _quark.environment()}


@pytest.mark.parametrize(
    "file, kinds",
    [
        ("kubernetes.yaml", ["Deployment"]),
        ("kubernetes-check.yaml", ["Job"]),
        ("cluster/kubernetes.yaml", ["Service", "NetworkPolicy", "PodDisruptionBudget", "StatefulSet"]),
    ],
)
def test_kubernetes_accepts_the_manifests(file: str, kinds: List[str]) -> None:
    documents = list(yaml.safe_load_all((DEPLOY / file).read_text()))
    assert [document["kind"] for document in documents] == kinds
    for document in documents:
        kubernetes_validate.validate(document, "1.33", strict=True)


@pytest.mark.parametrize("file", ["compose.yaml", "kubernetes.yaml", "quark-worker@.service", "cluster/compose.yaml", "cluster/quark@.service"])
def test_each_platform_waits_long_for_running_tasks(file: str) -> None:
    text = (DEPLOY / file).read_text()
    assert "--drain" not in text
    [wait] = re.findall(r"(?:stop_grace_period: |terminationGracePeriodSeconds: |TimeoutStopSec=)(\d+)", text)
    assert int(wait) >= 3600


def test_the_pod_of_a_worker_needs_only_the_database_and_its_check_stops_code_without_the_task(postgres_url: str, cluster_name: str, tmp_path: Path) -> None:
    def command(file: str, module: Path) -> List[str]:
        [container] = yaml.safe_load((DEPLOY / file).read_text())["spec"]["template"]["spec"]["containers"]
        return [sys.executable, "-m", *(str(module) if word == "/shop.py" else word for word in container["command"])]

    def check(module: Path) -> int:
        return subprocess.run(command("kubernetes-check.yaml", module), env=environment).returncode

    environment = {**os.environ, "QUARK_STORAGE": postgres_url, "QUARK_CLUSTER": cluster_name}
    (tmp_path / "shop.py").write_text((DEPLOY / "shop.py").read_text().replace("send_receipt", "renamed"))
    assert check(DEPLOY / "shop.py") == 0
    starting = [sys.executable, "-c", "import shop; print(shop.send_receipt.start('ann').id)"]
    job = subprocess.check_output(starting, env=environment, cwd=DEPLOY, text=True).strip()
    assert (check(DEPLOY / "shop.py"), check(tmp_path / "shop.py")) == (0, 1)
    worker = subprocess.Popen(command("kubernetes.yaml", DEPLOY / "shop.py"), env={**environment, "QUARK_HTTP": "127.0.0.1:0"})
    try:
        waiting = [sys.executable, "-c", f"import quark; print(quark.find_job({job!r}).result({LIMIT}))"]
        assert subprocess.check_output(waiting, env=environment, text=True) == "sent to ann\n"
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(LIMIT) == 0
    finally:
        worker.kill()


@pytest.mark.parametrize("file, module", [("quark-worker@.service", "shop.py"), ("cluster/quark@.service", "cluster/service.py")])
def test_the_service_tells_systemd_when_it_is_ready_and_stops_on_sigterm(tmp_path: Path, file: str, module: str) -> None:
    unit = (DEPLOY / file).read_text()
    assert "Type=notify" in unit
    if shutil.which("systemd-analyze"):
        copy = tmp_path / "quark@.service"
        copy.write_text(unit.replace("/opt/quark/bin/quark", f"{sys.executable} -m quark"))
        checked = subprocess.run(["systemd-analyze", "verify", str(copy)], capture_output=True, text=True)
        assert "quark@" not in checked.stderr, checked.stderr
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(LIMIT)
        variables = {"SILO_ID": "a-1", "MEMBERSHIP": "gossip://127.0.0.1:0", "HTTP": "127.0.0.1:0", "STORAGE": f"sqlite:{tmp_path}/jobs.db"}
        environment = {**os.environ, "NOTIFY_SOCKET": str(tmp_path / "notify")}
        environment.update({f"QUARK_{name}": value for name, value in variables.items()})
        service = subprocess.Popen([sys.executable, "-m", "quark", "run", str(DEPLOY / module)], env=environment)
        try:
            assert systemd.recv(100) == b"READY=1"
            service.send_signal(signal.SIGTERM)
            assert systemd.recv(100) == b"STOPPING=1"
            assert service.wait(LIMIT) == 0
        finally:
            service.kill()


@contextlib.contextmanager
def composed(folder: Path, tmp_path: Path) -> Iterator[List[str]]:
    """Starts the services of a folder, and gives the command for Compose. Their images have this machine's programs instead of downloaded ones."""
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
        "volumes": [*mounts, *(f"{file}:/{file.name}:ro" for file in folder.glob("*.py"))],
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
    original = yaml.safe_load((folder / "compose.yaml").read_text())
    for name, content in (("compose.yaml", {"version": "3.7", **original}), ("changes.yaml", changes)):
        (tmp_path / name).write_text(yaml.safe_dump(content))
    command = [*program, "-p", f"quark-test-{os.getpid()}", "-f", str(tmp_path / "compose.yaml"), "-f", str(tmp_path / "changes.yaml")]
    try:
        started = subprocess.run([*command, "up", "--detach", "--no-build"], capture_output=True, text=True)
        assert started.returncode == 0, started.stderr
        yield command
    finally:
        subprocess.run([*command, "down", "--volumes", "--timeout", "20"], capture_output=True)


def post(path: str) -> bytes:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:8000/{path}", b"", LIMIT) as answer:
        return answer.read()
    return b""


def first_answer(path: str) -> bytes:
    deadline = time.monotonic() + LIMIT
    while not (answer := post(path)):
        keep_waiting(deadline, "the web process")
        time.sleep(0.2)
    return answer


def wait_for_output(compose: List[str], arguments: List[str], text: str, count: int) -> str:
    """Repeats a command in the container of the web process, until its output has a text so many times."""
    command, deadline = [*compose, "exec", "-T", "web", "python", "-m", "quark", *arguments], time.monotonic() + LIMIT
    while (found := subprocess.run(command, capture_output=True, text=True)).stdout.count(text) < count:
        keep_waiting(deadline, f"{text}: {found}")
    return found.stdout


def test_compose_starts_workers_that_run_the_tasks_of_the_web_process(tmp_path: Path) -> None:
    with composed(DEPLOY, tmp_path) as compose:
        job = first_answer("ann").decode().strip()
        wait_for_output(compose, ["jobs", "show", job], "sent to ann", 1)
        wait_for_output(compose, ["status"], " healthy ", 2)


def test_compose_starts_a_cluster(tmp_path: Path) -> None:
    with composed(CLUSTER, tmp_path) as compose:
        first_answer("early/apple")
        assert wait_for_output(compose, ["status"], " healthy ", 2).count("  through the database  Cart\n") == 2
        assert [post(f"customer-{number % 8}/apple") for number in range(16)] == [b"1\n"] * 8 + [b"2\n"] * 8
