"""The stock of a shop: an actor for each item."""

import contextlib
import dataclasses
import os
from typing import Annotated, AsyncIterator, Dict

import msgspec
import quark
from fastapi import Depends, FastAPI, Query, Request
from fastapi.responses import JSONResponse
from redis.asyncio import Redis

REDIS_URL = os.environ.get("REDIS_URL", "redis://127.0.0.1:6379")
redis = Redis.from_url(REDIS_URL)  # For the move.


@dataclasses.dataclass
class Shelf:
    left: int = 0
    orders: Dict[str, int] = dataclasses.field(default_factory=dict)
    has_moved: bool = False  # For the move.


class SoldOut(quark.ActorError):
    left: int


class Stock(quark.Actor[Shelf]):
    async def left(self) -> int:
        return self.state.left

    async def reserve(self, order: str, quantity: int) -> int:
        if order not in self.state.orders:  # A known order is a retry after a lost reply.
            if quantity > self.state.left:
                raise SoldOut(self.state.left)
            self.state.left -= quantity
            self.state.orders[order] = quantity
        return self.state.left

    async def on_activate(self) -> None:
        """For the move: takes the item over from before.py. A second attempt after a crash finds the same data."""
        if not self.state.has_moved:
            async with redis.lock(f"lock:{self.id}", timeout=10):
                await redis.set(f"moved:{self.id}", 1)  # From here on, before.py does not change the data.
                stock = await redis.get(f"stock:{self.id}")
            self.state = msgspec.json.decode(stock or "{}", type=Shelf)
            self.state.has_moved = True  # Stored with the first call.


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[Dict[str, quark.Silo]]:
    async with quark.Silo(f"stock-{os.getpid()}", membership=REDIS_URL, storage=REDIS_URL, actors=[Stock]) as silo:
        yield {"silo": silo}


def find_stock(request: Request, item: str) -> Stock:
    silo: quark.Silo = request.state.silo
    return silo.actor(Stock, item, timeout=10)


app = FastAPI(lifespan=lifespan)
StockOfPath = Annotated[Stock, Depends(find_stock)]


@app.get("/stock/{item}")
async def left(stock: StockOfPath) -> int:
    return await stock.left()


@app.put("/stock/{item}/orders/{order}")
async def reserve(stock: StockOfPath, order: str, quantity: Annotated[int, Query(ge=1)]) -> int:
    return await stock.reserve(order, quantity)


@app.exception_handler(SoldOut)
async def refuse(request: Request, error: SoldOut) -> JSONResponse:
    return JSONResponse({"detail": f"only {error.left} left"}, status_code=409)


@app.exception_handler(quark.QuarkError)
async def ask_to_repeat(request: Request, error: quark.QuarkError) -> JSONResponse:
    """Asks the client to retry, for example if a worker has died. All requests are idempotent."""
    if isinstance(error, quark.HandlerFailedError):
        raise error  # A bug in an actor.
    return JSONResponse({"detail": str(error)}, status_code=503, headers={"Retry-After": "1"})
