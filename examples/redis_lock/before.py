"""The stock of a shop: in Redis, with a lock for each item."""

import json
import os
from typing import Annotated, Any, Dict

from fastapi import FastAPI, HTTPException, Query, Request
from redis.asyncio import Redis

NEXT = os.environ.get("NEXT", "http://127.0.0.1:8002")  # For the move: the address of after.py.

app = FastAPI()
redis = Redis.from_url(os.environ.get("REDIS_URL", "redis://127.0.0.1:6379"))


@app.get("/stock/{item}")
async def left(request: Request, item: str) -> int:
    stock = await load(request, item)
    return int(stock["left"])


@app.put("/stock/{item}/orders/{order}")
async def reserve(request: Request, item: str, order: str, quantity: Annotated[int, Query(ge=1)]) -> int:
    async with redis.lock(f"lock:{item}", timeout=10):
        stock = await load(request, item)
        if order not in stock["orders"]:  # A known order is a retry after a lost reply.
            if quantity > stock["left"]:
                raise HTTPException(409, f"only {stock['left']} left")
            stock["left"] -= quantity
            stock["orders"][order] = quantity
            await redis.set(f"stock:{item}", json.dumps(stock))
    return int(stock["left"])


async def load(request: Request, item: str) -> Dict[str, Any]:
    if await redis.exists(f"moved:{item}"):  # For the move.
        raise HTTPException(307, headers={"Location": f"{NEXT}{request.url.path}?{request.url.query}"})
    stock = await redis.get(f"stock:{item}")
    return json.loads(stock) if stock else {"left": 0, "orders": {}}
