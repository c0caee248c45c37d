"""The application of the page on Django, with its tests."""

import re
import subprocess
import sys

import psycopg
import pytest

from support import LIMIT, ROOT

pytestmark = pytest.mark.one_python

PAGE = (ROOT / "docs/frameworks/django.md").read_text()
FILES = re.findall(r"```python\n# ([\w/]+\.py)(?:, continued)?\n(.*?)```", PAGE, re.DOTALL)


def test_the_tests_of_the_page_pass(tmp_path, postgres_url, cluster_name):
    given = psycopg.conninfo.conninfo_to_dict(postgres_url)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": given["dbname"], "TEST": {"NAME": cluster_name}}
    database.update(USER=given["user"], HOST=given["host"], PORT=given["port"])
    settings = f"INSTALLED_APPS = ['django.contrib.auth', 'django.contrib.contenttypes', 'shop']\nDATABASES = {{'default': {database!r}}}\nSECRET_KEY = 'for tests'\n"
    (tmp_path / "shop").mkdir()
    for name, text in [("shop/__init__.py", ""), ("settings.py", settings), *FILES]:
        with (tmp_path / name).open("a") as file:
            file.write(text)
    command = [sys.executable, "-m", "pytest", "-q", "--ds=settings", "--no-migrations"]
    ended = subprocess.run(command, cwd=tmp_path, text=True, capture_output=True, timeout=3 * LIMIT)
    assert ended.returncode == 0 and "5 passed" in ended.stdout, ended.stdout + ended.stderr
