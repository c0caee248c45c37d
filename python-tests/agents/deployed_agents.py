"""A shop whose agent is deployed again while its job waits."""

import asyncio
import uuid

import pytest
from pydantic_ai import (
    Agent,
    ApprovalRequired,
    FunctionToolset,
    ModelResponse,
    RunContext,
    TextPart,
    Tool,
    ToolCallPart,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls, Hooks
from pydantic_ai.models.function import FunctionModel

import quark
from quark.pydantic_ai import QuarkDurability, _steps
from quark.pydantic_ai._rounds import Round
from quark.testing import Cluster
from support import LIMIT

DENIED = "The tool call was denied."
#: The places in which a program can demand an approval.
RULES = ["definition", "toolset", "prefixed toolset", "validator", "validation hook", "execution hook", "handler"]


class Desk(quark.Actor[dict[str, str]]):
    """Its state has the verdict for each call that a person was asked about."""

    type_name = "desk: 100%"  # The id of a job escapes these characters.
    work = None

    @quark.job
    async def run(self) -> object:
        outcome = await Desk.work(self)
        await quark.until("end", lambda: self.state.get("end"))
        return outcome

    async def decide(self, key: str, verdict: str) -> None:
        self.state[key] = verdict

    async def asked(self) -> list[str]:
        return sorted(key for key in self.state if key != "end")


async def ask(desk, call_id):
    await quark.step(f"ask {call_id}", desk.decide, call_id, "")
    return await quark.until(f"verdict {call_id}", lambda: desk.state[call_id]) == "yes"


def told(messages):
    """Returns what the model is told about its calls."""
    return [str(part.content) for one in messages for part in one.parts if part.part_kind == "tool-return"]


async def is_held(job, reason):
    async with asyncio.timeout(LIMIT):
        while (info := await job.info()).waits_for != "a rollback or a fix":
            assert not info.ended, info
            await asyncio.sleep(0.01)
    assert reason in info.error


class Shop:
    """A cluster, and the releases of a program whose model calls `small` and `large` to refund."""

    def __init__(self, cluster):
        self.cluster, self.paid, self.requests, self.silo, self.job = cluster, [], 0, None, None
        #: The calls of each response.
        self.rounds = [["small"], ["large"]]

    def model(self, prefix=""):
        async def respond(messages, info):
            self.requests += 1
            if (number := len(messages) // 2) < len(self.rounds):
                return ModelResponse([ToolCallPart(prefix + name, {}, name) for name in self.rounds[number]])
            return ModelResponse([TextPart("|".join(told(messages)))])

        return FunctionModel(respond)

    def tool(self, name, waits=False, **options):
        async def refund(context: RunContext) -> str:
            if not waits:
                self.paid.append(name)
                return "paid"
            await quark.step("pay", self.paid.append, name)
            await quark.until("receipt", lambda: context.deps.state.get("end"))
            return f"paid, approved: {context.tool_call_approved}"

        return Tool(refund, name=name, **options)

    def agent(self, rule, guarded, waits=False, has_handler=True, hooks=None, **options):
        """The tools with the names in `guarded` need an approval, by the given rule."""

        def check(context):
            if context.tool_call_id in guarded and not context.tool_call_approved:
                raise ApprovalRequired()

        async def hook(context, *, call, tool_def, args):
            check(context)
            return args

        async def handle(context, requests):
            ids = [call.tool_call_id for call in requests.approvals]
            is_free = {one: rule == "handler" and one not in guarded for one in ids}
            return requests.build_results(approvals={one: is_free[one] or await ask(context.deps, one) for one in ids})

        tools = [
            self.tool(
                name,
                waits=waits and name == "small",
                requires_approval=rule == "handler" or rule == "definition" and name in guarded,
                args_validator=check if rule == "validator" and name in guarded else None,
            )
            for name in ("small", "large")
        ]
        toolset, prefix = FunctionToolset(tools, id="money"), "shop_" if rule == "prefixed toolset" else ""
        if rule.endswith("toolset"):
            toolset = toolset.approval_required(lambda context, tool, args: context.tool_call_id in guarded)
        named = {"validation hook": "after_tool_validate", "execution hook": "before_tool_execute"}
        capabilities = [QuarkDurability(), Hooks(**(hooks or {}), **({named[rule]: hook} if rule in named else {}))]
        capabilities += [HandleDeferredToolCalls(handle)] if has_handler else []
        toolsets = [toolset.prefixed("shop") if prefix else toolset]
        return Agent(self.model(prefix), name="a", toolsets=toolsets, capabilities=capabilities, **options)

    async def deploy(self, program):
        """Takes an agent, or a function of the actor. The first deploy starts the job."""

        async def run(desk):
            result = await program.run("go", deps=desk)
            # A stored answer would hide that the history is another one now.
            return "|".join(told(result.all_messages())) or result.output

        if self.silo is not None:
            await self.silo.stop()
        Desk.work = run if isinstance(program, Agent) else program
        self.silo = self.cluster.silo(f"silo {uuid.uuid4()}", actors=[Desk])
        await self.silo.start()
        self.desk = self.silo.actor(Desk, "1")
        self.job = self.silo.job(self.job.id) if self.job else await quark.start(self.desk.run)
        await self.rest()

    async def decide(self, key, verdict):
        await self.desk.decide(key, verdict)
        await self.rest(after=f"verdict {key}")

    async def rest(self, after=None):
        """Waits until the job has ended, or is in another wait than this one."""

        async def rests():
            try:
                await self.cluster.settle()
            except quark.HandlerFailedError as error:
                assert " is held: " in str(error)
            waits = [step.name for step in await self.job.steps() if step.status == "waiting"]
            is_held = (await self.job.info()).waits_for == "a rollback or a fix"
            return is_held or set(waits) - {after, "reminded"} or await self.job.status() in ("done", "failed")

        async with asyncio.timeout(LIMIT):
            while not await rests():
                await asyncio.sleep(0.01)

    async def finish(self):
        await self.desk.decide("end", "yes")
        return await self.job.result(timeout=60)

    async def is_held(self, reason):
        await self.desk.decide("end", "yes")
        await is_held(self.job, reason)

    async def names(self):
        return [step.name for step in await self.job.steps()]


@pytest.fixture
async def shop(request, monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster(restart_jobs=getattr(request, "param", False)) as cluster:
        yield Shop(cluster)


@pytest.fixture(params=[True, False], ids=["begun today", "begun by 0.2"])
def begin(request, shop):
    """Returns a context in which the job begins; in one variant without stored decisions."""
    note_on, patch = _steps.note_on, pytest.MonkeyPatch()

    async def store_nothing(*_):
        pass

    if not request.param:
        patch.setattr(Round, "store", store_nothing)
        patch.setattr(_steps, "note_on", lambda *given: {key: note_on(*given)[key] for key in ("prompt", "taken")})
    yield patch
    patch.undo()


each_rule = pytest.mark.parametrize("rule", RULES)
BOTH = ["small", "large"]
