"""The jobs that wait in a store, and its problems, while no silo runs, so that none can report them."""

from typing import Any, Optional

from .. import _quark
from .._runtime.errors import QuarkError
from .._silo import local_cluster
from . import output, stores
from .options import Options, UsageError

_OPEN = ("queued", "running", "waiting")


def adopt_local_store(options: Options) -> bool:
    """Makes `options` name the SQLite file of the settings or of this folder, and a cluster without silos. Returns
    whether there is such a file.
    """
    if options.storage is None and stores.file_of_folder() is not None:
        options.take_folder()
    options.storage = local_cluster.file_url(options.storage or stores.file_of_folder())
    options.membership = "memory://nobody"
    return options.storage is not None


def problems(options: Options) -> list[dict[str, Any]]:
    """Returns them as a report on a cluster has them."""
    options.storage = storage(options)
    if options.storage is None:
        return []
    try:
        store = stores.opened(options)
        totals = _quark.Catalog(store).totals()
        stores.warn_of_intake(store)
    except (QuarkError, UsageError) as error:
        output.warn(f"the jobs in the store cannot be counted: {error}")
        return []
    waiting = {name: sum(counts.get(status, 0) for status in _OPEN) for name, counts in totals.items()}
    found = [("noworker", _text(name, count)) for name, count in waiting.items() if count]
    for name, counts in totals.items():
        if count := counts.get("problem"):
            jobs = f"1 job of {name} is a problem" if count == 1 else f"{count} jobs of {name} are problems"
            found.append(("failed", f"{jobs}; see `quark jobs list {name} --status problem`"))
    return [{"silo": None, "actor": None, "is_unhealthy": False, "kind": kind, "text": text} for kind, text in found]


def storage(options: Options) -> Optional[str]:
    """A database that is the membership is usually the store too."""
    is_database = options.membership is not None and not options.membership.startswith(("gossip:", "memory:"))
    runs = local_cluster.runs()
    of_folder = runs[0].storage if runs and options.membership == local_cluster.membership(runs) else None
    return options.storage or (options.membership if is_database else of_folder or None)


def _text(name: str, count: int) -> str:
    """Has the words of the silos, which report the same while another type runs."""
    jobs = f"1 job of {name} waits" if count == 1 else f"{count} jobs of {name} wait"
    return f"{jobs}, because no silo runs this type or task"
