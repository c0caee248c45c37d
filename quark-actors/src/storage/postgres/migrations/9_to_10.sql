-- Adds the tables and types of jobs to format 9, that of Quark 0.2.0. `schema.sql` explains them. Silos of 0.2.0 go on running
-- until the first silo of this format calls `fence_10`.

DECLARE granted record;
BEGIN

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;

CREATE TABLE quark.job (
    number int8 NOT NULL, sent int8 NOT NULL, part int4 NOT NULL, priority int4 NOT NULL,
    is_task bool NOT NULL, is_problem bool NOT NULL DEFAULT false,
    job bytea NOT NULL, cluster text COLLATE "C" NOT NULL, type text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
    stage text COLLATE "C" NOT NULL, status text COLLATE "C" NOT NULL DEFAULT 'queued',
    due int8 GENERATED ALWAYS AS (CASE
        WHEN stage = 'ended' THEN wakes
        WHEN verdict IS NOT NULL AND NOT was_claimed THEN 0
        WHEN stage = 'delayed' THEN wakes
        WHEN NOT is_first THEN NULL
        WHEN verdict > news_read THEN 0
        WHEN news > news_read THEN coalesce(retry_at, 0)
        ELSE wakes END) STORED,
    ended int8, verdict int8, journal int8 NOT NULL, version int8 NOT NULL DEFAULT 0,
    news int8 NOT NULL DEFAULT 0, news_read int8 NOT NULL DEFAULT 0, wakes int8, retry_at int8, began int8,
    attempts int8 NOT NULL DEFAULT 0, retries int8 NOT NULL DEFAULT 0,
    is_first bool NOT NULL, was_followed bool NOT NULL DEFAULT false, is_delayed bool NOT NULL, was_claimed bool NOT NULL DEFAULT false,
    has_undos bool NOT NULL DEFAULT false,
    method text NOT NULL, encoding text NOT NULL, sender text NOT NULL, parent text, holder text, waits_for text, replaced_by text,
    error text, watched bytea, note bytea, body bytea NOT NULL, arguments bytea NOT NULL, result bytea,
    PRIMARY KEY (job, cluster, type, id) WITH (deduplicate_items = off)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off, vacuum_index_cleanup = on);
CREATE INDEX job_order ON quark.job (cluster, type, id, stage, number) WITH (deduplicate_items = off) WHERE number > 0;
CREATE INDEX job_status ON quark.job (status, cluster, type, coalesce(ended, sent), number) WITH (deduplicate_items = off) WHERE status <> '';
CREATE INDEX job_problem ON quark.job (cluster, type, coalesce(ended, sent), number) WHERE is_problem;
CREATE INDEX job_due ON quark.job (part, cluster, due, number) WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND (NOT is_task OR status NOT IN ('queued', 'waiting') OR verdict IS NOT NULL);
CREATE INDEX job_ready ON quark.job (cluster, type, priority, due, number) WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND is_task AND status IN ('queued', 'waiting');

CREATE TABLE quark.entry (
    journal int8 NOT NULL, position int8 NOT NULL, number int8 NOT NULL, sent int8 NOT NULL, due int8,
    key bytea NOT NULL, kind text NOT NULL, name text NOT NULL, error text, note bytea, value bytea,
    PRIMARY KEY (key, journal)
);
CREATE INDEX entry_order ON quark.entry (journal, position) WHERE position > 0;
CREATE INDEX message_intake ON quark.message (queue, sender, place) WHERE queue < 0;

CREATE TYPE quark.job_condition_10 AS (type text, id text, kind text, job bytea, number int8, key bytea);

CREATE TYPE quark.job_start_10 AS (
    part int4, sender text, sent int8, method text, encoding text, parent text, priority int4, is_task bool, arguments bytea, body bytea,
    delayed_until int8);

CREATE TYPE quark.job_state_10 AS (
    version int8, stage text, status text, holder text, was_claimed bool, is_delayed bool, has_undos bool, is_problem bool, news_read int8,
    wakes int8, retry_at int8, watched bytea, began int8, ended int8, attempts int8, retries int8, waits_for text, error text,
    replaced_by text, note bytea, result bytea);

CREATE TYPE quark.job_entry_10 AS (key bytea, kind text, name text, number int8, sent int8, due int8, error text, note bytea, value bytea);

CREATE TYPE quark.job_change_10 AS (
    type text, id text, job bytea, action text, number int8, version int8, key bytea,
    starts quark.job_start_10[], states quark.job_state_10[], entries quark.job_entry_10[]);

CREATE TYPE quark.job_hold_10 AS (nth int4, type text, id text, job bytea, its_version int8, its_number int8, its_key bytea);

-- A role may do with jobs what it may do with messages, so no grant has to be repeated.
FOR granted IN
    SELECT privilege_type, CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS grantee
    FROM pg_class, aclexplode(relacl) WHERE oid = 'quark.message'::regclass
LOOP
    EXECUTE format('GRANT %s ON quark.job, quark.entry TO %s', granted.privilege_type, granted.grantee);
END LOOP;

END;
