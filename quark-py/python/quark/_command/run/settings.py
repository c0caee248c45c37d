"""Gives a worker its store, its membership and its cluster, after its import and the start of its lifespans.

Defaults are no variables during the import, so a program may then name its own settings, as ``load_dotenv`` does.
"""

import contextlib
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from ... import _quark
from ..._runtime import configuration
from ..._runtime.configuration import CHOSEN, Choice, Source
from ..._runtime.errors import QuarkError
from ..._silo import environment, local_cluster
from .. import output
from ..options import UsageError
from .logs import log

_DEFAULT = "the default"


class Launch(NamedTuple):
    """What the command knows before the import."""

    #: The gossip ports of its silos in the cluster of this folder; empty if it has announced none there.
    ports: list[int]
    #: The id in any other cluster, without the worker's number. Empty if the id was given.
    other_id: str
    #: The position of this worker among those of the command.
    position: int = 0
    #: Those of `CHOSEN` that the command was given.
    options: Sequence[str] = ()


def of_lifespan(options: Mapping[str, Any]) -> Source:
    """Returns what the options of a program's silo name."""
    return Source("a lifespan", **{name: options[name] for name in CHOSEN if isinstance(options.get(name), str)})


class Settings:
    """Created before the import. `warns` is false for all workers of a command but one."""

    def __init__(self, launch: Launch, warns: bool) -> None:
        self._launch, self._warns = launch, warns
        configuration.begin_worker(launch.options)
        self._folder = local_cluster.FOLDER.absolute()  # The program may leave it.
        self._first_id = _quark.variable("QUARK_SILO_ID")
        self._storage: object = None
        self._needs_store = True

    def resolve(self, options: dict[str, Any], stack: contextlib.AsyncExitStack) -> dict[str, Any]:
        """Returns the program's `options` with the chosen settings. Other programs find them until `stack` ends."""
        choice, others = self._choose(options), {}
        if choice.membership is None:
            membership = self._join_folder(choice.storage, choice.cluster, stack)
            choice = choice._replace(membership=membership, sources={**choice.sources, "membership": _DEFAULT})
        elif self._launch.ports:
            elsewhere = local_cluster.Run(choice.cluster, [], local_cluster.file_url(choice.storage))
            local_cluster.amend(self._folder, self._launch.ports, elsewhere)
            others = self._other_id()
        configuration.keep_for_worker(choice)
        self._choice = choice
        values = {name: value for name, value in zip(CHOSEN, choice[:3]) if value is not None}
        # For the programs that tasks start. The code may keep its password out of the environment on purpose.
        shared = {name for name in values if choice.sources[name].startswith((_DEFAULT, "Django", "--"))}
        environment.provide({name: local_cluster.file_url(values[name]) or values[name] for name in shared} | others)
        self._needs_store = bool(options["actors"] or options["tasks"])
        return {**others, **options, **values, "storage": self._storage if self._needs_store else None}

    def _choose(self, options: Mapping[str, Any]) -> Choice:
        default = Source(_DEFAULT, local_cluster.DEFAULT_STORAGE) if self._launch.ports else None
        choice = configuration.choose(others=[of_lifespan(options)], default=default)
        self._storage = choice.storage
        if not isinstance(options.get("storage", ""), str) and "storage" not in self._launch.options:
            self._storage, sources = options["storage"], {**choice.sources, "storage": "a lifespan"}
            membership = None if sources.get("membership") == "the store" else choice.membership
            return choice._replace(storage=None, membership=membership, sources=sources)
        if choice.storage is not None:
            _quark.storage_text(choice.storage)  # Refuses a wrong URL before anything follows from it.
        return choice

    def _join_folder(self, storage: object, cluster: str, stack: contextlib.AsyncExitStack) -> str:
        """Returns the membership of the silos in this folder, and of those elsewhere that have the same file."""
        if not self._launch.ports:
            problem = "this folder cannot be written, so the silo cannot form a cluster there"
            raise UsageError(
                f"{problem}; set QUARK_STORAGE to the URL of a database, or give --membership", "quark run"
            )
        own = local_cluster.Run(cluster, self._launch.ports, local_cluster.file_url(storage))
        local_cluster.amend(self._folder, self._launch.ports, own)
        others = local_cluster.runs(self._folder)
        if self._warns and any(run.cluster == cluster and run.ports != own.ports for run in others):
            log.warning(
                "another `quark run` in this folder shares the work, with the code that it was started with; "
                "stop it if you have edited the program since"
            )
        if own.storage is not None:
            others += stack.enter_context(
                local_cluster.beside_file(own._replace(ports=[own.ports[self._launch.position]]))
            )
        members = [own, *(run for run in others if run.cluster == cluster)]
        return local_cluster.membership(members, own.ports[self._launch.position])

    def _other_id(self) -> dict[str, Any]:
        """The id within a folder is not unique among machines."""
        if not self._launch.other_id or _quark.variable("QUARK_SILO_ID") != self._first_id:
            return {}
        number = f"-{self._launch.position + 1}" if len(self._launch.ports) > 1 else ""
        return {"silo_id": self._launch.other_id + number}

    def tell(self) -> None:
        """Logs what was chosen and why, and warns of work that the silo does not see."""
        choice = self._choice
        of_store, of_cluster, of_members = (choice.sources.get(name, _DEFAULT) for name in CHOSEN)
        members = "the silos on this machine" if of_members == _DEFAULT else _described(choice.membership)
        if of_members == "the store":
            members, of_members = of_members, _DEFAULT
        if not self._needs_store:
            log.info("membership: %s (%s); cluster: %s (%s)", members, of_members, choice.cluster, of_cluster)
            return
        text = "store: %s (%s); membership: %s (%s); cluster: %s (%s)"
        log.info(text, _described(self._storage), of_store, members, of_members, choice.cluster, of_cluster)
        if not self._warns:
            return
        default = local_cluster.DEFAULT_STORAGE
        if self._storage is None:
            output.warn("states are lost when the last silo stops, or one crashes (hint: --storage URL keeps them)")
        elif not _quark.is_same_store(choice.storage or "", default) and _holds_work(choice.cluster):
            text = "%s holds states or open jobs, which this silo does not see; %s"
            way_out = "move them with `quark state export` and `import`, or delete the file"
            log.warning(text, default.removeprefix("sqlite:"), way_out)


def _holds_work(cluster: str) -> bool:
    """Returns whether the default store has states, reminders or open jobs."""
    from ...admin import Admin

    url = local_cluster.DEFAULT_STORAGE
    if local_cluster.is_missing(url):
        return False
    try:
        store = _quark.Store(url, cluster)
        has_states = any(record[0] != "quark.control" for record in store.list(None, None))  # Settings of workers.
        return bool(has_states or store.reminders(None, None)) or any(
            True for _ in Admin(url, cluster).jobs(status="open")
        )
    except QuarkError:  # Only a silo can update its format, or say what is wrong with it.
        return True


def _described(url: object) -> str:
    """Names a store or a membership without its secrets."""
    if not isinstance(url, str):
        return "none" if url is None else type(url).__name__
    try:
        return _quark.storage_text(local_cluster.file_url(url) or url)
    except QuarkError:  # It is gossip or a list of silos, or the silo is about to refuse it.
        return next((scheme for scheme in ("gossip", "static") if url.startswith(scheme)), "…")
