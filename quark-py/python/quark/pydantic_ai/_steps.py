"""Runs the operations of an agent as steps."""

import contextlib
import dataclasses
from typing import Any, Callable, Literal, Optional, Sequence, Tuple, Union

from pydantic_ai import RunContext, ToolFailed, ToolsetTool, UserError
from pydantic_ai.durable_exec import (
    BoundDurableOperation,
    DurableOperation,
    DurableOperationBackend,
    ModelRequestId,
    ToolsetCallToolId,
    durable_unit_scope,
    record_durable_unit,
)

from .. import _quark
from .._actors.refusals import StepFailed, members_of
from .._actors.retries import Retry, final
from .._workflows.step_levels import current_level, current_step
from .._workflows.step_options import Limit
from .._workflows.steps import step
from .._runtime.errors import InvalidArgumentError
from .._runtime.types import Seconds
from .._values.messages import shortened
from ._changes import KINDS, NOTE, ORIGIN, changes_of, note_on
from ._chunks import ModelCall, Stopped, is_stopped, model_call
from ._deps import changes_between, marks_of
from ._exchanges import INTERRUPTED
from ._failures import Failures, for_agent, hide_body
from ._gates import current_gate
from ._inner_steps import steps_before_approval, watch_repeats
from ._names import context_of, current_names, purpose_of
from ._rounds import current_rounds

#: The key of a tool's metadata that has its options.
TOOL_KEY = "quark"
#: In the note of a response: the log lacks some of it, so a further step writes it there.
_UNLOGGED = "unlogged"
#: In the note of a call that has asked for an approval: the steps that its tool has begun.
_BEGUN = "begun"
#: Beside the result of a tool: the marks of `deps` that it has changed, as they were before.
_DEPS = "quark.deps"
#: Is stored for a call that the stop of a chat has prevented or ended. It is no failure, so nothing is logged or repeated.
_STOPPED = {NOTE: "stopped"}

_Operation = DurableOperation[Any, Any, Any]
_Limits = Union[Limit, Sequence[Limit]]
LimitOf = Union[_Limits, Callable[[RunContext[Any]], _Limits]]


@dataclasses.dataclass(frozen=True)
class Options:
    """The options of a step."""

    retry: Optional[Retry] = None
    timeout: Optional[Seconds] = None
    limit: Optional[LimitOf] = None

    def checked(self, prefix: str) -> "Options":
        """Errors name an option behind the prefix."""
        if not isinstance(self.retry, (Retry, type(None))):
            raise TypeError(f"{prefix}retry={shortened(self.retry)}: must be a quark.Retry")
        if not (self.limit is None or callable(self.limit) or all(isinstance(one, Limit) for one in _listed(self.limit))):
            problem = "must be a quark.Limit, a list of them, or a function of the RunContext that returns either"
            raise TypeError(f"{prefix}limit={shortened(self.limit)}: {problem}")
        if self.timeout is not None and not _quark.waiting_time(f"{prefix}timeout", self.timeout):
            raise InvalidArgumentError(f"{prefix}timeout={self.timeout!r}: must be above 0")
        return self


def _listed(limits: Any) -> Sequence[Any]:
    return limits if isinstance(limits, (list, tuple)) else [limits]


def _is_stop(error: BaseException) -> bool:
    """Whether a sub-agent was stopped, which may have run in a step of its own."""
    if members := members_of(error):
        return all(map(_is_stop, members))
    return isinstance(error, Stopped) or isinstance(error, StepFailed) and error.exception_type == Stopped.__name__


def _asks_for_approval(stored: Any) -> bool:
    return isinstance(stored, dict) and stored.get("kind") == "approval_required"


class Backend(DurableOperationBackend[Options]):
    """The steps of one agent."""

    def __init__(self, agent: str, of_models: Options, of_others: Options, has_handler: bool, log: Optional[str]) -> None:
        self._agent, self._of_models, self._of_others, self._has_handler = agent, of_models, of_others, has_handler
        self._log = log

    def bind(self, operation: _Operation, **_: Any) -> BoundDurableOperation[Any, Any, Any]:
        if operation.config_role == "event" and not self._has_handler:
            return _Unheard(operation)
        return _AsStep(operation, self._agent, self._of_models if operation.config_role == "model" else self._of_others, self._log)

    def config_for_tool(self, operation: _Operation, *, tool: Optional[object], tool_name: str, **_: Any) -> Union[Options, Literal[False]]:
        given = (tool.tool_def.metadata or {}).get(TOOL_KEY, {}) if isinstance(tool, ToolsetTool) else {}
        subject = f"the metadata {TOOL_KEY!r} of the tool {tool_name!r}"
        if not isinstance(given, dict) or given.keys() - vars(self._of_others):
            raise UserError(f"{subject} is {shortened(given)}, but must be a dict with retry, timeout or limit")
        try:
            return dataclasses.replace(self._of_others, **given).checked("")
        except (TypeError, InvalidArgumentError) as error:
            raise UserError(f"{subject}: {error}") from None

    def registrations(self, **_: Any) -> Sequence[Callable[..., object]]:
        return ()

    def execution_attempt(self, **_: Any) -> int:
        running = current_step()
        return running.attempt if running else 1


class _Bound(BoundDurableOperation[Any, Any, Any]):
    def __init__(self, operation: _Operation) -> None:
        self._operation = operation

    @property
    def operation(self) -> _Operation:
        return self._operation


class _Unheard(_Bound):
    """The delivery of an event for which the program has no handler. It is not worth a commit."""

    async def __call__(self, params: Any, *, config: Optional[object] = None, **_: Any) -> None:
        return None


class _AsStep(_Bound):
    def __init__(self, operation: _Operation, agent: str, options: Options, log: Optional[str]) -> None:
        super().__init__(operation)
        self._agent, self._options, self._log = agent, options, log
        self._is_request = isinstance(operation.operation_id, ModelRequestId)
        self._is_tool = isinstance(operation.operation_id, ToolsetCallToolId)

    async def __call__(self, params: Any, *, config: Optional[object] = None, **_: Any) -> Any:
        if self._is_tool and (gate := current_gate(self._agent)):
            await gate.before_tool(context_of(params))
            if gate.feigns_approval:
                params = dataclasses.replace(params, ctx=dataclasses.replace(params.ctx, tool_call_approved=False))
        name = current_names().next(self._agent, purpose_of(self.operation.operation_id, params))
        if self._is_request:
            steps_before_approval(self._agent).clear()  # A model may use an id again.
            await changes_of(self._agent).before_request(context_of(params))
        present = current_rounds().begin(self._agent, name) if self._is_request else current_rounds().of(self._agent)
        call = None
        if self._is_request and self._log is not None:
            output_tools = [tool.name for tool in params.model_request_parameters.output_tools]
            call = ModelCall(self._log, name, params.messages, output_tools)
        try:
            stored, has_run = await self._step(name, params, call, config if isinstance(config, Options) else self._options)
        except StepFailed as failed:
            model = getattr(self.operation.operation_id, "model_name", None)
            raise (failed if model is None else for_agent(failed, model)) from None
        record_durable_unit(executed=has_run)
        if stored == _STOPPED and (self._is_request or self._is_tool):
            # Any other exception would cancel the tools that run beside this one.
            raise ToolFailed(INTERRUPTED) if self._is_tool else final(Stopped())
        if self._is_tool and (lost := stored.pop(_DEPS, None)) and not has_run:
            await changes_of(self._agent).check_deps(name, lost, context_of(params).deps)
        if self._is_tool and _asks_for_approval(stored):
            steps_before_approval(self._agent)[context_of(params).tool_call_id or ""] = stored.pop(NOTE, {}).get(_BEGUN, [])
        note = stored.pop(NOTE, None) if self._is_request else None
        result = self.operation.result_codec.load(stored)
        if self._is_request:
            present.is_new, present.has_decisions = has_run, KINDS in (note or {})
        present.has_worked |= has_run and (self._is_request or self._is_tool)
        if note and not has_run:
            await changes_of(self._agent).compare(name, note, result, context_of(params))
        if call is not None and note and note.get(_UNLOGGED):
            with contextlib.suppress(StepFailed):
                response: Any = getattr(result, "response", result)
                await step(current_names().next(self._agent, "log"), call.append_whole, response).if_past("run")
        return result

    async def _step(self, name: str, params: Any, call: Optional[ModelCall], options: Options) -> Tuple[Any, bool]:
        """Returns the result as plain data, and whether the operation has run for it."""
        actor = current_level("QuarkDurability").actor
        runner = actor._quark_runner
        failures, has_run = Failures(options.retry or Retry(), runner.retry_policy, runner.actor_type), False
        known = current_rounds().of(self._agent)
        origin = {ORIGIN: found} if (found := current_names().origins.get(self._agent)) else {}
        is_approved = self._is_tool and context_of(params).tool_call_approved
        earlier = steps_before_approval(self._agent).get(context_of(params).tool_call_id or "", []) if is_approved else []

        async def attempt() -> Any:
            nonlocal has_run
            has_run = True
            model_call.set(call)  # Each attempt is a task of its own.
            # A tool with inner steps is under way, and may finish.
            if (self._is_request or self._is_tool) and await is_stopped() and not known.has_inner(name):
                return _STOPPED
            if earlier:
                watch_repeats(params.name, earlier)
            before = marks_of(context_of(params).deps) if self._is_tool else {}
            try:
                if call is not None:
                    call.check_log()
                with durable_unit_scope():
                    result = await self.operation.handler(params)
                    stored: Any = self.operation.result_codec.dump(result)
            except Exception as error:
                if self._is_tool and _is_stop(error) and await is_stopped():
                    return _STOPPED
                failures.heed_provider(error)
                hide_body(error)
                raise
            if before and (changed := changes_between(before, marks_of(context_of(params).deps))):
                stored = {**stored, _DEPS: changed}
            if self._is_tool and _asks_for_approval(stored) and (begun := current_level("QuarkDurability").begun.union(earlier)):
                return {**stored, NOTE: {_BEGUN: sorted(begun)}}
            if not self._is_request:
                return stored
            unlogged = {_UNLOGGED: True} if call is not None and call.is_behind else {}
            return {**stored, NOTE: {**note_on(result, context_of(params)), **unlogged, **origin}}

        planned = step(name, attempt).retry(failures.policy)
        if not (self._is_request or self._is_tool):
            planned.if_past("run")  # A deploy may add handlers, toolsets and hooks to a run that has begun.
        if options.timeout is not None:
            planned.timeout(options.timeout)
        if options.limit is not None:
            for limit in _listed(options.limit(context_of(params)) if callable(options.limit) else options.limit):
                planned.limit(limit)
        return await planned, has_run
