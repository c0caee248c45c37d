-- Adds the queues and fairness keys of jobs to format 11, that of Quark 0.4.0. `schema.sql` explains them. Silos of 0.4.0 go on running.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;

-- Commits with jobs wait behind the lock for the table, and give up after 4 s.
PERFORM set_config('lock_timeout', '3s', true);
-- The view gets the columns too, and its readers lock it before the table.
IF to_regclass('quark.jobs') IS NOT NULL AND (SELECT format FROM quark.format WHERE part = 'store') >= 10 THEN
    LOCK TABLE quark.jobs IN ACCESS EXCLUSIVE MODE;
END IF;

ALTER TABLE quark.job ADD COLUMN queue text COLLATE "C", ADD COLUMN fairness_key text COLLATE "C";
DROP INDEX quark.job_ready;
CREATE INDEX job_ready ON quark.job (cluster, type, priority, due, number) WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL;
CREATE INDEX job_routed ON quark.job (cluster, type, coalesce(queue, ''), priority, due, coalesce(fairness_key, ''), number)
    WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL);

CREATE TYPE quark.new_task_12 AS (
    nth int8, job bytea, name text, id text, key text, priority int4, delay int8, delay_until int8, queue text, fairness_key text,
    arguments bytea, terms bytea);
