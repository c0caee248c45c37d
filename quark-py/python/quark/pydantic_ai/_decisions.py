"""Stores what decides whether a tool call runs, so that each run of the job takes the same way.

| a call that | is known by |
|---|---|
| has run | the step of its tool, so it costs nothing more |
| needs approval by its tool's definition | the note of the response |
| was deferred or refused while it was validated | the step `rejected TOOL REQUEST ID` |
| was deferred, refused or answered by a hook or a wrapper | the step `stopped TOOL REQUEST ID` |
| was put before the handlers | the step `arguments TOOL REQUEST ID`, which has what they were shown |
| was approved, denied or left open by the handlers | the step `verdicts REQUEST`, one for all calls of a response |

Where none of these is stored, a call does not run if the model was asked again without it, or if the run leaves out a
wait that may hold its verdict.
"""

import copy
import dataclasses
import functools
from collections.abc import Awaitable
from typing import Any, Callable, Optional

from pydantic import ValidationError
from pydantic_ai import (
    ApprovalRequired,
    DeferredToolRequests,
    DeferredToolResults,
    ModelResponse,
    ModelRetry,
    RunContext,
    RunUsage,
    ToolCallPart,
    ToolDenied,
    ToolFailed,
)
from pydantic_ai.durable_exec import JSON_CODEC, BaseDurabilityCapability, CallToolResult
from pydantic_ai.exceptions import ToolRetriesExceeded, ToolRetryError
from pydantic_ai.tool_manager import ToolManager, ValidatedToolCall

from .._values.messages import shortened
from .._workflows.step_levels import needs_steps
from .._workflows.steps import step
from . import _internals
from . import _stops as stops
from ._arguments import Asked, asked_of, restore_approved
from ._changes import arguments_of, changes_of, is_taken
from ._gates import Gate, current_gate
from ._names import current_names
from ._rounds import Round, ToolStep, current_rounds


def keep_decisions(manager: ToolManager[Any]) -> None:
    """The hooks of a capability are within those of others, and none surrounds the handlers of approvals. Only the
    manager sees what all of them have decided.
    """
    if not isinstance(manager, _DecidingManager):
        _internals.replace_class(manager, _DecidingManager)


def is_models_call(call: ToolCallPart, context: RunContext[Any]) -> bool:
    """Whether the last response has a call with this id. One behind a gate tool has the id of the gate's."""
    responses = (one for one in reversed(context.messages) if isinstance(one, ModelResponse))
    return any(one.tool_call_id == call.tool_call_id for one in next(responses, ModelResponse([])).tool_calls)


class _DecidingManager(ToolManager[Any]):
    async def validate_tool_call(self, call: ToolCallPart, *others: Any, **options: Any) -> ValidatedToolCall[Any]:
        validate = functools.partial(super().validate_tool_call, call, *others, **options)
        if not (decisions := await self._decisions(options)):
            return await validate()
        if self.get_tool_def(call.tool_name) is None:
            await decisions.check_has_not_begun(call)
            return await validate()
        return await decisions.validate(call, options.get("approved", False), options.get("metadata"), validate)

    async def execute_tool_call(self, validated: ValidatedToolCall[Any], *others: Any, **options: Any) -> Any:
        inherited = super().execute_tool_call

        async def execute(one: ValidatedToolCall[Any]) -> Any:
            self._restore_approved(one, options)
            return await inherited(one, *others, **options)

        async def decide_and_execute(decisions: _Decisions) -> Any:
            outcome = await (execute(validated) if _stop_of(validated) else decisions.execute(validated, execute))
            if isinstance(outcome, stops.STOPS):
                raise outcome
            return outcome

        if not (decisions := await self._decisions(options)):
            return await execute(validated)
        return await decisions.run_call(functools.partial(decide_and_execute, decisions))

    async def resolve_deferred_tool_calls(
        self, requests: DeferredToolRequests, *others: Any, **options: Any
    ) -> Optional[DeferredToolResults]:
        # A call through a gate tool (`bridged_calls`) is put forward under its own id, by which its verdict is stored.
        inherited = super().resolve_deferred_tool_calls

        async def resolve(remaining: DeferredToolRequests) -> Optional[DeferredToolResults]:
            return await inherited(remaining, *others, **options)

        if not (requests.approvals and self.ctx and (durability := self._durability())):
            return await resolve(requests)
        decisions = _Decisions(durability, self, self.ctx)
        await decisions.recall()
        for call in requests.approvals:
            if is_models_call(call, self.ctx):
                await decisions.keep_arguments(requests, call)
        return await (resolve(requests) if current_gate(durability.name) else decisions.resolve(requests, resolve))

    def _durability(self) -> Optional[BaseDurabilityCapability[Any]]:
        return BaseDurabilityCapability.from_run_context(self.ctx) if self.ctx and needs_steps() else None

    def _restore_approved(self, validated: ValidatedToolCall[Any], options: dict[str, Any]) -> None:
        durability = self._durability()
        if not (durability and validated.ctx.tool_call_approved) or validated.validated_args is None:
            return
        try:
            restore_approved(durability.name, validated.call, validated.validated_args)
        except ToolFailed as error:
            if not options.get("wrap_validation_errors", True):
                raise
            raise _internals.as_failure(self, validated.call, error) from None

    async def _decisions(self, options: dict[str, Any]) -> "Optional[_Decisions]":
        """Returns None for calls that a tool makes itself. They are not the model's, and their ids may differ."""
        durability = self._durability()
        if not (durability and self.ctx) or current_gate(durability.name):
            return None
        if not options.get("wrap_validation_errors", True):
            return None
        decisions = _Decisions(durability, self, self.ctx)
        await decisions.recall()
        return decisions


def _stop_of(validated: ValidatedToolCall[Any]) -> Optional[Exception]:
    return validated.validation_error or validated.deferral


async def _stored() -> Any:
    raise AssertionError("the step is stored, so its function does not run")


class _Decisions:
    """The decisions about the tool calls of one response."""

    def __init__(self, durability: Any, manager: ToolManager[Any], context: RunContext[Any]) -> None:
        self._durability, self._manager, self._context = durability, manager, context
        self._agent: str = durability.name
        self._round: Round = current_rounds().of(self._agent)
        self._failed_before = set(manager.failed_tools)

    async def recall(self) -> None:
        await self._round.recall()

    async def run_call(self, call: Callable[[], Awaitable[Any]]) -> Any:
        return await self._round.run_call(call)

    async def check_has_not_begun(self, call: ToolCallPart) -> None:
        """Keeps the model from being told that a tool is unknown whose call has run, as after an approval."""
        if begun := self._round.tool_step(self._context, call.tool_call_id):
            await changes_of(self._agent).hold(f"{begun.name!r} has begun, but its tool is gone")

    async def validate(
        self, call: ToolCallPart, is_approved: bool, metadata: Any, validate: Callable[[], Awaitable[Any]]
    ) -> ValidatedToolCall[Any]:
        subject = self._subject(call, is_approved)
        name = self._round.name_for("rejected", *subject)
        stored = self._round.decision(name)
        begun = self._round.tool_step(self._context, call.tool_call_id)
        has_passed = (
            bool(begun) or self._round.has_decision("stopped", *subject) or self._was_put_forward(call, is_approved)
        )
        is_open = begun is not None and not begun.has_ended
        if stored:
            gate = Gate(self._agent, stored["steps"])
        else:
            gate = Gate(self._agent, self._round.stored_names if has_passed and not is_open else None)
        outcome = await gate.run(validate, (ToolRetriesExceeded,))
        live = outcome if isinstance(outcome, ValidatedToolCall) else None
        stop = _stop_of(live) if live else outcome

        if stored:
            await self._round.replay(name, stored)
            if live and stop and stops.kind_of(stop) == stored["kind"]:
                return live
            return await self._validated(call, is_approved, metadata, live, self._restored(call, stored))
        if live and not stop:
            return live
        if has_passed and not self._may_have_been_deferred(stop):
            self._uncount_failure(call)
            return await self._validated(call, is_approved, metadata, live, None)
        if live is None:
            assert isinstance(outcome, ToolRetriesExceeded)
            raise outcome
        if live.deferral or is_taken(call, self._context):  # The note of the response has the others.
            await self._round.store(name, stops.dump_stop(stop), gate.steps)
        return live

    async def execute(self, validated: ValidatedToolCall[Any], execute: Callable[..., Awaitable[Any]]) -> Any:
        """Returns the result of the call, or its stop."""
        call, is_approved = validated.call, validated.ctx.tool_call_approved
        name = self._round.name_for("stopped", *self._subject(call, is_approved))
        if stored := self._round.decision(name):
            is_same, outcome = False, None
            if self._is_step(call):  # Nothing could hold another tool back.
                gate = Gate(self._agent, stored["steps"])
                outcome = await gate.run(lambda: execute(validated), stops.STOPS)
                is_same = not gate.is_shut and stops.kind_of(outcome) == stored["kind"]
            await self._round.replay(name, stored)
            return outcome if is_same else self._restored(call, stored)
        if begun := self._round.tool_step(self._context, call.tool_call_id):
            return await self._execute_again(validated, execute, begun)

        ids = [call.tool_call_id]
        skipped: list[str] = []

        async def may_run_tool(context: RunContext[Any]) -> bool:
            if self._round.tool_step(context, context.tool_call_id or ""):  # A wrapper may call tools with other ids.
                return True
            if not (is_approved or self._round.is_over):  # The verdicts have had this check.
                if not gate.has_read_state:
                    skipped.extend(await self._round.skipped_waits(ids, ids, gate.steps))
                if not skipped and call.tool_name in self._round.newly_guarded:
                    raise ApprovalRequired()
            return not (skipped or self._round.is_over)

        gate = Gate(self._agent, self._round.stored_names if self._round.is_over else None, may_run_tool)
        outcome = await gate.run(lambda: execute(validated), stops.STOPS)
        if gate.is_shut and not skipped:
            return ToolDenied()
        if skipped and not self._round.has_decisions:
            return ApprovalRequired()  # This takes the handlers back to their waits.
        if skipped:
            await changes_of(self._agent).hold_for_skipped(skipped, f"run the tool {shortened(call.tool_name)}")
        is_stopped = not gate.has_reached_tool and (self._is_step(call) or isinstance(outcome, stops.DEFERRALS))
        if is_stopped and not isinstance(outcome, ToolRetriesExceeded):
            await self._round.store(name, stops.dump_stop(outcome), gate.steps)
        return outcome

    async def _execute_again(
        self, validated: ValidatedToolCall[Any], execute: Callable[..., Awaitable[Any]], begun: ToolStep
    ) -> Any:
        """Takes a call to its stored step. It passes hooks and wrappers if it can, since they may edit the result."""

        async def always(_: RunContext[Any]) -> bool:
            return True

        only = self._round.stored_names if begun.has_ended else None
        gate = Gate(self._agent, only, always)
        outcome = await gate.run(lambda: execute(validated), stops.STOPS)
        if gate.has_reached_tool or self._may_have_been_deferred(outcome):
            return outcome
        if isinstance(outcome, ApprovalRequired) and not gate.steps:  # A step cannot begin twice.
            approved = dataclasses.replace(validated, ctx=dataclasses.replace(validated.ctx, tool_call_approved=True))
            gate = Gate(self._agent, only, always, feigns_approval=not validated.ctx.tool_call_approved)
            outcome = await gate.run(lambda: execute(approved), stops.STOPS)
            if gate.has_reached_tool:
                return outcome
        self._uncount_failure(validated.call)
        if not begun.has_ended:
            await changes_of(self._agent).hold(f"{begun.name!r} has begun, but a hook or a toolset now stops the call")
        return await self._stored_result(validated, begun)

    async def _stored_result(self, validated: ValidatedToolCall[Any], begun: ToolStep) -> Any:
        """Returns the stored outcome of a tool, which passes only the hooks behind it."""
        current_names().take(begun.name)
        payload = JSON_CODEC.load(CallToolResult, await step(begun.name, _stored))
        try:
            result = await _internals.recorded_result(self._durability, payload, validated.ctx)
        except (ModelRetry, ValidationError) as error:
            self._manager.failed_tools.add(validated.call.tool_name)
            return _internals.as_retry(self._manager, validated.call, error)
        except ToolFailed as error:
            return _internals.as_failure(self._manager, validated.call, error)
        self._context.usage.incr(RunUsage(tool_calls=1))
        return await self._manager.after_tool_execute(validated, result)

    async def resolve(
        self,
        requests: DeferredToolRequests,
        resolve: Callable[[DeferredToolRequests], Awaitable[Optional[DeferredToolResults]]],
    ) -> Optional[DeferredToolResults]:
        ids = [call.tool_call_id for call in requests.approvals]
        begun = {one: found for one in ids if (found := self._round.tool_step(self._context, one))}
        name = self._round.name_for("verdicts", self._context.run_step)
        stored = self._round.decision(name)

        # Without stored decisions, a call that a new rule defers may have run without a verdict.
        unasked = [one for one, found in begun.items() if found.has_ended and not found.follows_program]
        done = DeferredToolResults(approvals={} if self._round.has_decisions else dict.fromkeys(unasked, True))
        remaining = requests.remaining(done) if done.approvals else requests
        if stored:
            gate = Gate(self._agent, stored["steps"])
        else:
            gate = Gate(self._agent, self._round.stored_names if self._round.is_over else None)
        live = await gate.run(lambda: resolve(remaining)) if remaining else None
        results = live if isinstance(live, DeferredToolResults) else DeferredToolResults()

        if stored:
            await self._round.replay(name, stored)
            for one in ids:
                given = results.approvals.pop(one, None)
                if (kept := stored["verdicts"].get(one)) is not None:
                    is_same = given is not None and stops.dump_verdict(given) == kept
                    results.approvals[one] = given if given is not None and is_same else stops.load_verdict(kept)
        else:
            for one in ids:
                if one in begun and not stops.is_approval(results.approvals.get(one)):
                    results.approvals[one] = True
                elif self._round.is_over:
                    results.approvals.setdefault(one, False)
            await self._store_verdicts(name, results, ids, [one for one in ids if one not in begun], gate)
        return results if results.approvals or results.calls else None

    async def keep_arguments(self, requests: DeferredToolRequests, call: ToolCallPart) -> None:
        """Has each run of the job put a call forward with the same arguments."""
        call_id, asked = call.tool_call_id, asked_of(self._agent)
        asked.pop(call_id, None)
        name = self._round.name_for("arguments", *self._subject(call, False))
        if stored := self._round.decision(name):
            await self._round.replay(name, stored)
            arguments = stored["arguments"]
            if stops.plain(requests.validated_args.get(call_id)) != arguments:
                requests.validated_args[call_id] = copy.deepcopy(arguments)
        elif self._round.tool_step(self._context, call_id) or not self._round.has_decisions:
            return
        elif call_id not in requests.validated_args:  # A streamed run does not validate the call.
            return
        else:
            arguments = stops.plain(requests.validated_args[call_id])
            await self._round.store(name, {"arguments": arguments}, [])
        asked[call_id] = Asked(call.tool_name, arguments, call.args_as_dict())

    async def _store_verdicts(
        self, name: str, results: DeferredToolResults, ids: list[str], new: list[str], gate: Gate
    ) -> None:
        approved = [one for one in new if stops.is_approval(results.approvals.get(one))]
        # A handler that finds the verdict in the state needs no wait for it.
        is_checked = approved and not self._round.is_over and not gate.has_read_state
        if is_checked and (skipped := await self._round.skipped_waits(approved, ids, gate.steps)):
            await changes_of(self._agent).hold_for_skipped(skipped, f"approve the call {shortened(approved[0])}")
        verdicts = {one: stops.dump_verdict(verdict) for one, verdict in results.approvals.items()}
        await self._round.store(name, {"verdicts": verdicts}, gate.steps)

    def _subject(self, call: ToolCallPart, is_approved: bool) -> tuple[object, ...]:
        return call.tool_name, self._context.run_step, call.tool_call_id, "approved" if is_approved else ""

    def _is_step(self, call: ToolCallPart) -> bool:
        tool = self._manager.get_tool_def(call.tool_name)
        return (
            tool is not None and tool.durable is not False and _internals.has_toolset(self._durability, tool.toolset_id)
        )

    def _was_put_forward(self, call: ToolCallPart, is_approved: bool) -> bool:
        """Whether the handlers have got a call that its tool's definition defers."""
        tool = self._manager.get_tool_def(call.tool_name)
        if is_approved or not (tool and tool.defer and self._round.has_decisions and is_taken(call, self._context)):
            return False
        return self._round.has_reached_handlers(self._context, call.tool_call_id)

    def _may_have_been_deferred(self, stop: object) -> bool:
        """Without stored decisions, a call that has run may have been deferred before, and then approved."""
        return isinstance(stop, ApprovalRequired) and not self._round.has_decisions

    def _restored(self, call: ToolCallPart, stored: dict[str, Any]) -> Any:
        stop = stops.load_stop(stored)
        self._uncount_failure(call)
        if isinstance(stop, ToolRetryError):
            self._manager.failed_tools.add(call.tool_name)
        return stop

    def _uncount_failure(self, call: ToolCallPart) -> None:
        """A refusal that does not count must not use up the tool's retries."""
        if call.tool_name not in self._failed_before:
            self._manager.failed_tools.discard(call.tool_name)

    async def _validated(
        self, call: ToolCallPart, is_approved: bool, metadata: Any, live: Optional[ValidatedToolCall[Any]], stop: Any
    ) -> ValidatedToolCall[Any]:
        """Returns the call as if its validation had ended with this stop, or with none."""
        tool = (self._manager.tools or {})[call.tool_name]
        context = _internals.tool_context(self._manager, call, tool, approved=is_approved, metadata=metadata)
        if stop is not None and not isinstance(stop, stops.DEFERRALS):
            return ValidatedToolCall(call, tool, context, args_valid=False, validation_error=stop)
        repaired = live.validated_args if live else None
        if repaired is None and not is_taken(call, self._context):
            await changes_of(self._agent).hold(f"the tool {shortened(call.tool_name)} no longer takes a stored call")
        arguments = arguments_of(call, self._context) if repaired is None else repaired
        return ValidatedToolCall(call, tool, context, args_valid=True, validated_args=arguments, deferral=stop)


async def decide_output(agent: str, word: str, context: RunContext[Any], check: Callable[[], Awaitable[Any]]) -> Any:
    """Runs the validation of an output's type, or its validators. One that went back to the model stays rejected."""
    present = current_rounds().of(agent)
    await present.recall()
    name = present.name_for(word, "output", context.run_step, context.tool_call_id)
    stored = present.decision(name)
    gate = Gate(agent, stored["steps"] if stored else None)
    outcome = await gate.run(check, (ModelRetry, ValidationError))
    if stored:
        await present.replay(name, stored)
    if isinstance(outcome, (ModelRetry, ValidationError)):
        if not stored:
            if present.has_decisions:  # Otherwise this rejection may be the one that has ended the run.
                await changes_of(agent).check_has_not_ended("reject an output")
            message = outcome.message if isinstance(outcome, ModelRetry) else str(outcome)
            await present.store(name, {"message": message}, gate.steps)
        raise outcome
    if stored:
        raise ModelRetry(stored["message"])
    return outcome
