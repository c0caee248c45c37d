"""The web process. It only starts jobs and reads their state."""

import uuid
from collections.abc import Awaitable
from typing import Annotated, Any, Callable

from fastapi import Body, FastAPI, HTTPException, Request, Response

import quark
import quark.sqlalchemy
from models import Upload, sessions
from settings import request_id
from tasks import import_contacts, send_digest

app = FastAPI()


@app.middleware("http")
async def name_request(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    request_id.set(uuid.uuid4().hex[:12])
    response = await call_next(request)
    response.headers["X-Request-Id"] = request_id.get()
    return response


@app.post("/tenants/{tenant}/imports", status_code=202)
def start_import(tenant: str, text: Annotated[str, Body(media_type="text/plain")]) -> dict[str, int]:
    with sessions.begin() as session:
        session.add(upload := Upload(tenant=tenant, text=text))
        session.flush()
        upload.job = quark.sqlalchemy.start(session, import_contacts.using(fairness_key=tenant), upload.id)
        return {"id": upload.id}


@app.get("/tenants/{tenant}/imports/{upload_id}")
def show_import(tenant: str, upload_id: int) -> dict[str, Any]:
    with sessions() as session:
        upload = session.get(Upload, upload_id)
    if upload is None or upload.tenant != tenant or upload.job is None:
        raise HTTPException(404)
    try:
        info = import_contacts.job(upload.job).info()
    except quark.InvalidArgumentError:  # The store has forgotten the finished job.
        raise HTTPException(410) from None
    return {"status": info.status, "progress": info.progress}


@app.put("/tenants/{tenant}/digest", status_code=204)
def set_digest(tenant: str, hour: int, zone: str = "UTC") -> None:
    try:
        send_digest.using(id=tenant).prepare(tenant).schedule(cron=f"0 {hour} * * *", zone=zone)
    except quark.InvalidArgumentError as error:
        raise HTTPException(422, error.message) from None


@app.delete("/tenants/{tenant}/digest", status_code=204)
def remove_digest(tenant: str) -> None:
    send_digest.using(id=tenant).unschedule()
