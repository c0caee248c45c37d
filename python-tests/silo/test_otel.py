"""Spans and metrics for the OpenTelemetry SDK and prometheus_client of the program."""

import re
import sys
import time
from pathlib import Path
from typing import Any, AsyncIterator, Dict, Iterator, List

import pytest
from opentelemetry import trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.sdk.trace.sampling import ALWAYS_OFF
from prometheus_client import CollectorRegistry, generate_latest

import quark
import quark.otel
import quark.prometheus
from support import until


class Cart(quark.Actor):
    async def add(self, item: str) -> str:
        return (await self.silo.call("Stock", item, "take")).decode()

    def break_down(self) -> None:
        raise RuntimeError("out of order")


async def take(request: quark.Request) -> bytes:
    return request.actor_id.encode()


@pytest.fixture
def spans() -> "Iterator[InMemorySpanExporter]":
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    quark.otel.instrument(provider)
    yield exporter
    quark.otel.uninstrument()


def silo() -> quark.Silo:
    return quark.Silo("a", membership="memory://otel", actors=[Cart], handlers={"Stock": take})


def named(spans: InMemorySpanExporter) -> Dict[str, ReadableSpan]:
    """Returns the finished spans by kind and name."""
    return {f"{span.kind.name} {span.name}": span for span in spans.get_finished_spans()}


async def test_calls_and_requests_are_spans_of_one_trace(spans: InMemorySpanExporter) -> None:
    async with silo() as a:
        assert await a.actor(Cart, "ann").add("apple") == "apple"
    found = named(spans)
    chain = ["CLIENT Cart/add", "SERVER Cart/add", "CLIENT Stock/take", "SERVER Stock/take"]
    assert sorted(found) == sorted(chain)
    for outer, inner in zip(chain, chain[1:]):
        parent, child = found[outer], found[inner]
        assert parent.context is not None and child.parent is not None
        assert child.parent.span_id == parent.context.span_id, (outer, inner)
        assert child.start_time is not None and parent.start_time is not None and child.start_time >= parent.start_time
    assert found[chain[0]].attributes == {"rpc.system.name": "quark", "rpc.method": "Cart/add"}


async def test_a_trace_continues_through_messages_and_jobs(spans: InMemorySpanExporter, quark_cluster: quark.testing.Cluster) -> None:
    class Order(quark.Actor):
        def place(self) -> None:
            self.enqueue(self._fulfil)

        @quark.job
        async def _fulfil(self) -> None:
            await self.silo.call("Stock", "apple", "take")

    async with quark_cluster.silo("a", actors=[Order], handlers={"Stock": take}) as a:
        await quark.enqueue(a.actor(Order, "7").place)
        await quark_cluster.settle()
    found = named(spans)
    chain = [f"{kind} Order/{name}" for name in ("place", "_fulfil") for kind in ("PRODUCER", "CONSUMER")]
    chain += ["CLIENT Stock/take", "SERVER Stock/take"]
    assert sorted(found) == sorted(chain)
    for outer, inner in zip(chain, chain[1:]):
        parent, child = found[outer].context, found[inner].parent
        assert parent is not None and child is not None and child.span_id == parent.span_id, (outer, inner)


async def test_each_attempt_of_a_step_is_a_span_and_a_wait_is_no_error(spans: InMemorySpanExporter, quark_cluster: quark.testing.Cluster) -> None:
    def charge() -> None:
        if quark.current_step().attempt == 1:
            raise ConnectionError("no bank")

    class Order(quark.Actor[int]):
        @quark.job
        async def fulfil(self) -> None:
            await quark.step("outer", self._wait)

        @quark.interleaved
        async def _wait(self) -> None:
            await quark.step("charge 12", charge)
            await quark.sleep("night", 3600)
            await quark.step("add", self.silo.actor(Cart, "ann").add, "apple")

        @quark.job
        def on_thread(self) -> None:
            quark.step("pay", charge).blocking()

    async with quark_cluster.silo("a", actors=[Order, Cart], handlers={"Stock": take}) as a:
        await quark.enqueue(a.actor(Order, "7").fulfil)
        await quark.enqueue(a.actor(Order, "8").on_thread)
        await quark_cluster.advance(hours=2)
        await quark_cluster.settle()
    by_id = {span.context.span_id: span for span in spans.get_finished_spans()}

    def path(span: Any) -> str:
        return span.name if span.parent is None else f"{path(by_id[span.parent.span_id])} > {span.name}"

    job, on_thread = "Order/fulfil > Order/fulfil > step outer", "Order/on_thread > Order/on_thread > step pay"
    attempts = [(path(span), span.attributes.get("quark.step.attempt"), span.attributes.get("error.type")) for span in by_id.values()]
    for step in (f"{job} > step outer/charge #", on_thread):
        assert [attempt[1:] for attempt in attempts if attempt[0] == step] == [(1, "ConnectionError"), (2, None)]
    assert (f"{job} > step outer/add > Cart/add", None, None) in attempts
    assert attempts.count((job, 1, None)) == 2, "it was suspended once"
    of_job = {span.name: span.attributes["quark.job.id"] for span in by_id.values() if "quark.job.id" in span.attributes}
    assert of_job["step pay"] == of_job["Order/on_thread"] != of_job["Order/fulfil"] == of_job["step outer/add"]
    assert sum(not span.status.is_ok for span in by_id.values()) == 2


async def test_methods_that_an_actor_does_not_have_share_a_name(spans: InMemorySpanExporter) -> None:
    async with silo() as a:
        with pytest.raises(quark.InvalidArgumentError):
            await a.call("Cart", "ann", "invented", b"[]")
    attributes = named(spans)["SERVER quark"].attributes or {}
    assert (attributes["rpc.method"], attributes["rpc.method_original"]) == ("_OTHER", "Cart/invented")


async def test_arguments_may_have_names(spans: InMemorySpanExporter) -> None:
    async with silo() as a:
        assert await a.call(actor_type="Stock", actor_id="pear", method="take", payload=b"") == b"pear"
    assert sorted(named(spans)) == ["CLIENT Stock/take", "SERVER Stock/take"]


async def test_handlers_may_yield_parts(spans: InMemorySpanExporter) -> None:
    async def give(request: quark.Request) -> AsyncIterator[bytes]:
        yield request.payload

    def give_on_thread(request: quark.Request) -> Iterator[bytes]:
        yield request.payload

    async with quark.Silo("a", membership="memory://otel", handlers={"Loop": give, "Thread": give_on_thread}) as a:
        for actor_type in ("Loop", "Thread"):
            assert [part async for part in a.call_stream(actor_type, "1", "go", b"x")] == [b"x"]
    assert {"SERVER Loop/go", "SERVER Thread/go"} <= set(named(spans))


async def test_a_failure_marks_both_spans(spans: InMemorySpanExporter) -> None:
    async with silo() as a:
        with pytest.raises(quark.HandlerFailedError):
            await a.actor(Cart, "ann").break_down()
    found = named(spans)
    errors = [found[f"{kind} Cart/break_down"].attributes or {} for kind in ("CLIENT", "SERVER")]
    assert [attributes["error.type"] for attributes in errors] == ["HANDLER_FAILED", "RuntimeError"]
    assert not found["SERVER Cart/break_down"].status.is_ok


async def test_a_trace_that_is_not_sampled_stays_so() -> None:
    seen: List[str] = []

    async def note(request: quark.Request) -> None:
        seen.append(request.traceparent)

    quark.otel.instrument(TracerProvider(sampler=ALWAYS_OFF))
    try:
        async with quark.Silo("a", membership="memory://unsampled", handler=note) as a:
            await a.call("T", "1", "m")
    finally:
        quark.otel.uninstrument()
    # The last bit of the flags is set for traces that are sampled.
    assert int(seen[0][-2:], 16) & 1 == 0


async def test_without_instrumentation_there_are_no_spans() -> None:
    async def note(request: quark.Request) -> bytes:
        return str(trace.get_current_span().get_span_context().is_valid).encode()

    async with quark.Silo("a", membership="memory://plain", handler=note) as a:
        assert await a.call("T", "1", "m") == b"False"


@pytest.mark.skipif(sys.version_info < (3, 10), reason="opentelemetry-sdk 1.46 needs CPython 3.10")
async def test_metrics_reach_the_readers_of_the_program() -> None:
    a = silo()
    reader = InMemoryMetricReader(metric_producers=[quark.otel.MetricProducer(a)])
    provider = MeterProvider([reader])
    registry = CollectorRegistry()
    registry.register(quark.prometheus.Collector(a))
    assert generate_latest(registry) == b""
    async with a:
        await a.actor(Cart, "ann").add("apple")
        collected: Any = reader.get_metrics_data()
        text = generate_latest(registry).decode()
        expected = a.metrics_text()
    metrics = {metric.name: metric for scope in collected.resource_metrics[0].scope_metrics for metric in scope.metrics}
    [point] = [
        point
        for point in metrics["rpc.server.call.duration"].data.data_points
        if point.attributes["rpc.method"] == "Cart/add"
    ]
    assert (point.count, sum(point.bucket_counts), point.sum > 0) == (1, 1, True)
    assert metrics["quark.actor.count"].data.data_points[0].value == 1
    # The collector uses the same metric names as `metrics_text()`.
    for line in expected.splitlines():
        if line.startswith("# TYPE"):
            assert line in text or line.replace("_total counter", " counter") in text, line
    bounds = [set(re.findall(r'le="([^"]+)"', given)) for given in (text, expected)]
    assert bounds[0] == bounds[1] and len(bounds[0]) == len(point.bucket_counts)
    provider.shutdown()


async def test_an_answer_in_parts_is_in_the_trace_of_its_caller(spans: InMemorySpanExporter) -> None:
    class Chat(quark.Actor):
        async def ask(self) -> AsyncIterator[str]:
            yield "hello"

    async with quark.Silo("a", membership="memory://otel", actors=[Chat]) as a:
        assert [part async for part in a.actor(Chat, "ann").ask()] == ["hello"]
    caller, parent = named(spans)["CLIENT Chat/ask"].context, named(spans)["SERVER Chat/ask"].parent
    assert caller is not None and parent is not None and parent.span_id == caller.span_id


async def test_the_span_of_a_request_includes_its_save_and_ends_before_the_stop(
    spans: InMemorySpanExporter, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    export = spans.export

    def export_slowly(ended: Any) -> Any:
        time.sleep(0.1 if ended[0].kind == trace.SpanKind.SERVER else 0)
        return export(ended)

    monkeypatch.setattr(spans, "export", export_slowly)

    class Note(quark.Actor[str]):
        async def write(self) -> None:
            self.state = "x"

        async def grow(self) -> None:
            self.state = "x" * 4_000_000

    async with quark.Silo("a", membership="memory://otel", storage=f"sqlite:{tmp_path}/notes.db", actors=[Note]) as a:
        await a.actor(Note, "1").write()
        with pytest.raises(quark.PayloadTooLargeError):
            await a.actor(Note, "1").grow()
    errors = [(named(spans)[f"SERVER Note/{name}"].attributes or {}).get("error.type") for name in ("write", "grow")]
    assert errors == [None, "PAYLOAD_TOO_LARGE"]
