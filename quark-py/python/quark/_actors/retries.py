"""The policy for repeating messages, jobs and reminders, and what an exception means for their next attempt."""

import copy
import dataclasses
import enum
import inspect
from datetime import datetime
from typing import Any, Callable, Dict, List, Optional, Sequence, Tuple, Type, TypeVar, Union

from .. import _quark
from .._runtime import logging, spelling
from .._runtime.clock import now
from .._runtime.errors import InvalidArgumentError
from .._runtime.types import Seconds
from .._values.messages import shortened
from .refusals import members_of
from .times import unix_microseconds

_Classes = Tuple[Type[BaseException], ...]
_Error = TypeVar("_Error", bound=BaseException)
#: Among the stored names of `never`, it says that there is an `only`, and begins each name of that. No class has such a name.
_ONLY = "only:"


class _Left(enum.Enum):
    OUT = enum.auto()

    def __repr__(self) -> str:
        return "<inherited>"


#: The value of a field that a policy leaves out.
_INHERITED: Any = _Left.OUT


@dataclasses.dataclass(frozen=True, init=False)
class Retry:
    """The policy by which a task, a step, or the messages, jobs and reminders of an actor class are repeated after a failure.

        @quark.task(retry=quark.Retry(attempts=20, never=ValueError))
        def send() -> None: ...

    A policy inherits each field that it leaves out: a step from its task or class, a task from the ``defaults`` of the project, and these
    from Quark. There a task has 5 attempts with the pauses ``(10, 600)``, and an actor any number with ``(1, 60)``.
    Times are seconds or a ``timedelta``.
    """

    #: Quark gives up when the code has failed this often, so 1 means no repetition. None sets no limit, and so does a policy that names `give_up_after` but no attempts.
    attempts: Optional[int]
    #: Quark gives up at a failure that comes this long after the first. None sets no limit. If no policy names it, the ``give_up_after`` of the class applies, by default 24 hours.
    give_up_after: Optional[Seconds]
    #: The first pause, and the longest. Each is twice the one before, and by chance up to a fifth shorter.
    pauses: Tuple[Seconds, Seconds]
    #: The exceptions after which Quark gives up at once: classes, or a function that returns True for them. They add to the inherited ones.
    never: Union[_Classes, Callable[[Any], object]]
    #: The opposite: Quark gives up at once after any other exception. It replaces an inherited one, and None allows all. `never` still applies among them.
    only: Union[_Classes, Callable[[Any], object], None] = _INHERITED

    @spelling.with_hints
    def __init__(
        self,
        *,
        attempts: Optional[int] = _INHERITED,
        give_up_after: Optional[Seconds] = _INHERITED,
        pauses: Tuple[Seconds, Seconds] = _INHERITED,
        never: Union[Type[BaseException], Sequence[Type[BaseException]], Callable[[Any], object], None] = None,
        only: Union[Type[BaseException], Sequence[Type[BaseException]], Callable[[Any], object], None] = _INHERITED,
    ) -> None:
        vars(self).update(attempts=attempts, give_up_after=give_up_after, never=_selection("never", never))
        vars(self).update(pauses=pauses if pauses is _INHERITED else _pair(pauses))
        vars(self).update(only=only if only is None or only is _INHERITED else _selection("only", only))
        _quark.check_retry_policy(self)
        if isinstance(self.only, tuple) and isinstance(self.never, tuple) and self.only:
            if all(issubclass(kind, self.never) for kind in self.only):
                problem = "`never` has all of these, so nothing would be retried; remove them there, or write attempts=1"
                raise InvalidArgumentError(f"only={shortened(only)}: {problem}")

    def _inheriting(self, *bases: "Optional[Retry]") -> "Retry":
        """Returns it with the policies from which it inherits, unless it has those. None is Quark's own for tasks."""
        if "_bases" in vars(self):
            return self
        whole = copy.copy(self)
        vars(whole)["_bases"] = [layer for base in bases for layer in ([None] if base is None else base._layers())]
        return whole

    def _layers(self) -> "List[Optional[Retry]]":
        return [self, *vars(self).get("_bases", ())]

    def _numbers(self) -> List[Optional[Dict[str, Any]]]:
        """Returns what each of its layers names. The core combines them."""
        names = ("attempts", "give_up_after", "pauses")
        layers = (None if one is None else vars(one) for one in self._layers())
        return [one and {name: one[name] for name in names if one[name] is not _INHERITED} for one in layers]

    def _never_names(self) -> Optional[List[str]]:
        """Returns `never` and `only` as a child stores them; None if one is a function."""
        if callable(self.never) or callable(self.only):
            return None
        allowed = (BaseException,) if self.only is None else self.only
        only = [] if allowed is _INHERITED else [_ONLY, *(_ONLY + _full_name(kind) for kind in allowed)]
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


def is_final(policy: Retry, error: BaseException, actor_type: Optional[str], given: Optional[List[str]] = None) -> bool:
    """Returns whether the policy never repeats this exception. The names that a child was `given` inherit from it.

    If a function of the policy fails, the log names `actor_type`. Without one, nothing is logged.
    """
    if "_quark_is_final" in vars(error):
        return True
    layers = [layer for layer in policy._layers() if layer is not None]
    only = next((layer.only for layer in layers if layer.only is not _INHERITED), None)
    if given:
        names = [_full_name(kind) for kind in type(error).__mro__]
        if any(name in given for name in names) or _ONLY in given and not any(_ONLY + name in given for name in names):
            return True
        only = None if _ONLY in given else only

    def selects(option: str, selection: Any, after_failure: bool) -> bool:
        try:
            return isinstance(error, selection) if isinstance(selection, tuple) else bool(selection(error))
        except BaseException as problem:  # The step must end, whatever the function does.
            text = "`%s` of %s.retry_policy failed, and counts as %s"
            if actor_type is not None:
                logging.log_failure("quark.handler", actor_type, problem, text, option, actor_type, after_failure)
            return after_failure

    is_never = any(selects("never", layer.never, False) for layer in layers)
    return is_never or only is not None and not selects("only", only, True)
