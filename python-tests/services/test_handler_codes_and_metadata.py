"""The codes of handlers and the metadata of requests, in Python. `interop` has them between the languages."""

import logging
import pickle
import queue

import grpc
import pytest

import quark
from quark import HandlerCode, HandlerFailedError
from stock_peer import METHOD_PATH, StockServer, decode, encode, new_message
from support import LIMIT, until


def handle(request):
    if request.method_name == "stream":
        request.send_part(repr(request.metadata).encode())
    if request.method_name != "show":
        raise HandlerFailedError("no cart", handler_code=HandlerCode.NOT_FOUND)
    return repr(request.metadata).encode()


@pytest.fixture
def silo():
    with quark.blocking.Silo("a", membership="static://", handlers={"T": handle}) as silo:
        yield silo


@pytest.fixture(params=["local", "remote"])
def caller(request, silo):
    with quark.blocking.Client(membership=f"static://a@{silo.endpoint}") as client:
        yield silo if request.param == "local" else client


def test_a_code_reaches_the_caller_apart_from_quarks_own_and_is_not_logged(caller, caplog):
    with caplog.at_level(logging.WARNING), pytest.raises(HandlerFailedError) as raised:
        caller.call("T", "1", "deny")
    for error in (raised.value, pickle.loads(pickle.dumps(raised.value))):
        assert (error.name, error.handler_code, error.message) == ("HANDLER_FAILED", HandlerCode.NOT_FOUND, "no cart")
    assert caplog.records == []
    assert caller.send(quark.Envelope(actor_type="T", actor_id="1")).handler_code == 5


def test_a_stream_has_metadata_and_ends_with_a_code(caller):
    parts = iter(caller.call_stream("T", "1", "stream", metadata={"user": "ann"}))
    assert next(parts) == b"{'user': 'ann'}"
    with pytest.raises(HandlerFailedError) as raised:
        next(parts)
    assert (raised.value.handler_code, raised.value.message) == (HandlerCode.NOT_FOUND, "no cart")


def test_a_handler_reads_the_first_value_of_each_key(caller):
    assert caller.call("T", "1", "show", metadata=[("a", "1"), ("b", ""), ("a", "2")]) == b"{'a': '1', 'b': ''}"
    assert caller.call("T", "1", "show") == b"{}"


async def test_a_one_way_request_has_metadata():
    seen = []
    async with quark.Silo(membership="static://", handlers={"T": lambda it: seen.append(it.metadata)}) as silo:
        await silo.notify("T", "1", "m", metadata={"user": "ann"})
        await until("the request arrives", lambda: seen)
    assert seen == [{"user": "ann"}]


@pytest.mark.parametrize(
    ("metadata", "kind", "words"),
    [
        ({"User": "hush"}, quark.InvalidArgumentError, 'metadata="User": a key must consist of'),
        ({"user": "hush\nadmin:1"}, quark.InvalidArgumentError, 'metadata="user": the value of this key'),
        ({"user": b"hush"}, TypeError, r'metadata\["user"\]=…: must be str, not bytes'),
        ("hush", TypeError, "metadata=…: must be a mapping"),
        ({"user": "hush" * 3000}, quark.PayloadTooLargeError, "the metadata has 12006 bytes, the limit is 8192"),
    ],
)
def test_bad_metadata_is_refused_without_showing_a_value(silo, metadata, kind, words):
    with pytest.raises(kind, match=words) as raised:
        silo.call("T", "1", "show", metadata=metadata)
    assert "hush" not in str(raised.value)


@pytest.mark.parametrize("code", [0, 17, "NOT_FOUND", True])
def test_a_code_that_grpc_lacks_is_refused(code):
    with pytest.raises(quark.InvalidArgumentError, match=f"handler_code={code!r}: must be"):
        HandlerFailedError("no", handler_code=code)


def test_a_plain_client_reads_the_message_and_its_link_outlives_oversized_metadata(silo):
    fields = {"actor_type": "T", "actor_id": "1"}
    # Field 51 with 16,384 bytes.
    oversized = encode(new_message(**fields, method_name="show")) + b"\x9a\x03\x80\x80\x01" + b"x" * 16_384
    with grpc.insecure_channel(silo.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        requests = queue.SimpleQueue()
        answers = channel.stream_stream(METHOD_PATH, None, decode)(iter(requests.get, None), timeout=LIMIT)
        requests.put(oversized)
        assert next(answers).error_message == "the metadata has 16384 bytes, the limit is 8192"
        requests.put(encode(new_message(**fields, method_name="deny")))
        denied = next(answers)
        requests.put(None)
        assert (denied.is_error, denied.error_message) == (True, "no cart")


def test_a_plain_server_ignores_metadata():
    def answer(message):
        return type(message)(message_id=message.message_id, response_payload=message.payload)

    with (
        StockServer(answer) as server,
        quark.blocking.Client(membership=f"static://s@127.0.0.1:{server.port}") as client,
    ):
        assert client.call("T", "1", "m", b"plain", metadata={"user": "ann"}) == b"plain"


async def test_the_replay_of_a_job_reads_the_code_that_its_call_got(quark_cluster):
    calls, codes = [], []

    class Asker(quark.Actor[int]):
        @quark.job
        async def ask(self) -> None:
            try:
                await self.silo.call("T", "1", "deny")
            except HandlerFailedError as error:
                codes.append(error.handler_code)
            await quark.sleep("night", 86_400)

    async with quark_cluster.silo(
        "a", actors=[Asker], handlers={"T": lambda it: calls.append(1) or handle(it)}
    ) as silo:
        job = await quark.start(silo.actor(Asker, "ann").ask)
        await quark_cluster.settle()
        await quark_cluster.advance(86_401)
        await job.result(LIMIT)
    assert (calls, codes) == ([1], [HandlerCode.NOT_FOUND] * 2)
