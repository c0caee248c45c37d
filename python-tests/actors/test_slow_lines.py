"""A large job gets through a line on which it takes longer than a silent store is waited for."""

import pytest

import quark
from store_relay import Relay
from support import LIMIT, until

BYTES_A_SECOND = 250_000
counted = []


@quark.task
def count_letters(text: str) -> int:
    counted.append(len(text))
    return len(text)


@pytest.mark.parametrize(("store", "seconds"), [("redis_url", 5), ("postgres_url", 10)])
async def test_a_large_job_is_stored_and_run_through_a_slow_line(request, cluster_name, store, seconds):
    relay, text = Relay(request.getfixturevalue(store)), "x" * (seconds * BYTES_A_SECOND)
    async with relay.running() as url:
        options = {"membership": f"memory://{cluster_name}", "storage": url, "cluster": cluster_name}
        async with quark.Silo(tasks=[count_letters], **options):
            quark.configure(storage=url, cluster=cluster_name)
            try:
                relay.bytes_a_second = BYTES_A_SECOND
                job = await count_letters.astart(text)
                # A handle that waits reads the arguments at each look, and so would fill the line.
                await until("it has run", lambda: len(text) in counted, 10 * seconds)
                relay.bytes_a_second = None
                assert await job.result(LIMIT) == len(text)
            finally:
                quark.configure(storage=None, cluster=None)
