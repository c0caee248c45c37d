"""The capability that connects an agent to the job in which it runs."""

import asyncio
import uuid
from datetime import datetime
from typing import Any, Awaitable, Callable, ClassVar, Mapping, Optional

from pydantic_ai import AgentRunResult, FunctionToolset, RunContext, ToolCallPart, UnexpectedModelBehavior, UsageLimitExceeded, UserError
from pydantic_ai.agent import EventStreamHandler
from pydantic_ai.capabilities import RawToolArgs, WrapOutputProcessHandler, WrapOutputValidateHandler, WrapRunHandler
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    DurabilityEngineSpec,
    DurableOperationBackend,
    conversation_id_from_run_id,
    replay_scope,
)
from pydantic_ai.models import Model
from pydantic_ai.output import OutputContext
from pydantic_ai.tool_manager import ToolManager
from pydantic_ai.tools import AgentDepsT

from .._fence.waiting_tasks import owns_its_branches
from .._actors.retries import Retry, final
from .._workflows.step_levels import current_level, last_in_branch, needs_steps
from .._workflows.steps import sleep, step
from .._runtime.clock import now
from .._runtime.requests import operation_id
from .._runtime.types import Seconds
from .._values.messages import shortened
from ._changes import changes_of
from ._chunks import writing_chunks
from ._decisions import decide_output, is_models_call, keep_decisions
from ._gates import current_gate
from ._internals import DurabilityWithAnyModel
from ._names import current_names
from ._rounds import current_rounds
from ._steps import TOOL_KEY, Backend, LimitOf, Options
from ._stored_runs import number_of_run

owns_its_branches("pydantic_ai", "pydantic_graph", __package__)


class QuarkDurability(DurabilityWithAnyModel[AgentDepsT]):
    """In a job, makes a step of each call of an agent's model and tools. Tools may contain steps and waits of their own."""

    engine_spec: ClassVar[DurabilityEngineSpec] = DurabilityEngineSpec(
        engine_name="Quark",
        durable_unit_noun="step",
        durable_container_noun="job",
        codec=JSON_CODEC,
        serialization_failure=lambda error: UserError(f"the result cannot be stored: {error}"),
        # A job that only passes its stored steps connects to no MCP server.
        toolset_lifecycles={"function": "enter-always", "mcp": "enter-in-durable-unit", "dynamic": "enter-never"},
        # These are not known when the agent is built, so their tools would be no steps.
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
        tool_config_key=TOOL_KEY,
        # This is how a job is suspended.
        control_flow_error_types=(asyncio.CancelledError,),
    )

    def __init__(
        self,
        *,
        log: Optional[str] = None,
        model_limit: Optional[LimitOf] = None,
        model_retry: Optional[Retry] = None,
        model_timeout: Optional[Seconds] = None,
        tool_retry: Optional[Retry] = None,
        event_stream_handler: Optional[EventStreamHandler[AgentDepsT]] = None,
        models: Optional[Mapping[str, Model]] = None,
        name: Optional[str] = None,
    ) -> None:
        """A policy inherits what it leaves out from that of the job.

        Args:
            log: The name of a :class:`quark.Log` of the job's actor, which gets the model's answer as :class:`Chunk` while it arrives.
            model_limit: A :class:`quark.Limit` for the calls of the model, a list of several, or a function of the ``RunContext`` that
                returns either.
            model_retry: The policy for them.
            model_timeout: The time for each attempt.
            tool_retry: The policy for tools and all other steps. A tool's ``metadata={"quark": {…}}`` may have its own ``retry``,
                ``timeout`` and ``limit``.
            event_stream_handler: Gets the events of the run within steps, so not again when the job goes on.
            models: Further models that a run may choose, by name.
            name: What the names of the steps begin with, in place of the agent's name.
        """
        if not isinstance(log, (str, type(None))):
            raise TypeError(f"log={shortened(log)}: must be the name of a log, not {type(log).__name__}")
        self._of_models = Options(model_retry, model_timeout, model_limit).checked("model_")
        self._of_others = Options(tool_retry).checked("tool_")
        self._has_handler, self._log = event_stream_handler is not None, log
        handler = event_stream_handler if log is None else writing_chunks(event_stream_handler)
        super().__init__(models=models, event_stream_handler=handler, name=name)

    @property
    def in_durable_context(self) -> bool:
        return needs_steps()

    def get_durable_operation_backend(self, **_: Any) -> DurableOperationBackend[Any]:
        return Backend(self.name, self._of_models, self._of_others, self._has_handler, self._log)

    async def wrap_run(self, ctx: RunContext[AgentDepsT], *, handler: WrapRunHandler, **options: Any) -> AgentRunResult[Any]:
        if not needs_steps():
            return await handler()
        if asyncio.get_running_loop() is not getattr(current_level("QuarkDurability").actor.silo, "_loop", None):
            # A suspension would not reach the tasks of another loop.
            raise UserError(f"the agent {self.name!r} runs in an event loop of its own; in a job, use `async def` and `await agent.run(…)`")
        # Each event for a handler is a step, so the results of parallel tools must come in one order in each run of the job.
        mode = ToolManager(FunctionToolset[AgentDepsT]()).get_parallel_execution_mode()
        mode = "parallel_ordered_events" if self._has_handler and mode == "parallel" else mode
        # The stored decisions say which steps a replay of the agent may leave out.
        current_level("QuarkDurability").steps.excuse_branches()
        number = await number_of_run(self.name, ctx)
        with current_names().run_of(self.name, number), replay_scope(), ToolManager.parallel_execution_mode(mode):
            current_rounds().begin(self.name)
            if ctx.tool_manager is not None:
                keep_decisions(ctx.tool_manager)
            try:
                return await super().wrap_run(ctx, handler=handler, **options)
            except (UnexpectedModelBehavior, UsageLimitExceeded) as error:
                final(error)  # Each repetition would get the same stored answers.
                raise

    async def wrap_output_validate(
        self, ctx: RunContext[AgentDepsT], *, output_context: OutputContext, output: Any, handler: WrapOutputValidateHandler, **_: Any
    ) -> Any:
        return await self._decide_output("invalid", ctx, lambda: handler(output))

    async def wrap_output_process(
        self, ctx: RunContext[AgentDepsT], *, output_context: OutputContext, output: Any, handler: WrapOutputProcessHandler, **_: Any
    ) -> Any:
        return await self._decide_output("rejected", ctx, lambda: handler(output))

    async def _decide_output(self, word: str, ctx: RunContext[AgentDepsT], check: Callable[[], Awaitable[Any]]) -> Any:
        if not needs_steps() or ctx.partial_output or current_gate(self.name):
            return await check()
        return await decide_output(self.name, word, ctx, check)

    async def before_tool_validate(self, ctx: RunContext[AgentDepsT], *, call: ToolCallPart, args: RawToolArgs, **_: Any) -> RawToolArgs:
        if needs_steps():
            changes_of(self.name).keep_rejected(call, ctx)
            if ctx.tool_manager is not None and is_models_call(call, ctx):
                keep_decisions(ctx.tool_manager)  # The tools behind a gate tool have a manager of their own.
        return args

    async def durable_sleep(self, seconds: float, **_: Any) -> None:
        await sleep(self._name_for("pause"), max(seconds, 0))

    def get_default_run_id(self, **_: Any) -> Optional[str]:
        if not needs_steps():
            return None
        # Unlike `wrap_run`, this runs in the task that has called the agent.
        if id(asyncio.current_task()) != current_level("QuarkDurability").task:
            current_names().called_in_branch.add(self.name)
        return str(uuid.uuid5(uuid.NAMESPACE_OID, f"{operation_id()} {self._name_for('id')}"))

    def get_default_conversation_id(self, run_id: str, **_: Any) -> Optional[str]:
        return conversation_id_from_run_id(run_id) if needs_steps() else None

    def get_run_clock(self, **_: Any) -> Optional[Callable[[], datetime]]:
        return now if needs_steps() else None

    async def get_run_start_time(self, run_id: str, **_: Any) -> Optional[datetime]:
        if not needs_steps():
            return None
        origin = last_in_branch.get()  # The name of this step depends on the order of the branches.
        began: datetime = await step(self._name_for("start"), now).if_past("run")
        last_in_branch.set(origin)
        return began

    def _name_for(self, purpose: str) -> str:
        return current_names().next(self.name, purpose)
