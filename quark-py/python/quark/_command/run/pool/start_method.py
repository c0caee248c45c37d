"""Chooses whether the children of a pool are forks of the worker, or import the program themselves.

1. ``--pool fork`` and ``--pool spawn`` choose by hand.
2. ``--pool process`` forks if `hazards` finds nothing. Native threads are counted after the fork of the keeper,
   because some libraries, such as NumPy's, end theirs for a fork.
3. An import that listens at a fixed port cannot be repeated. Such a program is forked with a warning, if it has no
   hazards but listening sockets and Python's threads.
4. An import that shares something on purpose (`sharing`) is forked, with a warning of any hazard. Only Python's
   threads, sockets and executors outweigh that, and the warning then says what is not shared.
"""

import functools
import gc
import subprocess
from collections.abc import Set
from typing import Optional

from ...._silo import stores
from ...options import UsageError
from ..discovery import Program
from ..logs import log
from . import child_main, endings, hazards, sharing
from .child_main import Recipe
from .keeper import Keeper


class _UnsafeFork(Exception):
    """Its text is the reason."""


def start_keeper(pool: str, program: Program, recipe: Recipe, own: Set[hazards.Descriptor]) -> Keeper:
    """`pool` is the value of the option. `own` are the descriptors that Quark has opened."""
    if stores.framework is not None:
        stores.framework.close_connections()
    try:
        if pool == "fork":
            return _confirmed(_fork(program, recipe))
        if pool == "process":
            return _fork_if_safe(program, recipe, own)
    except _UnsafeFork as reason:
        if pool == "fork":
            raise UsageError(f"--pool fork cannot work, because {reason}; use --pool spawn", "quark run") from None
        log.info("each process of the pool imports the program, because %s", reason)
    keeper = Keeper.spawned(functools.partial(recipe.command, child_main.keep))
    if not keeper.has_started():
        raise OSError("the keeper of the pool does not start")
    return keeper


def _fork_if_safe(program: Program, recipe: Recipe, own: Set[hazards.Descriptor]) -> Keeper:
    if not hazards.are_visible():
        raise _UnsafeFork("this system does not show whether a fork is safe")
    gc.collect()  # Closes the files and connections that the import has dropped.
    found = sharing.Sharing(hazards.descriptors() - own)
    purpose = found.purpose()
    try:
        return _fork_unless_outweighed(program, recipe, found.accidents(), purpose)
    except _UnsafeFork as reason:
        if purpose:
            text = "the processes of the pool do not share %s, because %s (hint: --pool spawn accepts that)"
            log.warning(text, purpose, reason)
        raise


def _fork_unless_outweighed(
    program: Program, recipe: Recipe, shared: list[hazards.Descriptor], purpose: Optional[str]
) -> Keeper:
    """`shared` is what forks would share by accident, and `purpose` what they are meant to."""
    if sharing.has_executor():
        raise _UnsafeFork("forks would share a ProcessPoolExecutor")
    must_fork = bool(shared) and all(one.listens() for one in shared) and _import_needs_its_port(recipe)
    sockets = [one for one in shared if one.target.startswith("socket:")]
    if not must_fork and (reason := _threads_or_descriptors(sockets)):
        raise _UnsafeFork(reason)
    hazard = None if must_fork else _threads_or_descriptors(shared)
    if not hazard and (generators := hazards.random_generators()):
        hazard = f"forks would draw the same numbers from {generators[0]}"
    if hazard and not purpose:
        raise _UnsafeFork(hazard)
    keeper = _fork(program, recipe)
    if threads := hazards.native_threads():
        hazard = f"a native library has started a thread ({threads[0]})"
        if not purpose:
            keeper.discard()
            raise _UnsafeFork(hazard)
    _confirmed(keeper)
    if hazard:
        text = "the processes of the pool are forks to share %s, although %s (hint: choose --pool fork or --pool spawn)"
        log.warning(text, purpose, hazard)
    if must_fork:
        log.warning(
            "the import listens at a port and cannot be repeated, so the processes of the pool are forks. They lack "
            "its threads, and its server does not see what tasks count in memory (hint: --pool fork accepts that)"
        )
    elif modules := hazards.users_of_atexit():
        text = (
            "%s uses atexit, but the processes of the pool are forks, which do not run the exit functions of the "
            "import (hint: --pool spawn if those flush what tasks have buffered, or else --pool fork)"
        )
        log.warning(text, modules[0])
    return keeper


def _threads_or_descriptors(shared: list[hazards.Descriptor]) -> Optional[str]:
    if threads := hazards.python_threads():
        return f"the import has started the thread {threads[0]}"
    return f"forks would share {shared[0]} (descriptor {shared[0].number})" if shared else None


def _import_needs_its_port(recipe: Recipe) -> bool:
    trial = subprocess.run(
        recipe.command(child_main.try_import),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    return trial.returncode == child_main.PORT_IS_TAKEN


def _fork(program: Program, recipe: Recipe) -> Keeper:
    files = endings.buffered_files()
    endings.flush(files)  # Each child would write the content of their buffers again.
    return Keeper.forked(functools.partial(child_main.run_forked, program, files))


def _confirmed(forked: Keeper) -> Keeper:
    if not forked.has_started():
        raise _UnsafeFork("the import has started a client")
    return forked
