"""Silos on other machines than the test's: in network namespaces, from which only the database can be reached."""

import contextlib
import json
import secrets
import subprocess
import sys

import pytest

from command_for_tests import ENVIRONMENT, Child
from support import postgres_program

IN_NAMESPACE = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
#: A silo counts as dead when it has not written for 3.3 s.
HASTY = {"heartbeat": 3}

SILO = """
import asyncio, json, logging, sys, quark

logging.basicConfig(level=logging.INFO, stream=sys.stdout)

async def handle(request):
    if request.method_name == "ask":
        return await silo.call(request.payload.decode(), "1", "echo", b"asked")
    if request.method_name == "echo":
        return request.payload
    sys.stdout.write(f"handled {request.method_name}\\n")

async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
    writer.close()

async def by_port(path):
    async def forward(reader, writer):
        far_reader, far_writer = await asyncio.open_unix_connection(path)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))
    server = await asyncio.start_server(forward, "127.0.0.1")
    return "redis://127.0.0.1:%d" % server.sockets[0].getsockname()[1]

async def main(name, options):
    global silo
    if options["membership"].startswith("/"):
        options["membership"] = await by_port(options["membership"])
    if "tls" in options:
        options["tls"] = quark.Tls(*options["tls"])
    async with quark.Silo(name, handlers={name: handle}, **options) as silo:
        sys.stdout.write("ready\\n")
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)

try:
    asyncio.run(main(sys.argv[1], json.loads(sys.argv[2])))
except quark.QuarkError as error:
    sys.stdout.write(f"failed: {error}\\n")
"""


def sql(url, statements):
    psql = [postgres_program("psql"), "--no-psqlrc", "-qtA", "--set=ON_ERROR_STOP=1", url]
    return subprocess.check_output(psql, input=statements, text=True).strip()


def by_socket(url):
    """Returns a URL of the same database that also works in a namespace."""
    where = "SELECT current_user, current_setting('unix_socket_directories'), current_setting('port')"
    return "postgresql://{}@/postgres?host={}&port={}".format(*sql(url, where).split("|"))


def has_namespaces():
    with contextlib.suppress(OSError):
        return subprocess.run([*IN_NAMESPACE, "true"], capture_output=True, check=False).returncode == 0
    return False


needs_namespaces = pytest.mark.skipif(not has_namespaces(), reason="needs network namespaces")


def elsewhere(url):
    """Returns the words before a command that runs on a new machine. Without a server's socket, that is pretended."""
    is_real = ("host=/" in url or url.startswith("/")) and has_namespaces()
    return IN_NAMESPACE if is_real else ["env", f"QUARK_MACHINE={secrets.token_hex(4)}"]


@contextlib.contextmanager
def starting(name, url, **options):
    """Starts a silo that serves the actor type with its name. Its output has its log.

    A path as `url` is the socket of a Redis.
    """
    command = [*elsewhere(url), sys.executable, "-u", "-c", SILO]
    settings = json.dumps({"membership": url, "cluster": "quark", **HASTY, **options})
    silo = Child(name, settings, command=command, stdin=subprocess.PIPE, stderr=subprocess.STDOUT, env=ENVIRONMENT)
    with silo.process.stdin, contextlib.closing(silo):
        yield silo


def outcome(silo):
    return silo.wait_for("^(ready|failed: .*)$")[0]


@contextlib.contextmanager
def running(name, url, **options):
    with starting(name, url, **options) as silo:
        assert outcome(silo) == "ready"
        yield silo
