"""The code of docs/cluster/handlers.md that ``ci-checks readme`` cannot run."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from containers import create_image
from support import ROOT

pytestmark = pytest.mark.one_python


def block(page, word):
    """Returns the first block of code that has this word."""
    blocks = re.findall(r"^```\w*\n(.*?)^```$", (ROOT / page).read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)
    return next(code for code in blocks if word in code)


@pytest.mark.parametrize(
    ("page", "word", "file"),
    [
        ("README.md", "quark_request_reply", "greeter.c"),
        ("README.md", 'silo.call("Greeter"', "greeter.py"),
        ("docs/cluster/handlers.md", "quark_config_set_handler_for", "greeter.c"),
        ("docs/cluster/handlers.md", "async def greet", "greeter.py"),
    ],
)
def test_an_excerpt_is_the_code_of_the_example(page, word, file):
    lines = [line.strip() for line in (ROOT / "examples" / "cluster" / file).read_text().splitlines()]
    assert [line for line in block(page, word).splitlines() if line.strip() not in lines] == []


def test_the_fixture_starts_redis_in_docker_and_removes_it(tmp_path):
    if not shutil.which("docker") or subprocess.run(["docker", "info"], capture_output=True).returncode != 0:
        pytest.skip("Docker does not run here")
    server = shutil.which("redis-server") or ""
    if not server.startswith("/usr/"):
        pytest.skip("Docker does not run here with this machine's redis-server")
    image = f"quark-handlers-page-{os.getpid()}"
    create_image(image)
    # This machine's Redis stands in for the image, so that nothing is pulled.
    code = block("docs/cluster/handlers.md", "@pytest.fixture").replace(
        '"redis:7"', f'"--volume=/usr:/usr:ro", "{image}"'
    )
    (tmp_path / "test_page.py").write_text(code)
    try:
        ran = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, capture_output=True, text=True)
        assert "1 passed" in ran.stdout, ran.stdout + ran.stderr
        assert subprocess.check_output(["docker", "ps", "--quiet", f"--filter=ancestor={image}"]) == b""
    finally:
        subprocess.run(["docker", "image", "rm", "--force", image], capture_output=True)
