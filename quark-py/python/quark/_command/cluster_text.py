"""The state of a cluster as text, for ``quark status`` and ``quark top``."""

import time
from typing import TYPE_CHECKING, Any, Dict, List, Sequence

from . import output

if TYPE_CHECKING:
    from ..admin import Queue, Worker
    from ..admin._workers import Backlog, LimitLine

#: The core's cluster report; ``quark-core/src/inspection/cluster_report.rs`` describes it.
Report = Dict[str, Any]


def problems(report: Report) -> List[str]:
    """Returns a line for each problem."""
    names = (f"{problem['silo']}: " if problem["silo"] else "" for problem in report["problems"])
    return [output.printable(name + problem["text"]) for name, problem in zip(names, report["problems"])]


def tasks(report: Report, names: Sequence[str], most: int) -> List[str]:
    """Returns a table of at most ``most`` tasks. Those with the most jobs come first."""
    types, rows = {kind["name"]: kind for kind in report["types"]}, []
    for name in names:
        kind, stored = types.get(name, {}), report["messages"].get(name, {})
        rows.append((name, kind.get("silos", 0), kind.get("running", 0), stored.get("waiting_jobs", 0), stored.get("failed_jobs", 0)))
    rows.sort(key=lambda row: -sum(row[2:]))
    cells = [[output.printable(name), *(f"{count:,}" for count in counts)] for name, *counts in rows[:most]]
    lines = output.table([["task", "workers", "running", "unfinished", "problems"], *cells], names=(0,)) if rows else []
    return lines + [f"and {len(rows) - most} other tasks"] * (len(rows) > most)


def queues(found: "Sequence[Queue]", most: int) -> List[str]:
    """Returns a table of at most ``most`` queues. Those with the most ready jobs come first."""
    rows = [["queue", "ready", "oldest", "busy", "free", "workers"]]
    for name, ready, waited, busy, free, own in sorted(found, key=lambda queue: -queue.ready)[:most]:
        oldest = "-" if waited is None else duration(waited)
        rows.append([output.printable(name), f"{ready:,}", oldest, *(f"{count:,}" for count in (busy, free, len(own)))])
    return (output.table(rows, names=(0,)) if found else []) + [f"and {len(found) - most} other queues"] * (len(found) > most)


def limits(found: "Sequence[LimitLine]", most: int) -> List[str]:
    """Returns a table of the first ``most`` limits at which jobs wait."""
    rows = [[output.printable(name), f"{waiting:,}", duration(waited)] for name, waiting, waited in found[:most]]
    others = [f"and {sum(one.waiting for one in found[most:]):,} at {output.some(len(found) - most, 'other limit')}"]
    return (output.table([["limit", "waiting", "oldest"], *rows], names=(0,)) if rows else []) + others * (len(found) > most)


def keys(backlog: "Backlog", most: int) -> List[str]:
    """Returns a table of the ``most`` fairness keys with the most waiting jobs."""
    rows = [["fairness key", "task", "ready", "at limits", "oldest"]]
    for key, task, ready, at_limits, waited in backlog.keys[:most]:
        counts = f"{ready:,}", f"{at_limits:,}" + " or more" * backlog.is_partial
        rows.append([output.printable(key), output.printable(task), *counts, "-" if waited is None else duration(waited)])
    return output.table(rows, names=(0, 1)) if backlog.keys else []


def workers(found: "Sequence[Worker]", most: int) -> List[str]:
    """Returns a table of at most ``most`` workers, each with the job that has run longest."""
    rows = [["worker", "queues", "pool", "release", "busy", "longest job"]]
    for one in found[:most]:
        longest = f"{one.jobs[0].task}, {duration(one.jobs[0].seconds)}" if one.jobs else "-"
        taken, busy = "all" if one.takes_all else ", ".join(one.queues), "-" if one.slots is None else f"{one.busy} of {one.slots}"
        rows.append([output.printable(cell) for cell in (one.id, taken, one.pool or "-", one.release or "-", busy, longest)])
    return (output.table(rows, names=(0, 1, 5)) if found else []) + [f"and {len(found) - most} other workers"] * (len(found) > most)


def silos(report: Report, with_rates: bool) -> List[str]:
    """Returns a table of the silos."""
    rows = [["silo", "status", "health", "share", "actors", "running", "queued"]]
    rows[0] += ["requests/s", "errors/s", "mean ms", "p99 ms"] if with_rates else ["uptime", "version", "address", "types"]
    for silo in report["silos"]:
        is_known = silo["health"] != "unknown"
        health = "no answer" if silo["error"] else silo["health"]
        row = [silo["id"], silo["status"], health, *(["-"] * 4)]
        if is_known:
            row[3:] = [f"{silo['share']:.1%}", *(f"{silo[name]:,}" for name in ("actors", "running", "queued"))]
        if with_rates:
            row += rates(silo["requests"]) if is_known else ["-"] * 4
        else:
            address = "through the database" if silo["through_database"] else silo["endpoint"]
            row += [duration(silo["uptime"]) if is_known else "-", silo["version"] or "-", address, _types(report, silo)]
        rows.append(row)
    return output.table([[output.printable(cell) for cell in row] for row in rows], names=(0,) if with_rates else (0, len(rows[0]) - 1))


def _types(report: Report, silo: Dict[str, Any]) -> str:
    """Leaves out the tasks, which have a table of their own."""
    return ", ".join(name for name in silo.get("types", ()) if name not in report.get("task_queues", ())) or "-"


def links(report: Report) -> List[str]:
    """Returns a note if links go through the database."""
    if any(silo["through_database"] for silo in report["silos"]):
        return ["calls between machines go through the database; with `listen` they would go directly, which is faster"]
    return []


def fitting_silos(report: Report, with_rates: bool, most: int) -> List[str]:
    """Returns a table of at most ``most`` lines. Silos with problems come first if there are too many."""
    lines = silos(report, with_rates)
    if len(lines) <= most:
        return lines
    named = {problem["silo"] for problem in report["problems"]}
    rows = sorted(zip(report["silos"], lines[1:]), key=lambda row: (row[0]["id"] not in named, row[0]["health"] == "healthy"))
    return [lines[0], *(row for _, row in rows[: most - 2]), f"and {len(rows) - most + 2} other silos"]


def rates(requests: Dict[str, float]) -> List[str]:
    """Returns the cells for requests, errors and durations."""
    return [number(requests["rate"]), number(requests["failed"]), number(requests["mean_ms"]), number(requests["p99_ms"])]


def methods(report: Report, most: int) -> List[str]:
    """Returns a table of the methods with the most requests."""
    rows = [["method", "requests/s", "errors/s", "mean ms", "p99 ms", ""]]
    for method in report["methods"][:most]:
        errors = ", ".join(sorted(method["errors"], key=lambda code: -float(method["errors"][code])))
        rows.append([output.printable(method["name"]), *rates(method["requests"]), errors])
    return output.table(rows, names=(0,)) if len(rows) > 1 else []


def actors(report: Report, most: int) -> List[str]:
    """Returns a table of the busiest actors."""
    rows = [["actor", "silo", "requests/s", "busy", "waiting"]]
    for actor in report["actors"][:most]:
        name = output.printable(f"{actor['actor_type']}/{actor['actor_id']}")
        cells = [number(actor["rate"]), f"{actor['busy']:.0%}", f"{actor['waiting']:,}"]
        rows.append([name, output.printable(actor["silo"]), *cells])
    return output.table(rows, names=(0, 1)) if len(rows) > 1 else []


def events(report: Report, most: int) -> List[str]:
    """Returns the latest events, one per line."""
    lines = []
    for event in report["events"][:most]:
        at = time.strftime("%H:%M:%S", time.localtime(event["time"]))
        times = f" ({event['count']} times)" if event["count"] > 1 else ""
        lines.append(output.fitting(output.printable(f"{at}  {event['silo']}  {event['text']}{times}")))
    return lines


def number(value: float) -> str:
    """Formats a number with about three significant digits."""
    if value >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 10 or value == 0 else f"{value:.2f}"


def duration(seconds: float) -> str:
    """Formats a duration in the largest unit that fits."""
    for unit, size in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"


def joined(parts: Sequence[List[str]]) -> str:
    """Joins the non-empty parts, with an empty line between them."""
    return "\n\n".join("\n".join(part) for part in parts if part)
