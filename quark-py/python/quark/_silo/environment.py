"""The options that silos and clients take from their process: its settings, its variables and its folder."""

import os
from collections.abc import Iterable, Mapping
from typing import Any, Optional

from .. import _quark
from .._runtime import configuration
from .._runtime.configuration import Choice, Source
from .._runtime.errors import InvalidArgumentError
from .._runtime.types import Tls
from .._sql import stand_in

#: The source of the store that a process has if it names none.
FOLDER = "the worker of this folder"
_ARGUMENT = "an argument"


def provide(settings: Mapping[str, str]) -> None:
    """Sets the variables of settings, for a command or a program that then reads them."""
    os.environ.update({f"QUARK_{name.upper()}": value for name, value in settings.items()})


def of_variables(given: dict[str, Any], names: Iterable[str]) -> dict[str, Any]:
    """Returns the arguments for ``from_env``: the variables of the options in `names`, unless they are `given`."""
    found: dict[str, Any] = _quark.environment()
    files = [found.pop(f"tls_{name}", None) for name in ("authority", "certificate", "key")]
    if "tls" not in given and any(files):
        if files[0] is None:
            raise InvalidArgumentError("QUARK_TLS_AUTHORITY is missing")
        found["tls"] = Tls(*files)
    wanted = set(names) - set(configuration.CHOSEN)
    needs_store = given.get("actors") or given.get("tasks")
    if needs_store and _ends_at_process(given.get("membership")) and not stand_in.clusters():
        wanted.add("storage")  # Such a silo has none by default.
    return {**{name: value for name, value in found.items() if name in wanted}, **given}


def with_folder(choice: Choice, *arguments: Source) -> Choice:
    """Gives a choice that has no store that of this folder. It still has none if the worker there has a server."""
    if choice.storage is not None:
        return choice
    from . import local_cluster

    storage: Optional[str] = local_cluster.DEFAULT_STORAGE
    cluster = None
    if configuration.is_loading():  # A worker's own import cannot wait for its end.
        cluster = next((run.cluster for run in local_cluster.all_runs()), None)
    elif (worker := local_cluster.worker()) is not None:
        storage, cluster = worker.storage, worker.cluster
    return configuration.choose(*arguments, default=Source(FOLDER, storage, cluster))


def membership_of(choice: Choice) -> Optional[str]:
    """Returns the URL by which the workers of a store are found; None if it is no server, and none of them runs."""
    if choice.membership is not None:
        return choice.membership
    from . import local_cluster

    runs = local_cluster.runs_with(choice.storage)
    return local_cluster.membership(runs) if runs else None


def cluster_of_object(cluster: Optional[str]) -> Optional[str]:
    """Returns the cluster of a membership or a transport, if one is named."""
    return configuration.named_cluster() if cluster is None else cluster


def for_object(membership: Any, cluster: Any, storage: Any, *, is_silo: bool) -> Choice:
    """Chooses for a silo or a client. `membership` and `storage` are ``...`` if they are left out, and `cluster` None.

    An argument stays as it is, so that the native module can refuse a wrong one.
    """
    given = {"storage": storage, "cluster": ... if cluster is None else cluster, "membership": membership}
    own = Source(_ARGUMENT, **{name: one for name, one in given.items() if isinstance(one, str) and one.isprintable()})
    if membership is ...:
        choice = _with_membership(own, is_silo=is_silo, takes_store=storage is ...)
    elif stand_in.store_of(str(own.membership).removeprefix("memory://")) is not None:
        choice = Choice(None, configuration.DEFAULT_CLUSTER, None, {}, is_named=False)
    else:
        choice = configuration.choose(own)
        if stand_in.test_cluster() is not None or _ends_at_process(membership):
            choice = choice._replace(storage=None)
    storage, cluster, membership = (found if one is ... else one for one, found in zip(given.values(), choice))
    return choice._replace(storage=storage, named_cluster=cluster, membership=membership)


def _ends_at_process(membership: object) -> bool:
    """A silo with such a membership cannot see the other silos of a store, and would run their actors a second time."""
    return isinstance(membership, str) and (membership.startswith("memory:") or membership == "static://")


def _with_membership(own: Source, *, is_silo: bool, takes_store: bool) -> Choice:
    if (of_test := stand_in.store_of(test := stand_in.test_cluster())) is not None:
        return configuration.choose(own, Source("the test", *of_test, f"memory://{test}"))
    choice = configuration.choose(own) if is_silo else configuration.of_process(own)
    if choice.membership is not None:
        if choice.storage is not None and choice.sources["membership"] == "the store":
            _quark.storage_text(choice.storage)  # Refuses a wrong URL as that of the store.
        return choice
    choice = with_folder(choice, own)
    if (membership := membership_of(choice)) is not None:
        return choice._replace(membership=membership)
    if choice.storage is None or (choice.sources["storage"] == FOLDER and not (is_silo and takes_store)):
        raise InvalidArgumentError(
            "membership is missing, and QUARK_MEMBERSHIP is not set; no store is named either, and no `quark run` is "
            "found in this folder"
        )
    if choice.sources["storage"] == FOLDER:
        from . import local_cluster

        local_cluster.make_folder(local_cluster.FOLDER)
    return choice._replace(membership=_quark.lone_membership(choice.storage))
