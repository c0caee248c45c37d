"""The service Carts: quark run carts:lifespan"""

import contextlib
from collections.abc import AsyncIterator

import grpc
from shop_pb2 import Discount, Item, Price
from shop_pb2_grpc import CartsServicer, PricesStub, add_CartsServicer_to_server

import quark
import quark.grpc


class Carts(CartsServicer):
    async def Add(self, item: Item, context: grpc.aio.ServicerContext) -> Price:
        prices = PricesStub(quark.grpc.Channel(quark.current_request().silo))
        try:
            return await prices.Quote(item)
        except grpc.aio.AioRpcError as error:
            await context.abort(error.code(), error.details())

    async def GetDiscount(self, item: Item, context: grpc.aio.ServicerContext) -> Discount:
        return Discount(percent=10 if item.customer == "ann" else 0)


@contextlib.asynccontextmanager
async def lifespan() -> AsyncIterator[dict]:
    server = quark.grpc.Server()
    add_CartsServicer_to_server(Carts(), server)
    yield {"handlers": server.handlers}
