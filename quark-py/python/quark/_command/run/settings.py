"""Chooses the store, the membership and the cluster of a worker, after its import and the start of its lifespans.

1. `configuration.resolve` decides. Without ``quark.configure``, the order is: a lifespan, a variable that the program
   has set, an option, a variable of the environment, a framework.
2. Defaults come last, so they are no variables yet during the import. A program may then name its own, as
   ``load_dotenv`` does.
3. The exception is a default store that holds states or open jobs. It stays in use, unless the program overwrites
   the variable, or names a store in code.
4. The default membership follows from the chosen store, because workers that share jobs must know of each other.
"""

import contextlib
import os
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Optional

from ... import _quark
from ..._fence import environ
from ..._runtime import configuration
from ..._runtime.configuration import CONFIGURE, Choice
from ..._runtime.errors import QuarkError
from ..._silo import environment, local_cluster, stores
from ..._silo.environment import is_server
from .. import output
from ..options import UsageError
from .logs import log

NAMES = ("storage", "membership", "cluster")
_DEFAULT, _FRAMEWORK = "the default", "Django's settings"


class Launch(NamedTuple):
    """What the command knows before the import."""

    #: Where the variables come from that were not in its environment.
    origins: dict[str, str]
    #: The gossip ports of its silos in the cluster of this folder; empty if it has announced none there.
    ports: list[int]
    #: The id in any other cluster, without the worker's number. Empty if the id was given.
    other_id: str
    #: The position of this worker among those of the command.
    position: int = 0
    #: Those of `NAMES` that the command was given.
    options: Sequence[str] = ()


class Settings:
    """Created before the import. `warns` is false for all workers of a command but one."""

    def __init__(self, launch: Launch, warns: bool) -> None:
        self._launch, self._warns = launch, warns
        configuration.begin_worker(launch.options)
        self._folder = local_cluster.FOLDER.absolute()  # The program may leave it.
        self._defaults = {"cluster": "quark"} if _variable("cluster") is None else {}
        if launch.ports:
            self._defaults["membership"] = self._local_membership(local_cluster.runs())
            self._defaults.update({"storage": local_cluster.DEFAULT_STORAGE} if _variable("storage") is None else {})
        self._keeps_file = "storage" in self._defaults and _holds_work(_variable("cluster") or "quark")
        if self._keeps_file:
            _export(self._defaults)
        environment.defaults.update(self._defaults)
        self._before = {name: _variable(name) for name in (*NAMES, "silo_id")}
        self._sought: set[str] = set()
        self._framework: dict[str, str] = {}
        self._choices: dict[str, Choice] = {}

    @contextlib.contextmanager
    def loading(self) -> Iterator[None]:
        """Surrounds the import and the start of the lifespans."""
        with environ.lookups(self._sought) if self._keeps_file else contextlib.nullcontext():
            yield

    def resolve(self, options: dict[str, Any], stack: contextlib.AsyncExitStack) -> dict[str, Any]:
        """Returns the program's `options` with the chosen settings. Other programs find them until `stack` ends."""
        environment.defaults.clear()
        self._framework = self._of_web_app() if options["tasks"] else {}
        storage = self._named("storage", options) or self._of_framework("storage")
        membership = self._named("membership", options)
        if storage is not None and storage.reason in (_FRAMEWORK, CONFIGURE):
            membership = membership or self._of_framework("membership")
        cluster = self._named("cluster", options) or self._of_framework("cluster") or Choice("quark", _DEFAULT)
        storage = storage or Choice(self._defaults.get("storage"), _DEFAULT)
        if isinstance(storage.value, str):
            _quark.storage_text(storage.value)  # Refuses a wrong URL before anything follows from it.
        if membership is None and is_server(storage.value) and (options["tasks"] or not self._launch.ports):
            membership = Choice(storage.value, "the default with such a store")
        chosen: dict[str, Any] = {}
        if membership is None:
            membership = Choice(self._join_folder(storage.value, cluster.value, stack), _DEFAULT)
        elif self._launch.ports:
            elsewhere = local_cluster.Run(cluster.value, [], local_cluster.file_url(storage.value))
            local_cluster.amend(self._folder, self._launch.ports, elsewhere)
            chosen = self._other_id()
        choices = self._choices = dict(zip(NAMES, (storage, membership, cluster)))
        for name in self._defaults:
            if self._keeps_file and _variable(name) == self._before[name]:
                del os.environ[f"QUARK_{name.upper()}"]
        # For the programs that tasks start. A lifespan may keep its password out of the environment on purpose.
        _export(
            {name: one.value for name, one in choices.items() if one.reason in (_DEFAULT, _FRAMEWORK) and one.value}
        )
        _export(chosen)
        environment.defaults.update({name: one.value for name, one in choices.items() if isinstance(one.value, str)})
        configuration.keep_for_worker(environment.defaults)
        return {**chosen, **options, **{name: one.value for name, one in choices.items() if one.value is not None}}

    def _of_web_app(self) -> dict[str, str]:
        """Returns the settings of a framework, as they are without the options of this command."""
        if stores.framework is None:
            return {}
        given = [name for name, origin in self._launch.origins.items() if origin.startswith("--")]
        hidden = {name: os.environ.pop(f"QUARK_{name.upper()}") for name in given if _variable(name) is not None}
        try:
            return stores.framework.variables()
        finally:
            _export(hidden)

    def _named(self, name: str, options: dict[str, Any]) -> Optional[Choice]:
        chosen = configuration.resolve(name, lambda: Choice(options[name], "a lifespan") if name in options else None)
        if chosen is None:
            return None
        if chosen.reason != f"QUARK_{name.upper()}":
            if options.get(name, chosen.value) != chosen.value and self._warns:
                log.warning("the %s that a lifespan yields is not used, because %s names one", name, chosen.reason)
            return chosen
        if chosen.value != self._before[name]:
            return Choice(chosen.value, f"{chosen.reason}, as the program has set it")
        return None if name in self._defaults else Choice(chosen.value, self._launch.origins.get(name, chosen.reason))

    def _of_framework(self, name: str) -> Optional[Choice]:
        return Choice(self._framework[name], _FRAMEWORK) if name in self._framework and not self._keeps_file else None

    def _local_membership(self, others: list[local_cluster.Run]) -> str:
        return local_cluster.membership(others, self._launch.ports[self._launch.position])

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
        if is_server(storage) and self._warns:
            output.warn(
                "without a membership, only silos in this folder share the work "
                "(hint: give --membership the store's URL)"
            )
        return self._local_membership([own, *(run for run in others if run.cluster == cluster)])

    def _other_id(self) -> dict[str, Any]:
        """The id within a folder is not unique among machines."""
        if not self._launch.other_id or _variable("silo_id") != self._before["silo_id"]:
            return {}
        number = f"-{self._launch.position + 1}" if len(self._launch.ports) > 1 else ""
        return {"silo_id": self._launch.other_id + number}

    def tell(self) -> None:
        """Logs what was chosen and why, and warns of work that the silo does not see."""
        storage, membership, cluster = self._choices.values()
        members = "the silos on this machine" if membership.reason == _DEFAULT else _described(membership.value)
        members = "the store" if membership.value == storage.value else members
        reason = (
            f"{storage.reason}, which holds states or open jobs"
            if self._keeps_file and storage.reason == _DEFAULT
            else storage.reason
        )
        text = "store: %s (%s); membership: %s (%s); cluster: %s (%s)"
        log.info(text, _described(storage.value), reason, members, membership.reason, cluster.value, cluster.reason)
        if self._warns:
            self._warn(storage, cluster.value, self._framework)

    def _warn(self, storage: Choice, cluster: str, framework: dict[str, str]) -> None:
        file, way_out = (
            local_cluster.DEFAULT_STORAGE.removeprefix("sqlite:"),
            "move them with `quark state export` and `import`, or delete the file",
        )
        if storage.value is None:
            output.warn("states are lost when the last silo stops, or one crashes (hint: --storage URL keeps them)")
        elif self._keeps_file and storage.reason == _DEFAULT:
            sought = [name for name in map("QUARK_{}".format, map(str.upper, self._defaults)) if name in self._sought]
            if sought or framework:
                text = (
                    "%s holds states or open jobs, so it stays in use, whatever the program has for %s; %s. "
                    "Tasks that are started in another store do not run here; --storage URL changes to that store now"
                )
                log.warning(text, file, " and ".join(sought) or "its store", way_out)
        elif self._keeps_file and storage.value == local_cluster.DEFAULT_STORAGE:
            text = (
                "%s holds states or open jobs, so this worker has set QUARK_STORAGE to it, and %s names it too. "
                "If your settings have another store, its tasks do not run here; %s"
            )
            log.warning(text, file, storage.reason, way_out)
        elif "storage" in self._defaults and not local_cluster.is_same(storage.value, local_cluster.DEFAULT_STORAGE):
            if self._keeps_file or _holds_work(cluster):
                log.warning("%s holds states or open jobs, which this silo does not see; %s", file, way_out)
        if "storage" in framework and not self._keeps_file:
            of_app = framework.get("cluster") or (
                "quark" if self._launch.origins.get("cluster") == "--cluster" else cluster
            )
            if not local_cluster.is_same(storage.value, framework["storage"]) or cluster != of_app:
                text = "the web app starts its tasks in %s, cluster %s (%s), which this silo does not see"
                log.warning(text, _described(framework["storage"]), of_app, _FRAMEWORK)


def _variable(name: str) -> Optional[str]:
    return _quark.variable(f"QUARK_{name.upper()}")


def _export(values: dict[str, str]) -> None:
    os.environ.update({f"QUARK_{name.upper()}": value for name, value in values.items()})


def _holds_work(cluster: str) -> bool:
    """Returns whether the default store has states, reminders or open jobs."""
    from ...admin import Admin

    url = local_cluster.DEFAULT_STORAGE
    if not os.path.exists(url.removeprefix("sqlite:")):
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
