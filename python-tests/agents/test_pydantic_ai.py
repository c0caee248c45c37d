"""Agents of Pydantic AI in jobs."""

import asyncio
import contextlib
import json
import sys
import time
from datetime import timedelta
from typing import Dict, List

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic_ai import Agent, ModelHTTPError, ModelMessage, ModelResponse, ModelRetry, RunContext, TextPart, Tool, ToolCallPart, UserError
from pydantic_ai import exceptions
from pydantic_ai.capabilities import HandleDeferredToolCalls, ModelFallback
from pydantic_ai.exceptions import ModelAuthenticationError, ModelRateLimitError, RunTimedOut
from pydantic_ai.models.function import DeltaToolCall, FunctionModel
from pydantic_ai.toolsets import FunctionToolset

import quark
from quark.pydantic_ai import Chunk, QuarkDurability
from quark.testing import Cluster
from support import ends_well, until

pytestmark = pytest.mark.one_python


class Runner(quark.Actor[Dict[str, str]]):
    """Its job awaits the test's function."""

    chunks = quark.Log[Chunk]()
    messages = quark.Log[ModelMessage]()
    works = {}

    @quark.job
    async def run(self) -> object:
        return await self.works[self.id](self)

    async def set(self, key: str, value: str) -> None:
        self.state[key] = value

    async def written(self) -> List[Chunk]:
        return await self.chunks.read(0, 2000)


class World:
    def __init__(self, cluster, silo):
        self.cluster, self.silo, self.actor = cluster, silo, silo.actor(Runner, "1")

    async def start(self, work, name="1"):
        Runner.works[name] = work
        return await quark.start(self.silo.actor(Runner, name).run)

    async def advance(self, **time):
        await self.cluster.settle()
        await self.cluster.advance(**time)
        await self.cluster.settle()

    async def finish(self, job, **time):
        await self.advance(**time or {"hours": 1})
        return await job.result(timeout=60)

    async def run(self, work):
        return await self.finish(await self.start(work))


@pytest.fixture(params=[False, True], ids=["plain", "restart_jobs"])
async def world(request, monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    async with Cluster(restart_jobs=request.param) as cluster, cluster.silo("a", actors=[Runner]) as silo:
        yield World(cluster, silo)


def asking(agent, **options):
    async def work(actor):
        return (await agent.run("go", deps=actor, **options)).output

    return work


def calling(*calls, requests=None):
    """A model that makes these tool calls at once, and then answers with their results."""

    def results(messages):
        if requests is not None:
            requests.append(len(messages))
        return len(messages) > 1 or not calls, " ".join(str(part.content) for part in messages[-1].parts)

    async def respond(messages, info):
        is_over, text = results(messages)
        return ModelResponse([TextPart(text)] if is_over else [ToolCallPart(*call) for call in calls])

    async def stream(messages, info):
        is_over, text = results(messages)
        yield text if is_over else {n: DeltaToolCall(call[0], json.dumps(call[1])) for n, call in enumerate(calls)}

    return FunctionModel(respond, stream_function=stream)


def failing(errors, times):
    """A model that raises these errors, and then answers."""

    async def respond(messages, info):
        times.append(quark.now())
        if len(times) <= len(errors):
            raise errors[len(times) - 1]
        return ModelResponse([TextPart("at last")])

    return FunctionModel(respond)


def agent_of(model, *tools, name="a", capabilities=(), **options):
    return Agent(model, name=name, tools=tools, capabilities=[*capabilities, QuarkDurability(**options)])


async def names(job):
    return [step.name for step in await job.steps()]


async def test_steps_have_fixed_names_and_each_run_of_the_job_has_the_same_ids(world):
    requests, ids = [], set()

    def double(number: int) -> int:
        return 2 * number

    agent = agent_of(calling(("double", {"number": 4}, "c\n1"), requests=requests), double)

    async def work(actor):
        first, second = await agent.run("go"), await agent.run("go")
        ids.add((first.run_id, second.run_id, first.conversation_id))
        await quark.sleep("night", 600)
        return first.output

    job = await world.start(work)
    assert await world.finish(job) == "8" and requests == [1, 3, 1, 3]
    steps = ["model 1", r"tool double 1 c\n1", "model 2"]
    assert await names(job) == [f"{run}: {step}" for run in ("a", "a #2") for step in steps] + ["night"]
    (only,) = ids
    assert len(set(only)) == 3


async def test_outside_of_jobs_an_agent_runs_as_without(monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    agent = agent_of(calling(), log="chunks")
    assert [result.output for result in await asyncio.gather(agent.run("one"), agent.run("two"))] == ["one", "two"]


async def test_parallel_calls_of_one_tool_wait_for_a_person_and_sleep_and_keep_their_results_and_events(world):
    done, events = [], []

    async def ask(context: RunContext, who: str) -> str:
        answer = await quark.until("answer", lambda: context.deps.state.get(who))
        await quark.sleep("think", timedelta(days=1))
        done.append(who)
        return f"{who}:{answer}"

    async def handle(context, stream):
        events.extend([event.part.content async for event in stream if event.event_kind == "function_tool_result"])

    requests = []
    model = calling(("ask", {"who": "ann"}), ("ask", {"who": "bob"}), requests=requests)
    job = await world.start(asking(agent_of(model, ask, event_stream_handler=handle)))
    for who, answer in (("bob", "no"), ("ann", "yes")):
        await world.advance(days=2)
        assert await job.status() == "waiting"
        await world.actor.set(who, answer)
    assert await world.finish(job, days=2) == "ann:yes bob:no"
    assert (done, events, requests) == (["bob", "ann"], ["ann:yes", "bob:no"], [1, 3])


async def test_a_handler_of_the_librarys_approvals_may_wait(world):
    async def decide(context, requests):
        is_approved = await quark.until(f"approval {context.run_step}", lambda: context.deps.state.get("verdict")) == "yes"
        return requests.build_results(approvals={call.tool_call_id: is_approved for call in requests.approvals})

    pay = Tool(lambda: "paid", name="pay", requires_approval=True)
    job = await world.start(asking(agent_of(calling(("pay", {})), pay, capabilities=[HandleDeferredToolCalls(decide)])))
    await world.advance(days=1)
    assert await job.status() == "waiting"
    await world.actor.set("verdict", "yes")
    assert await world.finish(job) == "paid"


async def test_a_tool_runs_sub_agents_within_its_step_and_as_children(world):
    requests = []
    helper = agent_of(calling(requests=requests), name="helper")
    Runner.works["child"] = asking(helper)

    async def delegate(context: RunContext) -> str:
        inner = await helper.run("inner")
        return inner.output + await quark.step("child", context.deps.silo.actor(Runner, "child").run)

    job = await world.start(asking(agent_of(calling(("delegate", {}, "c")), delegate)))
    assert await world.finish(job) == "innergo" and requests == [1, 1]
    assert "a: tool delegate 1 c/helper: model 1" in await names(job)


async def test_an_agent_runs_twice_at_once_only_in_steps_of_their_own(world):
    agent = agent_of(calling())

    async def ask(text: str) -> str:
        return (await agent.run(text)).output

    async def work(actor):
        return await asyncio.gather(*(quark.step(text, ask, text) for text in "xy"))

    async def careless(actor):
        return [str(outcome) for outcome in await asyncio.gather(ask("x"), ask("y"), return_exceptions=True)]

    assert await world.run(work) == ["x", "y"]
    first, second = await world.run(careless)
    assert first == "x" and "the agent 'a' runs twice at once" in second


async def test_an_agent_refuses_to_run_on_a_thread_of_a_job(world):
    def blocking() -> str:
        return asyncio.run(agent_of(calling()).run("go")).output

    with pytest.raises(quark.JobFailed, match="the agent 'a' runs in an event loop of its own"):
        await world.run(lambda actor: quark.step("blocking", blocking).retry(quark.Retry(attempts=1)))


async def test_a_deploy_may_change_the_model_and_begin_to_stream(world):
    requests = []

    async def wait() -> str:
        await quark.sleep("night", 600)
        return "awake"

    job = await world.start(asking(agent_of(calling(("wait", {})), wait)))
    await world.advance(minutes=1)
    Runner.works["1"] = asking(agent_of(calling(), wait, log="chunks", models={"new": calling(requests=requests)}), model="new")
    assert await world.finish(job) == "awake" and requests == [3]


def then_sleeping(*runs):
    """Runs agents on their prompts, and then waits for a deploy."""

    async def work(actor):
        outputs = [(await agent.run(prompt)).output for agent, prompt in runs]
        await quark.sleep("night", 600)
        return outputs

    return work


async def deployed(world, old, new):
    job = await world.start(old)
    await world.advance(minutes=1)
    Runner.works["1"] = new
    return job


def pay(euros: int) -> str:
    return f"paid {euros}"


def pay_cents(cents: int) -> str:
    raise AssertionError("has run")


# restart_jobs rightly reports the stored steps that these deploys leave out.
without_restarts = pytest.mark.parametrize("world", [False], indirect=True)


@without_restarts
@pytest.mark.parametrize("options", [{}, {"log": "chunks"}], ids=["whole", "streamed"])
@pytest.mark.parametrize("tools", [[], [Tool(pay_cents, name="pay")]], ids=["removed", "other arguments"])
async def test_a_deploy_that_no_longer_takes_a_stored_tool_call_holds_the_job_until_it_is_taken_back(world, tools, options):
    requests = []
    model = calling(("pay", {"euros": 3}), requests=requests)
    old, new = (then_sleeping((agent_of(model, *given, **options), "go")) for given in ([pay], tools))
    job = await deployed(world, old, new)
    with pytest.raises(quark.HandlerFailedError, match="is held: 'a: model 1' has called the tool 'pay', which is gone or no longer takes"):
        await world.finish(job)
    Runner.works["1"] = old
    await asyncio.to_thread(job._find().retry, None, False)  # As `quark jobs retry` does.
    assert await world.finish(job) == ["paid 3"] and requests == [1, 3]


async def test_a_deploy_may_change_instructions_and_give_a_tool_an_optional_argument(world):
    def pay_with_tip(euros: int, tip: int = 0) -> str:
        raise AssertionError("has run")

    model = calling(("pay", {"euros": 3}))
    new = Agent(model, name="a", instructions="Be kind.", tools=[Tool(pay_with_tip, name="pay")], capabilities=[QuarkDurability()])
    job = await deployed(world, then_sleeping((agent_of(model, pay), "go")), then_sleeping((new, "go")))
    assert await world.finish(job) == ["paid 3"]


@pytest.mark.parametrize("tools", [[], [Tool(pay_cents, name="pay")]], ids=["unknown", "other arguments"])
async def test_a_rejected_tool_call_stays_rejected_after_a_deploy_that_would_take_it(world, tools):
    model = calling(("pay", {"euros": 3}))
    job = await deployed(world, then_sleeping((agent_of(model, *tools), "go")), then_sleeping((agent_of(model, pay), "go")))
    await world.finish(job)
    assert await names(job) == ["a: model 1", "a: model 2", "night"]


@without_restarts
@pytest.mark.parametrize("kinds", [(int, List[int]), (List[int], int)], ids=["was taken", "was rejected"])
async def test_a_deploy_that_judges_a_stored_output_otherwise_holds_the_job(world, kinds):
    async def respond(messages, info):
        return ModelResponse([ToolCallPart("final_result", {"response": 1 if len(messages) == 1 else [2]})])

    agents = [Agent(FunctionModel(respond), name="a", output_type=kind, capabilities=[QuarkDurability()]) for kind in kinds]
    job = await deployed(world, *(then_sleeping((agent, "go")) for agent in agents))
    with pytest.raises(quark.HandlerFailedError, match="is held: .*'final_result'"):
        await world.finish(job)


@without_restarts
async def test_a_deploy_that_adds_a_run_before_an_old_one_holds_the_job(world):
    requests = []
    agent = agent_of(calling(requests=requests))
    job = await deployed(world, then_sleeping((agent, "old")), then_sleeping((agent, "new"), (agent, "old")))
    with pytest.raises(quark.HandlerFailedError, match="is held: 'a: model 1' was stored for the prompt of this run, but an earlier run has taken it"):
        await world.finish(job)
    assert requests == [1]


async def test_a_prompt_that_differs_when_the_job_goes_on_keeps_its_answers_with_a_warning(world, caplog):
    agent = agent_of(calling(), name=f"clock {id(world)}")

    async def work(actor):
        return await then_sleeping((agent, f"it is {time.time_ns()}"), (agent, "go"), (agent, "go"))(actor)

    job = await world.start(work)
    await world.advance(minutes=1)
    stored = (await job.steps())[0].result["parts"][0]["content"]
    assert await world.finish(job) == [stored, "go", "go"]
    assert caplog.text.count("was stored for another prompt") == 1 and "it is" not in caplog.text


async def test_text_goes_to_the_log_while_it_arrives_and_a_further_attempt_replaces_it(world):
    attempts, go_on = [], asyncio.Event()

    async def stream(messages, info):
        attempts.append(len(messages))
        yield "half"
        await go_on.wait()
        if len(attempts) == 1:
            raise ModelHTTPError(500, "m")
        for _ in range(1000):
            yield "."

    job = await world.start(asking(agent_of(FunctionModel(stream_function=stream), log="chunks")))
    async with world.actor.chunks.follow(start=0) as entries:
        _, first = await asyncio.wait_for(anext(entries), 60)
    assert first == Chunk(first.call, True, "half", turn=first.turn)
    go_on.set()
    answer = await world.finish(job)
    _, *chunks = await world.actor.written()
    assert answer == "".join(chunk.text for chunk in chunks) == "half" + "." * 1000
    assert [chunk.is_first for chunk in chunks] == [True] + [False] * (len(chunks) - 1) and len(chunks) < 500
    assert {chunk.call for chunk in chunks} == {first.call} and await names(job) == ["a: model 1"]


async def shown(world):
    texts = {}
    for chunk in await world.actor.written():
        texts[chunk.call] = chunk.text if chunk.is_first else texts[chunk.call] + chunk.text
    return list(texts.values())


async def test_the_text_of_a_fallback_replaces_that_of_the_failed_model(world):
    async def stream(messages, info):
        yield "half"
        raise ModelHTTPError(500, "m")

    options = {"capabilities": [ModelFallback("other")], "models": {"other": calling()}, "model_retry": quark.Retry(attempts=1)}
    agent = agent_of(FunctionModel(stream_function=stream), log="chunks", **options)
    for _ in range(2):
        assert await world.run(then_sleeping((agent, "one"), (agent, "two"))) == ["one", "two"]
    assert await shown(world) == ["one", "two"] * 2


async def test_the_text_of_a_continued_response_does_not_replace_its_beginning(world):
    class Pausing(FunctionModel):
        @contextlib.asynccontextmanager
        async def request_stream(self, messages, *others):
            async with super().request_stream(messages, *others) as response:
                response.state = "suspended" if len(messages) == 1 else "complete"
                yield response

    async def stream(messages, info):
        yield f"part {len(messages)}"

    await world.run(asking(agent_of(Pausing(stream_function=stream), log="chunks")))
    assert await shown(world) == ["part 1", "part 2"]


async def test_the_messages_of_a_run_are_stored_in_a_log(world):
    agent = agent_of(calling(("look", {})), Tool(lambda: {"a": [1.5, None]}, name="look"))

    async def work(actor):
        messages = (await agent.run("go")).all_messages()
        async with actor.turn():
            start = actor.messages.end
            for message in messages:
                actor.messages.append(message)
        return len(messages), await actor.messages.read(start, 10) == messages

    assert await world.run(work) == (4, True)


async def test_a_model_is_asked_again_after_the_pause_that_it_names(world):
    times, busy = [], ModelHTTPError(429, "m", headers={"Retry-After": "600"})
    assert await world.run(asking(agent_of(failing([busy, ModelHTTPError(500, "m")], times)))) == "at last"
    assert len(times) == 3 and times[1] - times[0] > timedelta(seconds=599)


@pytest.mark.parametrize(
    "error, policy, attempts",
    [
        (ModelRateLimitError("m", "busy", retry_after=5), quark.Retry(attempts=3), 3),
        (ModelHTTPError(500, "m"), quark.Retry(attempts=2), 2),
        (ModelHTTPError(500, "m"), quark.Retry(never=ModelHTTPError), 1),
        (ModelAuthenticationError("m", "no key"), None, 1),
        (UserError("wrong"), None, 1),
        *[(ModelHTTPError(status, "m"), quark.Retry(attempts=2), 1) for status in (400, 401, 403, 404)],
        (ModelHTTPError(401, "m", "wrong key"), quark.Retry(attempts=2), 1),
        (ModelHTTPError(408, "m"), quark.Retry(attempts=2), 2),
    ],
    ids=["pauses", "attempts", "never", "rejected", "misuse", "400", "401", "403", "404", "401 with a body", "408"],
)
async def test_a_model_that_is_given_up_fails_the_job_at_once(world, error, policy, attempts):
    times = []
    with pytest.raises(quark.JobFailed) as failed:
        await world.run(asking(agent_of(failing([error] * 9, times), model_retry=policy)))
    assert (failed.value.step, failed.value.exception_type, len(times)) == ("a: model 1", type(error).__name__, attempts)


async def test_a_failed_model_raises_the_librarys_error_so_that_another_takes_over(world):
    error = ModelHTTPError.for_category(ModelRateLimitError, status_code=429, model_name="m")
    once = {"model_retry": quark.Retry(attempts=1)}

    async def work(actor):
        try:
            await agent_of(failing([error], []), **once).run("go")
        except ModelRateLimitError as caught:
            return caught.status_code, isinstance(caught, ModelHTTPError), caught.step

    assert await world.run(work) == (429, True, "a: model 1")
    agent = agent_of(failing([error], []), capabilities=[ModelFallback("other")], models={"other": calling()}, **once)
    assert await world.run(asking(agent)) == "go"


@pytest.mark.parametrize(
    "error, text",
    [
        (ModelHTTPError(500, "m", {"echo": "sk-secret"}, hint="Try later."), "status_code: 500, model_name: m. Try later."),
        (ModelRateLimitError("m", "no more for sk-secret", body={"message": "no more for sk-secret"}), "model_name: m"),
        (exceptions.UnexpectedModelBehavior("odd", "sk-secret"), "odd"),
    ],
    ids=["status", "in a stream", "unexpected"],
)
async def test_the_body_of_a_providers_error_is_logged_and_not_stored(world, caplog, error, text):
    job = await world.start(asking(agent_of(failing([error] * 2, []), model_retry=quark.Retry(attempts=2))))
    await world.cluster.settle()
    assert "sk-secret" not in repr(await job.steps())
    with pytest.raises(quark.JobFailed) as failed:
        await world.finish(job)
    assert (failed.value.exception_type, failed.value.exception_text) == (type(error).__name__, text)
    assert "sk-secret" not in repr([await job.steps(), await job.info()]) and "sk-secret" in caplog.text


@without_restarts
async def test_each_error_of_a_model_keeps_its_class(world):
    kinds = [kind for name in exceptions.__all__ if isinstance(kind := getattr(exceptions, name), type) and issubclass(kind, exceptions.ModelAPIError)]

    async def raised_for(kind):
        error = Exception.__new__(kind)
        vars(error).update(vars(ModelHTTPError(500, "m")))
        with pytest.raises(kind) as raised:
            await agent_of(failing([error], []), model_retry=quark.Retry(attempts=1)).run("go")
        return isinstance(raised.value, quark.StepFailed)

    async def work(actor):
        return [await raised_for(kind) for kind in kinds]

    assert len(kinds) > 10 and await world.run(work) == [True] * len(kinds)


@pytest.mark.skipif(not hasattr(exceptions, "ModelFeatureUnsupportedError"), reason="a later version has this error")
async def test_the_error_of_a_model_keeps_the_feature_that_it_lacks(world):
    async def work(actor):
        with pytest.raises(exceptions.ModelFeatureUnsupportedError) as raised:
            await agent_of(failing([exceptions.ModelFeatureUnsupportedError("m", "native_output", "no")], [])).run("go")
        return raised.value.feature

    assert await world.run(work) == "native_output"


async def test_the_job_is_suspended_while_a_provider_works_in_the_background(world):
    calls = []

    class Patient(FunctionModel):
        def continuation_delay(self, response):
            return 1800

        async def cancel_suspended_response(self, response):
            calls.append("cancel")

    async def respond(messages, info):
        calls.append("request")
        return ModelResponse([], state="suspended") if len(calls) == 1 else ModelResponse([TextPart("ready")])

    job = await world.start(asking(agent_of(Patient(respond))))
    await world.advance(minutes=10)
    assert await job.status() == "waiting"
    assert await world.finish(job) == "ready" and calls == ["request", "request"]


async def test_a_model_that_hangs_is_interrupted_and_asked_again(world):
    attempts = []

    async def respond(messages, info):
        attempts.append(quark.current_step().attempt)
        if len(attempts) == 1:
            await asyncio.Event().wait()
        return ModelResponse([TextPart("in time")])

    assert await world.run(asking(agent_of(FunctionModel(respond), model_timeout=0.5))) == "in time" and attempts[:2] == [1, 2]


async def test_a_model_that_is_given_up_for_its_timeout_raises_the_librarys_error_so_that_another_takes_over(world):
    async def respond(messages, info):
        await asyncio.Event().wait()

    fallback = ModelFallback("other", fallback_on=exceptions.ModelTimeoutError)
    options = {"capabilities": [fallback], "models": {"other": calling()}, "model_retry": quark.Retry(attempts=1)}
    assert await world.run(asking(agent_of(FunctionModel(respond), model_timeout=1, **options))) == "go"


async def test_the_calls_of_a_model_wait_for_the_limit_of_their_key(world):
    limit, requests = quark.Limit("models", rate=1, per=3600), []
    agent = agent_of(calling(requests=requests), model_limit=lambda context: limit[context.deps.id[0]])
    jobs = [await world.start(asking(agent), name) for name in ("a1", "a2", "b1")]
    await world.advance(minutes=30)
    assert len(requests) == 2
    assert [await world.finish(job) for job in jobs] == ["go"] * 3


async def test_a_tool_is_repeated_by_its_own_policy_and_what_it_tells_the_model_is_a_result(world):
    calls = []

    async def flaky() -> str:
        calls.append(quark.operation_id())
        raise OSError("away") if len(calls) < 3 else ModelRetry("try another")

    once = {"tool_retry": quark.Retry(attempts=1)}
    own = Tool(flaky, metadata={"quark": {"retry": quark.Retry(attempts=3)}})
    assert await world.run(asking(agent_of(calling(("flaky", {})), own, **once))) == "try another"
    assert calls == [calls[0]] * 3
    calls.clear()
    with pytest.raises(quark.JobFailed, match="OSError: away"):
        await world.run(asking(agent_of(calling(("flaky", {})), flaky, **once)))
    assert len(calls) == 1


async def test_a_cancel_interrupts_the_model(world):
    states = []

    async def respond(messages, info):
        states.append("asked")
        try:
            await asyncio.Event().wait()
        finally:
            states.append("interrupted")

    job = await world.start(asking(agent_of(FunctionModel(respond))))
    await until("the model is asked", lambda: states)
    await job.cancel()
    with pytest.raises(quark.JobCancelled):
        await job.result(timeout=60)
    assert states == ["asked", "interrupted"]


@pytest.mark.parametrize("world", [False], indirect=True)  # A timeout is a race, which restart_jobs rightly reports.
async def test_the_timeout_of_a_run_that_ends_its_replay_early_holds_the_job(world):
    async def wait() -> None:
        await quark.sleep("night", 600)

    agent = agent_of(calling(("wait", {})), wait)

    async def work(actor):
        with pytest.raises(RunTimedOut):
            await agent.run("go", timeout=300)

    with pytest.raises(quark.HandlerFailedError, match="is held: its code ends before the stored step"):
        await world.run(work)


@pytest.mark.parametrize(
    "tool, options, of_run, text",
    [
        ({}, {"log": "missing"}, {}, "log='missing': Runner has no such log"),
        ({}, {"log": "messages"}, {}, "log='messages'"),
        ({}, {}, {}, "the result cannot be stored"),
        ({"quark": {"tries": 1}}, {}, {}, "of the tool 'make' is {'tries': 1}, but must be a dict with retry, timeout or limit"),
        ({"quark": {"retry": 3}}, {}, {}, "of the tool 'make': retry=3: must be a quark.Retry"),
        ({}, {}, {"toolsets": [FunctionToolset([Tool(lambda: 1, name="late")], id="late")]}, "Quark"),
    ],
    ids=["no log", "other log", "result", "unknown option", "wrong option", "toolset of the run"],
)
async def test_misuse_is_named_and_not_repeated(world, tool, options, of_run, text):
    agent = agent_of(calling(("make", {})), Tool(lambda: object(), name="make", metadata=tool), **options)

    async def work(actor):
        with pytest.raises((UserError, quark.StepFailed)) as error:
            await agent.run("go", **of_run)
        return str(error.value)

    assert text in await world.run(work)


@pytest.mark.parametrize("name, value", [("log", 1), ("model_limit", 5), ("model_retry", 3), ("model_timeout", 0), ("tool_retry", "x")])
def test_a_wrong_option_is_named_at_once(name, value):
    with pytest.raises((TypeError, quark.InvalidArgumentError), match=f"{name}={value!r}"):
        QuarkDurability(**{name: value})


def test_quark_does_not_load_the_library_and_names_the_extra_if_that_is_missing():
    program = """
        import sys, quark
        quark.Silo, quark.Actor, quark.step
        assert "pydantic_ai" not in sys.modules
        sys.modules["pydantic_ai"] = None
        try:
            import quark.pydantic_ai
        except ImportError as error:
            print(error)
    """
    assert "quark-cluster[pydantic-ai]" in ends_well(program)
