"""Names the jobs that were running in workers that have crashed, for ``quark status`` and the page."""

import collections
import json
from typing import Any, Optional

from .. import _quark
from . import output
from .cluster_text import Report

#: The most jobs that are named for one worker.
_MOST = 5


def problems(store: Optional[_quark.Admin], report: Report) -> list[dict[str, Any]]:
    """Returns one for each worker, as a report on a cluster has them. Living workers know the jobs that they have taken
    over, and the store knows their earlier crashes, and the jobs that nobody has taken.
    """
    jobs = {worker: set(own) for worker, own in report.get("crashes", {}).items()}
    answering = {silo["id"] for silo in report["silos"] if not silo["error"] or silo["status"] == "leaving"}
    silent: set[str] = set()
    crashes = collections.Counter(job for own in jobs.values() for job in own)
    for claim in json.loads(store.claims(list(crashes))) if store else ():
        is_silent = claim["holder"] not in (None, *answering)
        silent.update([claim["holder"]] * is_silent)
        for worker in (*claim["crashed"], *[claim["holder"]] * is_silent):
            jobs.setdefault(worker, set()).add(claim["job"])
        crashes[claim["job"]] = max(crashes[claim["job"]], claim["crashes"] + is_silent)
    return [_problem(worker, own, crashes, is_silent=worker in silent) for worker, own in sorted(jobs.items())]


def _problem(worker: str, jobs: set[str], crashes: "collections.Counter[str]", *, is_silent: bool) -> dict[str, Any]:
    """A job that was in several crashes is their likely cause, so it comes first."""
    ordered = sorted(jobs, key=lambda job: (-crashes[job], job))
    names = [job + f" (in {crashes[job]} crashes)" * (crashes[job] > 1) for job in ordered[:_MOST]]
    names += [f"and {len(jobs) - _MOST:,} more"] * (len(jobs) > _MOST)
    what = "has crashed or cannot be reached, and was running" if is_silent else "has crashed while it was running"
    text = f"{what} {output.some(len(jobs), 'job')}: {', '.join(names)}"
    return {"kind": "crash", "silo": worker, "actor": None, "is_unhealthy": False, "text": text, "job_ids": ordered}
