"""`quark state import` and `export` work in batches, with the effect of one line after the other."""

import contextlib
import json
import select
import socket
import socketserver
import threading
import time
from pathlib import Path
from typing import Any, Iterator, List, Tuple

import pytest

import quark

from command_for_tests import run

JSON = {"encoding": "json", "schema": 1}


def line(actor_id: Any, **fields: Any) -> str:
    return json.dumps({"type": "Cart", "id": str(actor_id), **fields}, separators=(",", ":")) + "\n"


def state(actor_id: Any, value: int = 0) -> str:
    return line(actor_id, **JSON, state=value)


def pair(actor_id: Any, key: int, value: int = 0) -> str:
    return line(actor_id, map="stock", key=key, **JSON, value=value)


def entry(actor_id: Any, position: int) -> str:
    return line(actor_id, log="sales", position=position, **JSON, value=0)


def reminder(actor_id: Any, due: int = 2**42) -> str:
    return line(actor_id, reminder="close", due_ms=due, method="close", encoding="json", arguments=[])


def message(actor_id: Any, number: int = 0) -> str:
    return line(actor_id, message=f"{number:032x}", queue="outside", sender="outside", sent_ms=1, body="", version=0, due_ms=0, note="")


def key(actor_id: Any) -> str:
    return line(actor_id, idempotency_key="order", method="add", until_ms=2**42, answer="")


class Store:
    """Runs the command on one store."""

    def __init__(self, url: str, cluster: str) -> None:
        self.url, self.cluster = url, cluster

    def run(self, *words: str, **options: Any) -> Any:
        return run("state", *words, "--storage", self.url, "--cluster", self.cluster, **options)

    def imports(self, lines: List[str], *words: str) -> str:
        ended = self.run("import", *words, input="".join(lines))
        assert ended.returncode == 0, ended.stderr
        return ended.stdout.partition(" (")[0].strip()

    def export(self) -> List[str]:
        ended = self.run("export")
        assert ended.returncode == 0, ended.stderr
        return ended.stdout.splitlines(True)


@pytest.fixture
def store(request: pytest.FixtureRequest, tmp_path: Path, cluster_name: str) -> Store:
    kind = getattr(request, "param", "sqlite")
    return Store(f"sqlite:{tmp_path}/states.db" if kind == "sqlite" else request.getfixturevalue(f"{kind}_url"), cluster_name)


@contextlib.contextmanager
def counted(url: str) -> Iterator[Tuple[str, List[int]]]:
    """Gives the URL of a proxy for a Redis, and a list that gets an item for each round trip."""
    host, port = url.removeprefix("redis://").split(":")
    trips: List[int] = []

    class Forward(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection((host, int(port))) as server, contextlib.suppress(ConnectionError):
                for end in (server, self.request):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                has_answered = True
                while True:
                    source = select.select([server, self.request], [], [])[0][-1]
                    if source is self.request and has_answered:
                        trips.append(1)
                        time.sleep(0.003)  # The distance to the server, without which a pipeline would count as many trips.
                    has_answered = source is server
                    if not (data := source.recv(1 << 20)):
                        return
                    (self.request if source is server else server).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forward) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.01]).start()
        try:
            yield f"redis://127.0.0.1:{proxy.server_address[1]}", trips
        finally:
            proxy.shutdown()


def test_no_kind_of_line_takes_a_round_trip_for_each_actor(redis_url: str, cluster_name: str):
    actors = range(500)
    lines = [one for n in actors for one in (state(n), line(n, log="sales", start=0), entry(n, 0), line(n, map="stock"), pair(n, 1))]
    lines += [kind(n) for kind in (reminder, message, key) for n in actors]
    with counted(redis_url) as (url, trips):
        store = Store(url, cluster_name)
        for work, result in [
            (lambda: store.imports(lines), "4000 imported"),
            (lambda: store.imports(lines), "500 imported, 3500 kept"),
            (lambda: store.imports(lines, "--replace"), "4000 imported"),
            (lambda: sorted(store.export()), sorted(lines)),
        ]:
            trips.clear()
            assert work() == result
            assert len(trips) < len(actors)


@pytest.mark.parametrize("store", ["sqlite", "redis", "postgres"], indirect=True)
def test_of_equal_lines_the_first_stays_unless_the_import_replaces(store: Store):
    first, second = ([state("a", n), line("a", map="stock"), pair("a", 1, n), reminder("a", 2**42 + n)] for n in (1, 2))
    assert store.imports(first + second) == "4 imported, 4 kept"
    assert store.export() == first
    assert store.imports(first + second, "--replace") == "8 imported"
    assert store.export() == second


@pytest.mark.parametrize(
    "bad, says",
    [
        (entry("a", 1), "position=1: the log sales goes on at 0"),
        (reminder("b"), "there is no state of Cart/b, to which the reminder belongs"),
        (pair("b", 1), "there is no state of Cart/b, to which stock belongs"),
        (pair("a", 1).replace('"json"', '"text"'), "encoding='text': the state of Cart/a has the encoding json"),
        (pair("a", 1).replace('"key":1', '"key":1.5'), "key="),
    ],
)
def test_the_lines_before_a_bad_one_are_stored_and_none_after_it(store: Store, bad: str, says: str):
    before, after = [state("a"), message("a"), key("a")], [state("b"), reminder("a"), message("b"), key("b")]
    ended = store.run("import", input="".join([*before, bad, *after]))
    assert ended.returncode == 2 and f"line 4: {says}" in ended.stderr and "; 3 imported" in ended.stderr, ended.stderr
    assert store.export() == before


def test_the_pairs_that_a_long_map_lacks_are_added_in_any_order(store: Store):
    store.imports([state("a"), *(pair("a", n, 1) for n in range(0, 4400, 2))])
    assert store.imports([pair("a", n, 2) for n in (4401, 4398, 2001, 2000, 1998, 1, 0)]) == "3 imported, 4 kept"
    assert [one for one in store.export() if '"value":2' in one] == [pair("a", n, 2) for n in (1, 2001, 4401)]


def test_an_actor_from_a_silo_gets_no_rows_in_any_batch_and_a_deleted_one_is_imported(store: Store):
    direct = quark._quark.Store(store.url, store.cluster)
    for name in "ab":
        direct.save("Cart", name, None, "json", 1, "web-1", b"1")
    direct.delete("Cart", "b", direct.load("Cart", "b")[2])
    assert store.imports([state("b"), state("a"), *(pair("a", n) for n in range(2100))]) == "1 imported, 2101 kept"
    assert store.export() == [state("a", 1), state("b")]


def test_a_long_queue_is_exported_whole(store: Store):
    lines = [message("a", n) for n in range(1100)]
    store.imports(lines)
    assert store.export() == lines
