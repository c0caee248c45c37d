"""The command ``quark state``."""

import argparse
import base64
import sys
import time
from typing import Callable, Tuple

from .. import _quark
from . import output, stores
from .options import Options, add_cluster_name
from .state_export import Record, Reminder, collection_lines, export_lines, keys, records, reminders
from .state_import import Import

HELP = "show, export, import and delete what a store holds of actors"
DESCRIPTION = """\
Reads and changes the states that silos with storage= keep, also while they run.

  quark state list [TYPE]        the actors, with size, schema, time and silo of the last write
  quark state show TYPE ID       one state; its logs and maps are named on standard error
  quark state show TYPE ID NAME  a log or a map, as lines of JSON
  quark state export [TYPE]      all states, logs, maps, reminders, messages and keys, as lines of JSON
  quark state import             writes such lines from standard input; without --replace, what exists stays
  quark state delete TYPE ID     deletes one state, with the actor's logs, maps and reminders; `quark forget` erases all
  quark state keys [TYPE]        the idempotency keys, with their expiry
  quark state reminders [TYPE]   the reminders, with the time of the next call
  quark state retry TYPE ID NAME reactivates a reminder that is a dead letter

A silo that runs the actor at the time of an import or a deletion notices it when it stores a change. That call fails with
CONFLICT, and the next one begins with what is stored. An export is no snapshot, so stop the silos to move a cluster.
`quark messages` shows the messages."""

ACTIONS = ("list", "show", "export", "import", "delete", "keys", "reminders", "retry")

#: The minimum and maximum number of arguments of each action: type, id, and the name of a collection or reminder.
_WORDS = {
    "list": (0, 1),
    "show": (2, 3),
    "export": (0, 1),
    "import": (0, 0),
    "delete": (2, 2),
    "keys": (0, 1),
    "reminders": (0, 1),
    "retry": (3, 3),
}

#: The seconds between two reports of progress.
_PROGRESS_INTERVAL = 5.0


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("action", metavar="ACTION", choices=ACTIONS, help=", ".join(ACTIONS))
    sub.add_argument("words", metavar="TYPE ID", nargs="*", default=[], help="an actor, as in Cart ann or Cart/ann")
    stores.add_option(sub)
    add_cluster_name(sub)
    sub.add_argument("--replace", action="store_true", help="let an import replace what exists")


def run(options: Options) -> int:
    """Carries out the action."""
    least, most = _WORDS[options.action]
    if len(options.words) == least - 1 > 0 and "/" in options.words[0].strip("/"):
        options.words[:1] = options.words[0].split("/", 1)
    if not least <= len(options.words) <= most:
        wanted = "TYPE ID" + {2: " [NAME]" * (most == 3), 3: " NAME"}[least] if least else "at most TYPE" if most else "nothing"
        raise options.refused(f"{options.action} takes {wanted} after it")
    store = stores.opened(options, may_be_new=options.action == "import")
    if options.action == "delete" and _has_messages(options, store):
        hint = " ".join(["quark messages list", *options.words])
        output.warn(f"the actor has messages; they and its keys stay, and a message starts it anew (hint: {hint})")
    if options.action == "import":
        try:
            print(Import(store, options.replace, output.warn).run(sys.stdin.buffer, _progress("read")))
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
    elif options.action == "keys":
        found = keys(_quark.Rows(store), *options.words)
        rows = [tuple(map(output.printable, (*actor, *name.split("\n", 1), _time(end / 1000)))) for actor, (name, end, _) in found]
        print("\n".join(output.table([("TYPE", "ID", "METHOD", "KEY", "UNTIL"), *rows], names=(0, 1, 2, 3))))
    elif options.action == "retry":
        if not store.retry(*options.words):
            raise options.refused(output.printable(f"{'/'.join(options.words[:2])} has no reminder {options.words[2]}"))
    else:
        record = _load(options, store)
        if options.action == "show":
            _show(options, store, record)
        elif not store.delete(record.actor_type, record.actor_id, record.tag):
            raise options.refused("a silo has just stored another state; try again")
        else:
            _warn_of_jobs(options)
    return 0


def _progress(verb: str) -> Callable[[], None]:
    """Returns the function that counts a line, and reports the count at intervals."""
    lines, last = 0, time.monotonic()

    def count() -> None:
        nonlocal lines, last
        lines += 1
        if time.monotonic() - last >= _PROGRESS_INTERVAL:
            last = time.monotonic()
            print(f"quark: {lines:,} lines {verb}", file=sys.stderr)

    return count


def _show(options: Options, store: _quark.Store, record: Record) -> None:
    rows = _quark.Rows(store)
    collections = {collection.name: collection for collection in rows.collections([record[:2]])[0]}
    if len(options.words) == 2:
        output.write(f"{_readable(record)}\n".encode())
        sys.stdout.flush()
        for name, collection in collections.items():
            positions = collection.positions
            what = f"map {name}" if positions is None else f"log {name}: {positions[1] - positions[0]} entries from position {positions[0]}"
            print(output.printable(what), file=sys.stderr)
        return
    name = options.words[2]
    if name not in collections:
        there = f"; it has {', '.join(collections)}" if collections else ""
        raise options.refused(output.printable(f"{record.actor_type}/{record.actor_id} has no log or map {name}{there}"))
    [first] = rows.first_pages([collections[name]])
    for line in collection_lines(rows, record, collections[name], first, output.warn, has_shapes=False):
        output.write(line + b"\n")


def _export(options: Options, store: _quark.Store) -> None:
    if "+cluster:" in str(options.storage).partition("/")[0] and (problem := _quark.Rows(store).gather_messages()):
        output.warn(f"the export may lack messages that are between two shards: {problem}")
    if store.has_intake():
        # The export has their keys, which would drop them if they were sent again.
        store.admit()
    stores.warn_of_intake(store)
    is_empty, count = True, _progress("written")
    for line in export_lines(store, output.warn, *options.words):
        output.write(line + b"\n")  # UTF-8, whatever the locale says.
        is_empty = False
        count()
    if is_empty:
        what = f"no state of the type {options.words[0]}" if options.words else "no state"
        output.warn(f"the cluster {options.cluster} has {what} in this store (hint: --cluster NAME chooses another one)")


def _warn_of_jobs(options: Options) -> None:
    if any(stores.admin(options).jobs(options.words[0], id=options.words[1])):
        hint = " ".join(["quark forget", *options.words])
        output.warn(f"the actor's jobs stay, with their arguments and results (hint: {hint})")


def _has_messages(options: Options, store: _quark.Store) -> bool:
    messages = _quark.Messages(store, options.words, False, (0, 0))
    while not messages.left_out() and messages.next_page() is not None:
        pass
    return messages.left_out() > 0


def _time(seconds: float, zone: str = "") -> str:
    return time.strftime(f"%Y-%m-%d %H:%M:%S{zone}", time.localtime(seconds))


def _load(options: Options, store: _quark.Store) -> Record:
    actor_type, actor_id = options.words[:2]
    found = store.load(actor_type, actor_id)
    if found is None:
        raise options.refused(output.printable(f"no state is stored for {actor_type}/{actor_id}"))
    return Record(*found)


def _row(record: Record) -> Tuple[str, ...]:
    words = (record.actor_type, record.actor_id, len(record.shown), record.schema, _time(record.written), record.silo)
    return tuple(output.printable(str(word)) for word in words)


def _reminder_row(reminder: Reminder) -> Tuple[str, ...]:
    every = reminder.cron or ("" if reminder.every is None else f"{reminder.every / 1000:g} s")
    words = (*reminder[:3], _time(reminder.due / 1000, "%z"), every, reminder.problem)
    return tuple(output.printable(word) for word in words)


def _readable(record: Record) -> str:
    """Returns a state as text: indented JSON for JSON and MessagePack, otherwise Base64."""
    import msgspec

    if record.encoding == "msgpack":
        plain = msgspec.json.encode(msgspec.msgpack.decode(record.shown))
    elif record.encoding == "json":
        plain = record.shown
    else:
        return base64.b64encode(record.shown).decode()
    return msgspec.json.format(plain, indent=2).decode()
