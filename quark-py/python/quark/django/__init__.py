"""Quark in a Django project, with ``"quark.django"`` in ``INSTALLED_APPS``.

``manage.py quark`` runs the tasks of each app's ``tasks.py``, and the actors of its ``actors.py``. Their membership and
store is the PostgreSQL of ``DATABASES``. ``quark.django.TaskBackend`` is a backend for ``django.tasks``.
"""

from typing import TYPE_CHECKING

from ._client import aclient, client
from ._test_cases import advance, settle
from ._transactions import aenqueue, astart, atomic, enqueue, signal, start

__all__ = ["aclient", "advance", "aenqueue", "astart", "atomic", "client", "enqueue", "settle", "signal", "start"]

if TYPE_CHECKING:
    from ._backend import TaskBackend as TaskBackend
else:

    def __getattr__(name: str) -> object:
        """Only Django 6 has what the backend needs."""
        if name != "TaskBackend":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from ._backend import TaskBackend

        return TaskBackend
