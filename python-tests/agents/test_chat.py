"""`quark.pydantic_ai.Chat`, with a model that follows the words of the user."""

import asyncio
import sys
from typing import Annotated

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic import BaseModel, Field
from pydantic_ai import (
    Agent,
    ApprovalRequired,
    BinaryContent,
    ModelHTTPError,
    RunContext,
    ToolReturnPart,
    UsageLimits,
    UserPromptPart,
)
from pydantic_ai.models.function import DeltaToolCall, FunctionModel
from pydantic_ai.models.test import TestModel

import quark
from quark.admin import Admin
from quark.pydantic_ai import Approval, Chat, Chunk, End, QuarkDurability, Question, Verdict
from quark.testing import Cluster
from support import LIMIT, until

pytestmark = pytest.mark.one_python


def is_notice(part):
    """The library tells the model of a tool that is gone, in the form of a prompt."""
    return isinstance(part, UserPromptPart) and str(part.content).startswith("<system>")


class Shop:
    """A question such as ``look+refund look`` has the model call two tools at once, then a third, and then answer."""

    def __init__(self, cluster):
        self.cluster, self.requests, self.ran, self.gate, self.silo = cluster, [], [], asyncio.Event(), None
        self.deploy()

    def deploy(self, needs_approval=True, agent_name="shop", tools=("look", "pay", "slow", "refund"), **options):
        durability = QuarkDurability(log="events")
        model = FunctionModel(stream_function=self._answer)
        agent = Agent(model, name=agent_name, system_prompt="Be brief.", capabilities=[durability])
        for name in tools:
            agent.tool_plain(self._tool(name), name=name, requires_approval=needs_approval and name == "refund")
        self.kind = type("Support", (Chat,), {"agent": agent, **options})

    def _tool(self, name):
        async def tool() -> str:
            self.ran.append(name)
            if name == "slow":
                await self.gate.wait()
            return f"{name} is done"

        return tool

    async def _answer(self, messages, _):
        self.requests.append(messages)
        parts = [part for message in messages for part in message.parts if not is_notice(part)]
        start = max(place for place, part in enumerate(parts) if isinstance(part, UserPromptPart))
        question = parts[start].content if isinstance(parts[start].content, str) else parts[start].content[0]
        done = len({part.tool_call_id.split(".")[0] for part in parts[start:] if part.part_kind == "tool-call"})
        word = [*question.split(), "answer"][done]
        if word == "broken":
            raise ModelHTTPError(401, "script", body="a secret")
        if word == "think":
            yield "hm "
            await self.gate.wait()
        if word in ("answer", "think", "hello"):
            yield "all "
            yield "right"
        else:
            yield {n: DeltaToolCall(name, "{}", tool_call_id=f"{done}.{n}") for n, name in enumerate(word.split("+"))}

    async def start(self):
        self.silo = self.cluster.silo(f"silo-{id(self.kind)}-{len(self.requests)}", actors=[self.kind])
        await self.silo.start()
        self.chat = self.silo.actor(self.kind, "ann")

    async def events(self, turn, last=End):
        """Returns those of a turn, up to the first of a class."""
        found = []
        async with self.chat.events.follow(start=0, timeout=LIMIT) as entries:
            async for _, event in entries:
                found += [event] if event.turn == turn else []
                if event.turn == turn and isinstance(event, last):
                    return found

    async def end_of(self, turn):
        return (await self.events(turn))[-1]

    async def history(self):
        """Asks a question, and returns what the model is told before it."""
        assert (await self.end_of(await self.chat.say("hello"))).status == "done"
        parts = [part for message in self.requests[-1] for part in message.parts if not is_notice(part)]
        assert parts[0].content == "Be brief."
        return [part.content for part in parts[1:-1] if isinstance(part, (UserPromptPart, ToolReturnPart))]


@pytest.fixture(params=[False, True], ids=["plain", "restart_jobs"])
async def shop(request, monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster(restart_jobs=request.param) as cluster:
        shop = Shop(cluster)
        await shop.start()
        yield shop
        shop.gate.set()
        await cluster.settle()
        await shop.silo.stop()


async def test_the_events_of_a_turn_have_its_id_and_one_end(shop):
    first, second = await shop.chat.say("look"), await shop.chat.say("hello")
    for turn in (first, second):
        question, *chunks, end = await shop.events(turn)
        assert isinstance(question, Question) and end == End(turn, "done", "all right")
        assert {type(chunk) for chunk in chunks} == {Chunk} and chunks[-1].is_last
        assert "".join(chunk.text for chunk in chunks) == "all right"
    assert await shop.history() == ["look", "look is done", "hello"]
    assert (shop.ran, len(shop.requests)) == (["look"], 4)


@pytest.mark.parametrize("is_approved", [True, False])
@pytest.mark.parametrize("still_needs_approval", [True, False])
async def test_a_user_writes_while_an_approval_is_open_through_a_kill(shop, is_approved, still_needs_approval):
    turn = await shop.chat.say("look+refund pay")
    approval = (await shop.events(turn, Approval))[-1]
    told = await shop.history()
    assert told[0] == "look+refund pay" and "look is done" in told and any("has not run yet" in one for one in told)

    await shop.cluster.settle()
    shop.cluster.kill(shop.silo)
    shop.deploy(still_needs_approval)
    await shop.start()
    assert await shop.chat.approvals() == [approval] and approval.tool == "refund"
    assert [await shop.chat.decide(approval.id, one, "too old") for one in (is_approved, True)] == [True, False]
    events = await shop.events(turn)
    assert events[-1].status == "done" and Verdict(turn, approval.id, is_approved) in events
    assert shop.ran == ["look", *["refund"] * is_approved, "pay"] and await shop.chat.approvals() == []
    refund = "refund is done" if is_approved else "too old"
    assert await shop.history() == ["hello", "look+refund pay", "look is done", refund, "pay is done"]


@pytest.mark.parametrize(
    ("change", "status"), [({"agent_name": "store"}, "done"), ({"tools": ("refund", "slow")}, "failed")], ids=str
)
async def test_a_deploy_neither_repeats_nor_hides_an_approved_refund(monkeypatch, change, status):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster() as cluster:
        shop = Shop(cluster)
        await shop.start()
        turn = await shop.chat.say("refund look slow")
        await shop.chat.decide((await shop.events(turn, Approval))[-1].id, True)
        await until("the last tool runs", lambda: "slow" in shop.ran)
        cluster.kill(shop.silo)
        shop.deploy(**change)
        shop.gate.set()
        await shop.start()
        assert (await shop.end_of(turn)).status == status
        assert (await shop.history())[1:3] == ["refund is done", "look is done"]
        assert shop.ran.count("refund") == 1
        await shop.silo.stop()


async def test_each_of_two_approvals_needs_its_verdict_and_a_turn_can_pause_again(shop):
    turn = await shop.chat.say("refund+refund refund")
    for verdicts in ([True, False], [True]):
        await shop.cluster.settle()
        for approval, verdict in zip(await shop.chat.approvals(), verdicts, strict=True):
            assert await shop.chat.decide(approval.id, verdict)
    assert (await shop.end_of(turn)).status == "done" and shop.ran == ["refund", "refund"]


async def test_a_stop_ends_the_model_at_once_and_keeps_what_has_happened(shop):
    turn, waiting = await shop.chat.say("pay think"), await shop.chat.say("look")
    await until("the model thinks", lambda: len(shop.requests) == 2)
    await shop.chat.stop()
    assert [(await shop.end_of(one)).status for one in (turn, waiting)] == ["stopped", "stopped"]
    assert await shop.history() == ["pay think", "pay is done"] and shop.ran == ["pay"]


async def test_a_stop_lets_a_running_tool_end(shop):
    turn = await shop.chat.say("slow pay")
    await until("the tool runs", lambda: shop.ran)
    await shop.chat.stop()
    shop.gate.set()
    assert (await shop.end_of(turn)).status == "stopped"
    assert await shop.history() == ["slow pay", "slow is done"] and shop.ran == ["slow"]


@pytest.mark.parametrize("has_own_step", [False, True])
@pytest.mark.parametrize("words", ["slow pay", "think"])
@pytest.mark.parametrize(
    ("shop", "beside"), [(False, ["slow"]), (True, [])], indirect=["shop"], ids=["plain", "restart"]
)
async def test_a_sub_agent_begins_no_call_after_a_stop(shop, beside, has_own_step, words):
    main, helper = shop.kind.agent, Shop(shop.cluster)
    helper.deploy(agent_name="helper")

    async def ask() -> str:
        return "|".join([(await helper.kind.agent.run(words)).output for _ in range(2)])

    @main.tool_plain
    async def delegate() -> str:
        return await (quark.step("ask", ask) if has_own_step else ask())

    turn = await shop.chat.say("+".join(["delegate", *beside]) + " pay")
    await until("the sub-agent works", lambda: helper.ran or words == "think" and helper.requests)
    await until("the tools beside it run", lambda: shop.ran == beside)
    await shop.chat.stop()
    helper.gate.set()
    shop.gate.set()
    assert (await shop.end_of(turn)).status == "stopped"
    assert (len(helper.requests), helper.ran) == (1, ["slow"] if words == "slow pay" else [])
    interrupted, *others = (await shop.history())[1:]
    assert "was interrupted" in interrupted and others == [f"{name} is done" for name in beside]


@pytest.mark.parametrize("word", ["think", "slow"])
async def test_the_stop_of_another_answer_spares_an_approved_call(shop, word):
    first = await shop.chat.say("refund")
    approval = (await shop.events(first, Approval))[-1]
    second = await shop.chat.say(word)
    await until("the answer is under way", lambda: shop.ran or word == "think" and len(shop.requests) == 2)
    await shop.chat.decide(approval.id, True)
    await shop.chat.stop()
    shop.gate.set()
    assert [(await shop.end_of(one)).status for one in (second, first)] == ["stopped", "done"]
    assert shop.ran.count("refund") == 1


async def test_a_stop_ends_an_answer_that_goes_on_after_its_approval(shop):
    turn = await shop.chat.say("refund think")
    await shop.chat.decide((await shop.events(turn, Approval))[-1].id, True)
    await until("the model thinks", lambda: len(shop.requests) == 2)
    await shop.chat.stop()
    assert (await shop.end_of(turn)).status == "stopped"


async def test_an_approval_has_its_metadata_and_passes_it_to_the_tool(shop):
    @shop.kind.agent.tool
    async def book(context: RunContext) -> None:
        if not context.tool_call_approved:
            raise ApprovalRequired({"price": 900})
        shop.ran.append(context.tool_call_metadata)

    turn = await shop.chat.say("book")
    approval = (await shop.events(turn, Approval))[-1]
    await shop.chat.decide(approval.id, True)
    assert (await shop.end_of(turn)).status == "done" and [approval.metadata] == shop.ran == [{"price": 900}]


async def test_an_approved_call_runs_with_the_arguments_of_its_approval(shop):
    prices = iter(range(1, 1000))

    @shop.kind.agent.tool_plain(requires_approval=True)
    async def book(price: Annotated[int, Field(default_factory=lambda: next(prices))]) -> None:
        shop.ran.append({"price": price})

    turn = await shop.chat.say("book")
    approval = (await shop.events(turn, Approval))[-1]
    await shop.chat.decide(approval.id, True)
    assert (await shop.end_of(turn)).status == "done" and shop.ran == [approval.arguments]


async def test_usage_limits_hold_across_the_approvals_of_a_turn(shop):
    shop.kind._run_options = lambda _: {"usage_limits": UsageLimits(request_limit=2)}
    turn = await shop.chat.say("refund refund")
    for _ in range(2):
        await shop.cluster.settle()
        await shop.chat.decide((await shop.chat.approvals())[0].id, True)
    assert ((await shop.end_of(turn)).error, len(shop.requests)) == ("UsageLimitExceeded", 2)
    with pytest.raises(quark.HandlerFailedError, match="UsageLimitExceeded"):
        await shop.cluster.settle()
    await asyncio.to_thread(Admin(shop.cluster.url).jobs(status="problem").dismiss)
    assert "refund is done" in await shop.history()


async def test_a_failed_turn_that_is_run_again_is_refused_with_the_reason(shop):
    await shop.end_of(await shop.chat.say("pay broken"))
    with pytest.raises(quark.HandlerFailedError, match="ModelHTTPError"):
        await shop.cluster.settle()
    [first] = [job async for job in shop.silo.jobs(shop.kind)]
    assert (await asyncio.to_thread(Admin(shop.cluster.url).jobs(status="problem").run_again, force=True)).done == 1
    [again] = [job async for job in shop.silo.jobs(shop.kind) if job.id != first.id]
    with pytest.raises(quark.ActorError, match="turn 1 has ended, and cannot run again; ask anew with say"):
        await shop.silo.job(again.id).result(timeout=LIMIT)
    assert await shop.silo.job(again.id).status() == "refused"
    assert shop.ran == ["pay"]


async def test_a_tool_that_outlasts_a_stop_is_interrupted_and_the_one_beside_it_is_kept(monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster() as cluster:
        shop = Shop(cluster)
        shop.deploy(stop_timeout=0.5)
        await shop.start()
        turn = await shop.chat.say("pay+slow")
        await until("both tools run", lambda: len(shop.ran) == 2)
        await shop.chat.stop()
        told = await shop.history()  # This question comes after the stop, and waits behind it.
        assert told == ["pay+slow", "pay is done", "This call was interrupted. It may have taken effect."]
        assert (await shop.end_of(turn)).status == "stopped"
        await shop.silo.stop()


@pytest.mark.parametrize(
    ("word", "error"), [("broken", "ModelHTTPError"), ("unknown unknown unknown", "ToolRetriesExceeded")]
)
async def test_a_turn_that_fails_ends_at_once_and_keeps_what_has_happened(shop, word, error):
    end = await shop.end_of(await shop.chat.say(f"pay {word}"))
    assert (end.status, end.error) == ("failed", error)
    assert (await shop.history())[:2] == [f"pay {word}", "pay is done"] and shop.ran == ["pay"]
    with pytest.raises(quark.HandlerFailedError, match=error):
        await shop.cluster.settle()
    assert (await asyncio.to_thread(Admin(shop.cluster.url).jobs(status="problem").dismiss)).done == 1


async def test_a_turn_whose_job_is_cancelled_from_outside_has_an_end(shop):
    turn = await shop.chat.say("think")
    await until("the model thinks", lambda: shop.requests)
    [job] = [job async for job in shop.silo.jobs(shop.kind)]
    await shop.silo.job(job.id).cancel()
    assert (await shop.end_of(turn)).status == "failed"


async def test_pictures_and_histories_may_be_larger_than_max_state(monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    photo = BinaryContent(bytes(range(256)) * 10_000, media_type="image/jpeg")
    async with Cluster() as cluster:
        shop = Shop(cluster)
        shop.deploy(remembered_turns=2)
        async with cluster.silo("a", actors=[shop.kind], max_state=200_000) as silo:
            shop.chat = silo.actor(shop.kind, "ann")
            for text in ("look", "pay", "pay"):
                assert (await shop.end_of(await shop.chat.say(text, [photo]))).status == "done"
            told = await shop.history()
    assert [one if isinstance(one, str) else one[1].data for one in told] == [photo.data, "pay is done"] * 2


class Reply(BaseModel):
    text: str


async def test_a_test_replaces_the_model_and_gets_a_structured_output(shop):
    class Forms(Chat):
        agent = Agent(
            FunctionModel(stream_function=shop._answer),
            name="a",
            output_type=Reply,
            capabilities=[QuarkDurability(log="events")],
        )

    with Forms.agent.override(model=TestModel(custom_output_args={"text": "free"})):
        async with shop.cluster.silo("b", actors=[Forms]) as silo:
            shop.chat = silo.actor(Forms, "ann")
            *events, end = await shop.events(await shop.chat.say("Hello"))
    assert end.output == {"text": "free"} and shop.requests == []
    assert "".join(one.text for one in events if isinstance(one, Chunk) and one.is_json) == '{"text":"free"}'


async def test_mistakes_are_named(shop):
    with pytest.raises(TypeError, match=r"Plain.agent: must be an Agent with capabilities=\[QuarkDurability"):
        type("Plain", (Chat,), {"agent": Agent(TestModel())})
    with pytest.raises(quark.ActorError, match="must not be empty"):
        await shop.chat.say("")
    assert not await shop.chat.decide("no such approval", True)
    await shop.chat.stop()


async def dismiss_failure(shop, text):
    with pytest.raises(quark.HandlerFailedError, match=text):
        await shop.cluster.settle()
    await asyncio.to_thread(Admin(shop.cluster.url).jobs(status="problem").dismiss)


@pytest.mark.parametrize("repeats", [True, False])
async def test_an_approved_call_cannot_repeat_a_step_from_before_its_approval(shop, repeats):
    prices = [9000, 1000]

    async def quote() -> int:
        return prices.pop()

    @shop.kind.agent.tool
    async def book(context: RunContext) -> None:
        is_known = context.tool_call_approved and not repeats
        price = context.tool_call_metadata["price"] if is_known else await quark.step("quote", quote)
        if not context.tool_call_approved:
            raise ApprovalRequired({"price": price})
        await quark.step("order", shop.ran.append, price)

    turn = await shop.chat.say("book")
    await shop.chat.decide((await shop.events(turn, Approval))[-1].id, True)
    end = await shop.end_of(turn)
    assert (end.status, shop.ran, prices) == (("failed", [], [9000]) if repeats else ("done", [1000], [9000]))
    if repeats:
        await dismiss_failure(shop, "'book' repeats its step 'quote' after the approval.*tool_call_metadata")


@pytest.mark.parametrize("failures", [1, 100])
async def test_an_error_between_calls_is_retried_by_the_policy(shop, failures):
    turn = await shop.chat.say("pay refund")
    approval, failed = (await shop.events(turn, Approval))[-1], []
    await shop.cluster.settle()

    @shop.kind.agent.instructions
    async def greeting() -> str:
        if len(failed) < failures:
            failed.append(True)
            raise ConnectionError("the directory restarts")
        return "Greet Ann."

    await shop.chat.decide(approval.id, True)
    await shop.cluster.advance(minutes=5)
    end = await shop.end_of(turn)
    if failures == 1:
        assert (end.status, shop.ran) == ("done", ["pay", "refund"])
    else:
        assert (end.status, end.error, len(failed)) == ("failed", "ConnectionError", 5)
        await dismiss_failure(shop, "ConnectionError")


@quark.task
async def give_back() -> None:
    pass


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_step_with_an_undo_is_refused_before_it_runs(shop, is_nested):
    async def order() -> None:
        await quark.step("order", shop.ran.append, "order").undo(give_back)

    @shop.kind.agent.tool_plain
    async def buy() -> None:
        await (quark.step("outer", order) if is_nested else order())

    assert ((await shop.end_of(await shop.chat.say("buy"))).status, shop.ran) == ("failed", [])
    await dismiss_failure(shop, "the step 'order' has a compensation.*into a task")


async def test_a_stop_without_a_timeout_cancels_a_child_job_which_undoes_its_steps(monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster() as cluster:
        shop = Shop(cluster)
        shop.deploy(stop_timeout=0)

        @quark.task(name="cancel order")
        async def cancel() -> None:
            shop.ran.append("cancel")

        @quark.task(name="purchase")
        async def purchase() -> None:
            await quark.step("order", shop.ran.append, "order").undo(cancel)
            await quark.until("delivered")

        @shop.kind.agent.tool_plain
        async def buy() -> None:
            await quark.step("purchase", purchase)

        async with cluster.silo("a", actors=[shop.kind], tasks=[purchase, cancel]) as silo:
            shop.chat = silo.actor(shop.kind, "ann")
            turn = await shop.chat.say("buy")
            await cluster.settle()
            await shop.chat.stop()
            await cluster.advance(seconds=1)
            await cluster.settle()
            assert shop.ran == ["order", "cancel"] and (await shop.end_of(turn)).status == "stopped"


async def test_a_tool_that_only_waits_causes_no_warning(shop, caplog):
    @shop.kind.agent.tool_plain
    async def nap() -> None:
        await quark.sleep("nap", 3600)

    turn = await shop.chat.say("nap")
    await shop.cluster.advance(hours=2)
    assert (await shop.end_of(turn)).status == "done"
    assert "outside of steps" not in caplog.text


async def test_a_tool_changes_its_chat_in_a_step(shop):
    class Notes(shop.kind):
        notes = quark.Log[str]()

        async def note(self, text: str) -> int:
            self.notes.append(text)
            return self.notes.end

    @Notes.agent.tool
    async def remember(context: RunContext) -> None:
        shop.ran.append(await quark.step("note", context.deps.note, "tea"))

    async with shop.cluster.silo("b", actors=[Notes]) as silo:
        shop.chat = silo.actor(Notes, "ann")
        assert (await shop.end_of(await shop.chat.say("remember"))).status == "done" and shop.ran[-1] == 1


async def test_a_tool_that_fails_lets_the_approved_call_beside_it_end_and_the_chat_remembers_that(monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster() as cluster:
        shop = Shop(cluster)
        await shop.start()

        @shop.kind.agent.tool_plain(requires_approval=True, metadata={"quark": {"retry": quark.Retry(attempts=1)}})
        async def notify() -> None:
            raise ConnectionError("the mail server is down")

        @shop.kind.agent.tool_plain(requires_approval=True)
        async def transfer() -> str:
            await quark.sleep("clearing", 60)
            return "transferred"

        turn = await shop.chat.say("notify+transfer")
        await cluster.settle()
        for approval in await shop.chat.approvals():
            await shop.chat.decide(approval.id, True)
        await cluster.advance(minutes=2)
        assert (await shop.end_of(turn)).error == "ConnectionError"
        assert "transferred" in await shop.history()
        await shop.silo.stop()


def fail_first_turn(chat):
    if chat.state.last == 1:
        raise ValueError("a mistake of the new release")
    return {}


@pytest.mark.parametrize("change", [{"tools": ()}, {"_run_options": fail_first_turn}], ids=["no tools", "an error"])
@pytest.mark.parametrize("words", ["look held think", "look+held think", "look+approved think"])
async def test_a_turn_that_a_deploy_fails_keeps_the_tool_that_has_ended_during_it(monkeypatch, words, change):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster() as cluster:
        shop, is_stopping = Shop(cluster), asyncio.Event()
        await shop.start()

        async def pay() -> str:
            shop.ran.append("pay")
            await is_stopping.wait()
            return "paid"

        shop.kind.agent.tool_plain(pay, name="held")
        shop.kind.agent.tool_plain(pay, name="approved", requires_approval=True)
        turn = await shop.chat.say(words)
        if "approved" in words:
            await shop.chat.decide((await shop.events(turn, Approval))[-1].id, True)
        await until("the tool runs", lambda: "pay" in shop.ran)
        stop = asyncio.ensure_future(shop.silo.stop())
        # Nothing shows that the stop has begun. If it is late, the thinking model keeps the turn open.
        await asyncio.sleep(0.1)
        is_stopping.set()
        await stop
        shop.gate.set()
        shop.deploy(**change)
        await shop.start()
        await cluster.advance(minutes=5)
        assert (await shop.end_of(turn)).status == "failed"
        assert sorted(await shop.history()) == sorted([words, "look is done", "paid"])
        assert shop.ran == ["look", "pay"]
        await shop.silo.stop()
