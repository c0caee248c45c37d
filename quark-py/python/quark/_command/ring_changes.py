"""Previews in ``quark ring``: parses and checks hypothetical changes, and computes the rings before and after them."""

from typing import Callable, Dict, List, Mapping, NamedTuple, Optional, Sequence, Set, Tuple

from .._quark import HashRing
from .._runtime.types import SiloInfo, SiloStatus
from .options import Options

#: The default number of virtual nodes for silos named on the command line.
VIRTUAL_NODES = 150


class Changes(NamedTuple):
    """Hypothetical changes, which happen together."""

    #: Joining silos, which serve every type, with their virtual nodes.
    joining: Mapping[str, int] = {}
    leaving: Sequence[str] = ()
    #: Silos with a new number of virtual nodes.
    weights: Mapping[str, int] = {}

    @property
    def exist(self) -> bool:
        """True if there are any changes."""
        return bool(self.joining or self.leaving or self.weights)

    def apply_to(self, ring: HashRing) -> HashRing:
        """Applies the changes to a ring and returns it. Departures and weights of silos not on the ring are ignored."""
        for silo_id in self.leaving:
            ring.remove(silo_id)
        for silo_id, number in self.weights.items():
            ring.set_virtual_nodes(silo_id, number)
        for silo_id, number in self.joining.items():
            ring.add(silo_id, number)
        return ring


def parse_silos(options: Options) -> Tuple[List[Tuple[str, int]], Changes]:
    """Returns the silos given by ``--silos`` and ``--silo``, with their virtual nodes, and the changes to preview."""
    planned = HashRing()
    offline = [_weighted(options, planned, text) for texts in options.silos for text in texts]
    joining = [_weighted(options, planned, text) for text in options.joining]
    changed = HashRing()
    weights = [_weighted(options, changed, text, is_new=False) for text in options.weights]
    for silo_id in options.leaving:
        _weighted(options, changed, f"{silo_id}=1")
    return offline, Changes(dict(joining), options.leaving, dict(weights))


def check_changes(options: Options, changes: Changes, silos: Sequence[SiloInfo]) -> None:
    """Checks that joining silos are new, and that silos that leave or change their weight exist."""
    there = {silo.silo_id for silo in silos}
    for option, named, is_there in (
        ("--joining", changes.joining, False),
        ("--leaving", changes.leaving, True),
        ("--weight", changes.weights, True),
    ):
        for silo_id in named:
            if (silo_id in there) != is_there:
                raise options.refused(f"{option} {silo_id}: it is {'not in' if is_there else 'in already'}")


def _weighted(options: Options, ring: HashRing, text: str, is_new: bool = True) -> Tuple[str, int]:
    """Parses a silo with its number of virtual nodes, which is optional if ``is_new``. Adds it to ``ring`` to
    detect invalid and duplicate silos.
    """
    silo_id, equals, number = text.rpartition("=")
    if not equals or not (number.isascii() and number.isdigit()):
        if not is_new:
            raise options.refused(f"--weight {text}: must be ID=VIRTUAL_NODES, as in silo-1=300")
        silo_id, number = text, str(VIRTUAL_NODES)
    if not ring.add(silo_id, int(number)):
        raise options.refused(f"silo {silo_id} is named twice")
    return silo_id, int(number)


class Ring(NamedTuple):
    """A ring shared by one or more actor types."""

    #: The declared types with this ring; None for all types that no silo declares.
    types: Optional[Tuple[str, ...]]
    now: HashRing
    #: The ring after the changes.
    after: HashRing

    def moved(self) -> Tuple[Dict[str, float], Dict[str, float], float]:
        """Returns the share of all keys that each silo loses, the share that each gains, and the total that moves."""
        gives: Dict[str, float] = {}
        gets: Dict[str, float] = {}
        moves = self.now.moves(self.after)
        for (giver, taker), part in moves.items():
            if giver is not None:
                gives[giver] = gives.get(giver, 0) + part
            if taker is not None:
                gets[taker] = gets.get(taker, 0) + part
        return gives, gets, sum(moves.values())

    def ids(self) -> List[str]:
        """Returns the silos before and after the changes, in bytewise order."""
        ids: Set[str] = {*self.now.silos, *self.after.silos}
        return sorted(ids, key=str.encode)


class Rings:
    """All rings, before and after the changes.

    ``in_view`` returns a copy of an actor type's ring from a live view, which reflects draining. Without it, the
    rings are built from ``silos``.
    """

    def __init__(
        self, silos: Sequence[SiloInfo], changes: Changes, in_view: Optional[Callable[[str], HashRing]] = None
    ) -> None:
        active = [silo for silo in silos if silo.status == SiloStatus.ACTIVE]
        self._changes = changes
        self._in_view = in_view or (lambda actor_type: _ring_of(active))
        self._made: List[Tuple[HashRing, HashRing]] = []
        self.declared = sorted({name for silo in active for name in silo.actor_types or ()})

    def of_type(self, actor_type: str) -> Ring:
        """Returns the ring of an actor type."""
        return Ring((actor_type,), *self._now_and_after(actor_type))

    def all(self) -> List[Ring]:
        """Returns the distinct rings with their types."""
        rings: List[Ring] = []
        for name in self.declared:
            now, after = self._now_and_after(name)
            alike = next((place for place, ring in enumerate(rings) if ring.now is now), None)
            if alike is None:
                rings.append(Ring((name,), now, after))
            else:
                rings[alike] = Ring((*(rings[alike].types or ()), name), now, after)
        # No type has the name "", so its ring is that of all undeclared types.
        now, after = self._now_and_after("")
        if len(now) or not rings:
            rings.append(Ring(None, now, after))
        return rings

    def name(self, ring: Ring) -> str:
        """Returns a title for a ring."""
        if ring.types is not None:
            return "ring of " + ", ".join(ring.types)
        return "ring of all other types" if self.declared else "ring of all types"

    def is_of(self, ring: Ring, actor_type: str) -> bool:
        """Returns whether an actor type uses this ring."""
        return actor_type not in self.declared if ring.types is None else actor_type in ring.types

    def _now_and_after(self, actor_type: str) -> Tuple[HashRing, HashRing]:
        """Returns a ring before and after the changes. Equal rings share one object, so that each is computed once.
        """
        now = self._in_view(actor_type)
        for made in self._made:
            if made[0] == now:
                return made
        after = self._changes.apply_to(self._in_view(actor_type)) if self._changes.exist else now
        self._made.append((now, after))
        return self._made[-1]


def _ring_of(silos: Sequence[SiloInfo]) -> HashRing:
    ring = HashRing()
    for silo in silos:
        ring.add(silo.silo_id, silo.virtual_nodes)
    return ring
