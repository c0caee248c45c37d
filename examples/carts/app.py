"""A cart service. Each worker process runs a silo, and each cart lives in one of them."""

import contextlib
import dataclasses
import os
from typing import Annotated, AsyncIterator, Dict, Literal

import quark
from fastapi import Depends, FastAPI, Query, Request
from fastapi.responses import JSONResponse

MEMBERSHIP = os.environ.get("QUARK_MEMBERSHIP", "gossip://127.0.0.1:7946?seed=127.0.0.1:7946")
STORAGE = os.environ.get("QUARK_STORAGE", "sqlite:carts.db")
#: Seconds without a change after which an open cart counts as abandoned.
PATIENCE = float(os.environ.get("CART_PATIENCE", 3600))


@dataclasses.dataclass
class Basket:
    status: Literal["open", "ordered", "abandoned"] = "open"
    items: Dict[str, int] = dataclasses.field(default_factory=dict)


class CartClosed(quark.ActorError):
    status: str


class Cart(quark.Actor[Basket]):
    """One purchase. Each method is idempotent, so clients can repeat requests whose reply was lost."""

    async def put(self, item: str, quantity: int) -> Basket:
        self._touch()
        self.state.items[item] = quantity
        return self.state

    async def remove(self, item: str) -> Basket:
        self._touch()
        self.state.items.pop(item, None)
        return self.state

    async def look(self) -> Basket:
        return self.state

    async def check_out(self) -> Basket:
        if self.state.status != "ordered":
            self._touch()
            self.state.status = "ordered"
            self.cancel_reminder("_abandon")
        return self.state

    def _touch(self) -> None:
        """Raises if the cart is closed. Otherwise restarts the time after which it counts as abandoned."""
        if self.state.status != "open":
            raise CartClosed(self.state.status)
        self.remind("_abandon", after=PATIENCE)  # Replaces the earlier reminder.

    async def _abandon(self) -> None:
        self.state.status = "abandoned"


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[Dict[str, quark.Silo]]:
    async with quark.Silo(membership=MEMBERSHIP, storage=STORAGE, actors=[Cart], min_silos=2) as silo:
        await silo.ready()  # The workers have found each other.
        yield {"silo": silo}


def find_cart(request: Request, cart_id: str) -> Cart:
    silo: quark.Silo = request.state.silo
    return silo.actor(Cart, cart_id, timeout=10)


app = FastAPI(lifespan=lifespan)
CartOfPath = Annotated[Cart, Depends(find_cart)]


@app.get("/carts/{cart_id}")
async def look(cart: CartOfPath) -> Basket:
    return await cart.look()


@app.put("/carts/{cart_id}/items/{item}")
async def put(cart: CartOfPath, item: str, quantity: Annotated[int, Query(ge=1)] = 1) -> Basket:
    return await cart.put(item, quantity)


@app.delete("/carts/{cart_id}/items/{item}")
async def remove(cart: CartOfPath, item: str) -> Basket:
    return await cart.remove(item)


@app.post("/carts/{cart_id}/checkout")
async def check_out(cart: CartOfPath) -> Basket:
    return await cart.check_out()


@app.exception_handler(CartClosed)
async def refuse(request: Request, error: CartClosed) -> JSONResponse:
    return JSONResponse({"detail": f"this cart is {error.status}"}, status_code=409)


@app.exception_handler(quark.InvalidArgumentError)
async def reject(request: Request, error: quark.InvalidArgumentError) -> JSONResponse:
    """Answers a request that can never succeed, such as one with an id that is too long."""
    return JSONResponse({"detail": error.message}, status_code=400)


@app.exception_handler(quark.QuarkError)
async def ask_to_repeat(request: Request, error: quark.QuarkError) -> JSONResponse:
    """Asks the client to retry, for example if a worker has died or the store is down. All requests are idempotent."""
    if isinstance(error, quark.HandlerFailedError):
        raise error  # A bug in an actor.
    return JSONResponse({"detail": str(error)}, status_code=503, headers={"Retry-After": "1"})
