"""The program of the tests of atomic code in workers. Each way to stop has a ledger of its own, beside the store."""

import time

import sqlalchemy
from sqlalchemy.orm import sessionmaker

import quark
import quark.sqlalchemy
from chores import note, noted

RETRY = quark.Retry(attempts=10, pauses=(0.01, 0.01))
ROWS = 10


def sessions_of(ledger: str):
    return sessionmaker(sqlalchemy.create_engine(f"sqlite:///{ledger}.db", poolclass=sqlalchemy.NullPool))


def copy_into(ledger: str):
    @quark.sqlalchemy.atomic(sessions_of(ledger))
    def copy() -> None:
        """Resumes from its progress. Its first run stalls after three rows, and returns when it is told to stop."""
        job, is_first = quark.current_job(), f"stalls {ledger}" not in noted()
        for number in range(job.progress or 0, ROWS):
            if is_first and number == 3:
                note(f"stalls {ledger}")
                while not quark.current_request().is_abandoned:
                    time.sleep(0.002)
                return
            quark.sqlalchemy.session().execute(sqlalchemy.text(f"INSERT INTO line VALUES ({number})"))
            job.report(number + 1)

    return copy


timed_task = quark.task(name="timed_task", attempt_timeout=1, retry=RETRY)(copy_into("timed_task"))


@quark.task(retry=RETRY)
def timed_step() -> None:
    quark.step("copy", copy_into("timed_step")).timeout(1).blocking()


@quark.task(retry=RETRY, grace=60)
def stopped_step() -> None:
    quark.step("copy", copy_into("stopped_step")).blocking()


@quark.task(retry=RETRY)
def killed_step() -> None:
    quark.step("copy", copy_into("killed_step")).blocking()


@quark.task
@quark.sqlalchemy.atomic(sessions_of("slow_commit"))
def slow_commit() -> None:
    def hang(_connection) -> None:
        note("commits")
        while "go on" not in noted():
            time.sleep(0.01)

    sqlalchemy.event.listen(quark.sqlalchemy.session().connection(), "commit", hang)
