"""Calls with keys: they take effect once, and Quark repeats them."""

import asyncio
import dataclasses
from pathlib import Path
from typing import Any, AsyncIterator, Dict, FrozenSet, List, Optional, Set, Tuple, Union

import pytest

import quark
from boxes import Bystander
from quark import blocking
from quark.testing import Cluster
from support import until

#: The operation id of each run of a method.
runs: List[str] = []


@pytest.fixture(autouse=True)
def fresh() -> None:
    runs.clear()


class TooMuch(quark.ActorError):
    most: int


class Till(quark.Actor[int]):
    keep_keys = 3600

    async def add(self, amount: int, tags: FrozenSet[str] = frozenset(), *, note: str = "none") -> int:
        runs.append(quark.operation_id())
        self.state += amount
        if amount > 100:
            raise TooMuch(100)
        if note == "fails once" and len(runs) == 1:
            raise ValueError("not yet")
        if note == "hangs once" and len(runs) == 1:
            await until("it runs again", lambda: len(runs) > 1)
        if note == "saves":
            await self.save()
        return self.state

    async def total(self) -> int:
        return self.state

    async def clear(self) -> None:
        self.delete()

    async def encoding_of_request(self) -> str:
        request = quark.current_request()
        return request.encoding if request else ""

    @quark.interleaved
    async def ids(self, takes_turn: bool) -> List[str]:
        found = [quark.operation_id()]
        if takes_turn:
            async with self.turn():
                found.append(quark.operation_id())
        return found

    async def count(self) -> AsyncIterator[int]:
        yield 1


@pytest.fixture(params=["memory"])
async def silo(request: Any, quark_cluster: Cluster, tmp_path: Path) -> AsyncIterator[quark.Silo]:
    storage = quark_cluster.url if request.param == "memory" else f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Till], handlers={"Echo": lambda request: b""}, storage=storage) as running:
        yield running


@pytest.mark.parametrize("silo", ["memory", "sqlite"], indirect=True)
async def test_a_reply_or_refusal_is_remembered_beyond_delete_until_keep_keys(quark_cluster: Cluster, silo: quark.Silo) -> None:
    plain, keyed, refused = (silo.actor(Till, "1", idempotency_key=key) for key in (None, "a", "b"))
    assert await asyncio.gather(keyed.add(5), keyed.add(5), plain.add(1)) == [5, 5, 6]
    for _ in range(2):
        with pytest.raises(TooMuch) as refusal:
            await refused.add(500)
        assert refusal.value.most == 100
    await plain.clear()
    assert (await keyed.add(5), await keyed.total(), len(runs)) == (5, 0, 3)
    await quark_cluster.advance(hours=2)
    assert (await keyed.add(7), await plain.total()) == (7, 7)


async def test_a_failure_is_not_remembered_and_its_repetition_has_the_same_id(silo: quark.Silo) -> None:
    till = silo.actor(Till, "1", idempotency_key="a")
    with pytest.raises(quark.HandlerFailedError, match="not yet"):
        await till.add(5, note="fails once")
    assert await till.add(5, note="fails once") == 5
    assert runs[0] == runs[1]


@pytest.mark.parametrize("encoding", ["json", "msgpack"])
async def test_a_key_takes_the_same_arguments_in_any_spelling_and_no_others(quark_cluster: Cluster, encoding: Any) -> None:
    kind: Any = type("Till", (Till,), {"encoding": encoding})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        till, untyped = (silo.actor(actor, "1", idempotency_key="a", encoding=encoding) for actor in (kind, "Till"))
        assert await till.add(5, frozenset("xy")) == 5
        assert await till.add(tags=frozenset("xy"), amount=5, note="none") == 5
        assert (await untyped.add(5, ["x", "y"]), await untyped.add(5, ["y", "x"]), len(runs)) == (5, 5, 1)
        for other in ((6, frozenset("xy")), (5, frozenset("x")), (5,)):
            with pytest.raises(quark.InvalidArgumentError, match="idempotency_key=.a.: was used for add with other arguments"):
                await till.add(*other)


@dataclasses.dataclass
class Route:
    stops: List[int]
    tags: Dict[str, Set[Tuple[int, int]]]
    detour: "Optional[Route]" = None


class Planner(quark.Actor[None]):
    async def plan(self, route: Route) -> None:
        runs.append(quark.operation_id())


async def test_a_key_ignores_the_order_of_sets_at_any_depth_and_of_no_other_list(quark_cluster: Cluster) -> None:
    async with quark_cluster.silo("a", actors=[Planner]) as silo:

        async def plan(stops: List[int], pairs: List[List[int]]) -> None:
            route = {"stops": [], "tags": {}, "detour": {"stops": stops, "tags": {"a": pairs}}}
            await silo.actor("Planner", "1", idempotency_key="a").plan(route)

        await plan([1, 2], [[1, 2], [3, 4]])
        await plan([1, 2], [[3, 4], [1, 2]])
        assert len(runs) == 1
        for stops, pairs in (([2, 1], [[1, 2], [3, 4]]), ([1, 2], [[2, 1], [3, 4]])):
            with pytest.raises(quark.InvalidArgumentError, match="other arguments"):
                await plan(stops, pairs)


@dataclasses.dataclass
class Branch:
    marks: Set[int]
    left: "Optional[Branch]" = None
    right: "Optional[Branch]" = None


def branch(marks: Set[int], depth: int = 12) -> Branch:
    return Branch(set(), right=branch(marks, depth - 1)) if depth else Branch(marks)


@pytest.mark.parametrize(
    "annotation, around",
    [
        (Dict[bool, Set[int]], lambda marks: {True: marks}),
        (Dict[Optional[str], Set[int]], lambda marks: {None: marks}),
        (Dict[Optional[str], Set[int]], lambda marks: {"a": marks}),
        (Union[Tuple[Set[int], int], List[Tuple[int, Set[int]]]], lambda marks: [(1, marks)]),
        (Branch, branch),
    ],
)
async def test_a_key_ignores_the_order_of_a_set_whose_place_varies(quark_cluster: Cluster, annotation: Any, around: Any) -> None:
    class Marker(quark.Actor[None]):
        async def mark(self, value: annotation) -> None:
            runs.append(quark.operation_id())

    orders = [set(marks) for marks in ([0, 8], [8, 0])]
    assert list(orders[0]) != list(orders[1])
    async with quark_cluster.silo("a", actors=[Marker]) as silo:
        for marks in orders:
            await silo.actor(Marker, "1", idempotency_key="a").mark(around(marks))
    assert len(runs) == 1


@pytest.mark.parametrize("options", [{"retry": True}, {"idempotency_key": "a"}])
async def test_killing_a_silo_fails_no_call_with_a_key(quark_cluster: Cluster, silo: quark.Silo, options: Any) -> None:
    async with quark_cluster.silo("b", actors=[Till]) as doomed:
        name = next(name for name in map(str, range(99)) if doomed.owns("Till", name))
        call = asyncio.ensure_future(silo.actor(Till, name, **options).add(5, note="hangs once"))
        await until("it runs", lambda: len(runs) == 1)
        quark_cluster.kill(doomed)
    assert (await call, await silo.actor(Till, name).total()) == (5, 5)
    assert runs[0] == runs[1]


async def test_a_keyed_turn_is_stored_at_once_despite_save_every(quark_cluster: Cluster) -> None:
    kind: Any = type("Till", (Till,), {"save_every": 3600})
    for silo_id in "ab":
        async with quark_cluster.silo(silo_id, actors=[kind]) as silo:
            assert await silo.actor(kind, "1", idempotency_key="a").add(5) == 5
            assert await silo.actor(kind, "1").total() == 5
            quark_cluster.kill(silo)
    assert len(runs) == 1


async def test_each_plain_or_retried_call_has_an_id_of_its_own(silo: quark.Silo) -> None:
    plain, retried = silo.actor(Till, "1"), silo.actor(Till, "1", retry=True)
    assert [await till.add(1) for till in (plain, plain, retried, retried)] == [1, 2, 3, 4]
    outside, inside = await plain.ids(True)
    assert outside == inside and len({*runs, outside}) == 5
    assert await retried.encoding_of_request() == "json"
    with pytest.raises(RuntimeError, match="only in the methods of actors"):
        quark.operation_id()


async def test_a_reminder_keeps_its_id_when_it_is_repeated_and_hooks_and_handlers_have_one(quark_cluster: Cluster) -> None:
    class Reminded(Till):
        async def on_activate(self) -> None:
            self.hook_ids = {quark.operation_id(), quark.operation_id()}

        async def later(self) -> List[str]:
            self.remind("_fail_once", after=10, every=100)
            return list(self.hook_ids)

        async def _fail_once(self) -> None:
            runs.append(quark.operation_id())
            assert len(runs) > 1

    async with quark_cluster.silo("a", actors=[Reminded], handler=lambda request: quark.operation_id().encode()) as silo:
        [of_hook] = await silo.actor(Reminded, "1").later()
        await quark_cluster.advance(120)
        of_handler = (await silo.call("Echo", "1", "id")).decode()
    assert runs[0] == runs[1] and len({*runs, of_hook, of_handler}) == 4


@pytest.mark.parametrize("reason", ["moved", "another"])
async def test_a_repeated_key_does_not_start_an_actor_without_a_state(quark_cluster: Cluster, reason: str) -> None:
    class Member(quark.Actor[str]):
        async def on_activate(self) -> None:
            runs.append("welcomed")
            self.state = "new"

        async def leave(self, reason: str) -> str:
            self.delete()
            return reason

    async with quark_cluster.silo("a", actors=[Member]) as silo:
        member = silo.actor(Member, "ann", idempotency_key="a")
        await member.leave("moved")
        if reason == "moved":
            assert await member.leave(reason) == "moved"
        else:
            with pytest.raises(quark.InvalidArgumentError, match="other arguments"):
                await member.leave(reason)
        assert (runs, [pair async for pair in silo.states(Member)]) == (["welcomed"], [])


@pytest.mark.parametrize("kinds", [(Bystander, Till), (Till, Bystander)], ids=["runs later", "ran before"])
async def test_an_enqueue_can_be_repeated_whether_or_not_its_type_runs(quark_cluster: Cluster, kinds: Tuple[Any, Any]) -> None:
    for kind in kinds:
        async with quark_cluster.silo(kind.__name__, actors=[kind]) as silo:
            till = silo.actor(Till, "1", idempotency_key="a")
            await quark.enqueue(till.add, amount=5)
            with pytest.raises(quark.InvalidArgumentError, match="other arguments"):
                await quark.enqueue(till.add, amount=6)
    async with quark_cluster.silo("last", actors=[Till]) as silo:
        await quark_cluster.settle()
        assert await silo.actor(Till, "1").total() == 5


class Payer(quark.Actor[None]):
    """Pays into a till with a key of the given kind, and then fails."""

    keep_keys = Till.keep_keys

    async def begin(self, how: str, key: str, amount: int) -> None:
        if how == "reminder":
            self.remind("message", after=1, args=(key, amount))
        else:
            self.enqueue(getattr(self, how), key, amount)

    async def message(self, key: str, amount: int) -> None:
        options: Any = {"given": {"idempotency_key": quark.operation_id()}, "retry": {"retry": True}, "none": {}}[key]
        await self.silo.actor(Till, "1", **options).add(amount)
        raise ValueError("the warehouse is away")

    @quark.job
    async def job(self, key: str, amount: int) -> None:
        await self.message(key, amount)


@pytest.mark.parametrize("how", ["message", "job", "reminder"])
async def test_failing_work_is_given_up_before_the_keys_of_its_calls_are_gone(quark_cluster: Cluster, how: str) -> None:
    async with quark_cluster.silo("a", actors=[Payer, Till]) as silo:
        await silo.actor(Payer, "1").begin(how, "given", 1)
        await quark_cluster.advance(minutes=70)
        assert await silo.actor(Till, "1").total() == 1
        if how != "reminder":
            with pytest.raises(quark.HandlerFailedError, match="set aside"):
                await quark_cluster.settle()


@pytest.mark.parametrize("how", ["message", "job", "reminder"])
@pytest.mark.parametrize("key", ["none", "retry"])
async def test_failing_work_that_gives_its_calls_no_key_is_repeated_beyond_keep_keys(quark_cluster: Cluster, how: str, key: str) -> None:
    async with quark_cluster.silo("a", actors=[Payer, Till]) as silo:
        await silo.actor(Payer, "1").begin(how, key, 1)
        await quark_cluster.advance(minutes=65)
        runs.clear()
        await quark_cluster.advance(minutes=5)
        assert runs


@pytest.mark.parametrize("how", ["message", "job"])
@pytest.mark.parametrize("key", ["given", "none"])
async def test_the_error_of_refused_work_says_if_its_calls_get_remembered_answers(quark_cluster: Cluster, how: str, key: str) -> None:
    async with quark_cluster.silo("a", actors=[Payer, Till]) as silo:
        await silo.actor(Payer, "1").begin(how, key, 500)
        with pytest.raises(quark.HandlerFailedError, match="set aside.*TooMuch") as error:
            await quark_cluster.settle()
        assert ("remembered" in str(error.value)) == (key == "given")


async def test_a_key_is_refused_where_it_cannot_hold(quark_cluster: Cluster, silo: quark.Silo) -> None:
    keyed = silo.actor(Till, "1", idempotency_key="a")
    with pytest.raises(quark.InvalidArgumentError, match="save") as error:
        await keyed.add(1, note="saves")
    assert (error.value.delivered, await silo.actor(Till, "1").total()) == ("yes", 0)
    assert await keyed.ids(False) == await keyed.ids(False)
    with pytest.raises(quark.HandlerFailedError, match="can take no turn"):
        await keyed.ids(True)
    with pytest.raises(quark.InvalidArgumentError, match="idempotency_key='a': Till.count answers in parts"):
        keyed.count()
    with pytest.raises(quark.InvalidArgumentError, match="retry=True: a one-way call"):
        silo.actor(Till, "1", retry=True, one_way=True)
    with pytest.raises(TypeError, match="idempotency_key=17: must be str"):
        silo.actor(Till, "1", idempotency_key=17)  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="retry=3: must be bool"):
        silo.actor(Till, "1", retry=3)  # type: ignore[call-overload]
    with pytest.raises(quark.InvalidArgumentError, match="idempotency_key="):
        await silo.actor(Till, "1", idempotency_key="").add(1)
    with pytest.raises(quark.InvalidArgumentError, match="handler"):
        await silo.call("Echo", "1", "say", retry=True)


async def test_a_key_needs_a_store(quark_cluster: Cluster) -> None:
    async with quark_cluster.silo("a", actors=[Till], storage=None) as silo:
        with pytest.raises(quark.InvalidArgumentError, match="stor"):
            await silo.actor(Till, "1", retry=True).add(1)
    assert runs == []


def test_blocking_calls_have_keys(quark_cluster: Cluster) -> None:
    class Counter(quark.Actor[int]):
        def next(self) -> int:
            self.state += 1
            return self.state

    with blocking.Silo("a", membership=quark_cluster.url, actors=[Counter], storage=quark_cluster.url) as silo:
        assert [silo.actor(Counter, "1", idempotency_key=key).next() for key in "aab"] == [1, 1, 2]
        assert [silo.call("Counter", "1", "next", idempotency_key="a"), silo.call("Counter", "1", "next", retry=True)] == [b"1", b"3"]
