"""Runs a silo on a thread with an event loop of its own, for tests and for ``eager``."""

import contextlib
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .asyncio_api import Silo


@contextlib.contextmanager
def running(silo: "Silo") -> Iterator[None]:
    """Blocks for its start and for its stop."""
    import asyncio

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        thread = threading.Thread(target=loop.run_forever, name="quark-worker", daemon=True)
        thread.start()
        try:
            asyncio.run_coroutine_threadsafe(silo.start(), loop).result()
            yield
        finally:
            try:
                asyncio.run_coroutine_threadsafe(silo.stop(), loop).result()
            finally:
                loop.call_soon_threadsafe(loop.stop)
                thread.join()
