"""The web process of compose.yaml: `POST /ann/apple` adds an apple to Ann's cart, on whichever worker owns that."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import quark
from quark import blocking
from service import Cart


class Shop(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        customer, _, item = self.path[1:].partition("/")
        try:
            count = client.actor(Cart, customer).add(item)
        except quark.QuarkError as error:
            self.send_error(503, explain=str(error))
        else:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(f"{count}\n".encode())


with blocking.Client.from_env() as client:
    ThreadingHTTPServer(("", 8000), Shop).serve_forever()
