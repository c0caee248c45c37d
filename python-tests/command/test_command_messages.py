"""`quark messages`, `quark call --enqueue` and `--key`, and what other commands say of messages, beside a running silo."""

import json
import sqlite3
import threading
import time
from contextlib import closing
from pathlib import Path
from typing import Any, Callable, Dict, Iterator, List

import pytest

import quark
from command_for_tests import CLUSTER, printed, run, wrong
from support import LIMIT
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python

RETRIED = "1 retried\nCalls with keys get their remembered answers again, also refusals.\n"

mended = threading.Event()


class Closed(quark.ActorError):
    pass


class Account(quark.Actor[List[str]]):
    def pay(self, to: str, texts: List[str]) -> None:
        for text in texts:
            self.enqueue(self.silo.actor(Account, to).book, text)

    def book(self, text: str) -> int:
        if text == "refused" and not mended.is_set():
            raise Closed
        if text == "fails" and not mended.is_set():
            raise ValueError("broken")
        self.state.append(text)
        return len(self.state)

    def booked(self) -> List[str]:
        return self.state


class Shipment(quark.Actor):
    keep_keys = 0.001

    @quark.job
    def ship(self) -> None:
        self.silo.actor(Account, "carrier", idempotency_key=self.id).booked()
        if not mended.is_set():
            raise Closed


class Bank:
    """A silo on a file, and the variables by which commands find both."""

    def __init__(self, silo: quark.blocking.Silo, storage: str) -> None:
        [own] = silo.silos()
        self.silo = silo
        self.store = {"QUARK_STORAGE": storage}
        self.both = {**self.store, "QUARK_MEMBERSHIP": f"gossip://127.0.0.1:0?seed={own.labels['quark.gossip']}"}

    def listed(self, *words: str) -> List[Dict[str, Any]]:
        return [json.loads(line) for line in printed("messages", "list", "--json", *words, env=self.store).splitlines()]

    def booked(self, name: str) -> List[str]:
        return self.silo.actor(Account, name).booked()


def silo_on(storage: str) -> quark.blocking.Silo:
    options: Dict[str, Any] = {"cluster": CLUSTER, "storage": storage, "actors": [Account, Shipment]}
    return quark.blocking.Silo("a", membership="gossip://127.0.0.1:0", **options)


@pytest.fixture
def bank(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Bank]:
    mended.clear()
    kind = getattr(request, "param", "sqlite")
    storage = f"sqlite:{tmp_path}/bank.db" if kind == "sqlite" else request.getfixturevalue(f"{kind}_url")
    with silo_on(storage) as silo:
        yield Bank(silo, storage)


def until(found: Callable[[], Any]) -> Any:
    end = time.monotonic() + LIMIT
    while not (result := found()):
        keep_waiting(end, "the condition holds")
        time.sleep(0.02)
    return result


@pytest.mark.parametrize("bank", ["sqlite", "redis", "postgres"], indirect=True)
def test_a_message_that_was_set_aside_is_listed_and_takes_effect_after_a_retry(bank: Bank) -> None:
    bank.silo.actor(Account, "ann").pay("bob", ["refused", "next"])
    until(lambda: bank.booked("bob") == ["next"])
    [message] = bank.listed("--aside")
    headings, row = printed("messages", "list", "Account", "bob", env=bank.store).splitlines()
    assert headings.split() == ["TYPE", "ID", "MESSAGE", "METHOD", "SENDER", "STATUS", "AGE", "ATTEMPTS", "ERROR"]
    assert row.split()[:6] == ["Account", "bob", message["message"], "book", "Account/ann", "aside"] and "Closed" in row
    assert (message["attempts"], json.loads(message["arguments"])) == (1, ["refused"])
    assert bank.listed("Account", "ann") == []
    mended.set()
    assert printed("messages", "retry", "Account", "bob", message["message"], env=bank.both) == RETRIED
    until(lambda: bank.booked("bob") == ["next", "refused"])
    assert "has no message" in wrong("messages", "retry", "Account", "bob", message["message"], env=bank.store, code=2)


def test_dropping_a_failing_message_lets_those_behind_it_go_on(bank: Bank) -> None:
    texts = [str(number) for number in range(11)]
    bank.silo.actor(Account, "ann").pay("bob", ["fails", *texts])
    first, second, *_ = until(lambda: (listed := bank.listed("--all"))[0]["attempts"] and listed)
    assert "broken" in first["error"] and (second["attempts"], second["status"]) == (0, "waiting")
    few = run("messages", "list", env=bank.store)
    assert len(few.stdout.splitlines()) == 11 and "2 more are behind these" in few.stderr
    assert "has not failed" in wrong("messages", "retry", "Account", "bob", second["message"], env=bank.store, code=2)
    assert printed("messages", "drop", "--aside", env=bank.store) == "0 dropped\n"
    # A retry by the silo may change the message between the command's read and its write.
    until(lambda: run("messages", "drop", "Account", "bob", first["message"], env=bank.both).stdout == "1 dropped\n")
    until(lambda: bank.booked("bob") == texts)


def test_a_job_that_is_older_than_its_keys_needs_force(bank: Bank) -> None:
    quark.enqueue(bank.silo.actor(Shipment, "1").ship)
    until(lambda: bank.listed("--aside"))
    mended.set()
    refused = run("messages", "retry", env=bank.store)
    assert (refused.returncode, refused.stdout) == (1, "0 retried\n") and "--force" in refused.stderr
    unreachable = ["--membership", "redis://127.0.0.1:1", "--start-timeout", "0.1"]
    forced = run("messages", "retry", "Shipment", "--force", *unreachable, env=bank.store)
    assert (forced.returncode, forced.stdout) == (0, RETRIED) and "within 10 s" in forced.stderr
    assert bank.listed("--aside") == []


def test_a_call_and_a_message_with_a_key_take_effect_once(bank: Bank) -> None:
    for _ in range(2):
        assert printed("call", "Account", "ann", "book", "rent", "--key", "may", env=bank.both) == "1\n"
        assert printed("call", "Account", "bob", "book", "text=rent", "--enqueue", "--key", "may", env=bank.both) == ""
    until(lambda: not bank.listed())
    assert bank.booked("ann") == bank.booked("bob") == ["rent"]


def test_messages_for_a_type_that_nobody_runs_are_named_by_each_command(tmp_path: Path) -> None:
    storage = f"sqlite:{tmp_path}/bank.db"
    with silo_on(storage) as silo:
        bank = Bank(silo, storage)
        silo.actor(Account, "ann").book("rent")
        assert printed("state", "export", env=bank.store)
        stored = run("call", "Typo", "1", "book", "--enqueue", env=bank.both)
        assert stored.returncode == 0 and "waits until a silo runs the type Typo" in stored.stderr
    exported = run("state", "export", env=bank.store)
    assert exported.returncode == 0 and '"type":"Typo"' in exported.stdout
    assert "the actor has messages" in run("state", "delete", "Typo", "1", env=bank.store).stderr
    assert printed("state", "delete", "Account", "ann", env=bank.store) == ""
    with silo_on(storage) as silo:  # It counts the messages when it starts.
        both = Bank(silo, storage).both
        until(lambda: "quark_messages_waiting" in silo.metrics_text())
        status = printed("status", env=both)
        assert "1 message for Typo waits, because no silo runs this type" in status
        assert "quark.messages" not in status + printed("actors", env=both) + printed("ring", env=both)
    assert printed("messages", "drop", "Typo", "--all", env=bank.store) == "1 dropped\n"


def test_commands_leave_a_file_without_messages_as_it_is(tmp_path: Path) -> None:
    file = tmp_path / "empty.db"
    assert "there is no file" in wrong("messages", "list", "--storage", f"sqlite:{file}", code=2)
    with closing(sqlite3.connect(file)):
        pass
    for words in (["list"], ["retry"], ["drop", "--all"]):
        printed("messages", *words, "--storage", f"sqlite:{file}")
    assert {path.name: path.stat().st_size for path in tmp_path.iterdir()} == {"empty.db": 0}


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("messages drop Account ann", "drop takes TYPE ID MESSAGE, --aside or --all"),
        ("messages list --force", "--force is not for list"),
        ("messages list Account ann 7 --storage redis://127.0.0.1:1", 'id="7": must have 32 hexadecimal digits'),
        ("call Account ann book --enqueue --repeat 2 --membership memory://x", "--repeat does not go with --enqueue"),
    ],
)
def test_wrong_usage_is_named(words: str, said: str) -> None:
    assert said in wrong(*words.split(), code=2)
