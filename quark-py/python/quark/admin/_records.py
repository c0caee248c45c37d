"""What an operator is told."""

from datetime import datetime, timezone
from typing import NamedTuple, Optional

from .._workflows.jobs import JobInfo


class Cause(NamedTuple):
    """Jobs whose errors differ only in ids, numbers and addresses."""

    #: The error with ``#`` for those. It selects the jobs as ``cause=``.
    text: str
    jobs: int
    #: So many of them have sent undos. They cannot be retried, only run again.
    undo_sent: int
    #: The newest.
    example: JobInfo


class Skipped(NamedTuple):
    """Jobs that an action has left alone for the same reason."""

    reason: str
    jobs: int
    #: The id of one.
    example: str


class Progress(NamedTuple):
    """How far an action is."""

    total: int
    done: int
    skipped: tuple[Skipped, ...]

    @property
    def left(self) -> int:
        """The number of jobs that it has not come to."""
        return self.total - self.done - sum(one.jobs for one in self.skipped)


class Paused(NamedTuple):
    """All that is paused."""

    #: The types and tasks, each with the time of its pause.
    types: dict[str, datetime]
    jobs: list[JobInfo]


class Schedule(NamedTuple):
    """A cron, or another reminder that repeats."""

    actor_type: str
    actor_id: str
    name: str
    #: A cron expression with its zone, or an interval.
    every: str
    #: When its last run has begun. A reminder with an interval keeps that only if it starts a job.
    last: Optional[datetime]
    next: datetime
    #: The id of its last job, while that has not ended.
    open_job: Optional[str]
    #: The number of times that have come since, and wait for that job.
    skipped: int
    #: Why it is no longer called.
    error: Optional[str]
    #: Whether an operator has paused it. `next` is then the time that it would have if it were resumed now.
    is_paused: bool = False


class LimitUsage(NamedTuple):
    """One key of a limit that is in use."""

    #: Its name, and after a slash its key.
    name: str
    at_once: Optional[int]
    rate: Optional[int]
    per: float
    #: What counts towards the rate now.
    used: int
    #: The number of steps that hold a slot, and the ids of up to 20 of their jobs.
    holding: int
    holders: list[str]
    #: The same for those that wait, the next first.
    waiting: int
    waiters: list[str]


class Forgotten(NamedTuple):
    """What an erasure removes."""

    #: A state, with its logs, maps and reminders.
    has_state: bool
    messages: int
    keys: int
    #: The ids of the jobs, with all their children.
    jobs: list[str]
    #: Those of them that still run. They are erased when they stop.
    running: list[str]

    @property
    def is_empty(self) -> bool:
        """Whether there was nothing to remove."""
        return not (self.has_state or self.messages or self.keys or self.jobs)


def time_of(seconds: float) -> datetime:
    return datetime.fromtimestamp(seconds, timezone.utc)


class JobGroup(NamedTuple):
    """Jobs, or other stored calls, of one task or method for which a check has the same outcome."""

    #: The task or the actor type.
    actor_type: str
    method: str
    #: In a finding: ``new step``, ``held``, ``fails``, ``ends``, or ``unknown type`` if the code lacks the task or the
    #: actor. Otherwise ``not suspended`` for a job that is just being cancelled or retried; ``failed`` for a failed job
    #: whose retry would not follow its stored steps; or ``undecided`` for a replay that has neither ended nor become
    #: idle.
    outcome: str
    jobs: int
    #: The id of one of these jobs, or of the job that has stored a compensation. Otherwise an actor: ``Cart/ann``.
    example: str
    #: The new step of that job, or its error.
    detail: str
    #: What is counted: ``job``, ``compensation``, ``schedule``, ``reminder`` or ``message``.
    kind: str = "job"


class CheckReport(NamedTuple):
    """What :meth:`Admin.check_jobs` has found. The largest groups come first."""

    #: The number of jobs that would wait as before.
    unchanged: int
    #: The jobs that would do something else, and the other stored calls that could not run.
    findings: list[JobGroup]
    #: The jobs with steps for which the check cannot vouch.
    unchecked: list[JobGroup]
