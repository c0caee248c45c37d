"""Metrics of silos and clients."""

from typing import Any, Dict, List, Literal, NamedTuple, Tuple, Union

#: The upper bounds of the buckets of histograms, in seconds. The last bucket has none.
BOUNDS = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0)


class Durations(NamedTuple):
    """A histogram of durations."""

    #: The number of durations in each bucket.
    counts: Tuple[int, ...]
    #: The sum of all durations, in seconds.
    sum: float


class Metric(NamedTuple):
    """A metric at one moment. Names, units and attributes follow OpenTelemetry."""

    name: str
    kind: Literal["counter", "updowncounter", "gauge", "histogram"]
    unit: str
    description: str
    #: The value for each combination of attributes.
    points: List[Tuple[Dict[str, str], Union[float, Durations]]]


def of_native(metrics: Any) -> List[Metric]:
    """Converts the native module's metric tuples."""
    return [
        Metric(
            name,
            kind,
            unit,
            description,
            [
                (attributes, Durations(tuple(value[0]), value[1]) if kind == "histogram" else value)
                for attributes, value in points
            ],
        )
        for name, kind, unit, description, points in metrics
    ]
