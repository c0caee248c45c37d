"""`quark_protobuf.hpp` and `quark.grpc` call each other."""

import hashlib
import pathlib
import subprocess

import grpc
import pytest

import quark
import quark.grpc
from support import BUILT, LIMIT, compiled, protobuf_flags
from trial_servicers import Def, Order, services

pytestmark = [pytest.mark.one_python, pytest.mark.slow, pytest.mark.timeout(600)]

FOLDER = pathlib.Path(__file__).parent


@pytest.fixture(scope="module")
def program():
    flags = protobuf_flags() or pytest.skip("protobuf for C++ is not installed")
    generated = BUILT / "programs" / f"trial-{hashlib.sha256((FOLDER / 'trial.proto').read_bytes()).hexdigest()[:16]}"
    generated.mkdir(parents=True, exist_ok=True)
    subprocess.run(["protoc", f"--cpp_out={generated}", "trial.proto"], cwd=FOLDER, check=True)
    return compiled(FOLDER / "trial.cpp", f"-isystem{generated}", *flags)


def status_of(call):
    with pytest.raises(grpc.RpcError) as raised:
        call()
    return raised.value.code().name, raised.value.details()


def test_a_stock_stub_calls_a_service_in_cpp(program):
    with subprocess.Popen([program], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        with quark.blocking.Client(membership=f"static://cpp@{server.stdout.readline().strip()}") as client:
            channel = quark.grpc.Channel(client)
            stub = services.TrialStub(channel)
            assert status_of(lambda: stub.Do(Order(word="abort", number=5))) == ("NOT_FOUND", "as asked: grüße")
            assert status_of(lambda: stub.Do(Order(word="raise"))) == ("UNKNOWN", "broken")
            assert status_of(lambda: stub.Missing(Order())) == ("UNIMPLEMENTED", "Method not found!")
            garbage = status_of(lambda: channel.unary_unary("/trial.Trial/Do")(b"\xff\xff"))
            assert garbage == ("INTERNAL", "Exception deserializing request!")
            assert stub.Do(Order(word="hello"), metadata=[("user", "ann")]).text == "hello ann"
            assert [answer.text for answer in stub.Stream(Order(word="end", number=2))] == ["0", "1", "end nobody"]
            assert status_of(lambda: list(stub.Stream(Order(word="abort", number=9))))[0] == "FAILED_PRECONDITION"
    assert server.returncode == 0


def test_cpp_calls_a_stock_servicer_and_refuses_what_differs_from_the_proto(program):
    server = quark.grpc.Server()
    services.add_TrialServicer_to_server(Def(), server)
    with quark.blocking.Silo("python", membership="static://", handlers=server.handlers) as silo:
        printed = subprocess.check_output([program, f"static://python@{silo.endpoint}"], text=True, timeout=LIMIT)
    assert printed.splitlines() == [
        "trailers 7",
        "[('user', 'ann')]",
        "5 HANDLER_FAILED: as asked: grüße",
        *["0", "1", " trailers 2"],
        '0 INVALID_ARGUMENT: method="Do": takes trial.Order and returns trial.Answer',
        '0 INVALID_ARGUMENT: method="Stream": has a stream, and no single reply',
        '0 INVALID_ARGUMENT: method="Upload": Quark has no streams from the client',
        '0 INVALID_ARGUMENT: service="Trial": is in no .proto of this program; give its full name',
        '0 INVALID_ARGUMENT: method="do": is no method of trial.Trial',
        '0 INVALID_ARGUMENT: method="Do": is added twice',
    ]
