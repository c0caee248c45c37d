"""JSON output of ``quark ring``."""

import json
from typing import TYPE_CHECKING, Any, Dict, List, Mapping

from .._quark import hash as place_of
from .._runtime.types import SiloInfo
from .ring_changes import Ring, Rings

if TYPE_CHECKING:
    from .ring import RingQuery


def show(query: "RingQuery", rings: Rings) -> None:
    """Prints the data."""
    shown = [rings.of_type(query.only_type)] if query.only_type else rings.all()
    said = {
        "cluster": query.cluster,
        "view_version": query.view_version,
        "silos": [_silo(silo, query.cluster is not None) for silo in query.silos],
        "joining": _weighted(query.changes.joining),
        "leaving": list(query.changes.leaving),
        "weights": _weighted(query.changes.weights),
        "rings": [_ring(ring, query.changes.exist) for ring in shown],
        "keys": [_key(query, rings, actor_type, actor_id) for actor_type, actor_id in query.keys],
    }
    print(json.dumps(said, indent=2))


def _weighted(silos: Mapping[str, int]) -> List[Dict[str, Any]]:
    return [{"id": silo_id, "virtual_nodes": number} for silo_id, number in silos.items()]


def _silo(silo: SiloInfo, there: bool) -> Dict[str, Any]:
    said: Dict[str, Any] = {"id": silo.silo_id, "virtual_nodes": silo.virtual_nodes}
    if there:
        said.update(
            endpoint=silo.endpoint,
            status=silo.status.name.lower(),
            draining=silo.draining,
            incarnation=silo.incarnation,
            zone=silo.zone,
            actor_types=silo.actor_types,
            labels=dict(silo.labels),
            protocol_version=silo.protocol_version,
        )
    return said


def _ring(ring: Ring, changes: bool) -> Dict[str, Any]:
    said: Dict[str, Any] = {"types": ring.types, "shares": ring.now.shares()}
    if changes:
        moved: List[Dict[str, Any]] = [
            {"from": giver, "to": taker, "share": part}
            for (giver, taker), part in ring.now.moves(ring.after).items()
        ]
        said.update(after=ring.after.shares(), moves=moved, moved=sum(move["share"] for move in moved))
    return said


def _key(query: "RingQuery", rings: Rings, actor_type: str, actor_id: str) -> Dict[str, Any]:
    ring, key = rings.of_type(actor_type), f"{actor_type}:{actor_id}"
    said: Dict[str, Any] = {"type": actor_type, "id": actor_id, "hash": place_of(key), "owner": ring.now.owner(key)}
    said["next_owners"] = ring.now.next_owners(key)
    if query.changes.exist:
        said["after"] = ring.after.owner(key)
    return said
