"""Rings, envelopes and other plain types."""

import copy
import pickle
import random
import re

import pytest
import quark
from support import vectors


def test_ring_owners_match_the_test_vectors():
    for case in vectors("ring.json")["cases"]:
        ring = quark.HashRing()
        for silo in case["silos"]:
            assert ring.add(silo["id"], silo["virtual_nodes"])
            assert not ring.add(silo["id"], 1)
        keys = [lookup["key"] for lookup in case["lookups"]]
        assert [quark.hash(key) for key in keys] == [lookup["hash"] for lookup in case["lookups"]]
        assert [ring.owner(key) for key in keys] == [lookup["owner"] for lookup in case["lookups"]]
        assert ring.owners(keys) == [lookup["owner"] for lookup in case["lookups"]]
        assert ring.owners(key for key in keys) == ring.owners(tuple(keys)) == ring.owners(keys)
        assert len(ring) == len(case["silos"]) and ring.silos == sorted(silo["id"] for silo in case["silos"])


async def test_integers_of_other_libraries_are_accepted(cluster_name):
    class Twenty:  # Converts to int, as NumPy's integers do.
        def __index__(self):
            return 20

    ring = quark.HashRing()
    assert ring.add("a", Twenty()) and ring.virtual_nodes() == {"a": 20}
    options = {"virtual_nodes": Twenty(), "handler_threads": Twenty(), "default_timeout": Twenty()}
    async with quark.Silo("a", membership=f"memory://{cluster_name}", handler=lambda request: b"", **options) as silo:
        assert await silo.call("T", "1", "", timeout=Twenty()) == b""
        assert silo.successors("T", "1", Twenty()) == ["a"]
    with pytest.raises(TypeError, match="virtual_nodes=7.0: must be int, not float"):
        ring.add("b", 7.0)


def test_errors_name_invalid_keys():
    ring = quark.HashRing()
    for keys, message in (
        (["a", 7], "keys[1]=7: must be str, not int"),
        ("ab", "keys='ab': must be an iterable of strings, not str"),
        (7, "keys=7: must be an iterable of strings, not int"),
    ):
        with pytest.raises(TypeError, match=re.escape(message)):
            ring.owners(keys)
    with pytest.raises(quark.InvalidArgumentError, match=re.escape("keys[0]=")):
        ring.owners(["\ud800"])


def test_an_empty_ring_has_no_owner():
    ring = quark.HashRing()
    assert ring.owner("x") is None and len(ring) == 0 and not ring.remove("x")


@pytest.mark.parametrize("case", vectors("envelopes.json")["cases"], ids=lambda case: case["name"])
def test_encoded_envelopes_match_the_test_vectors(case):
    fields = dict(case["fields"])
    for name in ("payload", "response_payload"):
        if name in fields:
            fields[name] = bytes.fromhex(fields[name])
    if "timestamp" in fields:
        fields["timestamp"] = int(fields["timestamp"])
    envelope = quark.Envelope(**fields)
    data = bytes.fromhex(case["bytes"])
    assert envelope.encode() == data
    assert quark.Envelope.decode(data) == envelope
    assert pickle.loads(pickle.dumps(envelope)) == envelope
    for name, value in fields.items():
        assert getattr(envelope, name) == value


def test_invalid_envelopes_are_rejected():
    with pytest.raises(quark.ProtocolError):
        quark.Envelope.decode(b"\xff")
    with pytest.raises(TypeError, match="has no field colour"):
        quark.Envelope(colour="red")
    with pytest.raises(TypeError, match="payload='x': must be bytes-like, not str"):
        quark.Envelope(payload="x")


def test_silo_infos_can_be_compared_hashed_and_pickled():
    info = quark.SiloInfo("a", "127.0.0.1:1", labels={"k": "v"})
    assert pickle.loads(pickle.dumps(info)) == info and hash(info) == hash(quark.SiloInfo("a", "127.0.0.1:1"))
    assert "SiloInfo(silo_id='a'" in repr(info)


VALUES = [
    quark.SiloInfo("a", "h:1", actor_types=("T",), labels={"k": "v"}),
    quark.Health("degraded", "membership store", "away"),
    quark.MembershipEvent("joined", quark.SiloInfo("a", "h:1")),
    quark.Envelope(actor_type="T", actor_id="1", payload=b"x"),
    quark.SiloStatus.SHUTTING_DOWN,
]


@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
@pytest.mark.parametrize("protocol", range(pickle.HIGHEST_PROTOCOL + 1))
def test_values_can_be_pickled_and_copied(value, protocol):
    assert pickle.loads(pickle.dumps(value, protocol)) == value
    assert copy.deepcopy(value) == value
    assert repr(value).startswith(("quark.", "<quark.", type(value).__name__, "<SiloStatus"))


def test_a_ring_can_be_pickled_and_returns_shares_and_moves():
    ring = quark.HashRing()
    assert ring.shares() == {}
    ring.add("a", 100)
    ring.add("b", 300)
    again = pickle.loads(pickle.dumps(ring))
    assert again == ring and again.virtual_nodes() == {"a": 100, "b": 300}
    assert again.set_virtual_nodes("a", 600) and not again.set_virtual_nodes("c", 600)
    assert again != ring and again.virtual_nodes() == {"a": 600, "b": 300}
    with pytest.raises(quark.InvalidArgumentError, match="virtual_nodes=0"):
        again.set_virtual_nodes("a", 0)
    again.remove("a")
    assert again != ring and again.shares() == {"b": 1.0}
    shares = ring.shares()
    assert sum(shares.values()) == 1.0
    chance = random.Random(1)
    owners = ring.owners([f"T:{chance.getrandbits(64)}" for _ in range(100_000)])
    # The tolerance is five standard deviations.
    assert abs(owners.count("b") / len(owners) - shares["b"]) < 0.008
    assert again.moves(ring) == {("b", "a"): shares["a"]} and ring.moves(ring) == {}
    assert quark.HashRing().moves(again) == {(None, "b"): 1.0}
