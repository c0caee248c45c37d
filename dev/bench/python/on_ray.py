"""Ray: an actor in its own worker process, a future for each request.

The server is the head of a Ray cluster, whose processes listen on all network interfaces. Therefore `cargo xtask bench`
runs it in a network namespace that has only a loopback interface. In place of an address, the server prints the path of
Ray's temporary folder, from which clients read the access token.
"""

import logging
import os
import secrets
import tempfile
from pathlib import Path
from typing import List

from meter import Load, measure, until_dismissed

LOOPBACK = "127.0.0.1"
NAMESPACE = "bench"


def before_import(folder: str) -> Path:
    """Sets environment variables, which Ray reads when it is imported. Returns the path of the access token."""
    token = Path(folder, "token")
    os.environ.update(RAY_AUTH_MODE="token", RAY_AUTH_TOKEN_PATH=str(token), RAY_USAGE_STATS_ENABLED="0")
    return token


def with_descendants(pids: List[str]) -> List[str]:
    """Returns these processes and all their descendants, which do the actual work."""
    everyone = list(pids)
    for pid in everyone:
        for children in Path("/proc", pid, "task").glob("*/children"):
            everyone += children.read_text(encoding="ascii").split()
    return everyone


async def serve(_: str, name: str) -> None:
    with tempfile.TemporaryDirectory(prefix="quark-ray-", ignore_cleanup_errors=True) as folder:
        before_import(folder).write_text(secrets.token_hex(), encoding="ascii")
        import ray

        @ray.remote
        class Echo:
            # A coroutine would be slower in Ray.
            def echo(self, content: bytes) -> bytes:
                return content

        ray.init(
            num_cpus=2,
            include_dashboard=False,
            namespace=NAMESPACE,
            log_to_driver=False,
            logging_level=logging.WARNING,
            _node_ip_address=LOOPBACK,
            _temp_dir=folder,
        )
        actor = Echo.options(name=name).remote()
        await actor.echo.remote(b"")
        print("ready", folder, flush=True)
        await until_dismissed()
        ray.shutdown()


async def call(_: str, load: Load) -> None:
    name, _, folder = load.targets.partition("@")
    before_import(folder)
    import ray

    ray.init("auto", namespace=NAMESPACE, log_to_driver=False, _node_ip_address=LOOPBACK, _temp_dir=folder)
    actor, content = ray.get_actor(name), load.content

    async def one() -> None:
        assert await actor.echo.remote(content) == content

    await measure(load._replace(servers=with_descendants(load.servers)), one, load.depth)
    ray.shutdown()
