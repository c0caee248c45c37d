"""Keeps the names in pickles of errors and metrics the same in all versions, wherever their code stands."""

import sys

from ._actors import refusals
from ._runtime import errors
from ._silo import metrics

sys.modules.update({"quark._errors": errors, "quark._actor_errors": refusals, "quark._metrics": metrics})
errors._restore.__module__ = "quark._errors"
refusals._restore.__module__ = "quark._actor_errors"
metrics.Metric.__module__ = metrics.Durations.__module__ = "quark._metrics"
