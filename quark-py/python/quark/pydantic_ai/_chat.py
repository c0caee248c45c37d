"""A conversation with an agent, as an actor.

1. **A turn has a job while its agent works, and none while it waits for approvals.** So the user can write meanwhile.
2. **Messages are stored as they come**: the question before the model is paid, a tool's result before the next call.
3. **A stop lets running tools end**, because only their results tell what has happened.
4. **Each turn has one end**, however its job ends.
"""

import dataclasses
import functools
from collections.abc import Sequence
from typing import Any, ClassVar, Optional

from pydantic_ai import (
    Agent,
    BinaryContent,
    DeferredToolRequests,
    DeferredToolResults,
    ModelMessage,
    ModelRequest,
    RunUsage,
    ToolDenied,
    UserPromptPart,
)
from pydantic_ai.durable_exec import JSON_CODEC
from pydantic_core import to_jsonable_python

from .._actors.base import Actor
from .._actors.collections import Log, Map
from .._actors.interleaving import job
from .._actors.refusals import ActorError
from .._actors.retries import Retry
from .._runtime.types import Seconds
from .._workflows.steps import step
from ._arguments import Asked, asked_of
from ._chunks import ChatTurn, Stopped, chat_turn
from ._durability import QuarkDurability
from ._events import Approval, End, Event, Question, Status, Verdict
from ._exchanges import Call, Digests, Exchange, from_pieces, in_pieces
from ._inner_steps import refuse_undos, steps_before_approval
from ._names import current_names
from ._recorder import Change, Recorder
from ._stops import plain

#: The most pieces in one commit.
_BATCH = 16


@dataclasses.dataclass
class _Turns:
    """The numbers of a chat's turns."""

    last: int = 0
    #: Those that have a job, in the order of their jobs.
    working: list[int] = dataclasses.field(default_factory=list)
    paused: list[int] = dataclasses.field(default_factory=list)
    #: Those that the model remembers, in the order in which they have last run.
    remembered: list[int] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class _Beginning:
    """What each run of a turn's job begins with."""

    remembered: list[int]
    given: Digests
    calls: dict[str, Call]
    #: The name of the agent. With a new one, calls that were approved and have run would run again.
    agent: str
    usage: dict[str, Any] = dataclasses.field(default_factory=dict)


class Chat(Actor[_Turns]):
    """A conversation with an agent: its history, its streamed answers, its approvals, and a stop button.

    Give a subclass an ``agent`` with a :class:`QuarkDurability`, and follow its ``events``.
    """

    #: With ``QuarkDurability(log="events")``, its answers are streamed.
    agent: ClassVar[Agent[Any, Any]]
    #: The number of earlier turns that the model gets.
    remembered_turns: ClassVar[int] = 20
    #: The seconds for which a stop waits for running tools.
    stop_timeout: ClassVar[Seconds] = 10.0
    #: A user waits for the answer, and later questions wait behind it.
    retry_policy: ClassVar[Retry] = Retry(attempts=5)

    #: Each :class:`Question`, :class:`Chunk`, :class:`Approval`, :class:`Verdict` and :class:`End`.
    events: Log[Event] = Log[Event]()
    _exchanges = Map[int, Exchange]()
    _pieces = Map[tuple[int, str], str]()

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        agent = getattr(cls, "agent", None)
        if agent is not None and not (isinstance(agent, Agent) and QuarkDurability.from_agent(agent)):
            raise TypeError(f"{cls.__name__}.agent: must be an Agent with capabilities=[QuarkDurability()]")
        if type(cls.remembered_turns) is not int or cls.remembered_turns < 0:
            raise TypeError(f"{cls.__name__}.remembered_turns={cls.remembered_turns!r}: must be an int from 0 on")

    def _run_options(self) -> dict[str, Any]:
        """Returns further arguments of ``agent.run``, such as ``usage_limits``. ``deps`` is the chat by default."""
        return {}

    async def say(self, text: str, files: Optional[list[BinaryContent]] = None) -> str:
        """Stores what the user has written, and returns the id of its turn. Turns are answered in their order."""
        if not hasattr(self, "agent"):
            raise ActorError(f"{self.type_name} has no agent; give the class `agent = Agent(…)`")
        if not (text or files):
            raise ActorError("text='': must not be empty")
        self.state.last = turn = self.state.last + 1
        digests, pieces = in_pieces([ModelRequest([UserPromptPart([text, *files] if files else text)])])
        for digest, piece in pieces.items():
            self._pieces[turn, digest] = piece
        self._exchanges[turn] = exchange = Exchange(digests, digests)
        self.events.append(Question(str(turn), text))
        self._queue(turn, exchange)
        return str(turn)

    async def approvals(self) -> list[Approval]:
        """Returns the approvals that are open."""
        return [one for turn in self.state.paused for one in (await self._exchange(turn)).open_approvals]

    async def decide(self, id: str, is_approved: bool, reason: Optional[str] = None) -> bool:
        """Decides about an approval. The model is told the reason for a denial. Returns False if it is not open."""
        for turn in self.state.paused:
            exchange = await self._exchange(turn)
            for call in exchange.calls.values():
                if call.approval.id == id and call.is_approved is None:
                    call.is_approved, call.reason = is_approved, reason
                    self.events.append(Verdict(str(turn), id, is_approved))
                    if not exchange.open_approvals:
                        self.state.paused.remove(turn)
                        self._queue(turn, exchange)
                    return True
        return False

    async def stop(self) -> None:
        """Stops the answer that is under way, and those that wait behind it.

        Open approvals stay open, and a turn that waits behind it with an approved call goes on.
        """
        exchanges = [await self._exchange(turn) for turn in self.state.working]
        was_stopped = bool(exchanges) and exchanges[0].is_stopped
        for place, exchange in enumerate(exchanges):
            exchange.is_stopped |= place == 0 or not exchange.has_approved_call
        if not any(exchange.phase == "tools" for exchange in exchanges):
            await self._interrupt()
        elif not was_stopped:
            self.remind("_interrupt", self.stop_timeout)

    # ---- Turns of the actor ----------------------------------------------------------------------------------------

    async def _exchange(self, turn: int) -> Exchange:
        exchange = await self._exchanges.get(turn)
        assert exchange is not None
        return exchange

    def _queue(self, turn: int, exchange: Exchange) -> None:
        exchange.phase = "queued"
        self.state.working.append(turn)
        self.enqueue(self._answer, turn, exchange.pauses)

    async def _interrupt(self) -> None:
        working = {turn: await self._exchange(turn) for turn in self.state.working}
        if not any(exchange.is_stopped for exchange in working.values()):
            return
        self.cancel_jobs()
        for turn, exchange in working.items():
            if exchange.is_stopped:
                await self._end(turn, "stopped")
            else:  # It has come after the stop, or has an approved call.
                self.enqueue(self._answer, turn, exchange.pauses)

    async def _begin(self, turn: int, pauses: int) -> Optional[_Beginning]:
        """Returns None if the turn is stopped."""
        if turn not in self.state.working or (await self._exchange(turn)).pauses != pauses:
            # A new job would repeat the tools that have run, behind the turn's end.
            raise ActorError(f"the job of turn {turn} has ended, and cannot run again; ask anew with say()")
        for earlier in self.state.working[: self.state.working.index(turn)]:
            await self._abandon(earlier, (await self._exchange(earlier)).pauses)
        exchange = await self._exchange(turn)
        if exchange.is_stopped:
            await self._end(turn, "stopped")
            return None
        exchange.phase = "model"
        others = [other for other in self.state.remembered if other != turn]
        self.state.remembered = [*others, turn][-self.remembered_turns - 1 :]
        return _Beginning(
            self.state.remembered[:-1], exchange.given, exchange.calls, self._agent_name(), exchange.usage
        )

    def _agent_name(self) -> str:
        durability = QuarkDurability.from_agent(self.agent)
        return durability.name if durability else ""

    async def _abandon(self, turn: int, pauses: int) -> None:
        """Ends a turn whose job was given up, or was cancelled from outside."""
        if (exchange := await self._exchanges.get(turn)) and exchange.pauses == pauses:
            await self._end(turn, "failed", error=exchange.error)

    async def _pause(
        self, turn: int, requests: DeferredToolRequests, usage: RunUsage, steps: dict[str, list[str]]
    ) -> None:
        exchange = await self._exchange(turn)
        if exchange.is_stopped or turn not in self.state.working:
            return await self._end(turn, "stopped")
        before, exchange.phase, exchange.given = exchange.digests, "paused", exchange.messages
        self._drop_pieces(turn, before - exchange.digests)
        exchange.pauses += 1
        exchange.usage = JSON_CODEC.dump(RunUsage, usage)
        for place, call in enumerate(requests.approvals, 1):
            arguments = plain(requests.validated_args.get(call.tool_call_id, call.args_as_dict()))
            metadata = plain(requests.metadata.get(call.tool_call_id) or {})
            approval = Approval(str(turn), f"{turn}.{exchange.pauses}.{place}", call.tool_name, arguments, metadata)
            exchange.calls[call.tool_call_id] = Call(approval, steps=steps.get(call.tool_call_id, []))
            self.events.append(approval)
        self.state.working.remove(turn)
        self.state.paused.append(turn)

    async def _end(self, turn: int, status: Status, output: Any = None, error: Optional[str] = None) -> None:
        if turn not in self.state.working:
            return
        exchange = await self._exchange(turn)
        if exchange.is_stopped and turn == self.state.working[0]:
            self.cancel_reminder("_interrupt")
        before, exchange.phase, exchange.given = exchange.digests, "ended", []
        self._drop_pieces(turn, before - exchange.digests)
        self.state.working.remove(turn)
        self.events.append(End(str(turn), status, output, error))

    # ---- The job of a turn -----------------------------------------------------------------------------------------

    @job(strict=False)  # A held turn would block its conversation, so one that no longer fits fails.
    async def _answer(self, turn: int, pauses: int) -> None:
        beginning = await step("begin", self._begin, turn, pauses).undo(self._abandon, turn, pauses)
        if beginning is None:
            return
        refuse_undos()
        current_names().keep_name(self._agent_name(), beginning.agent)
        history = []
        for earlier in beginning.remembered:
            history += (await self._exchange(earlier)).as_history(await self._pieces_of(earlier))
        given = from_pieces(beginning.given, await self._pieces_of(turn))
        recorder = Recorder(given if pauses else [], functools.partial(self._store, turn))
        steps = steps_before_approval(self._agent_name())
        for call_id, call in beginning.calls.items():
            steps[call_id] = call.steps
            asked_of(self._agent_name())[call_id] = Asked(call.approval.tool, call.approval.arguments)
        is_stopped = functools.partial(self._is_stopped, turn)
        token = chat_turn.set(ChatTurn(str(turn), lambda: turn in self.state.working, is_stopped))
        try:
            result = await recorder.run(self.agent, self._arguments(history, given, beginning))
        except Stopped:
            async with self.turn(last=True):
                return await self._end(turn, "stopped")
        except Exception:
            calls = (await self._exchange(turn)).calls_without_result(await self._pieces_of(turn))
            await recorder.recover_results(beginning.agent, calls)
            raise
        finally:
            chat_turn.reset(token)
        async with self.turn(last=True):
            if isinstance(output := result.output, DeferredToolRequests):
                await self._pause(turn, output, result.usage, steps)
            else:
                await self._end(turn, "done", to_jsonable_python(output, bytes_mode="base64", inf_nan_mode="null"))

    def _arguments(self, history: list[ModelMessage], given: list[Any], beginning: _Beginning) -> dict[str, Any]:
        arguments = {"deps": self, **self._run_options()}
        if not beginning.calls:
            return {**arguments, "user_prompt": given[0].parts[0].content, "message_history": history}
        arguments.setdefault("usage", JSON_CODEC.load(RunUsage, beginning.usage))  # Limits hold for the whole turn.
        verdicts = DeferredToolResults()
        for call_id, call in beginning.calls.items():
            verdicts.approvals[call_id] = call.is_approved or (ToolDenied(call.reason) if call.reason else False)
            if call.approval.metadata:
                verdicts.metadata[call_id] = call.approval.metadata
        return {**arguments, "deferred_tool_results": verdicts, "message_history": [*history, *given]}

    async def _is_stopped(self, turn: int) -> bool:
        """Takes no turn, for which Quark would blame a tool that then waits."""
        return (await self._exchange(turn)).is_stopped

    async def _pieces_of(self, turn: int) -> dict[str, str]:
        return {digest: piece for (_, digest), piece in await self._pieces.items(start=(turn,), stop=(turn + 1,))}

    async def _store(self, turn: int, messages: Sequence[ModelMessage], change: Change) -> bool:
        """Stores messages, and lets `change` enter them in the exchange. Returns whether the turn is stopped."""
        digests, pieces = in_pieces(messages)
        new = list(pieces.keys() - (await self._exchange(turn)).digests)
        for start in range(0, len(new) or 1, _BATCH):
            async with self.turn():
                if turn not in self.state.working:
                    return True
                for digest in new[start : start + _BATCH]:
                    self._pieces[turn, digest] = pieces[digest]
                if start + _BATCH >= len(new):
                    exchange = await self._exchange(turn)
                    before = exchange.digests
                    change(exchange, digests)
                    self._drop_pieces(turn, before - exchange.digests)
        return exchange.is_stopped

    def _drop_pieces(self, turn: int, digests: set[str]) -> None:
        for digest in digests:
            del self._pieces[turn, digest]
