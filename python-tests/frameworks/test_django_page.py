"""The application of docs/frameworks/django.md, with its tests."""

import re
import subprocess
import sys

import psycopg
import pytest

from support import LIMIT, ROOT

pytestmark = pytest.mark.one_python

FILES = re.findall(r"```python\n# (shop/\w+\.py)(?:, continued)?\n(.*?)```", (ROOT / "docs/frameworks/django.md").read_text(), re.DOTALL)


def test_the_tests_of_the_page_pass(tmp_path, postgres_url, cluster_name):
    given = psycopg.conninfo.conninfo_to_dict(postgres_url)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": given["dbname"], "TEST": {"NAME": cluster_name}}
    database.update(USER=given["user"], HOST=given["host"], PORT=given["port"])
    settings = f"INSTALLED_APPS = ['quark.django', 'shop']\nDATABASES = {{'default': {database!r}}}\nSECRET_KEY = 'for tests'\n"
    (tmp_path / "shop").mkdir()
    for name, text in [*FILES, ("shop/__init__.py", ""), ("settings.py", settings)]:
        with (tmp_path / name).open("a") as file:
            file.write(text)
    command = [sys.executable, "-m", "pytest", "-q", "--ds=settings"]
    ended = subprocess.run(command, cwd=tmp_path, text=True, capture_output=True, timeout=3 * LIMIT)
    assert ended.returncode == 0 and "3 passed" in ended.stdout, ended.stdout + ended.stderr
