"""The web process of compose.yaml: `POST /ann` starts a task for Ann, and answers with the id of its job."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import quark
from shop import send_receipt


class Shop(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        try:
            job = send_receipt.start(self.path[1:])
        except quark.QuarkError as error:
            self.send_error(503, explain=str(error))
        else:
            self.send_response(202)
            self.end_headers()
            self.wfile.write(f"{job.id}\n".encode())


ThreadingHTTPServer(("", 8000), Shop).serve_forever()
