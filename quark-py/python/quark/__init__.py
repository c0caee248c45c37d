"""Location-transparent messaging to actors.

A program embeds a silo, and silos find each other. A call to an actor reaches the silo that owns it and returns
the reply. The silos may be written in different languages.

    async with quark.Silo("silo-1", membership="redis://localhost", handler=on_request) as silo:
        reply = await silo.call("Greeter", "ann", "greet", b"hello")

``quark.blocking`` has the same API for programs without an event loop. ``quark.testing`` has a cluster with simulated
faults for tests.
"""

from typing import TYPE_CHECKING, Any, List

_is_of_quark_cluster = True  # Checked by `_package_conflict`.

from . import _quark

_quark.check_interpreter()  # Must be the first call into the native module.

from . import _pickles, blocking, testing
from ._actors.refusals import ActorError
from ._quark import Envelope, HashRanges, HashRing, Request, __version__, hash
from ._runtime.clock import now
from ._runtime.errors import *
from ._runtime.requests import current_request, operation_id
from ._runtime.types import Explanation, Health, MembershipEvent, OwnershipChange, Reminder, SiloInfo, SiloStatus, Tls

# Written out for type checkers, which do not run the module.
__all__ = [
    "ActivationFailedError",
    "Actor",
    "ActorError",
    "AddressInUseError",
    "CallCancelledError",
    "Client",
    "ConflictError",
    "ConnectionLostError",
    "Enqueued",
    "Entries",
    "Envelope",
    "Explanation",
    "HandlerFailedError",
    "HashRanges",
    "HashRing",
    "Health",
    "IdInUseError",
    "IncompatibleError",
    "InternalError",
    "InvalidArgumentError",
    "IsolatedError",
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
    "ProtocolError",
    "QuarkError",
    "QuarkTimeoutError",
    "ReentrantError",
    "Reminder",
    "Request",
    "Silo",
    "SiloInfo",
    "SiloStatus",
    "States",
    "StorageUnavailableError",
    "Tls",
    "Transport",
    "UnauthenticatedError",
    "UnreachableError",
    "__version__",
    "blocking",
    "call",
    "current_request",
    "enqueue",
    "hash",
    "interleaved",
    "job",
    "now",
    "operation_id",
    "testing",
]

if TYPE_CHECKING:
    from ._actors.base import Actor, Enqueued, call
    from ._actors.collections import Log, Map
    from ._actors.following import Entries, States
    from ._actors.interleaving import interleaved, job
    from ._actors.messages import enqueue
    from ._silo.asyncio_api import Client, Membership, Silo, Transport
else:
    # Imported on first use, because blocking programs do not need asyncio, which takes a third of an idle silo's
    # memory, and programs without actors do not need msgspec.
    _LATER = {
        **dict.fromkeys(("Client", "Membership", "Silo", "Transport"), "_silo.asyncio_api"),
        **dict.fromkeys(("Actor", "Enqueued", "call"), "_actors.base"),
        **dict.fromkeys(("interleaved", "job"), "_actors.interleaving"),
        **dict.fromkeys(("Log", "Map"), "_actors.collections"),
        **dict.fromkeys(("Entries", "States"), "_actors.following"),
        "enqueue": "_actors.messages",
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
