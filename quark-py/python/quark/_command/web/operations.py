"""What the page does to many jobs at once, and its views of failures, pauses, schedules and limits."""

import itertools
import math
import threading
import time
from datetime import datetime
from typing import Any, Callable, Optional

from ..._runtime.errors import QuarkError
from ..._workflows.jobs import JobInfo
from ...admin import Admin, JobSelection, Progress
from ...admin._filter import Filter, Found
from ...admin._selection import ACTIONS, ActionOptions, carry_out, causes_among, check_rate
from ..job_rows import rows_of
from ..masks import Masks, type_of
from ..options import UsageError
from .queries import LAST_TIME, Answer, Query, log

#: The thousands of jobs that a view reads at most. An action reads all.
_MOST_PAGES = 100
#: The most rows of a view.
_ROWS = 50
#: The seconds for which the page shows the report of an action that has ended: if it has taken all its jobs, and else.
_SHOWN_IF_WHOLE, _SHOWN_OTHERWISE = 10.0, 120.0


class _Stopped(Exception):
    """Somebody has stopped an action."""


def plain(value: Any) -> Any:
    """Returns named tuples as objects, and times in seconds."""
    if hasattr(value, "_asdict"):
        value = value._asdict()
    if isinstance(value, dict):
        return {name: plain(inner) for name, inner in value.items()}
    if isinstance(value, (list, tuple)):
        return list(map(plain, value))
    return value.timestamp() if isinstance(value, datetime) else value


def _described(query: Query) -> str:
    """Returns the filters for the log, without an argument or a fairness key, which may be personal."""
    names = ("type", "id", "method", "queue", "status", "error", "cause", "from", "to")
    filters = [f"{name}={query[name]!r}" for name in names if query[name]] + ["an argument"] * bool(query["argument"])
    filters += ["a fairness key"] * bool(query["fairness_key"])
    return f"with {', '.join(filters) or 'no filter'}"


def _action_options(query: Query) -> ActionOptions:
    rate = query.number("rate")
    check_rate(rate)
    return ActionOptions(rate, force=bool(query["force"]), without_signals=bool(query["without_signals"]))


class _Run:
    """An action on many jobs, on a thread of its own."""

    def __init__(self, jobs: JobSelection, action: str, options: ActionOptions, filters: str) -> None:
        self._action, self._progress, self._is_stopped = action, Progress(0, 0, ()), False
        self._filters = filters
        self._error: Optional[str] = None
        self._shown_until = math.inf
        self._thread = threading.Thread(target=self._run, args=(jobs, options), name="quark-action", daemon=True)
        self._thread.start()

    def _run(self, jobs: JobSelection, options: ActionOptions) -> None:
        try:
            self._watch(Progress(jobs.count(self._action), 0, ()))
            jobs._apply(self._action, options, self._watch)
        except _Stopped:
            pass
        except QuarkError as error:
            self._error = error.message
        log(f"{self._action}: {self._progress.done} of {self._progress.total} jobs {self._filters}")

    def _watch(self, progress: Progress) -> None:
        self._progress = progress
        if self._is_stopped:
            raise _Stopped

    def stop(self) -> None:
        self._is_stopped = True

    @property
    def is_running(self) -> bool:
        return self._thread.is_alive()

    @property
    def is_outdated(self) -> bool:
        return time.monotonic() > self._shown_until

    def shown(self) -> Answer:
        """The first call after its end begins the time until it is outdated."""
        is_running, progress = self.is_running, self._progress
        if not is_running:
            is_whole = progress.done == progress.total and self._error is None
            end = time.monotonic() + (_SHOWN_IF_WHOLE if is_whole else _SHOWN_OTHERWISE)
            self._shown_until = min(self._shown_until, end)
        facts = {"action": self._action, "is_running": is_running, "left": progress.left, "error": self._error}
        return {**plain(progress), **facts}


class Operations:
    """Each view and change takes a query, and returns plain data."""

    def __init__(self, admin: Admin) -> None:
        self._admin, self._native = admin, admin._native
        self._runs: dict[int, _Run] = {}
        self._numbers = itertools.count(1)
        self.views: dict[str, Callable[[Query], Answer]] = {
            "found": self._found,
            "causes": self._causes,
            "count": self._count,
            "signals": lambda query: {"signals": self._native.signals([query["id"]])},
            "runs": self._shown_runs,
            "paused": lambda _: plain(admin.paused()),
            "schedules": lambda _: {
                "schedules": plain(admin.schedules()[:1000]),
                "limits": plain(admin.limits()[:1000]),
            },
        }
        self.changes: dict[str, Callable[[Query], Answer]] = {
            "act": self._act,
            "end-run": self._end_run,
            "run-again": self._run_again,
            "pause": self._logged("paused", lambda query: admin.pause(query["subject"])),
            "resume": self._logged("resumed", lambda query: admin.resume(query["subject"])),
            "end-wait": self._logged(
                "ended a wait of", lambda query: admin.end_wait(query["subject"], query["step"] or None)
            ),
            "run-now": self._logged(
                "ran", lambda query: admin.run_now(query["subject"], query["name"], id=query["id"])
            ),
            "pause-schedule": self._logged(
                "paused", lambda query: admin.pause_schedule(query["subject"], query["name"], id=query["id"])
            ),
            "resume-schedule": self._logged(
                "resumed", lambda query: admin.resume_schedule(query["subject"], query["name"], id=query["id"])
            ),
            "forget": self._forget,
        }

    @staticmethod
    def _logged(verb: str, change: Callable[[Query], object]) -> Callable[[Query], Answer]:
        def answer(query: Query) -> Answer:
            query.required("subject")
            change(query)
            log(f"{verb} {query['subject']} {query['name']}".strip())
            return {}

        return answer

    def _shown_runs(self, query: Query) -> Answer:
        for number in [number for number, run in list(self._runs.items()) if run.is_outdated]:
            self._runs.pop(number, None)
        return {"runs": {number: run.shown() for number, run in list(self._runs.items())}}

    def _filter(self, query: Query, status: str = "") -> Filter:
        secrets = self._native.secrets() if query["argument"] else {}

        def visible(job: JobInfo, encoding: str, data: bytes) -> tuple[str, bytes]:
            """A search must not confirm the guess of a secret."""
            return Masks(secrets.get(type_of(job.id), ())).visible(encoding, data, "", job.method)

        times = (query.number("from") or 0, query.number("to") or LAST_TIME)
        texts = query["error"], query["cause"], query["argument"]
        queue = query["queue"], self._native.task_queues() if query["queue"] else {}
        status, key = query["status"] or status, query["fairness_key"]
        return Filter(*query.actors(), query["method"], status, times, *texts, *queue, key, visible=visible)

    def _read(self, conditions: Filter) -> tuple[list[Found], bool]:
        pages = conditions.pages(self._native)
        found = list(itertools.chain.from_iterable(itertools.islice(pages, _MOST_PAGES)))
        return found, next(pages, None) is not None

    def _found(self, query: Query) -> Answer:
        found, is_partial = self._read(self._filter(query))
        jobs = sorted((one.job for one in found), key=lambda job: job.ended or job.sent, reverse=True)
        first = query.number("skip") or 0
        following = first + _ROWS if first + _ROWS < len(jobs) else None
        rows = [plain(row.fields_for_page()) for row in rows_of(self._native, jobs[first:][:_ROWS])]
        return {"jobs": rows, "count": len(jobs), "is_partial": is_partial, "next": following}

    def _causes(self, query: Query) -> Answer:
        found, is_partial = self._read(self._filter(query, "problem"))
        causes = causes_among(iter(found))
        return {"causes": plain(causes[:_ROWS]), "others": len(causes[_ROWS:]), "is_partial": is_partial}

    def _count(self, query: Query) -> Answer:
        """Also returns the end of time that keeps an action to these jobs."""
        end = min(query.number("to") or LAST_TIME, int(1000 * time.time()) + 1)
        jobs = JobSelection(self._native, self._filter(query.with_number("to", end)))
        answer = {"count": jobs.count(query["action"]), "to": end}
        return {**answer, "signals": jobs._signals()} if query["action"] == "run-again" else answer

    def _act(self, query: Query) -> Answer:
        if query["action"] not in ACTIONS:
            raise query.wrong("action", f"must be one of {', '.join(ACTIONS)}")
        options = _action_options(query)
        jobs = JobSelection(self._native, self._filter(query))
        self._runs[next(self._numbers)] = _Run(jobs, query["action"], options, _described(query))
        return {}

    def _end_run(self, query: Query) -> Answer:
        """Stops an action, or removes the report of one that has ended."""
        number = query.number("number") or 0
        if (run := self._runs.get(number)) is not None and run.is_running:
            run.stop()
        else:
            self._runs.pop(number, None)
        return {}

    def _run_again(self, query: Query) -> Answer:
        result = carry_out(self._native, "run-again", [(query["id"], None)], _action_options(query), None)
        for skipped in result.skipped:
            raise UsageError(f"The job {skipped.reason}.", "quark web")
        log(f"ran again the job {query['id']}")
        return {}

    def _forget(self, query: Query) -> Answer:
        erased = self._admin.forget(query.required("subject"), query["id"] or None, timeout=10)
        log(f"erased {query['subject']} {query['id']}".strip())
        return {**plain(erased), "jobs": len(erased.jobs)}
