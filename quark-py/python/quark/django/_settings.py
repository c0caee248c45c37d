"""The options of silos and clients, from the setting ``QUARK``. The default store is the database of the project."""

import inspect
import os
import re
from typing import Any, Dict, Mapping, Optional
from urllib.parse import quote, unquote, urlencode

from django import conf
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections

from .. import _configure
from .._runtime import configuration, spelling
from .._runtime.configuration import Choice, Settings, Source
from .._runtime.errors import InvalidArgumentError, NoSiloError
from .._silo import environment
from .._silo.base import ClientBase, SiloBase
from .._sql import joining
from . import _internals

#: The keys that are not passed to a silo or a client. Those of `Settings` reach them as the ones of ``quark.configure`` do.
_OF_PROJECT = {"database", "connections", *Settings._fields}
_NAMES = {*_OF_PROJECT, *inspect.signature(SiloBase).parameters} - {"actors", "tasks"}
_OF_COMMANDS = "silo_id membership listen advertise http allow_plaintext tls_authority tls_certificate tls_key".split()
#: Three such workers and their silos leave a third of PostgreSQL's 100 connections to the web servers.
_CONNECTIONS = 16
#: Among the parameters of a connection, those that only psycopg needs.
_OF_PSYCOPG = {"client_encoding", "context", "cursor_factory", "prepare_threshold"}

#: The values that were checked last, and their settings.
_last: Optional[tuple[list[Any], Settings]] = None


def database() -> str:
    """Returns the alias of the database in which Quark lives."""
    alias: str = _given().get("database", DEFAULT_DB_ALIAS)
    if alias not in connections:
        raise ImproperlyConfigured(f"QUARK['database']={alias!r}: is not in DATABASES")
    return alias


def cluster() -> str:
    """Returns the name of the cluster."""
    return _choice().cluster


def install() -> None:
    """Checks ``QUARK``, and has Quark follow it."""
    _shared()
    _connections()
    if "database" in _given():
        database()
    configuration.of_framework, configuration.framework = _shared, _SOURCES


def _shared() -> Settings:
    """Returns what ``QUARK`` has in common with ``quark.configure``. A test may override it at any time."""
    global _last
    given = _given()
    values = [given.get(name) for name in Settings._fields]
    if _last is None or any(new is not old for new, old in zip(values, _last[0])):
        _last = values, Settings(*map(_checked, Settings._fields, values))
    return _last[1]


def _checked(name: str, value: Any) -> Any:
    try:
        is_unset = name in ("storage", "cluster") and value == ""  # As from a variable.
        return _configure.checked(name, None if is_unset else value)
    except (TypeError, InvalidArgumentError) as error:
        problem = error.message if isinstance(error, InvalidArgumentError) else str(error)
        rest = problem.removeprefix(name) if problem.startswith(name) else f": {problem}"
        raise ImproperlyConfigured(f"QUARK[{name!r}]{rest}") from None


def own_options() -> Dict[str, Any]:
    """Returns the options of a silo that the setting has."""
    most_connections(database())
    return {name: value for name, value in _given().items() if name not in _OF_PROJECT}


def variables() -> Dict[str, str]:
    """Returns the options that commands take from variables, so that their arguments come first, and each worker gets its own."""
    found = dict(_given())
    if "tls" in found:
        found.update({f"tls_{name}": getattr(found["tls"], name, None) for name in ("authority", "certificate", "key")})
    return {name: str(found[name]) for name in _OF_COMMANDS if isinstance(found.get(name), (str, bool, os.PathLike)) and found[name] != ""}


def _source() -> Source:
    shared = _shared()
    return Source("Django's QUARK", shared.storage, shared.cluster, _given().get("membership") or None)


def _default() -> Optional[Source]:
    """Beside a database of SQLite, the store is a file of its own."""
    connection: Any = connections[database()]
    if connection.vendor == "sqlite":
        name = ".quark" if connection.is_in_memory_db() else os.fspath(connection.settings_dict["NAME"])
        return Source("Django's database", f"sqlite:{os.path.abspath(name)}-quark.db")
    return Source("Django's database", database_url()) if connection.vendor == "postgresql" else None


_SOURCES = configuration.Framework(_source, _default)


def _choice() -> Choice:
    return configuration.of_process(of=_SOURCES)


def _named_storage() -> Optional[str]:
    """A test has a store of its own, so sources that disagree do not stop it."""
    overriding = (configuration.configured(), _source()) if _internals.is_testing() else ()
    choice = configuration.of_process(*overriding, of=_SOURCES)
    return choice.storage if choice.is_named else None


def location() -> tuple[str, str]:
    """Returns the URL of the store, and the cluster."""
    if (choice := _choice()).storage is None:
        connection: Any = connections[database()]
        raise ImproperlyConfigured(f"DATABASES[{connection.alias!r}] is {connection.display_name}, not PostgreSQL, so QUARK['storage'] must be set")
    return choice.storage, choice.cluster


def shares_its_file() -> bool:
    """Returns whether the store is a file of SQLite that Django opens too. Each would then drop the locks of the other."""
    files = [os.path.realpath(one.settings_dict["NAME"]) for one in connections.all() if one.vendor == "sqlite"]
    url = location()[0]
    return url.startswith("sqlite:") and os.path.realpath(url.removeprefix("sqlite:").partition("?")[0]) in files


def membership() -> Optional[str]:
    """Returns its URL; None if the store is a file that no ``manage.py quark`` has open."""
    return environment.membership_of(_choice())


def has_one_transaction() -> bool:
    """Returns whether both the database and the store are PostgreSQL. Only a connection can tell whether they are the same."""
    given = _named_storage()
    return connections[database()].vendor == "postgresql" and (given is None or joining.is_postgres(given))


def is_own_database_the_store() -> bool:
    """The same, unless the URL of the store names another database."""
    given, name = _named_storage(), re.escape(str(connections[database()].settings_dict["NAME"]))
    return has_one_transaction() and (given is None or bool(re.search(rf"(/|dbname=){name}($|[?&\s])", unquote(given))))


def most_connections(alias: str) -> int:
    """Returns how many connections to a database the threads of a worker may have."""
    count, pool = _connections(), getattr(connections[alias], "pool", None)
    return count if pool is None else min(count, int(pool.max_size))


def _connections() -> int:
    count = _given().get("connections", _CONNECTIONS)
    if type(count) is not int or count < 2:
        raise ImproperlyConfigured(f"QUARK['connections']={count!r}: must be an int from 2 on")
    return count


def client_options() -> Dict[str, Any]:
    """Returns the arguments for ``Client.from_env``. The port of ``http`` is the silo's."""
    names = inspect.signature(ClientBase).parameters.keys() - {"http", *_OF_PROJECT}
    if (url := membership()) is None:
        raise NoSiloError("no `manage.py quark` runs in this folder; for one elsewhere, set QUARK['membership']")
    return {**{name: value for name, value in _given().items() if name in names}, "cluster": _choice().named_cluster, "membership": url}


def options_for_update() -> Dict[str, Any]:
    """Returns the arguments for a silo that only updates the store. The id and the addresses are those of the workers."""
    names = _NAMES - {"silo_id", "listen", "advertise", "http", *_OF_PROJECT}
    return {**{name: value for name, value in _given().items() if name in names}, "storage": location()[0], "cluster": _choice().named_cluster}


def _given() -> Mapping[str, Any]:
    given = getattr(conf.settings, "QUARK", {})
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(f"QUARK: must be a dict, not {type(given).__name__}")
    for name in given.keys() - _NAMES:
        raise ImproperlyConfigured(f"QUARK[{name!r}]: is unknown; {spelling.hint(name, _NAMES)}")
    return given


def database_url() -> str:
    """Returns the URL of the project's database, which must be PostgreSQL."""
    connection: Any = connections[database()]
    found = {name: str(value) for name, value in connection.get_connection_params().items() if name not in _OF_PSYCOPG and value is not None}
    role = connection.settings_dict["OPTIONS"].get("assume_role")
    if role:
        found["options"] = f"{found.get('options', '')} -c role=".lstrip() + role.replace("\\", "\\\\").replace(" ", "\\ ")
    return f"postgresql://?{urlencode(found, quote_via=quote)}"
