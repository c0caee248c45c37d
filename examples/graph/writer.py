"""A job that runs a LangGraph graph, one superstep in each step. See docs/workflows/agents.md."""

import asyncio
from typing import Optional, TypedDict

from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

import quark
from quark.testing import Cluster


class Post(TypedDict):
    text: str


async def write(post: Post) -> Post:
    print("writing")
    return {"text": f"All about {post['text']}"}


async def review(post: Post) -> Post:
    return {"text": f"{post['text']}, {interrupt('Is it good?')}"}


builder = StateGraph(Post).add_sequence([write, review]).add_edge(START, "write")
graph = builder.compile(checkpointer=InMemorySaver())  # in production, one that all silos share


async def advance(thread: str, first: Post, answers: dict[str, str]) -> tuple[Optional[Post], list[str]]:
    """Runs one superstep. Returns the result if the graph has ended, and the ids of its open interrupts."""
    config = {"configurable": {"thread_id": thread}}
    has_begun = (await graph.aget_state(config)).created_at is not None
    given = Command(resume=answers) if answers else None if has_begun else first
    await graph.ainvoke(given, config, interrupt_after="*", durability="sync")
    state = await graph.aget_state(config)
    return None if state.next or state.interrupts else state.values, [asked.id for asked in state.interrupts]


class Writer(quark.Actor[list[str]]):
    @quark.job
    async def run(self, topic: str) -> Post:
        thread, answers, answered = quark.operation_id(), {}, 0
        for number in range(1000):
            post, asked = await quark.step(f"graph {number}", advance, thread, {"text": topic}, answers)
            if post is not None:
                return post
            answers = {}
            if asked:
                [answers[asked[0]]] = await quark.until(
                    f"answer {answered}", lambda at=answered: self.state[at : at + 1]
                )
                answered += 1
        raise quark.ActorError("the graph does not end")

    async def answer(self, text: str) -> None:
        self.state.append(text)


async def main() -> None:
    async with Cluster(restart_jobs=True) as cluster, cluster.silo("a", actors=[Writer]) as silo:
        job = await quark.start(silo.actor(Writer, "7").run, "tea")
        await cluster.settle()
        await silo.actor(Writer, "7").answer("approved")
        print(await job.result())


if __name__ == "__main__":
    asyncio.run(main())
