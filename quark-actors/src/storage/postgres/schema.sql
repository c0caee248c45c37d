-- The store of Quark in PostgreSQL: its tables, and then the functions that read and write them.
--
-- Each row belongs to an actor, which is named by `cluster`, `type` and `id`. Times are Unix milliseconds. Names of any length are
-- indexed by their `index_key`.
--
--   actor      The state, and the `tag` of its last commit. A row without `data` is a mark: the tag of an actor without a state.
--              `life` tells the logs and maps of this state from those before a deletion, and `items` is their number.
--   item       An entry of a log or a map, under that number.
--   reminder   A call that is due at a time.
--   answer     What is remembered of a call, a start or a signal with a key.
--   queue      The messages of one sender to the actor, or those that were set aside. It exists while it has messages.
--   message    A message, under the `number` of its queue, in the order of `place`.
--   job        A job, from its start until it is forgotten.
--   entry      What a step of a job has stored, or others have told the job, under the number of its `journal`.
--   cleared, discarded   Messages and items that are gone, and that `sweep` has yet to delete.
--   turn, schedule_change   A commit and a change of a schedule that wait for the end of an application's transaction.
--
-- Silos write with `commit_batch` and `commit_with_jobs`. Applications use the views `states`, `jobs` and `steps`, and the functions
-- `enqueue`, `start`, `start_job`, `start_task`, `start_task_with`, `signal`, `signal_task` and `state_index`. All else may change with
-- the format.
--
-- A new database gets all of this file. An update changes the tables, drops the old code, and runs the section "Code" again.

---------------------------------------------------------------- Tables

-- A mark is kept until `ends`.
CREATE TABLE quark.actor (
    tag int8 NOT NULL, written int8 NOT NULL, schema int8, ends int8, life int8, items int8,
    cluster text COLLATE "C" NOT NULL, type text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
    silo text NOT NULL, encoding text, collections bytea, data bytea,
    PRIMARY KEY (cluster, type, id)
) WITH (fillfactor = 70);
CREATE INDEX actor_ends ON quark.actor (ends) WHERE ends IS NOT NULL;

CREATE TABLE quark.reminder (
    due int8 NOT NULL, part int4 NOT NULL, is_aside bool NOT NULL,
    cluster text COLLATE "C" NOT NULL, type text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
    key bytea NOT NULL, name bytea NOT NULL, body bytea NOT NULL,
    PRIMARY KEY (cluster, type, id, key)
);
CREATE INDEX reminder_due ON quark.reminder (cluster, part, due) WHERE NOT is_aside;

-- The keys of calls, starts and signals.
CREATE TABLE quark.answer (
    ends int8 NOT NULL,
    cluster text COLLATE "C" NOT NULL, type text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
    key bytea NOT NULL, name bytea NOT NULL, body bytea NOT NULL,
    PRIMARY KEY (cluster, type, id, key)
);
CREATE INDEX answer_ends ON quark.answer (ends);

-- The queues that have messages. `front` is the place of the first message, so that no read passes the deleted ones before it.
-- `sent` and `due` are copied from that message. `rank` orders an actor's queues; it is null unless the messages are turns.
CREATE TABLE quark.queue (
    number int8 NOT NULL, length int8 NOT NULL, front int8 NOT NULL, sent int8 NOT NULL, due int8 NOT NULL, rank int8,
    part int4 NOT NULL, cluster text COLLATE "C" NOT NULL, type text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
    key bytea NOT NULL, name bytea NOT NULL,
    PRIMARY KEY (cluster, part, type, id, key)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off, vacuum_index_cleanup = on);
CREATE INDEX queue_due ON quark.queue (cluster, type, id, due, rank) WHERE rank IS NOT NULL;
-- No other statement has this condition, so none can take the index in place of the one that fits it.
CREATE INDEX queue_time ON quark.queue (cluster, part, due, type, id, key) WHERE name <> 'aside';

-- `sender` is null if it is the name of the queue.
CREATE TABLE quark.message (
    queue int8 NOT NULL, place int8 NOT NULL, sent int8 NOT NULL, version int8 NOT NULL, due int8 NOT NULL,
    id bytea NOT NULL, sender bytea, note bytea NOT NULL, body bytea NOT NULL,
    PRIMARY KEY (queue, place), UNIQUE (id, queue)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off, vacuum_index_cleanup = on);
CREATE INDEX message_intake ON quark.message (queue, sender, place) WHERE queue < 0;

-- An actor's jobs at the `stage` 'ordered' run one after another, by `number`; the others are 'delayed' or 'ended'. That column has only
-- the first letter. The server also cuts a literal that it is compared with, but a variable needs a cast.
--
-- `version` is the claim of the silo `holder`. `news` counts what others have told the job, and `verdict` is its value when the job was
-- told to end. Without news that it has not read, the job is `due` when it `wakes`; one that has ended is forgotten then. No job waits
-- behind one that `is_first`, unless that `was_followed`. A job `is_plain` if its actor has the `made_id` of the job, until it shares
-- the order with another job. The section "Code" has the indexes.
--
-- What is empty is null, and so may be the counts and the version while they are 0. A null `journal` is the `number`. Null also stands for
-- the `method` 'run', the `encoding` 'json' and the `sender` 'outside'.
--
-- Each claim and each end writes a new version of the row. If that fits on the page of the old one, the log only gets the part from the
-- first byte that differs to the last. So pages are left more than half empty, and the columns are sorted by how often they change.
CREATE TABLE quark.job (
    number int8 NOT NULL, sent int8 NOT NULL, part int2 NOT NULL, priority int4 NOT NULL, is_task bool NOT NULL,
    job bytea NOT NULL, cluster text COLLATE "C" NOT NULL, type text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
    journal int8, method text, encoding text, sender text, parent text,
    body bytea NOT NULL, arguments bytea NOT NULL, queue text COLLATE "C", fairness_key text COLLATE "C", expires int8,
    is_plain bool NOT NULL DEFAULT false, was_followed bool NOT NULL DEFAULT false, is_delayed bool NOT NULL,
    has_undos bool NOT NULL DEFAULT false, is_problem bool NOT NULL DEFAULT false,
    retries int8, verdict int8, news int8, news_read int8, retry_at int8, began int8, attempts int8, version int8, wakes int8, ended int8,
    was_claimed bool NOT NULL DEFAULT false, is_first bool NOT NULL, stage "char" NOT NULL, status text NOT NULL DEFAULT 'queued',
    holder text, waits_for text, replaced_by text, error text, watched bytea, note bytea, result bytea,
    due int8 GENERATED ALWAYS AS (CASE
        WHEN stage = 'ended' THEN wakes
        WHEN verdict IS NOT NULL AND NOT was_claimed THEN 0
        WHEN stage = 'delayed' THEN wakes
        WHEN NOT is_first THEN NULL
        WHEN verdict > coalesce(news_read, 0) THEN 0
        WHEN news > coalesce(news_read, 0) THEN coalesce(retry_at, 0)
        ELSE wakes END) STORED,
    PRIMARY KEY (cluster, type, id, job) WITH (fillfactor = 75)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off, vacuum_index_cleanup = on,
    fillfactor = 40);

-- `key` is the `index_key` of `kind` and `name`.
CREATE TABLE quark.entry (
    journal int8 NOT NULL, position int8 NOT NULL, number int8 NOT NULL, sent int8 NOT NULL, due int8,
    key bytea NOT NULL, kind text NOT NULL, name text NOT NULL, error text, note bytea, value bytea,
    PRIMARY KEY (key, journal)
);
CREATE INDEX entry_order ON quark.entry (journal, position) WHERE position > 0;

-- The entries of logs and maps.
CREATE TABLE quark.item (items int8 NOT NULL, key bytea NOT NULL, value bytea NOT NULL, PRIMARY KEY (items, key));

-- Messages and items that are yet to be swept, from `front` on. Without `high`, the range has no end.
CREATE TABLE quark.cleared (queue int8 PRIMARY KEY, front int8 NOT NULL);
CREATE TABLE quark.discarded (items int8 NOT NULL, low bytea NOT NULL, high bytea, front bytea NOT NULL, PRIMARY KEY (items, low));

-- Gives out the numbers of queues, items, jobs and entries, places and ranks.
CREATE SEQUENCE quark.numbers;

---------------------------------------------------------------- Code

---------------------------------------------------------------- The indexes of jobs

-- Each version of a row adds an entry to each index whose condition it meets, and those are most of the cost of a task. So beside the
-- primary key, a plain task has two entries while it is queued, one while it runs, and two when it is done. Indexes cost less if they do
-- not look for duplicates.

-- The jobs of an actor. `plain_job` finds the one that is missing here.
CREATE INDEX job_order ON quark.job (cluster, type, id, stage, number) WITH (deduplicate_items = off) WHERE NOT is_plain;
-- `due >= 0` excludes nothing. Only the statement that the index is for has it, so no other can take it.
CREATE INDEX job_delay ON quark.job (cluster, type, id, due, number) WITH (deduplicate_items = off) WHERE stage = 'delayed' AND due >= 0;

-- Lists and counts. Each job is in one of the first three. Slots limit the jobs that run, so those are sorted when they are read.
CREATE INDEX job_running ON quark.job (part, cluster) WITH (deduplicate_items = off) WHERE status = 'running';
CREATE INDEX job_done ON quark.job (cluster, type, coalesce(ended, sent), number) WITH (deduplicate_items = off, fillfactor = 100)
    WHERE status = 'done';
CREATE INDEX job_status ON quark.job (status, cluster, type, coalesce(ended, sent), number) WITH (deduplicate_items = off, fillfactor = 100)
    WHERE status NOT IN ('running', 'done');
CREATE INDEX job_problem ON quark.job (cluster, type, coalesce(ended, sent), number) WHERE is_problem;

-- The scanners of silos read these two, and `job_running`. `job_expiry` has the tasks whose code must begin by the time `expires`.
CREATE INDEX job_due ON quark.job (part, cluster, due, number) WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND status <> 'running' AND (NOT is_task OR status NOT IN ('queued', 'waiting') OR verdict IS NOT NULL);
CREATE INDEX job_expiry ON quark.job (cluster, expires)
    WHERE expires IS NOT NULL AND began IS NULL AND coalesce(retries, 0) = 0 AND verdict IS NULL AND stage <> 'ended';

-- Workers find a task that nobody runs in `job_ready`. A task whose start names a `queue` or a `fairness_key` is *routed*, and is in
-- `job_routed` instead. A worker of all queues finds those that name one in `job_queued`. `job_timed` has those that are due at a time,
-- by their keys.
CREATE INDEX job_ready ON quark.job (cluster, type, priority, due, number) WITH (deduplicate_items = off, fillfactor = 100)
    WHERE due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL;
CREATE INDEX job_routed ON quark.job (cluster, type, coalesce(queue, ''), priority, due, coalesce(fairness_key, ''), number)
    WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL);
CREATE INDEX job_queued ON quark.job (cluster, type, priority, due, coalesce(fairness_key, ''), number) WITH (deduplicate_items = off)
    WHERE due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND queue IS NOT NULL;
CREATE INDEX job_timed ON quark.job (cluster, type, priority, coalesce(fairness_key, ''), due, number, queue) WITH (deduplicate_items = off)
    WHERE due > 0 AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL);

---------------------------------------------------------------- The arguments of a commit

-- `action` is 'lock' if only other rows change, or says what becomes of the state: 'keep', 'set' or 'delete'. Fields that are null
-- stay as they are. `expected_tag` is null if the actor must have none.
CREATE TYPE quark.actor_change AS (
    type text, id text, action text, expected_tag int8, tag int8, silo text, written int8,
    encoding text, schema int8, data bytea, life int8, collections bytea);

-- `name` is that of a reminder, a key or a queue.
CREATE TYPE quark.condition AS (type text, id text, part int4, kind text, name bytea, at int8, message_id bytea, version int8);

CREATE TYPE quark.key_change AS (type text, id text, name bytea, ends int8, body bytea);

-- Without a `body`, it cancels the reminder.
CREATE TYPE quark.reminder_change AS (type text, id text, part int4, name bytea, due int8, is_aside bool, body bytea);

-- `action` is 'put', 'remove', or 'discard' for all keys from `key` to before `high`.
CREATE TYPE quark.item_change AS (type text, id text, action text, key bytea, value bytea, high bytea);

-- `action` is 'append', 'update', 'remove', or 'clear' for all messages, or for those of a `sender`.
CREATE TYPE quark.message_change AS (action text, id bytea, sender bytea, sent int8, version int8, due int8, note bytea, body bytea);

-- The changes of one queue, in their order. `nth` is its own place among the queues of the batch.
CREATE TYPE quark.queue_change AS (
    nth int4, type text, id text, part int4, name bytea, is_for_turns bool, changes quark.message_change[]);

-- `kind` is 'version' or 'news', which `job` must have as `number`; 'no entry' with `key` and at least that number; 'no undos'; or
-- 'none after': no job that has not ended has a higher `number`.
CREATE TYPE quark.job_condition AS (type text, id text, kind text, job bytea, number int8, key bytea);

CREATE TYPE quark.job_start AS (
    part int4, sender text, sent int8, method text, encoding text, parent text, priority int4, is_task bool, arguments bytea, body bytea,
    delayed_until int8, queue text, fairness_key text, expires int8);

-- Without a `result`, the job keeps its own.
CREATE TYPE quark.job_state AS (
    version int8, stage text, status text, holder text, was_claimed bool, is_delayed bool, has_undos bool, is_problem bool, news_read int8,
    wakes int8, retry_at int8, watched bytea, began int8, ended int8, attempts int8, retries int8, waits_for text, error text,
    replaced_by text, note bytea, result bytea);

CREATE TYPE quark.job_entry AS (key bytea, kind text, name text, number int8, sent int8, due int8, error text, note bytea, value bytea);

-- An `action` has the fields that are named here. An array has one element at most.
--
--   'start'                       starts; states, with its first one, if no other job of its actor changes
--   'start and claim'             the same for a 'start' and its 'update if first'
--   'tell'                        entries; `number`, if any, is the job's retries as the sender has read them
--   'retry'                       the job's retries as `number`, and its new `version`
--   'update', 'update if first'   states
--   'add'                         entries; `number` is the news that the run has read
--   'remove'                      the `key` of the entry
--   'replace'                     the new arguments as `key`
--   'set expiry'                  the time as `number`, if any
--   'wake', 'forget'
CREATE TYPE quark.job_change AS (
    type text, id text, job bytea, action text, number int8, version int8, key bytea,
    starts quark.job_start[], states quark.job_state[], entries quark.job_entry[]);

-- The job of the `nth` commit that takes a shorter way. It must have `its_version`. For a step, `its_number` is the news that the run has
-- read. For an update, the job must have no entry with `its_key` and at least `its_number` or, without a key, that number of news.
CREATE TYPE quark.job_hold AS (nth int4, type text, id text, job bytea, its_version int8, its_number int8, its_key bytea);

-- A start or a message. A task has no `method` and `encoding`, and an `id` only if its caller has chosen one. `job_of_key` is the job whose
-- row may stand for the `key` after a migration. `terms` is the field of the body that has the options; the fields
-- from `priority` on repeat what the row of a task needs of them. `delay_until` takes the place of `delay`. A null `part` is computed.
CREATE TYPE quark.new_start AS (
    job bytea, type text, id text, is_task bool, method text, encoding text, is_tracked bool, key text, job_of_key bytea, priority int4,
    delay int8, delay_until int8, needs_admission bool, queue text, fairness_key text, arguments bytea, terms bytea, part int4,
    expires_after int8, expires_at int8);

-- The commits of atomic methods. A row lasts only as long as its transaction. One without a `store` keeps the method from committing
-- by itself. The others have the arguments of a commit, and the id of the store that they are meant for.
CREATE UNLOGGED TABLE quark.turn (
    store text, cluster text, expires int8, may_be_new bool, actors quark.actor_change[], conditions quark.condition[],
    keys quark.key_change[], reminders quark.reminder_change[], items quark.item_change[], queues quark.queue_change[],
    job_conditions quark.job_condition[], job_changes quark.job_change[]
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off);

---------------------------------------------------------------- Helpers

CREATE OR REPLACE FUNCTION quark.index_key(name bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(name) < 32 THEN name ELSE sha256(name) END
$$;

CREATE OR REPLACE FUNCTION quark.now_ms() RETURNS int8 LANGUAGE sql AS $$
    SELECT floor(date_part('epoch', clock_timestamp()) * 1000)::int8
$$;

-- Returns the id of a task that was started without one. It is made of the first half of the job's id.
CREATE OR REPLACE FUNCTION quark.made_id(job bytea) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT '~' || encode(substr(job, 1, 8), 'hex')
$$;

-- Reverses that. Returns null for any other id.
CREATE OR REPLACE FUNCTION quark.half_of_job(id text) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(id) = 17 AND id ~ '^~[0-9a-f]{16}$' THEN decode(substr(id, 2), 'hex') END
$$;

-- Returns a value without its shape, which stands between the bytes C1 "quark" and the next C1.
CREATE OR REPLACE FUNCTION quark.without_shape(value bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN substr(value, 1, 6) = '\xc1717561726b'::bytea AND position('\xc1'::bytea IN substr(value, 7)) > 0
        THEN substr(value, 7 + position('\xc1'::bytea IN substr(value, 7))) ELSE value END
$$;

-- Returns null for what `jsonb` refuses, such as the character NUL. It calls no other function of the schema, because indexes use it.
CREATE OR REPLACE FUNCTION quark.as_json(data bytea) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE STRICT COST 1000 AS $$ BEGIN
    IF substr(data, 1, 6) = '\xc1717561726b'::bytea THEN
        data := substr(data, 7 + position('\xc1'::bytea IN substr(data, 7)));
    END IF;
    RETURN convert_from(data, 'UTF8')::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    RETURN NULL;
END $$;

---------------------------------------------------------------- Reads

-- The frequent reads are functions, because these keep their plans. Each sees one snapshot. Those that take a batch of questions
-- return the place of each row's question last.

CREATE OR REPLACE FUNCTION quark.read_actor(cl text, a_type text, a_id text) RETURNS SETOF quark.actor LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$ BEGIN
    RETURN QUERY SELECT * FROM quark.actor WHERE cluster = cl AND type = a_type AND id = a_id;
END $$;

-- Returns a row for each actor, whose `tag` is null if it has none, with the names of up to `a_keys` of its keys.
CREATE OR REPLACE FUNCTION quark.read_actors(cl text, a_type text[], a_id text[], a_keys int8[])
RETURNS TABLE (its_type text, its_id text, its_tag int8, its_silo text, its_data bytea, its_encoding text, its_schema int8, its_written int8,
    its_life int8, its_collections bytea, its_keys bytea[], nth int4) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT q.type, q.id, tag, silo, data, encoding, schema, written, life, collections,
        ARRAY(SELECT name FROM quark.answer WHERE cluster = cl AND type = q.type AND id = q.id LIMIT q.most), q.ordinality::int4
    FROM unnest(a_type, a_id, a_keys) WITH ORDINALITY q (type, id, most)
        LEFT JOIN LATERAL (SELECT * FROM quark.actor WHERE cluster = cl AND type = q.type AND id = q.id OFFSET 0) a ON true;
END $$;

-- Returns the life and its collections, if there is one, and then items from `low` to before `high`.
CREATE OR REPLACE FUNCTION quark.read_items(cl text, a_type text, a_id text, low bytea, high bytea, is_reversed bool, most int8,
    room int8) RETURNS TABLE (its_life int8, its_key bytea, its_value bytea) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE a_items int8;
BEGIN
    SELECT life, items, collections INTO its_life, a_items, its_value FROM quark.actor WHERE cluster = cl AND type = a_type AND id = a_id;
    IF its_life IS NULL THEN
        RETURN;
    END IF;
    RETURN NEXT;
    FOR its_key, its_value IN
        (SELECT key, value FROM quark.item WHERE NOT is_reversed AND items = a_items AND key >= low AND key < high ORDER BY key LIMIT most)
        UNION ALL
        (SELECT key, value FROM quark.item WHERE is_reversed AND items = a_items AND key >= low AND key < high ORDER BY key DESC LIMIT most)
    LOOP
        RETURN NEXT;
        room := room - octet_length(its_value);
        EXIT WHEN room <= 0;
    END LOOP;
END $$;

-- Returns the next reminders of each of these partitions.
CREATE OR REPLACE FUNCTION quark.next_reminders(cl text, parts int4[], most int8)
RETURNS TABLE (a_type text, a_id text, its_name bytea, its_due int8) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT r.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT type, id, name, due FROM quark.reminder WHERE cluster = cl AND part = p.part AND NOT is_aside ORDER BY due LIMIT most) r
    ORDER BY p.n;
END $$;

CREATE OR REPLACE FUNCTION quark.read_keys(cl text, a_type text[], a_id text[], a_name bytea[])
RETURNS TABLE (its_end int8, its_body bytea, nth int4) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT ends, body, a FROM generate_series(1, cardinality(a_id)) a, LATERAL (
        SELECT ends, body FROM quark.answer WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] AND key = quark.index_key(a_name[a])
        OFFSET 0) found;
END $$;

CREATE OR REPLACE FUNCTION quark.read_key_names(cl text, a_type text[], a_id text[], a_most int8[])
RETURNS TABLE (its_name bytea, nth int4) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT name, a FROM generate_series(1, cardinality(a_id)) a, LATERAL (
        SELECT name FROM quark.answer WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] LIMIT a_most[a]) found;
END $$;

CREATE OR REPLACE FUNCTION quark.read_queue(cl text, a_type text, a_id text, a_part int4, its_name bytea, after int8, most int8,
    room int8) RETURNS TABLE (m_place int8, m_id bytea, m_sender bytea, m_sent int8, m_version int8, m_due int8, m_note bytea, m_body bytea)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE q_number int8; q_front int8;
BEGIN
    SELECT number, greatest(front, after + 1) INTO q_number, q_front FROM quark.queue
    WHERE cluster = cl AND part = a_part AND type = a_type AND id = a_id AND key = quark.index_key(its_name);
    FOR m_place, m_id, m_sender, m_sent, m_version, m_due, m_note, m_body IN
        SELECT place, id, sender, sent, version, due, note, body FROM quark.message
        WHERE queue = q_number AND place >= q_front ORDER BY place LIMIT most
    LOOP
        RETURN NEXT;
        room := room - octet_length(m_body);
        EXIT WHEN room <= 0;
    END LOOP;
END $$;

-- Returns the first messages of actors' queues, and a row without a message for each queue that is not due at `a_time`. Retries come
-- first, because queues that are due at once could keep them waiting for ever. Bodies beyond `a_room` bytes are null.
CREATE OR REPLACE FUNCTION quark.read_due(cl text, a_type text[], a_id text[], a_time int8[], a_queues int8[], a_each int8[],
    a_room int8[]) RETURNS TABLE (q_name bytea, m_id bytea, m_sender bytea, m_sent int8, m_version int8, m_due int8, m_note bytea,
    m_body bytea,
    q_length int8, q_due int8, nth int4)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT page.*, a FROM generate_series(1, cardinality(a_id)) a, LATERAL (
        SELECT q.name, m.id, m.sender, m.sent, m.version, m.due, m.note,
            CASE WHEN sum(octet_length(body)) OVER (ROWS UNBOUNDED PRECEDING) - octet_length(body) < a_room[a] THEN body END,
            q.length, q.due
        FROM (
            (SELECT name, number, length, front, due FROM quark.queue
                WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] AND due > 0 AND rank IS NOT NULL
                ORDER BY due, rank LIMIT a_queues[a] + 1)
            UNION ALL
            (SELECT name, number, length, front, due FROM quark.queue
                WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] AND due = 0 AND rank IS NOT NULL
                ORDER BY rank LIMIT a_queues[a] + 1)
        ) q LEFT JOIN LATERAL (
            SELECT * FROM quark.message WHERE q.due <= a_time[a] AND queue = q.number AND place >= q.front
            ORDER BY place LIMIT least(a_each[a], q.length)
        ) m ON true) page;
END $$;

-- Returns the queues of these partitions, in the partition `a_part` only those after the one that is named.
CREATE OR REPLACE FUNCTION quark.list_queues(cl text, parts int4[], a_part int4, a_type text, a_id text, its_name bytea, most int8)
RETURNS SETOF quark.queue LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT q.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.queue WHERE cluster = cl AND part = p.part
            AND (type, id, key) > (CASE WHEN p.part = a_part THEN a_type ELSE '' END, a_id, quark.index_key(its_name))
        ORDER BY type, id, key LIMIT most) q
    ORDER BY p.n LIMIT most;
END $$;

-- Returns the queues of these partitions that are due by `until`, in the partition `a_part` only those after the one that is named.
CREATE OR REPLACE FUNCTION quark.due_queues(cl text, parts int4[], until int8, a_part int4, a_due int8, a_type text, a_id text,
    its_name bytea, most int8)
RETURNS SETOF quark.queue LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT q.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.queue WHERE cluster = cl AND part = p.part AND name <> 'aside' AND due <= until
            AND (due, type, id, key) > (CASE WHEN p.part = a_part THEN a_due ELSE -1 END, a_type, a_id, quark.index_key(its_name))
        ORDER BY due, type, id, key LIMIT most) q
    ORDER BY p.n LIMIT most;
END $$;

-- Returns a job as one value, which `fields.rs` reads. The planner puts this in the place of each call.
CREATE OR REPLACE FUNCTION quark.packed(j quark.job, with_values bool) RETURNS bytea LANGUAGE sql STABLE AS $$
    SELECT record_send((j.job, j.type, j.id, coalesce(j.sender, 'outside'), j.sent, coalesce(j.method, 'run'),
        coalesce(j.encoding, 'json'), j.parent, j.priority, j.is_task, j.queue, j.fairness_key,
        j.version, j.status, j.holder, j.was_claimed, j.is_delayed, j.has_undos, j.is_problem, j.news_read, j.wakes, j.retry_at, j.watched,
        j.began, j.ended, j.attempts, j.retries, j.waits_for, j.error, j.replaced_by, j.note, j.number, j.is_first, j.news, j.verdict,
        CASE WHEN with_values THEN j.body END, CASE WHEN with_values THEN j.arguments END, CASE WHEN with_values THEN j.result END))
$$;

-- Returns a job of an actor; without `its_id`, the first of its order.
CREATE OR REPLACE FUNCTION quark.read_job(cl text, a_type text, a_id text, its_id bytea) RETURNS SETOF quark.job LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    IF its_id = '' THEN
        RETURN QUERY SELECT * FROM quark.jobs_of_actor(cl, a_type, a_id, 'ordered', false, 0, 1);
    ELSE
        RETURN QUERY SELECT * FROM quark.job WHERE job = its_id AND cluster = cl AND type = a_type AND id = a_id;
    END IF;
END $$;

-- Returns the job of an actor that `job_order` lacks, if any. The planner puts this in the place of each call.
CREATE OR REPLACE FUNCTION quark.plain_job(cl text, a_type text, a_id text) RETURNS SETOF quark.job LANGUAGE sql STABLE AS $$
    SELECT * FROM quark.job WHERE cluster = cl AND type = a_type AND id = a_id AND is_plain
        AND job BETWEEN quark.half_of_job(a_id) AND quark.half_of_job(a_id) || '\xffffffffffffffff'::bytea
$$;

-- The same for the jobs of an actor that have not ended.
CREATE OR REPLACE FUNCTION quark.open_jobs(cl text, a_type text, a_id text) RETURNS SETOF quark.job LANGUAGE sql STABLE AS $$
    (SELECT * FROM quark.job WHERE cluster = cl AND type = a_type AND id = a_id AND stage IN ('delayed', 'ordered') AND NOT is_plain
        ORDER BY stage, number)
    UNION ALL SELECT * FROM quark.plain_job(cl, a_type, a_id) WHERE stage <> 'ended'
$$;

CREATE OR REPLACE FUNCTION quark.jobs_of_actor(cl text, a_type text, a_id text, its_stage text, is_reversed bool, after int8, most int8)
RETURNS SETOF quark.job LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    IF is_reversed THEN
        RETURN QUERY (SELECT * FROM quark.job
            WHERE cluster = cl AND type = a_type AND id = a_id AND stage = its_stage::"char" AND NOT is_plain AND number < after
            ORDER BY number DESC LIMIT most)
        UNION ALL (SELECT * FROM quark.plain_job(cl, a_type, a_id) WHERE stage = its_stage::"char" AND number < after)
        ORDER BY number DESC LIMIT most;
    -- Most actors cannot have a plain job, and are spared the search for it.
    ELSIF quark.half_of_job(a_id) IS NULL THEN
        RETURN QUERY SELECT * FROM quark.job
        WHERE cluster = cl AND type = a_type AND id = a_id AND stage = its_stage::"char" AND NOT is_plain AND number > after
        ORDER BY number LIMIT most;
    ELSE
        RETURN QUERY SELECT * FROM quark.jobs_after(cl, a_type, a_id, its_stage::"char", after, its_stage::"char", most);
    END IF;
END $$;

-- Returns the jobs of an actor by their stages and numbers, from after the given ones up to the stage `high`.
CREATE OR REPLACE FUNCTION quark.jobs_after(cl text, a_type text, a_id text, low "char", after int8, high "char", most int8)
RETURNS SETOF quark.job LANGUAGE sql STABLE AS $$
    (SELECT * FROM quark.job WHERE cluster = cl AND type = a_type AND id = a_id AND (stage, number) > (low, after) AND stage <= high
        AND NOT is_plain ORDER BY stage, number LIMIT most)
    UNION ALL (SELECT * FROM quark.plain_job(cl, a_type, a_id) WHERE (stage, number) > (low, after) AND stage <= high)
    ORDER BY stage, number LIMIT most
$$;

-- Returns the delayed jobs of an actor that are due after the one that is named.
CREATE OR REPLACE FUNCTION quark.delays_of_actor(cl text, a_type text, a_id text, its_due int8, its_number int8, most int8)
RETURNS SETOF quark.job LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT * FROM quark.job WHERE cluster = cl AND type = a_type AND id = a_id AND stage = 'delayed' AND due >= 0
        AND (due, number) > (its_due, its_number) ORDER BY due, number LIMIT most;
END $$;

-- Returns the jobs after the one that is named: those of its type with ids below `end_id` or, without that, those of all types.
CREATE OR REPLACE FUNCTION quark.jobs_of_actors(cl text, a_type text, a_id text, its_stage text, after int8, end_id text, most int8)
RETURNS SETOF quark.job LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    -- No id has so many of the highest character.
    top text COLLATE "C" := coalesce(end_id, repeat(convert_from('\xf48fbfbf', 'UTF8'), 257));
    low "char" := its_stage; last_id text COLLATE "C"; n int8;
BEGIN
    WHILE a_type IS NOT NULL LOOP
        -- Plain jobs are searched only among the actors that the page can reach.
        SELECT id INTO last_id FROM quark.job WHERE cluster = cl AND type = a_type AND (id, stage, number) > (a_id, low, after) AND id < top
            AND NOT is_plain ORDER BY id, stage, number OFFSET most LIMIT 1;
        RETURN QUERY (SELECT * FROM quark.job WHERE cluster = cl AND type = a_type AND (id, stage, number) > (a_id, low, after) AND id < top
            AND NOT is_plain ORDER BY id, stage, number LIMIT most)
        UNION ALL (SELECT * FROM quark.job WHERE cluster = cl AND type = a_type AND id >= '~0' AND id >= a_id AND id < '~g' AND id < top
            AND id <= coalesce(last_id, top) AND is_plain AND (id <> a_id OR (stage, number) > (low, after)) ORDER BY id LIMIT most)
        ORDER BY id, stage, number LIMIT most;
        GET DIAGNOSTICS n = ROW_COUNT;
        most := most - n; a_id := ''; low := '';
        EXIT WHEN most = 0 OR end_id IS NOT NULL;
        a_type := (SELECT type FROM quark.job WHERE cluster = cl AND type > a_type ORDER BY type, id LIMIT 1);
    END LOOP;
END $$;

-- Returns the jobs of these partitions that are due by `until`, in the partition `a_part` only those after the one that is named.
CREATE OR REPLACE FUNCTION quark.due_jobs(cl text, parts int4[], until int8, a_part int4, its_due int8, its_number int8, most int8)
RETURNS SETOF quark.job LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY (SELECT j.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.job WHERE cluster = cl AND part = p.part AND due <= until AND status <> 'running'
            AND (NOT is_task OR status NOT IN ('queued', 'waiting') OR verdict IS NOT NULL)
            AND (due, number) > (CASE WHEN p.part = a_part THEN its_due ELSE -1 END, its_number)
        ORDER BY due, number LIMIT most) j ORDER BY p.n LIMIT most)
    UNION ALL (SELECT * FROM quark.job WHERE status = 'running' AND cluster = cl AND part = ANY (parts) AND due <= until
        AND (part, due, number) > (a_part, its_due, its_number) ORDER BY part, due, number LIMIT most)
    ORDER BY part, due, number LIMIT most;
END $$;

-- Returns the tasks of these partitions that expire by `until`, the earliest first.
CREATE OR REPLACE FUNCTION quark.expiring_jobs(cl text, parts int4[], until int8, most int8)
RETURNS TABLE (job bytea, type text, id text, expires int8) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT j.job, j.type, j.id, j.expires FROM quark.job j
    WHERE cluster = cl AND j.expires <= until AND began IS NULL AND coalesce(retries, 0) = 0 AND verdict IS NULL AND stage <> 'ended' AND part = ANY (parts)
    ORDER BY j.expires LIMIT most;
END $$;

-- Returns up to `mosts` tasks of each name that wait for a worker, are due by `until`, and have at least the priority in `lowests`: by
-- priority, and first those that were due at a time. It adds the next one to become due, among the priorities that it reaches. The tasks
-- whose numbers are `taken` are left out, and so are the routed ones.
CREATE OR REPLACE FUNCTION quark.ready_tasks(cl text, names text[], mosts int8[], lowests int4[], until int8, taken int8[])
RETURNS SETOF quark.job LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    head record; name text; room int8; n int8; later record; next_one record; next_due int8 := 9223372036854775807;
BEGIN
    -- The first task of each name and priority, with one look into the index for each. Most are all that there is to know.
    FOR head IN
        WITH RECURSIVE heads (type, priority, due, number, most) AS (
            SELECT first.*, w.most FROM unnest(names, mosts, lowests) w (a_type, most, low), LATERAL (
                SELECT type, priority, due, number FROM quark.job
                WHERE cluster = cl AND type = w.a_type AND priority >= w.low AND due IS NOT NULL
                    AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
                ORDER BY priority, due, number LIMIT 1) first
            UNION ALL SELECT first.*, heads.most FROM heads, LATERAL (
                SELECT type, priority, due, number FROM quark.job
                WHERE cluster = cl AND type = heads.type AND priority > heads.priority AND due IS NOT NULL
                    AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
                ORDER BY priority, due, number LIMIT 1) first)
        SELECT * FROM heads ORDER BY type, priority DESC
    LOOP
        IF head.type IS DISTINCT FROM name THEN name := head.type; room := head.most; END IF;
        CONTINUE WHEN room = 0;
        IF head.due > until THEN
            IF head.due < next_due THEN next_one := head; next_due := head.due; END IF;
            CONTINUE;
        END IF;
        RETURN QUERY SELECT * FROM quark.job
        WHERE cluster = cl AND type = name AND priority = head.priority AND due BETWEEN greatest(head.due, 1) AND until
            AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
            AND number NOT IN (SELECT unnest(taken))
        ORDER BY due, number LIMIT room;
        GET DIAGNOSTICS n = ROW_COUNT;
        room := room - n;
        IF head.due = 0 THEN
            RETURN QUERY SELECT * FROM quark.job
            WHERE cluster = cl AND type = name AND priority = head.priority AND due = 0 AND number >= head.number
                AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
                AND number NOT IN (SELECT unnest(taken))
            ORDER BY due, number LIMIT room;
            GET DIAGNOSTICS n = ROW_COUNT;
            room := room - n;
        END IF;
        SELECT type, priority, due, number INTO later FROM quark.job
        WHERE cluster = cl AND type = name AND priority = head.priority AND due > until AND due < next_due
            AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
        ORDER BY due, number LIMIT 1;
        IF FOUND THEN next_one := later; next_due := later.due; END IF;
    END LOOP;
    IF next_due < 9223372036854775807 THEN
        RETURN QUERY SELECT * FROM quark.job
        WHERE cluster = cl AND type = next_one.type AND priority = next_one.priority AND due = next_due AND number >= next_one.number
            AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL
        ORDER BY number LIMIT 1;
    END IF;
END $$;

-- The rows of `job_routed`. The planner puts this in the place of each call.
CREATE OR REPLACE FUNCTION quark.routed(cl text) RETURNS SETOF quark.job LANGUAGE sql STABLE AS $$
    SELECT * FROM quark.job
    WHERE cluster = cl AND due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL)
$$;

-- Returns what `ready_tasks` does, and the routed tasks on top of that, for each lane by itself. A *lane* has the tasks without a queue,
-- those of one queue or, if `its_queue` is null, all that have one. Of a priority, it returns the tasks that were due at a time, as many that
-- are due at once, and the next one to become due.
--
--   owned      Tasks without a queue are wanted for so many of the first names.
--   queues     The others are wanted if they have one of these, or if there are none.
--   rounds     Each is a priority, a space and a name. Its fairness keys go on after the one at its place in `last_keys`. A key whose first
--              task has come after the time at that place in `closed` waits for the next round.
--   front      A guess that few routed tasks with lower numbers still wait. It changes no result, but spares a visit to the table for each
--              task that has run while an old snapshot is open. In return, the read passes over the whole index of each lane.
CREATE OR REPLACE FUNCTION quark.routed_tasks(cl text, names text[], mosts int8[], lowests int4[], until int8, taken int8[], owned int4,
    queues text[], rounds text[], last_keys text[], closed int8[], front int8 DEFAULT NULL) RETURNS SETOF quark.job LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    lane record; its_priority int4; room int8; timed int8; at_once int8; round int4; by_time quark.job[]; oldest int8 := 0;
BEGIN
    RETURN QUERY SELECT * FROM quark.ready_tasks(cl, names[:owned], mosts[:owned], lowests[:owned], until, taken);
    -- Backwards, because the entries of tasks that have run are at the front.
    IF front IS NULL THEN
        PERFORM FROM quark.routed(cl) ORDER BY type DESC, coalesce(queue, '') DESC LIMIT 1;
        IF NOT FOUND THEN RETURN; END IF;
    END IF;
    FOR lane IN
        SELECT w.*, q.queue FROM unnest(names, mosts, lowests) WITH ORDINALITY w (name, most, low, nth),
            LATERAL (SELECT WHERE front IS NOT NULL
                UNION ALL (SELECT FROM quark.routed(cl) WHERE type = w.name ORDER BY coalesce(queue, '') DESC LIMIT 1) LIMIT 1) any_task,
            unnest(ARRAY[''] || CASE WHEN queues = '{}' THEN '{NULL}' ELSE queues END) q (queue)
        WHERE q.queue IS DISTINCT FROM '' OR w.nth <= owned
    LOOP
        its_priority := 32768; room := lane.most;
        IF front IS NOT NULL THEN oldest := quark.oldest_task(cl, lane.name, lane.queue, front); END IF;
        WHILE room > 0 LOOP
            IF front IS NOT NULL THEN
                SELECT priority INTO its_priority FROM quark.next_priority(cl, lane.name, lane.queue, its_priority, lane.low, oldest) priority
                WHERE priority IS NOT NULL;
            ELSIF lane.queue IS NULL THEN
                SELECT priority INTO its_priority FROM quark.routed(cl)
                WHERE type = lane.name AND queue IS NOT NULL AND priority < its_priority AND priority >= lane.low ORDER BY priority DESC LIMIT 1;
            ELSE
                SELECT priority INTO its_priority FROM quark.routed(cl)
                WHERE type = lane.name AND coalesce(queue, '') = lane.queue AND priority < its_priority AND priority >= lane.low
                ORDER BY priority DESC LIMIT 1;
            END IF;
            EXIT WHEN NOT FOUND;
            round := array_position(rounds, its_priority || ' ' || lane.name);
            by_time := ARRAY(SELECT task FROM quark.tasks_by_time(cl, lane.name, lane.queue, its_priority, 1, '', 0, until, room + 1, taken) task);
            IF cardinality(by_time) <= room THEN
                RETURN QUERY SELECT * FROM unnest(by_time);
            ELSE
                RETURN QUERY SELECT * FROM quark.tasks_by_key(cl, lane.name, lane.queue, its_priority, until,
                    coalesce(last_keys[round], ''), closed[round], room, taken);
            END IF;
            GET DIAGNOSTICS timed = ROW_COUNT;
            RETURN QUERY SELECT * FROM quark.tasks_by_key(cl, lane.name, lane.queue, its_priority, 0,
                coalesce(last_keys[round], ''), closed[round], room, taken, oldest);
            GET DIAGNOSTICS at_once = ROW_COUNT;
            room := room - timed - at_once;
            RETURN QUERY SELECT * FROM quark.tasks_by_time(cl, lane.name, lane.queue, its_priority, until + 1, '', 0, 9223372036854775807, 1, '{}');
        END LOOP;
    END LOOP;
END $$;

-- The read of workers. It returns the `routed_tasks` as `packed` values, and small ones with their arguments. The first value begins with a
-- record, and has only that if there is no task: the index entries that the read has passed, the buffers that it has touched, the last
-- of `quark.numbers` and, if the worker `is_idle`, whether the intake is empty.
CREATE OR REPLACE FUNCTION quark.read_tasks(cl text, names text[], mosts int8[], lowests int4[], until int8, taken int8[], owned int4,
    queues text[], rounds text[], last_keys text[], closed int8[], front int8, is_idle bool) RETURNS SETOF bytea LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
DECLARE
    passed int8 := quark.passed_entries(); buffers int8 := quark.touched_buffers();
    last_number int8 := pg_sequence_last_value('quark.numbers'); tasks bytea[];
BEGIN
    tasks := ARRAY(SELECT quark.packed(j, j.result IS NULL AND octet_length(j.arguments) + octet_length(j.body) <= 2048)
        FROM quark.routed_tasks(cl, names, mosts, lowests, until, taken, owned, queues, rounds, last_keys, closed, front) j);
    tasks[1] := record_send((quark.passed_entries() - passed, quark.touched_buffers() - buffers, last_number,
        is_idle AND NOT quark.has_intake(cl))) || coalesce(tasks[1], '');
    RETURN QUERY SELECT unnest(tasks);
END $$;

CREATE OR REPLACE FUNCTION quark.passed_entries() RETURNS int8 LANGUAGE sql AS $$
    SELECT pg_stat_get_xact_tuples_returned('quark.job_ready'::regclass) + pg_stat_get_xact_tuples_returned('quark.job_routed'::regclass)
        + pg_stat_get_xact_tuples_returned('quark.job_queued'::regclass) + pg_stat_get_xact_tuples_returned('quark.job_timed'::regclass)
$$;

CREATE OR REPLACE FUNCTION quark.touched_buffers() RETURNS int8 LANGUAGE sql AS $$
    SELECT pg_stat_get_xact_blocks_fetched('quark.job'::regclass) + pg_stat_get_xact_blocks_fetched('quark.job_routed'::regclass)
        + pg_stat_get_xact_blocks_fetched('quark.job_queued'::regclass)
$$;

-- Returns a number up to `front`, below which no task of a lane is due at once. Its bitmap scan visits each page of the table only once.
-- It gives up and returns 0 if the guess is far off. No order picks its index, so each call is planned.
CREATE OR REPLACE FUNCTION quark.oldest_task(cl text, a_type text, its_queue text, front int8) RETURNS int8 LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_custom_plan SET enable_bitmapscan = on SET enable_indexscan = off SET max_parallel_workers_per_gather = 0 AS $$
DECLARE most CONSTANT int4 := 2000; numbers int8[];
BEGIN
    IF its_queue IS NULL THEN
        numbers := ARRAY(SELECT number FROM quark.routed(cl) WHERE type = a_type AND queue IS NOT NULL AND due = 0 AND number < front LIMIT most);
    ELSE
        numbers := ARRAY(SELECT number FROM quark.routed(cl)
            WHERE type = a_type AND coalesce(queue, '') = its_queue AND due = 0 AND number < front LIMIT most);
    END IF;
    RETURN CASE WHEN cardinality(numbers) = most THEN 0 ELSE (SELECT coalesce(min(number), front) FROM unnest(numbers) number) END;
END $$;

-- Returns the highest priority of a lane from `low` to below `high`, or null. No task below the number `oldest` is due at once.
CREATE OR REPLACE FUNCTION quark.next_priority(cl text, a_type text, its_queue text, high int4, low int4, oldest int8) RETURNS int4
LANGUAGE plpgsql STABLE AS $$
DECLARE at_once int4;
BEGIN
    IF oldest = 9223372036854775807 THEN
        NULL;
    ELSIF its_queue IS NULL THEN
        SELECT priority INTO at_once FROM quark.routed(cl) WHERE type = a_type AND queue IS NOT NULL
            AND priority < high AND priority >= low AND due = 0 AND number >= oldest ORDER BY priority DESC LIMIT 1;
    ELSE
        SELECT priority INTO at_once FROM quark.routed(cl) WHERE type = a_type AND coalesce(queue, '') = its_queue
            AND priority < high AND priority >= low AND due = 0 AND number >= oldest ORDER BY priority DESC LIMIT 1;
    END IF;
    RETURN greatest(at_once, (SELECT priority FROM quark.routed(cl)
        WHERE type = a_type AND priority < high AND priority >= low AND due > 0 AND coalesce(coalesce(queue, '') = its_queue, queue IS NOT NULL)
        ORDER BY priority DESC, coalesce(fairness_key, '') DESC LIMIT 1));
END $$;

-- Returns up to `most` tasks of a lane that are due by `until`, in the order of due times, keys and numbers, after the given ones.
-- It leaves out those below the number `oldest`.
CREATE OR REPLACE FUNCTION quark.tasks_by_time(cl text, a_type text, its_queue text, its_priority int4, its_due int8, its_key text,
    its_number int8, until int8, most int8, taken int8[], oldest int8 DEFAULT 0) RETURNS SETOF quark.job LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF its_queue IS NULL THEN
        RETURN QUERY SELECT * FROM quark.routed(cl)
        WHERE type = a_type AND queue IS NOT NULL AND priority = its_priority
            AND (due, coalesce(fairness_key, ''), number) > (its_due, its_key, its_number) AND due <= until
            AND number >= oldest AND number <> ALL (taken)
        ORDER BY due, coalesce(fairness_key, ''), number LIMIT most;
    ELSE
        RETURN QUERY SELECT * FROM quark.routed(cl)
        WHERE type = a_type AND coalesce(queue, '') = its_queue AND priority = its_priority
            AND (due, coalesce(fairness_key, ''), number) > (its_due, its_key, its_number) AND due <= until
            AND number >= oldest AND number <> ALL (taken)
        ORDER BY due, coalesce(fairness_key, ''), number LIMIT most;
    END IF;
END $$;

-- The same in the order of keys, due times and numbers. If `until` is 0, it returns the tasks that are due at once, and otherwise the others.
-- After a task, which has a number, it need not return those of further keys.
CREATE OR REPLACE FUNCTION quark.tasks_from_key(cl text, a_type text, its_queue text, its_priority int4, its_due int8, its_key text,
    its_number int8, until int8, most int8, taken int8[], oldest int8 DEFAULT 0) RETURNS SETOF quark.job LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF until = 0 THEN
        RETURN QUERY SELECT * FROM quark.tasks_by_time(cl, a_type, its_queue, its_priority, 0, its_key, its_number, 0, most, taken, oldest);
    ELSIF its_number > 0 THEN
        RETURN QUERY SELECT * FROM quark.routed(cl)
        WHERE type = a_type AND priority = its_priority AND coalesce(fairness_key, '') = its_key AND (due, number) > (its_due, its_number)
            AND due > 0 AND due <= until AND coalesce(coalesce(queue, '') = its_queue, queue IS NOT NULL) AND number <> ALL (taken)
        ORDER BY due, number LIMIT most;
    ELSE
        RETURN QUERY SELECT * FROM quark.routed(cl)
        WHERE type = a_type AND priority = its_priority AND (coalesce(fairness_key, ''), due, number) > (its_key, its_due, its_number)
            AND due > 0 AND due <= until AND coalesce(coalesce(queue, '') = its_queue, queue IS NOT NULL) AND number <> ALL (taken)
        ORDER BY coalesce(fairness_key, ''), due, number LIMIT most;
    END IF;
END $$;

-- Returns up to `room` of those tasks: one of each fairness key, beginning after `last_key`, and then equal shares of the room that is left.
CREATE OR REPLACE FUNCTION quark.tasks_by_key(cl text, a_type text, its_queue text, its_priority int4, until int8, last_key text,
    closed int8, room int8, taken int8[], oldest int8 DEFAULT 0) RETURNS SETOF quark.job LANGUAGE plpgsql STABLE AS $$
DECLARE
    task quark.job; last quark.job; low text := last_key || chr(1); has_wrapped bool := false; share int8; n int8;
    -- The task that was returned last of each key that may have more, and the first tasks of the keys that wait for the next round.
    lasts quark.job[] := '{}'; late quark.job[] := '{}'; next_lasts quark.job[];
    -- So many keys whose tasks all sleep are skipped with one look each. Among more, passing over their entries costs less.
    skips int4 := CASE WHEN until > 0 THEN 64 ELSE 0 END;
BEGIN
    WHILE cardinality(lasts) < room LOOP
        SELECT * INTO task FROM quark.tasks_from_key(cl, a_type, its_queue, its_priority, 0, low, 0,
            CASE WHEN skips > 0 THEN 9223372036854775807 ELSE until END, 1, taken, oldest);
        EXIT WHEN has_wrapped AND (NOT FOUND OR coalesce(task.fairness_key, '') > last_key COLLATE "C");
        IF NOT FOUND THEN
            low := ''; has_wrapped := true;
            CONTINUE;
        ELSIF task.due > until THEN
            skips := skips - 1;
        ELSIF has_wrapped OR (greatest(task.sent, task.due) > closed) IS NOT TRUE THEN
            lasts := lasts || task;
        ELSIF cardinality(late) < room THEN
            late := late || task;
        END IF;
        low := coalesce(task.fairness_key, '') || chr(1);
    END LOOP;
    lasts := (lasts || late)[:least(room, 2147483647)];
    RETURN QUERY SELECT * FROM unnest(lasts);
    room := room - cardinality(lasts);
    WHILE room > 0 AND cardinality(lasts) > 0 LOOP
        share := greatest(room / cardinality(lasts), 1); next_lasts := '{}';
        FOREACH last IN ARRAY lasts LOOP
            EXIT WHEN room = 0;
            n := 0;
            FOR task IN SELECT * FROM quark.tasks_from_key(cl, a_type, its_queue, its_priority, last.due, coalesce(last.fairness_key, ''),
                last.number, until, share, taken, oldest)
            LOOP
                EXIT WHEN task.fairness_key IS DISTINCT FROM last.fairness_key;
                RETURN NEXT task;
                last := task; n := n + 1;
            END LOOP;
            room := room - n;
            IF n = share THEN next_lasts := next_lasts || last; END IF;
        END LOOP;
        lasts := next_lasts;
    END LOOP;
END $$;

-- Returns true if a task with one of these names is queued, and was started after `since`. It passes over no older ones.
CREATE OR REPLACE FUNCTION quark.has_new_tasks(cl text, names text[], since int8) RETURNS bool LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN EXISTS (SELECT FROM unnest(names) name, LATERAL (
        SELECT FROM quark.job WHERE status = 'queued' AND cluster = cl AND type = name AND coalesce(ended, sent) > since
        ORDER BY coalesce(ended, sent) DESC LIMIT 1) new_one);
END $$;

-- Returns the newest jobs of each type, or of one, before the one that is named. `class` is a status, or 'problem'. The index depends on
-- it, so each call is planned.
CREATE OR REPLACE FUNCTION quark.newest_jobs(cl text, class text, only_type text, since int8, its_number int8, most int8)
RETURNS SETOF quark.job LANGUAGE plpgsql STABLE SET plan_cache_mode = force_custom_plan
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET enable_incremental_sort = off SET jit = off
AS $$ BEGIN
    IF class = 'running' THEN
        RETURN QUERY SELECT * FROM quark.job
        WHERE status = 'running' AND cluster = cl AND only_type IN ('', type) AND (coalesce(ended, sent), number) < (since, its_number)
        ORDER BY coalesce(ended, sent) DESC, number DESC LIMIT most;
        RETURN;
    END IF;
    RETURN QUERY WITH RECURSIVE listed AS NOT MATERIALIZED (
        SELECT * FROM quark.job WHERE cluster = cl AND CASE class WHEN 'problem' THEN is_problem ELSE status = class END
    ), types (name) AS (
        SELECT only_type COLLATE "C"
        UNION ALL SELECT (SELECT type FROM listed WHERE type > name ORDER BY type, coalesce(ended, sent) LIMIT 1)
        FROM types WHERE name IS NOT NULL AND only_type = '')
    SELECT j.* FROM types, LATERAL (SELECT * FROM listed WHERE type = name AND (coalesce(ended, sent), number) < (since, its_number)
        ORDER BY coalesce(ended, sent) DESC, number DESC LIMIT most) j;
END $$;

CREATE OR REPLACE FUNCTION quark.read_entries(cl text, a_type text, a_id text, its_id bytea, after int8, most int8, room int8)
RETURNS SETOF quark.entry LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    its_journal int8 := (SELECT coalesce(journal, number) FROM quark.job WHERE job = its_id AND cluster = cl AND type = a_type AND id = a_id);
    e quark.entry;
BEGIN
    FOR e IN SELECT * FROM quark.entry WHERE journal = its_journal AND position > 0 AND position > after ORDER BY position LIMIT most LOOP
        RETURN NEXT e;
        room := room - coalesce(octet_length(e.value), 0) - coalesce(octet_length(e.note), 0);
        EXIT WHEN room <= 0;
    END LOOP;
END $$;

---------------------------------------------------------------- The commit

-- A commit expects a tag, may have conditions, and changes rows of its actor. It may also append to the queues of others. The functions
-- take a batch of commits that do not depend on each other:
--
--   1. They lock the actors. Only an actor's own commits remove or change its rows, so conditions stay true from then on.
--   2. They compare the tags and check the conditions. If one fails, they change nothing, and the caller sends the others again.
--   3. They write each kind of row with the function for that kind. The last of them locks the queues.
--
-- `commit_with_jobs` does just that. `commit_batch` is for commits without jobs, and takes shorter ways while all is as expected.
-- Otherwise it undoes them, and `commit_with_jobs` decides.
--
-- Callers sort the actors and the queues, and all functions lock them in that order, so there is no deadlock.
--
-- A statement costs more than a row, so each step is one statement for the whole batch, and loops do only what is rare.
--
-- A session keeps its plans, also those made for empty tables. So the planner is left no choice: rows are found by subqueries that
-- read one table, and changed by their `ctid`. `queue + 0` hides a column from the index that does not fit, and `ORDER BY` picks the
-- one that does.

-- The commit without jobs. It returns verdicts, which are texts `verdict,nth,found_tag,has_state,found_silo` that end before their first
-- null. A function that returns rows would take the server longer to plan and to call.
--
--   'stored'          The whole batch is stored.
--   'behind'          With that: a message that was appended to the `nth` queue may not be its first.
--   'expired'         Nothing is stored, because the time `expires` has passed.
--   'stored before'   Nothing is stored, because the `nth` actor has its new tag already.
--   'other tag'       Nothing is stored, because the `nth` actor has the tag `found_tag`, or none.
--   'unmet'           Nothing is stored, because the `nth` condition does not hold.
--
-- `may_be_new` is false if each actor is expected to have a tag, and so a row. The settings also hold in the functions that it calls.
--
--   to_look_up   The conditions after so many are about the time, or require that one of the first `new_keys` is free.
--   before       The earliest time of those conditions.
CREATE OR REPLACE FUNCTION quark.commit_batch(cl text, expires int8, may_be_new bool, actors quark.actor_change[],
    conditions quark.condition[], keys quark.key_change[], reminders quark.reminder_change[], items quark.item_change[],
    queues quark.queue_change[], to_look_up int4, new_keys int4, before int8)
RETURNS text[] LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
AS $$
DECLARE is_usual bool := quark.now_ms() <= expires; verdicts text[] := '{stored}'; n int4;
BEGIN
    PERFORM quark.prepare_transaction();
    IF is_usual AND cardinality(actors) > 0 THEN
        is_usual := quark.try_actors(cl, may_be_new, actors, conditions[:to_look_up], before, keys[:new_keys]);
    END IF;
    IF NOT is_usual THEN
        RETURN quark.commit_with_jobs(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues, '{}', '{}', '{}', '{}',
            '{}', '{}', '{}');
    END IF;
    IF cardinality(keys) > new_keys THEN PERFORM quark.write_keys(cl, keys[new_keys + 1:]); END IF;
    IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders(cl, reminders); END IF;
    IF cardinality(items) > 0 THEN PERFORM quark.write_items(cl, items); END IF;
    IF cardinality(queues) > 0 THEN
        FOREACH n IN ARRAY quark.write_queues(cl, queues) LOOP
            verdicts := array_append(verdicts, concat('behind,', n));
        END LOOP;
    END IF;
    RETURN verdicts;
END $$;

-- Has the commit of this transaction wait for the disk and for synchronous standbys, whatever the server's default is. Each transaction
-- of Quark's own that confirms something calls it. That of an application keeps its setting.
CREATE OR REPLACE FUNCTION quark.commit_durably() RETURNS void LANGUAGE plpgsql AS $$
DECLARE ignored text;
BEGIN
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        ignored := set_config('synchronous_commit', 'on', true);
    END IF;
    -- If somebody cancels the wait for a standby, the server reports success, and says so only in a warning.
    ignored := set_config('client_min_messages', 'warning', true);
END $$;

-- Runs in each commit, because behind a pooler the server can change while the connection stays.
CREATE OR REPLACE FUNCTION quark.prepare_transaction() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    server text := extract(epoch FROM pg_postmaster_start_time())::text || ' ' || pg_relation_filenode('quark.numbers')::text;
    ignored text;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'the default isolation level has changed since this connection was opened';
    END IF;
    ignored := quark.commit_durably();
    PERFORM FROM quark.format WHERE part = 'numbers' AND id = server;
    IF NOT FOUND THEN
        PERFORM quark.begin_numbers(server);
    END IF;
END $$;

-- Moves `quark.numbers` to a range that no server has used, unless `server` has done so.
--
-- Logical replication copies no sequences, and a standby may lack the last numbers. So the row 'numbers' of `quark.format` names the
-- server that gives out numbers, and its range. Ranges follow the minutes of the clock, so they also differ if that row is lost.
-- The function has its owner's rights, so that a silo needs no right to set a sequence.
CREATE OR REPLACE FUNCTION quark.begin_numbers(server text) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
DECLARE size CONSTANT int8 := 1e10; its_range int4;
BEGIN
    INSERT INTO quark.format AS f VALUES ('numbers', 0, server) ON CONFLICT (part) DO UPDATE SET id = server WHERE f.id <> server;
    IF FOUND THEN
        -- Only under the lock of the row: one who held it before may have set the sequence, which its rollback has not undone.
        UPDATE quark.format SET format = greatest(format + 1, quark.now_ms() / 60000, nextval('quark.numbers') / size + 1)
        WHERE part = 'numbers' RETURNING format INTO its_range;
        PERFORM setval('quark.numbers', its_range * size);
    END IF;
END $$;

-- Does the same for an application's transaction, before that takes a number.
--
-- The transaction may last long, and commits would wait for its lock of the row 'numbers'. So the change of the row is rolled back, and
-- only the sequence stays moved. Until a commit writes the row, a range above the row's and from this server's time shows that.
CREATE OR REPLACE FUNCTION quark.check_numbers() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    size CONSTANT int8 := 1e10;
    started numeric := extract(epoch FROM pg_postmaster_start_time());
    server text := started::text || ' ' || pg_relation_filenode('quark.numbers')::text;
    known quark.format;
BEGIN
    SELECT * INTO known FROM quark.format WHERE part = 'numbers';
    IF known.id = server THEN RETURN; END IF;
    IF nextval('quark.numbers') / size >= greatest(known.format + 1, floor(started / 60)) THEN RETURN; END IF;
    BEGIN
        PERFORM quark.begin_numbers(server);
        RAISE SQLSTATE 'QK001';
    EXCEPTION WHEN SQLSTATE 'QK001' THEN
    END;
END $$;

---------------------------------------------------------------- The commit: actors and conditions

-- Gives each actor that has no row a blank one, whose `written` is -1, and locks all. Returns true if it has added any.
CREATE OR REPLACE FUNCTION quark.add_blanks(cl text, changes quark.actor_change[]) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO quark.actor (tag, written, cluster, type, id, silo) SELECT 0, -1, cl, c.type, c.id, '' FROM unnest(changes) c
    ON CONFLICT (cluster, type, id) DO UPDATE SET tag = 0 WHERE false;
    RETURN FOUND;
END $$;

CREATE OR REPLACE FUNCTION quark.remove_blanks(cl text, changes quark.actor_change[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM quark.actor WHERE ctid = ANY (ARRAY(
        SELECT (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id AND written = -1)
        FROM unnest(changes) c));
END $$;

-- Locks the actors, and returns the places of those that do not have the expected tag. The lock is written to the log, so a commit
-- that turns out to be stored already also waits for the disk and the standbys.
CREATE OR REPLACE FUNCTION quark.lock_actors(cl text, changes quark.actor_change[]) RETURNS int4[] LANGUAGE plpgsql AS $$ BEGIN
    RETURN ARRAY(SELECT c.ordinality FROM unnest(changes) WITH ORDINALITY c WHERE (
        SELECT c.action = 'lock' OR CASE WHEN written = -1 THEN c.expected_tag IS NULL ELSE tag = c.expected_tag END
        FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id FOR NO KEY UPDATE) IS NOT TRUE);
END $$;

CREATE OR REPLACE FUNCTION quark.write_actors(cl text, changes quark.actor_change[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE end_of_marks int8 := quark.now_ms() + 3600000; one record;
BEGIN
    -- The loop is for the actors that are deleted, or begin a life.
    FOR one IN
        WITH changed AS (
            UPDATE quark.actor a SET tag = coalesce(c.tag, a.tag), silo = coalesce(c.silo, a.silo), written = coalesce(c.written, a.written),
                encoding = coalesce(c.encoding, a.encoding), schema = coalesce(c.schema, a.schema), data = coalesce(c.data, a.data),
                collections = CASE WHEN a.life = c.life THEN c.collections ELSE a.collections END,
                ends = CASE WHEN c.action = 'delete' OR c.data IS NULL AND a.data IS NULL THEN end_of_marks END
            FROM unnest(changes) c
            WHERE (c.action <> 'lock' OR c.life IS NOT NULL)
                AND a.ctid = (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id)
            RETURNING a.ctid AS its_row, c.type, c.id, c.action, c.life, c.collections, a.items,
                c.life IS NOT NULL AND a.life IS DISTINCT FROM c.life AND a.data IS NOT NULL AS begins_life)
        SELECT * FROM changed WHERE action = 'delete' OR begins_life
    LOOP
        IF one.items IS NOT NULL THEN
            INSERT INTO quark.discarded VALUES (one.items, '', NULL, '') ON CONFLICT (items, low) DO UPDATE SET high = NULL, front = '';
        END IF;
        IF one.action = 'delete' THEN
            UPDATE quark.actor SET schema = NULL, encoding = NULL, data = NULL, life = NULL, items = NULL, collections = NULL
            WHERE ctid = one.its_row;
            DELETE FROM quark.reminder WHERE cluster = cl AND type = one.type AND id = one.id;
        ELSE
            UPDATE quark.actor SET life = one.life, items = nextval('quark.numbers'), collections = one.collections WHERE ctid = one.its_row;
        END IF;
    END LOOP;
END $$;

-- Returns the places of the conditions that do not hold.
CREATE OR REPLACE FUNCTION quark.check_conditions(cl text, conditions quark.condition[]) RETURNS int4[] LANGUAGE plpgsql AS $$ BEGIN
    RETURN ARRAY(SELECT c.ordinality FROM unnest(conditions) WITH ORDINALITY c WHERE CASE c.kind
        WHEN 'before' THEN quark.now_ms() <= c.at
        WHEN 'reminder is due' THEN (
            SELECT due = c.at FROM quark.reminder WHERE cluster = cl AND type = c.type AND id = c.id AND key = quark.index_key(c.name))
        WHEN 'key is free' THEN (
            SELECT ends < c.at FROM quark.answer WHERE cluster = cl AND type = c.type AND id = c.id AND key = quark.index_key(c.name)
        ) IS NOT FALSE
        -- 'message is there' or 'message is first'
        ELSE (
            SELECT (SELECT m.version = c.version AND (c.kind = 'message is there' OR m.place = q.front) FROM quark.message m
                WHERE m.id = c.message_id AND m.queue + 0 = q.number)
            FROM quark.queue q WHERE cluster = cl AND part = c.part AND type = c.type AND id = c.id AND key = quark.index_key(c.name))
        END IS NOT TRUE);
END $$;

-- Writes the actors that have a state and the expected tag, and keep their life. Returns true if those were all. The write is also the
-- lock, which saves a quarter of the server's time.
CREATE OR REPLACE FUNCTION quark.replace_states(cl text, changes quark.actor_change[]) RETURNS bool LANGUAGE plpgsql AS $$
DECLARE written_rows int4;
BEGIN
    UPDATE quark.actor a SET tag = c.tag, silo = coalesce(c.silo, a.silo), written = coalesce(c.written, a.written),
        encoding = coalesce(c.encoding, a.encoding), schema = coalesce(c.schema, a.schema), data = coalesce(c.data, a.data),
        collections = CASE WHEN c.life IS NULL THEN a.collections ELSE c.collections END
    FROM unnest(changes) c
    -- The conditions stand outside of the subquery, so that they are checked again after a wait for another commit.
    WHERE a.ctid = (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id)
        AND c.action IN ('keep', 'set') AND a.tag = c.expected_tag AND a.data IS NOT NULL AND (c.life IS NULL OR a.life = c.life);
    GET DIAGNOSTICS written_rows = ROW_COUNT;
    RETURN written_rows = cardinality(changes);
END $$;

-- Locks and writes the actors, and adds new keys, unless anything is not as expected. Returns true if it has.
--
-- Adding a key shows that it was free. `conditions` are the others, and `before` is the earliest of those about the time.
CREATE OR REPLACE FUNCTION quark.try_actors(cl text, may_be_new bool, actors quark.actor_change[], conditions quark.condition[],
    before int8, keys quark.key_change[]) RETURNS bool LANGUAGE plpgsql AS $$
DECLARE a quark.actor_change; changed quark.actor_change[]; has_blanks bool; is_expected bool := true;
BEGIN
    IF may_be_new THEN
        FOREACH a IN ARRAY actors LOOP
            IF a.action <> 'lock' OR a.life IS NOT NULL THEN changed := changed || a; END IF;
        END LOOP;
        has_blanks := quark.add_blanks(cl, actors);
        IF cardinality(changed) > 0 THEN is_expected := quark.lock_actors(cl, changed) = '{}'; END IF;
    ELSE
        is_expected := quark.replace_states(cl, actors);
    END IF;
    IF is_expected AND cardinality(conditions) > 0 THEN is_expected := quark.check_conditions(cl, conditions) = '{}'; END IF;
    IF is_expected AND cardinality(changed) > 0 THEN PERFORM quark.write_actors(cl, changed); END IF;
    IF has_blanks THEN PERFORM quark.remove_blanks(cl, actors); END IF;
    IF is_expected AND cardinality(keys) > 0 THEN
        INSERT INTO quark.answer SELECT c.ends, cl, c.type, c.id, quark.index_key(c.name), c.name, c.body FROM unnest(keys) c;
    END IF;
    -- After the keys, because the key of an earlier attempt may be swept once that time has passed.
    IF NOT is_expected OR quark.now_ms() > before THEN RAISE SQLSTATE 'QK001'; END IF;
    RETURN true;
EXCEPTION WHEN SQLSTATE 'QK001' OR unique_violation THEN
    RETURN false;
END $$;

---------------------------------------------------------------- The commit: keys, reminders and items

CREATE OR REPLACE FUNCTION quark.write_keys(cl text, changes quark.key_change[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO quark.answer SELECT c.ends, cl, c.type, c.id, quark.index_key(c.name), c.name, c.body FROM unnest(changes) c
    ON CONFLICT (cluster, type, id, key) DO UPDATE SET ends = excluded.ends, body = excluded.body;
END $$;

CREATE OR REPLACE FUNCTION quark.write_reminders(cl text, changes quark.reminder_change[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE c quark.reminder_change;
BEGIN
    FOREACH c IN ARRAY changes LOOP
        IF c.body IS NULL THEN
            DELETE FROM quark.reminder WHERE cluster = cl AND type = c.type AND id = c.id AND key = quark.index_key(c.name);
        ELSE
            INSERT INTO quark.reminder VALUES (c.due, c.part, c.is_aside, cl, c.type, c.id, quark.index_key(c.name), c.name, c.body)
            ON CONFLICT (cluster, type, id, key) DO UPDATE SET due = excluded.due, is_aside = excluded.is_aside, body = excluded.body;
        END IF;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION quark.write_items(cl text, changes quark.item_change[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE one record;
BEGIN
    FOR one IN
        WITH numbered AS (
            SELECT c.*, a.items FROM unnest(changes) c,
                LATERAL (SELECT items FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id OFFSET 0) a
            WHERE a.items IS NOT NULL
        ), put AS (
            INSERT INTO quark.item SELECT items, key, value FROM numbered WHERE action = 'put'
            ON CONFLICT (items, key) DO UPDATE SET value = excluded.value)
        SELECT * FROM numbered WHERE action <> 'put'
    LOOP
        IF one.action = 'remove' THEN
            DELETE FROM quark.item WHERE items = one.items AND key = one.key;
        ELSE
            INSERT INTO quark.discarded AS d VALUES (one.items, one.key, one.high, one.key)
            ON CONFLICT (items, low) DO UPDATE SET high = greatest(d.high, excluded.high);
        END IF;
    END LOOP;
END $$;

---------------------------------------------------------------- The commit: queues

-- Deletes the queues whose only change removes their only message. Returns the others.
CREATE OR REPLACE FUNCTION quark.close_queues(cl text, queues quark.queue_change[])
RETURNS quark.queue_change[] LANGUAGE plpgsql AS $$ BEGIN
    WITH found AS (
        SELECT q, stored.* FROM unnest(queues) q LEFT JOIN LATERAL (
            SELECT s.ctid AS queue_row,
                (SELECT ctid FROM quark.message WHERE id = (q.changes[1]).id AND queue + 0 = s.number) AS message_row
            FROM quark.queue s
            WHERE cardinality(q.changes) = 1 AND (q.changes[1]).action = 'remove' AND length = 1
                AND cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.index_key(q.name)
            OFFSET 0) stored ON true
    ), removed AS (
        DELETE FROM quark.message WHERE ctid = ANY (ARRAY(SELECT message_row FROM found))
    ), closed AS (
        DELETE FROM quark.queue WHERE ctid = ANY (ARRAY(SELECT queue_row FROM found WHERE message_row IS NOT NULL)))
    SELECT ARRAY(SELECT q FROM found WHERE message_row IS NULL) INTO queues;
    RETURN queues;
END $$;

-- Applies the changes of a queue that is locked.
CREATE OR REPLACE FUNCTION quark.write_queue(cl text, q quark.queue_change) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    stored record; m quark.message_change; its_number int8; its_length int8; its_place int8; has_new_front bool; n int8;
BEGIN
    SELECT ctid AS its_row, number, length, front, due INTO STRICT stored FROM quark.queue
    WHERE cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.index_key(q.name);
    its_number := stored.number; its_length := stored.length; has_new_front := stored.length = 0;

    FOREACH m IN ARRAY q.changes LOOP
        IF m.action = 'append' THEN
            -- Places are given out under the lock, so they become visible in order.
            INSERT INTO quark.message
            VALUES (its_number, nextval('quark.numbers'), m.sent, m.version, m.due, m.id, nullif(m.sender, q.name), m.note, m.body)
            ON CONFLICT (id, queue) DO NOTHING;
            its_length := its_length + FOUND::int4;
        ELSIF m.action = 'remove' THEN
            DELETE FROM quark.message WHERE id = m.id AND queue + 0 = its_number RETURNING place INTO its_place;
            its_length := its_length - FOUND::int4;
            has_new_front := has_new_front OR FOUND AND its_place = stored.front;
        ELSIF m.action = 'update' THEN
            UPDATE quark.message SET version = m.version, due = m.due, note = m.note
            WHERE id = m.id AND queue + 0 = its_number RETURNING place INTO its_place;
            has_new_front := has_new_front OR FOUND AND its_place = stored.front AND m.due <> stored.due;
        ELSIF m.sender IS NULL AND its_length > 1000 THEN
            -- So many are left to the sweep, and the queue goes on under a new number.
            INSERT INTO quark.cleared VALUES (its_number, stored.front);
            its_number := nextval('quark.numbers'); its_length := 0; has_new_front := true;
        ELSIF its_length > 0 THEN
            DELETE FROM quark.message WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM quark.message
                WHERE queue = its_number AND place >= stored.front AND (m.sender IS NULL OR coalesce(sender, q.name) = m.sender)
                ORDER BY place));
            GET DIAGNOSTICS n = ROW_COUNT;
            its_length := its_length - n;
            has_new_front := has_new_front OR n > 0;
        END IF;
    END LOOP;

    IF its_length = 0 THEN
        DELETE FROM quark.queue WHERE ctid = stored.its_row;
    ELSIF has_new_front THEN
        UPDATE quark.queue SET number = its_number, length = its_length, rank = CASE WHEN q.is_for_turns THEN nextval('quark.numbers') END,
            (front, sent, due) = (
                SELECT place, sent, due FROM quark.message WHERE queue = its_number AND place >= stored.front ORDER BY place LIMIT 1)
        WHERE ctid = stored.its_row;
    ELSIF its_length <> stored.length THEN
        UPDATE quark.queue SET length = its_length WHERE ctid = stored.its_row;
    END IF;
END $$;

-- Applies the changes of queues. Most commits append to one queue or update one message, and those take one statement for the
-- whole batch. Returns the places of the queues in which an appended message may not be the first.
CREATE OR REPLACE FUNCTION quark.write_queues(cl text, queues quark.queue_change[]) RETURNS int4[] LANGUAGE plpgsql AS $$
DECLARE
    q quark.queue_change; appends quark.queue_change[]; updates quark.queue_change[]; others quark.queue_change[] := '{}';
    behind int4[] := '{}';
BEGIN
    PERFORM quark.lock_queues(cl, queues);
    FOREACH q IN ARRAY queues LOOP
        CASE (CASE WHEN cardinality(q.changes) = 1 THEN (q.changes[1]).action END)
            WHEN 'append' THEN appends := appends || q;
            WHEN 'update' THEN updates := updates || q;
            ELSE others := others || q;
        END CASE;
    END LOOP;
    IF cardinality(appends) > 0 THEN behind := quark.append_messages(cl, appends); END IF;
    IF cardinality(others) > 0 THEN others := quark.close_queues(cl, others); END IF;
    IF cardinality(updates) > 0 THEN others := others || quark.update_messages(cl, updates); END IF;
    FOREACH q IN ARRAY others LOOP
        PERFORM quark.write_queue(cl, q);
        behind := behind || q.nth;
    END LOOP;
    RETURN behind;
END $$;

-- Locks the queues, and creates the missing ones. The length counts a message whose append is the only change.
CREATE OR REPLACE FUNCTION quark.lock_queues(cl text, queues quark.queue_change[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO quark.queue AS s
    SELECT number, (cardinality(changes) = 1 AND (changes[1]).action = 'append')::int4, number, coalesce((changes[1]).sent, 0),
        coalesce((changes[1]).due, 0), CASE WHEN is_for_turns THEN number END, part, cl, type, id, quark.index_key(name), name
    FROM (SELECT *, nextval('quark.numbers') AS number FROM unnest(queues)) q
    ON CONFLICT (cluster, part, type, id, key) DO UPDATE SET length = s.length + 1 WHERE excluded.length = 1;
END $$;

-- Appends those messages. Returns the places of the queues that had others.
CREATE OR REPLACE FUNCTION quark.append_messages(cl text, queues quark.queue_change[]) RETURNS int4[] LANGUAGE plpgsql AS $$
DECLARE behind int4[]; overcounted tid[];
BEGIN
    WITH found AS (
        SELECT q.nth, q.name, q.changes[1] AS m, s.*,
            s.length > 1 AND EXISTS (SELECT FROM quark.message WHERE id = (q.changes[1]).id AND queue + 0 = s.number OFFSET 0) AS is_there
        FROM unnest(queues) q, LATERAL (
            SELECT ctid AS its_row, number, length FROM quark.queue
            WHERE cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.index_key(q.name) OFFSET 0) s
    ), appended AS (
        -- Places are given out under the lock, so they become visible in order.
        INSERT INTO quark.message
        SELECT number, CASE WHEN length = 1 THEN number ELSE nextval('quark.numbers') END, (m).sent, (m).version, (m).due, (m).id,
            nullif((m).sender, name), (m).note, (m).body
        FROM found WHERE NOT is_there)
    SELECT ARRAY(SELECT nth FROM found WHERE length > 1), ARRAY(SELECT its_row FROM found WHERE is_there) INTO behind, overcounted;
    IF cardinality(overcounted) > 0 THEN
        UPDATE quark.queue SET length = length - 1 WHERE ctid = ANY (overcounted);
    END IF;
    RETURN behind;
END $$;

-- Updates one message of each queue. Returns the queues that are empty.
CREATE OR REPLACE FUNCTION quark.update_messages(cl text, queues quark.queue_change[])
RETURNS quark.queue_change[] LANGUAGE plpgsql AS $$ BEGIN
    WITH found AS (
        SELECT q, q.changes[1] AS m, s.* FROM unnest(queues) q, LATERAL (
            SELECT ctid AS its_row, number, length, front, due FROM quark.queue
            WHERE cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.index_key(q.name) OFFSET 0) s
    ), updated AS (
        UPDATE quark.message stored SET version = (m).version, due = (m).due, note = (m).note FROM found
        WHERE stored.ctid = (SELECT ctid FROM quark.message WHERE id = (m).id AND queue + 0 = number)
        RETURNING its_row, stored.due, stored.place = front AND stored.due <> found.due AS has_new_time
    ), moved AS (
        UPDATE quark.queue s SET due = updated.due, rank = CASE WHEN rank IS NOT NULL THEN nextval('quark.numbers') END FROM updated
        WHERE has_new_time AND s.ctid = its_row)
    SELECT ARRAY(SELECT q FROM found WHERE length = 0) INTO queues;
    RETURN queues;
END $$;

---------------------------------------------------------------- The commit: jobs

-- The commit with jobs. It takes the first nine arguments of `commit_batch`, whose `actors` also have each actor whose jobs change, and these:
--
--   job_conditions   They are counted after `conditions`.
--   job_changes      They are applied in their order.
--   stepping, steps  Commits that only add an entry to a job with a version, and these entries.
--   updated, states  Those that only update such a job, and its new states.
--   forgotten        Those that only forget it. All three are *shortened*.
--
-- It returns what `commit_batch` does. With 'stored', there may be more verdicts:
--
--   'left'          The `nth` shortened commit is not stored. The caller sends it again among the `job_changes`, which tells why.
--   'job behind'    The `nth` of the `job_changes` is a start that has not made its job first.
--   'job news'      It adds an entry to a job with news that the run has not read.
--   'entry news'    The same for the `nth` shortened commit.
--
-- Jobs are locked only under the lock of their actor, or without waiting for long. So their order cannot cause a deadlock.
CREATE OR REPLACE FUNCTION quark.commit_with_jobs(cl text, expires int8, may_be_new bool, actors quark.actor_change[],
    conditions quark.condition[], keys quark.key_change[], reminders quark.reminder_change[], items quark.item_change[],
    queues quark.queue_change[], job_conditions quark.job_condition[], job_changes quark.job_change[],
    stepping quark.job_hold[], steps quark.job_entry[], updated quark.job_hold[], states quark.job_state[],
    forgotten quark.job_hold[])
RETURNS text[] LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
AS $$
DECLARE
    a quark.actor_change; changed quark.actor_change[] := '{}'; has_blanks bool := false; mismatched int4[] := '{}';
    unmet int4[] := '{}'; verdicts text[] := '{stored}'; n int4;
BEGIN
    PERFORM quark.prepare_transaction();
    IF quark.now_ms() > expires THEN
        RETURN '{expired}';
    END IF;

    FOREACH a IN ARRAY actors LOOP
        IF a.action <> 'lock' OR a.life IS NOT NULL THEN changed := changed || a; END IF;
    END LOOP;
    IF may_be_new THEN has_blanks := quark.add_blanks(cl, actors); END IF;
    IF cardinality(changed) > 0 THEN mismatched := quark.lock_actors(cl, actors); END IF;
    IF cardinality(conditions) > 0 THEN unmet := quark.check_conditions(cl, conditions); END IF;
    IF cardinality(job_conditions) > 0 THEN unmet := unmet || quark.check_jobs(cl, job_conditions, cardinality(conditions)); END IF;

    IF cardinality(mismatched) + cardinality(unmet) > 0 THEN
        IF has_blanks THEN PERFORM quark.remove_blanks(cl, actors); END IF;
        RETURN ARRAY(
            SELECT concat_ws(',', CASE WHEN s.tag = c.tag THEN 'stored before' ELSE 'other tag' END, c.ordinality, s.tag,
                CASE WHEN s.tag IS NOT NULL THEN s.data IS NOT NULL END, s.silo)
            FROM unnest(actors) WITH ORDINALITY c
                LEFT JOIN LATERAL (SELECT * FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id OFFSET 0) s ON true
            WHERE c.ordinality = ANY (mismatched)
            UNION ALL SELECT concat('unmet,', unnest(unmet)));
    END IF;

    IF cardinality(changed) > 0 THEN PERFORM quark.write_actors(cl, changed); END IF;
    IF has_blanks THEN PERFORM quark.remove_blanks(cl, actors); END IF;
    IF cardinality(keys) > 0 THEN PERFORM quark.write_keys(cl, keys); END IF;
    IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders(cl, reminders); END IF;
    IF cardinality(items) > 0 THEN PERFORM quark.write_items(cl, items); END IF;
    IF cardinality(job_changes) > 0 THEN verdicts := verdicts || quark.write_jobs(cl, job_changes); END IF;
    IF cardinality(queues) > 0 THEN
        FOREACH n IN ARRAY quark.write_queues(cl, queues) LOOP
            verdicts := array_append(verdicts, concat('behind,', n));
        END LOOP;
    END IF;
    -- Last, because no lock may be waited for after theirs.
    IF cardinality(stepping) > 0 THEN verdicts := verdicts || quark.add_entries(cl, stepping, steps); END IF;
    IF cardinality(updated) > 0 THEN verdicts := verdicts || quark.update_jobs(cl, updated, states, false); END IF;
    IF cardinality(forgotten) > 0 THEN verdicts := verdicts || quark.forget_jobs(cl, forgotten); END IF;
    RETURN verdicts;
END $$;

-- Locks the jobs, and returns the places of the conditions that do not hold, counted from `before` on.
CREATE OR REPLACE FUNCTION quark.check_jobs(cl text, conditions quark.job_condition[], before int4) RETURNS int4[] LANGUAGE plpgsql AS $$
DECLARE c quark.job_condition; j record; holds bool; unmet int4[] := '{}';
BEGIN
    FOR n IN 1..cardinality(conditions) LOOP
        c := conditions[n];
        IF c.kind = 'no undos' THEN
            holds := (SELECT number FROM quark.open_jobs(cl, c.type, c.id) WHERE has_undos LIMIT 1) IS NULL;
        ELSIF c.kind = 'none after' THEN
            holds := (SELECT number FROM quark.open_jobs(cl, c.type, c.id) WHERE number > c.number LIMIT 1) IS NULL;
        ELSE
            SELECT coalesce(journal, number) AS journal, version, news INTO j FROM quark.job
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id FOR NO KEY UPDATE;
            IF c.kind = 'no entry' THEN
                -- A statement of its own, which sees what was added while the lock was waited for.
                holds := NOT EXISTS (SELECT FROM quark.entry WHERE key = quark.index_key(c.key) AND journal = j.journal AND number >= c.number);
            ELSIF c.kind = 'is absent' THEN
                holds := NOT FOUND;
            ELSE
                holds := FOUND AND c.number = coalesce(CASE c.kind WHEN 'version' THEN j.version ELSE j.news END, 0);
            END IF;
        END IF;
        IF holds IS NOT TRUE THEN unmet := unmet || (before + n); END IF;
    END LOOP;
    RETURN unmet;
END $$;

-- Prepares an actor's order for a job that joins it, or has left its front: the job with the lowest number is first, and may be followed.
-- Returns false if there is none. It locks that job, so that `update_jobs` does not end it while another joins behind it.
CREATE OR REPLACE FUNCTION quark.hold_front(cl text, a_type text, a_id text) RETURNS bool LANGUAGE plpgsql AS $$
DECLARE front record;
BEGIN
    IF quark.half_of_job(a_id) IS NOT NULL THEN
        UPDATE quark.job SET is_plain = false WHERE cluster = cl AND type = a_type AND id = a_id AND stage = 'ordered'
            AND job = (SELECT job FROM quark.plain_job(cl, a_type, a_id) WHERE stage = 'ordered' LIMIT 1);
    END IF;
    SELECT job, is_first AND was_followed AS is_marked INTO front FROM quark.job
    WHERE cluster = cl AND type = a_type AND id = a_id AND stage = 'ordered' AND NOT is_plain ORDER BY number LIMIT 1 FOR NO KEY UPDATE;
    IF NOT front.is_marked THEN
        UPDATE quark.job SET is_first = true, was_followed = true WHERE job = front.job AND cluster = cl AND type = a_type AND id = a_id;
    END IF;
    RETURN front.job IS NOT NULL;
END $$;

-- Adds the new jobs that have a state and come first, in one statement. Returns for each change whether it is done.
CREATE OR REPLACE FUNCTION quark.start_jobs(cl text, changes quark.job_change[]) RETURNS bool[] LANGUAGE plpgsql AS $$
DECLARE is_done bool[];
BEGIN
    WITH given AS MATERIALIZED (
        SELECT c.*, cardinality(c.starts) > 0 AND cardinality(c.states) > 0
            AND (SELECT number FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id) IS NULL
            AND (SELECT number FROM quark.job WHERE cluster = cl AND type = c.type AND id = c.id AND stage = 'ordered' AND NOT is_plain
                ORDER BY number LIMIT 1) IS NULL
            AND (SELECT number FROM quark.plain_job(cl, c.type, c.id) WHERE stage = 'ordered' LIMIT 1) IS NULL AS is_new
        FROM unnest(changes) c
    ), added AS (
        INSERT INTO quark.job (number, job, cluster, type, id, is_plain, is_first, part, sender, sent, method, encoding, parent, priority,
            is_task, arguments, body, queue, fairness_key, expires, version, stage, status, holder, was_claimed, is_delayed, has_undos,
            is_problem, news_read, wakes, retry_at, watched, began, ended, attempts, retries, waits_for, error, replaced_by, note, result)
        SELECT nextval('quark.numbers'), c.job, cl, c.type, c.id, c.id = quark.made_id(c.job), true, b.part, b.sender, b.sent,
            b.method, b.encoding, b.parent, b.priority, b.is_task, b.arguments, b.body, b.queue, b.fairness_key, b.expires, s.*
        FROM given c, unnest(c.starts) b, unnest(c.states) s WHERE c.is_new)
    SELECT ARRAY(SELECT is_new FROM given) INTO is_done;
    RETURN is_done;
END $$;

-- Adds an entry to a job that is locked, unless it has the key with at least that number. Returns true if it has added it.
CREATE OR REPLACE FUNCTION quark.add_entry(its_journal int8, e quark.job_entry) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    -- Positions are given out under the lock, so they become visible in order.
    INSERT INTO quark.entry AS old
    VALUES (its_journal, nextval('quark.numbers'), e.number, e.sent, e.due, quark.index_key(e.key), e.kind, e.name, e.error, e.note, e.value)
    ON CONFLICT (key, journal) DO UPDATE SET (position, number, sent, due, error, note, value) =
        (excluded.position, e.number, e.sent, e.due, e.error, e.note, e.value)
    WHERE old.number < e.number;
    RETURN FOUND;
END $$;

-- Applies the changes of jobs whose actors are locked. Returns the verdicts about them.
CREATE OR REPLACE FUNCTION quark.write_jobs(cl text, changes quark.job_change[]) RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
    c quark.job_change; b quark.job_start; s quark.job_state; e quark.job_entry; j record;
    n int4 := 0; is_front bool; joins bool; is_renumbered bool; verdicts text[] := '{}'; is_started bool[];
BEGIN
    FOREACH c IN ARRAY changes LOOP
        n := n + 1;
        IF c.action IN ('start', 'start and claim') THEN
            IF is_started IS NULL AND cardinality(c.states) > 0 THEN is_started := quark.start_jobs(cl, changes); END IF;
            CONTINUE WHEN is_started[n];
            b := c.starts[1];
            is_front := b.delayed_until IS NULL AND NOT quark.hold_front(cl, c.type, c.id);
            INSERT INTO quark.job (number, job, cluster, type, id, part, sender, sent, method, encoding, parent, priority, is_task,
                arguments, body, queue, fairness_key, expires, is_first, is_delayed, stage, wakes, is_plain)
            VALUES (nextval('quark.numbers'), c.job, cl, c.type, c.id, b.part, b.sender, b.sent, b.method, b.encoding,
                b.parent, b.priority, b.is_task, b.arguments, b.body, b.queue, b.fairness_key, b.expires, is_front, b.delayed_until IS NOT NULL,
                CASE WHEN b.delayed_until IS NULL THEN 'ordered' ELSE 'delayed' END, coalesce(b.delayed_until, 0),
                c.id = quark.made_id(c.job) AND (is_front OR b.delayed_until IS NOT NULL))
            ON CONFLICT DO NOTHING;
            IF NOT (FOUND AND is_front) THEN verdicts := array_append(verdicts, concat('job behind,', n)); END IF;
            CONTINUE WHEN c.action = 'start';
            c.action := 'update if first';
        END IF;

        SELECT coalesce(journal, number) AS journal, stage, is_first, news, coalesce(retries, 0) AS retries INTO j FROM quark.job
        WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id FOR NO KEY UPDATE;
        CONTINUE WHEN NOT FOUND OR c.action = 'update if first' AND NOT j.is_first;
        s := c.states[1]; e := c.entries[1];
        CASE c.action
        WHEN 'update', 'update if first' THEN
            joins := s.stage = 'ordered' AND j.stage <> 'ordered';
            is_front := CASE WHEN joins THEN NOT quark.hold_front(cl, c.type, c.id) ELSE j.is_first AND s.stage = 'ordered' END;
            -- Workers take the tasks of one time by their numbers. With a new one, a task would wait until all others have joined too.
            is_renumbered := joins AND (j.stage = 'ended' OR (SELECT count(*) FROM quark.jobs_after(cl, c.type, c.id, '', 0, 'ordered', 2)) > 1);
            UPDATE quark.job SET is_first = is_front, number = CASE WHEN is_renumbered THEN nextval('quark.numbers') ELSE number END,
                journal = CASE WHEN is_renumbered THEN j.journal ELSE journal END, is_plain = is_plain AND (is_front OR NOT joins),
                version = s.version, stage = s.stage, status = s.status, holder = s.holder, was_claimed = s.was_claimed,
                is_delayed = s.is_delayed, has_undos = s.has_undos, is_problem = s.is_problem, news_read = s.news_read, wakes = s.wakes,
                retry_at = s.retry_at, watched = s.watched, began = s.began, ended = s.ended, attempts = s.attempts, retries = s.retries,
                waits_for = s.waits_for, error = s.error, replaced_by = s.replaced_by, note = s.note, result = coalesce(s.result, result)
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'add' THEN
            IF j.news > c.number THEN verdicts := array_append(verdicts, concat('job news,', n)); END IF;
            IF quark.add_entry(j.journal, e) AND e.key = 'verdict ' THEN
                UPDATE quark.job SET verdict = 0 WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
            END IF;
        WHEN 'tell' THEN
            CONTINUE WHEN j.stage = 'ended' AND e.kind <> 'child' OR c.number <> j.retries;
            CONTINUE WHEN NOT quark.add_entry(j.journal, e);
            UPDATE quark.job SET news = coalesce(news, 0) + 1, verdict = CASE WHEN e.key = 'verdict ' THEN coalesce(news, 0) + 1 ELSE verdict END
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'replace' THEN
            UPDATE quark.job SET arguments = c.key WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'set expiry' THEN
            UPDATE quark.job SET expires = c.number WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'wake' THEN
            UPDATE quark.job SET news = coalesce(news, 0) + 1 WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'retry' THEN
            CONTINUE WHEN j.stage <> 'ended' OR c.number <> j.retries;
            DELETE FROM quark.entry WHERE key = 'verdict ' AND journal = j.journal;
            is_front := NOT quark.hold_front(cl, c.type, c.id);
            UPDATE quark.job SET is_first = is_front, is_plain = is_plain AND is_front, number = nextval('quark.numbers'), version = c.version,
                stage = 'ordered', status = 'queued', is_delayed = false, is_problem = false, verdict = NULL, wakes = 0, retry_at = NULL,
                ended = NULL, retries = j.retries + 1, journal = j.journal
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'remove' THEN
            DELETE FROM quark.entry WHERE key = quark.index_key(c.key) AND journal = j.journal AND c.key <> 'verdict ';
        WHEN 'forget' THEN
            DELETE FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
            -- The order picks the index. No entry changes while its job is locked.
            DELETE FROM quark.entry WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM quark.entry WHERE journal = j.journal AND position > 0 ORDER BY position));
        END CASE;

        IF j.is_first AND (c.action = 'forget' OR s.stage <> 'ordered') THEN
            PERFORM quark.hold_front(cl, c.type, c.id);
        END IF;
    END LOOP;
    RETURN verdicts;
END $$;

-- The shorter ways follow. They need no lock of the jobs' actors, which may have no rows: whatever depends on the entries or the version
-- of a job locks that job. A commit whose job is locked, or is not as expected, gets the verdict 'left'.

-- The commits of steps.
CREATE OR REPLACE FUNCTION quark.add_entries(cl text, jobs quark.job_hold[], entries quark.job_entry[]) RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE verdicts text[];
BEGIN
    WITH held AS MATERIALIZED (
        SELECT c.*, j.journal, j.news > c.its_number AS has_news
        FROM unnest(jobs, entries) c LEFT JOIN LATERAL (
            SELECT coalesce(journal, number) AS journal, coalesce(news, 0) AS news FROM quark.job
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id AND coalesce(version, 0) = c.its_version FOR NO KEY UPDATE SKIP LOCKED) j ON true
    ), added AS (
        INSERT INTO quark.entry AS old
        SELECT journal, nextval('quark.numbers'), number, sent, due, quark.index_key(key), kind, name, error, note, value
        FROM held WHERE journal IS NOT NULL
        ON CONFLICT (key, journal) DO UPDATE SET (position, number, sent, due, error, note, value) =
            (excluded.position, excluded.number, excluded.sent, excluded.due, excluded.error, excluded.note, excluded.value)
        WHERE old.number < excluded.number)
    SELECT ARRAY(SELECT concat(CASE WHEN has_news THEN 'entry news,' ELSE 'left,' END, nth) FROM held WHERE has_news IS NOT FALSE)
    INTO verdicts;
    RETURN verdicts;
END $$;

-- Claims, suspensions and ends. The job must be first, and must leave its place only if no other waits for that. Its `has_undos` must
-- stay, because the condition 'no undos' locks only the actor.
--
-- A lock of its own is needed only if the conditions read other rows, or if another transaction may hold the job (`xmax`). Otherwise the
-- update is the lock, and misses a row that has changed meanwhile. If it must wait for one, a second attempt locks all jobs first.
CREATE OR REPLACE FUNCTION quark.update_jobs(cl text, jobs quark.job_hold[], states quark.job_state[], locks_all bool) RETURNS text[]
LANGUAGE plpgsql SET lock_timeout = '5ms' AS $$
DECLARE held tid[]; done int4[]; ignored text;
BEGIN
    IF locks_all THEN ignored := set_config('lock_timeout', '4s', true); END IF;
    held := ARRAY(SELECT (
        SELECT CASE WHEN NOT (locks_all OR j.was_followed OR c.its_key IS NOT NULL OR j.xmax <> 0) THEN j.ctid ELSE (
            SELECT ctid FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id AND coalesce(version, 0) = c.its_version
            FOR NO KEY UPDATE SKIP LOCKED) END
        FROM quark.job j WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id AND coalesce(version, 0) = c.its_version
    ) FROM unnest(jobs) c);
    -- A statement of its own, which sees the entries and the jobs that were added before the locks.
    WITH updated AS (
        UPDATE quark.job j SET is_first = (c.stage = 'ordered'), version = c.version, stage = c.stage, status = c.status, holder = c.holder,
            was_claimed = c.was_claimed, is_delayed = c.is_delayed, is_problem = c.is_problem, news_read = nullif(c.news_read, 0), wakes = c.wakes,
            retry_at = c.retry_at, watched = c.watched, began = c.began, ended = c.ended, attempts = c.attempts, retries = nullif(c.retries, 0),
            waits_for = c.waits_for, error = c.error, replaced_by = c.replaced_by, note = c.note, result = coalesce(c.result, j.result)
        FROM unnest(held, jobs, states) c (its_row)
        -- After a wait, older servers check the `ctid` again only in the second form.
        WHERE j.ctid = c.its_row AND (j.ctid = c.its_row) IS TRUE AND j.is_first AND j.has_undos = c.has_undos
            AND CASE WHEN c.its_key IS NULL THEN coalesce(coalesce(j.news, 0) = c.its_number, true)
                ELSE (SELECT number >= c.its_number FROM quark.entry
                    WHERE key = quark.index_key(c.its_key) AND journal = coalesce(j.journal, j.number)) IS NOT TRUE END
            AND (c.stage = 'ordered' OR NOT j.was_followed OR (
                SELECT number FROM quark.job WHERE cluster = cl AND type = c.type AND id = c.id AND stage = 'ordered' AND NOT is_plain
                    AND number > j.number ORDER BY number LIMIT 1) IS NULL)
        RETURNING c.nth)
    SELECT ARRAY(SELECT nth FROM updated) INTO done;
    IF cardinality(done) = cardinality(jobs) THEN
        RETURN '{}';
    END IF;
    RETURN ARRAY(SELECT concat('left,', nth) FROM unnest(jobs) WHERE nth <> ALL (done));
EXCEPTION WHEN lock_not_available THEN
    IF locks_all THEN RAISE; END IF;
    RETURN quark.update_jobs(cl, jobs, states, true);
END $$;

-- Jobs that have ended, and whose time is over.
CREATE OR REPLACE FUNCTION quark.forget_jobs(cl text, jobs quark.job_hold[]) RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE held tid[]; journals int8[]; verdicts text[];
BEGIN
    SELECT array_agg(j.ctid), array_agg(j.journal), array_agg(concat('left,', c.nth)) FILTER (WHERE j.ctid IS NULL)
    INTO held, journals, verdicts
    FROM unnest(jobs) c LEFT JOIN LATERAL (
        SELECT ctid, coalesce(journal, number) AS journal FROM quark.job
        WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id AND coalesce(version, 0) = c.its_version AND stage = 'ended'
        FOR UPDATE SKIP LOCKED) j ON true;
    DELETE FROM quark.job WHERE ctid = ANY (held);
    DELETE FROM quark.entry WHERE ctid = ANY (ARRAY(SELECT e.ctid FROM unnest(journals) its_journal, LATERAL (
        SELECT ctid FROM quark.entry WHERE journal = its_journal AND position > 0 ORDER BY position OFFSET 0) e));
    RETURN verdicts;
END $$;

---------------------------------------------------------------- The sweep

-- Deletes some of the marks and keys that have ended, and of the messages and items that are gone. Returns true if more may be left.
CREATE OR REPLACE FUNCTION quark.sweep() RETURNS bool LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '1s'
AS $$
DECLARE at int8 := quark.now_ms(); room int8 := 1000; old record; n int8; next_place int8; next_key bytea; top bytea;
BEGIN
    IF NOT pg_try_advisory_xact_lock(1903518066, 1) THEN
        RETURN false;
    END IF;
    PERFORM set_config('synchronous_commit', 'off', true);
    FOR old IN SELECT cluster, type, id FROM quark.actor WHERE ends < at ORDER BY ends LIMIT 250 FOR UPDATE SKIP LOCKED LOOP
        DELETE FROM quark.actor WHERE cluster = old.cluster AND type = old.type AND id = old.id;
        room := room - 1;
    END LOOP;
    FOR old IN SELECT cluster, type, id, key FROM quark.answer WHERE ends < at ORDER BY ends LIMIT 250 FOR UPDATE SKIP LOCKED LOOP
        DELETE FROM quark.answer WHERE cluster = old.cluster AND type = old.type AND id = old.id AND key = old.key;
        room := room - 1;
    END LOOP;
    FOR old IN SELECT * FROM quark.cleared ORDER BY queue LIMIT 1 LOOP
        SELECT place INTO next_place FROM quark.message WHERE queue = old.queue AND place >= old.front ORDER BY place OFFSET 1000 LIMIT 1;
        DELETE FROM quark.message WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM quark.message WHERE queue = old.queue AND place >= old.front ORDER BY place LIMIT 1000));
        IF next_place IS NULL THEN
            DELETE FROM quark.cleared WHERE queue = old.queue;
        ELSE
            UPDATE quark.cleared SET front = next_place WHERE queue = old.queue;
        END IF;
        room := room - 250;
    END LOOP;
    FOR old IN SELECT * FROM quark.discarded ORDER BY items, low LIMIT 250 FOR UPDATE SKIP LOCKED LOOP
        top := coalesce(old.high, decode(repeat('ff', 3000), 'hex'));
        SELECT key INTO next_key FROM quark.item WHERE items = old.items AND key >= old.front AND key < top ORDER BY key OFFSET 1000 LIMIT 1;
        DELETE FROM quark.item WHERE items = old.items AND key >= old.front AND key < coalesce(next_key, top);
        GET DIAGNOSTICS n = ROW_COUNT;
        IF next_key IS NULL THEN
            DELETE FROM quark.discarded WHERE items = old.items AND low = old.low;
        ELSE
            UPDATE quark.discarded SET front = next_key WHERE items = old.items AND low = old.low;
        END IF;
        room := room - 1 - n;
        EXIT WHEN room <= 0;
    END LOOP;
    RETURN room <= 750;
END $$;

---------------------------------------------------------------- Messages and jobs from the transactions of applications

-- Such a transaction may stay open for long, so it must lock no queue. It only adds a row to the *intake* of its cluster: the rows of
-- `quark.message` under a negative number, which no queue has. There, `sender` is the receiver's type and `note` its id. A silo moves
-- them to the receivers' queues.
--
-- `store_starts` stores all starts and messages. The functions that applications call only check their arguments, and pass them on.

CREATE OR REPLACE FUNCTION quark.intake(cl text) RETURNS int8 LANGUAGE sql IMMUTABLE AS $$
    SELECT -1 - ('x' || left(encode(sha256(convert_to(cl, 'UTF8')), 'hex'), 15))::bit(60)::int8
$$;

-- Returns a field of a Protocol Buffers message.
CREATE OR REPLACE FUNCTION quark.bytes_field(number int4, value bytea) RETURNS bytea LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE head bytea := set_byte('\x00', 0, number << 3 | 2); size int4 := octet_length(value);
BEGIN
    WHILE size > 127 LOOP
        head := head || set_byte('\x00', 0, size & 127 | 128); size := size >> 7;
    END LOOP;
    RETURN coalesce(head || set_byte('\x00', 0, size) || value, '');
END $$;

CREATE OR REPLACE FUNCTION quark.check_name(argument text, value text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF value IS NULL OR octet_length(value) NOT BETWEEN 1 AND 1024 OR value ~ '[\u0001-\u001f\u007f-\u009f]' THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            '%s=%s: must have 1 to 1024 bytes, and no control characters', argument, coalesce(to_json(left(value, 80)), 'null'));
    END IF;
END $$;

CREATE OR REPLACE FUNCTION quark.job_id(a_type text, a_id text, message bytea) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT replace(replace(a_type, '%', '%25'), ':', '%3A') || ':' || a_id || ':' || encode(message, 'hex')
$$;

-- Returns a field of a Protocol Buffers message that is a number.
CREATE OR REPLACE FUNCTION quark.number_field(number int4, value int8) RETURNS bytea LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    field bytea := set_byte('\x00', 0, number << 3);
BEGIN
    WHILE value > 127 LOOP field := field || set_byte('\x00', 0, (value & 127 | 128)::int4); value := value >> 7; END LOOP;
    RETURN coalesce(field || set_byte('\x00', 0, value::int4), '');
END $$;

-- Checks the terms of a job, and returns them as a field of its body.
CREATE OR REPLACE FUNCTION quark.terms_field(is_task bool, delay interval, priority int4, if_exists text) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    way int4 := array_position('{queue,skip,replace}', if_exists) - 1;
BEGIN
    IF priority NOT BETWEEN -100 AND 100 THEN
        RAISE invalid_parameter_value USING MESSAGE = format('priority=%s: must be -100 to 100', priority);
    ELSIF delay NOT BETWEEN '0' AND '100 years' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('delay=%L: must be 0 to 100 years', delay);
    ELSIF way IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('if_exists=%L: must be queue, skip or replace', if_exists);
    END IF;
    RETURN quark.bytes_field(14, quark.number_field(1, is_task::int4)
        || quark.number_field(2, CASE WHEN priority < 0 THEN -2 * priority - 1 ELSE 2 * priority END)
        || quark.number_field(3, ceil(date_part('epoch', delay) * 1000)::int8) || quark.number_field(4, way));
END $$;

-- Claims the key of a start, and returns the id of its job. If that is a new one, it also returns the `field` of the body by which the
-- job holds its key. `start_key.rs` of the core has the same rules. Only a transaction or a commit with the same key waits for the row.
-- Its body is a zero, 32 bytes of a digest of the arguments, 16 bytes that only the core reads, and the id of the job, if any.
-- Errors name the `place` of the start, if any, and call the key `argument`.
CREATE OR REPLACE FUNCTION quark.claim_key(cl text, s quark.new_start, place int8, argument text, OUT its_job text, OUT field bytea)
LANGUAGE plpgsql AS $$
DECLARE
    kept CONSTANT int8 := 72 * 3600000; unknown CONSTANT bytea := decode(repeat('00', 32), 'hex'); at int8 := quark.now_ms();
    a_id text := coalesce(s.id, '~' || left(md5(s.key), 16));
    its_name bytea := convert_to(coalesce(s.method, 'run') || E'\n' || s.key, 'UTF8'); its_key bytea := quark.index_key(its_name);
    -- JSON is compared in one spelling.
    digest bytea := sha256(s.is_tracked::text::bytea || coalesce(convert_to(quark.as_json(s.arguments)::text, 'UTF8'),
        quark.without_shape(s.arguments)));
    head bytea := '\x00'::bytea || digest || substr(unknown, 1, 16);
    own bytea; known bytea; migrated record;
BEGIN
    its_job := quark.job_id(s.type, a_id, s.job);
    own := head || convert_to(CASE WHEN s.is_tracked THEN its_job ELSE '' END, 'UTF8');
    -- At another level, the insert would fail for a row that the end of its job has changed since the snapshot.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        SELECT body INTO known FROM quark.answer WHERE cluster = cl AND type = s.type AND id = a_id AND key = its_key AND ends + 0 >= at;
    END IF;
    WHILE known IS NULL LOOP
        INSERT INTO quark.answer VALUES (CASE WHEN s.is_task THEN 221845392000000 ELSE at + kept END, cl, s.type, a_id, its_key, its_name, own)
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
        -- `+ 0` hides the index of `ends`.
        SELECT body INTO known FROM quark.answer WHERE cluster = cl AND type = s.type AND id = a_id AND key = its_key AND ends + 0 >= at;
        EXIT WHEN FOUND;
        DELETE FROM quark.answer WHERE cluster = cl AND type = s.type AND id = a_id AND key = its_key AND ends + 0 < at;
    END LOOP;
    IF known IS NULL THEN
        SELECT id, ended INTO migrated FROM quark.job WHERE job = s.job_of_key AND cluster = cl AND type = s.type
            AND id = coalesce(s.id, quark.made_id(s.job_of_key)) AND (ended + kept < at) IS NOT TRUE;
        IF FOUND THEN
            its_job := quark.job_id(s.type, migrated.id, s.job_of_key);
            UPDATE quark.answer SET ends = least(migrated.ended, at) + kept, body = head || convert_to(its_job, 'UTF8')
            WHERE cluster = cl AND type = s.type AND id = a_id AND key = its_key;
        ELSE
            -- A job keeps its key while it has not ended, and then for the 72 hours in the third field.
            field := quark.bytes_field(13, quark.bytes_field(1, its_name) || quark.bytes_field(2, own) || '\x1880a8cc7b'::bytea);
        END IF;
    ELSIF substr(known, 1, 33) = substr(head, 1, 33)
        OR substr(known, 1, 33) = '\x00'::bytea || unknown AND (octet_length(known) > 49 OR NOT s.is_tracked)
    THEN
        its_job := coalesce(nullif(convert_from(substr(known, 50), 'UTF8'), ''), its_job);
    ELSE
        RAISE invalid_parameter_value USING MESSAGE = format('%s%s=%s: was used for %s %s', 'starts[' || place || ']: ',
            argument, CASE argument WHEN 'key' THEN quote_literal(s.key) ELSE to_json(s.key)::text END, coalesce(s.method, s.type),
            CASE WHEN substr(known, 1, 1) <> '\x00' THEN 'as a call' WHEN s.is_task THEN 'with other arguments'
                ELSE 'with other arguments, or once for enqueue and once for start' END);
    END IF;
END $$;

-- Returns whether `check_name` takes the value, at a small part of its cost.
CREATE OR REPLACE FUNCTION quark.is_name(value text) RETURNS bool LANGUAGE sql IMMUTABLE AS $$
    SELECT octet_length(value) BETWEEN 1 AND 1024 AND value !~ '[\u0001-\u001f\u007f-\u009f]'
$$;

-- Checks the names of a start's receiver. A `caller` must have the right to call one of the documented functions that can make the start.
CREATE OR REPLACE FUNCTION quark.check_receiver(s quark.new_start, caller name) RETURNS void LANGUAGE plpgsql AS $$
DECLARE needed text[]; one text; is_allowed bool := caller IS NULL;
BEGIN
    needed := CASE WHEN s.is_task THEN '{start_task,start_task_with}'::text[]
        WHEN s.terms IS NOT NULL THEN '{start_job}' WHEN s.is_tracked THEN '{start,start_job}' ELSE '{enqueue}' END;
    FOREACH one IN ARRAY needed LOOP
        EXIT WHEN is_allowed;
        is_allowed := has_function_privilege(caller, ('quark.' || one)::regproc::oid, 'EXECUTE');
    END LOOP;
    IF is_allowed IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for function %s', needed[1]);
    END IF;
    IF (s.is_task AND quark.is_name(s.type)) IS NOT TRUE THEN
        PERFORM quark.check_name('type', s.type), quark.check_name('method', s.method), quark.check_name('encoding', s.encoding);
    END IF;
    IF left(s.method, 1) = '_' OR starts_with(s.method, 'quark.') OR starts_with(s.type, 'quark.') THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            'method=%L: is private, or reserved for Quark', s.type || '.' || coalesce(s.method, 'run'));
    END IF;
END $$;

-- Returns the rows of the tasks among some starts, but none for a key without a field from `claim_key`. The planner inlines it.
--
-- A task gets its row at once, so that no bulk holds it up. Only under the lock of its actor can a job join the order of others. So one
-- with an id is delayed, and a worker lets it join. If it `wakes` at 0, that worker first applies its delay, its `if_exists` and its expiry.
CREATE OR REPLACE FUNCTION quark.rows_of_tasks(cl text, starts quark.new_start[], key_fields bytea[], trace bytea, at int8,
    is_in_transaction bool) RETURNS TABLE (job bytea, cluster text, type text, id text, part int4, sender text, sent int8,
    priority int4, is_task bool, queue text, fairness_key text, arguments bytea, body bytea, is_first bool, is_delayed bool,
    stage text, wakes int8, expires int8, is_plain bool) LANGUAGE sql STABLE AS $$
    SELECT t.job, cl, t.type, a.id,
        -- The fourth byte of the hash, and then two bits of the third. The product has these two bytes twice in a row.
        coalesce(t.part, (((('x' || substr(md5(convert_to(t.type || ':' || a.id, 'UTF8')), 5, 4))::bit(16)::int8 * 65537) >> 14) & 1023)::int4),
        CASE WHEN is_in_transaction THEN 'transactions' END, at, t.priority, true, nullif(t.queue, ''), nullif(t.fairness_key, ''), t.arguments,
        -- The number 14 of the field, and its length in three bytes.
        trace || '\x5001'::bytea || coalesce(key_fields[t.ordinality], '') || int4send(
            (114 << 24) | (((a.size & 127) | 128) << 16) | ((((a.size >> 7) & 127) | 128) << 8) | (a.size >> 14)) || t.terms,
        b.is_alone, NOT b.is_alone, CASE WHEN b.is_alone THEN 'ordered' ELSE 'delayed' END,
        CASE WHEN a.due > at AND NOT t.needs_admission THEN a.due ELSE 0 END, greatest(t.expires_at, at + t.expires_after),
        t.id IS NULL AND t.key IS NULL
    FROM unnest(starts) WITH ORDINALITY t,
        LATERAL (SELECT coalesce(t.id, '~' || left(md5(t.key), 16), quark.made_id(t.job)), octet_length(t.terms),
            coalesce(t.delay_until, at + t.delay)) a (id, size, due),
        LATERAL (SELECT t.id IS NULL AND a.due <= at) b (is_alone)
    WHERE t.is_task AND (t.key IS NULL OR key_fields[t.ordinality] IS NOT NULL)
$$;

-- Stores starts and messages, and returns the ids of the jobs for those with keys, one on each line. A job that is there stays as it is.
-- Errors count the starts from `first_place` if there is one, and call a key `key_argument`. A client that is in no transaction of the
-- application gives `direct_at`, the time of the starts. The function builds each body itself, so that no caller can pose as an actor.
-- The rights of a `caller` are checked. The checks are a loop and assignments, because setting up a query costs a start more than its row.
CREATE OR REPLACE FUNCTION quark.store_starts(cl text, starts quark.new_start[], correlation_id text, traceparent text, tracestate text,
    max_payload int8, first_place int8, key_argument text, direct_at int8 DEFAULT NULL, caller name DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    at int8 := coalesce(direct_at, quark.now_ms());
    trace bytea := quark.bytes_field(6, convert_to(nullif(left(traceparent, 256), ''), 'UTF8'));
    places int4[] := '{1}'; nth int4; s quark.new_start; claimed record; has_keys bool := false; has_others bool; tasks text[] COLLATE "C";
    jobs text[]; key_fields bytea[]; ignored text;
BEGIN
    IF (octet_length(cl) BETWEEN 1 AND 64 AND cl !~ '[^A-Za-z0-9._-]') IS NOT TRUE THEN
        RAISE invalid_parameter_value USING MESSAGE = format('cluster=%L: must have 1 to 64 of the characters A-Z a-z 0-9 . _ -', cl);
    ELSIF correlation_id <> '' OR tracestate <> '' THEN
        trace := quark.bytes_field(5, convert_to(nullif(left(correlation_id, 1024), ''), 'UTF8')) || trace
            || quark.bytes_field(7, convert_to(nullif(left(tracestate, 1024), ''), 'UTF8'));
    END IF;
    FOREACH s IN ARRAY starts LOOP
        -- A client that calls this directly may write the tables anyway, and has checked its starts as for any other store.
        CONTINUE WHEN direct_at IS NOT NULL AND tasks IS NOT NULL AND s.is_task AND s.key IS NULL;
        IF (s.is_task AND s.type = ANY (tasks)) IS NOT TRUE THEN
            ignored := quark.check_receiver(s, caller);
            IF s.is_task THEN tasks := tasks || s.type; ELSE has_others := true; END IF;
        END IF;
        has_keys := has_keys OR s.key IS NOT NULL;
        CONTINUE WHEN octet_length(s.job) = 16 AND s.priority BETWEEN -100 AND 100 AND coalesce(s.part, 0) BETWEEN 0 AND 1023
            AND octet_length(s.arguments) <= coalesce(max_payload, 1 << 30)
            AND coalesce(octet_length(s.terms), 0) <= 65536 AND octet_length(s.queue) <= 255 AND octet_length(s.fairness_key) <= 255
            AND (s.id IS NULL AND s.is_task OR quark.is_name(s.id)) AND (s.key IS NULL OR quark.is_name(s.key))
            AND CASE WHEN s.is_task THEN s.is_tracked AND s.method IS NULL AND s.terms IS NOT NULL ELSE s.is_task IS NOT NULL END;
        PERFORM quark.check_name('id', CASE WHEN s.is_task THEN coalesce(s.id, '-') ELSE s.id END),
            quark.check_name(coalesce(key_argument, 'key'), coalesce(s.key, '-'));
        IF octet_length(s.arguments) > max_payload THEN
            RAISE program_limit_exceeded USING MESSAGE = format('the arguments of %s have %s bytes, the limit is %s',
                coalesce(s.method, s.type), octet_length(s.arguments), max_payload);
        END IF;
        RAISE invalid_parameter_value USING MESSAGE = format('starts: a start of %L was not prepared by Quark', s.type);
    END LOOP;

    IF has_keys THEN
        IF EXISTS (SELECT FROM quark.format WHERE part = 'update of ' || cl) THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = 'the update of the schema quark has not ended; a worker completes it';
        END IF;
        jobs := array_fill(NULL::text, ARRAY[cardinality(starts)]); key_fields := array_fill(NULL::bytea, ARRAY[cardinality(starts)]);
        -- All transactions take their keys in one order, so that two with the same keys do not deadlock.
        IF cardinality(starts) > 1 THEN
            places := ARRAY(SELECT t.ordinality FROM unnest(starts) WITH ORDINALITY t WHERE t.key IS NOT NULL
                ORDER BY t.type COLLATE "C", coalesce(t.id, '~' || left(md5(t.key), 16)) COLLATE "C", t.method COLLATE "C", t.key COLLATE "C", 1);
        END IF;
        FOREACH nth IN ARRAY places LOOP
            claimed := quark.claim_key(cl, starts[nth], first_place + nth - 1, key_argument);
            jobs[nth] := claimed.its_job; key_fields[nth] := claimed.field;
        END LOOP;
    END IF;

    ignored := quark.check_numbers();
    IF direct_at IS NOT NULL THEN ignored := quark.commit_durably(); END IF;
    -- An insert that allows for conflicts costs a sixth more, and only a repetition has any. A short list is not worth a subtransaction.
    IF cardinality(starts) >= 1000 THEN
        BEGIN
            INSERT INTO quark.job (number, job, cluster, type, id, part, sender, sent, priority, is_task,
                queue, fairness_key, arguments, body, is_first, is_delayed, stage, wakes, expires, is_plain)
            SELECT nextval('quark.numbers'), * FROM quark.rows_of_tasks(cl, starts, key_fields, trace, at, direct_at IS NULL);
            tasks := NULL;
        EXCEPTION WHEN unique_violation THEN
        END;
    END IF;
    IF tasks IS NOT NULL THEN
        INSERT INTO quark.job (number, job, cluster, type, id, part, sender, sent, priority, is_task,
            queue, fairness_key, arguments, body, is_first, is_delayed, stage, wakes, expires, is_plain)
        SELECT nextval('quark.numbers'), * FROM quark.rows_of_tasks(cl, starts, key_fields, trace, at, direct_at IS NULL)
        ON CONFLICT DO NOTHING;
    END IF;
    IF has_others THEN
        INSERT INTO quark.message
        SELECT quark.intake(cl), nextval('quark.numbers'), at, 0, 0, t.job, convert_to(t.type, 'UTF8'), convert_to(t.id, 'UTF8'),
            quark.bytes_field(1, convert_to(t.method, 'UTF8')) || quark.bytes_field(2, t.arguments) || quark.bytes_field(3, convert_to(t.encoding, 'UTF8'))
            || trace || CASE WHEN t.is_tracked THEN '\x5001'::bytea ELSE '' END || coalesce(key_fields[t.ordinality], '')
            || quark.bytes_field(14, t.terms)
        FROM unnest(starts) WITH ORDINALITY t WHERE NOT t.is_task AND (t.key IS NULL OR key_fields[t.ordinality] IS NOT NULL);
    END IF;
    RETURN array_to_string(jobs, E'\n');
END $$;

-- Takes the starts that a client of Quark has checked. All may call it, and it lets a role do what the documented functions let it do.
CREATE OR REPLACE FUNCTION quark.start_prepared(cl text, starts quark.new_start[], correlation_id text, traceparent text, tracestate text,
    max_payload int8, first_place int8) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN
    RETURN quark.store_starts(cl, starts, correlation_id, traceparent, tracestate, max_payload, first_place, 'idempotency_key', NULL,
        coalesce(nullif(current_setting('role'), 'none'), session_user));
END $$;

-- Has the admission of a task that this transaction has started cancel the job that it comes to. All may call it, because it changes no
-- row that others can see: one whose writer is still in progress is visible only to that writer. Returns whether it had one.
CREATE OR REPLACE FUNCTION quark.withdraw(cl text, a_type text, a_id text, its_id text) RETURNS bool LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE own int8 := txid_current(); found_row record;
BEGIN
    -- A savepoint writes with a later id than its transaction, and `xmin` has only the lower 32 bits of that.
    SELECT ctid, (xmin::text::int8 - own) & 4294967295 AS later INTO found_row FROM quark.job
    WHERE job = decode(its_id, 'hex') AND cluster = cl AND type = a_type AND id = a_id AND is_task AND version IS NULL;
    IF (CASE WHEN found_row.later < 2147483648 THEN txid_status(own + found_row.later) END) = 'in progress' THEN
        -- The field 25 of the terms.
        UPDATE quark.job SET stage = 'delayed', is_delayed = true, is_first = false, wakes = 0, body = body || quark.bytes_field(14, '\xc80101')
        WHERE ctid = found_row.ctid;
        RETURN true;
    END IF;
    RETURN false;
END $$;

-- Stores one start of a documented function, and returns the id of its job. `terms` is from `terms_field`, and `more_terms` are the fields
-- that this does not write. `has_times` says that they have one, such as the expiry that the last two arguments repeat.
CREATE OR REPLACE FUNCTION quark.start_one(cl text, is_task bool, is_tracked bool, a_type text, a_id text, method text, its_encoding text,
    arguments jsonb, encoded bytea, its_key text, traceparent text, terms bytea DEFAULT NULL, delay interval DEFAULT NULL,
    priority int4 DEFAULT NULL, if_exists text DEFAULT 'queue', queue text DEFAULT NULL, fairness_key text DEFAULT NULL,
    more_terms bytea DEFAULT '', has_times bool DEFAULT false, expires_after int8 DEFAULT NULL, expires_at int8 DEFAULT NULL)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE job bytea := uuid_send(gen_random_uuid());
BEGIN
    IF quark.is_name(a_type) IS NOT TRUE THEN
        PERFORM quark.check_name(CASE WHEN is_task THEN 'name' ELSE 'type' END, a_type);
    ELSIF is_task AND a_id IS NULL AND if_exists <> 'queue' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('if_exists=%L: needs an id', if_exists);
    ELSIF encoded IS NULL AND (jsonb_typeof(arguments) IN ('array', 'object')) IS NOT TRUE THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            'arguments: must be an array, as in ''[7, "tea"]'', or an object with names, not %s', coalesce(jsonb_typeof(arguments), 'NULL'));
    END IF;
    -- The field 20 says that the caller has chosen the id of a task.
    terms := substr(terms, 3) || more_terms || CASE WHEN is_task AND a_id IS NOT NULL THEN '\xa00101'::bytea ELSE '' END;
    RETURN coalesce(quark.store_starts(cl, ARRAY[(job, a_type, a_id, is_task, method, its_encoding, is_tracked, its_key, NULL,
            coalesce(priority, 0), coalesce(ceil(date_part('epoch', delay) * 1000), 0), NULL, has_times OR if_exists <> 'queue',
            coalesce(queue, ''), coalesce(fairness_key, ''), coalesce(encoded, convert_to(arguments::text, 'UTF8')), terms, NULL,
            expires_after, expires_at)::quark.new_start], NULL, traceparent, NULL, 4194304, NULL, 'key'),
        quark.job_id(a_type, coalesce(a_id, quark.made_id(job)), job));
END $$;

-- These four are for applications. They have their owner's rights, so that a role may be granted nothing else.
CREATE OR REPLACE FUNCTION quark.enqueue(type text, id text, method text, arguments jsonb DEFAULT '[]', key text DEFAULT NULL,
    cluster text DEFAULT 'quark', encoded bytea DEFAULT NULL, encoding text DEFAULT 'json', traceparent text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN
    PERFORM quark.start_one(cluster, false, false, type, id, method, encoding, arguments, encoded, key, traceparent);
END $$;

CREATE OR REPLACE FUNCTION quark.start(type text, id text, method text, arguments jsonb DEFAULT '[]', key text DEFAULT NULL,
    cluster text DEFAULT 'quark', encoded bytea DEFAULT NULL, encoding text DEFAULT 'json', traceparent text DEFAULT NULL)
RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN
    RETURN quark.start_one(cluster, false, true, type, id, method, encoding, arguments, encoded, key, traceparent);
END $$;

CREATE OR REPLACE FUNCTION quark.start_job(type text, id text, method text, arguments jsonb DEFAULT '[]', delay interval DEFAULT NULL,
    priority int4 DEFAULT NULL, if_exists text DEFAULT 'queue', key text DEFAULT NULL, cluster text DEFAULT 'quark',
    encoded bytea DEFAULT NULL, encoding text DEFAULT 'json', traceparent text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN quark.start_one(cluster, false, true, type, id, method, encoding, arguments, encoded, key, traceparent,
        quark.terms_field(false, delay, priority, if_exists));
END $$;

CREATE OR REPLACE FUNCTION quark.start_task(name text, arguments jsonb DEFAULT '[]', id text DEFAULT NULL, delay interval DEFAULT NULL,
    priority int4 DEFAULT NULL, if_exists text DEFAULT 'queue', key text DEFAULT NULL, cluster text DEFAULT 'quark',
    encoded bytea DEFAULT NULL, traceparent text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN
    RETURN quark.start_one(cluster, true, true, name, id, NULL, NULL, arguments, encoded, key, traceparent,
        quark.terms_field(true, delay, priority, if_exists), delay, priority, if_exists);
END $$;

CREATE OR REPLACE FUNCTION quark.refuse_option(name text, value jsonb, problem text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    RAISE invalid_parameter_value USING MESSAGE = format('%s=%s: %s', name, left(value::text, 80), problem);
END $$;

-- Reads an option that is a number of seconds from the start, or a time. Returns one of them in milliseconds, rounded up.
CREATE OR REPLACE FUNCTION quark.read_moment(name text, value jsonb, OUT after int8, OUT at int8) LANGUAGE plpgsql AS $$ BEGIN
    IF jsonb_typeof(value) = 'number' THEN
        after := ceil(1000 * least(greatest(value::numeric, 0), 3153600000));
    ELSIF (value #>> '{}') ~ '^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d(:?\d\d)?)$' THEN
        at := ceil(1000 * greatest(extract(epoch FROM (value #>> '{}')::timestamptz)::numeric, 0));
    ELSE
        PERFORM quark.refuse_option(name, value, 'must be a number of seconds, or a time with a time zone');
    END IF;
END $$;

-- Returns the fields for the option `context`. Its errors quote no value, which may be personal data.
CREATE OR REPLACE FUNCTION quark.context_fields(context jsonb) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE entry record; name bytea; value bytea; fields bytea := ''; size int8 := 0;
BEGIN
    IF jsonb_typeof(context) <> 'object' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('context: must be an object of strings, not %s', jsonb_typeof(context));
    END IF;
    FOR entry IN SELECT * FROM jsonb_each(context) LOOP
        IF jsonb_typeof(entry.value) <> 'string' THEN
            RAISE invalid_parameter_value USING MESSAGE = format(
                'context: the entry %s must be a string, not %s', to_json(left(entry.key, 80)), jsonb_typeof(entry.value));
        END IF;
        name := convert_to(entry.key, 'UTF8'); value := convert_to(entry.value #>> '{}', 'UTF8');
        size := size + octet_length(name) + octet_length(value);
        IF size <= 4096 THEN fields := fields || quark.bytes_field(12, quark.bytes_field(1, name) || quark.bytes_field(2, value)); END IF;
    END LOOP;
    IF size > 4096 THEN
        RAISE invalid_parameter_value USING MESSAGE = format('context: has %s bytes, the limit is 4096', size);
    END IF;
    RETURN fields;
END $$;

-- Starts a task with any options. It has the rules of `Terms::check` in the core, because its caller's transaction must get the error.
CREATE OR REPLACE FUNCTION quark.start_task_with(name text, arguments jsonb DEFAULT '[]', options jsonb DEFAULT '{}', id text DEFAULT NULL,
    key text DEFAULT NULL, cluster text DEFAULT 'quark', encoded bytea DEFAULT NULL, traceparent text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    option text; given jsonb; terms bytea := ''; priority int4; delay interval; if_exists text := coalesce(options ->> 'if_exists', 'queue');
    delay_ms int8; delay_until int8; expires_ms int8; expires_at int8;
BEGIN
    IF jsonb_typeof(options) <> 'object' THEN
        PERFORM quark.refuse_option('options', options, 'must be an object, as in {"queue": "big"}');
    END IF;
    FOR option, given IN SELECT * FROM jsonb_each(options) LOOP
        IF option NOT IN ('delay', 'priority', 'if_exists', 'queue', 'expires', 'fairness_key', 'context', 'attempt_timeout') THEN
            PERFORM quark.refuse_option('option', to_jsonb(option),
                'is unknown; the options of a start are delay, priority, if_exists, queue, expires, fairness_key, context, attempt_timeout');
        END IF;
        CONTINUE WHEN given = 'null';
        IF option = 'delay' THEN
            SELECT * INTO delay_ms, delay_until FROM quark.read_moment(option, given);
        ELSIF option = 'expires' THEN
            SELECT * INTO expires_ms, expires_at FROM quark.read_moment(option, given);
        ELSIF option = 'context' THEN
            terms := terms || quark.context_fields(given);
        ELSIF option = 'attempt_timeout' THEN
            IF jsonb_typeof(given) <> 'number' OR given <= '0' OR given > '31622400' THEN
                PERFORM quark.refuse_option(option, given, 'must be a number of seconds above 0, and at most 31622400');
            END IF;
            terms := terms || quark.number_field(15, ceil(1000 * given::numeric)::int8);
        ELSIF option = 'priority' THEN
            IF given::text !~ '^-?\d{1,9}$' THEN PERFORM quark.refuse_option(option, given, 'must be a whole number'); END IF;
            priority := given::int4;
        ELSIF jsonb_typeof(given) <> 'string' THEN
            PERFORM quark.refuse_option(option, given, 'must be a string');
        ELSIF option <> 'if_exists' THEN
            IF octet_length(options ->> option) NOT BETWEEN 1 AND 255 OR options ->> option ~ '[\u0001-\u001f\u007f-\u009f]' THEN
                PERFORM quark.refuse_option(option, given, 'must have 1 to 255 bytes, and no control characters');
            ELSIF option = 'queue' AND options ->> option ~ ',|^\s|\s$' THEN
                PERFORM quark.refuse_option(option, given, 'must have no comma, and no space at its ends');
            END IF;
            terms := terms || quark.bytes_field(CASE option WHEN 'queue' THEN 8 ELSE 11 END, convert_to(options ->> option, 'UTF8'));
        END IF;
    END LOOP;
    IF expires_ms = 0 THEN
        PERFORM quark.refuse_option('expires', options -> 'expires', 'must be above 0');
    ELSIF expires_at <= delay_until OR delay_ms > 0 AND expires_at <= quark.now_ms() + delay_ms THEN
        PERFORM quark.refuse_option('expires', options -> 'expires', 'must be later than the end of the delay, or the job could never run');
    END IF;
    terms := terms || quark.number_field(10, expires_at) || quark.number_field(13, delay_until) || quark.number_field(14, expires_ms);
    -- The job expires at the later one of the two.
    expires_at := coalesce(expires_at, delay_until + expires_ms);
    expires_ms := coalesce(delay_ms, 0) + expires_ms;
    delay_ms := coalesce(delay_ms, greatest(delay_until - quark.now_ms(), 0));
    delay := make_interval(secs => least(delay_ms, 3110400000000) / 1000.0);
    RETURN quark.start_one(cluster, true, true, name, id, NULL, NULL, arguments, encoded, key, traceparent,
        quark.terms_field(true, delay, priority, if_exists), delay, priority, if_exists, options ->> 'queue', options ->> 'fairness_key', terms,
        coalesce(expires_ms, expires_at, delay_until) IS NOT NULL, expires_ms, expires_at);
END $$;

-- Same as `commit_with_jobs` for commits that take the keys of starts, with the three further arguments of `commit_batch`. The first `locks`
-- of the `keys` are the rows that `claim_key` also adds, in its order. A key that an open transaction has is not free, because the other
-- commits of the batch must not wait for it.
CREATE OR REPLACE FUNCTION quark.commit_with_keys(cl text, expires int8, may_be_new bool, actors quark.actor_change[],
    conditions quark.condition[], keys quark.key_change[], reminders quark.reminder_change[], items quark.item_change[],
    queues quark.queue_change[], job_conditions quark.job_condition[], job_changes quark.job_change[],
    stepping quark.job_hold[], steps quark.job_entry[], updated quark.job_hold[], states quark.job_state[],
    forgotten quark.job_hold[], to_look_up int4, new_keys int4, before int8, locks int4)
RETURNS text[] LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET lock_timeout = '4s' AS $$
DECLARE c record; verdicts text[]; is_committing bool := false; ignored text;
BEGIN
    -- Nearly always, each new key is free, which adding it shows, and the batch is stored. In any other case, the attempt is rolled back,
    -- and so is its setting. Only statements with a handler may have that, because vacuum locks a table for longer.
    BEGIN
        ignored := set_config('lock_timeout', '5ms', true);
        INSERT INTO quark.answer SELECT t.ends, cl, t.type, t.id, quark.index_key(t.name), t.name, t.body FROM unnest(keys[:locks]) t;
        is_committing := true;
        verdicts := quark.commit_with_jobs(cl, expires, may_be_new, actors, conditions[:to_look_up], keys[new_keys + 1:], reminders,
            items, queues, job_conditions, job_changes, stepping, steps, updated, states, forgotten);
        is_committing := false;
        IF verdicts[1] = 'stored' THEN
            -- Only now, under the locks of their actors.
            INSERT INTO quark.answer
            SELECT t.ends, cl, t.type, t.id, quark.index_key(t.name), t.name, t.body FROM unnest(keys[locks + 1:new_keys]) t;
            -- After the keys, because the key of an earlier attempt may be swept once that time has passed.
            IF (quark.now_ms() > before) IS NOT TRUE THEN RETURN verdicts; END IF;
        END IF;
        RAISE SQLSTATE 'QK001';
    EXCEPTION
        WHEN SQLSTATE 'QK001' THEN
        WHEN unique_violation OR lock_not_available THEN IF is_committing THEN RAISE; END IF;
    END;

    -- A repeated start needs no lock.
    SELECT array_agg('unmet,' || t.ordinality) INTO verdicts FROM unnest(conditions) WITH ORDINALITY t
    WHERE t.kind = 'key is free' AND (t.type, t.id, t.name) IN (SELECT type, id, name FROM unnest(keys[:locks]))
        AND (SELECT ends >= t.at FROM quark.answer WHERE cluster = cl AND type = t.type AND id = t.id AND key = quark.index_key(t.name));
    IF verdicts IS NOT NULL THEN RETURN verdicts; END IF;

    -- The locks are now rows that have ended.
    ignored := set_config('lock_timeout', '5ms', true);
    FOR c IN SELECT * FROM unnest(conditions) WITH ORDINALITY t
        WHERE t.kind = 'key is free' AND (t.type, t.id, t.name) IN (SELECT type, id, name FROM unnest(keys[:locks]))
        ORDER BY t.type COLLATE "C", t.id COLLATE "C", t.name
    LOOP
        BEGIN
            DELETE FROM quark.answer WHERE cluster = cl AND type = c.type AND id = c.id AND key = quark.index_key(c.name) AND ends + 0 < c.at;
            INSERT INTO quark.answer VALUES (0, cl, c.type, c.id, quark.index_key(c.name), c.name, '') ON CONFLICT DO NOTHING;
        EXCEPTION WHEN lock_not_available THEN
            verdicts := verdicts || concat('unmet,', c.ordinality);
        END;
    END LOOP;
    RETURN coalesce(verdicts, quark.commit_with_jobs(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues,
        job_conditions, job_changes, stepping, steps, updated, states, forgotten));
END $$;

-- Hands in a signal for an open job; without `its_id`, for the oldest one of the actor that is not about to end. Returns false if there is
-- none. It locks nothing. The signals of a cluster have an intake of their own, from which a silo stores each with its job.
CREATE OR REPLACE FUNCTION quark.hand_in_signal(cl text, a_type text, a_id text, its_id bytea, its_name text, payload bytea, its_key text)
RETURNS bool LANGUAGE plpgsql AS $$
DECLARE target bytea; alias_of text; row_id uuid := gen_random_uuid();
    request text := coalesce('key-' || md5(convert_to(its_key, 'UTF8')), replace(row_id::text, '-', ''));
BEGIN
    PERFORM quark.check_numbers(), quark.check_name('name', its_name), quark.check_name('key', coalesce(its_key, '-'));
    IF payload IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'value=NULL: must be JSON, which has a null of its own';
    ELSIF octet_length(payload) > 3145728 THEN
        RAISE program_limit_exceeded USING MESSAGE = format(
            'the value of the signal %s has %s bytes, the limit is 3145728', to_json(its_name), octet_length(payload));
    END IF;
    IF its_id IS NULL THEN
        SELECT job INTO target FROM quark.open_jobs(cl, a_type, a_id) WHERE verdict IS NULL
        ORDER BY stage = 'delayed', stage = 'delayed' AND wakes <> 0, number LIMIT 1;
    ELSE
        SELECT replaced_by INTO alias_of FROM quark.job WHERE job = its_id AND cluster = cl AND type = a_type AND id = a_id;
        IF NOT FOUND AND EXISTS (SELECT FROM quark.message WHERE id = its_id) THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = format(
                'the job %s has not reached its actor yet', quark.job_id(a_type, a_id, its_id));
        END IF;
        SELECT job INTO target FROM quark.job
        WHERE job = coalesce(decode(right(alias_of, 32), 'hex'), its_id) AND cluster = cl AND type = a_type AND id = a_id AND stage <> 'ended';
    END IF;
    IF target IS NOT NULL THEN
        INSERT INTO quark.message VALUES (quark.intake(cl || ' signals'), nextval('quark.numbers'), quark.now_ms(), 0, 0, uuid_send(row_id),
            convert_to(a_type, 'UTF8'), convert_to(a_id, 'UTF8'), quark.bytes_field(1, convert_to(its_name, 'UTF8')) || quark.bytes_field(2, payload)
            || quark.bytes_field(3, convert_to(request, 'UTF8')) || quark.bytes_field(4, convert_to(encode(target, 'hex'), 'UTF8'))
            || quark.number_field(5, quark.now_ms()) || quark.number_field(6, (its_id IS NULL)::int4));
        RETURN true;
    END IF;
    -- A job that has ended may have got it before.
    RETURN its_id IS NULL AND EXISTS (SELECT FROM quark.answer WHERE cluster = cl AND type = a_type AND id = a_id AND ends >= quark.now_ms()
        AND key = quark.index_key(convert_to(concat_ws(E'\n', 'quark.signal', its_name, request), 'UTF8')));
END $$;

-- A transaction inserts its changes of the schedules of tasks here, as `task_schedules.rs` encodes them. They go to an intake of their own
-- only when it commits, so that they have the order of the commits there. It locks nothing.
CREATE UNLOGGED TABLE quark.schedule_change (cluster text NOT NULL, task text NOT NULL, id text NOT NULL, change bytea NOT NULL);

-- Returns the first half of the id that such a change has in the intake.
CREATE OR REPLACE FUNCTION quark.half_of_change(task text, id text) RETURNS bytea LANGUAGE sql STABLE AS $$
    SELECT substr(sha256(convert_to(task || ':' || id, 'UTF8')), 1, 8)
$$;

CREATE OR REPLACE FUNCTION quark.hand_in_schedule() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$ BEGIN
    PERFORM quark.check_numbers();
    INSERT INTO quark.message SELECT quark.intake(NEW.cluster || ' schedules'), place, quark.now_ms(), 0, 0,
        quark.half_of_change(NEW.task, NEW.id) || int8send(place), convert_to(NEW.task, 'UTF8'), convert_to(NEW.id, 'UTF8'), NEW.change
    FROM nextval('quark.numbers') place;
    DELETE FROM quark.schedule_change WHERE ctid = NEW.ctid;
    RETURN NULL;
END $$;

CREATE CONSTRAINT TRIGGER hand_in_schedule AFTER INSERT ON quark.schedule_change DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION quark.hand_in_schedule();
ALTER TABLE quark.schedule_change ENABLE ALWAYS TRIGGER hand_in_schedule;
REVOKE EXECUTE ON FUNCTION quark.hand_in_schedule FROM PUBLIC;

-- Returns the oldest one in the intake for a task and an id.
CREATE OR REPLACE FUNCTION quark.oldest_schedule_change(cl text, task text, a_id text) RETURNS SETOF quark.message LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE half bytea := quark.half_of_change(task, a_id);
BEGIN
    RETURN QUERY SELECT * FROM quark.message WHERE id BETWEEN half AND half || '\xffffffffffffffff'::bytea
        AND queue + 0 = quark.intake(cl || ' schedules') AND sender = convert_to(task, 'UTF8') AND note = convert_to(a_id, 'UTF8')
    ORDER BY id LIMIT 1;
END $$;

CREATE OR REPLACE FUNCTION quark.remove_requests(intake text, places int8[]) RETURNS bool LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$ BEGIN
    PERFORM quark.commit_durably();
    DELETE FROM quark.message WHERE ctid = ANY (ARRAY(
        SELECT (SELECT ctid FROM quark.message WHERE queue = quark.intake(intake) AND place = one) FROM unnest(places) one));
    RETURN FOUND;
END $$;

-- Returns true if a task has expired, but nobody has ended it yet; without `its_id`, if that holds for all open jobs of its id. A start with
-- an id that has not been admitted may yet lead to another job.
CREATE OR REPLACE FUNCTION quark.has_expired(cl text, a_type text, a_id text, its_id bytea) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    IF its_id IS NULL THEN
        RETURN (SELECT bool_and((expires <= quark.now_ms() AND began IS NULL AND coalesce(retries, 0) = 0) IS TRUE)
            FROM quark.open_jobs(cl, a_type, a_id) WHERE verdict IS NULL) IS TRUE;
    END IF;
    RETURN (SELECT expires <= quark.now_ms() AND began IS NULL AND coalesce(retries, 0) = 0 AND (stage = 'ordered' OR stage = 'delayed' AND wakes > 0)
        FROM quark.job WHERE job = its_id AND cluster = cl AND type = a_type AND id = a_id) IS TRUE;
END $$;

CREATE OR REPLACE FUNCTION quark.signal(job text, name text, value jsonb DEFAULT 'true', key text DEFAULT NULL, cluster text DEFAULT 'quark',
    encoded bytea DEFAULT NULL) RETURNS bool LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE parts text[]; its_job text := job;
BEGIN
    -- An id may lead to the first start of its key, which may have another actor, and that to the job which its `if_exists` has met.
    FOR aliases IN 0..2 LOOP
        parts := regexp_match(its_job, '^([^:]+):(.+):([0-9a-f]{32})$');
        IF parts IS NULL THEN
            RAISE invalid_parameter_value USING MESSAGE = format('job=%L: is no id of a job, which is TYPE:ID: and 32 hexadecimal digits', left(job, 80));
        END IF;
        parts[1] := replace(replace(parts[1], '%3A', ':'), '%25', '%');
        SELECT nullif(j.replaced_by, '') INTO its_job FROM quark.job j
        WHERE j.job = decode(parts[3], 'hex') AND j.cluster = signal.cluster AND j.type = parts[1] AND j.id = parts[2];
        EXIT WHEN its_job IS NULL;
    END LOOP;
    RETURN NOT quark.has_expired(cluster, parts[1], parts[2], decode(parts[3], 'hex'))
        AND quark.hand_in_signal(cluster, parts[1], parts[2], decode(parts[3], 'hex'), name, coalesce(encoded, convert_to(value::text, 'UTF8')), key);
END $$;

CREATE OR REPLACE FUNCTION quark.signal_task(task text, id text, name text, value jsonb DEFAULT 'true', key text DEFAULT NULL,
    cluster text DEFAULT 'quark', encoded bytea DEFAULT NULL) RETURNS bool
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN
    PERFORM quark.check_name('task', task), quark.check_name('id', id);
    RETURN NOT quark.has_expired(cluster, task, id, NULL)
        AND quark.hand_in_signal(cluster, task, id, NULL, name, coalesce(encoded, convert_to(value::text, 'UTF8')), key);
END $$;

CREATE OR REPLACE FUNCTION quark.has_intake(cl text) RETURNS bool LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN (SELECT first.place FROM unnest('{""," signals"," schedules"}'::text[]) suffix, LATERAL (
        SELECT place FROM quark.message WHERE queue = quark.intake(cl || suffix) ORDER BY place LIMIT 1) first LIMIT 1) IS NOT NULL;
END $$;

-- Moves the oldest rows of the intake for each type, or only those for one actor, to their receivers, and returns these. So a bulk for
-- one type holds up no other. Rows are deleted, and not passed by a cursor,
-- so a transaction that commits late is not missed. One silo does it at a time, which keeps the order.
CREATE OR REPLACE FUNCTION quark.admit(cl text, only_type text, only_id text) RETURNS TABLE (a_type text, a_id text) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET lock_timeout = '4s'
AS $$
DECLARE intake int8 := quark.intake(cl); its_type bytea := ''; taken tid[] := '{}'; room int8; one record; queues quark.queue_change[];
BEGIN
    PERFORM pg_advisory_xact_lock(quark.intake(cl)), quark.commit_durably();
    LOOP
        SELECT sender INTO its_type FROM quark.message WHERE queue = intake AND queue < 0 AND sender > its_type ORDER BY sender LIMIT 1;
        EXIT WHEN its_type IS NULL;
        CONTINUE WHEN its_type <> convert_to(only_type, 'UTF8');
        room := 4194304;
        FOR one IN SELECT ctid, octet_length(body) AS size FROM quark.message WHERE queue = intake AND queue < 0 AND sender = its_type
            AND (only_type IS NULL OR note = convert_to(only_id, 'UTF8')) ORDER BY place LIMIT 256
        LOOP
            taken := taken || one.ctid; room := room - one.size;
            EXIT WHEN room <= 0;
        END LOOP;
    END LOOP;
    WITH deleted AS (
        DELETE FROM quark.message WHERE ctid = ANY (taken) RETURNING *
    ), receivers AS (
        SELECT convert_from(sender, 'UTF8') AS type, convert_from(note, 'UTF8') AS id, decode(md5(sender || ':'::bytea || note), 'hex') AS hash,
            array_agg(('append', id, 'transactions', quark.now_ms(), 0, 0, '', body)::quark.message_change ORDER BY place) AS changes
        FROM deleted GROUP BY sender, note)
    SELECT ARRAY(
        SELECT (0, type, id, get_byte(hash, 3) << 2 | (get_byte(hash, 2) >> 6), 'transactions', true, changes)::quark.queue_change
        FROM receivers ORDER BY type COLLATE "C", id COLLATE "C")
    INTO queues;
    PERFORM quark.commit_batch(cl, 9223372036854775807, false, '{}', '{}', '{}', '{}', '{}', queues, 0, 0, NULL);
    RETURN QUERY SELECT q.type, q.id FROM unnest(queues) q;
END $$;

---------------------------------------------------------------- Turns whose commit joins an application's transaction

-- The host calls `begin_turn`, runs the method, calls `end_turn` and `join_turn`, and commits. Quark's commit runs within that
-- COMMIT, by a deferred trigger. So a process that hangs holds no lock of Quark's, and a refusal rolls the application's rows back.

CREATE OR REPLACE FUNCTION quark.begin_turn() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE invalid_transaction_state USING MESSAGE = format(
            'an atomic method needs the isolation level read committed, and its connection has %s', current_setting('transaction_isolation'));
    END IF;
    PERFORM set_config('quark.turn', 'begun', true);
    INSERT INTO quark.turn DEFAULT VALUES;
END $$;

-- Checks the application's deferred constraints, so that they fail its method, and wait for no lock while Quark's are held.
CREATE OR REPLACE FUNCTION quark.end_turn() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF current_setting('quark.turn', true) IS DISTINCT FROM 'begun' THEN
        RAISE invalid_transaction_termination USING
            MESSAGE = 'an atomic method must not end its transaction, nor have a connection that commits each statement';
    END IF;
    PERFORM set_config('quark.turn', 'ended', true);
    SET CONSTRAINTS ALL IMMEDIATE;
END $$;

-- Takes a row of `quark.turn` as text, which every driver can send.
CREATE OR REPLACE FUNCTION quark.join_turn(given text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE turn quark.turn := given::quark.turn;
BEGIN
    IF current_setting('quark.turn', true) IS DISTINCT FROM 'ended' THEN
        RAISE invalid_transaction_termination USING MESSAGE = 'the transaction of an atomic method has ended before its turn';
    ELSIF NOT EXISTS (SELECT FROM quark.format WHERE part = 'store' AND id = turn.store) THEN
        RAISE invalid_catalog_name USING MESSAGE = format(
            'an atomic method needs the database of the silo''s storage, and its connection has another one: %s', current_database());
    END IF;
    SET CONSTRAINTS quark.commit_turn DEFERRED;
    INSERT INTO quark.turn SELECT turn.*;
END $$;

CREATE OR REPLACE FUNCTION quark.commit_turn() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE is_stored bool := true;
BEGIN
    IF NEW.store IS NULL THEN
        IF current_setting('quark.turn', true) IS DISTINCT FROM 'ended' THEN
            RAISE invalid_transaction_termination USING
                MESSAGE = 'an atomic method must not commit, or set all constraints to immediate: its turn commits for it';
        END IF;
    ELSIF cardinality(NEW.job_conditions) + cardinality(NEW.job_changes) > 0 THEN
        is_stored := 'stored' = ANY (quark.commit_with_jobs(NEW.cluster, NEW.expires, NEW.may_be_new, NEW.actors, NEW.conditions,
            NEW.keys, NEW.reminders, NEW.items, NEW.queues, NEW.job_conditions, NEW.job_changes, '{}', '{}', '{}', '{}', '{}'));
    ELSE
        is_stored := 'stored' = ANY (quark.commit_batch(NEW.cluster, NEW.expires, NEW.may_be_new, NEW.actors, NEW.conditions,
            NEW.keys, NEW.reminders, NEW.items, NEW.queues, cardinality(NEW.conditions), 0, NULL));
    END IF;
    IF NOT is_stored THEN
        RAISE SQLSTATE 'QK002' USING MESSAGE = 'the turn is outdated, and was rolled back';
    END IF;
    DELETE FROM quark.turn WHERE ctid = NEW.ctid;
    RETURN NULL;
END $$;

CREATE CONSTRAINT TRIGGER commit_turn AFTER INSERT ON quark.turn DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION quark.commit_turn();
-- Also in a session that has switched triggers off, which would commit the application's rows alone.
ALTER TABLE quark.turn ENABLE ALWAYS TRIGGER commit_turn;

---------------------------------------------------------------- Queries of applications

CREATE OR REPLACE VIEW quark.states AS
SELECT cluster, type, id, CASE WHEN encoding = 'json' THEN quark.as_json(data) END AS state, schema,
    to_timestamp(written / 1000.0) AS written, silo, encoding,
    CASE WHEN encoding = 'raw' THEN data ELSE quark.without_shape(data) END AS data
FROM quark.actor WHERE data IS NOT NULL;

CREATE OR REPLACE VIEW quark.jobs AS
SELECT cluster, type, id, quark.job_id(type, id, job) AS job, coalesce(method, 'run') COLLATE "C" AS method, status,
    to_timestamp(ended / 1000.0) AS ended, error,
    CASE WHEN coalesce(encoding, 'json') = 'json' THEN quark.as_json(nullif(arguments, '')) END AS arguments,
    CASE WHEN coalesce(encoding, 'json') = 'json' THEN quark.as_json(nullif(result, '')) END AS result,
    to_timestamp(sent / 1000.0) AS sent, to_timestamp(began / 1000.0) AS began, coalesce(attempts, 0) AS attempts, parent, waits_for,
    CASE WHEN status = 'waiting' THEN to_timestamp(wakes / 1000.0) END AS due, holder AS silo, is_task, priority,
    CASE WHEN is_delayed AND wakes > 0 THEN to_timestamp(wakes / 1000.0) END AS delayed_until, replaced_by, queue, fairness_key
FROM quark.job;

-- One row for each step and wait.
-- A `note` is protobuf. It begins with \xb801 if it has a count: the kind of a mark, or the place of an outcome's undo.
CREATE OR REPLACE VIEW quark.steps AS
SELECT j.cluster, j.type, j.id, quark.job_id(j.type, j.id, j.job) AS job, replace(s.name, E'\n', '/') AS step,
    CASE WHEN s.has_undo AND j.ended IS NOT NULL AND j.status <> 'done' THEN 'undo_sent'
        WHEN s.mark = '\xb80102' THEN 'skipped'
        WHEN s.ended IS NOT NULL THEN CASE WHEN s.error IS NULL THEN 'done' ELSE 'failed' END
        WHEN s.mark IN ('\xb80101', '\xb80103') THEN 'cancelled'
        WHEN s.wait_ends <= coalesce(j.ended, (date_part('epoch', now()) * 1000)::int8) THEN 'done'
        WHEN j.ended IS NOT NULL THEN 'cancelled' ELSE 'waiting' END AS status,
    CASE WHEN coalesce(j.encoding, 'json') = 'json' THEN quark.as_json(nullif(s.result, '')) END AS result,
    CASE WHEN s.ended IS NULL THEN s.last_error ELSE s.error END AS error, coalesce(s.attempts, 0) AS attempts, s.child,
    to_timestamp(s.began / 1000.0) AS began, to_timestamp(s.ended / 1000.0) AS ended,
    CASE WHEN s.ended IS NULL THEN to_timestamp(coalesce(s.wait_ends, s.next_attempt) / 1000.0) END AS due,
    CASE WHEN s.ended IS NULL AND j.ended IS NULL AND s.asked > coalesce(s.answered, 0) THEN s.limit_id END AS waits_for
FROM quark.job j, LATERAL (
    SELECT name, min(sent) AS began, max(sent) FILTER (WHERE has_end) AS ended,
        (array_agg(value ORDER BY kind DESC) FILTER (WHERE has_end))[1] AS result, max(error) FILTER (WHERE kind = 'outcome') AS error,
        max(error) FILTER (WHERE kind = 'attempt') AS last_error, max(number) FILTER (WHERE kind = 'attempt') AS attempts,
        max(due) FILTER (WHERE kind = 'attempt') AS next_attempt, max(due) FILTER (WHERE kind = 'wait') AS wait_ends,
        nullif(convert_from((array_agg(value) FILTER (WHERE kind = 'begun'))[1], 'UTF8'), '') AS child,
        bool_or(kind = 'outcome' AND substr(note, 1, 2) = '\xb801') AS has_undo,
        (array_agg(substr(note, 1, 3)) FILTER (WHERE kind = 'mark'))[1] AS mark,
        max(number) FILTER (WHERE kind = 'asked') AS asked, max(number) FILTER (WHERE kind IN ('granted', 'freed')) AS answered,
        convert_from((array_agg(value) FILTER (WHERE kind = 'asked'))[1], 'UTF8') AS limit_id
    -- A job that gathers children stores their outcomes only when the last has ended.
    FROM quark.entry, LATERAL (SELECT kind = 'outcome' OR kind = 'child' AND number % 2 = 0 AND error IS NULL AND j.ended IS NULL) e (has_end)
    WHERE journal = coalesce(j.journal, j.number) AND position > 0 AND name <> '' AND kind NOT IN ('signal', 'requests') GROUP BY name) s;

-- Returns the statement that creates an index for `state->>'field'` of `quark.states`, or for `state->'field'`. It is not run here,
-- because a function cannot create an index without blocking the commits.
CREATE OR REPLACE FUNCTION quark.state_index(name text, type text, field text, as_json bool DEFAULT false)
RETURNS text LANGUAGE sql STRICT AS $$
    SELECT format('CREATE INDEX CONCURRENTLY %I ON quark.actor (cluster, (CASE WHEN encoding = ''json'' THEN quark.as_json(data) END %s %L))'
        ' WHERE type = %L AND data IS NOT NULL', name, CASE WHEN as_json THEN '->' ELSE '->>' END, field, type)
$$;

-- A database may close new functions to PUBLIC. The first checks its caller itself, and the others change only its own transaction.
GRANT EXECUTE ON FUNCTION quark.start_prepared, quark.withdraw, quark.commit_durably TO PUBLIC;

---------------------------------------------------------------- Privileges

-- These have their owner's rights, so a role needs a grant for them.
REVOKE EXECUTE ON FUNCTION quark.enqueue, quark.start, quark.start_job, quark.start_task, quark.start_task_with FROM PUBLIC;
REVOKE EXECUTE ON FUNCTION quark.signal, quark.signal_task FROM PUBLIC;
