-- Brings format 12, that of Quark 0.5.0, to format 13. `schema.sql` explains what it adds. Silos of 0.5.0 go on running.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;

-- Commits with jobs wait behind the lock for the table, and give up after 4 s.
PERFORM set_config('lock_timeout', '3s', true);
-- The readers of the view lock it before the table.
IF to_regclass('quark.jobs') IS NOT NULL AND (SELECT format FROM quark.format WHERE part = 'store') >= 10 THEN
    LOCK TABLE quark.jobs IN ACCESS EXCLUSIVE MODE;
END IF;
ALTER TABLE quark.job ADD COLUMN expires int8;
CREATE INDEX job_expiry ON quark.job (cluster, expires)
    WHERE expires IS NOT NULL AND began IS NULL AND retries = 0 AND verdict IS NULL AND stage <> 'ended';
CREATE INDEX job_queued ON quark.job (cluster, type, priority, due, coalesce(fairness_key, ''), number) WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND queue IS NOT NULL;
CREATE INDEX job_timed ON quark.job (cluster, type, priority, coalesce(fairness_key, ''), due, number, queue) WITH (deduplicate_items = off)
    WHERE due > 0 AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL);

CREATE TYPE quark.new_start_13 AS (
    job bytea, type text, id text, is_task bool, method text, encoding text, is_tracked bool, key text, job_of_key bytea, priority int4,
    delay int8, delay_until int8, needs_admission bool, queue text, fairness_key text, arguments bytea, terms bytea, part int4,
    expires_after int8, expires_at int8);

CREATE TYPE quark.derived_form_13 AS (type text, id text, job bytea, name bytea);
