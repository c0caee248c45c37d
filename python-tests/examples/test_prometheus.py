"""A real Prometheus with the files in deploy/. The dashboard and the alerts must identify a slow silo, a busy actor and
a frozen silo.

Run as a program, this file is the silo that gets frozen: ``python -m examples.test_prometheus MEMBERSHIP CLUSTER STORAGE``.
"""

import json
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.parse
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Callable, Dict, Iterator, List, Tuple

import psycopg
import pytest
import yaml

import quark
from command_for_tests import CLUSTER, gossip
from support import LIMIT, ROOT
from time_limits import keep_waiting

pytestmark = [
    pytest.mark.one_python,
    pytest.mark.skipif(not shutil.which("prometheus"), reason="prometheus is not installed"),
]

DEPLOY = ROOT / "deploy"
#: Each series of an answer: its labels and its value.
Series = List[Tuple[Dict[str, str], float]]


class Cart(quark.Actor[int]):
    def add(self, item: str) -> None:
        self.state += 1
        if self.silo.silo_id == "slow":
            # The alert needs three times the others' time, which can exceed 0.1 s on a busy machine.
            time.sleep(0.6)


class Room(quark.Actor):
    def say(self, text: str) -> None:
        time.sleep(0.005)


def silo(silo_id: str, membership: str, cluster: str, storage: str) -> quark.blocking.Silo:
    options: Dict[str, Any] = {"cluster": cluster, "storage": storage, "http": "127.0.0.1:0", "actors": [Cart, Room]}
    return quark.blocking.Silo(silo_id, membership=membership, **options)


class Prometheus:
    """A Prometheus that scrapes silos each second."""

    def __init__(self, folder: Path, addresses: Dict[str, str], rules: Path = DEPLOY / "alerts.yaml", app: str = "quark") -> None:
        config = yaml.safe_load((DEPLOY / "prometheus.yaml").read_text())
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        config["rule_files"] = [str(rules)]
        # The labels that Kubernetes service discovery would give to the pods.
        of_pod = {"__meta_kubernetes_pod_label_app": app, "__meta_kubernetes_pod_container_port_name": "http"}
        [silos] = config["scrape_configs"]
        del silos["kubernetes_sd_configs"]
        silos["static_configs"] = [
            {"targets": [address], "labels": {**of_pod, "__meta_kubernetes_pod_name": silo_id}}
            for silo_id, address in addresses.items()
        ]
        (folder / "prometheus.yaml").write_text(yaml.safe_dump(config))
        options = {"config.file": "prometheus.yaml", "storage.tsdb.path": "data", "web.listen-address": "127.0.0.1:0"}
        command = ["prometheus", *(f"--{name}={value}" for name, value in options.items())]
        self.process = subprocess.Popen(command, cwd=folder, stderr=subprocess.PIPE, text=True)
        assert self.process.stderr is not None
        said = ""
        for line in self.process.stderr:
            said += line
            listens = re.search(r'"Listening on" address=(\S+)', line)
            if listens:
                self.address = listens.group(1)
            if "Server is ready" in line:
                break
        else:
            raise AssertionError(said)
        # Drains the log, so that Prometheus does not block on a full pipe.
        self._reading = threading.Thread(target=self.process.stderr.read)
        self._reading.start()

    def close(self) -> None:
        self.process.kill()
        self._reading.join()
        self.process.communicate()

    def ask(self, query: str) -> Series:
        """Returns the present series of a query, as a panel of the dashboard gets them."""
        query = query.replace("$job", ".*").replace("$__rate_interval", "10s")
        url = f"http://{self.address}/api/v1/query?{urllib.parse.urlencode({'query': query})}"
        with urllib.request.urlopen(url, timeout=LIMIT) as answer:
            found = json.load(answer)["data"]["result"]
        return [(series["metric"], float(series["value"][1])) for series in found]

    def wait_for(self, query: str, holds: Callable[[Series], bool]) -> None:
        """Waits until the series of a query satisfy a condition."""
        deadline = time.monotonic() + LIMIT
        while not holds(found := self.ask(query)):
            keep_waiting(deadline, f"{query}\n{found}")
            time.sleep(0.2)


def repeat(calls: List[Tuple[str, str, str, bytes]], caller: quark.blocking.Silo, ended: threading.Event) -> None:
    while not ended.wait(0.05):
        caller.call_many(calls, return_exceptions=True)


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    """A Prometheus that scrapes four silos: `well`, `slow`, `busy` (with one overloaded actor) and `frozen`."""
    folder = tmp_path_factory.mktemp("prometheus")
    storage = f"sqlite:{folder}/states.db"
    with ExitStack() as cleanup:
        well = cleanup.enter_context(silo("well", "gossip://127.0.0.1:0", CLUSTER, storage))
        slow = cleanup.enter_context(silo("slow", gossip(well), CLUSTER, storage))
        busy = cleanup.enter_context(silo("busy", gossip(well), CLUSTER, storage))
        command = [sys.executable, "-m", "examples.test_prometheus", gossip(well), CLUSTER, storage]
        frozen = cleanup.enter_context(subprocess.Popen(command, cwd=ROOT / "python-tests", stdout=subprocess.PIPE, text=True))
        cleanup.callback(frozen.kill)
        assert frozen.stdout is not None
        addresses = {it.silo_id: str(it.http_endpoint) for it in (well, slow, busy)}
        addresses["frozen"] = frozen.stdout.readline().strip()
        running = Prometheus(folder, addresses)
        cleanup.callback(running.close)
        running.wait_for('quark_silo_count{quark_silo_status="active"} == 4', lambda found: len(found) == 4)

        room = next(key for key in map(str, range(1000)) if busy.owns("Room", key))
        carts = [("Cart", str(number), "add", b'["apple"]') for number in range(20)]
        carts += [("Cart", str(number), "unknown", b"[]") for number in range(5)]
        crowd = [("Room", room, "say", b'["hello"]')] * 50
        ended = threading.Event()
        for calls in (carts, crowd, crowd):
            calling = threading.Thread(target=repeat, args=(calls, well, ended))
            calling.start()
            cleanup.callback(calling.join)
        cleanup.callback(ended.set)
        frozen.send_signal(signal.SIGSTOP)
        yield running


def panels() -> Dict[str, str]:
    """Returns the queries of the dashboard by the titles of their panels."""
    dashboard = json.loads((DEPLOY / "grafana.json").read_text())
    return {panel["title"]: target["expr"] for panel in dashboard["panels"] for target in panel["targets"]}


def test_promtool_accepts_the_alerts() -> None:
    checked = subprocess.run(["promtool", "check", "rules", str(DEPLOY / "alerts.yaml")], capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_old_messages_and_those_set_aside_raise_one_alert_for_each_type(tmp_path: Path) -> None:
    def series(name: str, instance: str, actor_type: str, values: str) -> Dict[str, str]:
        labels = f'job="quark", instance="{instance}", quark_actor_type="{actor_type}"'
        return {"series": f"quark_messages_{name}{{{labels}}}", "values": values}

    def firing(minute: int, *alerts: Tuple[str, str]) -> Dict[str, Any]:
        samples = [{"labels": f'{{alertname="{name}", quark_actor_type="{kind}"}}', "value": 1} for name, kind in alerts]
        query = 'sum by (alertname, quark_actor_type) (ALERTS{alertname=~"QuarkMessages.*", alertstate="firing"})'
        return {"expr": query, "eval_time": f"{minute}m", "exp_samples": samples}

    inputs = [
        series("age_seconds", "a", "Cart", "0+60x10"),
        series("age_seconds", "b", "Cart", "0+60x10"),
        series("age_seconds", "a", "Room", "2+0x10"),
        series("set_aside", "a", "Cart", "0+0x10"),
        series("set_aside", "b", "Room", "0 0 0 1+0x7"),
    ]
    old, aside = ("QuarkMessagesWait", "Cart"), ("QuarkMessagesSetAside", "Room")
    check_rules(tmp_path, {"interval": "1m", "input_series": inputs, "promql_expr_test": [firing(2), firing(4, aside), firing(7, old, aside)]})


def firing_at(minute: int, label: str, *alerts: Tuple[str, str]) -> Dict[str, Any]:
    samples = [{"labels": f'{{alertname="{name}", {label}="{value}"}}', "value": 1} for name, value in alerts]
    query = f'sum by (alertname, {label}) (ALERTS{{{label}!="", alertstate="firing"}})'
    return {"expr": query, "eval_time": f"{minute}m", "exp_samples": samples}


def test_each_trouble_of_jobs_raises_its_alert_once_it_has_lasted(tmp_path: Path) -> None:
    minutes = {
        "failed": ("QuarkJobsFailed", 0),
        "held": ("QuarkJobsHeld", 0),
        "doubt": ("QuarkUndoInDoubt", 0),
        "failing": ("QuarkJobsKeepFailing", 3),
        "places": ("QuarkJobsPileUp", 5),
        "limit": ("QuarkJobsPileUp", 5),
        "noworker": ("QuarkJobsPileUp", 5),
        "suspects": ("QuarkJobsPileUp", 5),
        "slow": ("QuarkJobsSlow", 15),
    }
    inputs = [{"series": f'quark_jobs_troubled{{job="quark", quark_actor_type="{why}", quark_reason="{why}"}}', "values": "1+0x20"} for why in minutes]
    tests = [
        firing_at(minute, "quark_actor_type", *((name, why) for why, (name, wait) in minutes.items() if wait < minute)) for minute in (1, 4, 6, 16)
    ]
    check_rules(tmp_path, {"interval": "1m", "input_series": inputs, "promql_expr_test": tests})


def test_a_backlog_raises_its_alerts_once_it_has_lasted(tmp_path: Path) -> None:
    def series(name: str, task: str, values: str) -> Dict[str, str]:
        return {"series": f'quark_jobs_{name}{{job="quark", instance="a", quark_actor_type="{task}"}}', "values": values}

    inputs = [series("backlog", "flood", "2000+0x20"), series("backlog", "burst", "2000+0x5 0+0x15"), series("backlog_age_seconds", "stuck", "0+60x20")]
    old, high = ("QuarkBacklogOld", "stuck"), ("QuarkBacklogHigh", "flood")
    tests = [firing_at(6, "quark_actor_type"), firing_at(8, "quark_actor_type", old), firing_at(16, "quark_actor_type", old, high)]
    check_rules(tmp_path, {"interval": "1m", "input_series": inputs, "promql_expr_test": tests})


def test_the_backlog_and_the_failure_of_a_real_worker_fire_alerts_and_fill_the_first_panels(tmp_path: Path, postgres_url: str, cluster_name: str) -> None:
    may_end = threading.Event()

    @quark.task(name="export", retry=quark.Retry(attempts=1))
    def export(fails: bool = False) -> None:
        if fails:
            raise OSError("no space")
        may_end.wait()

    # The test above checks how long each must last.
    (tmp_path / "alerts.yaml").write_text(re.sub(r"(?m)^ +for: .*\n", "", (DEPLOY / "alerts.yaml").read_text()))
    options: Dict[str, Any] = {"membership": postgres_url, "storage": postgres_url, "cluster": cluster_name, "http": "127.0.0.1:0"}
    with ExitStack() as cleanup:
        database = cleanup.enter_context(psycopg.connect(postgres_url, autocommit=True))
        database.execute(quark._quark.postgres_schema())
        database.execute("SELECT quark.start_task('export', '[true]', priority => 1, cluster => %s)", [cluster_name])
        database.execute("SELECT quark.start_task('export', cluster => %s) FROM generate_series(1, 1100)", [cluster_name])
        database.execute("UPDATE quark.job SET sent = sent - 600000 WHERE cluster = %s", [cluster_name])
        cleanup.callback(database.execute, "DELETE FROM quark.job WHERE cluster = %s", [cluster_name])
        worker = cleanup.enter_context(quark.blocking.Silo("worker-1", tasks=[export], max_tasks=1, **options))
        cleanup.callback(may_end.set)
        running = Prometheus(tmp_path, {"worker-1": str(worker.http_endpoint)}, tmp_path / "alerts.yaml", "quark-worker")
        cleanup.callback(running.close)
        alerts = {"QuarkBacklogHigh", "QuarkBacklogOld", "QuarkJobsFailed"}
        running.wait_for('ALERTS{alertstate="firing", quark_actor_type="export"}', lambda found: alerts <= {labels["alertname"] for labels, _ in found})
        backlog, age, failures = ([value for _, value in running.ask(panels()[title])] for title in ("Backlog", "Age of the backlog", "Failures"))
        assert (backlog, failures) == ([1099], [1]) and age[0] >= 600


def test_only_a_store_that_goes_on_failing_raises_an_alert(tmp_path: Path) -> None:
    def series(store: str, operation: str, error: str, values: str) -> Dict[str, str]:
        labels = f'job="quark", db_system_name="{store}", db_operation_name="{operation}", error_type="{error}"'
        return {"series": f"db_client_operation_duration_seconds_count{{{labels}}}", "values": values}

    inputs = [
        series("once", "commit", "STORAGE_UNAVAILABLE", "0 0 1+0x30"),
        series("seldom", "commit", "STORAGE_UNAVAILABLE", "0+1x32"),
        series("seldom", "commit", "", "0+1000x32"),
        series("full", "commit", "STORAGE_UNAVAILABLE", "0+1x32"),
        series("full", "poll", "", "0+1000x32"),
    ]
    tests = [firing_at(minute, "db_system_name", ("QuarkStoreFails", "full")) for minute in (3, 4, 5)]
    check_rules(tmp_path, {"interval": "15s", "input_series": inputs, "promql_expr_test": tests})


def check_rules(folder: Path, test: Dict[str, Any]) -> None:
    file = folder / "test.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(DEPLOY / "alerts.yaml")], "tests": [test]}))
    checked = subprocess.run(["promtool", "test", "rules", str(file)], capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_each_panel_has_series(prometheus: Prometheus) -> None:
    for query in panels().values():
        prometheus.wait_for(query, bool)


@pytest.mark.parametrize(
    ("panel", "worst"),
    [
        ("Health", {"instance": "frozen"}),
        ("Slow silos", {"instance": "slow", "rpc_method": "Cart/add"}),
        ("Busy actors", {"instance": "busy", "quark_actor_type": "Room"}),
    ],
)
def test_the_first_panels_name_the_faults(prometheus: Prometheus, panel: str, worst: Dict[str, str]) -> None:
    [query] = [query for title, query in panels().items() if title.startswith(panel)]

    def is_first(found: Series) -> bool:
        labels, value = max(found, key=lambda series: series[1], default=({}, 0.0))
        return value > 0 and worst.items() <= labels.items()

    prometheus.wait_for(query, is_first)


def test_alerts_name_the_faults_and_no_other_silo(prometheus: Prometheus) -> None:
    faults = {("QuarkSiloUnhealthy", "frozen"), ("QuarkSiloSlow", "slow"), ("QuarkActorOverloaded", "busy")}

    def are_faults(found: Series) -> bool:
        return {(labels["alertname"], labels["instance"]) for labels, _ in found} == faults

    prometheus.wait_for('ALERTS{instance!=""}', are_faults)


if __name__ == "__main__":
    with silo("frozen", *sys.argv[1:]) as this:
        print(this.http_endpoint, flush=True)
        threading.Event().wait()
