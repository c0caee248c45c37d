"""Options of silos and clients from environment variables."""

import os
from typing import Any, Dict, Iterable

from .. import _quark
from .._runtime import configuration
from .._runtime.errors import InvalidArgumentError
from .._runtime.types import Tls
from . import local_cluster

#: The settings of ``quark run`` in this process, as far as they are no variables.
defaults: Dict[str, str] = {}
#: For each variable that `provide` has changed, where its value comes from.
origins: Dict[str, str] = {}


def provide(name: str, value: str, origin: str) -> None:
    """Sets the variable of a setting, for a command that then reads it."""
    variable = f"QUARK_{name.upper()}"
    if (before := _quark.variable(variable)) != value:
        origins[name] = origin if before is None else f"{origin}, in place of {origins.get(name, variable)}"
        os.environ[variable] = value


def silo_options(given: Dict[str, Any], names: Iterable[str]) -> Dict[str, Any]:
    """Returns the constructor arguments for ``Silo.from_env``."""
    found = _options(given, names)
    if "membership" not in found and is_server(found.get("storage")):
        found["membership"] = found["storage"]
    if "membership" not in found:
        raise InvalidArgumentError("membership is missing, and QUARK_MEMBERSHIP is not set")
    if not found.get("actors") and not found.get("tasks") and "storage" not in given:
        found.pop("storage", None)  # QUARK_STORAGE may be set for other programs on this machine.
    return found


def client_options(given: Dict[str, Any], names: Iterable[str]) -> Dict[str, Any]:
    """Returns the constructor arguments for ``Client.from_env``."""
    found = _options(given, names)
    # QUARK_HTTP is meant for a silo on the same machine.
    found = {name: value for name, value in found.items() if name in given or name != "http"}
    if "membership" not in found and not local_cluster.runs() and is_server(url := configuration.value("storage")):
        found["membership"] = url
    if "membership" not in found:
        raise InvalidArgumentError(f"membership is missing, and QUARK_MEMBERSHIP is not set{_local_run()}")
    return found


def is_server(storage: object) -> bool:
    """Returns whether this is the URL of a store that can also be the membership."""
    return isinstance(storage, str) and not storage.startswith(("sqlite:", "memory:"))


def _local_run() -> str:
    """Returns how to reach a ``quark run`` in this folder, if there is one. A library must not pick a cluster by itself."""
    for run in local_cluster.runs():
        cluster = "" if run.cluster == "quark" else f" QUARK_CLUSTER='{run.cluster}'"
        return f"; QUARK_MEMBERSHIP='{local_cluster.membership([run])}'{cluster} finds the `quark run` in this folder"
    return ""


def _options(given: Dict[str, Any], names: Iterable[str]) -> Dict[str, Any]:
    """Reads the options in ``names`` from the environment, and merges in ``given``, which takes precedence."""
    found: Dict[str, Any] = {**defaults, **_quark.environment()}
    found.update({name: value for name in ("storage", "cluster") if (value := configuration.value(name))})
    files = [found.pop(f"tls_{name}", None) for name in ("authority", "certificate", "key")]
    if "tls" not in given and any(files):
        if files[0] is None:
            raise InvalidArgumentError("QUARK_TLS_AUTHORITY is missing")
        found["tls"] = Tls(*files)
    return {**{name: value for name, value in found.items() if name in names}, **given}
