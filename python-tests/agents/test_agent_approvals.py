"""The approvals and denials of an agent's calls hold, whatever a deploy does to the rules."""

import asyncio
import sys

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic_ai import Agent, ToolFailed
from pydantic_ai.capabilities import HandleDeferredToolCalls, Hooks

import quark
from deployed_agents import BOTH, DENIED, RULES, Desk, ask, begin, each_rule, shop  # noqa: F401
from quark.pydantic_ai import QuarkDurability
from support import until

pytestmark = pytest.mark.one_python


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


async def test_a_handler_that_leaves_out_its_wait_holds_the_job_until_it_is_taken_back(shop, begin):
    shop.rounds = [BOTH]
    await shop.deploy(shop.agent("handler", BOTH))
    await shop.decide("small", "no")
    begin.undo()
    await shop.deploy(shop.agent("handler", ["large"]))
    await shop.decide("large", "yes")
    await shop.is_held("would approve the call 'small' without coming to 'ask small'")
    await shop.deploy(shop.agent("handler", BOTH))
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
    await shop.is_held("without coming to 'manager small'")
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


async def test_a_hook_that_leaves_out_its_wait_holds_the_job(shop):
    async def hook(context, *, call, tool_def, args):
        if not await ask(context.deps, call.tool_call_id):
            raise ToolFailed("denied")
        return args

    await shop.deploy(shop.agent("toolset", [], hooks={"before_tool_execute": hook}))
    await shop.deploy(shop.agent("toolset", []))
    await shop.decide("small", "no")
    await shop.is_held("would run the tool 'small' without coming to 'ask small'")
    assert shop.paid == []


@each_rule
async def test_a_tool_that_waits_goes_on_after_a_deploy_that_tightens_the_rule(shop, rule):
    shop.rounds = [["small"]]
    await shop.deploy(shop.agent(rule, [], waits=True))
    await shop.deploy(shop.agent(rule, BOTH, waits=True))
    assert (await shop.finish(), shop.paid) == (f"paid, approved: {rule == 'handler'}", ["small"])
    assert await shop.desk.asked() == []
