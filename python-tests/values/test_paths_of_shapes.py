"""A value keeps its types on every path, and whoever does not decode it by its type sees only its JSON."""

import asyncio
import dataclasses
import json
from decimal import Decimal

import psycopg
import pydantic
import pytest

import quark
from command_for_tests import CLUSTER, printed, run
from quark.admin import Admin
from stock_peer import StockServer
from support import LIMIT, until

#: No annotation tells these types, so only the shape brings them back.
PRICE = (Decimal("9.90"), 3)
AS_JSON = ["9.90", 3]
ONCE = quark.Retry(attempts=1)

received = []
broken = set()


@pytest.fixture(autouse=True)
def fresh():
    received.clear()
    broken.clear()


@quark.task(retry=ONCE)
def note(value):
    if broken:
        raise OSError("the printer is broken")
    received.append(value)
    return value


@quark.task(retry=ONCE)
async def parent(value):
    return await quark.step("child", note, value)


@quark.task(retry=ONCE)
async def booking(value):
    await quark.step("book", str).undo(note, value)
    raise OSError("the hotel is full")


@quark.task(retry=ONCE)
async def approval():
    value = await quark.until("approved")
    if broken:
        raise OSError("the bank is closed")
    return value


class Till(quark.Actor[dict]):
    retry_policy = ONCE
    sales = quark.Log[dict]()

    async def put(self, value):
        if broken:
            raise OSError("the drawer is stuck")
        self.state["price"] = value
        self.sales.append({"price": value})
        received.append(value)
        return value

    async def get(self):
        return self.state["price"], (await self.sales.last(1))[0]["price"]

    async def later(self, value):
        self.remind("put", after=3600, args=[value])

    async def send(self, value):
        self.enqueue(self.silo.actor(Till, "bob").refuse, value).on_error(self.put, value)

    async def refuse(self, value):
        raise quark.ActorError("closed")

    async def price(self):
        return PRICE

    async def prices(self):
        yield PRICE

    @quark.job
    async def priced(self):
        return PRICE


class PackedTill(Till):
    encoding = "msgpack"


class Safe(quark.Actor[bytes]):
    encoding = "raw"

    async def put(self, data: bytes) -> bytes:
        self.state = data
        return data


def silo_on(cluster, storage, name="a"):
    tasks = [note, parent, booking, approval]
    return cluster.silo(name, tasks=tasks, actors=[Till, PackedTill, Safe], storage=storage, cluster=CLUSTER)


@pytest.fixture
def storage(tmp_path):
    return f"sqlite:{tmp_path}/shop.db"


@pytest.fixture
async def silo(quark_cluster, storage):
    async with silo_on(quark_cluster, storage) as silo:
        yield silo


async def command(storage, *words, **options):
    return await asyncio.to_thread(printed, *words, "--storage", storage, **options)


async def failed(job):
    with pytest.raises(quark.JobFailed):
        await job.result(LIMIT)
    broken.clear()
    return job


async def test_a_child_gets_and_returns_the_value(silo):
    assert await (await parent.astart(PRICE)).result(LIMIT) == PRICE
    assert received == [PRICE]


async def test_a_compensation_gets_the_value(silo):
    await failed(await booking.astart(PRICE))
    await until("the compensation runs", lambda: received)
    assert received == [PRICE]


async def test_a_start_that_replaces_another_brings_its_own_types(quark_cluster, silo):
    for value in (AS_JSON, PRICE):
        await note.using(id="ann", if_exists="replace", delay=3600).astart(value)
    await quark_cluster.advance(hours=2)
    await quark_cluster.settle()
    assert received == [PRICE]


async def test_an_edit_of_a_schedule_that_changes_only_types_takes_effect(quark_cluster, silo):
    for value in (AS_JSON, PRICE):
        await note.using(id="ann").prepare(value).aschedule(every=3600)
    await quark_cluster.advance(minutes=90)
    await quark_cluster.settle()
    assert received and all(value == PRICE for value in received)


async def test_a_job_that_is_retried_keeps_its_arguments(quark_cluster, silo, storage):
    broken.add("printer")
    await failed(await note.astart(PRICE))
    assert (await asyncio.to_thread(Admin(storage, CLUSTER).jobs(note).retry)).done == 1
    await quark_cluster.advance(60)
    await until("the job runs", lambda: received)
    assert received == [PRICE]


async def test_a_job_that_is_run_again_has_the_arguments_and_signals_of_the_first(quark_cluster, silo, storage):
    broken.add("everything")
    jobs = [await note.astart(PRICE), await approval.astart()]
    await jobs[1].signal("approved", PRICE)
    await asyncio.gather(*(job.result(LIMIT) for job in jobs), return_exceptions=True)
    broken.clear()
    assert (await asyncio.to_thread(Admin(storage, CLUSTER).jobs(status="failed").run_again, force=True)).done == 2
    await quark_cluster.advance(60)
    for task, job in zip((note, approval), jobs):
        assert await task.ajob((await job.info()).run_again_as).result(LIMIT) == PRICE


class Patch(pydantic.BaseModel):
    name: str = ""
    age: int = 0


async def test_a_model_keeps_its_unset_fields_as_the_result_of_a_step_and_as_a_signal(quark_cluster):
    def read() -> Patch:
        return Patch(name="ann")

    @quark.task
    async def patches() -> list:
        found = [await quark.step("typed", read), await quark.step("untyped", lambda: read())]
        found.append(await quark.until("edit").returns(Patch))
        await quark.sleep("night", 3600)
        return [patch.model_dump(exclude_unset=True) for patch in found]

    async with quark_cluster.silo("a", tasks=[patches]):
        job = await patches.astart()
        await job.signal("edit", Patch(age=7))
        await quark_cluster.advance(hours=2)
        assert await job.result(LIMIT) == [{"name": "ann"}, {"name": "ann"}, {"age": 7}]


class Family(pydantic.BaseModel):
    head: Patch = Patch()
    children: dict[str, list[Patch]] = {}


async def test_the_models_within_a_model_keep_their_unset_fields(quark_cluster):
    given = {"head": {"age": 40}, "children": {"twins": [{"name": "ann"}, {}]}}

    @quark.task
    async def families(family: Family) -> list:
        again = await quark.step("again", lambda: family).returns(Family)
        return [one.model_dump(exclude_unset=True) for one in (family, again)]

    async with quark_cluster.silo("a", tasks=[families]):
        job = await families.astart(Family.model_validate(given))
        assert await job.result(LIMIT) == [given, given]


class Closed(Patch, extra="forbid"): ...


class Open(Patch, extra="allow"): ...


class Patches(pydantic.RootModel[list[Patch]]): ...


@pytest.mark.parametrize("kind", [Patch, Closed, Open, Patches])
@pytest.mark.parametrize("is_annotated", [True, False])
async def test_a_model_keeps_its_unset_fields_as_any_result(quark_cluster, kind, is_annotated):
    given = {Open: {"age": 7, "town": "Ulm"}, Patches: [{"age": 7}, {}]}.get(kind, {"age": 7})

    def echo(value):
        return value

    async def answer(self, value):
        return value

    if is_annotated:
        echo.__annotations__ = answer.__annotations__ = {"value": kind, "return": kind}
    child, mirror = quark.task(echo), type("Mirror", (quark.Actor,), {"answer": answer})

    @quark.task
    async def through_all(value) -> list:
        call = quark.ref(mirror, 1).answer
        found = [await call(value), await quark.step("call", call, value), await quark.step("child", child, value)]
        await quark.sleep("night", 3600)
        return [one.model_dump(exclude_unset=True) for one in found]

    async with quark_cluster.silo("a", actors=[mirror], tasks=[child, through_all]):
        job, own = await through_all.astart(kind.model_validate(given)), await child.astart(kind.model_validate(given))
        await quark_cluster.advance(hours=2)
        assert await job.result(LIMIT) == [given] * 3
        assert (await own.result(LIMIT)).model_dump(exclude_unset=True) == given


@dataclasses.dataclass
class Command:
    patch: Patch


async def test_a_model_within_a_dataclass_keeps_its_unset_fields_without_an_annotation(quark_cluster):
    async with quark_cluster.silo("a", tasks=[note]):
        command = await (await note.astart(Command(Patch(age=3)))).result(LIMIT)
    assert command.patch.model_fields_set == {"age"}


async def test_a_reminder_and_the_handler_of_a_refused_message_get_the_value(quark_cluster, silo):
    await silo.actor(Till, "ann").later(PRICE)
    await silo.actor(Till, "ann").send(PRICE)
    await quark_cluster.advance(hours=2)
    await quark_cluster.settle()
    assert received == [PRICE, PRICE]


async def test_a_dead_letter_is_listed_as_json_and_retried_with_its_types(quark_cluster, silo, storage):
    broken.add("drawer")
    await quark.enqueue(silo.actor(Till, "ann").put, PRICE)
    with pytest.raises(quark.HandlerFailedError, match="set aside"):
        await quark_cluster.settle()
    assert json.loads(json.loads(await command(storage, "messages", "list", "--aside", "--json"))["arguments"]) == [
        AS_JSON
    ]
    broken.clear()
    assert (await asyncio.to_thread(run, "messages", "retry", "--storage", storage)).stdout.startswith("1 retried")
    await quark_cluster.advance(60)
    await until("the message is handled", lambda: received)
    assert received == [PRICE]


async def test_an_actor_that_moves_keeps_the_types_in_its_state(quark_cluster, storage):
    async with silo_on(quark_cluster, storage, "b") as stays:
        async with silo_on(quark_cluster, storage):
            await until("both silos are members", lambda: len(stays.silos()) == 2)
            moving = next(id for id in map(str, range(100)) if stays.owner("Till", id) == "a")
            await stays.actor(Till, moving).put(PRICE)
        assert await stays.actor(Till, moving).get() == (PRICE, PRICE)


@pytest.mark.parametrize("kind", [Till, PackedTill])
async def test_an_export_brings_the_types_to_another_store(quark_cluster, storage, tmp_path, kind):
    async with silo_on(quark_cluster, storage) as silo:
        await silo.actor(kind, "ann").put(PRICE)
        await silo.actor(kind, "bob").later(PRICE)
        await note.using(delay=3600).astart(PRICE)
    received.clear()
    exported, other = await command(storage, "state", "export"), f"sqlite:{tmp_path}/other.db"
    assert "damaged" not in exported
    await command(other, "state", "import", input=exported)
    async with silo_on(quark_cluster, other) as silo:
        assert await silo.actor(kind, "ann").get() == (PRICE, PRICE)
        await quark_cluster.advance(hours=2)
        await quark_cluster.settle()
    assert received == [PRICE, PRICE]


async def test_commands_show_only_json(silo, storage):
    await silo.actor(Till, "ann").put(PRICE)
    job = await parent.astart(PRICE)
    await job.result(LIMIT)
    state = await asyncio.to_thread(run, "state", "show", "Till", "ann", "--storage", storage)
    assert json.loads(state.stdout) == {"price": AS_JSON}
    entry = json.loads((await command(storage, "state", "show", "Till", "ann", "sales")).splitlines()[1])
    assert (entry["value"], "shape" in entry) == ({"price": AS_JSON}, False)
    exported = json.loads((await command(storage, "state", "export", "Till")).splitlines()[0])
    assert (exported["state"], "shape" in exported) == ({"price": AS_JSON}, True)
    listed = await command(storage, "jobs", "list", "parent", "--status", "done", "--argument", "9.90", "--json")
    assert json.loads(json.loads(listed)["arguments"]) == [AS_JSON]
    assert '["9.90",3]' in await command(storage, "jobs", "show", job.id)
    assert ((await job.info()).arguments.args, (await job.steps())[0].result) == ((AS_JSON,), AS_JSON)


async def test_a_proxy_gets_types_and_a_call_with_bytes_gets_json(silo):
    till, keyed = silo.actor(Till, "ann"), silo.actor(Till, "ann", idempotency_key="k")
    assert [await till.price(), await keyed.price(), await till.priced(), *[part async for part in till.prices()]] == [
        PRICE
    ] * 4
    replies = [await silo.call("Till", "ann", method) for method in ("price", "priced")]
    replies.append(await silo.call("Till", "ann", "price", idempotency_key="k"))
    replies += [part async for part in silo.call_stream("Till", "ann", "prices")]
    assert [json.loads(reply) for reply in replies] == [AS_JSON] * 4


async def test_a_handler_of_bytes_gets_json(quark_cluster):
    async def echo(request):
        received.append(request.payload)
        return request.payload

    async with quark_cluster.silo("a", handlers={"Echo": echo}, handler=echo) as silo:
        assert await silo.actor("Echo", "1").say(PRICE) == [AS_JSON]
        with pytest.raises(quark.NoHandlerError, match="fallback handler"):
            await silo.actor("Other", "1").say(PRICE)
    assert received == [b'[["9.90",3]]']


async def test_a_plain_peer_gets_json(cluster_name):
    with StockServer(lambda message: type(message)(response_payload=message.payload.upper())) as server:
        async with quark.Client(membership=f"static://stock@{server.address}", cluster=cluster_name) as client:
            assert [await client.actor("Echo", "1").say(PRICE) for _ in range(2)] == [[AS_JSON]] * 2


async def test_the_first_call_of_a_silo_in_a_static_list_has_its_types(cluster_name):
    url = f"memory://{cluster_name}"
    async with quark.Silo(
        "a", listen="127.0.0.1:0", membership=url, storage=url, cluster=cluster_name, actors=[Till]
    ) as silo:
        client = quark.Client(membership=f"static://a@{silo.endpoint}", cluster=cluster_name)
        async with client:
            assert await client.actor(Till, "ann").put(PRICE) == PRICE
    assert received == [PRICE]


async def test_bytes_that_look_like_a_shape_stay_as_they_are(quark_cluster, storage):
    async def echo(request):
        return request.payload

    data = b"\xc1quark{}\xc1[1]"
    async with quark_cluster.silo(
        "a", handlers={"Echo": echo}, actors=[Safe], storage=storage, cluster=CLUSTER
    ) as silo:
        assert [await silo.call("Echo", "1", "say", data), await silo.actor(Safe, "1").put(data)] == [data, data]
    assert "shape" not in json.loads(await command(storage, "state", "export", "Safe"))


async def test_sql_sees_json_and_repeats_the_key_of_a_start_from_python(quark_cluster, postgres_url, cluster_name):
    def rows(sql, *values):
        with psycopg.connect(postgres_url, autocommit=True) as connection:
            return connection.execute(sql, (*values, cluster_name)).fetchall()

    async with quark_cluster.silo(
        "a", tasks=[note, parent], actors=[Till], storage=postgres_url, cluster=cluster_name
    ) as silo:
        await silo.actor(Till, "ann").put(PRICE)
        job = await parent.using(idempotency_key="k").astart(PRICE)
        await job.result(LIMIT)
        assert (await parent.using(idempotency_key="k").astart(AS_JSON)).id == job.id
    assert rows("SELECT quark.start_task('parent', %s, key => 'k', cluster => %s)", json.dumps([AS_JSON])) == [
        (job.id,)
    ]
    assert rows("SELECT arguments, result FROM quark.jobs WHERE type = 'parent' AND cluster = %s") == [
        ([AS_JSON], AS_JSON)
    ]
    assert rows("SELECT result FROM quark.steps WHERE cluster = %s") == [(AS_JSON,)]
    [(state, data)] = rows("SELECT state, data FROM quark.states WHERE type = 'Till' AND cluster = %s")
    assert state == json.loads(data) == {"price": AS_JSON}
