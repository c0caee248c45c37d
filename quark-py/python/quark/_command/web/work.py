"""What the page reads from the store, and what it changes there. Each answer is one page of plain data."""

import json
import time
from typing import Any, Callable, Dict, List, Optional, Tuple

from ... import _quark
from ..._values import secrets
from ..._workflows.jobs import job_info
from ...admin._workers import backlog_of
from ...blocking import Client
from .. import crashes, jobs, stores
from ..job_rows import JobRow, error_text, rows_of
from ..masks import Masks, type_of
from ..messages import MOST, Message, why_unchanged
from ..options import Options
from ..state_export import Record
from .operations import Operations, plain
from .queries import LAST_TIME, Answer, Query, log
from .survey import Survey

#: The number of jobs, messages or items on a page.
PAGE = 50
#: The number of steps on a page.
STEPS = 200
#: The seconds of a chart.
_SPANS = {"": 3600, "hour": 3600, "day": 24 * 3600}


class TooOld(Exception):
    """A retry needs force."""


class Work:
    """The jobs, messages and states of a store. It surveys the store during a ``with`` block."""

    def __init__(self, options: Options, store: _quark.Store, client: Client) -> None:
        self._options, self._store, self._client = options, store, client
        self._catalog = _quark.Catalog(store)
        self._survey = Survey(self._catalog)
        self._admin = stores.admin(options)
        operations = Operations(self._admin)
        self.views: Dict[str, Callable[[Query], Answer]] = {
            **operations.views,
            "totals": self._totals,
            "queues": self._queues,
            "chart": self._chart,
            "jobs": self._jobs,
            "job": self._job,
            "messages": self._messages,
            "queue": self._queue,
            "actor": self._actor,
            "collection": self._collection,
        }
        self.changes: Dict[str, Callable[[Query], Answer]] = {
            **operations.changes,
            "retry-job": self._retry_job,
            "cancel-job": self._cancel_job,
            "dismiss-job": self._dismiss_job,
            "retry-message": lambda query: self._change_message("retry", query),
            "drop-message": lambda query: self._change_message("drop", query),
        }

    def __enter__(self) -> "Work":
        self._survey.start()
        return self

    def __exit__(self, *error: Any) -> None:
        self._survey.stop()

    # Views

    def _masks(self, actor_type: str) -> Masks:
        return Masks(self._admin._native.secrets().get(actor_type, ()))

    def _totals(self, query: Query) -> Answer:
        return {"survey": self._survey.look(), "types": self._catalog.totals(), "course": self._survey.course(query["type"])}

    def _queues(self, query: Query) -> Answer:
        store, report = self._admin._native, json.loads(self._client._native.look(None))
        return {"crashes": crashes.problems(store, report), **plain(backlog_of(store, report))}

    def _chart(self, query: Query) -> Answer:
        if query["span"] not in _SPANS:
            raise query.wrong("span", "must be hour or day")
        return dict(json.loads(self._catalog.chart(_SPANS[query["span"]])))

    def _jobs(self, query: Query) -> Answer:
        times = (query.number("from") or 0, query.number("to") or LAST_TIME)
        before = query.key("before", Tuple[int, str])
        found, counts, is_partial, last = self._catalog.jobs(query.actors(), query["status"], times, before, min(query.number("most") or PAGE, PAGE))
        rows = [plain(row.fields_for_page()) for row in rows_of(self._admin._native, map(job_info, found))]
        return {"jobs": rows, "counts": counts, "is_partial": is_partial, "next": last and json.dumps(last)}

    def _look(self, query: Query) -> Answer:
        """What is shown of a single id need not wait for the survey."""
        if query["whole"] and query["id"]:
            for actor_type in [query["type"]] if query["type"] else self._catalog.totals():
                self._catalog.refresh(actor_type, query["id"])
        return self._survey.look()

    def _job(self, query: Query) -> Answer:
        (job, story), first = self._catalog.story(query["id"]), query.number("step") or 0
        info = job_info(job)
        masks, method = self._masks(type_of(info.id)), info.method
        steps = story["steps"][first : first + STEPS]
        for step in steps:
            step.update(result=masks.text(step["result"][0], step["result"][1], secrets.step(step["name"])), shown_error=error_text(step["error"]))
        (encoding, arguments), (_, result) = story["arguments"], story["result"]
        row = JobRow.of(info, masks, encoding, arguments)
        values = {"result": masks.text(encoding, result, secrets.result(method)), "context": info.context}
        return {**story, **plain(row.fields_for_page()), **values, "steps": steps, "step_count": len(story["steps"]), "now": time.time()}

    def _messages(self, query: Query) -> Answer:
        """Returns the fronts of the queues that have waited longest."""
        choices = {"": None, "waiting": False, "aside": True}
        if query["status"] not in choices:
            raise query.wrong("status", "must be waiting or aside")
        survey, after, shown = self._look(query), query.key("after", Tuple[int, str, str, str]), 0
        found = self._catalog.queues(query.actors(), choices[query["status"]], after, PAGE + 1)
        queues: List[Answer] = []
        for key, length in found[:PAGE]:
            messages = self._read(key[1:], None, MOST)
            queues.append({"type": key[1], "id": key[2], "queue": key[3], "length": length, "messages": messages})
            shown += len(messages)
            if shown >= PAGE:
                break
        return {"survey": survey, "queues": queues, "next": json.dumps(found[len(queues) - 1][0]) if len(found) > len(queues) else None}

    def _queue(self, query: Query) -> Answer:
        queue = (*query.actor(), query["queue"])
        messages = self._read(queue, query.number("after"), PAGE)
        # Large messages make a short page.
        has_more = bool(messages and self._read(queue, int(messages[-1]["position"]), 1))
        return {"messages": messages, "next": messages[-1]["position"] if has_more else None}

    def _read(self, queue: Tuple[str, str, str], after: Optional[int], most: int) -> List[Answer]:
        masks = self._masks(queue[0])
        found = ((position, due, Message(*row)) for position, due, row in self._catalog.messages(queue, after, most))
        return [
            {**message._asdict(), "arguments": masks.arguments(message.encoding, message.arguments, message.method), "position": str(position), "due": due / 1000}
            for position, due, message in found
        ]

    def _actor(self, query: Query) -> Answer:
        record = self._record(query)
        if record is None:
            return {"record": None, "collections": []}
        fields = {"written": record.written, "silo": record.silo, "schema": record.schema, "bytes": len(record.shown)}
        [collections] = _quark.Rows(self._store).collections([query.actor()])
        return {
            "record": {**fields, "state": self._masks(query["type"]).text(record.encoding, record.shown, secrets.WHOLE_STATE)},
            "collections": [{"name": one.name, "positions": one.positions} for one in collections],
        }

    def _record(self, query: Query) -> Optional[Record]:
        found = self._store.load(*query.actor())
        return None if found is None else Record(*found)

    def _collection(self, query: Query) -> Answer:
        """Returns entries of a log, the newest first, or pairs of a map."""
        actor, name, rows, record = query.actor(), query["name"], _quark.Rows(self._store), self._record(query)
        collection = next((one for one in rows.collections([actor])[0] if one.name == name), None)
        if record is None or collection is None:
            raise query.wrong("name", "the actor has no such log or map")
        if collection.positions is None:
            items = rows.pairs(actor, name, query["after"] or None)[:PAGE]
            has_more = bool(items and rows.pairs(actor, name, items[-1][0]))
        else:
            first, end = collection.positions
            end = min(query.number("after") or end, end)
            start, items = max(first, end - PAGE), []
            has_more = start > first
            while start < end and (page := rows.entries(actor, name, start)):
                items[:0] = [(str(position), item) for position, item in reversed(page) if position < end]
                start = page[-1][0] + 1
        masks = self._masks(actor[0])
        shown = [(key, masks.text(record.encoding, data, secrets.collection(name))) for key, (_, data) in items]
        return {"is_log": collection.positions is not None, "items": shown, "next": items[-1][0] if has_more and items else None}

    # Changes

    def _retry_job(self, query: Query) -> Answer:
        self._store.jobs().job(query["id"]).retry(None, bool(query["force"]))
        return self._announce("retried", query["id"])

    def _cancel_job(self, query: Query) -> Answer:
        jobs.cancel(self._options, self._store, self._admin, query["id"], is_forced=False)
        return self._announce("cancelled", query["id"])

    def _dismiss_job(self, query: Query) -> Answer:
        self._catalog.dismiss(query["id"])
        return self._announce("dismissed", query["id"])

    def _announce(self, verb: str, job: str) -> Answer:
        log(f"{verb} the job {job}")
        self._catalog.announce(self._client._native, job)
        return {}

    def _change_message(self, action: str, query: Query) -> Answer:
        messages = _quark.Messages(self._store, [*query.actor(), query["message"]], False, (None, None))
        page = next(filter(None, iter(messages.next_page, None)), None)
        if page is None:
            raise query.wrong("message", "the actor has no such message; it may have been handled meanwhile")
        changed, too_old = messages.retry(bool(query["force"])) if action == "retry" else (messages.delete(), 0)
        if too_old:
            raise TooOld("This job is older than its keys, so the calls that it repeats can take effect again.")
        if not changed:
            raise self._options.refused(why_unchanged(action, Message(*page[0])))
        log(f"{'retried' if action == 'retry' else 'dropped'} the message {query['message']} for {'/'.join(query.actor())}")
        messages.wake(self._client._native)
        self._catalog.refresh(*query.actor())
        return {}
