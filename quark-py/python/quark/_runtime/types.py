"""Value types of the public API."""

import enum
import os
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any, Callable, Dict, Iterable, List, Literal, Mapping, NamedTuple, Optional, Protocol
from typing import Tuple, Union, cast
from uuid import UUID

from .._quark import HashRanges

if TYPE_CHECKING:
    from typing_extensions import Buffer

#: An object with the buffer protocol: ``bytes``, ``bytearray``, ``memoryview``, ``array``, ``mmap``, a NumPy array.
Payload = Union[bytes, bytearray, memoryview, "Buffer"]
#: Strings beside the payload of a request, at most 8 KiB. Keys consist of ``a-z 0-9 . _ -``.
Metadata = Union[Mapping[str, str], Iterable[Tuple[str, str]]]
#: A length of time.
Seconds = Union[float, timedelta]
#: The id of an actor. An ``int`` or a ``UUID`` stands for its text.
ActorId = Union[str, int, UUID]


class ArrowArray(Protocol):
    """An Arrow column in one chunk."""

    def __arrow_c_array__(self, requested_schema: Optional[object] = None, /) -> Tuple[object, object]: ...


class ArrowStream(Protocol):
    """An Arrow column in several chunks."""

    def __arrow_c_stream__(self, requested_schema: Optional[object] = None, /) -> object: ...


#: Many strings: an iterable, an Arrow column (utf8, large_utf8 or string_view), or a NumPy array.
Strings = Union[Iterable[str], ArrowArray, ArrowStream]
#: An element of ``call_many``: actor type, actor id, method, and optionally the payload.
Call = Union[Tuple[str, str, str], Tuple[str, str, str, Payload]]


#: Returns the password for Redis, or the user (None for the default one) and the password.
Credentials = Callable[[], Union[str, Tuple[Optional[str], str]]]


@dataclass(frozen=True)
class Tls:
    """Certificates of a silo or client, as paths of PEM files.

    Changed files are loaded when a link is made, at most once a second. Existing links are kept.
    """

    #: Certificates of the trusted authorities.
    authority: Union[str, "os.PathLike[str]"]
    #: The certificate, followed by intermediate ones, if any. A silo's certificate identifies the silo with the URI
    #: ``quark://<cluster>/silo/<id>``. None for a client of a cluster with ``anonymous_clients``.
    certificate: Union[str, "os.PathLike[str]", None] = None
    #: The private key of the certificate.
    key: Union[str, "os.PathLike[str]", None] = None


class SiloStatus(enum.IntEnum):
    """The state of a silo in its lifecycle."""

    JOINING = 0
    ACTIVE = 1
    SHUTTING_DOWN = 2
    DEAD = 3


class Reminder(NamedTuple):
    """The reminder that has called a method of an actor; see :attr:`quark.Request.reminder`."""

    name: str
    #: The time at which it was due, in UTC.
    due: datetime
    #: The number of later occurrences that were missed. They get no calls of their own.
    missed: int


def _reminder(name: str, due: float, missed: int) -> Reminder:
    return Reminder(name, datetime.fromtimestamp(due, timezone.utc), missed)


@dataclass(frozen=True)
class SiloInfo:
    """Description of a silo in a view."""

    silo_id: str
    #: The ``host:port`` of its transport, with IPv6 hosts in brackets.
    endpoint: str
    status: SiloStatus = SiloStatus.ACTIVE
    #: Distinguishes restarts with the same id; higher is later.
    incarnation: int = 0
    #: Points on the ring, the silo's weight.
    virtual_nodes: int = 150
    #: The actor types it serves; None for all.
    actor_types: Optional[Tuple[str, ...]] = None
    zone: Optional[str] = None
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)
    #: The protocol version; None for a silo of the original Quark.
    protocol_version: Optional[int] = None
    #: True if the silo keeps what it owns and takes nothing new.
    draining: bool = False
    #: The types that it runs as actors.
    actors: Tuple[str, ...] = ()


def _silo_info(
    silo_id: str,
    endpoint: str,
    status: int,
    incarnation: int,
    virtual_nodes: int,
    actor_types: Optional[List[str]],
    zone: Optional[str],
    labels: Dict[str, str],
    protocol_version: Optional[int],
    draining: bool,
    actors: List[str],
) -> SiloInfo:
    types = None if actor_types is None else tuple(actor_types)
    return SiloInfo(
        silo_id,
        endpoint,
        SiloStatus(status),
        incarnation,
        virtual_nodes,
        types,
        zone,
        labels,
        protocol_version,
        draining,
        tuple(actors),
    )


@dataclass(frozen=True)
class Health:
    """The health of a silo or client. True if healthy."""

    #: ``isolated``: evicted, or cut off from Redis and half of the silos. The silo owns nothing until that ends.
    status: Literal["healthy", "degraded", "isolated"]
    #: The affected part if degraded: ``membership store``, ``gossip``, ``silos`` if some do not answer, ``min_silos``
    #: if too few have joined, or ``actors`` if some take too long.
    part: Optional[str] = None
    #: A description of the problem if degraded; otherwise None.
    reason: Optional[str] = None
    #: The time at which this status began, in UTC; None if healthy.
    since: Optional[datetime] = None

    def __bool__(self) -> bool:
        return self.status == "healthy"


def _health(status: str, part: Optional[str], reason: Optional[str], since: Optional[float]) -> Health:
    began = None if since is None else datetime.fromtimestamp(since, timezone.utc)
    return Health(cast(Any, status), part, reason, began)


@dataclass(frozen=True)
class MembershipEvent:
    """A silo joined or left the view, or changed. One that has left is ``SHUTTING_DOWN`` if it had announced that, and else ``DEAD``."""

    kind: Literal["joined", "left", "updated"]
    silo: SiloInfo


@dataclass(frozen=True)
class OwnershipChange:
    """The ranges of the ring that a silo gained and lost.

    Release what was lost before taking what was gained: positions that were lost and regained, perhaps after
    another silo had owned them, are in both.
    """

    #: The version of the view after the change.
    view_version: int
    #: Positions that were owned at the previous change and have been lost since, even if only briefly.
    lost: HashRanges
    #: Positions that are owned now, but have not been owned continuously since the previous change.
    gained: HashRanges
    #: All positions owned now.
    owned: HashRanges


@dataclass(frozen=True)
class Explanation:
    """The owner of an actor according to one view, and the silos that would take over."""

    actor_type: str
    actor_id: str
    #: The actor's position on the ring.
    position: int
    #: The version of the view on which this is based.
    view_version: int
    #: The silo that owns the actor; None if no silo serves its type.
    owner: Optional[SiloInfo]
    #: The silos that would take over, in order, if the actor's owners left one after another; at most three.
    next_owners: Tuple[SiloInfo, ...]
    #: The number of silos that serve the type.
    serving: int
    #: True if the queried silo is the owner and serves the actor.
    is_owned_here: bool
    #: True if calls from the queried silo or client go to the owner, because the type is placed only by the ring.
    is_placed_by_ring: bool


def _after_leaving(silo: SiloInfo) -> SiloInfo:
    return silo if silo.status is SiloStatus.SHUTTING_DOWN else replace(silo, status=SiloStatus.DEAD)


def events_between(before: Iterable[SiloInfo], after: Iterable[SiloInfo]) -> List[MembershipEvent]:
    """Returns the changes from one view to another."""
    old = {silo.silo_id: silo for silo in before}
    new = {silo.silo_id: silo for silo in after}
    events = [MembershipEvent("left", _after_leaving(silo)) for silo_id, silo in old.items() if silo_id not in new]
    for silo_id, silo in new.items():
        if silo_id not in old:
            events.append(MembershipEvent("joined", silo))
        elif silo != old[silo_id]:
            events.append(MembershipEvent("updated", silo))
    return events
