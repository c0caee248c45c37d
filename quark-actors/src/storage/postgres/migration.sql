-- Brings the store from any earlier format to format 14, in one transaction. Only this file knows those formats:
--
--   1 to 9     up to Quark 0.2.0, which kept jobs in queues
--   10 to 13   Quark 0.3.0 to 0.6.0
--
-- It changes the layout. The first worker of each cluster then converts its rows, and removes the row 'update of CLUSTER' of `quark.format`.
DECLARE
    -- Up to format 13, each function had a format in its name.
    numbered CONSTANT text := '_\d+$';
    of_membership CONSTANT text := '^(membership_format|clock|begin|raise_counter|publish|poll|\w+_silos?|vote|\w+_pieces)_\d$';
    new_functions text[] := ARRAY(SELECT name FROM unnest('{start_job,start_task,signal,signal_task,start_task_with}'::text[]) name
        WHERE to_regproc('quark.' || name) IS NULL);
    -- The roles that may run Quark's own functions.
    workers text[] := ARRAY(SELECT CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_proc, aclexplode(proacl) WHERE oid = 'quark.key_1'::regproc);
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass);
    kept oid[]; living text; added text; one record; copies text := ''; drops text := ''; of_users text;
BEGIN

IF NOT pg_has_role(owner, 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = format('the store has format %s, and only the owner of its tables can update it to '
        'format 14; as that role, run `quark schema | psql DATABASE`', found_format);
END IF;

-- A worker has probed the silos of its own cluster, whose rows outlive a kill for a while.
IF to_regclass('quark.silo') IS NOT NULL THEN
    SELECT string_agg(cluster || '/' || id, ', ' ORDER BY cluster, id) INTO living FROM quark.silo
    WHERE expires > date_part('epoch', clock_timestamp()) * 1000 AND cluster IS DISTINCT FROM current_setting('quark.probed', true)
        AND strpos(info, (SELECT id FROM quark.format WHERE part = 'store')) > 0;
END IF;
-- Workers with another membership show by their polls, to a role that may see their statements. The server keeps only the first 1,023
-- bytes of each, which in the poll for tasks end before its function.
FOR look IN 1..30 LOOP
    EXIT WHEN living IS NOT NULL OR NOT has_table_privilege('pg_stat_activity', 'SELECT');
    PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();
    SELECT string_agg('the server process ' || pid, ', ') INTO living FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid() AND query_start > now() AND query NOT LIKE '%DO $%'
        AND query ~ 'quark\.(next_reminders|due_queues|due_jobs|expiring_jobs|ready_tasks|has_new_tasks|has_intake)_\d|tuples_returned\(indexes';
END LOOP;
IF living IS NOT NULL THEN
    RAISE object_in_use USING MESSAGE = format('the store has format %s, and workers of that format are alive (%s); stop all processes '
        'that run or start jobs, make a backup, and then update it to format 14', found_format, living);
END IF;

-- The readers of a view lock it before its tables. Whoever waits for these locks then misses the functions that it needs.
PERFORM set_config('lock_timeout', '3s', true);
FOR one IN SELECT oid::regclass AS name FROM pg_class WHERE relnamespace = 'quark'::regnamespace
    AND relname IN ('states', 'jobs', 'steps', 'format', 'turn', 'actor', 'answer', 'job', 'queue', 'message') ORDER BY relkind DESC, oid
LOOP
    EXECUTE format('LOCK TABLE %s IN ACCESS EXCLUSIVE MODE', one.name);
END LOOP;

---------------------------------------------------------------- Tables

CREATE INDEX IF NOT EXISTS queue_time ON quark.queue (cluster, part, due, type, id, key) WHERE name <> 'aside';

IF found_format < 10 THEN
    CREATE TABLE quark.job (
        number int8 NOT NULL, sent int8 NOT NULL, part int4 NOT NULL, priority int4 NOT NULL, is_task bool NOT NULL,
        job bytea NOT NULL, cluster text COLLATE "C" NOT NULL, type text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
        journal int8, method text, encoding text, sender text, parent text, body bytea NOT NULL, arguments bytea NOT NULL
    ) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off, vacuum_index_cleanup = on);
    CREATE TABLE quark.entry (
        journal int8 NOT NULL, position int8 NOT NULL, number int8 NOT NULL, sent int8 NOT NULL, due int8,
        key bytea NOT NULL, kind text NOT NULL, name text NOT NULL, error text, note bytea, value bytea,
        PRIMARY KEY (key, journal)
    );
    CREATE INDEX entry_order ON quark.entry (journal, position) WHERE position > 0;
    CREATE INDEX message_intake ON quark.message (queue, sender, place) WHERE queue < 0;
END IF;

IF found_format < 12 THEN
    ALTER TABLE quark.job ADD COLUMN queue text COLLATE "C", ADD COLUMN fairness_key text COLLATE "C";
    -- Programs of Quark 0.5.0 and 0.6.0 have put both before the body: \xba03, two bytes of a length, and the two with a line feed.
    UPDATE quark.job SET (queue, fairness_key, body) = (
        SELECT nullif(split_part(route, E'\n', 1), ''), nullif(split_part(route, E'\n', 2), ''), substr(body, 5 + size)
        FROM (SELECT (get_byte(body, 2) & 127) + (get_byte(body, 3) << 7)) a (size), convert_from(substr(body, 5, size), 'UTF8') route)
    WHERE substr(body, 1, 2) = '\xba03';
END IF;

IF found_format < 13 THEN
    ALTER TABLE quark.job ADD COLUMN expires int8;
END IF;

-- Until the section "Code" replaces them, the views of jobs read no table. They stay for their grants, and for the views that use them.
FOR one IN SELECT attrelid::regclass AS name, string_agg(format('NULL::%s%s AS %I', atttypid::regtype,
        ' COLLATE ' || nullif(attcollation, 0)::regcollation, attname), ', ' ORDER BY attnum) AS columns
    FROM pg_attribute WHERE attrelid IN (to_regclass('quark.jobs'), to_regclass('quark.steps')) GROUP BY attrelid
LOOP
    EXECUTE format('CREATE OR REPLACE VIEW %s AS SELECT %s', one.name, one.columns);
END LOOP;

-- The columns that a run changes move to the end. The table itself stays, with its grants and its place in publications. A change of
-- types copies the values, because logical replication would send an update to a subscriber that has moved its own.
DROP TRIGGER IF EXISTS route_job ON quark.job;
DROP TRIGGER IF EXISTS set_expiry ON quark.job;
DROP TRIGGER IF EXISTS move_expiry ON quark.job;
DROP INDEX IF EXISTS quark.job_order, quark.job_status, quark.job_problem, quark.job_due, quark.job_ready, quark.job_routed,
    quark.job_expiry, quark.job_queued, quark.job_timed;
-- The old columns take the indexes and grants of users with them.
SELECT string_agg(statement, ';') INTO of_users FROM (
    SELECT regexp_replace(pg_get_indexdef(indexrelid), 'INDEX', 'INDEX IF NOT EXISTS') FROM pg_index
    WHERE indrelid = 'quark.job'::regclass AND NOT indisprimary AND indisvalid
    UNION ALL SELECT format('GRANT %s (%I) ON quark.job TO %s%s', privilege_type, attname,
        CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
    FROM pg_attribute, aclexplode(attacl) WHERE attrelid = 'quark.job'::regclass AND NOT attisdropped) made (statement);
ALTER TABLE quark.job DROP CONSTRAINT IF EXISTS job_pkey, DROP COLUMN IF EXISTS due, SET (fillfactor = 40), ALTER journal DROP NOT NULL,
    ALTER method DROP NOT NULL, ALTER encoding DROP NOT NULL, ALTER sender DROP NOT NULL, ADD is_plain bool NOT NULL DEFAULT false;
FOR one IN SELECT split_part(definition, ' ', 1) AS name, substring(definition FROM ' .*') AS type FROM unnest(ARRAY[
    'was_followed bool', 'is_delayed bool', 'has_undos bool', 'is_problem bool', 'retries int8', 'verdict int8', 'news int8', 'news_read int8',
    'retry_at int8', 'began int8', 'attempts int8', 'version int8', 'wakes int8', 'ended int8', 'was_claimed bool', 'is_first bool',
    'stage "char"', 'status text', 'holder text', 'waits_for text', 'replaced_by text', 'error text', 'watched bytea', 'note bytea',
    'result bytea']) definition
LOOP
    IF found_format >= 10 THEN
        EXECUTE format('ALTER TABLE quark.job RENAME %1$s TO old_%1$s', one.name);
        copies := copies || format(', ALTER %1$s TYPE %2$s USING old_%1$s', one.name, one.type);
        drops := drops || format(', DROP old_%s', one.name);
    END IF;
    EXECUTE format('ALTER TABLE quark.job ADD %s %s', one.name, one.type);
END LOOP;
EXECUTE 'ALTER TABLE quark.job ALTER part TYPE int2' || copies;
EXECUTE 'ALTER TABLE quark.job ALTER status SET DEFAULT ''queued''' || drops;
ALTER TABLE quark.job ADD due int8 GENERATED ALWAYS AS (CASE
        WHEN stage = 'ended' THEN wakes
        WHEN verdict IS NOT NULL AND NOT was_claimed THEN 0
        WHEN stage = 'delayed' THEN wakes
        WHEN NOT is_first THEN NULL
        WHEN verdict > coalesce(news_read, 0) THEN 0
        WHEN news > coalesce(news_read, 0) THEN coalesce(retry_at, 0)
        ELSE wakes END) STORED,
    ALTER was_followed SET DEFAULT false, ALTER has_undos SET DEFAULT false, ALTER is_problem SET DEFAULT false,
    ALTER was_claimed SET DEFAULT false, ALTER was_followed SET NOT NULL, ALTER is_delayed SET NOT NULL, ALTER has_undos SET NOT NULL,
    ALTER is_problem SET NOT NULL, ALTER was_claimed SET NOT NULL, ALTER is_first SET NOT NULL, ALTER stage SET NOT NULL,
    ALTER status SET NOT NULL, ADD PRIMARY KEY (cluster, type, id, job) WITH (fillfactor = 75);
EXECUTE coalesce(of_users, '');

INSERT INTO quark.format SELECT 'update of ' || cluster, found_format, '' FROM (
    SELECT cluster FROM quark.job UNION SELECT cluster FROM quark.queue UNION SELECT cluster FROM quark.answer) clusters
ON CONFLICT DO NOTHING;

---------------------------------------------------------------- Code

-- The indexes and views of applications depend on these two.
IF to_regproc('quark.json_1') IS NOT NULL THEN ALTER FUNCTION quark.json_1 RENAME TO as_json; END IF;
IF to_regproc('quark.job_id_6') IS NOT NULL THEN ALTER FUNCTION quark.job_id_6 RENAME TO job_id; END IF;
DROP TABLE IF EXISTS quark.turn;
kept := ARRAY(SELECT oid FROM pg_proc WHERE pronamespace = 'quark'::regnamespace);

-- The section "Code" of the schema.

FOR one IN SELECT oid::regprocedure AS name FROM pg_proc
    WHERE pronamespace = 'quark'::regnamespace AND proname ~ numbered AND proname !~ of_membership
LOOP
    EXECUTE format('DROP FUNCTION %s', one.name);
END LOOP;
EXECUTE coalesce('DROP TYPE ' || (SELECT string_agg(reltype::regtype::text, ', ') FROM pg_class
    WHERE relnamespace = 'quark'::regnamespace AND relkind = 'c' AND relname ~ numbered), '');

-- These two serve the conversion of the rows. A job has no `names`, and a message that of its queue.
CREATE FUNCTION quark.replace_bodies(cl text, types text[], ids text[], parts int4[], names bytea[], numbers bytea[], bodies bytea[])
RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$ BEGIN
    FOR n IN 1..cardinality(ids) LOOP
        IF names[n] = '' THEN
            UPDATE quark.job SET body = bodies[n] WHERE job = numbers[n] AND cluster = cl AND type = types[n] AND id = ids[n];
        ELSE
            UPDATE quark.message SET body = bodies[n] WHERE id = numbers[n] AND queue + 0 = (SELECT number FROM quark.queue
                WHERE cluster = cl AND part = parts[n] AND type = types[n] AND id = ids[n] AND key = quark.index_key(names[n]));
        END IF;
    END LOOP;
END $$;
CREATE FUNCTION quark.end_update(cl text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM quark.prepare_transaction();
    DELETE FROM quark.format WHERE part = 'update of ' || cl;
END $$;

-- A subscriber is updated first, and then gets the same marks from its publisher. A duplicate would stop the replication.
CREATE FUNCTION quark.replace_mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM quark.format WHERE part = NEW.part;
    RETURN NEW;
END $$;
CREATE TRIGGER replace_mark BEFORE INSERT ON quark.format FOR EACH ROW WHEN (NEW.part LIKE 'update of %') EXECUTE FUNCTION quark.replace_mark();
ALTER TABLE quark.format ENABLE REPLICA TRIGGER replace_mark;

-- Without this function, a transaction of Quark 0.6.0 would take the schema for an earlier one, and go on.
CREATE DOMAIN quark.new_start_13 AS text;
CREATE FUNCTION quark.start_13(text, quark.new_start_13[], text, text, text, int8, int8) RETURNS text LANGUAGE plpgsql AS $$ BEGIN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the store has format 14, and this program needs format 13; update Quark';
END $$;
GRANT EXECUTE ON FUNCTION quark.start_13 TO PUBLIC;

---------------------------------------------------------------- Privileges

-- What an administrator has created belongs to the owner of the tables.
FOR one IN
    SELECT 'FUNCTION' AS kind, oid::regprocedure::text AS name FROM pg_proc WHERE pronamespace = 'quark'::regnamespace AND proowner <> owner
    UNION ALL SELECT CASE relkind WHEN 'c' THEN 'TYPE' ELSE 'TABLE' END, oid::regclass::text FROM pg_class
    WHERE relnamespace = 'quark'::regnamespace AND relkind IN ('r', 'v', 'c') AND relowner <> owner
LOOP
    EXECUTE format('ALTER %s %s OWNER TO %s', one.kind, one.name, owner);
END LOOP;
-- No grant has to be repeated. A role may do with new tables what it may do with messages.
FOR one IN SELECT privilege_type, CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS grantee
    FROM pg_class, aclexplode(relacl) WHERE oid = 'quark.message'::regclass
LOOP
    EXECUTE format('GRANT %s ON quark.turn, quark.schedule_change%s TO %s', one.privilege_type,
        CASE WHEN found_format < 10 THEN ', quark.job, quark.entry' END, one.grantee);
END LOOP;
FOR one IN SELECT oid::regprocedure AS name, worker FROM pg_proc, unnest(workers) worker
    WHERE pronamespace = 'quark'::regnamespace AND oid <> ALL (kept) AND proname <> ALL (new_functions || '{hand_in_schedule}')
LOOP
    EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', one.name, one.worker);
END LOOP;
-- Who may start jobs may use the later functions for that, and may signal.
IF found_format < 10 THEN
    REVOKE EXECUTE ON FUNCTION quark.enqueue, quark.start FROM PUBLIC;
END IF;
FOREACH added IN ARRAY new_functions LOOP
    EXECUTE format('REVOKE EXECUTE ON FUNCTION quark.%s FROM PUBLIC', added);
    FOR one IN SELECT CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS grantee FROM pg_proc, aclexplode(proacl)
        WHERE oid = (CASE WHEN found_format < 10 THEN 'quark.start' ELSE 'quark.start_task' END)::regproc
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION quark.%s TO %s', added, one.grantee);
    END LOOP;
END LOOP;

END;
