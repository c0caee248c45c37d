"""A completed tool is not replayed, so a job that would resume without its changes to `deps` is held."""

import dataclasses
import datetime
import functools
import sys
import threading

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic_ai import Agent, RunContext
from pydantic_ai.models.test import TestModel

import quark
from deployed_agents import shop  # noqa: F401
from quark.pydantic_ai import QuarkDurability

pytestmark = pytest.mark.one_python


class Client:
    calls = 0


class Connection:
    def __init__(self):
        self.lock, self.queries = threading.Lock(), []


class Cart:
    def __init__(self):
        self.items = []

    @functools.cached_property
    def rates(self):
        return {}


@dataclasses.dataclass(slots=True)
class Order:
    status: str = "open"
    due: datetime.date = datetime.date(2030, 1, 1)


@dataclasses.dataclass
class Deps:
    orders: list = dataclasses.field(default_factory=lambda: [Order()])
    stock: dict = dataclasses.field(default_factory=lambda: {7: {"a b": {"c": {"d": []}}}})
    tags: set = dataclasses.field(default_factory=lambda: {"new"})
    cart: Cart = dataclasses.field(default_factory=Cart)
    connection: Connection = dataclasses.field(default_factory=Connection)
    price_cache: dict = dataclasses.field(default_factory=dict)
    found: list = dataclasses.field(default_factory=list)
    total: int = 0
    client: object = None
    _cache: dict = dataclasses.field(default_factory=dict)


def program(change, deps):
    agent = Agent(TestModel(custom_output_text="done"), name="a", capabilities=[QuarkDurability()])

    @agent.tool
    async def search(context: RunContext) -> str:
        change(context.deps)
        return "tea"

    async def work(desk):
        output = (await agent.run("go", deps=deps())).output
        await quark.until("reviewed", lambda: desk.state.get("end"))
        return output

    return work


LOSSES = {
    "deps.found": (lambda deps: deps.found.append("tea"), Deps),
    "deps.total": (lambda deps: setattr(deps, "total", 5), Deps),
    "deps.seen": (lambda deps: deps["seen"].add("tea"), lambda: {"seen": set()}),
    "deps.orders[0].status": (lambda deps: setattr(deps.orders[0], "status", "paid"), Deps),
    "deps.orders[0].due": (lambda deps: setattr(deps.orders[0], "due", datetime.date.max), Deps),
    "deps.stock[7]['a b'].c.d": (lambda deps: deps.stock[7]["a b"]["c"]["d"].append(1), Deps),
    "deps.tags": (lambda deps: deps.tags.symmetric_difference_update({"new", "old"}), Deps),
    "deps.cart.items": (lambda deps: deps.cart.items.append("tea"), Deps),
    "deps": (lambda deps: deps.append("tea"), list),
}


@pytest.mark.parametrize("place", LOSSES)
async def test_a_job_that_resumes_without_a_change_of_its_deps_is_held_until_a_fix(shop, place):
    for _ in range(2):
        await shop.deploy(program(*LOSSES[place]))
    await shop.is_held(f"has changed {place},")
    await shop.deploy(program(lambda deps: None, Client))
    assert await shop.finish() == "done"


def connect(deps):
    deps.client = deps.client or Client()
    deps.client.calls += 1
    deps._cache["tea"] = 5


def with_cycle_and_catalogue():
    deps = Deps(stock=dict.fromkeys(range(100_000), 0))
    deps.found.append(deps)
    return deps


SHARED = Deps()
HARMLESS = {
    "client and cache": (connect, Deps),
    "kept": (lambda deps: deps.found.append("tea"), lambda: SHARED),
    "public cache": (lambda deps: deps.price_cache.update(tea=5), Deps),
    "cache in a dict": (lambda deps: deps["cache"].update(tea=5), lambda: {"cache": {}}),
    "cached property": (lambda deps: deps.cart.rates.update(tea=5), Deps),
    "connection": (lambda deps: deps.connection.queries.append("SELECT 1"), Deps),
    "cycle and catalogue": (connect, with_cycle_and_catalogue),
}


@pytest.mark.parametrize("case", HARMLESS)
async def test_clients_caches_and_changes_that_are_still_there_hold_nothing(shop, case):
    for _ in range(2):
        await shop.deploy(program(*HARMLESS[case]))
    assert await shop.finish() == "done"
