"""Runs the stubs and servicers that stock ``protoc`` generates for ``grpcio`` on Quark.

    server = quark.grpc.Server()
    carts_pb2_grpc.add_CartsServicer_to_server(Carts(), server)
    async with quark.Silo(handlers=server.handlers) as silo:
        carts = carts_pb2_grpc.CartsStub(quark.grpc.Channel(silo, id=lambda request: request.cart))
        total = await carts.Add(Item(cart="ann", name="tea"), timeout=2)

The service's full name is the actor type, and the message is the payload. Needs the package ``grpcio``.
"""

from ._channel import Channel
from ._server import Server

__all__ = ["Channel", "Server"]
