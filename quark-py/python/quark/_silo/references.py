"""``quark.ref``: the name of an actor, which finds the silo of the running code at each use."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Optional, TypeVar, Union, overload

from .. import blocking
from .._actors.base import Actor
from .._actors.proxies import Unconnected, proxy
from .._actors.retries import final
from .._actors.terms import IfExists
from .._runtime import configuration, requests
from .._runtime.errors import InvalidArgumentError, NoSiloError
from .._runtime.logging import warn_once
from .._runtime.process import has_running_loop
from .._runtime.types import ActorId, Seconds
from .._sql import stand_in
from .._workflows.references import with_terms
from .base import lent_as

if TYPE_CHECKING:
    from .._actors.base import _Encoding

ActorT = TypeVar("ActorT", bound=Actor[Any])

_HOW_TO_RUN = "add its module to `quark run`, or give its class in actors=[…], with this worker's storage and cluster"


@overload
def ref(
    actor: type[ActorT],
    id: ActorId,
    *,
    idempotency_key: Optional[str] = None,
    cluster: Optional[str] = None,
    delay: Optional[Seconds] = None,
    priority: Optional[int] = None,
    if_exists: Optional[IfExists] = None,
) -> ActorT: ...
@overload
def ref(
    actor: str,
    id: ActorId,
    *,
    idempotency_key: Optional[str] = None,
    cluster: Optional[str] = None,
    encoding: "Optional[_Encoding]" = None,
    delay: Optional[Seconds] = None,
    priority: Optional[int] = None,
    if_exists: Optional[IfExists] = None,
) -> Any: ...
def ref(
    actor: Union[str, type[Actor[Any]]],
    id: ActorId,
    *,
    idempotency_key: Optional[str] = None,
    cluster: Optional[str] = None,
    encoding: "Optional[_Encoding]" = None,
    delay: Optional[Seconds] = None,
    priority: Optional[int] = None,
    if_exists: Optional[IfExists] = None,
) -> Any:
    """Names an actor, without a silo or client. It can be made anywhere, also at import.

        account = quark.ref(Account, "ann")
        await quark.step("charge", account.take, 5).undo(account.add, 5)

    Within a task, an actor or a handler, it is a proxy of the silo that runs that code. Its calls are awaited on an
    event loop, and block elsewhere. Anywhere, it names the receiver for a transaction:
    ``quark.sql.enqueue(connection, account.add, 5)``. A test with a cluster can call it too, to seed or read an actor.

    Only a transaction can reach another ``cluster``. The default is that of the running code, or else that
    of the process. The other arguments are those of :meth:`Silo.actor`.
    """
    plain = proxy(_RunningSilo(actor, cluster), actor, id, encoding=encoding, idempotency_key=idempotency_key)
    return with_terms(plain, delay, priority, if_exists)


class _RunningSilo(Unconnected):
    """Stands for whichever silo runs the code that uses a reference to an actor of this class or type."""

    def __init__(self, actor: Any, cluster: Optional[str]) -> None:
        super().__init__(cluster)
        self._actor = actor

    def connect(self) -> Any:
        context, name = requests.running_handler_context(), getattr(self._actor, "type_name", self._actor)
        if context is None or (lender := context.silo()) is None:
            if (client := stand_in.test_client()) is not None:
                return client if has_running_loop() else client.blocking
            raise InvalidArgumentError(
                f"quark.ref({name}, …) reaches its actor only in code that a worker runs, and in a test with "
                "quark_worker. Start the task instead of calling it, and run its threads with "
                "contextvars.copy_context().run; elsewhere, use client.actor(…) of a quark.Client"
            )
        self._check_cluster(context)
        silo = _Awaited(lender) if has_running_loop() else _Blocking(lender)
        if name not in context.found_actors:
            context.provide_actor(self._actor)
            if silo.reaches(name):
                context.found_actors.add(name)
            else:
                text = "no worker runs the actor %s, so its calls fail, and its messages and jobs wait; %s"
                warn_once(f"no worker for the actor {name}", text, name, _HOW_TO_RUN)
        return silo

    def _check_cluster(self, context: requests.HandlerContext) -> None:
        """The cluster of a test, or of ``eager``, takes the place of the one that the settings name."""
        if self.cluster in (None, context.cluster):
            return
        if stand_in.store_of(context.network) is None or self.cluster != configuration.choose().cluster:
            problem = f"this code runs in the cluster {context.cluster!r}, and quark.ref reaches no other from there"
            advice = "leave cluster out, or use a quark.Client of that cluster"
            raise final(InvalidArgumentError(f"cluster={self.cluster!r}: {problem}; {advice}"))


class _Connected:
    """A silo whose calls say what to do if nobody runs their actor."""

    _silo: Any

    def __getattr__(self, name: str) -> Any:
        return getattr(self._silo, name)

    def reaches(self, actor_type: str) -> bool:
        return self._silo.owner(actor_type, "any") is not None

    @contextlib.contextmanager
    def _explained(self, actor_type: str) -> Iterator[None]:
        try:
            yield
        except NoSiloError as error:
            if self.reaches(actor_type):
                raise
            message = f"no worker runs the actor {actor_type}; {_HOW_TO_RUN}"
            raise NoSiloError(message, delivered=error.delivered, retryable=error.retryable) from None

    def __repr__(self) -> str:
        return repr(self._silo)


class _Blocking(_Connected):
    def __init__(self, lender: Any) -> None:
        self._silo = lent_as(blocking.Silo, lender)

    def call(self, actor_type: str, *values: Any, **options: Any) -> Any:
        with self._explained(actor_type):
            return self._silo.call(actor_type, *values, **options)


class _Awaited(_Connected):
    def __init__(self, lender: Any) -> None:
        from .asyncio_api import Silo

        self._silo = lent_as(Silo, lender)

    async def call(self, actor_type: str, *values: Any, **options: Any) -> Any:
        with self._explained(actor_type):
            return await self._silo.call(actor_type, *values, **options)
