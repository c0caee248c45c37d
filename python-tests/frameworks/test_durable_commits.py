"""With `synchronous_commit = off`, Quark's own commits wait for the disk, and the application's keep their setting."""

import json

import psycopg

from django_project import project, shop  # noqa: F401

#: Notes the setting with which each transaction that adds a row commits, which is the one that PostgreSQL follows.
WITNESS = """
    CREATE TABLE public.seen (setting text);
    CREATE FUNCTION public.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO public.seen VALUES (current_setting('synchronous_commit'));
        RETURN NULL;
    END $$;
    CREATE CONSTRAINT TRIGGER note AFTER INSERT ON quark.job INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION public.note();
    CREATE CONSTRAINT TRIGGER note AFTER INSERT ON quark.message INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION public.note();
"""
WAYS = """
import json, os, quark

@quark.task
def mail(user: int) -> None: ...

def print_settings(execute, **ways):
    found = {}
    for name, way in ways.items():
        way()
        found[name] = sorted({row[0] for row in execute("DELETE FROM seen RETURNING setting")})
    print(json.dumps(found))

ways = {
    "start": lambda: mail.start(1),
    "with a key": lambda: mail.using(idempotency_key=str(os.getpid())).start(1),
    "start_many": lambda: quark.start_many(map(mail.prepare, range(5))),
}
"""
IN_DJANGO = """
import quark.django
from django.db import connection, transaction

def execute(text):
    with connection.cursor() as cursor:
        cursor.execute(text)
        return cursor.fetchall()

job = mail.start(0)
ways["signal"] = lambda: quark.django.signal(job.id, "go")
print_settings(execute, **ways, joined=transaction.atomic(ways["start"]))
"""
ELSEWHERE = """
import psycopg, sys
quark.configure(storage=sys.argv[1])
print_settings(psycopg.connect(sys.argv[1], autocommit=True).execute, **ways)
"""


def test_only_a_transaction_of_the_application_commits_without_waiting(shop, postgres_url, monkeypatch):
    shop.migrate()
    url = f"{postgres_url.rpartition('/')[0]}/{shop.database['NAME']}"
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(WITNESS + f'ALTER DATABASE "{shop.database["NAME"]}" SET synchronous_commit = off')
    own = dict.fromkeys(["start", "with a key", "start_many"], ["on"])
    assert json.loads(shop.view(WAYS + IN_DJANGO)) == {**own, "signal": ["on"], "joined": ["off"]}
    monkeypatch.delenv("DJANGO_SETTINGS_MODULE")
    ended = shop.python("-c", WAYS + ELSEWHERE, url)
    assert ended.returncode == 0 and json.loads(ended.stdout) == own, ended
