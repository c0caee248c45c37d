"""Metrics, the HTTP server, and settings from the environment."""

import json
import threading
import urllib.error
import urllib.request
from typing import Any, Dict, Iterator, Optional, Tuple

import pytest

import quark


class Cart(quark.Actor):
    def add(self, item: str) -> str:
        return item

    def break_down(self) -> None:
        raise RuntimeError("out of order")


@pytest.fixture(scope="module")
def silos() -> "Iterator[Tuple[quark.blocking.Silo, quark.blocking.Silo]]":
    """Two silos that run `Cart`. The first one has an HTTP server and a store."""
    options: Dict[str, Any] = {"membership": "memory://metrics", "actors": [Cart], "storage": "memory://metrics"}
    with quark.blocking.Silo("a", http="127.0.0.1:0", **options) as a, quark.blocking.Silo("b", **options) as b:
        for number in range(20):
            for silo in (a, b):
                silo.actor(Cart, f"cart-{number}").add("apple")
        with pytest.raises(quark.HandlerFailedError):
            b.actor(Cart, next(key for key in map(str, range(99)) if a.owns("Cart", key))).break_down()
        yield a, b


def points(silo: quark.blocking.Silo, name: str) -> "Dict[Tuple[str, ...], Any]":
    """Returns the values of a metric by its attributes."""
    [metric] = [metric for metric in silo.metrics() if metric.name == name]
    return {tuple(value for _, value in sorted(attributes.items())): value for attributes, value in metric.points}


def get(silo: quark.blocking.Silo, path: str, **headers: str) -> "Tuple[int, str, str]":
    return get_from(silo.http_endpoint, path, **headers)


def get_from(address: "Optional[str]", path: str, **headers: str) -> "Tuple[int, str, str]":
    """Returns status, type and body of an answer."""
    request = urllib.request.Request(f"http://{address}{path}", headers=headers)
    try:
        with urllib.request.urlopen(request, timeout=20) as answer:
            return answer.status, answer.headers["content-type"], answer.read().decode()
    except urllib.error.HTTPError as answer:
        with answer:
            return answer.code, answer.headers["content-type"], answer.read().decode()


def test_requests_and_calls_are_measured(silos: Any) -> None:
    a, b = silos
    owned = sum(a.owns("Cart", f"cart-{number}") for number in range(20))
    served = points(a, "rpc.server.call.duration")
    assert sum(served["Cart/add", "quark"].counts) == 2 * owned
    assert served["Cart/add", "quark"].sum > 0
    # Failures are labelled with their error code.
    assert sum(served["HANDLER_FAILED", "Cart/break_down", "quark"].counts) == 1
    # The client metric counts only calls to other silos.
    called = points(b, "rpc.client.call.duration")
    assert sum(called["Cart/add", "quark"].counts) == owned
    assert sum(points(a, "quark.queue.duration")[("Cart",)].counts) == 2 * owned + 1


def test_actors_and_silos_are_counted(silos: Any) -> None:
    a, b = silos
    counts = [points(silo, "quark.actor.count")[("Cart",)] for silo in (a, b)]
    assert min(counts) > 0 and 20 <= sum(counts) <= 21
    assert points(a, "quark.silo.count")[("active",)] == 2
    assert sum(points(silo, "quark.ring.share")[("Cart",)] for silo in (a, b)) == pytest.approx(1)
    assert points(a, "quark.request.count") == {("Cart", "queued"): 0, ("Cart", "running"): 0}
    assert sum(points(a, "quark.activation.duration")[("Cart",)].counts) >= counts[0]
    assert points(a, "quark.health")[()] == 0
    assert sum(points(a, "db.client.operation.duration")["load", "memory"].counts) >= counts[0]


def test_prometheus_gets_the_same_numbers(silos: Any) -> None:
    a, _ = silos
    status, kind, text = get(a, "/metrics")
    assert (status, kind) == (200, "text/plain; version=0.0.4; charset=utf-8")
    count = sum(points(a, "rpc.server.call.duration")["Cart/add", "quark"].counts)
    line = 'rpc_server_call_duration_seconds_count{rpc_system_name="quark",rpc_method="Cart/add"}'
    assert f"{line} {count}\n" in text
    assert f"{line} {count}\n" in a.metrics_text()
    assert "cart-1" not in text and 'silo="' not in text, "ids of actors and silos are no labels"


def test_a_silo_is_alive_and_ready_until_it_leaves() -> None:
    stopping, answered = threading.Event(), threading.Event()

    def wait(request: quark.Request) -> None:
        stopping.set()
        answered.wait(20)

    # A silo that waits for `min_silos` is ready, because Kubernetes starts the next silo only after this one is ready.
    a = quark.blocking.Silo("a", membership="memory://probes", handler=wait, http="127.0.0.1:0")
    waiting = quark.blocking.Silo("b", membership="memory://probe", handler=wait, http="127.0.0.1:0", min_silos=2)
    with waiting:
        assert get(waiting, "/readyz")[::2] == (200, "ready\n")
    with a:
        assert get(a, "/livez")[::2] == (200, "alive\n")
        assert get(a, "/readyz")[::2] == (200, "ready\n")
        address = a.http_endpoint
        a.notify("T", "1", "wait")
        assert stopping.wait(20)
        leaving = threading.Thread(target=a.stop)
        leaving.start()
        while get_from(address, "/readyz")[0] == 200:
            pass
        assert get_from(address, "/readyz")[::2] == (503, "leaving\n")
        assert get_from(address, "/livez")[0] == 200
        answered.set()
        leaving.join()


def test_the_page_and_its_data_are_for_this_machine(silos: Any) -> None:
    a, _ = silos
    status, kind, page = get(a, "/")
    assert (status, kind) == (200, "text/html; charset=utf-8") and "<title>" in page
    status, kind, data = get(a, "/status")
    assert (status, kind) == (200, "application/json")
    assert [silo["id"] for silo in json.loads(data)["silos"]] == ["a", "b"]
    actor = json.loads(get(a, "/status?actor=Cart%2Fcart-1")[2])
    assert (actor["owner"], actor["live"]["phase"]) == (a.owner("Cart", "cart-1"), "idle")
    assert get(a, "/status?actor=Cart")[::2] == (400, 'actor="Cart": must be TYPE/ID, as in Cart/ann\n')
    # Guards against DNS rebinding: a foreign host name is refused even if it resolves to 127.0.0.1.
    for path in ("/", "/status"):
        assert get(a, path, Host="evil.example:80")[0] == 403
    assert get(a, "/nothing")[0] == 404
    request = urllib.request.Request(f"http://{a.http_endpoint}/metrics", method="POST", data=b"")
    with pytest.raises(urllib.error.HTTPError, match="405") as refused:
        urllib.request.urlopen(request, timeout=20)
    refused.value.close()


def test_a_taken_address_is_refused_at_the_start(silos: Any) -> None:
    a, _ = silos
    silo = quark.blocking.Silo("c", membership="memory://taken", handler=lambda request: b"", http=a.http_endpoint)
    with pytest.raises(quark.AddressInUseError, match=f"http={a.http_endpoint}"):
        silo.start()


def test_settings_come_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {
        "SILO_ID": "web-1",
        "MEMBERSHIP": "memory://environment",
        "CLUSTER": "shop",
        "HTTP": "127.0.0.1:0",
        "VIRTUAL_NODES": "300",
        "STORAGE": "",
        # Made by Kubernetes for a service called `quark`.
        "PORT": "tcp://10.0.0.1:4000",
        "SERVICE_HOST": "10.0.0.1",
    }.items():
        monkeypatch.setenv(f"QUARK_{name}", value)
    with quark.blocking.Silo.from_env(handler=lambda request: request.payload) as silo:
        assert (silo.silo_id, silo.silos()[0].virtual_nodes) == ("web-1", 300)
        assert get(silo, "/livez")[0] == 200
        with quark.blocking.Client.from_env() as client:
            assert client.call("Echo", "ann", "echo", b"hello") == b"hello"
            assert client.http_endpoint is None
    # Without actors, a `storage` argument is an error, but QUARK_STORAGE is ignored.
    monkeypatch.setenv("QUARK_STORAGE", "memory://environment")
    with pytest.raises(quark.InvalidArgumentError, match="storage"):
        quark.blocking.Silo.from_env("web-2", handler=lambda request: b"", storage="memory://given")
    other = quark.blocking.Silo.from_env("web-2", handler=lambda request: b"", virtual_nodes=10)
    with other:
        assert (other.silo_id, other.silos()[0].virtual_nodes) == ("web-2", 10)


@pytest.mark.parametrize(
    ("name", "value", "problem"),
    [
        ("MIN_SILOS", "three", 'QUARK_MIN_SILOS="three": must be a whole number'),
        ("ALLOW_PLAINTEXT", "maybe", 'QUARK_ALLOW_PLAINTEXT="maybe": must be true or false'),
        ("MEMBERSHIP", "", "membership is missing, and QUARK_MEMBERSHIP is not set"),
        ("TLS_KEY", "key.pem", "QUARK_TLS_AUTHORITY is missing"),
    ],
)
def test_a_wrong_variable_is_named(monkeypatch: pytest.MonkeyPatch, name: str, value: str, problem: str) -> None:
    monkeypatch.setenv("QUARK_SILO_ID", "web-1")
    monkeypatch.setenv("QUARK_MEMBERSHIP", "memory://wrong")
    monkeypatch.setenv(f"QUARK_{name}", value)
    with pytest.raises(quark.InvalidArgumentError) as raised:
        quark.blocking.Silo.from_env(handler=lambda request: b"")
    assert problem in str(raised.value)
