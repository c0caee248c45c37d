"""Names the line at which the import of a program stands still, as that of a script without a guard does."""

import contextlib
import linecache
import sys
import threading
import traceback
from collections.abc import Iterator
from typing import Optional

from .logs import log

#: The seconds between two looks.
_LOOK = 2.5
#: How many looks in a row must find the same line.
_LOOKS = 3


@contextlib.contextmanager
def watched(module: str) -> Iterator[None]:
    """Surrounds the import. It only warns, because the line may wait for something that does come."""
    has_ended = threading.Event()
    arguments = module, threading.get_ident(), has_ended
    watcher = threading.Thread(target=_watch, args=arguments, name="quark-import", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        has_ended.set()
        watcher.join()  # A pool forks only if no thread is left.


def _watch(module: str, thread: int, has_ended: threading.Event) -> None:
    last, looks = None, 0
    while not has_ended.wait(_LOOK):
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
    for frame, number in traceback.walk_stack(sys._current_frames()[thread]):
        if frame.f_code.co_filename.startswith("<frozen importlib"):
            break
        if frame.f_code.co_name == "<module>":
            return frame.f_code.co_filename, number
    return None
