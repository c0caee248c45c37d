"""Plain gRPC programs, which know only the ten original message fields, call silos and answer calls."""

import asyncio
import threading

import pytest
import quark
from stock_peer import StockClient, StockServer, decode, encode, new_message

pytestmark = pytest.mark.one_python

LIMIT = 4 * 2**20
"""The default limit of Quark for payloads, and of grpcio for messages."""


@pytest.fixture
async def silo(cluster_name):
    go_on = asyncio.Event()

    async def handler(request):
        if request.method_name == "wait":
            await go_on.wait()
        if request.method_name == "go on":
            go_on.set()
        if request.method_name == "fail":
            raise ValueError("as asked")
        return b"" if request.method_name == "empty" else b"<" + request.payload + b">"

    async with quark.Silo("a", membership="static://", cluster=cluster_name, handler=handler) as silo:
        yield silo


def fields(**more):
    return {"message_id": "m-1", "actor_type": "Counter", "actor_id": "42", "correlation_id": "c-1", **more}


async def test_a_plain_grpc_client_can_call_a_silo(silo):
    def calls():
        with StockClient(silo.endpoint) as client:
            return (
                client.call(fields(method_name="Increment", payload=b"x"), timeout=20),
                client.call(fields(message_id="m-2", method_name="empty"), timeout=20),
                client.call(fields(message_id="m-3", method_name="fail"), timeout=20),
            )

    reply, empty, error = await asyncio.get_running_loop().run_in_executor(None, calls)
    assert (reply.message_id, reply.correlation_id, reply.response_payload) == ("m-1", "c-1", b"<x>")
    assert (reply.actor_type, reply.actor_id, reply.method_name) == ("Counter", "42", "Increment")
    assert not reply.is_error and reply.timestamp > 0
    assert not empty.is_error and empty.response_payload == b"" and empty.message_id == "m-2"
    assert error.is_error and error.error_message == "ValueError: as asked"


async def test_a_plain_grpc_server_can_answer_calls(cluster_name):
    def handler(message):
        answer = type(message)(message_id=message.message_id, correlation_id=message.correlation_id)
        if message.method_name == "fail":
            answer.is_error, answer.error_message = True, "no such thing"
        else:
            answer.response_payload = message.payload.upper()
        return answer

    with StockServer(handler) as server:
        async with quark.Client(membership=f"static://stock@{server.address}", cluster=cluster_name) as client:
            assert await client.call("T", "1", "", b"x", timeout=20) == b"X"
            assert await client.call("T", "1", "", b"", timeout=20) == b""
            with pytest.raises(quark.HandlerFailedError, match="no such thing"):
                await client.call("T", "1", "fail", timeout=20)
            replies = await asyncio.gather(*(client.call("T", str(i), "", b"%d" % i, timeout=20) for i in range(200)))
            assert replies == [b"%d" % i for i in range(200)]
            with pytest.raises(quark.ProtocolError, match="knows no parts"):
                async for _ in client.call_stream("T", "1", "", b"x", timeout=20):
                    pass


async def test_a_plain_grpc_server_gets_all_one_way_requests_although_it_returns_no_credit(cluster_name):
    received = []
    with StockServer(lambda message: received.append(int(message.method_name))) as server:
        membership = f"static://stock@{server.address}"
        async with quark.Client(membership=membership, cluster=cluster_name) as client:
            for number in range(1000):
                await client.notify("T", "1", str(number), bytes(10_000))
        assert sorted(received) == list(range(1000))


async def test_the_standard_health_service_answers(silo):
    """Statuses are SERVING (1), NOT_SERVING (2) and SERVICE_UNKNOWN (3). Field 1 of the request names the service."""
    import grpc

    def raw(data: bytes) -> bytes:
        return data

    async with grpc.aio.insecure_channel(silo.endpoint) as channel:
        check = channel.unary_unary("/grpc.health.v1.Health/Check", raw, raw)
        assert await check(b"", timeout=20) == b"\x08\x01"
        assert await check(b"\x0a\x14quark.QuarkTransport", timeout=20) == b"\x08\x01"
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await check(b"\x0a\x05other", timeout=20)
        assert caught.value.code() is grpc.StatusCode.NOT_FOUND
        listed = await channel.unary_unary("/grpc.health.v1.Health/List", raw, raw)(b"", timeout=20)
        serving = b"\x12\x02\x08\x01"
        assert listed == b"\x0a\x04" + serving + b"\x0a\x1a\x0a\x14quark.QuarkTransport" + serving
        watch = channel.unary_stream("/grpc.health.v1.Health/Watch", raw, raw)
        served, unknown = watch(b""), watch(b"\x0a\x05other")
        assert await served.read() == b"\x08\x01"
        assert await unknown.read() == b"\x08\x03"
        await check(b"", timeout=20)  # A round trip, so that an end of the watch would have arrived.
        assert not unknown.done()
        leaving = asyncio.ensure_future(silo.stop())
        assert await asyncio.wait_for(served.read(), 20) == b"\x08\x02"
        await leaving


async def test_a_client_may_open_a_stream_for_each_call(silo):
    import grpc

    def raw(data: bytes) -> bytes:
        return data

    request = encode(new_message(**fields(payload=b"x")))
    async with grpc.aio.insecure_channel(silo.endpoint) as channel:
        open_stream = channel.stream_stream("/quark.QuarkTransport/ActorStream", raw, raw)

        async def calls():
            for _ in range(200):
                stream = open_stream(iter([request]), timeout=60)
                assert decode(await stream.read()).response_payload == b"<x>"
                stream.cancel()

        await asyncio.gather(*(calls() for _ in range(20)))


@pytest.mark.parametrize("size", [LIMIT, LIMIT + 2**17], ids=["at the limit", "over it"])
async def test_a_payload_too_large_for_a_plain_server_fails_without_affecting_other_calls(cluster_name, size):
    """grpcio accepts messages of at most 4 MiB, which includes the fields other than the payload."""
    go_on = threading.Event()

    def handler(message):
        if message.method_name == "slow":
            assert go_on.wait(30)
        return type(message)(response_payload=b"y" * size if message.method_name == "long" else b"y")

    with StockServer(handler) as server:
        async with quark.Client(membership=f"static://stock@{server.address}", cluster=cluster_name) as client:
            slow = asyncio.ensure_future(client.call("T", "1", "slow", timeout=60))
            with pytest.raises(quark.PayloadTooLargeError) as caught:
                await client.call("T", "2", "", b"x" * size, timeout=60)
            assert caught.value.delivered == "no"
            assert await client.call("T", "3", "", b"x" * (LIMIT - 1000), timeout=60) == b"y"
            if size > LIMIT:
                with pytest.raises(quark.PayloadTooLargeError):
                    await client.call("T", "4", "long", timeout=60)
            go_on.set()
            assert await slow == b"y"


async def test_a_payload_too_large_for_a_plain_client_fails_without_affecting_other_calls(silo):
    def calls():
        with StockClient(silo.endpoint) as client:
            beside = client.send(fields(method_name="wait"))
            errors = [
                client.call(fields(message_id="m-2", payload=b"x" * size), timeout=60)
                for size in (LIMIT - 10, LIMIT + 10, 3 * LIMIT)
            ]
            client.call(fields(message_id="m-3", method_name="go on"), timeout=60)
            return errors, beside.result(60)

    errors, beside = await asyncio.get_running_loop().run_in_executor(None, calls)
    for error in errors:
        assert error.is_error and "4194304" in error.error_message
        assert (error.message_id, error.response_payload) == ("m-2", b"")
    assert beside.response_payload == b"<>"
