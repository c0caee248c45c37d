"""The policy for repeating messages, jobs and reminders, and what an exception means for their next attempt."""

import dataclasses
import inspect
from datetime import datetime
from typing import Any, Callable, List, Optional, Sequence, Tuple, Type, TypeVar, Union

from .. import _quark
from .._runtime import logging, spelling
from .._runtime.clock import now
from .._runtime.types import Seconds
from .._values.messages import shortened
from .refusals import members_of
from .times import unix_microseconds

_Classes = Tuple[Type[BaseException], ...]
_Error = TypeVar("_Error", bound=BaseException)
#: Among the stored names of `never`, it says that there is an `only`, and begins each name of that. No class has such a name.
_ONLY = "only:"


@dataclasses.dataclass(frozen=True, init=False)
class Retry:
    """The policy by which the messages, jobs, steps and reminders of an actor class are repeated after a failure.

        class Mailer(quark.Actor):
            retry_policy = quark.Retry(attempts=5, pauses=(10, 600), never=ValueError)

    Times are seconds or a ``timedelta``. The default pauses are shorter than those of a task without a policy, which are ``(10, 600)``.
    """

    #: Quark gives up when the method has failed this often, so 1 means no repetition. None sets no limit.
    attempts: Optional[int]
    #: Quark gives up at a failure that comes this long after the first. For messages and jobs, None stands for the ``give_up_after`` of the class.
    give_up_after: Optional[Seconds]
    #: The first pause, and the longest. Each is twice the one before, and by chance up to a fifth shorter.
    pauses: Tuple[Seconds, Seconds]
    #: The exceptions after which Quark gives up at once: classes, or a function that returns True for them.
    never: Union[_Classes, Callable[[Any], object]]
    #: The opposite: Quark gives up at once after any other exception. None allows all. `never` still applies among them.
    only: Union[_Classes, Callable[[Any], object], None] = None

    @spelling.with_hints
    def __init__(
        self,
        *,
        attempts: Optional[int] = None,
        give_up_after: Optional[Seconds] = None,
        pauses: Tuple[Seconds, Seconds] = (1.0, 60.0),
        never: Union[Type[BaseException], Sequence[Type[BaseException]], Callable[[Any], object], None] = None,
        only: Union[Type[BaseException], Sequence[Type[BaseException]], Callable[[Any], object], None] = None,
    ) -> None:
        vars(self).update(attempts=attempts, give_up_after=give_up_after, pauses=_pair(pauses))
        vars(self).update(never=_selection("never", never), only=None if only is None else _selection("only", only))
        _quark.check_retry_policy(self)

    def _never_names(self) -> Optional[List[str]]:
        """Returns `never` and `only` as a child stores them; None if one is a function."""
        if callable(self.never) or callable(self.only):
            return None
        only = [] if self.only is None else [_ONLY, *(_ONLY + _full_name(kind) for kind in self.only)]
        return [*map(_full_name, self.never), *only]


def _full_name(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"


class RetryLater(Exception):
    """Asks for the next attempt of a message, a job, a step or a reminder after this many seconds: ``raise quark.RetryLater(after=30)``.

    The changes of the turn are dropped, but it has not failed: nothing is logged, and the attempt counts only towards
    ``give_up_after``. ``after`` may also be a ``datetime`` with a zone. A time below 0.1 s counts as 0.1 s. In a call, this is an exception like any other.
    """

    def __init__(self, after: Union[Seconds, datetime]) -> None:
        if isinstance(after, datetime):
            after = unix_microseconds("after", after) / 1e6 - now().timestamp()
        #: The pause in seconds.
        self.after: float = _quark.retry_pause(after)
        self.args: Tuple[Any, ...] = (self.after,)  # For pickle.

    def __str__(self) -> str:
        return f"after={self.after:g}"


def _pair(pauses: Any) -> Tuple[Any, ...]:
    if not isinstance(pauses, (tuple, list)) or len(pauses) != 2:
        raise TypeError(f"pauses={shortened(pauses)}: must be the first pause and the longest, as in (1, 60)")
    return tuple(pauses)


def _selection(option: str, given: Any) -> Any:
    if callable(given) and not isinstance(given, type) and not inspect.iscoroutinefunction(given):
        return given
    classes = tuple(given) if isinstance(given, (tuple, list)) else () if given is None else (given,)
    if not all(isinstance(one, type) and issubclass(one, BaseException) for one in classes):
        raise TypeError(f"{option}={shortened(given)}: must be a class of exceptions, a tuple or list of them, or a `def` function")
    return classes


def sole_member(error: BaseException) -> BaseException:
    """Returns the only exception of a group, as a ``TaskGroup`` raises it, or the longest if all are ``RetryLater``.

    Any other exception stands for itself.
    """
    members = [sole_member(member) for member in members_of(error)]
    later = [member for member in members if isinstance(member, RetryLater)]
    if later and later == members:
        return max(later, key=lambda member: member.after)
    return members[0] if len(members) == 1 else error


def final(error: _Error) -> _Error:
    """Marks a mistake in the program, which no further attempt would mend."""
    vars(error)["_quark_is_final"] = True
    return error


def is_final(policy: Retry, error: BaseException, actor_type: str, given: Optional[List[str]] = None) -> bool:
    """Returns whether the policy never repeats this exception. The names that a child was `given` take its place."""
    if "_quark_is_final" in vars(error):
        return True
    if given is not None:
        names = [_full_name(kind) for kind in type(error).__mro__]
        return any(name in given for name in names) or _ONLY in given and not any(_ONLY + name in given for name in names)

    def selects(option: str, selection: Any, after_failure: bool) -> bool:
        try:
            return isinstance(error, selection) if isinstance(selection, tuple) else bool(selection(error))
        except BaseException as problem:  # The step must end, whatever the function does.
            text = "`%s` of %s.retry_policy failed, and counts as %s"
            logging.log_failure("quark.handler", actor_type, problem, text, option, actor_type, after_failure)
            return after_failure

    return selects("never", policy.never, False) or policy.only is not None and not selects("only", policy.only, True)
