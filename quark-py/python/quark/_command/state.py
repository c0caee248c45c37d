"""The command ``quark state``."""

import argparse
import base64
import sys
import time
from typing import Tuple

from .. import _quark
from . import output, stores
from .options import Options
from .state_transfer import Record, Reminder, export_lines, import_lines, records, reminders

HELP = "show, export, import and delete the stored states of actors, and their reminders"
DESCRIPTION = """\
Reads and changes the states that silos with storage= keep, also while they run.

  quark state list [TYPE]        the actors, with size, schema, time and silo of the last write
  quark state show TYPE ID       one state
  quark state export [TYPE]      all states and reminders, as lines of JSON
  quark state import             writes such lines from standard input; without --replace, what exists stays
  quark state delete TYPE ID     deletes one state and the actor's reminders
  quark state reminders [TYPE]   the reminders, with the time of the next call
  quark state retry TYPE ID NAME calls a reminder that was set aside again

A silo that runs the actor at the time of an import or a deletion notices it when it stores a change. That call fails with
CONFLICT, and the next one begins with what is stored. Export, import and delete leave out messages and the keys of calls."""

ACTIONS = ("list", "show", "export", "import", "delete", "reminders", "retry")

#: The minimum and maximum number of arguments of each action: type, id, and the name of a reminder.
_WORDS = {
    "list": (0, 1),
    "show": (2, 2),
    "export": (0, 1),
    "import": (0, 0),
    "delete": (2, 2),
    "reminders": (0, 1),
    "retry": (3, 3),
}

#: The warnings of the actions that pass over messages.
_WITHOUT_MESSAGES = {
    "export": "the store has messages, and the export has neither them nor the keys of calls; a restore from it loses both",
    "import": "the store has messages; they and the keys of calls stay, and apply to the imported states",
    "delete": "the actor has messages; they and its keys stay, and a message starts it anew",
}


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("action", metavar="ACTION", choices=ACTIONS, help=", ".join(ACTIONS))
    sub.add_argument("words", metavar="TYPE ID", nargs="*", default=[], help="an actor, as in Cart ann")
    stores.add_option(sub)
    sub.add_argument(
        "--cluster",
        metavar="NAME",
        default=_quark.variable("QUARK_CLUSTER") or "quark",
        help="the cluster's name (default: quark)",
    )
    sub.add_argument("--replace", action="store_true", help="let an import replace existing states and reminders")


def run(options: Options) -> int:
    """Carries out the action."""
    least, most = _WORDS[options.action]
    if not least <= len(options.words) <= most:
        wanted = "TYPE ID" + " NAME" * (least == 3) if least else "at most TYPE" if most else "nothing"
        raise options.refused(f"{options.action} takes {wanted} after it")
    store = stores.opened(options, may_be_new=options.action == "import")
    if options.action in _WITHOUT_MESSAGES and _has_messages(options, store):
        output.warn(f"{_WITHOUT_MESSAGES[options.action]} (hint: {' '.join(['quark messages list', *options.words])})")
    if options.action == "import":
        try:
            print(import_lines(store, sys.stdin.buffer, options.replace))
        except ValueError as error:
            raise options.refused(output.printable(str(error))) from None
    elif options.action == "list":
        rows = [_row(record) for record in records(store, *options.words)]
        print("\n".join(output.table([("TYPE", "ID", "BYTES", "SCHEMA", "WRITTEN", "BY"), *rows], names=(0, 1, 5))))
    elif options.action == "export":
        _export(options, store)
    elif options.action == "reminders":
        rows = [_reminder_row(reminder) for reminder in reminders(store, *options.words)]
        print("\n".join(output.table([("TYPE", "ID", "NAME", "DUE", "EVERY", "PROBLEM"), *rows], names=(0, 1, 2, 5))))
    elif options.action == "retry":
        if not store.retry(*options.words):
            raise options.refused(output.printable(f"{'/'.join(options.words[:2])} has no reminder {options.words[2]}"))
    else:
        record = _load(options, store)
        if options.action == "show":
            print(_readable(record))
        elif not store.delete(record.actor_type, record.actor_id, record.tag):
            raise options.refused("a silo has just stored another state; try again")
    return 0


def _export(options: Options, store: _quark.Store) -> None:
    is_empty = True
    for line in export_lines(store, output.warn, *options.words):
        sys.stdout.buffer.write(line + b"\n")  # UTF-8, whatever the locale says.
        is_empty = False
    if is_empty:
        what = f"no state of the type {options.words[0]}" if options.words else "no state"
        output.warn(f"the cluster {options.cluster} has {what} in this store (hint: --cluster NAME chooses another one)")


def _has_messages(options: Options, store: _quark.Store) -> bool:
    messages = _quark.Messages(store, options.words, False, (0, 0))
    while not messages.left_out() and messages.next_page() is not None:
        pass
    return messages.left_out() > 0


def _time(seconds: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(seconds))


def _load(options: Options, store: _quark.Store) -> Record:
    actor_type, actor_id = options.words
    found = store.load(actor_type, actor_id)
    if found is None:
        raise options.refused(output.printable(f"no state is stored for {actor_type}/{actor_id}"))
    return Record(*found)


def _row(record: Record) -> Tuple[str, ...]:
    words = (record.actor_type, record.actor_id, len(record.data), record.schema, _time(record.written), record.silo)
    return tuple(output.printable(str(word)) for word in words)


def _reminder_row(reminder: Reminder) -> Tuple[str, ...]:
    every = "" if reminder.every is None else f"{reminder.every / 1000:g} s"
    words = (*reminder[:3], _time(reminder.due / 1000), every, reminder.problem)
    return tuple(output.printable(word) for word in words)


def _readable(record: Record) -> str:
    """Returns a state as text: indented JSON for JSON and MessagePack, otherwise Base64."""
    import msgspec

    if record.encoding == "msgpack":
        plain = msgspec.json.encode(msgspec.msgpack.decode(record.data))
    elif record.encoding == "json":
        plain = record.data
    else:
        return base64.b64encode(record.data).decode()
    return msgspec.json.format(plain, indent=2).decode()
