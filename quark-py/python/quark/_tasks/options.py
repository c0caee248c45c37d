"""The options of ``@quark.task``: a task's own come first, then the ``defaults`` of the project, and then Quark's."""

from collections.abc import Mapping
from typing import Any, NamedTuple, Optional

from .. import _quark
from .._actors.functions import plain_signature
from .._actors.interleaving import job
from .._actors.retries import Retry
from .._runtime import configuration
from .._runtime.errors import InvalidArgumentError
from .._runtime.types import Seconds
from .._values.messages import shortened

#: As for the queue of a start.
_MAX_QUEUE_BYTES = 255


class AttemptPolicy(NamedTuple):
    """The options of a task on how its attempts end. The core checks them."""

    attempt_timeout: Optional[Seconds] = None
    grace: Optional[Seconds] = None
    if_interrupted: str = "repeat"
    #: Whether the retry policy of the task gives up at the end of its `attempt_timeout`.
    is_timeout_final: bool = False


class Options(NamedTuple):
    """All options but the name, with Quark's defaults."""

    queue: str = "default"
    retry: Optional[Retry] = None
    timeout: Optional[Seconds] = None
    keep_jobs: Optional[Seconds] = None
    on_failure: Any = None
    strict: bool = True
    attempt_timeout: Optional[Seconds] = None
    grace: Optional[Seconds] = None
    if_interrupted: str = "repeat"

    @property
    def attempt_policy(self) -> AttemptPolicy:
        return AttemptPolicy(self.attempt_timeout, self.grace, self.if_interrupted)


def without_defaults(**own: Any) -> dict[str, Any]:
    """Returns the options of a task that leaves none to the project."""
    return Options(**own)._asdict()


def checked(given: Mapping[str, Any]) -> dict[str, Any]:
    """Returns options with known names, after a check of their values."""
    options, found = Options(**given), dict(given)
    _check_queue(options.queue)
    if options.retry is not None and not isinstance(options.retry, Retry):
        raise TypeError(f"retry={shortened(options.retry)}: must be a quark.Retry, as in quark.Retry(attempts=20)")
    job(timeout=options.timeout, strict=options.strict)
    if options.keep_jobs is not None:
        found["keep_jobs"] = _checked_keep(options.keep_jobs)
    if options.on_failure is not None:
        _check_handler(options.on_failure)
    _quark.check_attempt_policy(options.attempt_policy)
    return found


def default_handler() -> Any:
    """Returns the ``on_failure`` among the defaults, or None. It is imported now if they have its path."""
    given = configuration.defaults().get("on_failure")
    if not isinstance(given, str):
        return given
    _check_handler(task := configuration.imported("defaults['on_failure']", given))
    return task


def checked_name(argument: str, name: object) -> str:
    if not isinstance(name, str):
        raise TypeError(f"{argument}={shortened(name)}: must be str, not {type(name).__name__}")
    if name in ("", "<lambda>"):
        raise InvalidArgumentError(f"{argument}={name!r}: must be a name")
    return name


def _check_queue(queue: object) -> None:
    size = len(checked_name("queue", queue).encode(errors="replace"))
    if size > _MAX_QUEUE_BYTES:
        raise InvalidArgumentError(f"queue={shortened(queue)}: is {size} bytes long, the limit is {_MAX_QUEUE_BYTES}")


def _checked_keep(keep_jobs: Seconds) -> float:
    if not (seconds := _quark.checked_time("keep_jobs", keep_jobs)):
        raise InvalidArgumentError(f"keep_jobs={keep_jobs!r}: must be above 0")
    return seconds


def _check_handler(task: Any) -> None:
    if not hasattr(task, "_quark_plain") or task._quark_plain is not task:
        raise TypeError(f"on_failure={shortened(task)}: must be a function with @quark.task, without using()")
    try:
        plain_signature(task._definition.function).bind("id", "error")
    except TypeError:
        raise TypeError(f"on_failure={task.name!r}: must take two arguments, the job's id and its error") from None
