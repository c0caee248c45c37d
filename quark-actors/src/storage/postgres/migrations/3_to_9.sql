-- Brings the tables and types from format 3, that of Quark 0.1.1, to format 9. `schema.sql` explains them, and then adds the functions.
--
-- Silos of 0.1.1 go on running until `fence_10`: their functions stay, and `quark.format` still admits them. The conditions below are for the formats
-- that no release had.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;

-- Commits with messages wait behind the lock for the index, and give up after 4 s.
PERFORM set_config('lock_timeout', '3s', true);

-- Formats 1 and 2 lack the functions of 0.1.1, so they get the number of a new database.
UPDATE quark.format SET format = 9 WHERE part = 'store' AND format < 3;
IF FOUND THEN
    DROP FUNCTION IF EXISTS quark.commit_1, quark.commit_2, quark.read_answer_1, quark.read_due_1;
END IF;

IF to_regtype('quark.actor_change_4') IS NULL THEN
    CREATE TYPE quark.actor_change_4 AS (
        type text, id text, action text, expected_tag int8, tag int8, silo text, written int8,
        encoding text, schema int8, data bytea, life int8, collections bytea);
    CREATE TYPE quark.condition_4 AS (type text, id text, part int4, kind text, name bytea, at int8, message_id bytea, version int8);
    CREATE TYPE quark.key_change_4 AS (type text, id text, name bytea, ends int8, body bytea);
    CREATE TYPE quark.reminder_change_4 AS (type text, id text, part int4, name bytea, due int8, is_aside bool, body bytea);
    CREATE TYPE quark.item_change_4 AS (type text, id text, action text, key bytea, value bytea, high bytea);
    CREATE TYPE quark.message_change_4 AS (action text, id bytea, sender bytea, sent int8, version int8, due int8, note bytea, body bytea);
    CREATE TYPE quark.queue_change_4 AS (
        nth int4, type text, id text, part int4, name bytea, is_for_turns bool, changes quark.message_change_4[]);
END IF;

IF to_regclass('quark.turn') IS NULL THEN
    CREATE UNLOGGED TABLE quark.turn (
        store text, cluster text, expires int8, may_be_new bool, actors quark.actor_change_4[], conditions quark.condition_4[],
        keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[]
    ) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off);
END IF;

IF to_regclass('quark.queue_time') IS NULL THEN
    CREATE INDEX queue_time ON quark.queue (cluster, part, due, type, id, key) WHERE name <> 'aside';
END IF;
