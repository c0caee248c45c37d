"""What `quark.grpc` adds to gRPC, and what it refuses."""

import asyncio
import contextlib

import grpc
import pytest

import quark
import quark.grpc
from support import LIMIT, ends_well, until
from trial_servicers import Answer, Async, Def, DefGuard, Order, services


def handlers_of(servicer, **options):
    server = quark.grpc.Server(**options)
    services.add_TrialServicer_to_server(servicer, server)
    return server.handlers


class Named(services.TrialServicer):
    def __init__(self, name):
        self.name = name

    async def Do(self, order, context):
        return Answer(text=self.name)

    def Missing(self, order, context):
        return Answer(text=f"{quark.current_request().actor_id} from {context.peer()}")


@pytest.fixture
async def silo(cluster_name):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", handlers=handlers_of(Async())) as silo:
        yield silo


async def test_calls_with_an_id_go_to_its_owner_and_others_to_any_silo(cluster_name):
    async with contextlib.AsyncExitStack() as stack:
        for name in "abc":
            silo = quark.Silo(name, membership=f"memory://{cluster_name}", handlers=handlers_of(Named(name)))
            await stack.enter_async_context(silo)
        await until("all have joined", lambda: len(silo.silos()) == 3)
        by_id = services.TrialStub(quark.grpc.Channel(silo, id=lambda order: order.number))
        answers = await asyncio.gather(*(by_id.Do(Order(number=number)) for number in range(30)))
        assert [answer.text for answer in answers] == [silo.owner("trial.Trial", str(number)) for number in range(30)]
        assert (await by_id.Missing(Order(number=7))).text == "7 from quark:c", "a def method beside async ones"
        anywhere = services.TrialStub(quark.grpc.Channel(silo))
        assert {(await anywhere.Do(Order())).text for _ in range(100)} == set("abc")


async def test_a_caller_of_plain_bytes_gets_the_message_and_the_code(silo):
    reply = await silo.call("trial.Trial", "1", "Do", Order(word="trailers").SerializeToString())
    assert reply == Answer(text="trailers 0").SerializeToString()
    parts = [
        part async for part in silo.call_stream("trial.Trial", "1", "Stream", Order(word="headers").SerializeToString())
    ]
    assert parts == [Answer(text=" 0").SerializeToString()]
    with pytest.raises(quark.HandlerFailedError) as raised:
        await silo.call("trial.Trial", "1", "Do", Order(word="abort", number=7).SerializeToString())
    assert raised.value.handler_code == quark.HandlerCode.PERMISSION_DENIED


async def test_an_async_method_is_cancelled_with_its_call(cluster_name):
    servicer = Async()
    async with quark.Silo(membership=f"memory://{cluster_name}", handlers=handlers_of(servicer)) as silo:
        call = services.TrialStub(quark.grpc.Channel(silo)).Do(Order(word="wait"), timeout=3600)
        assert await asyncio.to_thread(servicer.events.get, timeout=LIMIT) == "waits", "it begins without `await`"
        assert call.cancel()
        assert await asyncio.to_thread(servicer.events.get, timeout=LIMIT) == "ended"
        assert await call.code() == grpc.StatusCode.CANCELLED


async def test_the_errors_of_quark_become_statuses(silo):
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await quark.grpc.Channel(silo).unary_unary("/other.Service/Do")(b"")
    assert raised.value.code() == grpc.StatusCode.UNAVAILABLE and "NO_SILO" in raised.value.details()
    assert isinstance(raised.value.__cause__, quark.NoSiloError)
    without_id = services.TrialStub(quark.grpc.Channel(silo, id=lambda order: order.word)).Do(Order())
    assert await without_id.code() == grpc.StatusCode.INVALID_ARGUMENT and "actor_id" in await without_id.details()


@pytest.mark.parametrize("is_blocking", [False, True])
async def test_what_a_stub_does_not_support_is_refused(silo, is_blocking):
    stub = services.TrialStub(quark.grpc.Channel(silo.blocking if is_blocking else silo))
    with pytest.raises(NotImplementedError, match="Upload: Quark has no streams from the client"):
        stub.Upload(iter([Order()]))
    options = {"credentials": object(), "wait_for_ready": True, "compression": grpc.Compression.Gzip}
    for method in (stub.Do, stub.Stream):
        for name, value in options.items():
            with pytest.raises(NotImplementedError, match=f"{name}="):
                method(Order(), **{name: value})
    with pytest.raises(NotImplementedError, match="Do.future"):
        services.TrialStub(quark.grpc.Channel(silo.blocking)).Do.future(Order())
    with pytest.raises(quark.HandlerFailedError, match="no streams from the client") as raised:
        await silo.call("trial.Trial", "1", "Upload")
    assert raised.value.handler_code == quark.HandlerCode.UNIMPLEMENTED


async def test_mistakes_of_the_setup_are_refused(silo):
    with pytest.raises(TypeError, match="silo='localhost:50051': must be"):
        quark.grpc.Channel("localhost:50051")
    with pytest.raises(TypeError, match="id='cart': must be a function"):
        quark.grpc.Channel(silo, id="cart")
    with pytest.raises(TypeError, match="id: the function has returned None"):
        services.TrialStub(quark.grpc.Channel(silo, id=lambda _: None)).Do(Order())
    with pytest.raises(TypeError, match=r"must be a grpc\.aio\.ServerInterceptor"):
        handlers_of(Async(), interceptors=[DefGuard()])
    server = quark.grpc.Server()
    services.add_TrialServicer_to_server(Def(), server)
    with pytest.raises(ValueError, match="has a servicer already"):
        services.add_TrialServicer_to_server(Def(), server)
    assert list(server.handlers) == ["trial.Trial"]
    with pytest.raises(RuntimeError, match="comes too late"):
        server.add_registered_method_handlers("other.Service", {})


async def test_generated_code_that_lists_no_methods_works(cluster_name):
    server = quark.grpc.Server()
    methods = {"Do": grpc.unary_unary_rpc_method_handler(Def().Do, Order.FromString, Answer.SerializeToString)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("trial.Trial", methods)])
    async with quark.Silo(membership=f"memory://{cluster_name}", handlers=server.handlers) as silo:
        assert (await services.TrialStub(quark.grpc.Channel(silo)).Do(Order(word="old"))).text == "old 0"


def test_an_interceptor_of_a_blocking_channel_works(cluster_name):
    class Twice(grpc.UnaryUnaryClientInterceptor):
        def intercept_unary_unary(self, continuation, details, order):
            return continuation(details, Order(word=order.word, number=2 * order.number))

    with quark.blocking.Silo(membership=f"memory://{cluster_name}", handlers=handlers_of(Def())) as silo:
        stub = services.TrialStub(grpc.intercept_channel(quark.grpc.Channel(silo), Twice()))
        assert stub.Do(Order(number=2)).text == " 4"
        with pytest.raises(grpc.RpcError) as raised:
            stub.Do(Order(word="abort", number=2))
        assert raised.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED


@pytest.mark.parametrize("servicer", [Def, Async])
async def test_a_call_of_a_stub_has_spans_at_both_ends(cluster_name, servicer):
    from opentelemetry.sdk.trace import TracerProvider, export
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    import quark.otel

    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(export.SimpleSpanProcessor(exporter))
    quark.otel.instrument(provider)
    try:
        async with quark.Silo(membership=f"memory://{cluster_name}", handlers=handlers_of(servicer())) as silo:
            stub = services.TrialStub(quark.grpc.Channel(silo, id=lambda _: "one"))
            stream = stub.Stream(Order(word="wait", number=1))
            await stream.read()
            await stub.Do(Order())
            stream.cancel()
    finally:
        quark.otel.uninstrument()
    spans = {span.kind.name: span for span in exporter.get_finished_spans() if span.name == "trial.Trial/Do"}
    assert spans["SERVER"].parent.span_id == spans["CLIENT"].context.span_id


def test_quark_itself_does_not_import_grpc():
    assert ends_well("import sys, quark; quark.Silo; print('grpc' in sys.modules)") == "False\n"


async def test_a_channel_can_be_used_in_with_and_closed(quark_cluster):
    async with quark_cluster.client() as client:
        async with quark.grpc.Channel(client) as channel:
            await channel.close()
        with quark.grpc.Channel(client.blocking) as channel:
            assert channel.close() is None
        assert client.is_running
