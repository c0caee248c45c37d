"""The plain loop of docs/workflows/agents.md and the example for LangGraph, through kills and stops."""

import asyncio
import re
import sys
import types

import pytest

import quark
from quark.testing import Cluster
from support import LIMIT, ROOT

pytestmark = pytest.mark.one_python

(LOOP,) = re.findall(r"name=loop -->\n```python\n(.*?)^asyncio\.run", (ROOT / "docs/workflows/agents.md").read_text(), re.S | re.M)
SOURCES = {"loop": LOOP, "graph": (ROOT / "examples" / "graph" / "writer.py").read_text()}


@pytest.fixture
def recipe(monkeypatch):
    """Returns a program as a module, without running it."""
    monkeypatch.setenv("LANGSMITH_TRACING", "false")

    def load(name):
        module = types.ModuleType(name)
        monkeypatch.setitem(sys.modules, module.__name__, module)
        exec(SOURCES[name], vars(module))
        return module

    return load


class Gate:
    """Holds the first call that passes it."""

    def __init__(self):
        self.is_reached, self._is_open = asyncio.Event(), asyncio.Event()

    async def passed(self):
        if not self.is_reached.is_set():
            self.is_reached.set()
            await self._is_open.wait()

    async def end(self, cluster, silo, how):
        """Ends the silo while the call is under way."""
        await asyncio.wait_for(self.is_reached.wait(), LIMIT)
        if how == "kill":
            cluster.kill(silo)
        else:
            asyncio.get_running_loop().call_later(0.2, self._is_open.set)
            await silo.stop()


@pytest.mark.parametrize("how, times", [("kill", 2), ("stop", 1)])
async def test_the_plain_loop_repeats_only_the_call_that_a_kill_has_cut_off(recipe, capsys, how, times):
    loop, gate = recipe("loop"), Gate()

    async def slow_weather(city: str) -> str:
        result = await loop.weather(city)
        await gate.passed()
        return result

    loop.TOOLS["weather"] = slow_weather
    async with Cluster() as cluster, cluster.silo("old", actors=[loop.Assistant]) as old:
        job = await quark.start(old.actor(loop.Assistant, "7").answer, "Coat?")
        await gate.end(cluster, old, how)
        async with cluster.silo("new", actors=[loop.Assistant]) as new:
            assert await new.job(job.id).result(timeout=LIMIT) == "It is raining."
    assert capsys.readouterr().out.splitlines() == ["asking the model", *["looking at Oslo"] * times, "asking the model"]


@pytest.mark.skipif(sys.version_info < (3, 11), reason="the libraries for agents need CPython 3.11")
@pytest.mark.parametrize("how, times", [("kill", 2), ("stop", 1)])
async def test_a_graph_repeats_only_the_node_that_a_kill_has_cut_off_and_is_answered_after_a_restart(recipe, capsys, tmp_path, how, times):
    from langgraph.checkpoint.sqlite.aio import AsyncSqliteSaver

    page, gate = recipe("graph"), Gate()

    async def polish(post):
        print("polishing")
        await gate.passed()
        return post

    async def sign(post):
        return {"text": f"{post['text']}, {page.interrupt('Who?')} {page.interrupt('Where?')}"}

    builder = page.StateGraph(page.Post).add_sequence([page.write, polish, page.review, sign]).add_edge(page.START, "write")
    async with AsyncSqliteSaver.from_conn_string(str(tmp_path / "graph.db")) as saver, Cluster() as cluster:
        page.graph = builder.compile(checkpointer=saver)
        async with cluster.silo("first", actors=[page.Writer]) as silo:
            job = await quark.start(silo.actor(page.Writer, "7").run, "tea")
            await asyncio.wait_for(gate.is_reached.wait(), LIMIT)
            # A kill within this process lets the graph save at its cancellation, which a real one does not.
            assert {"text": "All about tea"}.items() <= [saved async for saved in saver.alist(None)][0].checkpoint["channel_values"].items()
            assert [step.name for step in await job.steps()] == ["graph 0"]
            await gate.end(cluster, silo, how)
        for answer in ("approved", "by us", "here"):
            async with cluster.silo(answer, actors=[page.Writer]) as silo:
                await cluster.settle()
                assert await silo.job(job.id).status() == "waiting"
                await silo.actor(page.Writer, "7").answer(answer)
        async with cluster.silo("last", actors=[page.Writer]) as silo:
            assert await silo.job(job.id).result(timeout=LIMIT) == {"text": "All about tea, approved, by us here"}
    assert capsys.readouterr().out.splitlines() == ["writing", *["polishing"] * times]


@pytest.mark.skipif(sys.version_info < (3, 11), reason="the libraries for agents need CPython 3.11")
async def test_the_example_of_a_graph_runs(recipe, capsys):
    await recipe("graph").main()
    assert capsys.readouterr().out == "writing\n{'text': 'All about tea, approved'}\n"
