"""Runs the agent of a chat, and has its messages stored as they come."""

import hashlib
import re
from collections.abc import Awaitable, Sequence
from typing import Any, Callable, Optional

from pydantic_ai import (
    Agent,
    AgentRunResult,
    CallToolsNode,
    DeferredToolRequests,
    ModelMessage,
    ModelRequest,
    ModelRequestNode,
    RunContext,
    ToolCallPart,
    ToolReturn,
    ToolReturnPart,
    UserError,
    capture_run_messages,
)
from pydantic_ai.capabilities import AbstractCapability, ReinjectSystemPrompt
from pydantic_ai.durable_exec import JSON_CODEC, CallToolResult, is_non_retryable

from .._actors.refusals import ActorError, StepFailed, first_verdict
from .._actors.retries import RetryLater, final, sole_member
from .._runtime.errors import QuarkError
from .._workflows.step_levels import current_level
from .._workflows.steps import step
from .._workflows.stored_steps import StoredSteps
from ._chunks import Stopped
from ._exchanges import Digests, Exchange
from ._internals import has_output_validators
from ._names import current_names, purpose

#: Enters stored messages in their exchange.
Change = Callable[[Exchange, Digests], None]
#: Stores messages with a change. Returns whether the turn is stopped.
Store = Callable[[Sequence[ModelMessage], Change], Awaitable[bool]]


class Recorder(AbstractCapability[Any]):
    """One run. Its steps have names such as ``history: request 2``, on which running jobs depend."""

    def __init__(self, before: list[ModelMessage], store: Store) -> None:
        """`before` has the messages of the same turn that precede its pause."""
        self._before, self._store = before, store
        self._run_id: Optional[str] = None
        self._has_called_tools = False

    async def run(self, agent: Agent[Any, Any], arguments: dict[str, Any]) -> AgentRunResult[Any]:
        """The output of the result is the agent's, or the calls that need an approval."""
        if not has_output_validators(agent):  # Otherwise the library takes no other type than the agent's.
            arguments["output_type"] = [arguments.get("output_type", agent.output_type), DeferredToolRequests]
        # The system prompt is in the first turn, which the chat may have forgotten, or moved behind others.
        arguments["capabilities"] = [
            *arguments.get("capabilities", ()),
            ReinjectSystemPrompt(replace_existing=True),
            self,
        ]
        with capture_run_messages() as messages:
            try:
                result: AgentRunResult[Any] = await agent.run(**arguments)
                if isinstance(result.output, DeferredToolRequests) and result.output.calls:
                    tool = result.output.calls[0].tool_name
                    raise UserError(f"the tool {tool!r} is deferred, but a chat waits only for approvals")
            except Exception as raised:
                await self._fail(sole_member(first_verdict(raised)), messages)
                raise
        is_stopped = await self._record("end", result.all_messages(), _before_model)
        if is_stopped and isinstance(result.output, DeferredToolRequests):
            raise Stopped
        return result

    async def _fail(self, error: BaseException, messages: list[ModelMessage]) -> None:
        """Makes the error the end of the job, unless it may pass. Then the chat's policy repeats the job."""
        if isinstance(error, (Stopped, RetryLater)) or isinstance(error, QuarkError) and error.retryable:
            return
        name = error.exception_type if isinstance(error, StepFailed) else type(error).__name__
        if not (isinstance(error, (StepFailed, ActorError)) or is_non_retryable(error)):
            # It is no step, because the next attempt may succeed, or fail with another error.
            await self._store([], lambda exchange, _: setattr(exchange, "error", name))
            return

        def change(exchange: Exchange, digests: Digests) -> None:
            # After a deploy, the run may fail before it has come as far as an earlier one.
            exchange.messages, exchange.error = max(exchange.messages, digests, key=len), name

        await self._record("failure", messages, change)
        final(error)

    async def before_node_run(self, ctx: RunContext[Any], *, node: Any, **_: Any) -> Any:
        self._run_id, is_stopped = ctx.run_id, False
        if isinstance(node, CallToolsNode) and node.model_response.tool_calls:
            self._has_called_tools = True
            is_stopped = await self._record(f"response {ctx.run_step}", ctx.messages, _before_tools)
        elif isinstance(node, ModelRequestNode) and self._has_called_tools:
            is_stopped = await self._record(f"request {ctx.run_step + 1}", ctx.messages, _before_model, node.request)
        if is_stopped:
            raise Stopped
        return node

    async def after_tool_execute(self, ctx: RunContext[Any], *, call: ToolCallPart, result: Any, **_: Any) -> Any:
        # The run has it only once the tools beside this one have ended too.
        value = result.return_value if isinstance(result, ToolReturn) else result
        digest = hashlib.sha256(ascii((call.tool_name, call.tool_call_id)).encode()).hexdigest()[:16]
        await self._as_step(f"result {ctx.run_step} {digest}", [_as_message(call, value)], _after_tool)
        return result

    async def recover_results(self, agent: str, calls: list[ToolCallPart]) -> None:
        """Stores the results that only the steps of these calls have. A deploy lets a running tool end, but begins no
        step that would record it, and the new code may fail before it comes to that.
        """
        if not calls:
            return
        level = current_level("Chat")
        stored = StoredSteps(level)
        await stored.read(level)
        # A model may use an id again, so only the steps behind the last response count.
        responses = [one.name for one in stored.after(None) if one.name.startswith("history: response ")]
        done = [one for one in stored.after(responses[-1] if responses else None) if one.ended and not one.error]
        messages = []
        for call in calls:
            pattern = rf"{re.escape(agent)}: tool [^/]+ {re.escape(purpose(call.tool_call_id))}( #\d+)?"
            for one in done:
                if re.fullmatch(pattern, one.name) and "result" in one.result:  # Deferrals and errors have none.
                    result = JSON_CODEC.load(CallToolResult, one.result).result
                    messages.append(_as_message(call, getattr(result, "return_value", result)))
        if messages:
            await self._store(messages, _after_tool)

    async def _record(self, name: str, history: list[ModelMessage], change: Change, *later: ModelMessage) -> bool:
        own = [message for message in history if self._run_id and message.run_id == self._run_id]
        return await self._as_step(name, [*self._before, *own, *later], change)

    async def _as_step(self, name: str, messages: list[ModelMessage], change: Change) -> bool:
        async def store() -> bool:
            return await self._store(messages, change)

        return await step(current_names().next("history", name), store).if_past("run")


def _as_message(call: ToolCallPart, value: Any) -> ModelMessage:
    return ModelRequest([ToolReturnPart(call.tool_name, value, call.tool_call_id)])


def _before_tools(exchange: Exchange, messages: Digests) -> None:
    exchange.messages, exchange.results = messages, []
    if not exchange.is_stopped:
        exchange.phase, exchange.may_have_run = "tools", True


def _after_tool(exchange: Exchange, result: Digests) -> None:
    exchange.results = [*exchange.results, *result]


def _before_model(exchange: Exchange, messages: Digests) -> None:
    exchange.messages, exchange.results, exchange.calls = messages, [], {}
    exchange.phase, exchange.may_have_run, exchange.error = "model", False, None
