"""The command ``quark jobs``."""

import argparse
import contextlib
import json
import sys
from datetime import datetime, timezone
from typing import Any

from .. import _quark
from .._runtime.errors import InvalidArgumentError
from .._workflows.jobs import StepInfo, job_info, step_infos
from ..admin import Admin, _is_job
from ..admin._selection import ACTIONS as BULK
from ..admin._selection import announce
from . import arguments, job_filters, job_list, job_names, output, stores
from .job_rows import error_text, time_taken
from .masks import type_of
from .options import Options, add_cluster
from .output import time_text

#: The characters of the arguments and of the result that `show` prints without `--json`.
_LONGEST_VALUE = 500

HELP = "find jobs, and retry, cancel or pause one or many"
DESCRIPTION = """\
Reads and changes the jobs that silos with storage= keep, also while they run.

  quark jobs list [TYPE]      those that have not ended, and those that are retained
  quark jobs causes [TYPE]    the failures by their causes, with counts
  quark jobs show JOB         one job, with its traceback, steps and waits
  quark jobs check MODULES    before a deploy: what the stored jobs would do with this code; changes nothing

  quark jobs retry JOBS       resumes them at the steps that have failed; one JOB that waits looks again
  quark jobs run-again JOBS   starts a new job with the arguments and signals of each that has sent compensations
  quark jobs cancel JOBS      cancels them; they then send the compensations of their steps
  quark jobs dismiss JOBS     clears the alert about jobs that you have dealt with

  quark jobs pause TYPE|JOB   lets no further step begin, until
  quark jobs resume TYPE|JOB
  quark jobs paused           what is paused
  quark jobs wake JOB [STEP]  ends its delay, sleep or timeout, or the pause before its next attempt
  quark jobs signal JOB NAME [VALUE]
                              stores a value for its quark.until(NAME): JSON, a string or @FILE, by default true

JOB is an id from the list, or a name from the page, such as process/3. TYPE is a task or an actor type. JOBS are
several of those, or a TYPE and filters; the command then counts them, and asks first."""

ACTIONS = ("list", "causes", "show", *BULK, "pause", "resume", "paused", "wake", "signal", "check")
#: The actions that each flag is for.
_FLAGS = {
    **dict.fromkeys(job_filters.FILTERS, ("list", "causes", *BULK)),
    **dict.fromkeys(("rate", "yes"), tuple(BULK)),
    "all": ("list", *BULK),
    "json": ("list", "causes", "show"),
    **dict.fromkeys(("strict", "no_strict"), ("check",)),
    "force": ("retry", "run-again", "cancel", "pause"),
    "without_signals": ("run-again",),
}
#: The least and the most words after an action that needs a subject, and their names.
_WORDS = {
    "show": (1, 1, "the id of a job; `quark jobs list` has them"),
    "check": (1, sys.maxsize, "the modules of the new code, as `quark run` does"),
    "pause": (1, 1, "a type, a task or the id of a job"),
    "resume": (1, 1, "a type, a task or the id of a job"),
    "paused": (0, 0, "nothing"),
    "wake": (1, 2, "JOB [STEP]"),
    "signal": (2, 3, "JOB NAME [VALUE]"),
}


def add_options(sub: argparse.ArgumentParser) -> None:
    """Adds the arguments of the command."""
    sub.add_argument("action", metavar="ACTION", choices=ACTIONS, help=", ".join(ACTIONS))
    subject = "a task, an actor type, the id of a job, or its name on the page, as in process/3"
    sub.add_argument("subject", metavar="TYPE | JOB", nargs="?", type=job_filters.trimmed, help=subject)
    sub.add_argument("words", metavar="WORD", nargs="*", default=[], help="further ids or modules, a step, or a signal")
    stores.add_option(sub)
    job_filters.add_options(sub)
    sub.add_argument("--json", action="store_true", help="print lines of JSON; show has the results of steps too")
    force = "also where calls may take effect again; let a held job drop unknown fields; pause any type"
    sub.add_argument("--force", action="store_true", help=force)
    sub.add_argument("--strict", action="store_true", help="the default of check")
    lenient = "check only warns of tasks and actors that the code lacks, and of jobs that it could not check"
    sub.add_argument("--no-strict", action="store_true", help=lenient)
    sub.add_argument("--without-signals", action="store_true", help="run-again sends no signal of the old job again")
    add_cluster(sub)


def run(options: Options) -> int:
    """Carries out the action."""
    words = [word for word in (options.subject, *options.words) if word is not None]
    words = list(map(job_filters.trimmed, words)) if options.action in BULK else words
    if options.action != "check" and any("/" in word for word in words):
        words = _with_whole_ids(options, words)
    _check(options, words)
    if options.action == "check":
        from . import job_check  # The other actions need no silo.

        return job_check.run(options, words)
    store, admin = stores.opened(options), stores.admin(options)
    if options.action in BULK:
        return _act(options, store, admin, words)
    if options.action == "list":
        _warn_if_none(options, admin, job_list.print_jobs(options, store, admin))
    elif options.action == "causes":
        _causes(options, admin)
    elif options.action == "show":
        job = store.jobs().job(words[0])
        _show(options, store, job, _quark.Catalog(store).story(words[0])[1])
    elif options.action == "signal":
        _signal(options, store, *words)
        announce(admin._native)
        print("sent")
    elif options.action == "wake":
        print(output.printable(f"ended the wait for {admin.end_wait(*words)}"))
    elif options.action == "pause":
        print("paused" if admin.pause(words[0], force=options.force) else "it is paused already")
        if admin.schedules(words[0]):
            output.warn("each of its schedules keeps one job, which stands for all its times until the resumption")
    elif options.action == "paused":
        types, jobs = admin.paused()
        rows = [*((name, time_text(since)) for name, since in types.items()), *((job.id, "") for job in jobs)]
        output.print_table(("PAUSED", "SINCE"), rows, ())
    elif admin.resume(words[0]):
        print("resumed")
    else:
        raise options.refused(
            output.printable(f"{words[0]} is not paused by itself; `quark jobs paused` tells what is")
        )
    return 0


def _with_whole_ids(options: Options, words: list[str]) -> list[str]:
    """Replaces the short names of jobs by their ids. In a search, one stands for a type and ``--id``."""
    admin = stores.admin(options)
    if options.action not in ("list", "causes") and not job_filters.has_filters(options):
        names = len(words) if options.action in BULK else 1
        return [*(job_names.job_id(options, admin, word) for word in words[:names]), *words[names:]]
    if options.id is None and (name := job_names.type_and_id(admin, words[0])):
        options.subject, options.id = name
    return [str(options.subject), *words[1:]]


def _check(options: Options, words: list[str]) -> None:
    for flag, actions in _FLAGS.items():
        if getattr(options, flag) not in (None, False) and options.action not in actions:
            raise options.refused(f"--{flag.replace('_', '-')} is not for {options.action}")
    takes_many = options.action in BULK and all(map(_is_job, words))
    least, most, wanted = _WORDS.get(options.action, (0, len(words) if takes_many else 1, ""))
    if len(words) < least or len(words) > most and options.action in ("signal", "wake", "paused"):
        raise options.refused(f"{options.action} takes {wanted}")
    if len(words) > most:
        raise options.refused(output.printable(f"unrecognized arguments: {' '.join(words[most:])}"))
    if takes_many and words and job_filters.has_filters(options):
        raise options.refused(f"{options.action} takes either the ids of jobs or filters")


def _act(options: Options, store: _quark.Store, admin: Admin, words: list[str]) -> int:
    # A type seldom has a colon, so without a filter that is a mistyped id.
    if not words or not (_is_job(words[0]) or ":" in words[0] and not job_filters.has_filters(options)):
        return job_filters.act_on_filter(options, admin)
    if len(words) > 1 or options.action == "run-again":
        code = job_filters.act_on_ids(options, admin, words)
        if len(words) == 1 and code == 0:
            print(output.printable(f"the new job is {job_info(store.jobs().job(words[0]).info(None)).run_again_as}"))
        return code
    job = store.jobs().job(words[0])
    if options.action == "retry":
        job.retry(None, options.force)
    elif options.action == "dismiss":
        _quark.Catalog(store).dismiss(words[0])
    else:
        _warn_of_unsettled_steps(words[0], cancel(options, store, admin, words[0], options.force))
    announce(admin._native)
    print(job_filters.DONE[options.action])
    return 0


def _signal(options: Options, store: _quark.Store, job: str, name: str, value: str = "true") -> None:
    encoded = arguments.value(options, value)
    steps = _quark.Catalog(store).story(job)[1]["steps"]
    waits = [step["name"] for step in steps if step["is_wait"] and step["status"] == "waiting"]
    store.jobs().job(job).signal(None, (name, encoded.encode(errors="replace"), None))
    if waits and not any(f"/{wait}".endswith(f"/{name}") for wait in waits):
        names = ", ".join(map(repr, waits))
        output.warn(f"the job now waits for {names}, not for {name!r}; the signal is kept for a later wait")


def cancel(options: Options, store: _quark.Store, admin: Admin, id: str, is_forced: bool) -> list[str]:
    """Cancels a job, and returns the steps that it has to finish first. Refuses a job that has ended together with
    its loop, and an undo unless it `is_forced`.
    """
    job = store.jobs().job(id)
    info = job_info(job.info(None))
    if info.ended is not None:
        if admin._native.apply("cancel", [(id, None)], force=False, without_signals=False) == [None]:
            return []
        raise options.refused(f"the job has ended already, as {info.status}")
    story = _quark.Catalog(store).story(id)[1]
    if not is_forced and story["is_undo"]:
        raise options.refused("the job is a compensation of another job; `quark jobs cancel --force` cancels it anyway")
    job.cancel(None)
    return list(story["unsettled_steps"])


def _warn_of_unsettled_steps(id: str, steps: list[str]) -> None:
    for step in steps:
        output.warn(
            f"the job ends only after its step {step!r}, which has a compensation, and so runs again after a crash or a"
            f" failure; if it crashes workers, `quark jobs pause {type_of(id)}` holds it back"
        )


def _causes(options: Options, admin: Admin) -> None:
    causes = job_filters.selection(options, admin).causes()
    if options.json:
        output.print_json({**cause._asdict(), "example": cause.example._asdict()} for cause in causes)
    for cause in () if options.json else causes:
        sent = f", {cause.undo_sent:,} of them with compensations sent" if cause.undo_sent else ""
        print(output.printable(f"{output.some(cause.jobs, 'job')}{sent}: {cause.text}"))
        print(output.fitting(output.printable(f"    such as {cause.example.id}")))
        print(output.fitting(output.printable(f"    {error_text(cause.example.error)}")))
    if not causes and not options.json:
        print("no failures")
    _warn_if_none(options, admin, len(causes))


def _warn_if_none(options: Options, admin: Admin, count: int) -> None:
    if count == 0 and not options.json and (mistake := job_filters.why_none(options, admin)) is not None:
        output.warn(mistake)


def _show(options: Options, store: _quark.Store, handle: _quark.JobHandle, story: dict[str, Any]) -> None:
    job = job_info(handle.info(None))
    steps, longest = step_infos(handle.steps(None)), None if options.json else _LONGEST_VALUE
    values = {name: output.value_text(story[name][0], story[name][1], longest) for name in ("arguments", "result")}
    due = story["delayed_until"] and datetime.fromtimestamp(story["delayed_until"], timezone.utc)
    terms = {name: value for name, value in (("priority", story["priority"]), ("due", due)) if value}
    values["progress"] = output.value_text("json", (job._progress or "").encode(), longest)
    earlier = [{"attempt": attempt, "error": error} for attempt, error in story["earlier_failures"]]
    further = {"queue": job.queue, "context": job.context, "traceback": story["traceback"]}
    further.update(attempt=job.attempt, fairness_key=job.fairness_key, earlier_failures=earlier)
    if options.json:
        output.print_json(
            [{**job._asdict(), **terms, **values, **further, "steps": [step._asdict() for step in steps]}]
        )
        return
    fields = {"attempt" if name == "attempts" else name: value for name, value in job._asdict().items()}
    facts = {**fields, "attempt": job.attempt, **terms, "doubts": ", ".join(job.doubts), **values}
    facts.update(error=error_text(job.error), fairness_key=job.fairness_key)
    facts.update(queue=job.queue, context=json.dumps(job.context, ensure_ascii=False) if job.context else "")
    if job.ended and story["is_problem"] and story["obstacle"]:
        facts["no retry"] = "the job " + story["obstacle"].rpartition('": ')[2]
    facts["unread_signals"] = ", ".join(job.unread_signals)
    facts["arguments"] = "" if values["arguments"] == "[]" else values["arguments"]
    for name, value in facts.items():
        if value:
            print(f"{name:<9} {output.printable(time_text(value) if isinstance(value, datetime) else str(value))}")
    if earlier:
        print()
        output.print_table(("ATTEMPT", "EARLIER FAILURE"), ((str(one["attempt"]), one["error"]) for one in earlier), ())
    if story["traceback"]:
        print(f"\n{output.printable_lines(story['traceback'].rstrip())}")
    if steps:
        print()
        headings = ("STEP", "STATUS", "BEGAN", "ENDED", "DUE", "TOOK", "FAILURES", "CHILD OR ERROR")
        timed_out = {step["name"] for step in story["steps"] if step["has_timed_out"]}
        shown = (step._replace(status="timed out") if step.name in timed_out else step for step in steps)
        output.print_table(headings, (_step_row(store, step) for step in shown), (0, 7))


def _step_row(store: _quark.Store, step: StepInfo) -> tuple[str, ...]:
    failures = step.attempts
    if step.child:
        with contextlib.suppress(InvalidArgumentError):  # It is remembered no more.
            failures = job_info(store.jobs().job(step.child).info(None)).attempts
    failures += step.status == "failed"
    times = map(time_text, (step.began, step.ended, step.due))
    took = time_taken(None if step.ended is None else (step.ended - step.began).total_seconds())
    return step.name, step.status, *times, took, str(failures), error_text(step.error) or step.child or ""
