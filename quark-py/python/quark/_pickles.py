"""Keeps the names in pickles of errors, metrics and jobs the same in all versions, wherever their code stands."""

import sys
import types
from typing import Any

from ._actors import refusals
from ._runtime import errors
from ._silo import metrics

sys.modules.update({"quark._errors": errors, "quark._actor_errors": refusals, "quark._metrics": metrics})
errors._restore.__module__ = "quark._errors"
refusals._restore.__module__ = "quark._actor_errors"
metrics.Metric.__module__ = metrics.Durations.__module__ = "quark._metrics"


def _keep_module(former: str, *public_names: str) -> None:
    """Lets pickles find public classes in the module where they once stood. The classes are imported on first use."""

    def find(name: str) -> Any:
        if name not in public_names:
            raise AttributeError(f"module {former!r} has no attribute {name!r}")
        return getattr(sys.modules["quark"], name)

    sys.modules[former] = types.ModuleType(former)
    vars(sys.modules[former])["__getattr__"] = find


_keep_module("quark._actors.jobs", "JobInfo", "StepInfo")
_keep_module("quark._actors.step_levels", "CurrentStep")
