"""`quark status`, `quark top` and `quark web`, with silos in the process of the tests."""

import json
import re
import signal
import threading
import time
import urllib.request
from typing import Any, Dict, Iterator

import pytest

import quark
from command_for_tests import CLUSTER, child, gossip, printed, run, silo, wrong


class Room(quark.Actor):
    def say(self, text: str) -> str:
        return text

    def wait(self, seconds: float) -> None:
        time.sleep(seconds)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of a cluster with two silos that run `Room`."""
    options: Dict[str, Any] = {"cluster": CLUSTER, "actors": [Room]}
    with quark.blocking.Silo("a", membership="gossip://127.0.0.1:0", **options) as first:
        found = gossip(first)
        with quark.blocking.Silo("b", membership=found, **options) as second:
            next(event for event in first.events(since=()) if event.silo.silo_id == "b")
            next(event for event in second.events(since=()) if event.silo.silo_id == "a")
            second.actor(Room, "lobby").say("hello")
            yield found


def test_status_shows_silos_and_succeeds_if_all_are_well(url: str) -> None:
    lines = printed("status", "--membership", url).splitlines()
    assert lines[0] == f"cluster {CLUSTER}: 2 silos"
    assert lines[2].split() == ["silo", "status", "health", "share", "actors", "running", "queued", "uptime", "version", "address", "types"]
    assert [line.split()[-1] for line in lines[3:]] == ["Room", "Room"]
    assert [line.split()[:3] for line in lines[3:]] == [["a", "active", "healthy"], ["b", "active", "healthy"]]


def test_status_fails_if_a_silo_does_not_answer() -> None:
    with silo("a") as a, silo("frozen", "--membership", a.gossip) as frozen:
        a.wait_for("frozen")
        frozen.process.send_signal(signal.SIGSTOP)
        # Retries, because a client that joins around the eviction of `frozen` may see neither the silo nor its loss.
        deadline = time.monotonic() + 60
        while (ended := run("status", "--membership", a.gossip)).returncode == 0 and time.monotonic() < deadline:
            time.sleep(0.2)
    assert ended.returncode == 1, ended
    told = "^frozen: (does not answer: |disappeared without a stop$)|^a: is degraded: silos: no answer from frozen$"
    assert re.search(told, ended.stdout, re.MULTILINE), ended


def test_a_list_of_addresses_is_refused() -> None:
    for command in ("status", "top", "web"):
        assert "tells only the addresses of silos" in wrong(command, "--membership", "static://a@127.0.0.1:1", code=2)


def test_status_explains_the_place_of_an_actor(url: str) -> None:
    said = printed("status", "Room/lobby", "--membership", url)
    owner = json.loads(printed("status", "Room/lobby", "--json", "--membership", url))["owner"]
    assert said.startswith(f"Room/lobby belongs to {owner} at 127.0.0.1:")
    assert "one of 2 silos that serve the type" in said
    assert "live for " in said and "idle for " in said and "0 requests wait" in said
    assert "not live" in printed("status", "Room/empty", "--membership", url)
    assert "must be TYPE/ID" in wrong("status", "Room", "--membership", url, code=2)


def test_top_finds_an_actor_that_keeps_others_waiting(url: str) -> None:
    with quark.blocking.Client(membership=url, cluster=CLUSTER) as client:
        calls = [("Room", "full", "wait", b"[0.1]")] * 60
        crowd = threading.Thread(target=client.call_many, args=(calls,))
        crowd.start()
        said = printed("top", "--once", "--membership", url)
        crowd.join()
    owner = printed("status", "Room/full", "--json", "--membership", url)
    assert re.search(rf"^{json.loads(owner)['owner']}: \d+ requests wait for the actor Room/full$", said, re.MULTILINE)
    assert "Room/wait" in said, said


def test_web_serves_the_page(url: str) -> None:
    with child("web", "--listen", "127.0.0.1:0", "--membership", url) as web:
        address, token = web.wait_for(r"(http://\S+)/#token=(\S+)\n").groups()
        with urllib.request.urlopen(urllib.request.Request(f"{address}/status", headers={"X-Quark-Token": token}), timeout=20) as answer:
            assert {silo["id"] for silo in json.load(answer)["silos"]} == {"a", "b"}
        assert web.end(signal.SIGINT) == 130
