"""The HTTP server of ``quark web``, and its rules of access. SECURITY.md has their reasons.

It passes on to the read-only server of its client what a silo serves too. It adds the paths below ``/store/``, and the part of the page
that uses them.
"""

import contextlib
import http.client
import ipaddress
import json
import secrets
import socket
import socketserver
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from importlib import resources
from typing import Any, Dict, Iterable, Tuple, Union
from urllib.parse import parse_qsl

from ..._runtime.errors import InvalidArgumentError, QuarkError
from ..options import Options, UsageError
from .queries import Query
from .work import TooOld, Work

_STORE = "/store/"
_PROBES = ("/livez", "/readyz", "/metrics")
#: The parts that it adds to the page, in their order.
_PARTS = ("common", "jobs", "failures", "messages", "schedules", "chart", "overview")
#: The headers of the server's own answers.
_HEADERS = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "Content-Security-Policy": "default-src 'none'"}


class Refusal(Exception):
    """Answers a request with an error."""

    def __init__(self, status: HTTPStatus, text: str) -> None:
        super().__init__(text)
        self.status = status


class WebServer(socketserver.ThreadingTCPServer):
    """Listens from its creation on."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 64
    #: The address of the read-only server.
    inner: str
    #: Or the reason why there is no store.
    work: Union[Work, str]

    def __init__(self, options: Options) -> None:
        host, _, port = options.listen.rpartition(":")
        is_ipv6 = host.startswith("[") and host.endswith("]")
        if not (host and (is_ipv6 or ":" not in host) and port.isascii() and port.isdigit() and int(port) < 1 << 16):
            raise options.refused(f"--listen {options.listen!r}: must be HOST:PORT, as in 127.0.0.1:9465")
        self.address_family = socket.AF_INET6 if is_ipv6 else socket.AF_INET
        try:
            super().__init__((host.strip("[]"), int(port)), _Request)
        except OSError as error:
            raise OSError(0, f"--listen {options.listen!r}: {error.strerror}") from error
        self.url = f"http://{host}:{self.server_address[1]}"
        self.token: str = options.token or secrets.token_urlsafe(24)
        self.is_read_only = bool(options.read_only)
        self.has_tls = options.tls_authority is not None

    def serve(self, inner: str, work: Union[Work, str]) -> None:
        """Answers requests until it is interrupted."""
        self.inner, self.work = inner, work
        self.serve_forever()

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exc_info()[1], OSError):  # Those are of browsers that go away.
            super().handle_error(request, client_address)


class _Request(BaseHTTPRequestHandler):
    server: WebServer
    timeout = 20

    def log_message(self, format: str, *args: Any) -> None:
        """Requests are not logged."""

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        try:
            if self.server.has_tls and not _is_loopback(self.client_address[0]) and path not in _PROBES:
                raise Refusal(HTTPStatus.FORBIDDEN, "the cluster uses TLS: only callers on this machine may look")
            # The page itself has no data, and a browser asks for it without the token.
            if path not in ("/", *_PROBES) and not self._has_token():
                raise Refusal(HTTPStatus.UNAUTHORIZED, "this needs the token that quark web has printed at its start, or was given")
            if path.startswith(_STORE):
                answer = json.dumps(self._use_store(path.removeprefix(_STORE), Query(dict(parse_qsl(query)))))
                self._send(HTTPStatus.OK, {**_HEADERS, "Content-Type": "application/json"}.items(), answer.encode())
            elif self.command == "POST":
                raise Refusal(HTTPStatus.METHOD_NOT_ALLOWED, "only GET is served")
            else:
                self._pass_on(is_page=path == "/")
        except Refusal as refusal:
            self._refuse(refusal.status, str(refusal))
        except TooOld as error:
            self._refuse(HTTPStatus.CONFLICT, str(error))
        except UsageError as error:
            self._refuse(HTTPStatus.BAD_REQUEST, str(error))
        except QuarkError as error:
            self._refuse(HTTPStatus.BAD_REQUEST if isinstance(error, InvalidArgumentError) else HTTPStatus.SERVICE_UNAVAILABLE, error.message)

    do_HEAD = do_POST = do_GET

    def _use_store(self, name: str, query: Query) -> Dict[str, Any]:
        work, is_change = self.server.work, self.command == "POST"
        if self._is_from_another_site():
            raise Refusal(HTTPStatus.FORBIDDEN, "the request comes from another site")
        if is_change and self.server.is_read_only:
            raise Refusal(HTTPStatus.FORBIDDEN, "quark web runs with --read-only")
        if name == "token":
            return {}
        if isinstance(work, str):
            raise Refusal(HTTPStatus.NOT_FOUND, work)
        answer = (work.changes if is_change else work.views).get(name)
        if answer is None:
            raise Refusal(HTTPStatus.NOT_FOUND, f"there is no {self.command} {_STORE}{name}")
        return answer(query)

    def _has_token(self) -> bool:
        """A proxy with a login of its own may need ``Authorization``, so the page has another header."""
        given = self.headers.get("X-Quark-Token") or self.headers.get("Authorization", "").partition("Bearer ")[2]
        return secrets.compare_digest(given.encode(errors="replace"), self.server.token.encode())

    def _is_from_another_site(self) -> bool:
        """Browsers set both headers themselves. They send the first only to loopback addresses, and over TLS."""
        site, origin = self.headers.get("Sec-Fetch-Site"), self.headers.get("Origin")
        if site is not None:
            return site not in ("same-origin", "none")
        return origin is not None and origin.partition("://")[2] != self.headers.get("Host")

    def _pass_on(self, is_page: bool) -> None:
        try:
            with contextlib.closing(http.client.HTTPConnection(self.server.inner, timeout=60)) as inner:
                inner.request("GET", self.path, headers={"X-Quark-Token": self.server.token})
                answer = inner.getresponse()
                body = answer.read()
        except (ValueError, http.client.InvalidURL):
            raise Refusal(HTTPStatus.BAD_REQUEST, "the request has characters that HTTP does not allow") from None
        if is_page and answer.status == HTTPStatus.OK:
            setting = f"<script>const IS_READ_ONLY = {json.dumps(self.server.is_read_only)};</script>".encode()
            parts = ((resources.files(__package__) / "page" / f"{name}.html").read_bytes() for name in _PARTS)
            body = body.replace(b"</body>", b"".join([setting, *parts, b"</body>"]))
        self._send(answer.status, (pair for pair in answer.getheaders() if pair[0].lower() != "content-length"), body)

    def _refuse(self, status: HTTPStatus, text: str) -> None:
        self._send(status, {**_HEADERS, "Content-Type": "text/plain; charset=utf-8"}.items(), f"{text}\n".encode(errors="replace"))

    def _send(self, status: int, headers: Iterable[Tuple[str, str]], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in (*headers, ("Content-Length", str(len(body)))):
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


def _is_loopback(address: str) -> bool:
    return ipaddress.ip_address(address.removeprefix("::ffff:") if "." in address else address).is_loopback
