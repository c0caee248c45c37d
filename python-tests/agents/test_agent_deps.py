"""A completed tool is not replayed, so a job that would resume without its changes to `deps` is held."""

import dataclasses
import sys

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


@dataclasses.dataclass
class Deps:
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


SHARED = Deps()
HARMLESS = {"client and cache": (connect, Deps), "kept": (lambda deps: deps.found.append("tea"), lambda: SHARED)}


@pytest.mark.parametrize("case", HARMLESS)
async def test_clients_private_fields_and_changes_that_are_still_there_hold_nothing(shop, case):
    for _ in range(2):
        await shop.deploy(program(*HARMLESS[case]))
    assert await shop.finish() == "done"
