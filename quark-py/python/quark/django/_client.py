"""The client of this process."""

import os
import threading
import weakref
from typing import Optional

from asgiref.sync import sync_to_async

from .. import blocking
from .._silo.asyncio_api import Client
from . import _internals, _settings, _test_cases

_lock = threading.Lock()
_started: Optional[Client] = None
#: The threads that have asked for it, and so may be using it.
_users: "weakref.WeakSet[threading.Thread]" = weakref.WeakSet()


def client() -> blocking.Client:
    """Returns the client of this process: ``quark.django.client().actor(Account, user.pk).balance()``.

    It starts on first use, and again after a fork, so keep neither it nor its proxies in a global variable.
    """
    _users.add(threading.current_thread())
    return _running().blocking


async def aclient() -> Client:
    """Returns the same client for ``async`` views."""
    _users.add(threading.current_thread())
    return _started or await sync_to_async(_running, thread_sensitive=_internals.is_testing())()


def _running() -> Client:
    global _started
    if _started is None and (of_test := _test_cases.client()) is not None:
        return of_test
    with _lock:
        if _started is None:
            new = Client.from_env(**_settings.client_options())
            new.blocking.start()
            _started = new
        return _started


def replace(other: Optional[Client]) -> None:
    """Stops the client. `other` is a running one to use in its place."""
    with _lock:
        _replace(other)


def _replace(other: Optional[Client]) -> None:
    global _started
    old, _started = _started, other
    if old is not None:
        old.blocking.stop()


def _before_fork() -> None:
    """A child has no client if one was running in the fork. But the calls of other threads come first."""
    _lock.acquire()
    if not any(user.is_alive() and user is not threading.current_thread() for user in list(_users)):
        _replace(None)


os.register_at_fork(before=_before_fork, after_in_parent=_lock.release, after_in_child=_lock.release)
