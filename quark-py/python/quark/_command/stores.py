"""The option ``--storage`` of all commands that look at a cluster or at its store."""

import argparse
import os
from typing import TYPE_CHECKING, Optional

from .. import _quark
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
        help="the store of the workers: postgresql://USER@HOST/DATABASE, sqlite:PATH or redis://HOST (default: that of --app,"
        " QUARK_STORAGE, or that of `quark run` in this folder)",
    )


def opened(options: Options, may_be_new: bool = False) -> _quark.Store:
    """Opens the store, which is required unless ``quark run`` has one in this folder."""
    is_named = options.storage is not None
    if not _quark.variable("QUARK_MEMBERSHIP"):
        options.take_folder()
    if options.storage is None or not is_named and local_cluster.is_missing(options.storage):
        hint = "" if options.storage is None else f"; there is no file {os.path.abspath(options.storage.removeprefix('sqlite:'))}"
        options.storage = None
        raise options.refused(output.printable(f"--storage URL is missing, and QUARK_STORAGE is not set{hint}; --app MODULE takes the store from your code"))
    if options.storage.startswith("memory:"):
        raise options.refused("memory:// is within one process")
    if not may_be_new and local_cluster.is_missing(options.storage):
        raise options.refused(output.printable(f"there is no file {os.path.abspath(options.storage.removeprefix('sqlite:'))}"))
    return _quark.Store(options.storage, options.named_cluster)


def file_of_folder() -> Optional[str]:
    """Returns the store of the worker in this folder, if that is a file which exists."""
    url = local_cluster.storage()
    return None if url is None or local_cluster.is_missing(url) else url


def admin(options: Options) -> "Admin":
    """Opens the same store for an operator."""
    from ..admin import Admin  # Most commands start without it.

    opened(options)
    return Admin(options.storage, options.named_cluster)


def warn_of_intake(store: _quark.Store) -> None:
    """For commands that show messages."""
    if store.has_intake():
        output.warn("messages from transactions are left out, because no silo of the cluster has taken them in yet")
