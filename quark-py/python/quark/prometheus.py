"""Metrics for programs that use the package ``prometheus_client``.

    REGISTRY.register(quark.prometheus.Collector(silo))
"""

from typing import TYPE_CHECKING, Any, Iterator, cast

from prometheus_client import Metric as Family
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.registry import Collector as _Collector

from ._silo.metrics import BOUNDS, Durations, Metric

if TYPE_CHECKING:
    from ._silo.base import Base

__all__ = ["Collector"]

_SUFFIXES = {"s": "_seconds", "By": "_bytes", "1": "_ratio"}


class Collector(_Collector):
    """Collects the metrics of a silo or client, under the names that its HTTP server gives them."""

    def __init__(self, source: "Base") -> None:
        self._source = source

    def collect(self) -> Iterator[Family]:
        """Yields the metrics; none while the silo or client is not running."""
        if self._source.is_running:
            yield from map(_family, self._source.metrics())


def _family(metric: Metric) -> Family:
    name = metric.name.replace(".", "_") + _SUFFIXES.get(metric.unit, "")
    labels = sorted({label for attributes, _ in metric.points for label in attributes})
    kinds = {"histogram": HistogramMetricFamily, "counter": CounterMetricFamily}
    family: Any = kinds.get(metric.kind, GaugeMetricFamily)(
        name, metric.description, labels=[label.replace(".", "_") for label in labels]
    )
    for attributes, value in metric.points:
        values = [attributes.get(label, "") for label in labels]
        if not isinstance(value, Durations):
            family.add_metric(values, value)
            continue
        buckets, total = [], 0
        for bound, count in zip([*map(str, BOUNDS), "+Inf"], value.counts):
            total += count
            buckets.append((bound, total))
        family.add_metric(values, buckets, value.sum)
    return cast(Family, family)
