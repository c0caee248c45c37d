"""The only code that reads or changes private parts of Pydantic AI, by the rules of `quark._fence`.

A replay needs them to repeat the stored decisions about tool calls. To decide anew could run a tool that was denied, so
there is no fallback for those parts: the attempt fails, and the job resumes with a version of the library that fits.
"""

import weakref
from typing import Any, Optional

from pydantic_ai import Agent, RunContext, ToolCallPart, UserError
from pydantic_ai.durable_exec import BaseDurabilityCapability
from pydantic_ai.models import Model
from pydantic_ai.tool_manager import ToolManager
from pydantic_ai.tools import AgentDepsT

from .._fence import fallback


class DurabilityWithAnyModel(BaseDurabilityCapability[AgentDepsT]):
    """Takes models that were not registered, such as that of ``agent.override``: a step runs in its job's process."""

    def __init__(self, **options: Any) -> None:
        if not all(
            hasattr(BaseDurabilityCapability, name) for name in ("_find_model_id", "_resolve_model_for_request")
        ):
            fallback.warn("Pydantic AI's models", "a job can use only those that its agent was built with")
        self._unregistered: weakref.WeakValueDictionary[str, Model] = weakref.WeakValueDictionary()
        super().__init__(**options)

    def _find_model_id(self, model: Model, *others: Any, **options: Any) -> Optional[str]:
        try:
            return super()._find_model_id(model, *others, **options)
        except UserError:
            key = f"unregistered {id(model)}"
            self._unregistered[key] = model
            return key

    async def _resolve_model_for_request(self, model_id: Optional[str], *others: Any, **options: Any) -> Model:
        return self._unregistered.get(model_id or "") or await super()._resolve_model_for_request(
            model_id, *others, **options
        )


def _private(owner: object, name: str) -> Any:
    if not hasattr(owner, name):
        problem = f"Quark does not know this version of Pydantic AI, which has no {name}"
        raise RuntimeError(f'{problem}; pip install "quark-cluster[pydantic-ai]" chooses one that fits')
    return getattr(owner, name)


def replace_class(manager: ToolManager[Any], subclass: type[ToolManager[Any]]) -> None:
    """The manager makes its successors of its own class."""
    for method in ("validate_tool_call", "execute_tool_call", "resolve_deferred_tool_calls"):
        _private(manager, method)
    manager.__class__ = subclass


def as_failure(manager: ToolManager[Any], call: ToolCallPart, error: Exception) -> Any:
    return _private(manager, "_wrap_error_as_failed")(call.tool_name, call, error)


def as_retry(manager: ToolManager[Any], call: ToolCallPart, error: Exception) -> Any:
    return _private(manager, "_wrap_error_as_retry")(call.tool_name, call, error, attempt=None, max_retries=None)


def tool_context(manager: ToolManager[Any], call: ToolCallPart, tool: Any, *, approved: bool, metadata: Any) -> Any:
    build = _private(manager, "_build_tool_context")
    return build(call, tool, allow_partial=False, approved=approved, metadata=metadata)


async def recorded_result(durability: object, payload: Any, context: RunContext[Any]) -> Any:
    return await _private(durability, "_recorded_tool_result")(payload, context, run_here=set())


def has_toolset(durability: object, id: Optional[str]) -> bool:
    return id in _private(durability, "_toolsets_by_id")


def has_output_validators(agent: Agent[Any, Any]) -> bool:
    return bool(_private(agent, "_output_validators"))
