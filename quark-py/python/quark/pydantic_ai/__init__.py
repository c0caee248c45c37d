"""Agents of Pydantic AI that survive crashes and deploys. Needs the extra ``pydantic-ai``, and Python 3.11 or later.

    agent = Agent(model, name="support", capabilities=[QuarkDurability()])

In a job, each call of the agent's model and tools is then a step. Elsewhere the agent runs as it would without.
"""

try:
    from pydantic_ai.durable_exec import BaseDurabilityCapability as _
except ImportError as _error:
    raise ImportError(f'quark.pydantic_ai needs Python 3.11 or later, and pip install "quark-cluster[pydantic-ai]": {_error}') from _error

from ._chat import Chat
from ._chunks import Chunk
from ._durability import QuarkDurability
from ._events import Approval, End, Event, Question, Verdict

__all__ = ["Approval", "Chat", "Chunk", "End", "Event", "QuarkDurability", "Question", "Verdict"]
