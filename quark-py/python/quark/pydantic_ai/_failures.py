"""Which failures of models and tools are repeated, and what the agent gets for those that are given up."""

import dataclasses
import re

from pydantic_ai import exceptions
from pydantic_ai.durable_exec import is_non_retryable, model_error_retry_after

from .. import _quark
from .._actors.refusals import StepFailed
from .._actors.retries import Retry, RetryLater, is_final, sole_member
from .._workflows.step_levels import current_step
from .._runtime.errors import HandlerFailedError

#: The longest pause, in seconds, that a provider can ask for.
_LONGEST_PAUSE = 3600.0
#: The statuses with which a provider rejects the request itself.
_REJECTIONS = (400, 401, 403, 404, 413, 422)
#: The library's errors for those with which Quark gives up a call.
_FOR_QUARKS = {RetryLater.__name__: exceptions.ModelRateLimitError, TimeoutError.__name__: exceptions.ModelTimeoutError}


class _WithoutBody(HandlerFailedError):
    """Is stored in place of its cause, which is only logged."""


class Failures:
    """The policy of one step, with what Pydantic AI knows about errors."""

    def __init__(self, policy: Retry, of_job: Retry, actor_type: str) -> None:
        self._policy, self._actor_type = policy._inheriting(of_job), actor_type

    @property
    def policy(self) -> Retry:
        """Its `never` has asked the job's policy already, and so inherits none."""
        return dataclasses.replace(self._policy, never=self._is_final, only=None)._inheriting()

    def heed_provider(self, error: Exception) -> None:
        """Has the next attempt wait for as long as the provider has asked."""
        after = model_error_retry_after(error, maximum=_LONGEST_PAUSE)
        if after and not self._is_final(error):
            raise RetryLater(after) from error

    def _is_final(self, error: BaseException) -> bool:
        error = sole_member(error.__cause__ or error) if isinstance(error, _WithoutBody) else error
        # Quark does not count the attempts that end with RetryLater, but those of a model were requests too.
        step, attempts = current_step(), _quark.check_retry_policy(self._policy)
        if isinstance(error, exceptions.ModelAPIError) and step and attempts and step.attempt >= attempts:
            return True
        return _is_hopeless(error) or is_final(self._policy, error, self._actor_type)


def hide_body(raised: Exception) -> None:
    """Raises another error for one whose text has a provider's answer, because that may quote a key or a user."""
    error = sole_member(raised)
    feature = getattr(error, "feature", None)  # The library asks again without some, so this is stored too.
    if not isinstance(error, (exceptions.ModelAPIError, exceptions.UnexpectedModelBehavior)) or (error.body, feature) == (None, None):
        return
    if error.body is None:
        text = error.message
    elif isinstance(error, exceptions.ModelHTTPError):
        text = error.message.replace(f", body: {error.body}", "")
    else:
        text = error.message if isinstance(error, exceptions.UnexpectedModelBehavior) else f"model_name: {error.model_name}"
    raise _WithoutBody(f"{type(error).__name__}: {text}" + (f", feature: {feature}" if feature else "")) from raised


def _is_hopeless(error: BaseException) -> bool:
    if isinstance(error, exceptions.FallbackExceptionGroup):
        return all(map(_is_hopeless, error.exceptions))
    if type(error) is exceptions.ModelHTTPError and error.status_code in _REJECTIONS:  # It has no category that knows better.
        return True
    return is_non_retryable(error) or isinstance(error, (exceptions.ModelRequestRejectedError, exceptions.ModelQuotaExceededError))


def for_agent(failed: StepFailed, model: str) -> StepFailed:
    """Makes the failure of a model call also the library's error of its name, which fallbacks and hooks look for. As a ``StepFailed``, it
    still ends a job that does not catch it. Only what is stored is used, so that each run of the job gets the same.
    """
    name, text = failed.exception_type or "", failed.exception_text
    kind = _FOR_QUARKS.get(name) or getattr(exceptions, name, None)
    if not (isinstance(kind, type) and issubclass(kind, exceptions.ModelAPIError)):
        return failed
    kinds = [kind]
    fields = vars(exceptions.ModelConnectionError(model, text))  # It has the fields of nearly all.
    if issubclass(kind, exceptions.ModelRequestRejectedError):
        fields["feature"] = text.rpartition(", feature: ")[2] if ", feature: " in text else None
    if status := re.match(r"status_code: (\d+)", text):
        fields.update(vars(exceptions.ModelHTTPError(int(status[1]), model)))
        kinds = [exceptions.ModelHTTPError] if issubclass(exceptions.ModelHTTPError, kind) else [kind, exceptions.ModelHTTPError]
    both: StepFailed = Exception.__new__(type(kind.__name__, (StepFailed, *kinds), {"__module__": kind.__module__}), *failed.args)
    vars(both).update({**fields, **vars(failed)})
    return both
