"""One actor as text, for ``quark status Cart/ann``. ``quark-actors/src/engine/inspect/details.rs`` describes its details."""

from typing import Any, Dict, Iterator, List

from .cluster_text import Report, duration


def lines(report: Report) -> List[str]:
    """Returns the actor's place, then all that is known of it."""
    name = f"{report['actor_type']}/{report['actor_id']}"
    if report["owner"] is None:
        return [f"{name} has no owner: no silo serves {report['actor_type']}"]
    said = [f"{name} belongs to {report['owner']} at {report['endpoint']}"]
    serving = f"one of {report['serving']} silos that serve" if report["serving"] > 1 else "the only silo that serves"
    said.append(f"reason: {report['owner']} owns position {report['position']} of the ring, and is {serving} the type")
    if not report["is_placed_by_ring"]:
        said.append("calls may go to other silos, because the type has another placement policy")
    if report["next_owners"]:
        said.append(f"next owners: {', '.join(report['next_owners'])}")
    details = report.get("details")
    if report["error"]:
        said.append(f"the owner does not answer: {report['error']}")
    elif report["live"] is None:
        said.append("not live: its next request starts it" + ("" if details else ", unless a handler serves the type"))
    else:
        said.append(_life(report["live"]))
    more = [*_work(details), *_stored(details)] if details else []
    return [*said, "", *more] if more else said


def _life(live: Dict[str, Any]) -> str:
    parts = [f"live for {duration(live['age'])}", live["phase"]]
    if live["turn"] is not None:
        parts[-1] += f" for {live['turn']:.1f} s"
    elif live["idle"] is not None:
        parts[-1] += f" for {duration(live['idle'])}"
    parts.append(f"{live['waiting']} requests wait")
    if live["state"] is not None:
        parts.append(f"state of {live['state']:,} bytes")
    return ", ".join(parts)


def _work(details: Dict[str, Any]) -> Iterator[str]:
    running = details["running"]
    if running:
        what = f"{running['kind']} {running['method']}".rstrip()
        yield f"running: {what}, for {running['seconds']:.1f} s" + ", waits for the store" * running["waits_for_store"]
    if details["interleaved"]:
        yield f"interleaved methods and jobs that run: {details['interleaved']}"
    for stack in details["stacks"] or ():
        yield f"{stack['method']} is at"
        yield from (f"  {frame}" for frame in stack["frames"])
    for call in details["waiting"]:
        origin = f" from {call['caller']}, for {call['seconds']:.1f} s" if call["caller"] else ""
        yield f"waiting: {call['method']}{origin}"
    for timer in details["timers"]:
        yield f"timer: {timer['method']}, every {timer['every']:g} s, {_due(timer['due_in'])}"


def _stored(details: Dict[str, Any]) -> Iterator[str]:
    for reminder in details["reminders"]:
        every = f", every {reminder['every']:g} s" if reminder["every"] else ""
        every += f", {reminder['cron']}" if reminder.get("cron") else ""
        when = f"dead letter: {reminder['error']}" if reminder["error"] else _due(reminder["due_in"])
        yield f"reminder: {reminder['name']}{every}, {when}"
    yield from map(_queue, details["queues"])
    if details["error"]:
        yield f"the store cannot be read: {details['error']}"
    last = details["last_error"]
    if last:
        yield f"last error, {duration(last['ago'])} ago in {last['method'] or 'its start'}: {last['error']}"
    if details["state"] is not None:
        yield f"state: {details['state']}"


def _queue(queue: Dict[str, Any]) -> str:
    label = {"jobs": "job", "aside": "dead letter"}.get(queue["status"], "message")
    parts = [queue["method"] + (f" from {queue['sender']}" if queue["sender"] else ""), f"{duration(queue['age'])} old"]
    if queue["length"] > 1:
        parts.append(f"{queue['length'] - 1:,} more behind it")
    if queue["is_running"]:
        parts.append("running")
    elif queue["attempts"] and queue["status"] != "aside":
        parts.append(f"attempt {queue['attempts'] + 1} {_due(queue['due_in'])}")
    return f"{label}: {', '.join(parts)}" + (f": {queue['error']}" if queue["error"] else "")


def _due(seconds: float) -> str:
    return f"due in {duration(seconds)}" if seconds > -1 else f"overdue by {duration(-seconds)}"
