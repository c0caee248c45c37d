"""Builds both services, and calls them through a kill and a rolling restart: python run.py [REDIS_URL]"""

import asyncio
import collections
import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Iterator
from pathlib import Path

import grpc

import quark
import quark.grpc

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
LIBRARY = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug"
COMMANDS = {"carts": [sys.executable, "-m", "quark", "run", "carts:lifespan"], "prices": ["./prices"]}
CUSTOMERS = ["ann", "bob", "cy", "dee", "eve", "fay"]


def build() -> None:
    """Generates the code of the .proto with stock protoc, and compiles the service in C++, in the current folder."""
    if not any(LIBRARY.glob("libquark.[sd][oy]*")):
        subprocess.run(["cargo", "build", "-p", "quark-ffi"], cwd=ROOT, check=True)
    proto = [f"-I{HERE}", "shop.proto"]
    python = [sys.executable, "-m", "grpc_tools.protoc", "--python_out=.", "--grpc_python_out=."]
    subprocess.run([*python, *proto], check=True)
    subprocess.run(["protoc", "--cpp_out=.", *proto], check=True)
    protobuf = subprocess.check_output(["pkg-config", "--cflags", "--libs", "protobuf"], text=True).split()
    sources = ["-std=c++17", "-I.", f"-I{ROOT / 'include'}", HERE / "prices.cpp", "shop.pb.cc"]
    libraries = [*protobuf, f"-L{LIBRARY}", f"-Wl,-rpath,{LIBRARY}", "-lquark", "-pthread"]
    subprocess.run([os.environ.get("CXX", "c++"), *sources, *libraries, "-o", "prices"], check=True)


@contextlib.contextmanager
def own_redis() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    command = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as server:
        try:
            yield f"redis://127.0.0.1:{port}"
        finally:
            server.terminate()


class Shop:
    """Starts and ends the processes of the services, while customers buy."""

    def __init__(self, client: quark.Client, settings: dict[str, str]) -> None:
        from shop_pb2 import Item
        from shop_pb2_grpc import CartsStub

        self.client, self.settings, self.item = client, settings, Item
        self.carts = CartsStub(quark.grpc.Channel(client, id=lambda item: item.customer))
        self.processes: dict[str, subprocess.Popen] = {}
        self.statuses: collections.Counter[str] = collections.Counter()

    async def start(self, service: str, number: int) -> None:
        name = f"{service}-{number}"
        variables = {**os.environ, **self.settings, "QUARK_SILO_ID": name, "PYTHONPATH": str(HERE)}
        with open(f"{name}.log", "w") as log:
            self.processes[name] = subprocess.Popen(COMMANDS[service], env=variables, stdout=log, stderr=log)
        while not any(silo.silo_id == name and silo.status.name == "ACTIVE" for silo in self.client.silos()):
            if self.processes[name].poll() is not None:
                sys.exit(Path(f"{name}.log").read_text())
            await asyncio.sleep(0.02)

    async def end(self, name: str, how: str) -> None:
        process = self.processes.pop(name)
        getattr(process, how)()
        await asyncio.to_thread(process.wait)
        while any(silo.silo_id == name for silo in self.client.silos()):
            await asyncio.sleep(0.02)

    async def buy(self, customer: str, name: str = "tea") -> str:
        try:
            price = await self.carts.Add(self.item(customer=customer, name=name), timeout=20)
        except grpc.aio.AioRpcError as error:
            self.statuses[error.code().name] += 1
            return f"{error.code().name}: {error.details()}"
        self.statuses["OK"] += 1
        return f"{price.cents} cents"

    async def while_customers_buy(self, what: str, change: asyncio.Future) -> None:
        async def keep_buying(customer: str) -> None:
            while not change.done():
                await self.buy(customer)
                await asyncio.sleep(0.005)
            await self.buy(customer)

        self.statuses.clear()
        await asyncio.gather(change, *map(keep_buying, CUSTOMERS))
        print(f"{what}:", ", ".join(f"{count} {status}" for status, count in sorted(self.statuses.items())))

    async def replace_all(self) -> None:
        for number, old in enumerate(list(self.processes), start=3):
            await self.start(old.partition("-")[0], number)
            await self.end(old, "terminate")


async def main(url: str) -> None:
    cluster = f"checkout-{uuid.uuid4().hex[:8]}"
    async with quark.Client(membership=url, cluster=cluster) as client:
        shop = Shop(client, {"QUARK_MEMBERSHIP": url, "QUARK_CLUSTER": cluster})
        try:
            await asyncio.gather(*(shop.start(service, number) for service in COMMANDS for number in (1, 2)))
            # A process may hear of the others a moment later than this client.
            for customer in CUSTOMERS * 2:
                while (await shop.buy(customer)).startswith("UNAVAILABLE"):
                    await asyncio.sleep(0.02)
            for customer, name in [("ann", "tea"), ("bob", "tea"), ("bob", "jam")]:
                print(f"{name} for {customer}:", await shop.buy(customer, name))
            await shop.while_customers_buy("kill", asyncio.ensure_future(shop.end("prices-1", "kill")))
            await shop.while_customers_buy("rolling restart", asyncio.ensure_future(shop.replace_all()))
        finally:
            for process in shop.processes.values():
                process.kill()
                process.wait()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        os.chdir(folder)
        sys.path.insert(0, folder)
        build()
        asyncio.run(main(sys.argv[1] if sys.argv[1:] else stack.enter_context(own_redis())))
