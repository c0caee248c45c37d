"""Docker Compose, with this machine's programs instead of downloaded images."""

import io
import shutil
import subprocess
import tarfile

import pytest


def compose_program() -> list[str]:
    """Returns the command for Compose, or skips the test."""
    if shutil.which("docker") and subprocess.run(["docker", "info"], capture_output=True).returncode == 0:
        for name, *arguments in (["docker", "compose"], ["docker-compose"]):
            path = shutil.which(name)
            if path and subprocess.run([path, *arguments, "version"], capture_output=True).returncode == 0:
                return [path, *arguments]
    pytest.skip("Docker Compose does not run here")


def create_image(image: str) -> None:
    """Creates an image into which a container mounts this machine's programs."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name in ("bin", "lib", "lib64"):
            link = tarfile.TarInfo(name)
            link.type, link.linkname = tarfile.SYMTYPE, f"usr/{name}"
            tar.addfile(link)
        for name in ("usr", "tmp", "data"):
            folder = tarfile.TarInfo(name)
            folder.type, folder.mode = tarfile.DIRTYPE, 0o1777
            tar.addfile(folder)
    subprocess.run(["docker", "import", "-", image], input=archive.getvalue(), check=True, capture_output=True)
