"""Keeps a catalog up to date, and remembers the course of its counts."""

import collections
import threading
import time
from typing import Any, Deque, Dict, List, Optional, Tuple

from ... import _quark
from ..._runtime.errors import QuarkError

#: The least seconds between two passes, and the least multiple of a pass's duration: while somebody looks, and otherwise.
_PAUSES = {True: (2.0, 3.0), False: (10.0, 50.0)}
#: The seconds after a request for which somebody counts as looking.
_ATTENTION = 60.0
#: The seconds for which counts are kept.
_MEMORY = 3600.0
#: The number of queues that one read should bring.
_LINES = 1000

Totals = Dict[str, Dict[str, int]]


class Survey:
    """Reads the queues of all partitions again and again, on a thread. The longer a pass takes, the longer it then spares the store."""

    def __init__(self, catalog: _quark.Catalog) -> None:
        self._catalog = catalog
        self._thread = threading.Thread(target=self._run, name="quark-survey", daemon=True)
        self._changed = threading.Condition()
        self._is_stopped = False
        self._looked = time.monotonic()
        #: The share of the partitions that were read at least once.
        self._share = 0.0
        #: The beginning of the last whole pass.
        self._began = time.monotonic()
        self._error: Optional[str] = None
        self._course: Deque[Tuple[float, Totals]] = collections.deque()

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Does not wait for a store that hangs."""
        with self._changed:
            self._is_stopped = True
            self._changed.notify()
        self._thread.join(1.0)

    def look(self) -> Dict[str, Any]:
        """Notes that somebody looks, and returns how complete and how old the catalog is."""
        with self._changed:
            self._looked = time.monotonic()
            self._changed.notify()
            return {"share": self._share, "age": self._looked - self._began, "error": self._error}

    def course(self, actor_type: str) -> List[Tuple[float, Dict[str, int]]]:
        """Returns the time and the counts of each pass, for one type or, with an empty name, for all."""
        with self._changed:
            passes = list(self._course)
        return [(at, _sum(totals, actor_type)) for at, totals in passes[::-1][:: len(passes) // 200 + 1][::-1]]

    def _run(self) -> None:
        while not self._is_stopped:
            began = time.monotonic()
            try:
                self._read_all()
                self._note(began)
            except QuarkError as error:
                self._error, began = error.message, time.monotonic()
            self._pause(time.monotonic() - began)

    def _read_all(self) -> None:
        start, count = 0, 1
        while start < self._catalog.PARTITIONS and not self._is_stopped:
            lines = self._catalog.read(start, start + count)
            start, count = start + count, count * 2 if lines < _LINES else max(count // 2, 1)
            self._share, self._error = max(self._share, min(start / self._catalog.PARTITIONS, 1.0)), None

    def _note(self, began: float) -> None:
        now, totals = time.time(), self._catalog.totals()
        with self._changed:
            self._began = began
            self._course.append((now, totals))
            while self._course[0][0] < now - _MEMORY:
                self._course.popleft()

    def _pause(self, duration: float) -> None:
        ended = time.monotonic()
        with self._changed:
            while not self._is_stopped:
                least, factor = _PAUSES[time.monotonic() - self._looked < _ATTENTION]
                left = ended + max(least, factor * duration) - time.monotonic()
                if left <= 0:
                    return
                self._changed.wait(left)


def _sum(totals: Totals, actor_type: str) -> Dict[str, int]:
    total: "collections.Counter[str]" = collections.Counter()
    for name, counts in totals.items():
        if actor_type in ("", name):
            total.update(counts)
    return total
