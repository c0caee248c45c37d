"""Tries the jobs and the other stored calls of a store on the code of this process. The native module has the rules."""

import asyncio
import contextlib
import functools
import json
from collections.abc import Iterator, Mapping
from typing import Any, Callable
from uuid import uuid4

from .. import _quark
from .._actors.encoding import reminder_method
from .._actors.refusals import ArgumentsError
from .._runtime.errors import InvalidArgumentError
from .._runtime.event_loop import bridge, wait_for
from .._silo import stores
from .._silo.asyncio_api import Silo
from .._sql import stand_in
from ._records import CheckReport, JobGroup

#: The options of a silo that concern its code. The others would connect it to the real cluster.
_OF_CODE = ("actors", "tasks", "around", "max_state", "max_payload", "default_timeout")
_TASKS_AT_ONCE = 32
#: The seconds without any result after which the remaining replays of a batch are undecided.
_PATIENCE = 30
#: From this number of groups on, the cause of an outcome makes no further one.
_MOST_GROUPS = 1_000
_FINDINGS = ("new step", "held", "fails", "ends", "unknown type")


async def check(
    admin: _quark.Admin, cluster: str, options: Mapping[str, Any], progress: Callable[[int, int], object]
) -> CheckReport:
    """Takes the options of a worker's silo. Each batch gets a silo of its own, so that nothing piles up."""
    of_code = {name: options[name] for name in _OF_CODE if name in options}
    name, groups, done = f"check-{uuid4().hex}", _Groups(), 0
    url = f"memory://{name}"
    new_silo = functools.partial(
        Silo, "check", membership=url, storage=url, cluster=cluster, max_tasks=_TASKS_AT_ONCE, **of_code
    )
    new_silo()  # Refuses the code that a worker would refuse.
    kinds = _classes(of_code)
    batches = admin.check(set(kinds))
    total = batches.total()
    progress(done, total)
    while batch := batches.next(name):
        size, needs_silo = batch
        async with contextlib.AsyncExitStack() as stack:
            stack.enter_context(starts_in_memory(name))
            # The program's validators run, and those of a `def` task may block.
            await asyncio.to_thread(_try_calls, batches.calls(), kinds, groups)
            if needs_silo:
                silo = new_silo()
                await silo.start()
                stack.push_async_callback(silo.stop, 0)
            results = await wait_for(batches.results(bridge(), _PATIENCE))
        for job in json.loads(results):
            groups.add(**job)
        done += size
        progress(done, max(done, total))
    return groups.report()


def _classes(code: Mapping[str, Any]) -> dict[str, Any]:
    actors: list[Any] = [one.func if isinstance(one, functools.partial) else one for one in code.get("actors") or ()]
    return {kind.type_name: kind for kind in [*actors, *(task._quark_kind() for task in code.get("tasks") or ())]}


def _try_calls(calls: list[tuple[str, str, str, str, str, bytes]], kinds: Mapping[str, Any], groups: "_Groups") -> None:
    for kind, id, actor_type, method, encoding, arguments in calls:
        outcome, detail = _forecast(kinds.get(actor_type), method, encoding, arguments)
        groups.add(id=id, actor_type=actor_type, method=method, outcome=outcome, detail=detail, cause="", kind=kind)


def _forecast(kind: Any, method: str, encoding: str, arguments: bytes) -> tuple[str, str]:
    """Reads the arguments as a worker does. Messages and jobs may have the same methods as reminders."""
    if kind is None:
        return "unknown type", ""
    if encoding not in ("", kind.encoding):
        return "held", f"the arguments have the encoding {encoding}, and {kind.type_name} takes {kind.encoding}"
    try:
        reminder_method(kind, method).arguments(arguments)
    except (ArgumentsError, InvalidArgumentError) as error:
        return "held", error.message
    return "waits", ""


@contextlib.contextmanager
def starts_in_memory(name: str) -> Iterator[None]:
    """Diverts the starts and signals of all threads to ``memory://name``, also those within transactions."""
    stand_in.add(name)
    try:
        with stand_in.for_all_threads(name):
            yield
    finally:
        stores.close(f"memory://{name}")
        stand_in.remove(name)


class _Groups:
    def __init__(self) -> None:
        self._groups: dict[tuple[str, ...], JobGroup] = {}
        self._unchanged = 0

    def add(
        self, *, id: str, actor_type: str, method: str, outcome: str, detail: str, cause: str, kind: str = "job"
    ) -> None:
        if outcome == "waits":
            self._unchanged += kind == "job"
            return
        key: tuple[str, ...] = (kind, actor_type, method, outcome, cause)
        if key not in self._groups and len(self._groups) >= _MOST_GROUPS:
            key = (kind, actor_type, method, outcome)
        group = self._groups.get(key) or JobGroup(actor_type, method, outcome, 0, id, detail, kind)
        self._groups[key] = group._replace(jobs=group.jobs + 1)

    def report(self) -> CheckReport:
        groups = sorted(self._groups.values(), key=lambda group: (-group.jobs, group))
        findings = [group for group in groups if group.outcome in _FINDINGS]
        return CheckReport(self._unchanged, findings, [group for group in groups if group.outcome not in _FINDINGS])
