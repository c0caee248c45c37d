"""Names the line at which the import of a program stands still, as that of a script without a guard does."""

import contextlib
import linecache
from _thread import LockType, allocate_lock, get_ident, start_new_thread
from collections.abc import Iterator
from pathlib import Path
from typing import Optional

from ..._runtime.thread_stacks import of_all_threads
from .logs import log

#: The seconds between two looks.
_LOOK = 2.5
#: How many looks in a row must find the same line.
_LOOKS = 3


@contextlib.contextmanager
def watched(module: str) -> Iterator[None]:
    """Surrounds the import. It only warns, because the line may wait for something that does come."""
    # The import may patch `threading`, as gevent does, which breaks the threads and events that exist by then.
    importing, watching, importer = allocate_lock(), allocate_lock(), get_ident()

    def watch() -> None:
        try:
            with contextlib.suppress(OSError):  # The pool knows Quark's own threads by their names.
                Path("/proc/thread-self/comm").write_text("quark-import")
            _watch(module, importer, importing)
        finally:
            watching.release()

    importing.acquire()
    watching.acquire()
    start_new_thread(watch, ())
    try:
        yield
    finally:
        importing.release()
        watching.acquire()


def _watch(module: str, thread: int, importing: LockType) -> None:
    last, looks = None, 0
    while not importing.acquire(timeout=_LOOK):
        line = _top_level_line(thread)
        last, looks = line, looks + 1 if line == last else 1
        if line is not None and looks == _LOOKS:
            text = (
                "no task runs until %s is imported, and that waits at %s:%d: %s "
                '(hint: code for a script belongs under `if __name__ == "__main__":`)'
            )
            log.warning(text, module, *line, linecache.getline(*line).strip())


def _top_level_line(thread: int) -> Optional[tuple[str, int]]:
    """Returns the file and the line of the innermost module that runs, or None while Python loads another."""
    for frame in reversed(of_all_threads()[thread]):
        if frame.f_code.co_filename.startswith("<frozen importlib"):
            break
        if frame.f_code.co_name == "<module>":
            return frame.f_code.co_filename, frame.f_lineno
    return None
