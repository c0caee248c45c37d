"""What has decided the way of an agent's run holds, whatever a deploy does to the rules."""

import asyncio
import dataclasses
import sys
import uuid

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic import BaseModel, field_validator
from pydantic_ai import (
    Agent,
    ApprovalRequired,
    DeferredToolRequests,
    FunctionToolset,
    ModelResponse,
    ModelRetry,
    PromptedOutput,
    RunContext,
    TextPart,
    Tool,
    ToolCallPart,
    ToolFailed,
    ToolOutput,
    UnexpectedModelBehavior,
    UsageLimitExceeded,
    UsageLimits,
    WrapperToolset,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls, Hooks
from pydantic_ai.exceptions import SkipToolExecution
from pydantic_ai.models.function import FunctionModel

import quark
from quark.pydantic_ai import QuarkDurability, _steps
from quark.pydantic_ai._rounds import Round
from quark.testing import Cluster
from support import LIMIT, until

pytestmark = pytest.mark.one_python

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
            await self.cluster.settle()
            waits = [step.name for step in await self.job.steps() if step.status == "waiting"]
            return set(waits) - {after, "reminded"} or await self.job.status() in ("done", "failed")

        async with asyncio.timeout(LIMIT):
            while not await rests():
                await asyncio.sleep(0.01)

    async def finish(self):
        await self.desk.decide("end", "yes")
        return await self.job.result(timeout=60)

    async def names(self):
        return [step.name for step in await self.job.steps()]


@pytest.fixture
async def shop(request, monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster(restart_jobs=getattr(request, "param", False)) as cluster:
        yield Shop(cluster)


@pytest.fixture(params=[True, False], ids=["begun today", "begun by 0.2"])
def begin(request, shop):
    """Returns a context in which the job begins; in one variant without the decisions that Quark 0.2 did not store."""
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


@each_rule
async def test_a_denied_call_never_runs_after_a_deploy_that_relaxes_the_rule(shop, begin, rule):
    await shop.deploy(shop.agent(rule, BOTH))
    await shop.decide("small", "no")
    begin.undo()
    await shop.deploy(shop.agent(rule, ["large"]))
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid, shop.requests) == (f"{DENIED}|paid", ["large"], 3)


@pytest.mark.parametrize(
    "rule, rounds",
    # No call of a response runs before its handler has given all verdicts.
    [*((rule, [["small"], ["large"]]) for rule in RULES), *((rule, [BOTH]) for rule in RULES[:-1])],
)
async def test_nobody_is_asked_about_a_call_that_has_run_after_a_deploy_that_tightens_the_rule(
    shop, begin, rule, rounds
):
    shop.rounds = rounds
    await shop.deploy(shop.agent(rule, ["large"]))
    begin.undo()
    await shop.deploy(shop.agent(rule, BOTH))
    await shop.decide("large", "no")
    assert await shop.desk.asked() == ["large"]
    assert (await shop.finish(), shop.paid) == (f"paid|{DENIED}", ["small"])


@pytest.mark.parametrize("rule", RULES[:-1])
async def test_open_approvals_keep_waiting_after_a_deploy_that_drops_the_rule(shop, begin, rule):
    shop.rounds = [BOTH]
    await shop.deploy(shop.agent(rule, BOTH))
    await shop.decide("small", "no")
    begin.undo()
    await shop.deploy(shop.agent(rule, []))
    await shop.desk.decide("end", "yes")  # It wakes the job.
    await shop.rest()
    await shop.decide("large", "no")
    assert (await shop.finish(), shop.paid) == (f"{DENIED}|{DENIED}", [])


async def test_a_handler_that_leaves_out_its_wait_fails_the_job_until_it_is_taken_back(shop, begin):
    shop.rounds = [BOTH]
    await shop.deploy(shop.agent("handler", BOTH))
    await shop.decide("small", "no")
    begin.undo()
    await shop.deploy(shop.agent("handler", ["large"]))
    await shop.decide("large", "yes")
    with pytest.raises(quark.JobFailed, match="would approve the call 'small' without coming to 'ask small'"):
        await shop.finish()
    await shop.deploy(shop.agent("handler", BOTH))
    await asyncio.to_thread(shop.job._native.retry, None, False)  # As `quark jobs retry` does.
    assert (await shop.finish(), shop.paid) == (f"{DENIED}|paid", ["large"])


def asking(shop, question, is_hook=False):
    """Each call needs the verdict that `question` gives."""

    async def handle(context, requests):
        ids = [call.tool_call_id for call in requests.approvals]
        return requests.build_results(approvals={one: await question(context.deps, one) for one in ids})

    async def hook(context, *, call, tool_def, args):
        if not await question(context.deps, call.tool_call_id):
            raise ToolFailed(DENIED)
        return args

    tools = [shop.tool(name, requires_approval=not is_hook) for name in BOTH]
    asker = Hooks(before_tool_execute=hook) if is_hook else HandleDeferredToolCalls(handle)
    return Agent(shop.model(), name="a", tools=tools, capabilities=[QuarkDurability(), asker])


@pytest.mark.parametrize("is_hook", [False, True], ids=["handler", "hook"])
@pytest.mark.parametrize("rounds", [[["small"], ["large"]], [BOTH]], ids=["in turn", "at once"])
async def test_reminders_that_are_cancelled_at_the_verdict_do_not_fail_the_job(shop, begin, rounds, is_hook):
    async def remind(call_id):
        for day in range(30):
            await quark.sleep(f"day {day} of {call_id}", 24 * 3600)
            await quark.step(f"reminder {day} of {call_id}", asyncio.sleep, 0)

    async def question(desk, call_id):
        reminders = asyncio.create_task(remind(call_id))
        try:
            return await quark.until(f"verdict {call_id}", lambda: desk.state.get(call_id)) == "yes"
        finally:
            reminders.cancel()

    shop.rounds = rounds
    await shop.deploy(asking(shop, question, is_hook))
    for call_id, verdict in [("small", "no"), ("large", "yes")]:
        await shop.cluster.advance(hours=9 * 24 + 1)
        begin.undo()
        await shop.decide(call_id, verdict)
    assert (await shop.finish(), shop.paid) == (f"{DENIED}|paid", ["large"])


@pytest.mark.parametrize("is_hook", [False, True])
async def test_a_question_may_look_for_its_verdict_in_the_state_before_it_waits(shop, is_hook):
    async def question(desk, call_id):
        if call_id not in desk.state:
            await quark.until(f"verdict {call_id}", lambda: call_id in desk.state)
        return desk.state[call_id] == "yes"

    await shop.deploy(asking(shop, question, is_hook))
    for call_id, verdict in [("small", "yes"), ("large", "no")]:
        await shop.cluster.advance(hours=1)
        await shop.decide(call_id, verdict)
    assert (await shop.finish(), shop.paid) == (f"paid|{DENIED}", ["small"])


async def test_a_branch_that_is_late_for_its_wait_does_not_fail_an_approval(shop):
    agent, may_go_on = shop.agent("definition", BOTH), asyncio.Event()
    shop.rounds = [["small"]]

    async def work(desk):
        async def answer():
            result = await agent.run("go", deps=desk)
            may_go_on.set()
            return result.output

        async def watch():
            await (may_go_on.wait() if desk.state.get("small") else until("it is asked", lambda: desk.state))
            await quark.until("reminded", lambda: desk.state.get("end"))

        return (await asyncio.gather(answer(), watch()))[0]

    await shop.deploy(work)
    while "reminded" not in await shop.names():
        await shop.rest()
    await shop.cluster.advance(hours=1)
    await shop.desk.decide("small", "yes")
    assert (await shop.finish(), shop.paid) == ("paid", ["small"])


@pytest.mark.parametrize("at_once, timeout", [(False, 7 * 24 * 3600), (True, None)], ids=["in turn", "at once"])
async def test_a_handler_that_drops_the_second_of_two_approvers_fails_the_job(shop, at_once, timeout):
    def needing(*people):
        async def question(desk, call_id):
            waits = [quark.until(f"{one} {call_id}", lambda one=one: desk.state.get(one), timeout) for one in people]
            return all(await asyncio.gather(*waits) if at_once else [await wait for wait in waits])

        return asking(shop, question)

    await shop.deploy(needing("clerk", "manager"))
    await shop.desk.decide("clerk", "yes")
    await shop.rest(after="clerk small")
    await shop.deploy(needing("clerk"))
    await shop.desk.decide("manager", "yes")
    with pytest.raises(quark.JobFailed, match="without coming to 'manager small'"):
        await shop.finish()
    assert shop.paid == []


@pytest.mark.parametrize("verdict, outcome, paid", [("no", DENIED, []), ("yes", "paid", ["small"])])
async def test_a_tool_that_a_crash_has_interrupted_needs_the_approval_that_it_now_requires(
    shop, verdict, outcome, paid
):
    has_begun = asyncio.Event()

    async def small() -> str:
        has_begun.set()
        return await asyncio.Future()

    shop.rounds = [["small"]]
    Desk.work = lambda desk: Agent(shop.model(), name="a", tools=[small], capabilities=[QuarkDurability()]).run("go")
    crashing = shop.cluster.silo("crashing", actors=[Desk])
    await crashing.start()
    shop.job = await quark.start(crashing.actor(Desk, "1").run)
    await has_begun.wait()
    shop.cluster.kill(crashing)
    await shop.deploy(shop.agent("definition", BOTH))
    assert (await shop.desk.asked(), shop.paid) == (["small"], [])
    await shop.deploy(shop.agent("definition", []))
    await shop.decide("small", verdict)
    assert (await shop.finish(), shop.paid) == (outcome, paid)


async def test_a_hook_that_leaves_out_its_wait_fails_the_job(shop):
    async def hook(context, *, call, tool_def, args):
        if not await ask(context.deps, call.tool_call_id):
            raise ToolFailed("denied")
        return args

    await shop.deploy(shop.agent("toolset", [], hooks={"before_tool_execute": hook}))
    await shop.deploy(shop.agent("toolset", []))
    await shop.decide("small", "no")
    with pytest.raises(quark.JobFailed, match="would run the tool 'small' without coming to 'ask small'"):
        await shop.finish()
    assert shop.paid == []


@each_rule
async def test_a_tool_that_waits_goes_on_after_a_deploy_that_tightens_the_rule(shop, rule):
    shop.rounds = [["small"]]
    await shop.deploy(shop.agent(rule, [], waits=True))
    await shop.deploy(shop.agent(rule, BOTH, waits=True))
    assert (await shop.finish(), shop.paid) == (f"paid, approved: {rule == 'handler'}", ["small"])
    assert await shop.desk.asked() == []


def refusing(stop):
    async def hook(context, *, call, tool_def, args):
        if call.tool_call_id == "small":
            raise stop
        return args

    return hook


each_refusal = pytest.mark.parametrize(
    "place, stop",
    [
        ("before_tool_validate", ModelRetry("no")),
        ("after_tool_validate", ToolFailed("no")),
        ("before_tool_execute", ModelRetry("no")),
        ("before_tool_execute", ToolFailed("no")),
        ("before_tool_execute", SkipToolExecution("no")),
    ],
)


@each_refusal
@pytest.mark.parametrize("rounds", [[["small"], ["large"]], [BOTH]], ids=["in turn", "at once"])
async def test_a_call_that_a_hook_has_refused_stays_refused(shop, place, stop, rounds):
    shop.rounds = rounds
    await shop.deploy(shop.agent("toolset", ["large"], hooks={place: refusing(stop)}))
    await shop.deploy(shop.agent("toolset", ["large"]))
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid) == ("no|paid", ["large"])


@each_refusal
async def test_a_call_that_has_run_keeps_its_edited_result_if_a_hook_now_refuses_it(shop, begin, place, stop):
    async def edit(context, *, call, tool_def, args, result):
        return result.upper()

    await shop.deploy(shop.agent("toolset", ["large"], hooks={"after_tool_execute": edit}))
    begin.undo()
    await shop.deploy(shop.agent("toolset", ["large"], hooks={"after_tool_execute": edit, place: refusing(stop)}))
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid) == ("PAID|PAID", BOTH)


async def test_a_hook_that_refuses_a_waiting_tool_fails_the_job(shop):
    await shop.deploy(shop.agent("toolset", [], waits=True))
    hooks = {"before_tool_execute": refusing(ModelRetry("no"))}
    await shop.deploy(shop.agent("toolset", [], waits=True, hooks=hooks))
    with pytest.raises(quark.JobFailed, match="'a: tool small 1 small' has begun, but a hook or a toolset now stops"):
        await shop.finish()


def in_two_runs(agent):
    """The job's own code asks the person, between two runs of the agent."""

    async def work(desk):
        result = await agent.run("go", deps=desk)
        if isinstance(requests := result.output, DeferredToolRequests):
            verdicts = {call.tool_call_id: await ask(desk, call.tool_call_id) for call in requests.approvals}
            results = requests.build_results(approvals=verdicts)
            result = await agent.run(deps=desk, message_history=result.all_messages(), deferred_tool_results=results)
        return result.output

    return work


@pytest.mark.parametrize("rule", ["definition", "toolset"])
async def test_a_run_that_has_ended_for_approvals_does_so_again_after_a_deploy_that_drops_the_rule(shop, begin, rule):
    shop.rounds, options = [BOTH], {"has_handler": False, "output_type": [str, DeferredToolRequests]}
    await shop.deploy(in_two_runs(shop.agent(rule, BOTH, **options)))
    await shop.decide("small", "no")
    begin.undo()
    await shop.deploy(in_two_runs(shop.agent(rule, [], **options)))
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid) == (f"{DENIED}|paid", ["large"])


async def test_a_run_that_its_limit_has_ended_does_not_go_on_after_a_deploy_that_raises_it(shop):
    def limited(**limits):
        async def work(desk):
            try:
                await shop.agent("toolset", []).run("go", deps=desk, usage_limits=UsageLimits(**limits))
            except UsageLimitExceeded:
                return "too long"

        return work

    await shop.deploy(limited(request_limit=1))
    await shop.deploy(limited())
    with pytest.raises(quark.JobFailed, match="would ask the model again without coming to 'end'"):
        await shop.finish()
    assert (shop.paid, shop.requests) == (["small"], 1)


async def test_a_job_without_a_handle_may_begin_with_a_run_that_is_given_its_verdicts(shop, caplog):
    shop.rounds = [BOTH]
    agent, outputs = shop.agent("definition", BOTH, has_handler=False, output_type=[str, DeferredToolRequests]), []
    first = await agent.run("go")

    async def work(desk):
        verdicts = first.output.build_results(approvals={"small": False, "large": True})
        outputs.append((await agent.run(message_history=first.all_messages(), deferred_tool_results=verdicts)).output)

    Desk.work = work
    for name in ("old", "new"):
        async with shop.cluster.silo(name, actors=[Desk]) as silo:
            desk, before = silo.actor(Desk, "1"), len(outputs)
            await (quark.enqueue(desk.run) if name == "old" else desk.decide("end", "yes"))
            await until("the agent has answered", lambda before=before: len(outputs) > before)
            await shop.cluster.settle()
    assert (set(outputs), shop.paid, caplog.text) == ({f"{DENIED}|paid"}, ["large"], "")


async def test_the_calls_that_a_wrapper_makes_with_ids_of_its_own_keep_their_results(shop):
    class Batching(WrapperToolset):
        async def call_tool(self, name, arguments, context, tool):
            inner = dataclasses.replace(context, tool_call_id=f"inner-{context.tool_call_id}")
            return await super().call_tool(name, arguments, inner, tool)

    toolset = Batching(FunctionToolset([shop.tool(name) for name in BOTH], id="money"))
    agent = Agent(shop.model(), name="a", toolsets=[toolset], capabilities=[QuarkDurability()])

    async def work(desk):
        return told((await agent.run("go")).all_messages())

    await shop.deploy(work)
    await shop.deploy(work)
    assert (await shop.finish(), shop.paid) == (["paid", "paid"], BOTH)


def validating(shop, rejected):
    async def respond(messages, info):
        shop.requests += 1
        return ModelResponse([TextPart(f"answer {shop.requests}")])

    agent = Agent(FunctionModel(respond), name="a", capabilities=[QuarkDurability()])

    @agent.output_validator
    async def check(output: str) -> str:
        if output == rejected:
            raise ModelRetry("again")
        return output

    return agent


async def test_an_output_that_a_validator_has_rejected_stays_rejected(shop):
    await shop.deploy(validating(shop, "answer 1"))
    await shop.deploy(validating(shop, None))
    assert await shop.finish() == "answer 2"


@pytest.mark.parametrize("mode", [ToolOutput, PromptedOutput])
async def test_an_output_that_its_type_has_rejected_stays_rejected(shop, mode):
    async def respond(messages, info):
        shop.requests += 1
        offer = f'{{"euros": {500 if len(messages) == 1 else 50}}}'
        return ModelResponse([ToolCallPart("final_result", offer, "offer") if info.output_tools else TextPart(offer)])

    def offering(most):
        class Offer(BaseModel):
            euros: int

            @field_validator("euros")
            @classmethod
            def check(cls, euros):
                if euros > most:
                    raise ValueError("too much")
                return euros

        agent = Agent(FunctionModel(respond), name="a", output_type=mode(Offer), capabilities=[QuarkDurability()])

        async def work(desk):
            return (await agent.run("go")).output.euros

        return work

    await shop.deploy(offering(100))
    await shop.deploy(offering(1000))
    assert (await shop.finish(), shop.requests) == (50, 2)


async def test_a_run_that_its_validator_has_ended_does_so_again(shop, begin):
    agent = validating(shop, "answer 1")

    async def work(desk):
        try:
            return (await agent.run("go", retries={"output": 0})).output
        except UnexpectedModelBehavior:
            return "given up"

    await shop.deploy(work)
    begin.undo()
    await shop.deploy(work)
    assert (await shop.finish(), shop.requests) == ("given up", 1)


async def test_a_validator_that_rejects_an_output_which_the_job_has_used_fails_it(shop):
    await shop.deploy(validating(shop, None))
    await shop.deploy(validating(shop, "answer 1"))
    with pytest.raises(quark.JobFailed, match="would reject an output without coming to 'end'"):
        await shop.finish()
    assert shop.requests == 1


@each_rule
@pytest.mark.parametrize("shop", [True], indirect=True, ids=["restart_jobs"])
async def test_an_unchanged_agent_comes_to_all_its_steps_and_a_call_without_approval_has_only_one(shop, rule):
    agent = shop.agent(rule, ["large"])

    async def work(desk):
        async def remind():
            for day in range(3):
                await quark.step(f"remind {day}", asyncio.sleep, 0)
            await quark.until("reminded", lambda: desk.state.get("large"))

        return (await asyncio.gather(agent.run("go", deps=desk), remind()))[0].output

    await shop.deploy(work)
    await shop.decide("large", "yes")
    assert (await shop.finish(), shop.paid, shop.requests) == ("paid|paid", BOTH, 3)
    own = [name.split()[1] for name in await shop.names() if name.startswith("a: ")]
    stop = {"definition": [], "handler": [], "validation hook": ["rejected"]}.get(rule, ["stopped"])
    large = ["validate", "rejected", "verdicts", "validate"] if rule == "validator" else [*stop, "verdicts"]
    small = ["verdicts"] if rule == "handler" else []
    assert own == ["model", *small, "tool", "model", *large, "tool", "model"]
