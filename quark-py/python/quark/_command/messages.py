"""The command ``quark messages``."""

import argparse
import base64
import contextlib
import itertools
import json
import sys
import time
from typing import Callable, Iterator, NamedTuple, Optional, Tuple

from .. import _quark
from .._runtime.errors import QuarkError
from ..blocking import Client
from . import cluster_text, output, stores
from .options import Options, add_cluster

HELP = "show, retry and drop waiting messages and dead letters"
DESCRIPTION = """\
Reads and changes the messages and jobs that silos with storage= keep, also while they run.

  quark messages list [TYPE [ID [MESSAGE]]]    with sender, age, failed attempts and last error
  quark messages retry [TYPE [ID [MESSAGE]]]   retries those that have failed, and dead letters, now
  quark messages drop TYPE ID MESSAGE          deletes one, without sending its on_error
  quark messages drop [TYPE [ID]] --aside      deletes the dead letters; with --all, those that wait too

TYPE and ID name the receiver. A retried dead letter goes behind the waiting messages of its sender. Silos notice a change
within 10 s, or at once if --membership names their cluster."""

ACTIONS = ("list", "retry", "drop")
#: The number of messages that are shown of each queue without ``--all``.
MOST = 10
#: The number of rows whose columns are aligned with each other. Only so many are held in memory.
_BLOCK = 1000
_HEADINGS = ("TYPE", "ID", "MESSAGE", "METHOD", "SENDER", "STATUS", "AGE", "ATTEMPTS", "ERROR")
#: The actions that each flag is for.
_FLAGS = {"all": ("list", "drop"), "json": ("list",), "force": ("retry",)}


class Message(NamedTuple):
    """A stored message or job."""

    type: str
    id: str
    message: str
    method: str
    sender: Optional[str]
    status: str
    sent: float
    attempts: int
    error: str
    encoding: str
    arguments: bytes


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("action", metavar="ACTION", choices=ACTIONS, help=", ".join(ACTIONS))
    sub.add_argument("words", metavar="TYPE ID MESSAGE", nargs="*", default=[], help="a receiver, as in Account ann or Account/ann")
    stores.add_option(sub)
    sub.add_argument("--aside", action="store_true", help="only dead letters")
    sub.add_argument("--all", action="store_true", help=f"list more than {MOST} of each sender; drop waiting messages too")
    sub.add_argument("--json", action="store_true", help="list lines of JSON, with the arguments")
    sub.add_argument(
        "--force",
        action="store_true",
        help="retry jobs that are older than their keys, whose calls may take effect again; let held messages drop unknown fields",
    )
    add_cluster(sub)


def run(options: Options) -> int:
    """Carries out the action."""
    if 0 < len(options.words) < 3 and "/" in options.words[0].strip("/") and not _has_messages(options):
        options.words[:1] = options.words[0].split("/", 1)
    if len(options.words) > 3:
        raise options.refused(f"{options.action} takes at most TYPE ID MESSAGE after it")
    for flag, actions in _FLAGS.items():
        if getattr(options, flag) and options.action not in actions:
            raise options.refused(f"--{flag} is not for {options.action}")
    is_one = len(options.words) == 3
    if options.action == "drop" and not (is_one or options.aside or options.all):
        raise options.refused("drop takes TYPE ID MESSAGE, --aside or --all")
    first: Tuple[Optional[int], Optional[int]] = (None, None)
    if options.action == "list" and not (is_one or options.all):
        first = (MOST, MOST)
    elif options.action == "retry" and not is_one:
        first = (1, None)  # Those behind the first of a queue have not been tried.
    store = stores.opened(options)
    stores.warn_of_intake(store)
    messages = _quark.Messages(store, options.words, options.aside, first)
    return _list(options, messages) if options.action == "list" else _change(options, messages)


def _has_messages(options: Options) -> bool:
    """The name of a type may have a slash too."""
    messages = _quark.Messages(stores.opened(options), options.words[:1], False, (1, 1))
    return any(iter(messages.next_page, None))


def _list(options: Options, messages: _quark.Messages) -> int:
    found: Iterator[Message] = (Message(*row) for page in iter(messages.next_page, None) for row in page)
    first = next(found, None)
    if first is None and len(options.words) == 3:
        raise _missing(options)
    found = itertools.chain([first] if first else [], found)
    if options.json:
        for message in found:
            print(_as_json(message))
    else:
        rows = itertools.chain([_HEADINGS], map(_row, found))
        while block := list(itertools.islice(rows, _BLOCK)):
            print("\n".join(output.table(block, names=(0, 1, 3, 4, 8))))
    if messages.left_out():
        output.warn(f"{messages.left_out():,} more are behind these (hint: --all lists them)")
    return 0


def _row(message: Message) -> Tuple[str, ...]:
    age = cluster_text.duration(max(time.time() - message.sent, 0))
    words = (*message[:4], message.sender or "-", message.status, age, str(message.attempts), message.error)
    return tuple(map(output.printable, words))


def _as_json(message: Message) -> str:
    """The arguments stay a text, because parsing could round their numbers."""
    data = message.arguments
    arguments = data.decode(errors="replace") if message.encoding == "json" else base64.b64encode(data).decode()
    return json.dumps({**message._asdict(), "arguments": arguments})


def _change(options: Options, messages: _quark.Messages) -> int:
    """Retries or drops the messages."""
    last: Optional[Message] = None
    changed = too_old = 0
    with _waker(options, messages) as wake:
        for page in filter(None, iter(messages.next_page, None)):
            last = Message(*page[-1])
            done, refused = messages.retry(options.force) if options.action == "retry" else (messages.delete(), 0)
            changed, too_old = changed + done, too_old + refused
            if done and (options.action == "retry" or last.status != "aside"):
                wake()
    if len(options.words) == 3 and not changed and not too_old:
        raise _missing(options) if last is None else options.refused(why_unchanged(options.action, last))
    print(f"{changed} {'retried' if options.action == 'retry' else 'dropped'}")
    if changed and options.action == "retry":
        print("Calls with keys get their remembered answers again, also refusals.")
    if too_old:
        jobs = "1 job is older than its keys" if too_old == 1 else f"{too_old} jobs are older than their keys"
        print(f"quark: {jobs}, so repeated calls could take effect again (hint: --force retries anyway)", file=sys.stderr)
    return 1 if too_old else 0


def _missing(options: Options) -> Exception:
    actor_type, actor_id, message = options.words
    return options.refused(output.printable(f"{actor_type}/{actor_id} has no {'dead letter' if options.aside else 'message'} {message}"))


def why_unchanged(action: str, message: Message) -> str:
    """Returns the reason why a message was not retried or dropped."""
    if action == "retry" and message.status == "running":
        return "the message is running"
    if action == "retry" and not message.attempts:
        return "the message has not failed; it waits for its turn"
    return "a silo has just changed the message; try again"


@contextlib.contextmanager
def _waker(options: Options, messages: _quark.Messages) -> Iterator[Callable[[], None]]:
    """Provides a function that wakes the receivers of the current page. It joins the cluster when it is first needed."""
    client = options.client(Client) if options.membership or options.choice.membership else None
    is_started = False

    def wake() -> None:
        nonlocal client, is_started
        if client is not None and not is_started:
            try:
                client.start()
                is_started = True
            except QuarkError as error:
                client = None
                output.warn(f"silos notice the change within 10 s, because the cluster cannot be reached: {error}")
        if client is not None:
            messages.wake(client._native)

    try:
        yield wake
    finally:
        if client is not None and is_started:
            client.stop(0.0)  # No calls are in progress.
