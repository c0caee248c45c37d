"""`quark state`, beside a silo that uses the same store."""

import asyncio
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any, Dict, Iterator, List, Tuple

import pytest

import quark
from quark.testing import Cluster

from command_for_tests import CLUSTER, run, wrong
from support import until


class Cart(quark.Actor[Dict[str, int]]):
    def add(self, item: str, quantity: int) -> int:
        self.state[item] = self.state.get(item, 0) + quantity
        return self.state[item]


class Packed(quark.Actor[Dict[str, int]]):
    encoding = "msgpack"

    def set(self, value: int) -> None:
        self.state["value"] = value


class Sender(quark.Actor):
    has_money = False

    def remind_of(self, method: str) -> None:
        self.remind(method, after=1.0, every=86400 if method == "send" else None)

    def send(self) -> None:
        pass

    def pay(self) -> None:
        if not self.has_money:
            raise ValueError("no money")


@pytest.fixture
def url(tmp_path: Path) -> str:
    return f"sqlite:{tmp_path}/states.db"


@pytest.fixture
def silo(url: str) -> Iterator[quark.blocking.Silo]:
    membership = f"memory://{CLUSTER}"
    with quark.blocking.Silo("a", membership=membership, cluster=CLUSTER, actors=[Cart, Packed], storage=url) as silo:
        silo.actor(Cart, "ann").add("apple", 3)
        silo.actor(Cart, "bob").add("pear", 2**60)
        silo.actor(Packed, "1").set(7)
        yield silo


def states(*words: str, **options: Any) -> Any:
    ended = run("state", *words, **options)
    # On a busy machine, a long import or export shows its progress.
    assert (ended.returncode, re.sub(r"quark: [\d,]+ lines \w+\n", "", os.fsdecode(ended.stderr))) == (0, ""), ended
    return ended.stdout


def test_states_are_listed_and_shown(silo: Any, url: str):
    lines: List[str] = states("list", "--storage", url).splitlines()
    assert lines[0].split() == ["TYPE", "ID", "BYTES", "SCHEMA", "WRITTEN", "BY"] and len(lines) == 4
    assert re.fullmatch(r"Cart +ann +11 +1 +\d{4}-\d\d-\d\d \d\d:\d\d:\d\d +a", lines[1])
    assert len(states("list", "Cart", env={"QUARK_STORAGE": url}).splitlines()) == 3
    assert states("show", "Cart", "ann", "--storage", url) == '{\n  "apple": 3\n}\n'
    assert json.loads(states("show", "Packed", "1", "--storage", url)) == {"value": 7}


def test_exported_states_can_be_imported_elsewhere(silo: Any, url: str, tmp_path: Path):
    lines = states("export", "--storage", url)
    assert lines.splitlines()[0] == '{"type":"Cart","id":"ann","encoding":"json","schema":1,"state":{"apple":3}}'
    other = f"sqlite:{tmp_path}/other.db"
    assert states("import", "--storage", other, input=lines) == "3 imported\n"
    assert states("export", "--storage", other) == lines
    assert states("export", "Packed", "--storage", other) == lines.splitlines(True)[2]
    silo.actor(Cart, "ann").add("apple", 1)
    [ann, *_] = lines.splitlines()
    said = "0 imported, 1 kept (--replace overwrites)\n"
    assert states("import", "--storage", url, input=ann) == said
    assert states("import", "--replace", "--storage", url, input=ann) == "1 imported\n"
    with pytest.raises(quark.ConflictError, match="silo quark-state stored first"):
        silo.actor(Cart, "ann").add("apple", 1)
    assert silo.actor(Cart, "ann").add("apple", 1) == 4


def test_a_deleted_state_is_gone(silo: Any, url: str):
    assert states("delete", "Cart", "ann", "--storage", url) == ""
    with pytest.raises(quark.ConflictError, match="it was deleted"):
        silo.actor(Cart, "ann").add("apple", 1)
    assert silo.actor(Cart, "ann").add("apple", 1) == 1


def test_reminders_are_listed_and_moved_and_those_that_were_set_aside_can_go_on(url: str, tmp_path: Path):
    with Cluster() as cluster:
        options: Any = {"membership": cluster.url, "cluster": CLUSTER, "storage": url}
        with quark.blocking.Silo("a", actors=[Sender], **options) as silo:
            for method in ("send", "pay"):
                silo.actor(Sender, "1").remind_of(method)
            cluster.advance(hours=25)
            lines = states("reminders", "--storage", url).splitlines()
            assert lines[0].split() == ["TYPE", "ID", "NAME", "DUE", "EVERY", "PROBLEM"] and len(lines) == 3
            assert re.fullmatch(r"Sender +1 +pay +\d{4}-\d\d-\d\d \d\d:\d\d:\d\d[+-]\d{4} +ValueError: no money", lines[1])
            assert re.fullmatch(r"Sender +1 +send +\d{4}-\d\d-\d\d \d\d:\d\d:\d\d[+-]\d{4} +86400 s", lines[2])
            assert len(states("reminders", "Cart", "--storage", url).splitlines()) == 1
            exported = states("export", "--storage", url)
            other = f"sqlite:{tmp_path}/other.db"
            assert states("import", "--storage", other, input=exported) == "3 imported\n"
            assert states("export", "--storage", other) == exported
            said = "0 imported, 3 kept (--replace overwrites)\n"
            assert states("import", "--storage", other, input=exported) == said
            states("delete", "Sender", "1", "--storage", other)
            alone = exported.splitlines()[1]
            assert "there is no state of Sender/1" in wrong("state", "import", "--storage", other, input=alone, code=2)
            Sender.has_money = True
            assert states("retry", "Sender", "1", "pay", "--storage", url) == ""
            cluster.advance(minutes=1)
        assert len(states("reminders", "Sender", "--storage", url).splitlines()) == 2
    states("delete", "Sender", "1", "--storage", url)
    assert len(states("reminders", "--storage", url).splitlines()) == 1
    assert "Sender/1 has no reminder send" in wrong("state", "retry", "Sender", "1", "send", "--storage", url, code=2)


class Shop(quark.Actor[int]):
    sales = quark.Log[Dict[str, int]]()
    stock = quark.Map[Tuple[str, int], int]()

    def sell(self, count: int) -> int:
        for number in range(count):
            self.sales.append({"number": number})
            self.stock["ü\0", number] = number
        self.sales.trim(before=1)
        self.enqueue(self.silo.actor(Cart, "ann").add, "apple", count)
        self.enqueue(self.silo.actor(Cart, "ann").add, "apple", 1)
        return self.sales.end

    def close(self) -> None:
        self.delete()

    def look(self) -> Any:
        return self.sales.start, self.sales.blocking.last(1), self.stock.blocking.items(limit=1, reverse=True)


@pytest.mark.parametrize("kind", ["redis", "postgres"])
def test_a_whole_cluster_moves_to_another_kind_of_store(url: str, kind: str, cluster_name: str, request: pytest.FixtureRequest):
    server = request.getfixturevalue(f"{kind}_url")

    def start(storage: str, *actors: Any) -> quark.blocking.Silo:
        return quark.blocking.Silo("a", membership=f"memory://{cluster_name}", cluster=cluster_name, actors=actors, storage=storage)

    old, new = (["--storage", storage, "--cluster", cluster_name] for storage in (url, server))
    with start(url, Shop) as silo:
        assert silo.actor(Shop, "1", idempotency_key="order 17").sell(2500) == 2500
    shown = run("state", "show", "Shop", "1", *old)
    assert (shown.stdout, shown.stderr) == ("0\n", "log sales: 2499 entries from position 1\nmap stock\n")
    assert states("show", "Shop", "1", "sales", *old).splitlines()[:2] == [
        '{"type":"Shop","id":"1","log":"sales","start":1}',
        '{"type":"Shop","id":"1","log":"sales","position":1,"encoding":"json","schema":1,"value":{"number":1}}',
    ]
    assert re.search(r"Shop +1 +sell +order 17 +\d{4}-", states("keys", *old))
    lines = states("export", *old)
    # An import that was interrupted goes on where it has stopped.
    assert states("import", *new, input="".join(lines.splitlines(True)[:3000])) == "3000 imported\n"
    assert states("import", *new, input=lines) == "2005 imported, 3000 kept (--replace overwrites)\n"
    assert states("import", "--replace", *new, input=lines) == "5005 imported\n"
    assert states("export", *new) == lines
    with start(server, Shop, Cart) as silo:
        assert silo.actor(Shop, "1", idempotency_key="order 17").sell(2500) == 2500
        assert silo.actor(Shop, "1").look() == (1, [{"number": 2499}], [(("ü\0", 2499), 2499)])
        asyncio.run(until("the messages have arrived", lambda: silo.actor(Cart, "ann").add("apple", 0) == 2501))
    assert "1 kept (a log is replaced only as a whole" in states("import", "--replace", *new, input=lines.splitlines()[2])
    assert states("import", *old, input=lines.replace('"position":2499', '"position":2500')).startswith("2 imported, 5003 kept")
    state = lines.splitlines()[0]
    assert "Shop/1 keeps sales, stock, which the import lacks" in run("state", "import", "--replace", *old, input=state).stderr
    gap = '{"type":"Shop","id":"1","log":"sales","position":2501,"encoding":"json","schema":1,"value":{}}'
    assert "line 1: position=2501: the log sales goes on at 2500" in wrong("state", "import", *new, input=gap, code=2)


def test_a_log_is_followed_until_its_actor_is_deleted(url: str):
    with quark.blocking.Silo("a", membership="gossip://127.0.0.1:0", cluster=CLUSTER, actors=[Shop], storage=url) as silo:
        silo.actor(Shop, "1").sell(3)
        at = ["--membership", f"gossip://127.0.0.1:0?seed={silo.silos()[0].labels['quark.gossip']}", "--cluster", CLUSTER]
        assert "the log sales now begins at 1" in wrong("follow", "Shop", "1", "sales", "--start", "0", *at, code=2)
        with subprocess.Popen([sys.executable, "-m", "quark", "follow", "Shop", "1", "sales", "--last", "1", *at], stdout=subprocess.PIPE) as command:
            assert command.stdout.readline() == b'{"position":2,"value":{"number":2}}\n'
            silo.actor(Shop, "1").close()
            assert command.wait(60) == 0 and command.stdout.read() == b""


def test_the_store_may_be_a_redis(redis_url: str, cluster_name: str):
    at = ["--storage", redis_url, "--cluster", cluster_name]
    line = '{"type":"Cart","id":"ann","encoding":"json","schema":2,"state":null}\n'
    assert states("import", *at, input=line) == "1 imported\n"
    assert states("export", *at) == line
    states("delete", "Cart", "ann", *at)


@pytest.mark.parametrize(
    "words, says",
    [
        ("list", "--storage URL is missing, and QUARK_STORAGE is not set"),
        ("show Cart --storage sqlite:x.db", r"show takes TYPE ID \[NAME\] after it"),
        ("list Cart ann --storage sqlite:x.db", "list takes at most TYPE after it"),
        ("retry Cart ann --storage sqlite:x.db", "retry takes TYPE ID NAME after it"),
        ("list --storage memory://x", "memory:// is within one process"),
        ("list --storage sqlite:/missing/x.db", "there is no file /missing/x.db"),
        ("list --storage x.db", "storage=.*must be .*sqlite:PATH"),
        ("bogus", "argument ACTION: invalid choice"),
    ],
)
def test_wrong_usage_is_explained(words: str, says: str):
    assert re.search(says, wrong("state", *words.split(), code=2))


@pytest.mark.parametrize(
    "line, says",
    [
        ("no json", "line 2: "),
        ('{"type":"Cart","id":"b","encoding":"json","schema":1}', "line 2: needs either state or base64"),
        ('{"type":"Cart","id":"b","encoding":"json","schema":-1,"state":1}', r"line 2: .*\$.schema"),
        ('{"type":"Cart","id":"","encoding":"json","schema":1,"state":1}', "line 2: id='': must have 1 to 1024 bytes"),
        ('{"type":"Cart","id":"b","encoding":"msgpack","schema":1,"state":{}}', "line 2: state is JSON, but"),
        ('{"type":"Cart","id":"b","encoding":"json","schema":1,"base64":"ew=="}', "line 2: base64 is not valid json"),
    ],
)
def test_a_wrong_line_is_named(line: str, says: str, url: str):
    good = '{"type":"Cart","id":"a","encoding":"json","schema":1,"state":{}}\n'
    ended = run("state", "import", "--storage", url, input=good + line)
    assert ended.returncode == 2 and re.search(f"{says}.*; 1 imported", ended.stderr), ended


CITY = '{"type":"User","id":"ann","encoding":"json","schema":1,"state":"Köln"}\n'


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_of_windows_are_imported_and_the_export_is_utf_8_in_any_locale(encoding: str, url: str):
    states("import", "--storage", url, input=CITY.replace("\n", "\r\n").encode(encoding), text=False)
    variables = {"PYTHONIOENCODING": "latin-1", "QUARK_STORAGE": f' "{url}" '}
    assert states("export", env=variables, text=False) == CITY.encode()


def test_other_bytes_than_utf_8_are_not_imported_and_an_empty_export_says_so(url: str):
    assert b"is not UTF-8" in run("state", "import", "--storage", url, input=CITY.encode("cp1252"), text=False).stderr
    states("import", "--storage", url, "--cluster", "shop", input=CITY.encode(), text=False)
    ended = run("state", "export", "--storage", url)
    assert (ended.returncode, ended.stdout) == (0, "") and f"the cluster {CLUSTER} has no state" in ended.stderr


def test_a_damaged_record_is_named_and_survives_a_backup(url: str, tmp_path: Path):
    store, other = quark._quark.Store(url, CLUSTER), f"sqlite:{tmp_path}/other.db"
    for name, data in (("ann", b'{"mean":nan}'), ("bob", b"2")):
        store.save("User", name, None, "json", 1, "a", data)
    ended = run("state", "export", "--storage", url)
    assert ended.returncode == 0 and "the state of User/ann is not valid json" in ended.stderr
    assert states("import", "--storage", other, input=ended.stdout) == "2 imported\n"
    assert quark._quark.Store(other, CLUSTER).load("User", "ann")[-1] == b'{"mean":nan}'


def test_a_blank_in_a_variable_does_not_switch_to_another_store(url: str, monkeypatch: pytest.MonkeyPatch):
    Path(url.partition(":")[2] + " ").touch()
    monkeypatch.setenv("QUARK_STORAGE", url + " ")
    with pytest.raises(quark.InvalidArgumentError, match="QUARK_STORAGE=.*ends with a blank"):
        quark.blocking.Silo.from_env(silo_id="a", membership="memory://blank", actors=[Cart])
