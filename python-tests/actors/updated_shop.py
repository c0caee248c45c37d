"""The program of `test_update.py`, which runs on this release and on the last.

`quark run` makes it a worker. As a script it is a client, which answers each line with the value of that expression.
"""

import json
import os
import sys

import quark
import quark.sql


def note(label: str) -> str:
    with open("ledger", "a") as ledger:
        ledger.write(f"{label}\n")
    return label


@quark.task
def record(label: str) -> str:
    return note(label)


@quark.task
async def order(label: str) -> str:
    await quark.step("reserve", note, f"{label} reserved")
    await quark.until("paid")
    return await quark.step("ship", note, f"{label} shipped")


def start(label, key=None):
    return record.using(idempotency_key=key).start(label).id


def start_many(labels):
    """Each label is also a key."""
    return [job.id for job in quark.start_many(record.using(idempotency_key=label).prepare(label) for label in labels)]


def start_in_transaction(label, key=None):
    import psycopg

    with psycopg.connect(os.environ["QUARK_STORAGE"]) as connection, connection.transaction():
        return quark.sql.start(connection, record.using(idempotency_key=key), label)


if __name__ == "__main__":
    for line in sys.stdin:
        try:
            answer = {"value": eval(line)}
        except Exception as error:
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)
