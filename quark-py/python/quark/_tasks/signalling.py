"""Sends a signal in the transaction of the running code, if it has one."""

from typing import Any, Optional

from .._runtime import configuration
from .._runtime.logging import logger
from .._runtime.requests import running_cluster
from .._silo import stores
from .._sql import stand_in, turns
from .._sql.signals import Receiver, Signal
from .._workflows.jobs import job_id_of
from . import eager


def running_framework() -> Optional[stores.Framework]:
    """Returns the framework that has the transaction of the running code, if that has one."""
    running = turns.running_transaction()
    return stores.sender() if running is None else running.open.framework


def send(signal: Signal, cluster: str) -> bool:
    """Returns whether there is a job."""
    running = turns.running_transaction()
    if running is None or running.open.framework is not None:
        framework = running_framework()
        found = None if framework is None else framework.signal(signal)
        return bool(_send_now(signal, is_awaited=False)) if found is None else found
    # A thread cannot use the connection of an `async def`.
    if not running.open.is_async and has_store(running) and signal.is_possible(running.open.execute):
        return _hurried(running, signal, signal.send(running.open.execute, cluster))
    stand_in.send_held_in_test()
    return _deferred(running, signal, signal.find(False, running.after_commit.started()))


async def send_async(signal: Signal, cluster: str) -> bool:
    """The same on an event loop."""
    running = turns.running_transaction()
    if running is None or running.open.framework is not None:
        framework = running_framework()
        found = None if framework is None else await framework.signal_async(signal)
        return bool(await _send_now(signal, is_awaited=True)) if found is None else found
    if not running.open.is_async:
        return send(signal, cluster)
    if has_store(running) and await signal.is_possible(running.open.execute):
        return _hurried(running, signal, await signal.send_async(running.open.execute, cluster))
    stand_in.send_held_in_test()
    return _deferred(running, signal, await signal.find(True, running.after_commit.started()))


def has_store(running: turns.Running) -> bool:
    return running.open.has_store and stand_in.current() is None


def _send_now(signal: Signal, is_awaited: bool) -> Any:
    return eager.after(None, is_awaited, signal.send_now(is_awaited))


def _hurried(running: turns.Running, signal: Signal, is_found: bool) -> bool:
    if is_found:
        running.after_commit.keep(signal.hurry)
    return is_found


def _deferred(running: turns.Running, signal: Signal, job: Optional[str]) -> bool:
    if job is not None:
        running.after_commit.keep(signal.send_after_commit)
    return job is not None


def for_connection(to: Any, name: str, value: object, key: Optional[str]) -> tuple[Signal, str]:
    """Returns a signal for a transaction that the application holds itself, and the name of its cluster."""
    receiver = to._quark_receiver(name) if hasattr(to, "_quark_receiver") else Receiver.of_job(job_id_of("to", to))
    signal = Signal(receiver, name, value, key, lambda: stores.location(receiver.actor_type).jobs())
    return signal, running_cluster() or configuration.cluster()


def warn_unless(is_found: bool, job: str, name: str) -> None:
    """An error would roll the application's transaction back, as it cannot for a job that ends a moment later."""
    if not is_found:
        text = "the signal %r of a transaction reaches nobody, because the job %s has ended or is not known"
        logger("quark.handler").warning(text, name, job)
