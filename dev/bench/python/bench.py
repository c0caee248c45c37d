"""Measures one case in Python, and prints its figures as a line of JSON. `cargo xtask bench` runs it for each case.

    python bench.py transfer postgresql://ann@localhost/empty --callers 64 --seconds 5
    python bench.py transfer postgresql://ann@localhost/empty --peer sql
    python bench.py job postgresql://ann@localhost/empty --callers 1
    python bench.py task-backlog postgresql://ann@localhost/empty --peer pgqueuer --size 8

With the URL of a store, which must be empty, or with `none`, the callers are in the silo's own process. For a silo in another
process, `bench.py serve STORE` prints the URL to use instead, and ends when its standard input is closed. Jobs, tasks and the
works of `beside_sql.py` always have their own silo.
"""

from __future__ import annotations

import argparse
import asyncio
import json

import beside_sql
import jobs
import long_job
import on_quark
import peers
import scaling
import tasks
import transfers
import uvloop
import workers
from meter import Figures, Load

TEMPORAL = ["temporal", "temporal-local"]
PEERS = {"job": [*jobs.PEERS, *TEMPORAL], **{work: [*peers.PEERS] for work in transfers.WORKS}}
PEERS.update({work: [*tasks.PEERS] for work in tasks.WORKS})


async def measure(peer: str | None, url: str, load: Load) -> Figures:
    if peer in TEMPORAL:
        import on_temporal

        return await on_temporal.measure(url, load, is_local=peer == "temporal-local")
    if load.work == "job":
        return await (jobs.PEERS[peer] if peer else jobs.with_quark)(url, load)
    if load.work == "long-job":
        return await long_job.measure(url, load)
    if load.work in tasks.WORKS:
        return await tasks.measure(peer, url, load)
    if load.work in workers.WORKS:
        return await workers.WORKS[load.work](url, load)
    if load.work in scaling.WORKS:
        return await scaling.measure(url, load)
    if load.work in beside_sql.WORKS:
        return await beside_sql.WORKS[load.work](url, load)
    return await (peers.measure(peer, url, load) if peer else on_quark.measure(url, load))


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("work", choices=["serve", "job", "long-job", *on_quark.WORKS, *beside_sql.WORKS, *tasks.WORKS, *workers.WORKS, *scaling.WORKS])
parser.add_argument("url")
parser.add_argument("--callers", type=int, default=64)
parser.add_argument("--size", type=int, default=1000, help="the number of actors, accounts, followers, messages, steps, slots or names of tasks")
parser.add_argument("--seconds", type=float, default=2.0)
parser.add_argument("--peer", choices=sorted(set().union(*PEERS.values())), help="makes the transfers, jobs or tasks with this instead of Quark")
parser.add_argument("--asyncio", action="store_true", help="uses asyncio's own event loop instead of uvloop")
parser.add_argument("--worker", type=int, metavar="TASKS", help="is the worker that a work with tasks starts for itself")
options = parser.parse_args()
if options.peer and options.peer not in PEERS.get(options.work, []):
    parser.error(f"--peer {options.peer} is not for the work {options.work}")

load = Load(options.work, options.callers, options.size, options.seconds)
run = asyncio.run if options.asyncio else uvloop.run
if options.work == "serve":
    run(on_quark.serve(options.url))
elif options.worker:
    run(tasks.work(options.peer, options.url, load, options.worker))
else:
    print(json.dumps(run(measure(options.peer, options.url, load))))
