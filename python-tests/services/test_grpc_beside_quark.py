"""The same servicers and stubs on real gRPC and on Quark. Each test runs with each kind of servicer and of stub."""

import asyncio
import contextlib
import itertools
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

import grpc
import pytest
from grpc import StatusCode

import quark
import quark.grpc
from support import LIMIT
from trial_servicers import CODES, INITIAL, TRAILING, Async, AsyncGuard, Def, DefGuard, Order, services

OPTIONS = [("grpc.enable_http_proxy", 0)]


class Seen(NamedTuple):
    texts: list
    code: StatusCode = StatusCode.OK
    details: str = ""
    initial: tuple = ()
    trailing: tuple = ()


def pairs(metadata):
    return tuple((key, value) for key, value in metadata or ())


class Stage(NamedTuple):
    servicer: Any
    channel: Any
    is_blocking: bool

    @property
    def stub(self):
        return services.TrialStub(self.channel)

    async def run(self, method, request, *, timeout=LIMIT, **options):
        """Makes a call to its end, and returns all that its caller can see."""
        streams, texts = method == "Stream", []
        method = getattr(self.stub, method) if isinstance(method, str) else method

        def wait():
            try:
                if streams:
                    call = method(request, timeout=timeout, **options)
                    texts.extend(answer.text for answer in call)
                else:
                    answer, call = method.with_call(request, timeout=timeout, **options)
                    texts.append(answer.text)
            except grpc.RpcError as error:
                call = error
            return call

        if self.is_blocking:
            call = await asyncio.to_thread(wait)
        else:
            call = method(request, timeout=timeout, **options)
            try:
                if streams:
                    async for answer in call:
                        texts.append(answer.text)
                else:
                    texts.append((await call).text)
            except grpc.RpcError as error:
                assert (error.code(), error.details()) == (await call.code(), await call.details())
                call = error
        facts = [call.code(), call.details(), call.initial_metadata(), call.trailing_metadata()]
        code, details, initial, trailing = [await fact if asyncio.iscoroutine(fact) else fact for fact in facts]
        return Seen(texts, code, details or "", pairs(initial), pairs(trailing))

    async def next_event(self):
        return await asyncio.to_thread(self.servicer.events.get, timeout=LIMIT)

    async def first_of(self, call):
        return (await (asyncio.to_thread(next, call) if self.is_blocking else call.read())).text


async def on_grpc(stack, servicer, guard, is_blocking):
    if isinstance(servicer, Async):
        server = grpc.aio.server(interceptors=[guard])
    else:
        server = grpc.server(stack.enter_context(ThreadPoolExecutor(4)), interceptors=[guard])
    services.add_TrialServicer_to_server(servicer, server)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    if isinstance(servicer, Async):
        await server.start()
        stack.push_async_callback(server.stop, None)
    else:
        server.start()
        stack.callback(server.stop, None)
    if is_blocking:
        return stack.enter_context(grpc.insecure_channel(address, OPTIONS))
    return await stack.enter_async_context(grpc.aio.insecure_channel(address, OPTIONS))


async def on_quark(stack, servicer, guard, is_blocking):
    server = quark.grpc.Server(interceptors=[guard])
    services.add_TrialServicer_to_server(servicer, server)
    settings = {"membership": "static://", "handlers": server.handlers}
    if isinstance(servicer, Async):
        silo = await stack.enter_async_context(quark.Silo("server", **settings))
    else:
        silo = stack.enter_context(quark.blocking.Silo("server", **settings))
    client = await stack.enter_async_context(quark.Client(membership=f"static://server@{silo.endpoint}"))
    return quark.grpc.Channel(client.blocking if is_blocking else client, id=lambda _: "one")


@pytest.fixture(params=itertools.product(["grpc", "quark"], ["def", "async"], ["blocking", "asyncio"]), ids="-".join)
async def stage(request):
    library, kind, stub = request.param
    servicer, guard = (Def(), DefGuard()) if kind == "def" else (Async(), AsyncGuard())
    async with contextlib.AsyncExitStack() as stack:
        channel = await (on_grpc if library == "grpc" else on_quark)(stack, servicer, guard, stub == "blocking")
        yield Stage(servicer, channel, stub == "blocking")


async def test_replies_and_streams_arrive(stage):
    assert await stage.run("Do", Order(word="grüße", number=7)) == Seen(["grüße 7"])
    assert await stage.run("Do", Order(), timeout=None) == Seen([" 0"])
    numbers = [*map(str, range(300)), "end 300"]
    for timeout in (LIMIT, None):
        assert await stage.run("Stream", Order(word="end", number=300), timeout=timeout) == Seen(numbers)


async def test_each_status_arrives_with_its_details(stage):
    for number in range(1, 17):
        assert await stage.run("Do", Order(word="abort", number=number)) == Seen([], CODES[number], "as asked: grüße")
    assert await stage.run("Do", Order(word="set", number=5)) == Seen([], StatusCode.NOT_FOUND, "as set")
    aborted = await stage.run("Stream", Order(word="abort", number=3))
    assert aborted == Seen(["0", "1", "2"], StatusCode.INVALID_ARGUMENT, "as asked: grüße")


async def test_an_exception_is_unknown_unless_the_servicer_has_set_a_code(stage):
    is_def = isinstance(stage.servicer, Def)
    details = "Exception calling application: broken" if is_def else "Unexpected <class 'ValueError'>: broken"
    assert await stage.run("Do", Order(word="raise")) == Seen([], StatusCode.UNKNOWN, details)
    with_code = await stage.run("Do", Order(word="set raise", number=5))
    assert with_code == Seen([], StatusCode.NOT_FOUND, "as set" if is_def else details)
    details = "Exception iterating responses: broken" if is_def else details
    assert await stage.run("Stream", Order(word="raise", number=1)) == Seen(["0"], StatusCode.UNKNOWN, details)
    assert (await stage.run("Missing", Order())).code == StatusCode.UNIMPLEMENTED


async def test_metadata_travels_in_both_directions(stage):
    sent = [("user", "ann"), ("user", "a: b"), ("raw-bin", b"\0\n\xff")]
    for method in ("Do", "Stream"):
        assert await stage.run(method, Order(word="metadata"), metadata=sent) == Seen([repr(sent)])
    assert await stage.run("Do", Order(word="trailers")) == Seen(["trailers 0"], trailing=TRAILING)
    for method in ("Do", "Stream"):
        seen = await stage.run(method, Order(word="headers trailers"))
        assert seen[1:] == (StatusCode.OK, "", INITIAL, TRAILING) and seen.texts[0].endswith("trailers 0")
        seen = await stage.run(method, Order(word="headers trailers abort", number=1))
        assert seen[1:] == (StatusCode.CANCELLED, "as asked: grüße", INITIAL, TRAILING)


@pytest.mark.parametrize("method", ["Do", "Stream"])
async def test_a_deadline_reaches_the_servicer_and_ends_the_whole_call(stage, method):
    # gRPC rounds a timeout up.
    assert 500 < float((await stage.run(method, Order(word="left"), timeout=1000)).texts[0]) < 1020
    seen = await stage.run(method, Order(word="wait", number=1), timeout=0.15)
    assert seen.code == StatusCode.DEADLINE_EXCEEDED
    assert (await stage.run(method, Order(word="wait"), timeout=-1)).code == StatusCode.DEADLINE_EXCEEDED


async def test_a_stream_that_waits_holds_up_no_call_and_ends_when_its_caller_cancels(stage):
    call = stage.stub.Stream(Order(word="wait", number=1))
    assert (await stage.first_of(call), await stage.next_event()) == ("0", "waits")
    assert await stage.run("Do", Order()) == Seen([" 0"])
    waiting = asyncio.ensure_future(stage.first_of(call))
    await stage.run("Do", Order())
    assert call.cancel() and call.cancelled()
    assert await stage.next_event() == "ended"
    with pytest.raises(grpc.RpcError if stage.is_blocking else asyncio.CancelledError):
        await waiting
    assert (call.code() if stage.is_blocking else await call.code()) == StatusCode.CANCELLED


async def test_an_interceptor_sees_the_method_and_its_metadata(stage):
    denied = await stage.run("Do", Order(), metadata=[("token", "wrong")])
    assert denied == Seen([], StatusCode.UNAUTHENTICATED, "who are you?")
    assert await stage.run("Do", Order(), metadata=[("token", "right")]) == Seen([" 0"])


async def test_bad_input_gets_its_status_and_the_next_call_works(stage):
    unknown = await stage.run(stage.channel.unary_unary("/trial.Trial/Unknown"), b"")
    assert unknown == Seen([], StatusCode.UNIMPLEMENTED, "Method not found!")
    garbage = await stage.run(stage.channel.unary_unary("/trial.Trial/Do"), b"\xff\xff")
    # The server of grpc.aio takes these two for exceptions of the servicer, or for an empty reply.
    if isinstance(stage.servicer, Def) or isinstance(stage.channel, quark.grpc.Channel):
        assert garbage == Seen([], StatusCode.INTERNAL, "Exception deserializing request!")
        nothing = await stage.run("Do", Order(word="nothing"))
        assert nothing == Seen([], StatusCode.INTERNAL, "Failed to serialize response!")
    assert garbage.code != StatusCode.OK
    assert (await stage.run("Do", Order(), metadata=[("big", "x" * 20_000)])).code == StatusCode.RESOURCE_EXHAUSTED
    assert (await stage.run("Do", Order(word="x" * 5_000_000))).code == StatusCode.RESOURCE_EXHAUSTED
    assert await stage.run("Do", Order()) == Seen([" 0"])
