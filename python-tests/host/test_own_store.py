"""Stores written in Python."""

import gc
import threading
import weakref
from typing import Any, Dict, Optional

import pytest

import quark
from quark import blocking
from quark.storage import ActorKey, Record, Store, check_store
from support import ends_well, until


class DictStore(Store):
    def __init__(self) -> None:
        self.records: Dict[ActorKey, Record] = {}
        self.lock = threading.Lock()

    def has_tag(self, actor: ActorKey, tag: Optional[int]) -> bool:
        return tag == (self.records[actor].tag if actor in self.records else None)

    def id(self) -> str:
        return f"dict-{id(self)}"

    def load(self, actor: ActorKey) -> Optional[Record]:
        return self.records.get(actor)

    def save(self, actor: ActorKey, over: Optional[int], record: Record) -> bool:
        with self.lock:
            if not self.has_tag(actor, over):
                return False
            self.records[actor] = record
            return True

    def delete(self, actor: ActorKey, over: int) -> bool:
        with self.lock:
            return self.has_tag(actor, over) and bool(self.records.pop(actor))

    def list(self, actor_type: Optional[str], after: Optional[ActorKey], limit: int) -> Any:
        with self.lock:
            found = sorted(self.records.items())
        return [(key, record) for key, record in found if actor_type in (None, key[0]) and key > (after or ())][:limit]


class Note(quark.Actor[str]):
    def add(self, text: str) -> str:
        self.state += text
        return self.state


def options(store: Any) -> Dict[str, Any]:
    return {"membership": "static://", "actors": [Note], "storage": store}


def test_the_conformance_suite_accepts_a_correct_store_and_names_a_broken_rule():
    class Careless(DictStore):
        def has_tag(self, actor: ActorKey, tag: Optional[int]) -> bool:
            return True

    check_store(DictStore())
    with pytest.raises(AssertionError, match="Careless: a write was accepted, but there is no record"):
        check_store(Careless())


def test_states_outlive_their_silo_and_are_limited():
    store = DictStore()
    for expected in ("a", "aa"):
        with blocking.Silo("web-1", max_state=10, **options(store)) as silo:
            assert silo.actor(Note, "ann").add("a") == expected
            with pytest.raises(quark.PayloadTooLargeError, match="max_state allows 10"):
                silo.actor(Note, "ann").add("too much for it")
    record = store.records["Note", "ann"]
    assert (record.data, record.encoding, record.silo) == (b'"aa"', "json", "web-1")


def fail(*arguments: Any) -> bool:
    raise OSError("the disk is full")


@pytest.mark.parametrize("save, text", [(fail, "OSError: the disk is full"), (lambda *_: None, "must return True or False")])
async def test_a_failed_write_changes_nothing_and_degrades_the_health(save: Any, text: str):
    store = DictStore()
    async with quark.Silo("web-1", **options(store)) as silo:
        store.save = save
        with pytest.raises(quark.StorageUnavailableError, match=text) as raised:
            await silo.actor("Note", "ann").add("lost")
        assert raised.value.delivered == "unknown"
        await until("the health names the problem", lambda: text in str(silo.health))
        del store.save
        assert await silo.actor("Note", "ann").add("kept") == "kept"


def test_unusable_stores_are_refused_at_once():
    class Awaited(DictStore):
        async def load(self, actor: ActorKey) -> None: ...

    for store, text in [(DictStore, "an instance of quark.storage.Store"), (Awaited(), "Awaited.load is an `async def`")]:
        with pytest.raises(TypeError, match=text):
            blocking.Silo("web-1", **options(store))
    store = DictStore()
    store.id = fail
    with pytest.raises(quark.StorageUnavailableError, match=r"id\(\) failed with OSError"):
        blocking.Silo("web-1", **options(store)).start()


def test_a_store_that_refers_to_its_silo_is_collected():
    store = DictStore()
    store.silo = blocking.Silo("web-1", **options(store))
    alive = weakref.ref(store)
    del store
    gc.collect()
    assert alive() is None


def test_a_program_ends_well_while_its_store_is_at_work():
    ends_well("""
        import threading, time, quark, quark.blocking, quark.storage
        began = threading.Event()
        class Endless(quark.storage.Store):
            save = delete = list = None
            def id(self): return "endless"
            def load(self, actor):
                began.set()
                while True: time.sleep(0.001)
        class Note(quark.Actor[str]):
            def read(self): ...
        silo = quark.blocking.Silo("a", membership="static://", actors=[Note], storage=Endless())
        silo.start()
        silo.actor(Note, "ann", one_way=True).read()
        began.wait()
    """)


def test_a_store_that_cannot_keep_messages_refuses_them_and_keys():
    class Sender(Note):
        def send(self) -> None:
            self.enqueue(self.add, "sent")

    with blocking.Silo("a", **{**options(DictStore()), "actors": [Sender]}) as silo:
        sender = silo.actor(Sender, "1")
        with pytest.raises(quark.HandlerFailedError, match="InvalidArgumentError.*store"):
            sender.send()
        with pytest.raises(quark.InvalidArgumentError, match="store"):
            quark.enqueue(sender.add, "enqueued")
        with pytest.raises(quark.InvalidArgumentError, match="store"):
            silo.actor(Sender, "1", retry=True).add("keyed")
        assert sender.add("plain") == "plain"
