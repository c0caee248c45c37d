"""Background tasks, workflows and actors that survive crashes, on your own database.

A task is a function that a worker runs in the background, and again if it fails or the worker is killed. Save this as ``shop.py``:

    import quark

    @quark.task
    def brew(drink: str) -> str:
        return f"{drink} is ready"

    if __name__ == "__main__":
        print(brew.start("tea").result())

Start a worker with ``quark run shop``, and run ``python shop.py`` in another terminal. The queue is a SQLite file in that folder. With a
PostgreSQL or Redis URL in ``QUARK_STORAGE``, workers on several machines share the work, and take over from one that dies.

Begin with :func:`task`. With :func:`steps <step>`, a task is a workflow that resumes where it was. An :class:`Actor` is an object with an
id and a stored state, which handles one call at a time. A :class:`Silo` is a worker inside your own program. ``quark.blocking`` has silos
and clients for programs without an event loop, and ``quark.testing`` a cluster with simulated faults.
"""

from typing import TYPE_CHECKING, Any, List

_is_of_quark_cluster = True  # Checked by `_package_conflict`.

from . import _quark

_quark.check_interpreter()  # Must be the first call into the native module.

from . import blocking, testing
from ._actors.refusals import ActorError, JobCancelled, JobFailed, StepFailed
from ._quark import Envelope, HashRanges, HashRing, Request, __version__, hash
from ._runtime.around import Run
from ._runtime.errors import *
from ._runtime.requests import current_request, operation_id
from ._runtime.types import Explanation, Health, MembershipEvent, OwnershipChange, Reminder, SiloInfo, SiloStatus, Tls

# Written out for type checkers, which do not run the module.
__all__ = [
    "ActivationFailedError",
    "Actor",
    "ActorError",
    "AddressInUseError",
    "BlockingJobHandle",
    "CallCancelledError",
    "Client",
    "ConflictError",
    "ConnectionLostError",
    "ContextFilter",
    "CurrentJob",
    "CurrentStep",
    "Enqueued",
    "Entries",
    "Envelope",
    "Explanation",
    "HandlerCode",
    "HandlerFailedError",
    "HashRanges",
    "HashRing",
    "Health",
    "IdInUseError",
    "IncompatibleError",
    "InternalError",
    "InvalidArgumentError",
    "IsolatedError",
    "JobCancelled",
    "JobFailed",
    "JobHandle",
    "JobInfo",
    "Jobs",
    "Limit",
    "Log",
    "LogGapError",
    "Map",
    "Membership",
    "MembershipEvent",
    "MembershipUnavailableError",
    "NoHandlerError",
    "NoSiloError",
    "NotOwnerError",
    "NotRunningError",
    "OverloadedError",
    "OwnershipChange",
    "PayloadTooLargeError",
    "PreparedStart",
    "ProtocolError",
    "QuarkError",
    "QuarkTimeoutError",
    "RESULT",
    "Race",
    "ReentrantError",
    "Reminder",
    "Request",
    "Retry",
    "RetryLater",
    "Run",
    "Silo",
    "SiloInfo",
    "SiloStatus",
    "States",
    "Step",
    "StepFailed",
    "StepInfo",
    "StorageUnavailableError",
    "Task",
    "Tls",
    "Transport",
    "UnauthenticatedError",
    "UnreachableError",
    "Wait",
    "Winner",
    "__version__",
    "astart_many",
    "blocking",
    "call",
    "configure",
    "cron",
    "current_job",
    "current_request",
    "current_step",
    "enqueue",
    "external_task",
    "find_job",
    "hash",
    "in_job",
    "is_replaying",
    "skip_replayed",
    "interleaved",
    "job",
    "last_job",
    "now",
    "operation_id",
    "race",
    "ref",
    "sleep",
    "start",
    "start_many",
    "step",
    "task",
    "testing",
    "until",
]

if TYPE_CHECKING:
    from ._actors.base import Actor, Enqueued, call
    from ._actors.collections import Log, Map
    from ._actors.following import Entries, States
    from ._actors.interleaving import interleaved, job
    from ._workflows.jobs import JobHandle, JobInfo, Jobs, StepInfo, last_job, start
    from ._actors.messages import enqueue
    from ._silo.references import ref
    from ._actors.retries import Retry, RetryLater
    from ._workflows.races import Race, Winner, race
    from ._workflows.recorded_time import now
    from ._workflows.step_levels import CurrentStep, current_step, in_job, is_replaying, skip_replayed
    from ._workflows.step_options import RESULT, Limit
    from ._workflows.steps import Step, Wait, sleep, step, until
    from ._actors.times import cron
    from ._configure import configure
    from ._silo.asyncio_api import Client, Membership, Silo, Transport
    from ._tasks.context import ContextFilter
    from ._tasks.current import CurrentJob, current_job
    from ._tasks.external import external_task
    from ._tasks.handles import BlockingJobHandle, find_job
    from ._tasks.many import astart_many, start_many
    from ._tasks.prepared import PreparedStart
    from ._tasks.task import Task, task
else:
    # Imported on first use, because blocking programs do not need asyncio, which takes a third of an idle silo's
    # memory, and programs without actors do not need msgspec.
    _LATER = {
        **dict.fromkeys(("Client", "Membership", "Silo", "Transport"), "_silo.asyncio_api"),
        **dict.fromkeys(("Actor", "Enqueued", "call"), "_actors.base"),
        **dict.fromkeys(("interleaved", "job"), "_actors.interleaving"),
        **dict.fromkeys(("Log", "Map"), "_actors.collections"),
        **dict.fromkeys(("Entries", "States"), "_actors.following"),
        **dict.fromkeys(("Retry", "RetryLater"), "_actors.retries"),
        **dict.fromkeys(("CurrentStep", "current_step", "in_job", "is_replaying", "skip_replayed"), "_workflows.step_levels"),
        "now": "_workflows.recorded_time",
        **dict.fromkeys(("Race", "Winner", "race"), "_workflows.races"),
        **dict.fromkeys(("Step", "Wait", "sleep", "step", "until"), "_workflows.steps"),
        **dict.fromkeys(("RESULT", "Limit"), "_workflows.step_options"),
        **dict.fromkeys(("JobHandle", "JobInfo", "Jobs", "StepInfo", "last_job", "start"), "_workflows.jobs"),
        "configure": "_configure",
        "cron": "_actors.times",
        "enqueue": "_actors.messages",
        "ref": "_silo.references",
        **dict.fromkeys(("Task", "task"), "_tasks.task"),
        **dict.fromkeys(("CurrentJob", "current_job"), "_tasks.current"),
        "ContextFilter": "_tasks.context",
        "external_task": "_tasks.external",
        **dict.fromkeys(("BlockingJobHandle", "find_job"), "_tasks.handles"),
        "PreparedStart": "_tasks.prepared",
        **dict.fromkeys(("astart_many", "start_many"), "_tasks.many"),
    }

    def __getattr__(name: str) -> Any:
        if name not in _LATER:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from importlib import import_module

        found = globals()[name] = getattr(import_module(f".{_LATER[name]}", __name__), name)
        if getattr(found, "__module__", "").startswith("quark._"):
            found.__module__ = __name__
        return found

    def __dir__() -> List[str]:
        return sorted(__all__)


# Show public classes and functions as members of `quark`, not of the private modules that define them.
for _name in __all__:
    if getattr(globals().get(_name), "__module__", "").startswith("quark._"):
        globals()[_name].__module__ = __name__
