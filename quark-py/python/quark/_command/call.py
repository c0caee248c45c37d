"""The command ``quark call``."""

import argparse
import json
import os
import sys
import time
from typing import List, Optional

from .._quark import Jobs, Parts
from .._runtime.errors import MembershipUnavailableError
from .._silo.stores import jobs_if_usable
from ..blocking import Client
from . import arguments, output, start_options, stores, tasks
from .options import Options, UsageError, add_cluster, count, seconds

HELP = "start a task or call an actor, and print the result"
DESCRIPTION = """\
Starts a task or calls an actor, and prints the result as a line of JSON, or nothing if it is null.

  quark call TASK [ARGUMENT ...]             as in: quark call welcome Ann
  quark call TYPE ID METHOD [ARGUMENT ...]   as in: quark call Cart ann add apple quantity=2

An ARGUMENT is JSON, or else a string: 3 is a number, true a boolean, and apple and '"3"' are strings. NAME=VALUE is a
keyword argument, and @FILE stands for the content of a file. Unless its parameter is a str, a word that looks like
broken JSON is refused, and so is a file that is no JSON. A job continues after --timeout.

With --key, the work takes effect once, however often the command is run. With --enqueue, it is only stored, and the id
of a task's job is printed.

A handler takes one PAYLOAD instead of arguments, and its reply is printed as bytes. On a terminal, a line break follows
if the reply does not end with one. A streamed reply is printed as it comes."""


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("actor_type", metavar="TYPE", help="the name of a task, or an actor's type")
    sub.add_argument("actor_id", metavar="ID", nargs="?", help="the actor's id; a task has none")
    sub.add_argument("method", metavar="METHOD", nargs="?", help="the actor's method; a task has none")
    sub.add_argument(
        "payload",
        metavar="PAYLOAD",
        nargs="*",
        default=[],
        help="the arguments, or @FILE for one; for a handler a string, @FILE, or - for standard input",
    )
    stores.add_option(sub)
    add_cluster(sub)
    sub.add_argument("--timeout", metavar="S", type=seconds, help="how long to wait for the result, in seconds (default: 30)")
    sub.add_argument("--key", metavar="KEY", dest="idempotency_key", help="an idempotency key, as in order-17")
    sub.add_argument("--enqueue", action="store_true", help="store a message or a job, instead of calling")
    sub.add_argument("--task", action="store_true", help="TYPE is a task; needed only while no worker runs it")
    sub.add_argument("--id", metavar="ID", dest="task_id", help="the id of a task")
    start_options.add_to(sub)
    sub.add_argument(
        "--repeat",
        metavar="N",
        type=count,
        help="make N calls, one after the other, print the last reply, and on stderr the median and the 99th"
        " percentile of the round trips",
    )


def run(options: Options) -> int:
    """Makes the calls and prints the last reply."""
    is_once = options.enqueue or options.idempotency_key is not None
    if options.repeat and is_once:
        raise options.refused(f"--repeat does not go with {'--enqueue' if options.enqueue else '--key'}")
    try:
        options.url()
    except UsageError as error:
        if not (options.storage or stores.file_of_folder()):
            raise
        return _run_in_store(options, error)
    if is_once:
        options.check_discovery()
    client = options.client(Client)
    try:
        try:
            client.start()
        except MembershipUnavailableError:
            if options.storage is None or not options.task:
                raise
            return _run_task(options, stores.opened(options).jobs(), None)
        takes_arguments = any(options.actor_type in silo.actors for silo in client.silos())
        if options.task or takes_arguments and tasks.is_task(client, options.actor_type, options.timeout):
            return _run_task(options, _jobs(options, client), client)
        _check_is_call(options, client)
        if options.enqueue:
            return _enqueue(options, _jobs(options, client), client if takes_arguments else None)
        return _run_with_key(options, client) if is_once else _run_calls(options, client, takes_arguments)
    finally:
        client.stop(0.0)  # No calls are in progress.


def _jobs(options: Options, client: Client) -> Jobs:
    """Unlike that of a program, its cluster may be another than the settings name."""
    jobs = client._native.jobs(options.timeout)
    return jobs if options.storage is None else jobs.or_in_store(jobs_if_usable(options.storage, options.named_cluster))


def _run_in_store(options: Options, no_cluster: UsageError) -> int:
    """Does what needs no cluster. A worker in C, C++ or Rust on SQLite has none, but its store knows its tasks."""
    name, refusal = options.actor_type, f"{no_cluster}. With --task, a task is stored and waits for a worker"
    try:
        jobs = stores.opened(options).jobs()
    except UsageError:
        if options.task:
            raise
        raise options.refused(refusal) from None
    if options.task or name in (known := stores.admin(options)._native.task_queues()):
        return _run_task(options, jobs, None)
    if options.enqueue and options.method is not None and not _has_options_of_task(options):
        return _enqueue(options, jobs, None)
    if known:
        problem = f"no worker of this store has had a task named {name}, and no cluster is found for a call"
        refusal = f"{problem}; the tasks are {', '.join(sorted(known))}. With --task, it waits for a worker"
    raise options.refused(output.printable(refusal))


def _has_options_of_task(options: Options) -> bool:
    return options.task_id is not None or bool(start_options.terms(options).options)


def _check_is_call(options: Options, client: Client) -> None:
    """Refuses what can only be meant for a task, since no worker runs one of this name."""
    name, has_terms = options.actor_type, _has_options_of_task(options)
    if options.method is not None and not has_terms:
        return
    if not any(silo.actor_types is None or name in silo.actor_types for silo in client.silos()):
        others = sorted({other for silo in client.silos() for other in silo.actors})
        there = f"; the workers run {', '.join(others)}" if others else ", or any other"
        raise options.refused(output.printable(f"no worker runs a task named {name}{there}. With --task, it waits for one"))
    if has_terms:
        raise options.refused(output.printable(f"--id, --delay, --priority and the like are for tasks, and {name} is a type of actors"))
    missing = "ID, METHOD" if options.actor_id is None else "METHOD"
    raise options.refused(output.printable(f"{name} is a type of actors, so the following arguments are required: {missing}"))


def _run_task(options: Options, jobs: Jobs, client: Optional[Client]) -> int:
    if options.repeat:
        raise options.refused("--repeat does not go with a task")
    options.payload = [word for word in (options.actor_id, options.method, *options.payload) if word is not None]
    terms = start_options.terms(options)
    letter = (options.actor_type, options.task_id or "", "run", _arguments(options, client, "run"), None, None, None, "json", terms)
    job = jobs.start(None, letter, None, options.idempotency_key)
    if options.enqueue:
        print(output.printable(job.id))
    else:
        _print_reply(tasks.result(options, job), True)
    return 0


def _run_calls(options: Options, client: Client, takes_arguments: bool) -> int:
    payload = _arguments(options, client, options.method) if takes_arguments else _payload(options)
    call = (options.actor_type, options.actor_id, options.method, payload)
    encoding = "json" if takes_arguments else None
    if not options.repeat:
        _print_parts(client._native.call_parts((*call, None, None, None, encoding), options.timeout, None, True), takes_arguments)
        return 0
    trips: List[float] = []
    reply = b""
    for _ in range(options.repeat):
        began = time.perf_counter()
        reply = client.call(*call, timeout=options.timeout, encoding=encoding)
        trips.append(time.perf_counter() - began)
    _print_reply(reply, takes_arguments)
    print(round_trips(trips), file=sys.stderr)
    return 0


def _enqueue(options: Options, jobs: Jobs, client: Optional[Client]) -> int:
    """Stores a message for an actor. `client` is None unless a silo runs its type."""
    letter = (options.actor_type, options.actor_id, options.method, _arguments(options, client, options.method), None, None, None, "json")
    jobs.enqueue(None, letter, None, options.idempotency_key)
    if client is None:
        output.warn(f"the message is stored, and waits until a silo runs the type {options.actor_type}")
    return 0


def _run_with_key(options: Options, client: Client) -> int:
    call = (options.actor_type, options.actor_id, options.method, _arguments(options, client, options.method))
    _print_reply(client.call(*call, timeout=options.timeout, encoding="json", idempotency_key=options.idempotency_key), True)
    return 0


def _print_parts(parts: Parts, is_json: bool) -> None:
    """Prints the parts of an answer as they arrive, then the final reply."""
    while True:
        ready = parts.next(None)
        for part in ready:
            _print(part + b"\n" if is_json else part)
        if not ready:
            return _print_reply(parts.reply() or b"", is_json)


def _print_reply(reply: bytes, is_json: bool) -> None:
    if not is_json:
        _print(reply)
    elif reply not in (b"", b"null"):
        _print(reply + b"\n")


def _payload(options: Options) -> bytes:
    """Returns the payload for a handler."""
    if not options.payload:
        return b""
    given, *others = options.payload
    if others:
        why = "only the types that `quark actors` lists take several"
        raise options.refused(output.printable(f"unrecognized arguments: {' '.join(others)}: {why}"))
    if given == "-":
        return sys.stdin.buffer.read()
    if given.startswith("@"):
        with open(given[1:], "rb") as file:
            return file.read()
    return os.fsencode(given)


def _arguments(options: Options, client: Optional[Client], method: str) -> bytes:
    """Returns the payload for a method or a task."""

    def signature() -> str:
        if client is None or not any(options.actor_type in silo.actors for silo in client.silos()):
            return ""
        return str(dict(json.loads(client.call(options.actor_type, "quark", "quark.methods", timeout=options.timeout))).get(method, ""))

    return arguments.payload(options, signature)


def _print(reply: bytes) -> None:
    output.write(reply)
    sys.stdout.flush()


def round_trips(trips: List[float]) -> str:
    """Describes round-trip times, given in seconds, by their median and 99th percentile."""
    ordered = sorted(trips)
    median = (ordered[(len(ordered) - 1) // 2] + ordered[len(ordered) // 2]) / 2
    p99 = ordered[-(-99 * len(ordered) // 100) - 1]
    calls = "1 call" if len(ordered) == 1 else f"{len(ordered)} calls"
    return f"{calls}: median {median * 1e6:.0f} us, p99 {p99 * 1e6:.0f} us"
