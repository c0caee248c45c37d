"""The option ``--storage`` of all commands that look at a cluster or at its store."""

import argparse
import os
from typing import TYPE_CHECKING

from .. import _quark
from .._runtime import configuration
from .._silo import local_cluster
from . import output
from .options import Options

if TYPE_CHECKING:
    from ..admin import Admin


def add_option(sub: argparse.ArgumentParser) -> None:
    """Adds the option."""
    sub.add_argument(
        "--storage",
        metavar="URL",
        default=configuration.value("storage"),
        help="the store of the workers: postgresql://USER@HOST/DATABASE, sqlite:PATH or redis://HOST (default: that of --app,"
        " QUARK_STORAGE, or that of `quark run` in this folder)",
    )


def opened(options: Options, may_be_new: bool = False) -> _quark.Store:
    """Opens the store, which is required unless ``quark run`` has one in this folder."""
    if options.storage is None and not _quark.variable("QUARK_MEMBERSHIP"):
        options.storage = local_cluster.storage()
        if options.cluster == "quark":
            options.cluster = next((run.cluster for run in local_cluster.all_runs()), options.cluster)
    if options.storage is None:
        hint = "" if local_cluster.FOLDER.exists() else "; no `quark run` has a store in this folder"
        raise options.refused(f"--storage URL is missing, and QUARK_STORAGE is not set{hint}; --app MODULE takes the store from your code")
    if options.storage.startswith("memory:"):
        raise options.refused("memory:// is within one process")
    scheme, _, path = options.storage.partition(":")
    if scheme == "sqlite" and not may_be_new and path and not os.path.exists(path):
        raise options.refused(output.printable(f"there is no file {path}"))
    return _quark.Store(options.storage, options.cluster)


def admin(options: Options) -> "Admin":
    """Opens the same store for an operator."""
    from ..admin import Admin  # Most commands start without it.

    opened(options)
    return Admin(options.storage, options.cluster)


def warn_of_intake(store: _quark.Store) -> None:
    """For commands that show messages."""
    if store.has_intake():
        output.warn("messages from transactions are left out, because no silo of the cluster has taken them in yet")
