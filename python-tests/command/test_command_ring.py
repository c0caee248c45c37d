"""`quark ring`. Its output must match `quark.HashRing`."""

import json
import pathlib
import re
import signal
import time

import quark
from quark._command import output
from command_for_tests import CLUSTER, Silo, on_a_terminal, printed, silo, wrong
from support import LIMIT
from time_limits import keep_waiting


def ring_of(**silos: int) -> quark.HashRing:
    ring = quark.HashRing()
    for silo_id, number in silos.items():
        ring.add(silo_id, number)
    return ring


def test_a_ring_without_a_cluster_is_printed_as_json():
    arguments = ["--silos", "a,b=300", "--silo", "c,1=20", "--silo", "d=e", "--joining", "new=200"]
    keys = [f"T/{i}" for i in range(300)]
    said = json.loads(printed("ring", "--json", *arguments, *keys))
    silos = {"a": 150, "b": 300, "c,1": 20, "d=e": 150}
    assert {silo["id"]: silo["virtual_nodes"] for silo in said["silos"]} == silos
    [ring] = said["rings"]
    assert sum(ring["shares"].values()) == sum(ring["after"].values()) == 1
    before, after = quark.HashRing(), quark.HashRing()
    for silo_id, number in silos.items():
        before.add(silo_id, number)
        after.add(silo_id, number)
    after.add("new", 200)
    names = [f"T:{i}" for i in range(300)]
    assert [key["owner"] for key in said["keys"]] == before.owners(names)
    assert [key["after"] for key in said["keys"]] == after.owners(names)
    assert [key["next_owners"] for key in said["keys"]] == [before.next_owners(name) for name in names]
    assert [key["hash"] for key in said["keys"]] == [quark.hash(name) for name in names]
    assert {key["owner"] == key["after"] for key in said["keys"]} == {True, False}
    assert ring["moved"] == ring["after"]["new"] and {move["to"] for move in ring["moves"]} == {"new"}
    for move in ring["moves"]:
        assert ring["after"][move["from"]] == ring["shares"][move["from"]] - move["share"]


def test_a_ring_is_printed_as_text():
    said = printed("ring", "--silos", "a,b", "Counter/1", "Counter:2")
    ring = ring_of(a=150, b=150)
    for silo_id, share in ring.shares().items():
        assert re.search(rf"^  {silo_id}  █+[▏▎▍▌▋▊▉]? +{100 * share:.1f}%$", said, re.MULTILINE)
    for actor_id in "12":
        owner = ring.owner(f"Counter:{actor_id}")
        [other] = {"a", "b"} - {owner}
        assert re.search(rf"^  Counter/{actor_id} +{owner} +{other}$", said, re.MULTILINE)
    ascii_only = printed("ring", "--silos", "a", env={"PYTHONUTF8": "0", "PYTHONIOENCODING": "ascii"})
    assert re.search(r"^  a  #+ 100\.0%$", ascii_only, re.MULTILINE)


def test_the_effect_of_a_join_is_printed_as_text():
    said = printed("ring", "--silos", "a,b", "--joining", "c", *(f"T/{i}" for i in range(9)))
    before, after = ring_of(a=150, b=150), ring_of(a=150, b=150, c=150)
    now, then = before.shares(), after.shares()

    def percent(part: float) -> str:
        return f"{100 * part:.1f}%"

    assert f"if c (150 virtual nodes) joined: {percent(then['c'])} would move\n" in said
    for silo_id in "ab":
        gives = f"gives {percent(now[silo_id] - then[silo_id])}"
        assert f"  {silo_id}     {percent(now[silo_id])}  {percent(then[silo_id])}  {gives}\n" in said
    for i in range(9):
        owner, later = before.owner(f"T:{i}"), after.owner(f"T:{i}")
        [other] = {"a", "b"} - {owner}
        assert f"  T/{i}  {owner}      {other}            {'stays' if owner == later else f'would move to {later}'}\n" in said


def test_the_effects_of_a_leave_a_new_weight_and_a_join_are_combined():
    changes = ["--leaving", "a", "--weight", "b=300", "--joining", "d", "--joining", "e=10"]
    said = json.loads(printed("ring", "--silos", "a,b,c", *changes, "T/1", "--json"))
    assert said["leaving"] == ["a"] and said["weights"] == [{"id": "b", "virtual_nodes": 300}]
    assert said["joining"] == [{"id": "d", "virtual_nodes": 150}, {"id": "e", "virtual_nodes": 10}]
    before, after = ring_of(a=150, b=150, c=150), ring_of(b=300, c=150, d=150, e=10)
    [ring] = said["rings"]
    assert ring["shares"] == before.shares() and ring["after"] == after.shares()
    moves = {(move["from"], move["to"]): move["share"] for move in ring["moves"]}
    assert moves == before.moves(after) and ring["moved"] == sum(moves.values())
    assert said["keys"][0]["after"] == after.owner("T:1")
    people = printed("ring", "--silos", "a,b,c", *changes)
    who = "if d (150 virtual nodes), e (10 virtual nodes) joined, a left and b had 300 virtual nodes: "
    assert f"{who}{100 * ring['moved']:.1f}% would move\n" in people
    gets = sum(part for (_, taker), part in moves.items() if taker == "b")
    gives = sum(part for (giver, _), part in moves.items() if giver == "b")
    assert f"gives {100 * gives:.1f}%, gets {100 * gets:.1f}%\n" in people
    all_leave = printed("ring", "--silos", "a", "--leaving", "a", "T/1")
    assert "if a left: 100.0% would move" in all_leave and "would move to nobody" in all_leave


def test_a_ring_fits_the_width_of_the_terminal():
    silos = ["a", "silo-with-a-long-name-" * 3, "東京"]
    arguments = ["ring", "--silos", ",".join(silos), "--joining", "d", "T/" + "key" * 30]
    for columns in (50, 90, 250):
        widths = [output.width(line) for line in on_a_terminal(*arguments, columns=columns).splitlines()]
        assert max(widths) <= columns
    assert silos[1] in printed(*arguments, env={"COLUMNS": "50"}), "output to a pipe is not shortened"


def test_quark_ring_shows_the_ring_that_the_silos_use(host: Silo):
    options = ["--type", "Counter", "--zone", "east", "--virtual-nodes", "300", "--membership", host.gossip]
    with silo("weighty", *options) as weighty:
        host.wait_for(r"\+ weighty joined")
        keys = [f"{kind}/{i}" for kind in ("Counter", "Other") for i in range(40)]
        said = json.loads(printed("ring", "--membership", host.gossip, "--json", *keys))
        with quark.blocking.Client(membership=host.gossip, cluster=CLUSTER) as client:
            assert {key["owner"] for key in said["keys"]} == {"host", "weighty"}
            assert all(key["owner"] == client.owner(key["type"], key["id"]) for key in said["keys"])
            for silo_said, info in zip(said["silos"], client.silos()):
                assert (silo_said["id"], silo_said["endpoint"]) == (info.silo_id, info.endpoint)
                assert (silo_said["incarnation"], silo_said["labels"]) == (info.incarnation, info.labels)
        of_counter, of_others = said["rings"]
        assert of_counter["types"] == ["Counter"] and set(of_counter["shares"]) == {"host", "weighty"}
        assert of_others["types"] is None and of_others["shares"] == {"host": 1.0}
        people = printed("ring", "--membership", host.gossip)
        row = rf"^  weighty  {weighty.endpoint}  active +\d+  east  300 +Counter$"
        assert re.search(row, people, re.MULTILINE), people
        assert "ring of Counter\n" in people and "ring of all other types\n" in people
        one = printed("ring", "--membership", host.gossip, "--type", "Other")
        assert "ring of Other\n  host  " in one and "ring of Counter" not in one
        refused = wrong("ring", "--membership", host.gossip, "--joining", "weighty", code=2)
        assert refused.startswith("quark: --joining weighty: it is in already")
        assert weighty.end(signal.SIGTERM) == 0
        host.wait_for("- weighty left")


def test_a_draining_silo_is_marked_and_has_the_share_that_it_keeps(host: Silo, tmp_path: pathlib.Path):
    with silo("other", "--membership", host.gossip) as other, quark.blocking.Silo(
        "tired", membership=host.gossip, cluster=CLUSTER, handler=lambda request: b""
    ) as tired:
        host.wait_for(r"\+ other joined")
        host.wait_for(r"\+ tired joined")
        at_first = json.loads(printed("ring", "--membership", host.gossip, "--json"))["rings"][0]["shares"]
        tired.drain()
        assert other.end(signal.SIGTERM) == 0
        host.wait_for("- other left")
        end = time.monotonic() + LIMIT
        while len(tired.silos()) > 2:
            keep_waiting(end, "the draining silo sees the other leave")
            time.sleep(0.01)
        keys = [f"T/{i}" for i in range(60)]
        said = json.loads(printed("ring", "--membership", host.gossip, "--json", "--joining", "new", *keys))
        assert {silo_said["id"]: silo_said["draining"] for silo_said in said["silos"]} == {"host": False, "tired": True}
        assert said["rings"][0]["shares"]["tired"] == at_first["tired"]
        assert all(key["owner"] == tired.owner("T", key["id"]) for key in said["keys"])
        assert said["rings"][0]["after"]["tired"] < at_first["tired"]
        assert [key["next_owners"] for key in said["keys"]] == [tired.next_owners("T", key["id"]) for key in said["keys"]]
        heavier = json.loads(printed("ring", "--membership", host.gossip, "--json", "--weight", "tired=600"))["rings"][0]
        assert heavier["moves"] == [], "a higher weight gives a draining silo nothing"
        picture = tmp_path / "ring.svg"
        people = printed("ring", "--membership", host.gossip, "--svg", str(picture))
        assert re.search(rf"^  tired +{tired.endpoint} +draining ", people, re.MULTILINE), people
        assert "tired (drains)" in picture.read_text() and "host (drains)" not in picture.read_text()
        tired.stop()
        host.wait_for("- tired left")


def test_the_effect_of_the_first_join_in_an_empty_cluster_is_shown():
    said = printed("ring", "--membership", "memory://empty", "T/1")
    assert f"0 silos in cluster {CLUSTER}" in said and "ring of all types: no silo" in said
    assert re.search(r"^  T/1 +nobody +-$", said, re.MULTILINE)
    joined = json.loads(printed("ring", "--membership", "memory://empty", "T/1", "--joining", "a", "--json"))
    assert joined["rings"][0]["moves"] == [{"from": None, "to": "a", "share": 1.0}]
    assert joined["keys"][0]["after"] == "a"
