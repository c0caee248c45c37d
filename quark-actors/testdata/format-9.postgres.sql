SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA quark;
CREATE TYPE quark.actor_change_4 AS (
	type text,
	id text,
	action text,
	expected_tag bigint,
	tag bigint,
	silo text,
	written bigint,
	encoding text,
	schema bigint,
	data bytea,
	life bigint,
	collections bytea
);
CREATE TYPE quark.condition_4 AS (
	type text,
	id text,
	part integer,
	kind text,
	name bytea,
	at bigint,
	message_id bytea,
	version bigint
);
CREATE TYPE quark.entry_8 AS (
	type text,
	id text,
	part integer,
	job_id bytea,
	job_version bigint,
	jobs bytea,
	journal bytea,
	message_id bytea,
	sender bytea,
	sent bigint,
	version bigint,
	due bigint,
	note bytea,
	body bytea
);
CREATE TYPE quark.item_change_4 AS (
	type text,
	id text,
	action text,
	key bytea,
	value bytea,
	high bytea
);
CREATE TYPE quark.key_change_4 AS (
	type text,
	id text,
	name bytea,
	ends bigint,
	body bytea
);
CREATE TYPE quark.message_change_4 AS (
	action text,
	id bytea,
	sender bytea,
	sent bigint,
	version bigint,
	due bigint,
	note bytea,
	body bytea
);
CREATE TYPE quark.queue_change_4 AS (
	nth integer,
	type text,
	id text,
	part integer,
	name bytea,
	is_for_turns boolean,
	changes quark.message_change_4[]
);
CREATE TYPE quark.reminder_change_4 AS (
	type text,
	id text,
	part integer,
	name bytea,
	due bigint,
	is_aside boolean,
	body bytea
);
CREATE FUNCTION quark.add_blanks_4(cl text, changes quark.actor_change_4[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    INSERT INTO quark.actor (tag, written, cluster, type, id, silo) SELECT 0, -1, cl, c.type, c.id, '' FROM unnest(changes) c
    ON CONFLICT (cluster, type, id) DO UPDATE SET tag = 0 WHERE false;
    RETURN FOUND;
END $$;
CREATE FUNCTION quark.admit_6(cl text) RETURNS TABLE(a_type text, a_id text)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE taken tid[] := '{}'; room int8 := 4194304; one record; queues quark.queue_change_4[];
BEGIN
    PERFORM pg_advisory_xact_lock(quark.intake_6(cl));
    FOR one IN SELECT ctid, octet_length(body) AS size FROM quark.message WHERE queue = quark.intake_6(cl) ORDER BY place LIMIT 256 LOOP
        taken := taken || one.ctid; room := room - one.size;
        EXIT WHEN room <= 0;
    END LOOP;
    WITH deleted AS (
        DELETE FROM quark.message WHERE ctid = ANY (taken) RETURNING *
    ), receivers AS (
        SELECT convert_from(sender, 'UTF8') AS type, convert_from(note, 'UTF8') AS id, decode(md5(sender || ':'::bytea || note), 'hex') AS hash,
            array_agg(('append', id, 'transactions', quark.now_1(), 0, 0, '', body)::quark.message_change_4 ORDER BY place) AS changes
        FROM deleted GROUP BY sender, note)
    SELECT ARRAY(
        SELECT (0, type, id, get_byte(hash, 3) << 2 | (get_byte(hash, 2) >> 6), 'transactions', true, changes)::quark.queue_change_4
        FROM receivers ORDER BY type COLLATE "C", id COLLATE "C")
    INTO queues;
    PERFORM FROM quark.commit_4(cl, 9223372036854775807, false, '{}', '{}', '{}', '{}', '{}', queues);
    RETURN QUERY SELECT q.type, q.id FROM unnest(queues) q;
END $$;
CREATE FUNCTION quark.append_entries_8(cl text, entries quark.entry_8[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
DECLARE stored int4[];
BEGIN
    WITH held AS MATERIALIZED (
        SELECT e.*, target.* FROM unnest(entries) WITH ORDINALITY e, LATERAL (
            SELECT number, front FROM quark.queue
            WHERE cluster = cl AND part = e.part AND type = e.type AND id = e.id AND key = quark.key_1(e.jobs)
            FOR NO KEY UPDATE SKIP LOCKED
        ) queue_of_job, LATERAL (
            SELECT FROM quark.message
            WHERE id = e.job_id AND queue + 0 = queue_of_job.number AND version = e.job_version AND place + 0 = queue_of_job.front
            FOR NO KEY UPDATE SKIP LOCKED
        ) job, LATERAL (
            SELECT ctid AS its_row, number FROM quark.queue
            WHERE cluster = cl AND part = e.part AND type = e.type AND id = e.id AND key = quark.key_1(e.journal)
            FOR NO KEY UPDATE SKIP LOCKED
        ) target
        WHERE NOT EXISTS (SELECT FROM quark.message WHERE id = e.message_id AND queue + 0 = target.number OFFSET 0)
    ), counted AS (
        UPDATE quark.queue s SET length = length + 1 FROM held WHERE s.ctid = its_row RETURNING held.*
    ), appended AS (
        -- Places are given out under the lock, so they become visible in order.
        INSERT INTO quark.message
        SELECT number, nextval('quark.numbers'), sent, version, due, message_id, nullif(sender, journal), note, body FROM counted)
    SELECT ARRAY(SELECT ordinality FROM counted) INTO stored;
    RETURN stored;
END $$;
CREATE FUNCTION quark.append_messages_7(cl text, queues quark.queue_change_4[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
DECLARE behind int4[]; overcounted tid[];
BEGIN
    WITH found AS (
        SELECT q.nth, q.name, q.changes[1] AS m, s.*,
            s.length > 1 AND EXISTS (SELECT FROM quark.message WHERE id = (q.changes[1]).id AND queue + 0 = s.number OFFSET 0) AS is_there
        FROM unnest(queues) q, LATERAL (
            SELECT ctid AS its_row, number, length FROM quark.queue
            WHERE cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.key_1(q.name) OFFSET 0) s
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
CREATE FUNCTION quark.begin_1(cl text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    PERFORM set_config('synchronous_commit', 'off', true), set_config('lock_timeout', '2s', true);
    PERFORM pg_advisory_xact_lock(1903518067, hashtext(cl));
    INSERT INTO quark.cluster VALUES (cl, quark.clock_1(), 0) ON CONFLICT DO NOTHING;
END $$;
CREATE FUNCTION quark.begin_numbers_4(server text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE size CONSTANT int8 := 1e10; its_range int4;
BEGIN
    INSERT INTO quark.format AS f VALUES ('numbers', 0, server) ON CONFLICT (part) DO UPDATE SET id = server WHERE f.id <> server;
    IF FOUND THEN
        -- Only under the lock of the row: one who held it before may have set the sequence, which its rollback has not undone.
        UPDATE quark.format SET format = greatest(format + 1, quark.now_1() / 60000, nextval('quark.numbers') / size + 1)
        WHERE part = 'numbers' RETURNING format INTO its_range;
        PERFORM setval('quark.numbers', its_range * size);
    END IF;
END $$;
CREATE FUNCTION quark.begin_turn_6() RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE invalid_transaction_state USING MESSAGE = format(
            'an atomic method needs the isolation level read committed, and its connection has %s', current_setting('transaction_isolation'));
    END IF;
    PERFORM set_config('quark.turn', 'begun', true);
    INSERT INTO quark.turn DEFAULT VALUES;
END $$;
CREATE FUNCTION quark.check_conditions_4(cl text, conditions quark.condition_4[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$ BEGIN
    RETURN ARRAY(SELECT c.ordinality FROM unnest(conditions) WITH ORDINALITY c WHERE CASE c.kind
        WHEN 'before' THEN quark.now_1() <= c.at
        WHEN 'reminder is due' THEN (
            SELECT due = c.at FROM quark.reminder WHERE cluster = cl AND type = c.type AND id = c.id AND key = quark.key_1(c.name))
        WHEN 'key is free' THEN (
            SELECT ends < c.at FROM quark.answer WHERE cluster = cl AND type = c.type AND id = c.id AND key = quark.key_1(c.name)
        ) IS NOT FALSE
        -- 'message is there' or 'message is first'
        ELSE (
            SELECT (SELECT m.version = c.version AND (c.kind = 'message is there' OR m.place = q.front) FROM quark.message m
                WHERE m.id = c.message_id AND m.queue + 0 = q.number)
            FROM quark.queue q WHERE cluster = cl AND part = c.part AND type = c.type AND id = c.id AND key = quark.key_1(c.name))
        END IS NOT TRUE);
END $$;
CREATE FUNCTION quark.check_name_6(argument text, value text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    IF value IS NULL OR octet_length(value) NOT BETWEEN 1 AND 1024 OR value ~ '[\u0001-\u001f\u007f-\u009f]' THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            '%s=%s: must have 1 to 1024 bytes, and no control characters', argument, coalesce(to_json(left(value, 80)), 'null'));
    END IF;
END $$;
CREATE FUNCTION quark.clock_1() RETURNS bigint
    LANGUAGE sql
    AS $$
    SELECT floor(date_part('epoch', clock_timestamp()) * 1000)::int8
$$;
CREATE FUNCTION quark.close_queues_4(cl text, queues quark.queue_change_4[]) RETURNS quark.queue_change_4[]
    LANGUAGE plpgsql
    AS $$ BEGIN
    WITH found AS (
        SELECT q, stored.* FROM unnest(queues) q LEFT JOIN LATERAL (
            SELECT s.ctid AS queue_row,
                (SELECT ctid FROM quark.message WHERE id = (q.changes[1]).id AND queue + 0 = s.number) AS message_row
            FROM quark.queue s
            WHERE cardinality(q.changes) = 1 AND (q.changes[1]).action = 'remove' AND length = 1
                AND cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.key_1(q.name)
            OFFSET 0) stored ON true
    ), removed AS (
        DELETE FROM quark.message WHERE ctid = ANY (ARRAY(SELECT message_row FROM found))
    ), closed AS (
        DELETE FROM quark.queue WHERE ctid = ANY (ARRAY(SELECT queue_row FROM found WHERE message_row IS NOT NULL)))
    SELECT ARRAY(SELECT q FROM found WHERE message_row IS NULL) INTO queues;
    RETURN queues;
END $$;
CREATE FUNCTION quark.commit_3(cl text, expires bigint, hasty_until bigint, c_op integer[], c_locks boolean[], c_type text[], c_id text[], c_part integer[], c_old bigint[], c_tag bigint[], c_silo text[], c_written bigint[], c_encoding text[], c_schema bigint[], c_data bytea[], c_life bigint[], c_collections bytea[], k_commit integer[], k_op integer[], k_name bytea[], k_id bytea[], k_number bigint[], a_commit integer[], a_name bytea[], a_ends bigint[], a_body bytea[], r_commit integer[], r_op integer[], r_name bytea[], r_time bigint[], r_body bytea[], q_type text[], q_id text[], q_part integer[], q_name bytea[], q_for_turns boolean[], q_changes integer[], q_only integer[], m_commit integer[], m_op integer[], m_id bytea[], m_sender bytea[], m_sent bigint[], m_version bigint[], m_due bigint[], m_note bytea[], m_body bytea[], m_is_first boolean[]) RETURNS TABLE(nth integer, verdict integer, found_tag bigint, found_silo text, has_state boolean)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE is_hasty bool := hasty_until IS NOT NULL;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'the default isolation level has changed since this connection was opened';
    END IF;
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    IF quark.now_1() > expires THEN
        nth := 0; verdict := -3;
        RETURN NEXT; RETURN;
    END IF;
LOOP DECLARE
    -- The row that each commit writes: null if it is refused, and `(0,0)` if it writes none, or has written it.
    c_row tid[];
    c_items int8[]; has_blanks bool; at int8; its_life int8; its_items int8; its_version int8; n int8;
    -- The numbers for new queues, and the places of the queues that are dealt with.
    numbers int8[]; done int4[];
    has_new_front bool; q_row tid; q_number int8; q_length int8; stored_length int8; q_front int8; q_sent int8; q_due int8;
BEGIN
    IF is_hasty THEN
        at := quark.now_1();
        UPDATE quark.actor a SET tag = c_tag[c], written = c_written[c], silo = c_silo[c], schema = coalesce(c_schema[c], schema),
            encoding = coalesce(c_encoding[c], encoding), data = coalesce(c_data[c], data),
            ends = CASE WHEN c_op[c] = 2 AND data IS NULL THEN at + 3600000 END
        FROM generate_series(1, cardinality(c_op)) c
        WHERE a.ctid = (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c_type[c] AND id = c_id[c]) AND tag = c_old[c];
        GET DIAGNOSTICS n = ROW_COUNT;
        IF n < cardinality(c_op) OR quark.now_1() > hasty_until THEN
            RAISE SQLSTATE 'QK001';
        END IF;
        c_row := array_fill('(0,0)'::tid, ARRAY[n::int4]);
    ELSE
        -- The lock of an actor that has no row is a blank one, whose `written` is -1.
        IF array_position(c_old, NULL) IS NOT NULL THEN
            INSERT INTO quark.actor (tag, written, cluster, type, id, silo)
            SELECT 0, -1, cl, c_type[c], c_id[c], '' FROM generate_subscripts(c_op, 1) c WHERE c_locks[c]
            ON CONFLICT (cluster, type, id) DO UPDATE SET tag = 0 WHERE false;
            has_blanks := FOUND;
        END IF;
        -- The lock is written to the log. So a commit that was stored before also waits for the disk and the standbys.
        c_row := ARRAY(SELECT CASE WHEN c_op[c] = 0 THEN '(0,0)' ELSE (
            SELECT CASE WHEN c_op[c] = 1 AND c_life[c] IS NULL THEN '(0,0)'
                WHEN c_op[c] = 1 OR CASE WHEN written = -1 THEN c_old[c] IS NULL ELSE tag = c_old[c] END THEN ctid END
            FROM quark.actor WHERE cluster = cl AND type = c_type[c] AND id = c_id[c] FOR NO KEY UPDATE) END
        FROM generate_series(1, cardinality(c_op)) c);
        IF array_position(c_row, NULL) IS NOT NULL THEN
            FOREACH nth IN ARRAY array_positions(c_row, NULL) LOOP
                SELECT tag, silo, data IS NOT NULL INTO found_tag, found_silo, has_state FROM quark.actor
                WHERE cluster = cl AND type = c_type[nth] AND id = c_id[nth] AND written <> -1;
                verdict := CASE WHEN found_tag = c_tag[nth] THEN -1 ELSE -2 END;
                RETURN NEXT;
            END LOOP;
        END IF;
        at := quark.now_1();
        IF k_op <> '{}' THEN
            FOR nth, verdict IN SELECT c, k FROM unnest(k_commit) WITH ORDINALITY one (c, k) WHERE CASE k_op[k]
                WHEN 0 THEN (SELECT due = k_number[k] FROM quark.reminder
                    WHERE cluster = cl AND type = c_type[c] AND id = c_id[c] AND key = quark.key_1(k_name[k]))
                WHEN 1 THEN (SELECT ends < k_number[k] FROM quark.answer
                    WHERE cluster = cl AND type = c_type[c] AND id = c_id[c] AND key = quark.key_1(k_name[k])) IS NOT FALSE
                WHEN 2 THEN at <= k_number[k]
                ELSE (SELECT (SELECT m.version = k_number[k] AND (k_op[k] = 3 OR m.place = q.front) FROM quark.message m
                        WHERE m.id = k_id[k] AND m.queue + 0 = q.number)
                    FROM quark.queue q
                    WHERE cluster = cl AND part = c_part[c] AND type = c_type[c] AND id = c_id[c] AND key = quark.key_1(k_name[k]))
                END IS NOT TRUE
            LOOP
                CONTINUE WHEN c_row[nth] IS NULL;
                c_row[nth] := NULL;
                RETURN NEXT;
            END LOOP;
        END IF;
        -- The loop is for the commits that may begin or end a life of items.
        FOR nth, its_life, its_items, has_state IN
            WITH changed AS (
                UPDATE quark.actor a SET tag = CASE WHEN op > 1 THEN c_tag[c] ELSE tag END,
                    written = CASE WHEN op > 1 THEN c_written[c] ELSE written END, silo = CASE WHEN op > 1 THEN c_silo[c] ELSE silo END,
                    schema = coalesce(c_schema[c], schema), encoding = coalesce(c_encoding[c], encoding), data = coalesce(c_data[c], data),
                    ends = CASE WHEN op = 4 OR op < 3 AND data IS NULL THEN at + 3600000 END,
                    collections = CASE WHEN life = c_life[c] THEN c_collections[c] ELSE collections END
                FROM unnest(c_op) WITH ORDINALITY one (op, c) WHERE a.ctid = c_row[c]
                RETURNING c, op, life, items, data IS NOT NULL AS is_stated)
            SELECT c, life, items, is_stated FROM changed WHERE op = 4 OR c_life[c] IS NOT NULL
        LOOP
            IF c_op[nth] = 4 OR has_state AND c_life[nth] IS DISTINCT FROM its_life THEN
                INSERT INTO quark.discarded SELECT its_items, '', NULL, '' WHERE its_items IS NOT NULL
                ON CONFLICT (items, low) DO UPDATE SET high = NULL, front = '';
                its_items := CASE WHEN c_op[nth] <> 4 THEN nextval('quark.numbers') END;
                IF c_op[nth] = 4 THEN
                    UPDATE quark.actor SET schema = NULL, encoding = NULL, data = NULL, life = NULL, items = NULL, collections = NULL
                    WHERE cluster = cl AND type = c_type[nth] AND id = c_id[nth];
                    DELETE FROM quark.reminder WHERE cluster = cl AND type = c_type[nth] AND id = c_id[nth];
                ELSE
                    UPDATE quark.actor SET life = c_life[nth], items = its_items, collections = c_collections[nth]
                    WHERE cluster = cl AND type = c_type[nth] AND id = c_id[nth];
                END IF;
            END IF;
            c_items[nth] := its_items;
        END LOOP;
        IF has_blanks THEN
            DELETE FROM quark.actor WHERE ctid = ANY (ARRAY(
                SELECT (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c_type[c] AND id = c_id[c] AND written = -1)
                FROM generate_subscripts(c_op, 1) c WHERE c_locks[c]));
        END IF;
    END IF;
    IF a_commit <> '{}' THEN
        INSERT INTO quark.answer SELECT a_ends[i], cl, c_type[c], c_id[c], quark.key_1(a_name[i]), a_name[i], a_body[i]
        FROM unnest(a_commit) WITH ORDINALITY one (c, i) WHERE c_row[c] IS NOT NULL
        ON CONFLICT (cluster, type, id, key) DO UPDATE SET ends = excluded.ends, body = excluded.body WHERE NOT is_hasty;
        GET DIAGNOSTICS n = ROW_COUNT;
        IF is_hasty AND n < cardinality(a_commit) THEN
            RAISE SQLSTATE 'QK001';
        END IF;
    END IF;
    FOR r IN 1 .. cardinality(r_op) LOOP
        nth := r_commit[r]; its_items := c_items[nth];
        CONTINUE WHEN c_row[nth] IS NULL OR r_op[r] > 2 AND its_items IS NULL;
        IF r_op[r] = 4 THEN
            INSERT INTO quark.item VALUES (its_items, r_name[r], r_body[r]) ON CONFLICT (items, key) DO UPDATE SET value = excluded.value;
        ELSIF r_op[r] <= 1 THEN
            INSERT INTO quark.reminder
            VALUES (r_time[r], c_part[nth], r_op[r] = 1, cl, c_type[nth], c_id[nth], quark.key_1(r_name[r]), r_name[r], r_body[r])
            ON CONFLICT (cluster, type, id, key) DO UPDATE SET due = excluded.due, is_aside = excluded.is_aside, body = excluded.body;
        ELSIF r_op[r] = 2 THEN
            DELETE FROM quark.reminder WHERE cluster = cl AND type = c_type[nth] AND id = c_id[nth] AND key = quark.key_1(r_name[r]);
        ELSIF r_op[r] = 5 THEN
            DELETE FROM quark.item WHERE items = its_items AND key = r_name[r];
        ELSE
            INSERT INTO quark.discarded AS d VALUES (its_items, r_name[r], r_body[r], r_name[r])
            ON CONFLICT (items, low) DO UPDATE SET high = greatest(d.high, excluded.high);
        END IF;
    END LOOP;
    IF q_only = '{}' THEN
        RETURN;
    END IF;
    -- Locks the queues, and creates the missing ones: with their message if it is their only change, or else empty.
    numbers := ARRAY(SELECT nextval('quark.numbers') FROM unnest(q_only));
    WITH created AS (
        INSERT INTO quark.queue
        SELECT numbers[j], ((m_op[i] = 0 AND c_row[m_commit[i]] IS NOT NULL) IS TRUE)::int4, numbers[j], coalesce(m_sent[i], 0),
            coalesce(m_due[i], 0), CASE WHEN q_for_turns[j] THEN numbers[j] END, q_part[j], cl, q_type[j], q_id[j],
            quark.key_1(q_name[j]), q_name[j]
        FROM unnest(q_only) WITH ORDINALITY one (i, j)
        ON CONFLICT (cluster, part, type, id, key) DO UPDATE SET length = 0 WHERE false
        RETURNING number, length, array_position(numbers, number) AS j
    ), appended AS (
        INSERT INTO quark.message
        SELECT number, number, m_sent[i], m_version[i], m_due[i], m_id[i], nullif(m_sender[i], q_name[j]), m_note[i], m_body[i]
        FROM (SELECT number, j, q_only[j] AS i FROM created WHERE length = 1) one)
    SELECT array_agg(j) INTO done FROM created WHERE length = 1;
    -- Deletes the queues whose only change removes their only message.
    IF 2 = ANY (m_op) THEN
        WITH removed AS (
            DELETE FROM quark.message m USING unnest(q_only) WITH ORDINALITY one (i, j), LATERAL (
                SELECT q.ctid AS its_row, (SELECT ctid FROM quark.message
                    WHERE id = m_id[i] AND queue + 0 = q.number AND (m_is_first[i] IS NULL OR version = m_version[i])) AS message_row
                FROM quark.queue q WHERE m_op[i] = 2 AND c_row[m_commit[i]] IS NOT NULL AND length = 1
                    AND cluster = cl AND part = q_part[j] AND type = q_type[j] AND id = q_id[j] AND key = quark.key_1(q_name[j])
                OFFSET 0) q
            WHERE m.ctid = message_row RETURNING j::int4, its_row
        ), emptied AS (DELETE FROM quark.queue q USING removed WHERE q.ctid = its_row)
        SELECT done || array_agg(j) INTO done FROM removed;
    END IF;
    FOR j IN 1 .. cardinality(q_name) LOOP
        CONTINUE WHEN j = ANY (done);
        SELECT ctid, number, length, front, due INTO q_row, q_number, stored_length, q_front, q_due FROM quark.queue
        WHERE cluster = cl AND part = q_part[j] AND type = q_type[j] AND id = q_id[j] AND key = quark.key_1(q_name[j]);
        q_length := stored_length; has_new_front := stored_length = 0;
        FOR i IN coalesce(q_changes[j - 1], 0) + 1 .. q_changes[j] LOOP
            CONTINUE WHEN c_row[m_commit[i]] IS NULL;
            IF m_op[i] = 0 THEN
                -- Places are given out under the lock, so they become visible in order.
                INSERT INTO quark.message VALUES (q_number, nextval('quark.numbers'), m_sent[i], m_version[i], m_due[i], m_id[i],
                    nullif(m_sender[i], q_name[j]), m_note[i], m_body[i])
                ON CONFLICT (id, queue) DO NOTHING;
                q_length := q_length + FOUND::int4;
                nth := m_commit[i]; verdict := -4;
                RETURN NEXT;
            ELSIF m_op[i] = 2 THEN
                DELETE FROM quark.message WHERE id = m_id[i] AND queue + 0 = q_number RETURNING place, version INTO n, its_version;
                IF is_hasty AND m_is_first[i] IS NOT NULL
                    AND NOT (FOUND AND its_version = m_version[i] AND (n = q_front OR NOT m_is_first[i])) THEN
                    RAISE SQLSTATE 'QK001';
                END IF;
                q_length := q_length - FOUND::int4;
                has_new_front := has_new_front OR FOUND AND n = q_front;
            ELSIF m_op[i] = 1 THEN
                UPDATE quark.message SET version = m_version[i], due = m_due[i], note = m_note[i]
                WHERE id = m_id[i] AND queue + 0 = q_number RETURNING place INTO n;
                has_new_front := has_new_front OR FOUND AND n = q_front AND m_due[i] <> q_due;
            ELSIF m_sender[i] IS NULL AND q_length > 1000 THEN
                INSERT INTO quark.cleared VALUES (q_number, q_front);
                q_number := nextval('quark.numbers'); q_length := 0; has_new_front := true;
            ELSE
                DELETE FROM quark.message
                WHERE queue = q_number AND place >= q_front AND (m_sender[i] IS NULL OR coalesce(sender, q_name[j]) = m_sender[i]);
                GET DIAGNOSTICS n = ROW_COUNT;
                q_length := q_length - n;
                has_new_front := has_new_front OR n > 0;
            END IF;
        END LOOP;
        IF q_length = 0 THEN
            DELETE FROM quark.queue WHERE ctid = q_row;
        ELSIF has_new_front THEN
            SELECT place, sent, due INTO q_front, q_sent, q_due FROM quark.message
            WHERE queue = q_number AND place >= q_front ORDER BY place LIMIT 1;
            UPDATE quark.queue SET number = q_number, length = q_length, front = q_front, sent = q_sent, due = q_due,
                rank = CASE WHEN q_for_turns[j] THEN nextval('quark.numbers') END
            WHERE ctid = q_row;
        ELSIF q_length <> stored_length THEN
            UPDATE quark.queue SET length = q_length WHERE ctid = q_row;
        END IF;
    END LOOP;
    RETURN;
EXCEPTION WHEN SQLSTATE 'QK001' THEN
    is_hasty := false;
END; END LOOP;
END $$;
CREATE FUNCTION quark.commit_4(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[]) RETURNS TABLE(verdict text, nth integer, found_tag bigint, found_silo text, has_state boolean)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE has_blanks bool := false; mismatched int4[]; unmet int4[] := '{}'; q quark.queue_change_4;
BEGIN
    PERFORM quark.prepare_transaction_4();
    IF quark.now_1() > expires THEN
        verdict := 'expired';
        RETURN NEXT;
        RETURN;
    END IF;
    IF may_be_new THEN has_blanks := quark.add_blanks_4(cl, actors); END IF;
    mismatched := quark.lock_actors_4(cl, actors);
    IF cardinality(conditions) > 0 THEN unmet := quark.check_conditions_4(cl, conditions); END IF;
    IF cardinality(mismatched) + cardinality(unmet) > 0 THEN
        IF has_blanks THEN PERFORM quark.remove_blanks_4(cl, actors); END IF;
        RETURN QUERY
            SELECT CASE WHEN a.tag = c.tag THEN 'stored before' ELSE 'other tag' END, c.ordinality::int4, a.tag, a.silo, a.data IS NOT NULL
            FROM unnest(actors) WITH ORDINALITY c
                LEFT JOIN LATERAL (SELECT * FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id OFFSET 0) a ON true
            WHERE c.ordinality = ANY (mismatched)
            UNION ALL SELECT 'unmet', unnest(unmet), NULL, NULL, NULL;
        RETURN;
    END IF;
    PERFORM quark.write_actors_4(cl, actors);
    IF has_blanks THEN PERFORM quark.remove_blanks_4(cl, actors); END IF;
    IF cardinality(keys) > 0 THEN PERFORM quark.write_keys_4(cl, keys); END IF;
    IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
    IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
    -- Most queues get their first message or lose their last one, which these two do for all at once.
    IF cardinality(queues) > 0 THEN queues := quark.open_queues_4(cl, queues); END IF;
    IF cardinality(queues) > 0 THEN queues := quark.close_queues_4(cl, queues); END IF;
    FOREACH q IN ARRAY queues LOOP
        PERFORM quark.write_queue_4(cl, q);
        verdict := 'behind'; nth := q.nth;
        RETURN NEXT;
    END LOOP;
    verdict := 'stored'; nth := NULL;
    RETURN NEXT;
END $$;
CREATE FUNCTION quark.commit_5(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[]) RETURNS TABLE(verdict text, nth integer, found_tag bigint, found_silo text, has_state boolean)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE is_usual bool := NOT may_be_new AND quark.now_1() <= expires; q quark.queue_change_4;
BEGIN
    IF is_usual THEN
        PERFORM quark.prepare_transaction_4();
        BEGIN
            is_usual := quark.replace_states_5(cl, actors);
            IF is_usual AND cardinality(conditions) > 0 THEN is_usual := quark.check_conditions_4(cl, conditions) = '{}'; END IF;
            IF NOT is_usual THEN RAISE SQLSTATE 'QK001'; END IF;
        EXCEPTION WHEN SQLSTATE 'QK001' THEN
        END;
    END IF;
    IF NOT is_usual THEN
        RETURN QUERY SELECT * FROM quark.commit_4(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues);
        RETURN;
    END IF;
    IF cardinality(keys) > 0 THEN PERFORM quark.write_keys_4(cl, keys); END IF;
    IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
    IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
    IF cardinality(queues) > 0 THEN queues := quark.open_queues_4(cl, queues); END IF;
    IF cardinality(queues) > 0 THEN queues := quark.close_queues_4(cl, queues); END IF;
    FOREACH q IN ARRAY queues LOOP
        PERFORM quark.write_queue_4(cl, q);
        verdict := 'behind'; nth := q.nth;
        RETURN NEXT;
    END LOOP;
    verdict := 'stored'; nth := NULL;
    RETURN NEXT;
END $$;
CREATE FUNCTION quark.commit_7(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[]) RETURNS TABLE(verdict text, nth integer, found_tag bigint, found_silo text, has_state boolean)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE is_usual bool := quark.now_1() <= expires;
BEGIN
    PERFORM quark.prepare_transaction_4();
    IF is_usual THEN is_usual := quark.write_actors_7(cl, may_be_new, actors, conditions); END IF;
    IF NOT is_usual THEN
        RETURN QUERY SELECT * FROM quark.commit_4(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues);
        RETURN;
    END IF;
    IF cardinality(keys) > 0 THEN PERFORM quark.write_keys_4(cl, keys); END IF;
    IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
    IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
    IF cardinality(queues) > 0 THEN
        verdict := 'behind';
        FOREACH nth IN ARRAY quark.write_queues_7(cl, queues) LOOP
            RETURN NEXT;
        END LOOP;
    END IF;
    verdict := 'stored'; nth := NULL;
    RETURN NEXT;
END $$;
CREATE FUNCTION quark.commit_8(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[], entries quark.entry_8[], to_look_up integer, new_keys integer, before bigint) RETURNS TABLE(verdict text, nth integer, found_tag bigint, found_silo text, has_state boolean)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE is_usual bool := quark.now_1() <= expires; stored int4[] := '{}';
BEGIN
    PERFORM quark.prepare_transaction_4();
    IF is_usual AND cardinality(actors) > 0 THEN
        is_usual := quark.write_actors_8(cl, may_be_new, actors, conditions[:to_look_up], before, keys[:new_keys]);
    END IF;
    IF is_usual THEN
        IF cardinality(keys) > new_keys THEN PERFORM quark.write_keys_4(cl, keys[new_keys + 1:]); END IF;
        IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
        IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
        IF cardinality(queues) > 0 THEN
            verdict := 'behind';
            FOREACH nth IN ARRAY quark.write_queues_7(cl, queues) LOOP
                RETURN NEXT;
            END LOOP;
        END IF;
        -- Last, because no lock may be waited for after theirs.
        IF cardinality(entries) > 0 THEN stored := quark.append_entries_8(cl, entries); END IF;
        verdict := 'stored'; nth := NULL;
        RETURN NEXT;
    ELSE
        RETURN QUERY SELECT * FROM quark.commit_4(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues);
    END IF;
    IF cardinality(stored) < cardinality(entries) THEN
        RETURN QUERY SELECT 'left', n, NULL::int8, NULL, NULL::bool FROM generate_subscripts(entries, 1) n WHERE n <> ALL (stored);
    END IF;
END $$;
CREATE FUNCTION quark.commit_9(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[], entries quark.entry_8[], to_look_up integer, new_keys integer, before bigint, if_behind quark.queue_change_4[]) RETURNS text[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE is_usual bool := quark.now_1() <= expires; verdicts text[] := '{stored}'; behind int4[] := '{}'; stored int4[] := '{}'; n int4;
BEGIN
    PERFORM quark.prepare_transaction_4();
    IF is_usual AND cardinality(actors) > 0 THEN
        is_usual := quark.write_actors_8(cl, may_be_new, actors, conditions[:to_look_up], before, keys[:new_keys]);
    END IF;
    IF is_usual THEN
        IF cardinality(keys) > new_keys THEN PERFORM quark.write_keys_4(cl, keys[new_keys + 1:]); END IF;
        IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
        IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
        IF cardinality(queues) > 0 THEN behind := quark.write_queues_7(cl, queues); END IF;
        -- After those, because no lock may be waited for after theirs.
        IF cardinality(entries) > 0 THEN stored := quark.append_entries_8(cl, entries); END IF;
        FOREACH n IN ARRAY behind LOOP
            verdicts := array_append(verdicts, concat('behind,', n));
        END LOOP;
    ELSE
        SELECT array_agg(concat_ws(',', verdict, nth, found_tag, CASE WHEN found_tag IS NOT NULL THEN has_state END, found_silo)),
            array_agg(nth) FILTER (WHERE verdict = 'behind')
        INTO verdicts, behind FROM quark.commit_4(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues);
    END IF;
    IF cardinality(behind) > 0 AND cardinality(if_behind) > 0 THEN
        PERFORM quark.update_messages_7(cl, ARRAY(SELECT q FROM unnest(if_behind) q WHERE q.nth = ANY (behind)));
    END IF;
    IF cardinality(stored) < cardinality(entries) THEN
        verdicts := verdicts || ARRAY(SELECT concat('left,', nth) FROM generate_subscripts(entries, 1) nth WHERE nth <> ALL (stored));
    END IF;
    RETURN verdicts;
END $$;
CREATE FUNCTION quark.commit_turn_6() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    IF NEW.store IS NULL THEN
        IF current_setting('quark.turn', true) IS DISTINCT FROM 'ended' THEN
            RAISE invalid_transaction_termination USING
                MESSAGE = 'an atomic method must not commit, or set all constraints to immediate: its turn commits for it';
        END IF;
    ELSIF NOT EXISTS (
        SELECT FROM quark.commit_5(NEW.cluster, NEW.expires, NEW.may_be_new, NEW.actors, NEW.conditions, NEW.keys, NEW.reminders, NEW.items,
            NEW.queues) WHERE verdict = 'stored'
    ) THEN
        RAISE SQLSTATE 'QK002' USING MESSAGE = 'the turn is outdated, and was rolled back';
    END IF;
    DELETE FROM quark.turn WHERE ctid = NEW.ctid;
    RETURN NULL;
END $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE quark.queue (
    number bigint NOT NULL,
    length bigint NOT NULL,
    front bigint NOT NULL,
    sent bigint NOT NULL,
    due bigint NOT NULL,
    rank bigint,
    part integer NOT NULL,
    cluster text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    name bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='1000', vacuum_truncate=off, vacuum_index_cleanup='on');
CREATE FUNCTION quark.due_queues_5(cl text, parts integer[], until bigint, a_part integer, a_due bigint, a_type text, a_id text, its_name bytea, most bigint) RETURNS SETOF quark.queue
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT q.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.queue WHERE cluster = cl AND part = p.part AND name <> 'aside' AND due <= until
            AND (due, type, id, key) > (CASE WHEN p.part = a_part THEN a_due ELSE -1 END, a_type, a_id, quark.key_1(its_name))
        ORDER BY due, type, id, key LIMIT most) q
    ORDER BY p.n LIMIT most;
END $$;
CREATE FUNCTION quark.end_silo_1(cl text, silo_id text, ended bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE was_raised bool;
BEGIN
    PERFORM quark.begin_1(cl);
    was_raised := quark.raise_counter_1(cl, silo_id, ended + 1);
    PERFORM FROM quark.silo WHERE cluster = cl AND id = silo_id AND expires > quark.clock_1() AND incarnation <> ended;
    IF FOUND THEN
        RETURN;
    END IF;
    DELETE FROM quark.silo WHERE cluster = cl AND id = silo_id;
    IF FOUND OR was_raised THEN
        PERFORM quark.publish_1(cl, 'leave:' || silo_id, silo_id);
    END IF;
END $$;
CREATE FUNCTION quark.end_turn_6() RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    IF current_setting('quark.turn', true) IS DISTINCT FROM 'begun' THEN
        RAISE invalid_transaction_termination USING
            MESSAGE = 'an atomic method must not end its transaction, nor have a connection that commits each statement';
    END IF;
    PERFORM set_config('quark.turn', 'ended', true);
    SET CONSTRAINTS ALL IMMEDIATE;
END $$;
CREATE FUNCTION quark.enqueue(type text, id text, method text, arguments jsonb DEFAULT '[]'::jsonb, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, encoding text DEFAULT 'json'::text, traceparent text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN
    PERFORM quark.hand_in_6(false, cluster, type, id, method, arguments, key, encoded, encoding, traceparent);
END $$;
CREATE FUNCTION quark.field_6(number integer, value bytea) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE head bytea := set_byte('\x00', 0, number << 3 | 2); size int4 := octet_length(value);
BEGIN
    WHILE size > 127 LOOP
        head := head || set_byte('\x00', 0, size & 127 | 128); size := size >> 7;
    END LOOP;
    RETURN coalesce(head || set_byte('\x00', 0, size) || value, '');
END $$;
CREATE FUNCTION quark.hand_in_6(is_tracked boolean, cl text, a_type text, a_id text, method text, arguments jsonb, its_key text, encoded bytea, its_encoding text, traceparent text) RETURNS bytea
    LANGUAGE plpgsql
    AS $_$
DECLARE
    payload bytea := coalesce(encoded, convert_to(arguments::text, 'UTF8'));
    its_id bytea := uuid_send(gen_random_uuid());
    its_name bytea := convert_to('quark.sql ' || method || E'\n' || its_key, 'UTF8');
    digest bytea; known bytea;
BEGIN
    PERFORM quark.check_name_6('type', a_type), quark.check_name_6('id', a_id), quark.check_name_6('method', method),
        quark.check_name_6('encoding', its_encoding), quark.check_name_6('key', coalesce(its_key, '-'));
    IF (cl ~ '^[A-Za-z0-9._-]{1,64}$') IS NOT TRUE THEN
        RAISE invalid_parameter_value USING MESSAGE = format('cluster=%L: must have 1 to 64 of the characters A-Z a-z 0-9 . _ -', cl);
    ELSIF left(method, 1) = '_' OR starts_with(method, 'quark.') OR starts_with(a_type, 'quark.') THEN
        RAISE invalid_parameter_value USING MESSAGE = format('method=%L: is private, or reserved for Quark', a_type || '.' || method);
    ELSIF encoded IS NULL AND (jsonb_typeof(arguments) IN ('array', 'object')) IS NOT TRUE THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            'arguments: must be an array, as in ''[7, "tea"]'', or an object with names, not %s', coalesce(jsonb_typeof(arguments), 'NULL'));
    ELSIF octet_length(payload) > 4194304 THEN
        RAISE program_limit_exceeded USING MESSAGE = format(
            'the arguments of %s have %s bytes, the limit is 4194304', method, octet_length(payload));
    END IF;
    IF its_key IS NOT NULL THEN
        -- JSON is compared in one spelling. Only a transaction with the same key waits here.
        digest := sha256(is_tracked::text::bytea || coalesce(convert_to(quark.json_1(payload)::text, 'UTF8'), payload));
        DELETE FROM quark.answer WHERE cluster = cl AND type = a_type AND id = a_id AND key = quark.key_1(its_name) AND ends < quark.now_1();
        INSERT INTO quark.answer VALUES (quark.now_1() + 72 * 3600000, cl, a_type, a_id, quark.key_1(its_name), its_name, its_id || digest)
        ON CONFLICT DO NOTHING;
        IF NOT FOUND THEN
            SELECT body INTO STRICT known FROM quark.answer WHERE cluster = cl AND type = a_type AND id = a_id AND key = quark.key_1(its_name);
            IF substr(known, 17) <> digest THEN
                RAISE invalid_parameter_value USING MESSAGE = format(
                    'key=%L: was used for %s with other arguments, or with the other one of enqueue and start', its_key, method);
            END IF;
            RETURN substr(known, 1, 16);
        END IF;
    END IF;
    INSERT INTO quark.message VALUES (quark.intake_6(cl), nextval('quark.numbers'), quark.now_1(), 0, 0, its_id,
        convert_to(a_type, 'UTF8'), convert_to(a_id, 'UTF8'),
        quark.field_6(1, convert_to(method, 'UTF8')) || quark.field_6(2, payload) || quark.field_6(3, convert_to(its_encoding, 'UTF8'))
            || quark.field_6(6, convert_to(left(traceparent, 256), 'UTF8')) || CASE WHEN is_tracked THEN '\x5001'::bytea ELSE '' END);
    RETURN its_id;
END $_$;
CREATE FUNCTION quark.has_intake_6(cl text) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN (SELECT place FROM quark.message WHERE queue = quark.intake_6(cl) ORDER BY place LIMIT 1) IS NOT NULL;
END $$;
CREATE FUNCTION quark.index_silos_1(cl text, ids text[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE known int8;
BEGIN
    PERFORM quark.begin_1(cl);
    SELECT count(seen) INTO known FROM quark.silo WHERE cluster = cl AND id = ANY (ids);
    INSERT INTO quark.silo (cluster, id, seen) SELECT cl, unnest(ids), quark.clock_1()
    ON CONFLICT (cluster, id) DO UPDATE SET seen = excluded.seen;
    RETURN known < cardinality(ids);
END $$;
CREATE FUNCTION quark.intake_6(cl text) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT -1 - ('x' || left(encode(sha256(convert_to(cl, 'UTF8')), 'hex'), 15))::bit(60)::int8
$$;
CREATE FUNCTION quark.job_id_6(a_type text, a_id text, message bytea) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT replace(replace(a_type, '%', '%25'), ':', '%3A') || ':' || a_id || ':' || encode(message, 'hex')
$$;
CREATE FUNCTION quark.join_turn_6(given text) RETURNS void
    LANGUAGE plpgsql
    AS $$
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
CREATE FUNCTION quark.json_1(data bytea) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE STRICT COST 1000
    AS $$ BEGIN
    RETURN convert_from(data, 'UTF8')::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    RETURN NULL;
END $$;
CREATE FUNCTION quark.key_1(name bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN octet_length(name) < 32 THEN name ELSE sha256(name) END
$$;
CREATE FUNCTION quark.list_queues_1(cl text, parts integer[], a_part integer, a_type text, a_id text, its_name bytea, most bigint) RETURNS SETOF quark.queue
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT q.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.queue WHERE cluster = cl AND part = p.part
            AND (type, id, key) > (CASE WHEN p.part = a_part THEN a_type ELSE '' END, a_id, quark.key_1(its_name))
        ORDER BY type, id, key LIMIT most) q
    ORDER BY p.n LIMIT most;
END $$;
CREATE FUNCTION quark.lock_actors_4(cl text, changes quark.actor_change_4[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$ BEGIN
    RETURN ARRAY(SELECT c.ordinality FROM unnest(changes) WITH ORDINALITY c WHERE (
        SELECT c.action = 'lock' OR CASE WHEN written = -1 THEN c.expected_tag IS NULL ELSE tag = c.expected_tag END
        FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id FOR NO KEY UPDATE) IS NOT TRUE);
END $$;
CREATE FUNCTION quark.lock_queues_7(cl text, queues quark.queue_change_4[]) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    INSERT INTO quark.queue AS s
    SELECT number, (cardinality(changes) = 1 AND (changes[1]).action = 'append')::int4, number, coalesce((changes[1]).sent, 0),
        coalesce((changes[1]).due, 0), CASE WHEN is_for_turns THEN number END, part, cl, type, id, quark.key_1(name), name
    FROM (SELECT *, nextval('quark.numbers') AS number FROM unnest(queues)) q
    ON CONFLICT (cluster, part, type, id, key) DO UPDATE SET length = s.length + 1 WHERE excluded.length = 1;
END $$;
CREATE FUNCTION quark.next_reminders_1(cl text, parts integer[], most bigint) RETURNS TABLE(a_type text, a_id text, its_name bytea, its_due bigint)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT r.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT type, id, name, due FROM quark.reminder WHERE cluster = cl AND part = p.part AND NOT is_aside ORDER BY due LIMIT most) r
    ORDER BY p.n;
END $$;
CREATE FUNCTION quark.now_1() RETURNS bigint
    LANGUAGE sql
    AS $$
    SELECT floor(date_part('epoch', clock_timestamp()) * 1000)::int8
$$;
CREATE FUNCTION quark.open_queues_4(cl text, queues quark.queue_change_4[]) RETURNS quark.queue_change_4[]
    LANGUAGE plpgsql
    AS $$ BEGIN
    WITH wanted AS (
        SELECT q, nextval('quark.numbers') AS number, q.changes[1] AS m,
            cardinality(q.changes) = 1 AND (q.changes[1]).action = 'append' AS only_appends
        FROM unnest(queues) q
    ), created AS (
        INSERT INTO quark.queue
        SELECT number, only_appends::int4, number, coalesce((m).sent, 0), coalesce((m).due, 0), CASE WHEN (q).is_for_turns THEN number END,
            (q).part, cl, (q).type, (q).id, quark.key_1((q).name), (q).name
        FROM wanted
        ON CONFLICT (cluster, part, type, id, key) DO UPDATE SET length = 0 WHERE false
        RETURNING number, length
    ), opened AS (
        SELECT *, number IN (SELECT number FROM created WHERE length = 1) AS is_done FROM wanted
    ), appended AS (
        INSERT INTO quark.message
        SELECT number, number, (m).sent, (m).version, (m).due, (m).id, nullif((m).sender, (q).name), (m).note, (m).body
        FROM opened WHERE is_done)
    SELECT ARRAY(SELECT q FROM opened WHERE NOT is_done) INTO queues;
    RETURN queues;
END $$;
CREATE FUNCTION quark.poll_1(cl text, since bigint, OUT last bigint, OUT messages text[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$ BEGIN
    SELECT events INTO last FROM quark.cluster WHERE cluster = cl;
    IF last > since THEN
        messages := ARRAY(SELECT message FROM quark.event WHERE cluster = cl AND number > since AND message IS NOT NULL ORDER BY number);
    END IF;
END $$;
CREATE FUNCTION quark.prepare_transaction_4() RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    server text := extract(epoch FROM pg_postmaster_start_time())::text || ' ' || pg_relation_filenode('quark.numbers')::text;
    ignored text;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'the default isolation level has changed since this connection was opened';
    END IF;
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        ignored := set_config('synchronous_commit', 'on', true);
    END IF;
    -- If somebody cancels the wait for a standby, the server reports success, and says so only in a warning.
    ignored := set_config('client_min_messages', 'warning', true);
    PERFORM FROM quark.format WHERE part = 'numbers' AND id = server;
    IF NOT FOUND THEN
        PERFORM quark.begin_numbers_4(server);
    END IF;
END $$;
CREATE FUNCTION quark.publish_1(cl text, said text, changed text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    step int8 := CASE WHEN changed IS NULL THEN 0 ELSE 2 + floor(random() * 4e9)::int8 END;
    c quark.cluster;
BEGIN
    PERFORM quark.begin_1(cl);
    UPDATE quark.cluster SET version = version + step, events = events + 1 WHERE cluster = cl RETURNING * INTO c;
    INSERT INTO quark.event VALUES (cl, c.events, said, changed, c.version - step, c.version);
    DELETE FROM quark.event WHERE cluster = cl AND number = c.events - 1024;
END $$;
CREATE FUNCTION quark.raise_counter_1(cl text, silo_id text, least_counter bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    INSERT INTO quark.incarnation AS i VALUES (cl, silo_id, least_counter)
    ON CONFLICT (cluster, id) DO UPDATE SET counter = least_counter WHERE i.counter < least_counter;
    RETURN FOUND;
END $$;
CREATE TABLE quark.actor (
    tag bigint NOT NULL,
    written bigint NOT NULL,
    schema bigint,
    ends bigint,
    life bigint,
    items bigint,
    cluster text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    silo text NOT NULL,
    encoding text,
    collections bytea,
    data bytea
)
WITH (fillfactor='70');
CREATE FUNCTION quark.read_actor_1(cl text, a_type text, a_id text) RETURNS SETOF quark.actor
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT * FROM quark.actor WHERE cluster = cl AND type = a_type AND id = a_id;
END $$;
CREATE FUNCTION quark.read_due_2(cl text, a_type text[], a_id text[], a_time bigint[], a_queues bigint[], a_each bigint[], a_room bigint[]) RETURNS TABLE(q_name bytea, m_id bytea, m_sender bytea, m_sent bigint, m_version bigint, m_due bigint, m_note bytea, m_body bytea, q_length bigint, q_due bigint, nth integer)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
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
CREATE FUNCTION quark.read_field_6(message bytea, number integer) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE at int4 := 0; pair numeric[]; factor numeric;
BEGIN
    WHILE at < octet_length(message) LOOP
        pair := '{0, 0}';
        FOR n IN 1..2 LOOP
            factor := 1;
            LOOP
                pair[n] := pair[n] + factor * (get_byte(message, at) & 127); factor := factor * 128; at := at + 1;
                EXIT WHEN get_byte(message, at - 1) < 128;
            END LOOP;
        END LOOP;
        IF pair[1] = number * 8 + 2 THEN
            RETURN substr(message, at + 1, pair[2]::int4);
        ELSIF pair[1] % 8 = 2 THEN
            at := at + pair[2];
        END IF;
    END LOOP;
    RETURN NULL;
END $$;
CREATE FUNCTION quark.read_items_1(cl text, a_type text, a_id text, low bytea, high bytea, is_reversed boolean, most bigint, room bigint) RETURNS TABLE(its_life bigint, its_key bytea, its_value bytea)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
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
CREATE FUNCTION quark.read_key_names_3(cl text, a_type text[], a_id text[], a_most bigint[]) RETURNS TABLE(its_name bytea, nth integer)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT name, a FROM generate_series(1, cardinality(a_id)) a, LATERAL (
        SELECT name FROM quark.answer WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] LIMIT a_most[a]) found;
END $$;
CREATE FUNCTION quark.read_keys_2(cl text, a_type text[], a_id text[], a_name bytea[]) RETURNS TABLE(its_end bigint, its_body bytea, nth integer)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT ends, body, a FROM generate_series(1, cardinality(a_id)) a, LATERAL (
        SELECT ends, body FROM quark.answer WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] AND key = quark.key_1(a_name[a])
        OFFSET 0) found;
END $$;
CREATE FUNCTION quark.read_queue_1(cl text, a_type text, a_id text, a_part integer, its_name bytea, after bigint, most bigint, room bigint) RETURNS TABLE(m_place bigint, m_id bytea, m_sender bytea, m_sent bigint, m_version bigint, m_due bigint, m_note bytea, m_body bytea)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE q_number int8; q_front int8;
BEGIN
    SELECT number, greatest(front, after + 1) INTO q_number, q_front FROM quark.queue
    WHERE cluster = cl AND part = a_part AND type = a_type AND id = a_id AND key = quark.key_1(its_name);
    FOR m_place, m_id, m_sender, m_sent, m_version, m_due, m_note, m_body IN
        SELECT place, id, sender, sent, version, due, note, body FROM quark.message
        WHERE queue = q_number AND place >= q_front ORDER BY place LIMIT most
    LOOP
        RETURN NEXT;
        room := room - octet_length(m_body);
        EXIT WHEN room <= 0;
    END LOOP;
END $$;
CREATE FUNCTION quark.remove_blanks_4(cl text, changes quark.actor_change_4[]) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    DELETE FROM quark.actor WHERE ctid = ANY (ARRAY(
        SELECT (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id AND written = -1)
        FROM unnest(changes) c));
END $$;
CREATE FUNCTION quark.replace_states_5(cl text, changes quark.actor_change_4[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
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
CREATE FUNCTION quark.start(type text, id text, method text, arguments jsonb DEFAULT '[]'::jsonb, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, encoding text DEFAULT 'json'::text, traceparent text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN
    RETURN quark.job_id_6(type, id, quark.hand_in_6(true, cluster, type, id, method, arguments, key, encoded, encoding, traceparent));
END $$;
CREATE FUNCTION quark.state_index(name text, type text, field text, as_json boolean DEFAULT false) RETURNS text
    LANGUAGE sql STRICT
    AS $$
    SELECT format('CREATE INDEX CONCURRENTLY %I ON quark.actor (cluster, (CASE WHEN encoding = ''json'' THEN quark.json_1(data) END %s %L))'
        ' WHERE type = %L AND data IS NOT NULL', name, CASE WHEN as_json THEN '->' ELSE '->>' END, field, type)
$$;
CREATE FUNCTION quark.store_format_4() RETURNS void
    LANGUAGE sql
    AS $$$$;
CREATE FUNCTION quark.store_format_5() RETURNS void
    LANGUAGE sql
    AS $$$$;
CREATE FUNCTION quark.store_format_6() RETURNS void
    LANGUAGE sql
    AS $$$$;
CREATE FUNCTION quark.store_format_7() RETURNS void
    LANGUAGE sql
    AS $$$$;
CREATE FUNCTION quark.store_format_8() RETURNS void
    LANGUAGE sql
    AS $$$$;
CREATE FUNCTION quark.store_format_9() RETURNS void
    LANGUAGE sql
    AS $$$$;
CREATE FUNCTION quark.sweep_1() RETURNS boolean
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '1s'
    AS $$
DECLARE at int8 := quark.now_1(); room int8 := 1000; old record; n int8; next_place int8; next_key bytea; top bytea;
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
        DELETE FROM quark.message WHERE queue = old.queue AND place >= old.front AND place < coalesce(next_place, 9223372036854775807);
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
CREATE FUNCTION quark.sweep_4() RETURNS boolean
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '1s'
    AS $$
DECLARE at int8 := quark.now_1(); room int8 := 1000; old record; n int8; next_place int8; next_key bytea; top bytea;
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
CREATE FUNCTION quark.text_6(utf8 bytea) RETURNS text
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
    SELECT convert_from(decode(replace(regexp_replace(encode(utf8, 'hex'), '(..)', E'\\1 ', 'g'), '00 ', 'efbfbd'), 'hex'), 'UTF8')
$$;
CREATE FUNCTION quark.unindex_silos_1(cl text, ids text[]) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    PERFORM quark.begin_1(cl);
    DELETE FROM quark.silo WHERE cluster = cl AND id = ANY (ids) AND expires <= quark.clock_1();
    UPDATE quark.silo SET seen = NULL WHERE cluster = cl AND id = ANY (ids);
    PERFORM quark.publish_1(cl, NULL, changed) FROM unnest(ids) changed;
END $$;
CREATE FUNCTION quark.update_messages_7(cl text, queues quark.queue_change_4[]) RETURNS quark.queue_change_4[]
    LANGUAGE plpgsql
    AS $$ BEGIN
    WITH found AS (
        SELECT q, q.changes[1] AS m, s.* FROM unnest(queues) q, LATERAL (
            SELECT ctid AS its_row, number, length, front, due FROM quark.queue
            WHERE cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.key_1(q.name) OFFSET 0) s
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
CREATE FUNCTION quark.vote_1(cl text, silo_id text, suspect bigint, voter_id text, ttl bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$ BEGIN
    PERFORM quark.begin_1(cl);
    INSERT INTO quark.vote VALUES (cl, silo_id, suspect, voter_id, quark.clock_1() + ttl)
    ON CONFLICT (cluster, id, incarnation, voter) DO UPDATE SET expires = excluded.expires;
    DELETE FROM quark.vote WHERE cluster = cl AND expires <= quark.clock_1();
    RETURN (SELECT count(*) FROM quark.vote WHERE cluster = cl AND id = silo_id AND incarnation = suspect);
END $$;
CREATE FUNCTION quark.write_actors_4(cl text, changes quark.actor_change_4[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE end_of_marks int8 := quark.now_1() + 3600000; one record;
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
CREATE FUNCTION quark.write_actors_7(cl text, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE a quark.actor_change_4; changed quark.actor_change_4[]; has_blanks bool; is_expected bool := true;
BEGIN
    IF NOT may_be_new THEN
        BEGIN
            is_expected := quark.replace_states_5(cl, actors);
            IF is_expected AND cardinality(conditions) > 0 THEN is_expected := quark.check_conditions_4(cl, conditions) = '{}'; END IF;
            IF NOT is_expected THEN RAISE SQLSTATE 'QK001'; END IF;
        EXCEPTION WHEN SQLSTATE 'QK001' THEN
        END;
        RETURN is_expected;
    END IF;
    FOREACH a IN ARRAY actors LOOP
        IF a.action <> 'lock' OR a.life IS NOT NULL THEN changed := changed || a; END IF;
    END LOOP;
    has_blanks := quark.add_blanks_4(cl, actors);
    IF cardinality(changed) > 0 THEN is_expected := quark.lock_actors_4(cl, changed) = '{}'; END IF;
    IF is_expected AND cardinality(conditions) > 0 THEN is_expected := quark.check_conditions_4(cl, conditions) = '{}'; END IF;
    IF is_expected AND cardinality(changed) > 0 THEN PERFORM quark.write_actors_4(cl, changed); END IF;
    IF has_blanks THEN PERFORM quark.remove_blanks_4(cl, actors); END IF;
    RETURN is_expected;
END $$;
CREATE FUNCTION quark.write_actors_8(cl text, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], before bigint, keys quark.key_change_4[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE is_expected bool;
BEGIN
    IF may_be_new THEN
        is_expected := quark.write_actors_7(cl, true, actors, conditions);
    ELSE
        is_expected := quark.replace_states_5(cl, actors);
        IF is_expected AND cardinality(conditions) > 0 THEN is_expected := quark.check_conditions_4(cl, conditions) = '{}'; END IF;
    END IF;
    IF is_expected AND cardinality(keys) > 0 THEN
        INSERT INTO quark.answer SELECT c.ends, cl, c.type, c.id, quark.key_1(c.name), c.name, c.body FROM unnest(keys) c;
    END IF;
    -- After the keys, because the key of an earlier attempt may be swept once that time has passed.
    IF NOT is_expected OR quark.now_1() > before THEN RAISE SQLSTATE 'QK001'; END IF;
    RETURN true;
EXCEPTION WHEN SQLSTATE 'QK001' OR unique_violation THEN
    RETURN false;
END $$;
CREATE FUNCTION quark.write_items_4(cl text, changes quark.item_change_4[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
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
CREATE FUNCTION quark.write_keys_4(cl text, changes quark.key_change_4[]) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    INSERT INTO quark.answer SELECT c.ends, cl, c.type, c.id, quark.key_1(c.name), c.name, c.body FROM unnest(changes) c
    ON CONFLICT (cluster, type, id, key) DO UPDATE SET ends = excluded.ends, body = excluded.body;
END $$;
CREATE FUNCTION quark.write_queue_4(cl text, q quark.queue_change_4) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    stored record; m quark.message_change_4; its_number int8; its_length int8; its_place int8; has_new_front bool; n int8;
BEGIN
    SELECT ctid AS its_row, number, length, front, due INTO STRICT stored FROM quark.queue
    WHERE cluster = cl AND part = q.part AND type = q.type AND id = q.id AND key = quark.key_1(q.name);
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
CREATE FUNCTION quark.write_queues_7(cl text, queues quark.queue_change_4[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
DECLARE
    q quark.queue_change_4; appends quark.queue_change_4[]; updates quark.queue_change_4[]; others quark.queue_change_4[] := '{}';
    behind int4[] := '{}';
BEGIN
    PERFORM quark.lock_queues_7(cl, queues);
    FOREACH q IN ARRAY queues LOOP
        CASE (CASE WHEN cardinality(q.changes) = 1 THEN (q.changes[1]).action END)
            WHEN 'append' THEN appends := appends || q;
            WHEN 'update' THEN updates := updates || q;
            ELSE others := others || q;
        END CASE;
    END LOOP;
    IF cardinality(appends) > 0 THEN behind := quark.append_messages_7(cl, appends); END IF;
    IF cardinality(others) > 0 THEN others := quark.close_queues_4(cl, others); END IF;
    IF cardinality(updates) > 0 THEN others := others || quark.update_messages_7(cl, updates); END IF;
    FOREACH q IN ARRAY others LOOP
        PERFORM quark.write_queue_4(cl, q);
        behind := behind || q.nth;
    END LOOP;
    RETURN behind;
END $$;
CREATE FUNCTION quark.write_reminders_4(cl text, changes quark.reminder_change_4[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE c quark.reminder_change_4;
BEGIN
    FOREACH c IN ARRAY changes LOOP
        IF c.body IS NULL THEN
            DELETE FROM quark.reminder WHERE cluster = cl AND type = c.type AND id = c.id AND key = quark.key_1(c.name);
        ELSE
            INSERT INTO quark.reminder VALUES (c.due, c.part, c.is_aside, cl, c.type, c.id, quark.key_1(c.name), c.name, c.body)
            ON CONFLICT (cluster, type, id, key) DO UPDATE SET due = excluded.due, is_aside = excluded.is_aside, body = excluded.body;
        END IF;
    END LOOP;
END $$;
CREATE FUNCTION quark.write_silo_1(cl text, silo_id text, new_info text, new_incarnation bigint, new_endpoint text, ttl bigint, over text, OUT rival text, OUT is_refreshed boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE old quark.silo;
BEGIN
    PERFORM quark.begin_1(cl);
    SELECT * INTO old FROM quark.silo WHERE cluster = cl AND id = silo_id AND expires > quark.clock_1();
    is_refreshed := coalesce(old.incarnation = new_incarnation AND old.seen IS NOT NULL, false);
    IF over <> coalesce(old.info, '') OR over IS NULL
        AND (old.incarnation > new_incarnation OR old.incarnation = new_incarnation AND old.endpoint <> new_endpoint)
    THEN
        rival := coalesce(old.info, '');
        RETURN;
    END IF;
    INSERT INTO quark.silo VALUES (cl, silo_id, new_info, new_incarnation, new_endpoint, quark.clock_1() + ttl, quark.clock_1())
    ON CONFLICT (cluster, id) DO UPDATE SET info = new_info, incarnation = new_incarnation, endpoint = new_endpoint,
        expires = excluded.expires, seen = excluded.seen;
    PERFORM quark.raise_counter_1(cl, silo_id, new_incarnation);
END $$;
CREATE TABLE quark.answer (
    ends bigint NOT NULL,
    cluster text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    name bytea NOT NULL,
    body bytea NOT NULL
);
CREATE TABLE quark.cleared (
    queue bigint NOT NULL,
    front bigint NOT NULL
);
CREATE TABLE quark.cluster (
    cluster text NOT NULL COLLATE pg_catalog."C",
    version bigint NOT NULL,
    events bigint NOT NULL
);
CREATE TABLE quark.discarded (
    items bigint NOT NULL,
    low bytea NOT NULL,
    high bytea,
    front bytea NOT NULL
);
CREATE TABLE quark.event (
    cluster text NOT NULL COLLATE pg_catalog."C",
    number bigint NOT NULL,
    message text,
    silo text,
    before bigint NOT NULL,
    after bigint NOT NULL
);
CREATE TABLE quark.format (
    part text NOT NULL,
    format integer NOT NULL,
    id text NOT NULL
);
CREATE TABLE quark.incarnation (
    cluster text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    counter bigint NOT NULL
);
CREATE TABLE quark.item (
    items bigint NOT NULL,
    key bytea NOT NULL,
    value bytea NOT NULL
);
CREATE TABLE quark.message (
    queue bigint NOT NULL,
    place bigint NOT NULL,
    sent bigint NOT NULL,
    version bigint NOT NULL,
    due bigint NOT NULL,
    id bytea NOT NULL,
    sender bytea,
    note bytea NOT NULL,
    body bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='1000', vacuum_truncate=off, vacuum_index_cleanup='on');
CREATE VIEW quark.jobs AS
 SELECT q.cluster,
    q.type,
    q.id,
    quark.job_id_6(q.type, q.id, m.id) AS job,
    convert_from(quark.read_field_6(m.body, 1), 'UTF8'::name) AS method,
        CASE
            WHEN (quark.read_field_6(m.note, 5) IS NOT NULL) THEN 'running'::text
            WHEN (m.due > 0) THEN 'waiting'::text
            ELSE 'queued'::text
        END AS status,
    NULL::timestamp with time zone AS ended,
    quark.text_6(quark.read_field_6(m.note, 4)) AS error
   FROM (quark.queue q
     JOIN quark.message m ON ((m.queue = q.number)))
  WHERE (q.name = '\x6a6f6273'::bytea)
UNION ALL
 SELECT q.cluster,
    q.type,
    q.id,
    quark.job_id_6(q.type, q.id, m.id) AS job,
    convert_from(quark.read_field_6(quark.read_field_6(m.body, 18), 1), 'UTF8'::name) AS method,
    (ARRAY['done'::text, 'refused'::text, 'failed'::text, 'cancelled'::text])[((q.due % (100)::bigint) - 2)] AS status,
    to_timestamp((((m.sent)::numeric / 1000.0))::double precision) AS ended,
    quark.text_6(quark.read_field_6(quark.read_field_6(m.body, 23), 2)) AS error
   FROM (quark.queue q
     JOIN quark.message m ON ((m.queue = q.number)))
  WHERE ((substr(q.name, 1, 6) = '\x656e6465642d'::bytea) AND (POSITION(('\x2f'::bytea) IN (q.name)) = 0));
CREATE SEQUENCE quark.numbers
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
CREATE TABLE quark.reminder (
    due bigint NOT NULL,
    part integer NOT NULL,
    is_aside boolean NOT NULL,
    cluster text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    name bytea NOT NULL,
    body bytea NOT NULL
);
CREATE TABLE quark.silo (
    cluster text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    info text,
    incarnation bigint,
    endpoint text,
    expires bigint DEFAULT 0 NOT NULL,
    seen bigint
)
WITH (fillfactor='50');
CREATE VIEW quark.states AS
 SELECT actor.cluster,
    actor.type,
    actor.id,
        CASE
            WHEN (actor.encoding = 'json'::text) THEN quark.json_1(actor.data)
            ELSE NULL::jsonb
        END AS state,
    actor.schema,
    to_timestamp((((actor.written)::numeric / 1000.0))::double precision) AS written,
    actor.silo,
    actor.encoding,
    actor.data
   FROM quark.actor
  WHERE (actor.data IS NOT NULL);
CREATE UNLOGGED TABLE quark.turn (
    store text,
    cluster text,
    expires bigint,
    may_be_new boolean,
    actors quark.actor_change_4[],
    conditions quark.condition_4[],
    keys quark.key_change_4[],
    reminders quark.reminder_change_4[],
    items quark.item_change_4[],
    queues quark.queue_change_4[]
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='1000', vacuum_truncate=off);
CREATE TABLE quark.vote (
    cluster text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    incarnation bigint NOT NULL,
    voter text NOT NULL COLLATE pg_catalog."C",
    expires bigint NOT NULL
);
INSERT INTO quark.actor VALUES (-1, 0, 4294967295, NULL, NULL, NULL, 'records', '100%', '{x}', 'web 1', 'my json', NULL, '\x');
INSERT INTO quark.actor VALUES (2, 1700000000000, 0, NULL, NULL, NULL, 'records', 'A', 'b:c', 'a:b', 'text', NULL, '\x6c696e6520310a6c696e6520320a');
INSERT INTO quark.actor VALUES (3, 1700000000001, 1, NULL, NULL, NULL, 'records', 'A:b', 'c', 'b', 'json', NULL, '\x22e28880207822');
INSERT INTO quark.actor VALUES (4, 1700000000002, 1, NULL, NULL, NULL, 'records', 'A:b', 'c:d', 'b', 'json', NULL, '\x7b7d');
INSERT INTO quark.actor VALUES (4611686018427387904, 1700000000123, 7, NULL, NULL, NULL, 'records', 'Cart', 'ann', 'web-1', 'json', NULL, '\x7b226974656d73223a207b226170706c65223a20337d7d');
INSERT INTO quark.actor VALUES (-2, 0, NULL, 1798531773909, NULL, NULL, 'records', 'Cart', 'bob', 'web 1', NULL, NULL, NULL);
INSERT INTO quark.actor VALUES (2734925922656237954, 1798528174107, 1, NULL, 5039354016650175251, 299754690000000008, 'quark', 'Room', '7:a', 'a', 'json', '\x091323df4bc761ef4511e2b938f6847f1522180322120a056c696e6573180120122814352571c4a0220d0a0973656174733a20c3bc1002', '\x6e756c6c');
INSERT INTO quark.answer VALUES (4853600000123, 'quark', 'Account', 'ann:1', '\x6f70656e0a6f726465722d3137', '\x6f70656e0a6f726465722d3137', '\x0a10c1a8d11584aa52df64c109e5b4a1d1d012023530');
INSERT INTO quark.answer VALUES (4853600000123, 'quark', 'Account', 'ann:1', '\x77697468647261770a6f72646572203138', '\x77697468647261770a6f72646572203138', '\x0a10ffe486096bc77f54b5b04c280bc4cfdc1a56080a120c53686f72743a2062793d32301a427b2274797065223a2253686f7274222c22636c617373223a2253686f7274222c2274657874223a2262793d3230222c226669656c6473223a7b226279223a32307d7d2002');
INSERT INTO quark.answer VALUES (1798787374132, 'intake', 'Cart', 'ann', '\x717561726b2e73716c206164640a61206b6579', '\x717561726b2e73716c206164640a61206b6579', '\x5a2026632e2842e883b2e6b852ef08c7d082401acce2d73f4854d84f8eaab998c45499fcff6adbee70fa2624107686dd');
INSERT INTO quark.cluster VALUES ('quark', 1801650597262, 3);
INSERT INTO quark.discarded VALUES (299754690000000008, '\x00000000000000000000000000000000', '\x00000000000000000000000000000012', '\x00000000000000000000000000000000');
INSERT INTO quark.discarded VALUES (299754690000000008, '\x0000000000000001', '\x0000000000000002', '\x0000000000000001');
INSERT INTO quark.event VALUES ('quark', 1, 'join:web 1', 'web 1', 1798528174003, 1800722769804);
INSERT INTO quark.event VALUES ('quark', 2, 'join:web 1', 'web 1', 1800722769804, 1801203944032);
INSERT INTO quark.event VALUES ('quark', 3, 'leave:web 1', 'web 1', 1801203944032, 1801650597262);
INSERT INTO quark.format VALUES ('store', 3, 'bdf562640e2a49d58d12823ae897902d');
INSERT INTO quark.format VALUES ('numbers', 29975469, '1798528173.733726 16452');
INSERT INTO quark.format VALUES ('membership', 1, '3579a9a0100c4ab7b7e2051950cf45c9');
INSERT INTO quark.incarnation VALUES ('quark', 'web 1', 2);
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000000', '\x00000001a0c47125226c696e65203022');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000001', '\x00000001a0c47125226c696e65203122');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000002', '\x00000001a0c47125226c696e65203222');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000003', '\x00000001a0c47125226c696e65203322');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000004', '\x00000001a0c47125226c696e65203422');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000005', '\x00000001a0c47125226c696e65203522');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000006', '\x00000001a0c47125226c696e65203622');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000007', '\x00000001a0c47125226c696e65203722');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000008', '\x00000001a0c47125226c696e65203822');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000009', '\x00000001a0c47125226c696e65203922');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000000000000000000000a', '\x00000001a0c47125226c696e6520313022');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000000000000000000000b', '\x00000001a0c47125226c696e6520313122');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000000000000000000000c', '\x00000001a0c47125226c696e6520313222');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000000000000000000000d', '\x00000001a0c47125226c696e6520313322');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000000000000000000000e', '\x00000001a0c47125226c696e6520313422');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000000000000000000000f', '\x00000001a0c47125226c696e6520313522');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000010', '\x00000001a0c47125226c696e6520313622');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000011', '\x00000001a0c47125226c696e6520313722');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000012', '\x00000001a0c47125226c696e6520313822');
INSERT INTO quark.item VALUES (299754690000000008, '\x00000000000000000000000000000013', '\x00000001a0c47125226c696e6520313922');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000000', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000001', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000002', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000003', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000004', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000005', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000006', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000007', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000008', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000009', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x000000000000000101800000000000000a', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x000000000000000101800000000000000b', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x000000000000000101800000000000000c', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x000000000000000101800000000000000d', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x000000000000000101800000000000000e', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x000000000000000101800000000000000f', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000010', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000011', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000012', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000001018000000000000013', '\x000000010000000074727565');
INSERT INTO quark.item VALUES (299754690000000008, '\x000000000000000202610001ffffffffffffffff', '\x00000001000000003230');
INSERT INTO quark.item VALUES (299754690000000008, '\x0000000000000002026100ff00017fffffffffffffff', '\x000000010000000031');
INSERT INTO quark.message VALUES (299754690000000001, 299754690000000001, 1700000000123, 3112536601609176904, 0, '\x9e41a006647450dfd236479402960b8a', '\x4163636f756e742f616e6e3a31', '\x2a120a057765622031100119f7e52677f0a8d10a30e08782908f9001', '\x0a065f61756469741a046a736f6e20012a165a4134504c53775f534d373030303030303030303030');
INSERT INTO quark.message VALUES (299754690000000002, 299754690000000002, 1700000000123, 6911076703860747496, 0, '\x5eb722a8fcd446280b2e5f831296b6ce', '\x6f757473696465', '\x0801220b53686f72743a2062793d39', '\x0a08776974686472617712035b395d1a046a736f6e');
INSERT INTO quark.message VALUES (299754690000000004, 299754690000000004, 1700000000123, 1963260365865142643, 1700000001123, '\x351b9ff90c11bedf2e88a1eb23668e48', '\x6f757473696465', '\x080118e3a7ad86ab3422127468652062616e6b20697320636c6f736564', '\x0a076465706f73697412035b335d1a046a736f6e2a165a4134504c53775f534d3730303030303030303030304a53080a120b53686f72743a2062793d311a407b2274797065223a2253686f7274222c22636c617373223a2253686f7274222c2274657874223a2262793d31222c226669656c6473223a7b226279223a317d7d2002');
INSERT INTO quark.message VALUES (299754690000000003, 299754690000000005, 1700000000123, 7914819501743683178, 1700000001123, '\xd05b6aa1fe80bbe0203024e46aa486eb', NULL, '\x080118e2a7ad86ab3422127468652062616e6b20697320636c6f736564', '\x0a076465706f73697412045b32305d1a046a736f6e2a165a4134504c53775f534d373030303030303030303030');
INSERT INTO quark.message VALUES (299754690000000003, 299754690000000006, 1700000000123, 0, 0, '\x2b1b9410c99a3aad3c371c3568a3bc6c', NULL, '\x', '\x0a08776974686472617712055b3130305d1a046a736f6e2a165a4134504c53775f534d37303030303030303030303042420a074163636f756e741205616e6e3a311a300a075f726566756e6412055b3130305d1a046a736f6e20012a165a4134504c53775f534d373030303030303030303030');
INSERT INTO quark.message VALUES (-320718484060396164, 299754690000000009, 1798528174133, 0, 0, '\x5a2026632e2842e883b2e6b852ef08c7', '\x43617274', '\x616e6e', '\x0a0361646412035b375d1a046a736f6e5001');
INSERT INTO quark.queue VALUES (299754690000000001, 1, 299754690000000001, 1700000000123, 0, NULL, 716, 'quark', 'Account', 'ann:1', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299754690000000002, 1, 299754690000000002, 1700000000123, 0, NULL, 671, 'quark', 'Account', 'bob', '\x6173696465', '\x6173696465');
INSERT INTO quark.queue VALUES (299754690000000004, 1, 299754690000000004, 1700000000123, 1700000001123, 299754690000000004, 230, 'quark', 'Account', 'joe', '\x261238fbde6864244c6d42956108507c1f0432857eeb0f91c0ba3bb8bdf234d7', '\x6f7574736964652d3335316239666639306331316265646632653838613165623233363638653438');
INSERT INTO quark.queue VALUES (299754690000000003, 2, 299754690000000005, 1700000000123, 1700000001123, 299754690000000007, 197, 'quark', 'Account', 'eve e', '\x4163636f756e742f616e6e3a31', '\x4163636f756e742f616e6e3a31');
INSERT INTO quark.reminder VALUES (1700000030000, 926, false, 'records', 'A:b', 'c:d', '\x623a632031303025', '\x623a632031303025', '\x0880b8992912075f7265706f72741a076d79206a736f6e220c5b22e288802078222c0a375d2804');
INSERT INTO quark.reminder VALUES (1700000030000, 636, false, 'records', 'Cart', 'ann', '\x636c6f7365', '\x636c6f7365', '\x1205636c6f73651a046a736f6e22025b5d');
INSERT INTO quark.reminder VALUES (1700000030000, 636, true, 'records', 'Cart', 'ann', '\x6661696c6564', '\x6661696c6564', '\x1205636c6f73651a046a736f6e22025b5d32126e6f2064617461626173653a203130302025');
SELECT pg_catalog.setval('quark.numbers', 299754690000000009, true);
ALTER TABLE ONLY quark.actor
    ADD CONSTRAINT actor_pkey PRIMARY KEY (cluster, type, id);
ALTER TABLE ONLY quark.answer
    ADD CONSTRAINT answer_pkey PRIMARY KEY (cluster, type, id, key);
ALTER TABLE ONLY quark.cleared
    ADD CONSTRAINT cleared_pkey PRIMARY KEY (queue);
ALTER TABLE ONLY quark.cluster
    ADD CONSTRAINT cluster_pkey PRIMARY KEY (cluster);
ALTER TABLE ONLY quark.discarded
    ADD CONSTRAINT discarded_pkey PRIMARY KEY (items, low);
ALTER TABLE ONLY quark.event
    ADD CONSTRAINT event_pkey PRIMARY KEY (cluster, number);
ALTER TABLE ONLY quark.format
    ADD CONSTRAINT format_pkey PRIMARY KEY (part);
ALTER TABLE ONLY quark.incarnation
    ADD CONSTRAINT incarnation_pkey PRIMARY KEY (cluster, id);
ALTER TABLE ONLY quark.item
    ADD CONSTRAINT item_pkey PRIMARY KEY (items, key);
ALTER TABLE ONLY quark.message
    ADD CONSTRAINT message_id_queue_key UNIQUE (id, queue);
ALTER TABLE ONLY quark.message
    ADD CONSTRAINT message_pkey PRIMARY KEY (queue, place);
ALTER TABLE ONLY quark.queue
    ADD CONSTRAINT queue_pkey PRIMARY KEY (cluster, part, type, id, key);
ALTER TABLE ONLY quark.reminder
    ADD CONSTRAINT reminder_pkey PRIMARY KEY (cluster, type, id, key);
ALTER TABLE ONLY quark.silo
    ADD CONSTRAINT silo_pkey PRIMARY KEY (cluster, id);
ALTER TABLE ONLY quark.vote
    ADD CONSTRAINT vote_pkey PRIMARY KEY (cluster, id, incarnation, voter);
CREATE INDEX actor_ends ON quark.actor USING btree (ends) WHERE (ends IS NOT NULL);
CREATE INDEX answer_ends ON quark.answer USING btree (ends);
CREATE INDEX queue_due ON quark.queue USING btree (cluster, type, id, due, rank) WHERE (rank IS NOT NULL);
CREATE INDEX queue_time ON quark.queue USING btree (cluster, part, due, type, id, key) WHERE (name <> '\x6173696465'::bytea);
CREATE INDEX reminder_due ON quark.reminder USING btree (cluster, part, due) WHERE (NOT is_aside);
CREATE CONSTRAINT TRIGGER commit_turn AFTER INSERT ON quark.turn DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION quark.commit_turn_6();
ALTER TABLE quark.turn ENABLE ALWAYS TRIGGER commit_turn;
REVOKE ALL ON FUNCTION quark.enqueue(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
