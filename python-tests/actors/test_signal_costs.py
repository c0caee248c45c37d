"""The cost of a signal does not grow with the journal of its job."""

import re
import socket
from urllib.parse import urlsplit

import pytest

import quark
from quark._silo import stores
from support import OwnRedis


@quark.external_task
def crowded_inbox() -> None: ...


def bytes_read(url):
    with socket.create_connection(("127.0.0.1", urlsplit(url).port)) as server, server.makefile("rb") as answer:
        server.sendall(b"INFO stats\r\nQUIT\r\n")
        return int(re.search(rb"total_net_output_bytes:(\d+)", answer.read())[1])


@pytest.mark.slow
def test_a_signal_reads_about_as_much_behind_a_thousand_entries_as_behind_none(monkeypatch):
    def cost(key):
        before = bytes_read(redis.url)
        for _ in range(2):
            line.signal("event", idempotency_key=key)
        job.signal("event", idempotency_key=f"{key}, by handle")
        job.signal("event")
        return bytes_read(redis.url) - before

    with OwnRedis() as redis:
        monkeypatch.setenv("QUARK_STORAGE", redis.url)
        line = crowded_inbox.using(id=7)
        job = line.start()
        costs = [cost("first")]
        for half in (1, 2):
            for number in range(260):
                job.signal(f"{half} {number}")  # The first of a name has two entries.
            costs.append(cost(str(half)))
        stores.close(redis.url)
    assert max(costs) < 2 * costs[0], costs
