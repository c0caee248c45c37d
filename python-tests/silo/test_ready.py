"""`Silo.ready`, and silos without an id."""

import asyncio
import os

import pytest

import quark
from support import ends_well


async def test_a_silo_without_an_id_is_ready_when_it_has_seen_min_silos(cluster_name: str) -> None:
    def silo() -> quark.Silo:
        return quark.Silo(membership=f"memory://{cluster_name}", handler=lambda request: b"", min_silos=2)

    async with silo() as first:
        with pytest.raises(quark.QuarkTimeoutError, match="waits for 2 silos before it serves, and sees 1"):
            await first.ready(timeout=0.05)
        waiting = asyncio.ensure_future(first.ready())
        async with silo() as second:
            await waiting
            assert any(first.owns("T", str(number)) for number in range(100))
            assert first.silo_id != second.silo_id and f"-{os.getpid()}-" in first.silo_id
    async with silo() as alone:
        waiting = asyncio.ensure_future(alone.ready())
        await asyncio.sleep(0)
    with pytest.raises(quark.NotRunningError):
        await waiting


def test_a_signal_ends_the_wait_after_the_handler_of_the_program() -> None:
    said = ends_well("""
        import asyncio, os, signal, threading, quark

        def note(number, frame):
            print("noted")

        async def main():
            async with quark.Silo(membership="memory://alone", handler=print, min_silos=2) as silo:
                asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGTERM)
                await silo.ready()

        def kill_when_waiting():
            while signal.getsignal(signal.SIGTERM) is note:
                pass
            os.kill(os.getpid(), signal.SIGTERM)

        def blocking():
            with quark.blocking.Silo(membership="memory://alone", handler=print, min_silos=2) as silo:
                threading.Thread(target=kill_when_waiting).start()
                silo.ready()

        signal.signal(signal.SIGTERM, note)
        for program in (lambda: asyncio.run(main()), blocking):
            try:
                program()
            except quark.NotRunningError as error:
                print(error.message, signal.getsignal(signal.SIGTERM) is note)
    """)
    assert said == "noted\nthe process got SIGTERM before its silo served True\n" * 2
