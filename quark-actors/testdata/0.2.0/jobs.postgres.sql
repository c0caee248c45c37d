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
CREATE TABLE quark.discarded (
    items bigint NOT NULL,
    low bytea NOT NULL,
    high bytea,
    front bytea NOT NULL
);
CREATE TABLE quark.format (
    part text NOT NULL,
    format integer NOT NULL,
    id text NOT NULL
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
INSERT INTO quark.actor VALUES (6545085509748751756, 1798548560330, 1, NULL, NULL, NULL, 'kept', 'Order', 'done', 'first', 'json', NULL, '\x5b22746561225d');
INSERT INTO quark.actor VALUES (5071009260516017729, 1798548560350, 1, NULL, NULL, NULL, 'kept', 'Part', 'stock of done', 'first', 'json', NULL, '\x5b22746561225d');
INSERT INTO quark.actor VALUES (6545086070599349104, 1798548560843, 1, NULL, NULL, NULL, 'kept', 'Order', 'failed with undos', 'first', 'json', NULL, '\x5b22706179206f66206661696c6564207769746820756e646f73222c2272657365727665206f66206661696c6564207769746820756e646f73225d');
INSERT INTO quark.actor VALUES (6545086120728028070, 1798548560975, 1, NULL, NULL, NULL, 'kept', 'Order', 'unknown outcome', 'first', 'json', NULL, '\x5b2272657365727665206f6620756e6b6e6f776e206f7574636f6d65225d');
INSERT INTO quark.actor VALUES (6545086581057821957, 1798548610103, 1, NULL, NULL, NULL, 'kept', 'Order', 'cron', 'first', 'json', NULL, '\x5b226e69676874225d');
INSERT INTO quark.actor VALUES (1237958925532112810, 1798548561815, 1, NULL, NULL, NULL, 'kept', 'quark.limit', 'one/', 'first', 'json', NULL, '\x7b226e756d62657273223a7b2261745f6f6e6365223a312c2272617465223a6e756c6c2c227065725f6d73223a307d2c2274616b656e223a7b226130346533363330643864376463316630613561383731333932373338613762223a66616c73657d2c22626567696e6e696e6773223a7b7d7d');
INSERT INTO quark.actor VALUES (6545086198826966488, 1798548563947, 1, NULL, NULL, NULL, 'kept', 'Order', 'cancelled', 'first', 'json', NULL, '\x5b22706179206f662063616e63656c6c6564222c2272657365727665206f662063616e63656c6c6564225d');
INSERT INTO quark.actor VALUES (6545086438753976315, 1798548572322, 1, NULL, NULL, NULL, 'kept', 'Order', 'waits', 'first', 'json', NULL, '\x5b5d');
INSERT INTO quark.actor VALUES (6545085825405427196, 1798548572423, 1, NULL, NULL, NULL, 'kept', 'Order', 'waits with timeout', 'first', 'json', NULL, '\x5b5d');
INSERT INTO quark.actor VALUES (6545086848506933887, 1798548572554, 1, NULL, NULL, NULL, 'kept', 'Order', 'waits within step', 'first', 'json', NULL, '\x5b5d');
INSERT INTO quark.actor VALUES (6545086764054023343, 1798548572713, 1, NULL, NULL, NULL, 'kept', 'Order', 'has timeout', 'first', 'json', NULL, '\x5b5d');
INSERT INTO quark.actor VALUES (5071010244593042937, 1798548572978, 1, NULL, NULL, NULL, 'kept', 'Part', 'child of waits for child', 'first', 'json', NULL, '\x5b5d');
INSERT INTO quark.actor VALUES (6545086342545439362, 1798548573323, 1, NULL, NULL, NULL, 'kept', 'Order', 'before another', 'first', 'json', NULL, '\x5b5d');
INSERT INTO quark.actor VALUES (6545086651265422479, 1798548573485, 1, NULL, NULL, NULL, 'kept', 'Order', 'cancellation in inbox', 'first', 'json', NULL, '\x5b5d');
INSERT INTO quark.actor VALUES (2255474228778934722, 1798548615472, 1, NULL, NULL, NULL, 'kept', 'Part', 'child of outcome in inbox', 'second', 'json', NULL, '\x5b226d616465225d');
INSERT INTO quark.actor VALUES (6545085882274114733, 1798548563927, NULL, 1798552163930, NULL, NULL, 'kept', 'Order', 'behind message', 'first', NULL, NULL, NULL);
INSERT INTO quark.answer VALUES (4920612560277, 'kept', 'Order', 'done', '\x73696d706c650a726571756573742031', '\x73696d706c650a726571756573742031', '\x0a105d32baa785c7228d6037d04897ec10c91220373337333766373330393966343939346335316233623237636536613138373320012a105d32baa785c7228d6037d04897ec10c932105d32baa785c7228d6037d04897ec10c9');
INSERT INTO quark.answer VALUES (4920612560347, 'kept', 'Part', 'stock of done', '\x2548105c303c886806e4aa64a68fb176c0cb52e02d39c238f6604b6e73d0386b', '\x6e6f74650a3336613439633462346366326264623363323061653966643664616534633833', '\x0a105d32baa785c7228d6037d04897ec10c91201312a105d32baa785c7228d6037d04897ec10c9');
INSERT INTO quark.answer VALUES (4920612560427, 'kept', 'Order', 'refused', '\x7265667573650a726571756573742031', '\x7265667573650a726571756573742031', '\x0a10d41d8cd98f00b204e9800998ecf8427e1220306233616135353034366539333139383533346630393162613335616530316320012a10d41d8cd98f00b204e9800998ecf8427e3210d41d8cd98f00b204e9800998ecf8427e');
INSERT INTO quark.answer VALUES (4920612560574, 'kept', 'Order', 'failed', '\x74726f75626c65640a726571756573742031', '\x74726f75626c65640a726571756573742031', '\x0a1003a41b68fd3a54570d451fea5ddd95dd1220343631663134376665303338313864383561326235306535633332313839373320012a10316a49ba8efb11d4d9d7c9044bbfa97b3210316a49ba8efb11d4d9d7c9044bbfa97b');
INSERT INTO quark.answer VALUES (4920612560716, 'kept', 'Order', 'failed with undos', '\x736167610a726571756573742031', '\x736167610a726571756573742031', '\x0a10a1349c8e40f414d71501b54b632952461220393164346366313333313139663336633862613561346632383235323764323720012a10a1349c8e40f414d71501b54b632952463210a1349c8e40f414d71501b54b63295246');
INSERT INTO quark.answer VALUES (1798634960755, 'kept', 'Order', 'failed with undos', '\xc7d24a33a83f095ce1ab206c90e55aec34d76051616e8686ecf3d490c9eeeac7', '\x717561726b2e6f6e63650a3336363935316137333461643564626662633263623663623438646661666434', '\x');
INSERT INTO quark.answer VALUES (1798634960771, 'kept', 'Order', 'failed with undos', '\x7912905736c5d8ee788d1a3785ffbc7643278022bf9267f798efd2f5bbaefea5', '\x717561726b2e6f6e63650a3934343034616564383363326566346564643563613439613264306235646630', '\x');
INSERT INTO quark.answer VALUES (4920612560886, 'kept', 'Order', 'unknown outcome', '\x736167610a726571756573742031', '\x736167610a726571756573742031', '\x0a10a020c69396c1f1003a0c166b74a1d6d61220376234633434326539336137333435623436643133343865383930663139353320012a10a020c69396c1f1003a0c166b74a1d6d63210a020c69396c1f1003a0c166b74a1d6d6');
INSERT INTO quark.answer VALUES (1798634960923, 'kept', 'Order', 'unknown outcome', '\x082be6c06cdda745f33ba7ea76eb2955e3404a74f19b21c2f674029d10f5ea67', '\x717561726b2e6f6e63650a3134336139633238303865306434646334393037663232383436663439666164', '\x');
INSERT INTO quark.answer VALUES (1798634960940, 'kept', 'Order', 'unknown outcome', '\xbf52b74a802c090f4c0f85955ef1cc7daf8e67eaf511b7f68a57c9cbdd6a515a', '\x717561726b2e6f6e63650a6138303830393362653065303939333634633862613765303834366362383262', '\x');
INSERT INTO quark.answer VALUES (4920612561051, 'kept', 'Order', 'cancelled', '\x736167610a726571756573742031', '\x736167610a726571756573742031', '\x0a10b2f14a6cfa8bafb4b1e34d4608a7f9f21220366333313538323961353766646561626263656563623738653136336439303720012a10b2f14a6cfa8bafb4b1e34d4608a7f9f23210b2f14a6cfa8bafb4b1e34d4608a7f9f2');
INSERT INTO quark.answer VALUES (1798634961091, 'kept', 'Order', 'cancelled', '\x20da7507179f998f036d7a82cc377cdf45d6810fcb648b41091fbb4e5ee68cc8', '\x717561726b2e6f6e63650a6430393563393765393062326132323765336233623937663665653534393862', '\x');
INSERT INTO quark.answer VALUES (1798634961106, 'kept', 'Order', 'cancelled', '\xccbb15acb58e8c3030cec3b65d44772b4ab159ed46ce598986529ab3cfe60101', '\x717561726b2e6f6e63650a3639663361323766613464376466336538636131313638666361643764363164', '\x');
INSERT INTO quark.answer VALUES (4920612561224, 'kept', 'Order', 'running', '\x74726f75626c65640a726571756573742031', '\x74726f75626c65640a726571756573742031', '\x0a1017346782953c2f8ec71c63711b4a6f3f1220343334353432363034633862323835393535313965353463656239663234626320012a104908d2d2a502904cb6c3d54c9b4a42d232104908d2d2a502904cb6c3d54c9b4a42d2');
INSERT INTO quark.answer VALUES (4920612561297, 'kept', 'Order', 'running with undo', '\x736167610a726571756573742031', '\x736167610a726571756573742031', '\x0a10bc32978c6cfcf74186b762444f48e7241220303334636462376334663531306431343937613264656661383564656237383020012a10bc32978c6cfcf74186b762444f48e7243210bc32978c6cfcf74186b762444f48e724');
INSERT INTO quark.answer VALUES (1798634961398, 'kept', 'Order', 'running with undo', '\x40e8239a22d6e7f16546ab914ae1015ab167bead4307f7644e0472a3b581b0a8', '\x717561726b2e6f6e63650a3837326437383537363965346238366431396334353234646131366466303330', '\x');
INSERT INTO quark.answer VALUES (4920612561411, 'kept', 'Order', 'holds slot', '\x6c696d697465640a726571756573742031', '\x6c696d697465640a726571756573742031', '\x0a10092a7f011dd8c6fdac164d6fed54f6ba1220323665306162363261616565303831353861623333666565663535333835633020012a10092a7f011dd8c6fdac164d6fed54f6ba3210092a7f011dd8c6fdac164d6fed54f6ba');
INSERT INTO quark.answer VALUES (1798634961618, 'kept', 'Order', 'running with undo', '\xb3cdbea9832fdd9014aa6466a9427db8a9df8dae62e1c356c7a9947bfc53ea9c', '\x717561726b2e6f6e63650a3939316330643735396132316431623333636132613862613464313736313931', '\x');
INSERT INTO quark.answer VALUES (1798634961650, 'kept', 'Order', 'holds slot', '\x1d5ec95572eabdd1f831c858235394e2dd46f5e2c8c8f076187eda79430f1534', '\x717561726b2e6f6e63650a6139616434643039646232343535333333353636643361336263356631386362', '\x');
INSERT INTO quark.answer VALUES (4920612561750, 'kept', 'Order', 'waits for slot', '\x6c696d697465640a726571756573742031', '\x6c696d697465640a726571756573742031', '\x0a105a262e4b1f7f4cd0d8c078d61d655f5c1220633532663961666136613338306364363261323437306230306230353031613720012a105a262e4b1f7f4cd0d8c078d61d655f5c32105a262e4b1f7f4cd0d8c078d61d655f5c');
INSERT INTO quark.answer VALUES (1798634961799, 'kept', 'Order', 'waits for slot', '\x9c50303b556cbdc2bf55a1d215f655beb6da07e3c5f458f41d408821ed073eba', '\x717561726b2e6f6e63650a3836316164633161363737303363363930383230376132383437326433616633', '\x');
INSERT INTO quark.answer VALUES (4920612561902, 'kept', 'Order', 'sleeping', '\x736c6565700a726571756573742031', '\x736c6565700a726571756573742031', '\x0a101b8a394652574ada371af45c474decc11220636132316666626562373439323961366633656465366564303263356632393520012a10fde277981131a28cfdfeb227bf549a3a3210fde277981131a28cfdfeb227bf549a3a');
INSERT INTO quark.answer VALUES (4920612562034, 'kept', 'Order', 'overslept', '\x736c6565700a726571756573742031', '\x736c6565700a726571756573742031', '\x0a10aa0b45eab361754971c2fea63c345a9c1220353063356437656531346638633838373338373662306234313934623238383320012a10c3aaab60b627dcd416b295454f473b733210c3aaab60b627dcd416b295454f473b73');
INSERT INTO quark.answer VALUES (4920612562182, 'kept', 'Order', 'waits', '\x776169740a726571756573742031', '\x776169740a726571756573742031', '\x0a107bb9d941d22396f1ddf635a5cc656c771220303936393036646239303064336336396633343330373834313036653266653420012a107bb9d941d22396f1ddf635a5cc656c7732107bb9d941d22396f1ddf635a5cc656c77');
INSERT INTO quark.answer VALUES (4920612562370, 'kept', 'Order', 'waits with timeout', '\x776169740a726571756573742031', '\x776169740a726571756573742031', '\x0a101b8a394652574ada371af45c474decc11220626530656266643339336436663965353136336633656361356637653465343720012a10fde277981131a28cfdfeb227bf549a3a3210fde277981131a28cfdfeb227bf549a3a');
INSERT INTO quark.answer VALUES (4920612562499, 'kept', 'Order', 'waits within step', '\x776169745f77697468696e5f737465700a726571756573742031', '\x776169745f77697468696e5f737465700a726571756573742031', '\x0a10d41d8cd98f00b204e9800998ecf8427e1220663766663131383736323462633362666134326138333366623330303061356220012a10d41d8cd98f00b204e9800998ecf8427e3210d41d8cd98f00b204e9800998ecf8427e');
INSERT INTO quark.answer VALUES (4920612562643, 'kept', 'Order', 'has timeout', '\x776169745f666f725f74696d656f75740a726571756573742031', '\x776169745f666f725f74696d656f75740a726571756573742031', '\x0a10d41d8cd98f00b204e9800998ecf8427e1220326332643231386138663434303363313363666663663631383137616535363120012a10d41d8cd98f00b204e9800998ecf8427e3210d41d8cd98f00b204e9800998ecf8427e');
INSERT INTO quark.answer VALUES (4920612562830, 'kept', 'Order', 'waits for child', '\x706172656e740a726571756573742031', '\x706172656e740a726571756573742031', '\x0a10d41d8cd98f00b204e9800998ecf8427e1220386135363266333063613165356635666337333663366164373936626233666520012a10d41d8cd98f00b204e9800998ecf8427e3210d41d8cd98f00b204e9800998ecf8427e');
INSERT INTO quark.answer VALUES (1798634962858, 'kept', 'Order', 'waits for child', '\x293df9a2c2de387bc2012c3c31f40f3b1424d18674f233b0287e7dadc959ec9b', '\x717561726b2e6f6e63650a3336643466343961656264666231336338306531333431363166386336383034', '\x');
INSERT INTO quark.answer VALUES (4920612562962, 'kept', 'Order', 'job pauses', '\x6661696c5f6f7574736964655f6f665f73746570730a726571756573742031', '\x6661696c5f6f7574736964655f6f665f73746570730a726571756573742031', '\x0a10d41d8cd98f00b204e9800998ecf8427e1220356334333265323832356531333137353535353935353431333663643935336120012a10d41d8cd98f00b204e9800998ecf8427e3210d41d8cd98f00b204e9800998ecf8427e');
INSERT INTO quark.answer VALUES (4920612563091, 'kept', 'Order', 'step pauses', '\x74726f75626c65640a726571756573742031', '\x74726f75626c65640a726571756573742031', '\x0a109c8e8eccd3c0631bb025a58f8d4735471220396366383238336663393435353032363065396231656130663833643262613320012a10197a471fe81625987e71d04f35ce423e3210197a471fe81625987e71d04f35ce423e');
INSERT INTO quark.answer VALUES (4920612563250, 'kept', 'Order', 'before another', '\x776169740a726571756573742031', '\x776169740a726571756573742031', '\x0a107bb9d941d22396f1ddf635a5cc656c771220373963613663643634613732313161626431373232383231373665326430636220012a107bb9d941d22396f1ddf635a5cc656c7732107bb9d941d22396f1ddf635a5cc656c77');
INSERT INTO quark.answer VALUES (4920612563408, 'kept', 'Order', 'cancellation in inbox', '\x736167610a726571756573742031', '\x736167610a726571756573742031', '\x0a10b2f14a6cfa8bafb4b1e34d4608a7f9f21220333030663036383763323562373538626164386363336534343932346430363920012a10b2f14a6cfa8bafb4b1e34d4608a7f9f23210b2f14a6cfa8bafb4b1e34d4608a7f9f2');
INSERT INTO quark.answer VALUES (1798634963431, 'kept', 'Order', 'cancellation in inbox', '\xc7b3564d737c93080f3c6e4876440eee9a7fa9c26d5310bbd2fb6c2ffc17d174', '\x717561726b2e6f6e63650a6236306165303932663137393433313664333430663864626430333361633634', '\x');
INSERT INTO quark.answer VALUES (1798634963445, 'kept', 'Order', 'cancellation in inbox', '\x609156a7fda8ea45de4728c6af9175de31ea5b551fdd2d6c88ecb6be48a32daa', '\x717561726b2e6f6e63650a6330306239383236393832363066313230633637303364633933633436666261', '\x');
INSERT INTO quark.answer VALUES (4920612563540, 'kept', 'Order', 'outcome in inbox', '\x706172656e740a726571756573742031', '\x706172656e740a726571756573742031', '\x0a10d41d8cd98f00b204e9800998ecf8427e1220616365323036663636333636356630623361383366373335613231646434626320012a10d41d8cd98f00b204e9800998ecf8427e3210d41d8cd98f00b204e9800998ecf8427e');
INSERT INTO quark.answer VALUES (1798634963587, 'kept', 'Order', 'outcome in inbox', '\xc70844df28f15945fb1c83fe762c5abf46e75c03c9e705a73f18f43c0732fc55', '\x717561726b2e6f6e63650a3063343939613063376438313232383331633530303233313530636235313737', '\x');
INSERT INTO quark.answer VALUES (4920612563689, 'kept', 'Order', 'retry in inbox', '\x74726f75626c65640a726571756573742031', '\x74726f75626c65640a726571756573742031', '\x0a1003a41b68fd3a54570d451fea5ddd95dd1220646432666431306339373334346663356662653532316639383731326335343220012a10316a49ba8efb11d4d9d7c9044bbfa97b3210316a49ba8efb11d4d9d7c9044bbfa97b');
INSERT INTO quark.answer VALUES (1798634963878, 'kept', 'Order', 'cancelled', '\x0dbff32e9ebf23104678d21dbae09c5047bc109ad690ed814b89561a7d01a4b9', '\x717561726b2e63616e63656c0a3663333135383239613537666465616262636565636237386531363364393037', '\x');
INSERT INTO quark.answer VALUES (1798548653890, 'kept', 'Order', 'before another', '\x98796b6bb7b80d17aa264df2cc82db4bd0532c32863862a7d853b01079903536', '\x73696d706c650a3466393336303636636334626636656665306661656366663931373361303631', '\x0a105d32baa785c7228d6037d04897ec10c91220323064336561633362663235663963663063343564346163393437626239383520012a105d32baa785c7228d6037d04897ec10c9');
INSERT INTO quark.answer VALUES (1798548653953, 'kept', 'Order', 'plain given up', '\x86622baaca2b9af77fd4ea0abad4722564c21cc5fdfa5d235dc9d9fe5ebaf584', '\x706c61696e0a6138653333363138343934623238323830663266336431303964316264623338', '\x0a106b7351de4e6fd6dada654ad5ded342f720012a106b7351de4e6fd6dada654ad5ded342f7');
INSERT INTO quark.answer VALUES (1798548653989, 'kept', 'Order', 'plain running', '\xe948d2e431c81f1b5842f83b0a1ae2c5c3d433e623149d10155cbd7a20fb6027', '\x706c61696e0a6631653761383131313436363935376333353961313530393536306534333733', '\x0a10092a7f011dd8c6fdac164d6fed54f6ba20012a10092a7f011dd8c6fdac164d6fed54f6ba');
INSERT INTO quark.answer VALUES (1798635016116, 'kept', 'Order', 'cancellation in inbox', '\x7032073206ae0c04aa6218c26a1d2f9fa116a5c37b13f11a9c1d0f4752a0f078', '\x717561726b2e63616e63656c0a3330306630363837633235623735386261643863633365343439323464303639', '\x');
INSERT INTO quark.format VALUES ('store', 3, 'fe539f338cde46e797b66cf6041faa86');
INSERT INTO quark.format VALUES ('numbers', 29975809, '1798548559.836629 16452');
INSERT INTO quark.message VALUES (299758090000000029, 299758090000000029, 1798548560729, 8406739827235887300, 221845392002000, '\x16ab30d6614d8af7553b0c5394e1a3ef', '\x6f757473696465', '\x', '\xa2015c0a047361676112135b22222c226661696c7320616c77617973225d1a046a736f6e323730302d37666564363737343164366534393062353061366636616533626339656462662d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000003, 299758090000000004, 1798548560303, 0, 0, '\x6b7679d57d2ed1dced7a8d26f2bcaa14', '\x6f757473696465', '\x', '\x8201056669727374880104a2010f226669727374206f6620646f6e6522');
INSERT INTO quark.message VALUES (299758090000000003, 299758090000000006, 1798548560330, 0, 0, '\xcb3382a838a2b97a908ca1c894e54450', '\x6f757473696465', '\x', '\x8201047475726e880104a2010131');
INSERT INTO quark.message VALUES (299758090000000003, 299758090000000007, 1798548560338, 0, 0, '\xb06baafb59ad87ef217e7202d2a7ab2a', '\x6f757473696465', '\x', '\x82010463616c6c8801029001d2bbf4da9a8f01');
INSERT INTO quark.message VALUES (299758090000000003, 299758090000000008, 1798548560352, 0, 0, '\xfc20f464a34668345e4e0190c3f9b8d4', '\x6f757473696465', '\x', '\x82010463616c6c880104a2010131');
INSERT INTO quark.message VALUES (299758090000000009, 299758090000000009, 1798548560355, 0, 4920612561003, '\x73737f73099f4994c51b3b27ce6a1873', '\x6f757473696465', '\x', '\x82012b4f726465723a646f6e653a37333733376637333039396634393934633531623362323763653661313837338801039201490a0673696d706c651a046a736f6e323730302d38653338303235653133353666326233613934643237616666313365633864662d303030303030303030303030303030302d303050019a011d2a120a056669727374100119e5cd000461ef8f9d58016895b3e48eac34a00195b3e48eac34a801e3b3e48eac34b201052274656122d201076f757473696465d80101');
INSERT INTO quark.message VALUES (299758090000000003, 299758090000000003, 1798548560296, 6644608850791130619, 221845392002000, '\x3e930afae58f66c711cf6869ac692395', '\x6f757473696465', '\x', '\xa201520a0673696d706c6512075b22746561225d1a046a736f6e323730302d38653338303235653133353666326233613934643237616666313365633864662d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000014, 299758090000000015, 1798548560453, 0, 0, '\x7ba5063894b5252b6967640f89eb1666', '\x6f757473696465', '\x', '\x8201056669727374880104a20112226669727374206f66207265667573656422');
INSERT INTO quark.message VALUES (299758090000000016, 299758090000000016, 1798548560457, 0, 4920612561004, '\x0b3aa55046e93198534f091ba35ae01c', '\x6f757473696465', '\x', '\x82012e4f726465723a726566757365643a30623361613535303436653933313938353334663039316261333561653031638801049201490a067265667573651a046a736f6e323730302d38303763333133626464313962363263373131656532663631643565356466612d303030303030303030303030303030302d303050019a011d2a120a056669727374100119e5cd000461ef8f9d580168abb4e48eac34a001abb4e48eac34a801c9b4e48eac34ba018f01080a121c4465636c696e65643a20726561736f6e3d276e6f20637265646974271a6b7b2274797065223a224465636c696e6564222c22636c617373223a225f5f6d61696e5f5f2e4465636c696e6564222c2274657874223a22726561736f6e3d276e6f2063726564697427222c226669656c6473223a7b22726561736f6e223a226e6f20637265646974227d7d2002d201076f757473696465d80101');
INSERT INTO quark.message VALUES (299758090000000014, 299758090000000014, 1798548560440, 593148110615152758, 221845392002000, '\xa2887be017732276d22969473f4cae76', '\x6f757473696465', '\x', '\xa201490a067265667573651a046a736f6e323730302d38303763333133626464313962363263373131656532663631643565356466612d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000021, 299758090000000022, 1798548560606, 0, 0, '\x91a950d225d42773c1b991d7fae4d5e3', '\x6f757473696465', '\x', '\x8201056669727374880104a20111226669727374206f66206661696c656422');
INSERT INTO quark.message VALUES (299758090000000021, 299758090000000023, 1798548560615, 0, 0, '\xd8da692f4601f92b21f4bed828ca0748', '\x6f757473696465', '\x', '\x8201067365636f6e64880104aa019302080a1241537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002');
INSERT INTO quark.message VALUES (299758090000000024, 299758090000000024, 1798548560625, 0, 4920612561105, '\x461f147fe03818d85a2b50e5c3218973', '\x6f757473696465', '\x', '\x82012d4f726465723a6661696c65643a34363166313437666530333831386438356132623530653563333231383937338801059201580a0874726f75626c6564120b5b226661696c73222c315d1a046a736f6e323730302d65383739343435376530366531616136303938346239303835306562333634392d303030303030303030303030303030302d303050019a011d2a120a056669727374100119e5cd000461ef8f9d580168beb5e48eac34a001beb5e48eac34a801f1b5e48eac34ba019302080a1241537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002d201076f757473696465d80101');
INSERT INTO quark.message VALUES (299758090000000021, 299758090000000021, 1798548560599, 6598573519632251649, 221845392002000, '\xd9533ef906db81ab18dde8d3954bc832', '\x6f757473696465', '\x', '\xa201580a0874726f75626c6564120b5b226661696c73222c315d1a046a736f6e323730302d65383739343435376530366531616136303938346239303835306562333634392d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000060, 299758090000000060, 1798548560955, 0, 4920612561105, '\x7b4c442e93a7345b46d1348e890f1953', '\x6f757473696465', '\x', '\x8201364f726465723a756e6b6e6f776e206f7574636f6d653a37623463343432653933613733343562343664313334386538393066313935338801059201470a04736167611a046a736f6e323730302d64303331323733363335633235663664383338306134383161616533363833642d303030303030303030303030303030302d303050019a011f2a120a056669727374100119e5cd000461ef8f9d580168f6b7e48eac347001a001f6b7e48eac34a801bbb8e48eac34ba018102080a123b537465704661696c65643a20746865207374657020227061792220686173206661696c65643a204f534572726f723a2070617920697320646f776e1abd017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a2270617920697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a22706179227d2c2274657874223a227468652073746570205c227061795c2220686173206661696c65643a204f534572726f723a2070617920697320646f776e222c2274797065223a22537465704661696c6564227d2002c20103706179c80101d201076f757473696465d80101');
INSERT INTO quark.message VALUES (299758090000000029, 299758090000000033, 1798548560755, 0, 0, '\x366951a734ad5dbfbc2cb6cb48dfafd4', '\x6f757473696465', '\x', '\x82010772657365727665880105c80101');
INSERT INTO quark.message VALUES (299758090000000029, 299758090000000034, 1798548560767, 0, 0, '\x2d49434a4c8532c7f7403c7105aa0c4b', '\x6f757473696465', '\x', '\x82010772657365727665880104a2011e2272657365727665206f66206661696c6564207769746820756e646f7322b80101c201a8010a054f7264657212116661696c6564207769746820756e646f731a8b010a046e6f746512205b2272657365727665206f66206661696c6564207769746820756e646f73225d1a046a736f6e20012a206462383032303734363630653462663361363338646464376666646261613464323730302d37666564363737343164366534393062353061366636616533626339656462662d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000029, 299758090000000036, 1798548560771, 0, 0, '\x94404aed83c2ef4edd5ca49a2d0b5df0', '\x6f757473696465', '\x', '\x820103706179880105c80101');
INSERT INTO quark.message VALUES (299758090000000029, 299758090000000037, 1798548560787, 0, 0, '\x72bd6f7dea5f6980f2a076c9f838931f', '\x6f757473696465', '\x', '\x820103706179880104a2011a22706179206f66206661696c6564207769746820756e646f7322b80102c201a4010a054f7264657212116661696c6564207769746820756e646f731a87010a046e6f7465121c5b22706179206f66206661696c6564207769746820756e646f73225d1a046a736f6e20012a206462383032303734363630653462663361363338646464376666646261613464323730302d37666564363737343164366534393062353061366636616533626339656462662d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000029, 299758090000000038, 1798548560807, 0, 0, '\x8764698cc79eacccfa9b9c3092048ec9', '\x6f757473696465', '\x', '\x82010473686970880104aa018702080a123d537465704661696c65643a2074686520737465702022736869702220686173206661696c65643a204f534572726f723a207368697020697320646f776e1ac1017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227368697020697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a2273686970227d2c2274657874223a227468652073746570205c22736869705c2220686173206661696c65643a204f534572726f723a207368697020697320646f776e222c2274797065223a22537465704661696c6564227d2002');
INSERT INTO quark.message VALUES (299758090000000039, 299758090000000039, 1798548560811, 0, 4920612561105, '\x91d4cf133119f36c8ba5a4f282527d27', '\x6f757473696465', '\x', '\x8201384f726465723a6661696c6564207769746820756e646f733a39316434636631333331313966333663386261356134663238323532376432378801059201470a04736167611a046a736f6e323730302d37666564363737343164366534393062353061366636616533626339656462662d303030303030303030303030303030302d303050019a011f2a120a056669727374100119e5cd000461ef8f9d580168cdb6e48eac347001a001ccb6e48eac34a801abb7e48eac34ba018702080a123d537465704661696c65643a2074686520737465702022736869702220686173206661696c65643a204f534572726f723a207368697020697320646f776e1ac1017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227368697020697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a2273686970227d2c2274657874223a227468652073746570205c22736869705c2220686173206661696c65643a204f534572726f723a207368697020697320646f776e222c2274797065223a22537465704661696c6564227d2002c80101d201076f757473696465d80101');
INSERT INTO quark.message VALUES (299758090000000051, 299758090000000055, 1798548560923, 0, 0, '\x143a9c2808e0d4dc4907f22846f49fad', '\x6f757473696465', '\x', '\x82010772657365727665880105c80101');
INSERT INTO quark.message VALUES (299758090000000051, 299758090000000056, 1798548560933, 0, 0, '\x4f423227ab2cf4d99826ce752c688029', '\x6f757473696465', '\x', '\x82010772657365727665880104a2011c2272657365727665206f6620756e6b6e6f776e206f7574636f6d6522b80101c201a4010a054f72646572120f756e6b6e6f776e206f7574636f6d651a89010a046e6f7465121e5b2272657365727665206f6620756e6b6e6f776e206f7574636f6d65225d1a046a736f6e20012a203763383632383238666135303461653739633961313130333665326562663062323730302d64303331323733363335633235663664383338306134383161616533363833642d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000051, 299758090000000058, 1798548560940, 0, 0, '\xa808093be0e099364c8ba7e0846cb82b', '\x6f757473696465', '\x', '\x820103706179880105c80101');
INSERT INTO quark.message VALUES (299758090000000051, 299758090000000059, 1798548560948, 0, 0, '\xaae3167a4a246ce8f595c618529eda63', '\x6f757473696465', '\x', '\x820103706179880104aa018102080a123b537465704661696c65643a20746865207374657020227061792220686173206661696c65643a204f534572726f723a2070617920697320646f776e1abd017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a2270617920697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a22706179227d2c2274657874223a227468652073746570205c227061795c2220686173206661696c65643a204f534572726f723a2070617920697320646f776e222c2274797065223a22537465704661696c6564227d2002');
INSERT INTO quark.message VALUES (299758090000000051, 299758090000000051, 1798548560903, 3556215460108567984, 221845392002000, '\x8659ad625352d44399da010d0cf119b9', '\x6f757473696465', '\x', '\xa2015c0a047361676112135b226661696c7320616c77617973222c22225d1a046a736f6e323730302d64303331323733363335633235663664383338306134383161616533363833642d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000067, 299758090000000072, 1798548561104, 0, 0, '\xc8764c6e5663aff0cfbe842d372720b0', '\x6f757473696465', '\x', '\x82010772657365727665880104a201162272657365727665206f662063616e63656c6c656422b80101c20198010a054f72646572120963616e63656c6c65641a83010a046e6f746512185b2272657365727665206f662063616e63656c6c6564225d1a046a736f6e20012a203231346531636531323930613431656138313731613739373264343434383163323730302d33633865613166383231383733393964363838396332636638353230623863622d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000067, 299758090000000071, 1798548561091, 0, 0, '\xd095c97e90b2a227e3b3b97f6ee5498b', '\x6f757473696465', '\x', '\x82010772657365727665880105c80101');
INSERT INTO quark.message VALUES (299758090000000067, 299758090000000074, 1798548561110, 0, 0, '\x69f3a27fa4d7df3e8ca1168fcad7d61d', '\x6f757473696465', '\x', '\x820103706179880105c80101');
INSERT INTO quark.message VALUES (299758090000000067, 299758090000000075, 1798548561114, 0, 0, '\x8b3d8149b6fe85e8bce8057edf4119f6', '\x6f757473696465', '\x', '\x820103706179880104a2011222706179206f662063616e63656c6c656422b80102c20193010a054f72646572120963616e63656c6c65641a7f0a046e6f746512145b22706179206f662063616e63656c6c6564225d1a046a736f6e20012a203231346531636531323930613431656138313731613739373264343434383163323730302d33633865613166383231383733393964363838396332636638353230623863622d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000067, 299758090000000076, 1798548561118, 0, 0, '\x0dd3f9cf6e8bb20372c7772d8207b5c2', '\x6f757473696465', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000079, 299758090000000079, 1798548561249, 0, 0, '\x75dcad9aa96b5622cf5aa4173adfc74a', '\x6f757473696465', '\x', '\xa201580a0874726f75626c6564120b5b2268616e6773222c325d1a046a736f6e323730302d37316339633566626433383038303761366662326333376666646563383766312d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000077, 299758090000000077, 1798548561224, 2060673853282634786, 221845392000000, '\x434542604c8b28595519e54ceb9f24bc', '\x6f757473696465', '\x2a120a056669727374100119e5cd000461ef8f9d580168c8bae48eac34', '\x0a0874726f75626c6564120b5b2268616e6773222c325d1a046a736f6e323730302d37316339633566626433383038303761366662326333376666646563383766312d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000079, 299758090000000080, 1798548561291, 0, 0, '\xfb4566eca3d28c08f81a2439670099e2', '\x6f757473696465', '\x', '\x8201056669727374880104a20112226669727374206f662072756e6e696e6722');
INSERT INTO quark.message VALUES (299758090000000083, 299758090000000083, 1798548561384, 0, 0, '\xe510492e7e5f4acf20b0dadc856b51d1', '\x6f757473696465', '\x', '\xa201550a0473616761120c5b2268616e6773222c22225d1a046a736f6e323730302d35656334643665313934613336643762353131326537303133626632393666322d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000128, 299758090000000130, 1798548562253, 0, 0, '\xe72b57ca664ade50955a1bd7d2cf3472', '\x6f757473696465', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000081, 299758090000000081, 1798548561297, 3146181721975291245, 221845392000000, '\x034cdb7c4f510d1497a2defa85deb780', '\x6f757473696465', '\x2a120a056669727374100119e5cd000461ef8f9d58016891bbe48eac347001', '\x0a0473616761120c5b2268616e6773222c22225d1a046a736f6e323730302d35656334643665313934613336643762353131326537303133626632393666322d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000083, 299758090000000087, 1798548561399, 0, 0, '\x872d785769e4b86d19c4524da16df030', '\x6f757473696465', '\x', '\x82010772657365727665880105c80101');
INSERT INTO quark.message VALUES (299758090000000083, 299758090000000089, 1798548561598, 0, 0, '\xf68023d3ae4f5eafb9a3a190be246ac2', '\x6f757473696465', '\x', '\x82010772657365727665880104a2011e2272657365727665206f662072756e6e696e67207769746820756e646f22b80101c201a8010a054f72646572121172756e6e696e67207769746820756e646f1a8b010a046e6f746512205b2272657365727665206f662072756e6e696e67207769746820756e646f225d1a046a736f6e20012a203831333337663566326332633432633362613361313736386330326530366236323730302d35656334643665313934613336643762353131326537303133626632393666322d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000091, 299758090000000091, 1798548561608, 0, 0, '\x973b67b2d92d72d108ce265bd4df1ea8', '\x6f757473696465', '\x', '\xa201550a076c696d6974656412095b2268616e6773225d1a046a736f6e323730302d61353634386565316337303136383331633937326537323531343164376330622d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000088, 299758090000000088, 1798548561411, 490385919782661192, 221845392000000, '\x26e0ab62aaee08158ab33feef55385c0', '\x6f757473696465', '\x2a120a056669727374100119e5cd000461ef8f9d580168dabce48eac34', '\x0a076c696d6974656412095b2268616e6773225d1a046a736f6e323730302d61353634386565316337303136383331633937326537323531343164376330622d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000083, 299758090000000093, 1798548561618, 0, 0, '\x991c0d759a21d1b33ca2a8ba4d176191', '\x6f757473696465', '\x', '\x820103706179880105c80101');
INSERT INTO quark.message VALUES (299758090000000091, 299758090000000094, 1798548561643, 0, 0, '\xd627c542e39e6d142609e2f1ffbf367a', '\x6f757473696465', '\x', '\x8201056669727374880104a20115226669727374206f6620686f6c647320736c6f7422');
INSERT INTO quark.message VALUES (299758090000000091, 299758090000000097, 1798548561650, 0, 0, '\xa9ad4d09db2455333566d3a3bc5f18cb', '\x6f757473696465', '\x', '\x8201067365636f6e64880107b00101d201046f6e652f');
INSERT INTO quark.message VALUES (299758090000000091, 299758090000000105, 1798548561675, 0, 0, '\xa7e434a40b7ecd0d07802ee8e2a8e002', '\x6f757473696465', '\x', '\x8201067365636f6e64880108b00101d201046f6e652f');
INSERT INTO quark.message VALUES (299758090000000116, 299758090000000116, 1798548561902, 6807157289714819802, 221845392000000, '\xca21ffbeb74929a6f3ede6ed02c5f295', '\x6f757473696465', '\x580168efbfe48eac34', '\x0a05736c656570120c5b313537363830303030305d1a046a736f6e323730302d65643239646436656430343062626438393564373133343033346537653866362d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000108, 299758090000000109, 1798548561791, 0, 0, '\x3bfae1b6a37ce270c76f2fbf61c3a285', '\x6f757473696465', '\x', '\x8201056669727374880104a20119226669727374206f6620776169747320666f7220736c6f7422');
INSERT INTO quark.message VALUES (299758090000000108, 299758090000000112, 1798548561799, 0, 0, '\x861adc1a67703c6908207a28472d3af3', '\x6f757473696465', '\x', '\x8201067365636f6e64880107b00101d201046f6e652f');
INSERT INTO quark.message VALUES (299758090000000113, 299758090000000113, 1798548561815, 0, 221845392000000, '\x7117cd9a37f0908715dfec82ff9a5135', NULL, '\x', '\x82012037313137636439613337663039303837313564666563383266663961353133359201354f726465723a776169747320666f7220736c6f743a63353266396166613661333830636436326132343730623030623035303161379a01168201067365636f6e64880108b00101d201046f6e652fa201020801');
INSERT INTO quark.message VALUES (299758090000000121, 299758090000000121, 1798548562034, 8747911708843654388, 221845392000000, '\x50c5d7ee14f8c8873876b0b4194b2883', '\x6f757473696465', '\x580168f2c0e48eac34', '\x0a05736c65657012065b333630305d1a046a736f6e323730302d64636231313734333931373534623663303832373666326431643033393735322d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000118, 299758090000000119, 1798548561970, 0, 0, '\xe678d29433b94d801fba28734d260646', '\x6f757473696465', '\x', '\x8201056669727374880104a20113226669727374206f6620736c656570696e6722');
INSERT INTO quark.message VALUES (299758090000000118, 299758090000000120, 1798548561974, 0, 0, '\xd75db94c7f471a962492b860ef1faf40', '\x6f757473696465', '\x', '\x8201056e696768748801019001b7f0ce939e62');
INSERT INTO quark.message VALUES (299758090000000126, 299758090000000126, 1798548562182, 6285922438217147826, 221845392001000, '\x096906db900d3c69f3430784106e2fe4', '\x6f757473696465', '\x58016210d751713988987e9331980363e24189ce6886c2e48eac34', '\x0a047761697412035b305d1a046a736f6e323730302d37343031343937636565366338316164633162616230356137643234313736372d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000123, 299758090000000124, 1798548562055, 0, 0, '\xdf09cd14babd66f0dda08880a9052336', '\x6f757473696465', '\x', '\x8201056669727374880104a20114226669727374206f66206f766572736c65707422');
INSERT INTO quark.message VALUES (299758090000000123, 299758090000000125, 1798548562066, 0, 0, '\xb445ae9a9f2b02f2e597fa85074138ea', '\x6f757473696465', '\x', '\x8201056e6967687488010190018f9ec090ac34');
INSERT INTO quark.message VALUES (299758090000000131, 299758090000000131, 1798548562370, 7095827713700544583, 221845392001000, '\xbe0ebfd393d6f9e5163f3eca5f7e4e47', '\x6f757473696465', '\x58016210d751713988987e9331980363e24189ce68c2c3e48eac34', '\x0a0477616974120c5b313537363830303030305d1a046a736f6e323730302d64353063663732613439376563663661356637653861303033386630623330322d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000128, 299758090000000129, 1798548562242, 0, 0, '\xa55d3f79556938347c97479fd90b7efd', '\x6f757473696465', '\x', '\x8201056669727374880104a20110226669727374206f6620776169747322');
INSERT INTO quark.message VALUES (299758090000000136, 299758090000000136, 1798548562499, 1793805032340283903, 221845392001000, '\xf7ff1187624bc3bfa42a833fb3000a5b', '\x6f757473696465', '\x58016210d751713988987e9331980363e24189ce68c3c4e48eac34', '\x0a10776169745f77697468696e5f737465701a046a736f6e323730302d62376131383165646433333835383963636161663035616430323337623536612d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000133, 299758090000000134, 1798548562388, 0, 0, '\x75cc036fd8f20350dccecfce067538d4', '\x6f757473696465', '\x', '\x8201056669727374880104a2011d226669727374206f6620776169747320776974682074696d656f757422');
INSERT INTO quark.message VALUES (299758090000000133, 299758090000000135, 1798548562394, 0, 0, '\x38624e598806ec2a2c9585d92ebbce17', '\x6f757473696465', '\x', '\x8201056e6f7465648801019001d8f3ce939e62');
INSERT INTO quark.message VALUES (299758090000000141, 299758090000000141, 1798548562643, 3935117830444266520, 221845392001000, '\x2c2d218a8f4403c13cffcf61817ae561', '\x6f757473696465', '\x58016210d751713988987e9331980363e24189ce68dec5e48eac34', '\x0a10776169745f666f725f74696d656f75741a046a736f6e323730302d65376439646365386166636239653237653837356464383435393438616231642d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000138, 299758090000000139, 1798548562523, 0, 0, '\xcd195aab93ecb58126e6c81371df19f6', '\x6f757473696465', '\x', '\x82010b6f757465720a696e6e6572880104a2011c22696e6e6572206f662077616974732077697468696e207374657022');
INSERT INTO quark.message VALUES (299758090000000138, 299758090000000140, 1798548562525, 0, 0, '\x6ffa09d1e88d7ea0e192cc32cc70c5b3', '\x6f757473696465', '\x', '\x82010b6f757465720a6e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000147, 299758090000000147, 1798548562830, 5022760248007035858, 221845392000000, '\x8a562f30ca1e5f5fc736c6ad796bb3fe', '\x6f757473696465', '\x5801688ec7e48eac34', '\x0a06706172656e741a046a736f6e323730302d61316134316132353361643962643931636230633765316564343566623435652d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000144, 299758090000000145, 1798548562674, 0, 0, '\x7d28ff66aaf13951e7e3a0745c69b867', '\x6f757473696465', '\x', '\x8201056669727374880104a20116226669727374206f66206861732074696d656f757422');
INSERT INTO quark.message VALUES (299758090000000144, 299758090000000146, 1798548562686, 0, 0, '\x833ce18998f9bc4a08ee265337bd844d', '\x6f757473696465', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000149, 299758090000000150, 1798548562851, 0, 0, '\x4881ac4e0136876883c6898accd88da2', '\x6f757473696465', '\x', '\x8201056669727374880104a2011a226669727374206f6620776169747320666f72206368696c6422');
INSERT INTO quark.message VALUES (299758090000000149, 299758090000000153, 1798548562858, 0, 0, '\x36d4f49aebdfb13c80e134161f8c6804', '\x6f757473696465', '\x', '\x8201056368696c64880105d2013e506172743a6368696c64206f6620776169747320666f72206368696c643a3761306637663961626335316665336433623138666132303364393763656230');
INSERT INTO quark.message VALUES (299758090000000171, 299758090000000217, 1798548563891, 0, 0, '\x20d3eac3bf25f9cf0c45d4ac947bb985', '\x6f757473696465', '\x', '\x0a0673696d706c6512075b22746561225d1a046a736f6e323730302d62383465636264313366663765346235396566373765303464373239623235632d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000106, 299758090000000106, 1798548561750, 8522614917550514455, 221845392000000, '\xc52f9afa6a380cd62a2470b00b0501a7', '\x6f757473696465', '\x580168d6bee48eac34', '\x0a076c696d6974656412045b22225d1a046a736f6e323730302d36353436613839313466623335323832363537613632366233313736306632392d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000118, 299758090000000118, 1798548561913, 8214940154045623582, 3375348561975, '\xe8054c10e91a74fb354d6f9f3a972b4f', '\x6f757473696465', '\x', '\xa201560a05736c656570120c5b313537363830303030305d1a046a736f6e323730302d65643239646436656430343062626438393564373133343033346537653866362d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000123, 299758090000000123, 1798548562046, 2894770639943084029, 1798552162063, '\x410992a0641502c90654e372391dbd5e', '\x6f757473696465', '\x', '\xa201500a05736c65657012065b333630305d1a046a736f6e323730302d64636231313734333931373534623663303832373666326431643033393735322d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000128, 299758090000000128, 1798548562211, 4215784843937021371, 221845392000000, '\x8a472386fe3d28719b4a5b2207aea04d', '\x6f757473696465', '\x', '\xa2014c0a047761697412035b305d1a046a736f6e323730302d37343031343937636565366338316164633162616230356137643234313736372d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000133, 299758090000000133, 1798548562379, 5657859836743278628, 3375348562392, '\x9db2c24c73716a5b6c3538f4e7d0a408', '\x6f757473696465', '\x', '\xa201550a0477616974120c5b313537363830303030305d1a046a736f6e323730302d64353063663732613439376563663661356637653861303033386630623330322d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000138, 299758090000000138, 1798548562509, 5159613701670196842, 221845392000000, '\xff2c3e6d30696a83d31c74d9ba3a0461', '\x6f757473696465', '\x', '\xa201530a10776169745f77697468696e5f737465701a046a736f6e323730302d62376131383165646433333835383963636161663035616430323337623536612d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000144, 299758090000000144, 1798548562660, 7690323505174245997, 3375348562654, '\xb2faf28c3e45fa9af85266bb49bc71fd', '\x6f757473696465', '\x', '\xa201530a10776169745f666f725f74696d656f75741a046a736f6e323730302d65376439646365386166636239653237653837356464383435393438616231642d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000149, 299758090000000149, 1798548562845, 8792067621809543791, 221845392000000, '\x251d22333ec82e5b08f419fcf8268c32', '\x6f757473696465', '\x', '\xa201490a06706172656e741a046a736f6e323730302d61316134316132353361643962643931636230633765316564343566623435652d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000166, 299758090000000166, 1798548563091, 6620431117281017693, 221845392000000, '\x9cf8283fc94550260e9b1ea0f83d2ba3', '\x6f757473696465', '\x58016896c9e48eac34', '\x0a0874726f75626c6564120b5b226661696c73222c325d1a046a736f6e323730302d32356638336165346132613634333963383165356134623063663935346132652d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000156, 299758090000000157, 1798548562879, 0, 0, '\x2e53e05e9712e36f25e734f75cdd4a62', '\x4f726465722f776169747320666f72206368696c64', '\x', '\x820103637574880104a2012122637574206f66206368696c64206f6620776169747320666f72206368696c6422');
INSERT INTO quark.message VALUES (299758090000000156, 299758090000000158, 1798548562886, 0, 0, '\xe16ec0a64274a7dfd1e4013f68b23d81', '\x4f726465722f776169747320666f72206368696c64', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000161, 299758090000000162, 1798548562976, 0, 0, '\x5efbde81144b45bc7a0441def04486fc', '\x6f757473696465', '\x', '\x8201056669727374880104a20115226669727374206f66206a6f622070617573657322');
INSERT INTO quark.message VALUES (299758090000000159, 299758090000000159, 1798548562962, 5226468671954404268, 221845392000000, '\x5c432e2825e131755559554136cd953a', '\x6f757473696465', '\x080118b0c8e48eac3422154f534572726f723a20636f646520697320646f776e3801400148b0c8e48eac3458016892c8e48eac34', '\x0a156661696c5f6f7574736964655f6f665f73746570731a046a736f6e323730302d30383934353165616631316537333437313639366361303266343437353232302d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000161, 299758090000000161, 1798548562970, 3854267661526766622, 3375348562992, '\x6b2f6bbea721ebdf261fafc564905ecb', '\x6f757473696465', '\x', '\xa201580a156661696c5f6f7574736964655f6f665f73746570731a046a736f6e323730302d30383934353165616631316537333437313639366361303266343437353232302d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000171, 299758090000000171, 1798548563250, 8615936334134737286, 221845392001000, '\x79ca6cd64a7211abd172282176e2d0cb', '\x6f757473696465', '\x58016210d751713988987e9331980363e24189ce68b2cae48eac34', '\x0a047761697412035b305d1a046a736f6e323730302d33393338303461663832363338643964643334373563306238633339373062312d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000168, 299758090000000169, 1798548563125, 0, 0, '\x446c5e428c0adb076152d474294ae024', '\x6f757473696465', '\x', '\x8201056669727374880104a20116226669727374206f6620737465702070617573657322');
INSERT INTO quark.message VALUES (299758090000000168, 299758090000000170, 1798548563134, 0, 0, '\xb2a92db5bd87358b4792ab8eb1e3d18e', '\x6f757473696465', '\x', '\x8201067365636f6e648801039001bbf9ce939e629a012d080118bbc9e48eac3422174f534572726f723a207365636f6e6420697320646f776e3801400148bbc9e48eac34b00101');
INSERT INTO quark.message VALUES (299758090000000176, 299758090000000176, 1798548563408, 8563955934451760276, 221845392001000, '\x300f0687c25b758bad8cc3e44924d069', '\x6f757473696465', '\x58016210d751713988987e9331980363e24189ce68d1cbe48eac347001', '\x0a0473616761120b5b22222c2277616974225d1a046a736f6e323730302d65323131613337363735313436386239373932663639303063626561313736622d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000173, 299758090000000174, 1798548563277, 0, 0, '\x986a72076227e66af9f3be32b09e053d', '\x6f757473696465', '\x', '\x8201056669727374880104a20119226669727374206f66206265666f726520616e6f7468657222');
INSERT INTO quark.message VALUES (299758090000000173, 299758090000000175, 1798548563284, 0, 0, '\xdeeb0ad3617446298cab3ccb09e05d65', '\x6f757473696465', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000197, 299758090000000197, 1798548563624, 4741729670398521012, 221845392002000, '\x3caa356659acf9fd1c0bef7f83f67c19', '\x4f726465722f6f7574636f6d6520696e20696e626f78', '\x', '\xa201ab010a046d616b651a046a736f6e2a203138616535393831316564383430646661346234653661616132376237326637323730302d64346230373637643738333939653533373138376237303063336363373365642d303030303030303030303030303030302d303050015a400a374f726465723a6f7574636f6d6520696e20696e626f783a616365323036663636333636356630623361383366373335613231646434626312056368696c64');
INSERT INTO quark.message VALUES (299758090000000188, 299758090000000188, 1798548563540, 3520344824889130763, 221845392000000, '\xace206f663665f0b3a83f735a21dd4bc', '\x6f757473696465', '\x580168d4cce48eac34', '\x0a06706172656e741a046a736f6e323730302d64346230373637643738333939653533373138376237303063336363373365642d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000178, 299758090000000182, 1798548563431, 0, 0, '\xb60ae092f1794316d340f8dbd033ac64', '\x6f757473696465', '\x', '\x82010772657365727665880105c80101');
INSERT INTO quark.message VALUES (299758090000000178, 299758090000000183, 1798548563438, 0, 0, '\xed3942f5cd71dd2c5d33ad70bff43275', '\x6f757473696465', '\x', '\x82010772657365727665880104a201222272657365727665206f662063616e63656c6c6174696f6e20696e20696e626f7822b80101c201b0010a054f72646572121563616e63656c6c6174696f6e20696e20696e626f781a8f010a046e6f746512245b2272657365727665206f662063616e63656c6c6174696f6e20696e20696e626f78225d1a046a736f6e20012a203764636532333861623334373439313961326637363438616664373361643764323730302d65323131613337363735313436386239373932663639303063626561313736622d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000178, 299758090000000185, 1798548563445, 0, 0, '\xc00b982698260f120c6703dc93c46fba', '\x6f757473696465', '\x', '\x820103706179880105c80101');
INSERT INTO quark.message VALUES (299758090000000178, 299758090000000186, 1798548563454, 0, 0, '\x11cdcabe6626f6509fcca7d8b40f3d7a', '\x6f757473696465', '\x', '\x820103706179880104a2011e22706179206f662063616e63656c6c6174696f6e20696e20696e626f7822b80102c201ac010a054f72646572121563616e63656c6c6174696f6e20696e20696e626f781a8b010a046e6f746512205b22706179206f662063616e63656c6c6174696f6e20696e20696e626f78225d1a046a736f6e20012a203764636532333861623334373439313961326637363438616664373361643764323730302d65323131613337363735313436386239373932663639303063626561313736622d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000178, 299758090000000187, 1798548563460, 0, 0, '\xb4fd1ab39436c792ec62111381be894c', '\x6f757473696465', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000190, 299758090000000191, 1798548563580, 0, 0, '\x34d1207335f0ee281315706fa722252b', '\x6f757473696465', '\x', '\x8201056669727374880104a2011b226669727374206f66206f7574636f6d6520696e20696e626f7822');
INSERT INTO quark.message VALUES (299758090000000190, 299758090000000194, 1798548563587, 0, 0, '\x0c499a0c7d8122831c50023150cb5177', '\x6f757473696465', '\x', '\x8201056368696c64880105d2013f506172743a6368696c64206f66206f7574636f6d6520696e20696e626f783a6230303034343732393934363932343838373064303461333537666332623434');
INSERT INTO quark.message VALUES (299758090000000202, 299758090000000202, 1798548563717, 2022364946482088550, 221845392002000, '\x3fbbd495e55bc6c722b3f90bc7875392', '\x6f757473696465', '\x', '\xa201580a0874726f75626c6564120b5b226661696c73222c315d1a046a736f6e323730302d63613139343937326163336632643130353765316639313461646465373935662d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000197, 299758090000000198, 1798548563633, 0, 0, '\xc5e996e53c5bee8a7e37016799fbf183', '\x4f726465722f6f7574636f6d6520696e20696e626f78', '\x', '\x820103637574880104a2012222637574206f66206368696c64206f66206f7574636f6d6520696e20696e626f7822');
INSERT INTO quark.message VALUES (299758090000000197, 299758090000000199, 1798548563636, 0, 0, '\x10173aa1683d32115f4afa3659b6c6c7', '\x4f726465722f6f7574636f6d6520696e20696e626f78', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000202, 299758090000000203, 1798548563734, 0, 0, '\x81b1bc47dc73184c1cbb7c24a2412d10', '\x6f757473696465', '\x', '\x8201056669727374880104a20119226669727374206f6620726574727920696e20696e626f7822');
INSERT INTO quark.message VALUES (299758090000000202, 299758090000000204, 1798548563745, 0, 0, '\x80238206f9814f515652e4d321b39824', '\x6f757473696465', '\x', '\x8201067365636f6e64880104aa019302080a1241537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002');
INSERT INTO quark.message VALUES (299758090000000205, 299758090000000205, 1798548563754, 0, 4920612564105, '\xdd2fd10c97344fc5fbe521f98712c542', '\x6f757473696465', '\x', '\x8201354f726465723a726574727920696e20696e626f783a64643266643130633937333434666335666265353231663938373132633534328801059201580a0874726f75626c6564120b5b226661696c73222c315d1a046a736f6e323730302d63613139343937326163336632643130353765316639313461646465373935662d303030303030303030303030303030302d303050019a011d2a120a056669727374100119e5cd000461ef8f9d580168eecde48eac34a001e9cde48eac34a801aacee48eac34ba019302080a1241537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224f534572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204f534572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002d201076f757473696465d80101');
INSERT INTO quark.message VALUES (299758090000000209, 299758090000000209, 1798548563890, 0, 4920612564006, '\x6c315829a57fdeabbceecb78e163d907', '\x6f757473696465', '\x', '\x8201304f726465723a63616e63656c6c65643a36633331353832396135376664656162626365656362373865313633643930378801069201470a04736167611a046a736f6e323730302d33633865613166383231383733393964363838396332636638353230623863622d303030303030303030303030303030302d303050019a010b5801689bb9e48eac347001a0019bb9e48eac34a801b2cfe48eac34ba01130807120d7761732063616e63656c6c65642003c80101d201076f757473696465d80101');
INSERT INTO quark.message VALUES (299758090000000067, 299758090000000067, 1798548561086, 8854451681850566736, 221845392002000, '\xeccd1308f54fd52aa4bacf4a0a0d4d86', '\x6f757473696465', '\x', '\xa201540a0473616761120b5b22222c2277616974225d1a046a736f6e323730302d33633865613166383231383733393964363838396332636638353230623863622d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000152, 299758090000000152, 1798548562858, 6319236602677495295, 221845392001000, '\x7a0f7f9abc51fe3d3b18fa203d97ceb0', '\x4f726465722f776169747320666f72206368696c64', '\x58016210d751713988987e9331980363e24189ce68aec7e48eac34', '\x0a046d616b651a046a736f6e2a206631343533616364373565333432333138393238386638333664323632663038323730302d61316134316132353361643962643931636230633765316564343566623435652d303030303030303030303030303030302d303050015a3f0a364f726465723a776169747320666f72206368696c643a386135363266333063613165356635666337333663366164373936626233666512056368696c64');
INSERT INTO quark.message VALUES (299758090000000168, 299758090000000168, 1798548563111, 628413931087937999, 3375348563131, '\xc49abe951cc7d6caeb052a08b7793e44', '\x6f757473696465', '\x', '\xa201580a0874726f75626c6564120b5b226661696c73222c325d1a046a736f6e323730302d32356638336165346132613634333963383165356134623063663935346132652d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000173, 299758090000000173, 1798548563263, 1808552911812644075, 221845392000000, '\x366aa45d3a53c56e1e60889f19799bfd', '\x6f757473696465', '\x', '\xa2014c0a047761697412035b305d1a046a736f6e323730302d33393338303461663832363338643964643334373563306238633339373062312d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000178, 299758090000000178, 1798548563427, 3212024596976369053, 221845392000000, '\x50ecb5ef6f983dbe65159913b3cdb074', '\x6f757473696465', '\x', '\xa201540a0473616761120b5b22222c2277616974225d1a046a736f6e323730302d65323131613337363735313436386239373932663639303063626561313736622d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000190, 299758090000000190, 1798548563566, 8865296792229982244, 221845392000000, '\x305ad8910ebd9825f084d62c15bda092', '\x6f757473696465', '\x', '\xa201490a06706172656e741a046a736f6e323730302d64346230373637643738333939653533373138376237303063336363373365642d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000229, 299758090000000229, 1798548563954, 2693309319556777763, 0, '\x20254a28f6e381ebe59b909f81bc6b3b', '\x6f757473696465', '\x0801188fd0e48eac34221a4c6f6f6b75704572726f723a206e6f2073756368206f7264657230f2d7f4da9a8f014001488fd0e48eac3468f2cfe48eac34', '\x0a05706c61696e120f5b22697320676976656e207570225d1a046a736f6e323730302d30343134396264303337326266623831663932396365316234656236386163662d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000231, 299758090000000231, 1798548563990, 3178443376129839640, 0, '\x149b2f9de161ef44e76a7e708a007eab', '\x6f757473696465', '\x2a120a056669727374100119e5cd000461ef8f9d3096d8f4da9a8f016896d0e48eac34', '\x0a05706c61696e12095b2268616e6773225d1a046a736f6e323730302d30383935633837343866396637616330343933353561613466333630656164622d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000108, 299758090000000108, 1798548561778, 3338114768179055730, 221845392000000, '\x41a8d9b9fd02ec880b4e4fc983b4b95c', '\x6f757473696465', '\x', '\xa201500a076c696d6974656412045b22225d1a046a736f6e323730302d36353436613839313466623335323832363537613632366233313736306632392d303030303030303030303030303030302d30305001');
INSERT INTO quark.message VALUES (299758090000000156, 299758090000000156, 1798548562872, 1766777487149628420, 221845392000000, '\x2f7d392ff7bf75049b7b38a486752729', '\x4f726465722f776169747320666f72206368696c64', '\x', '\xa201aa010a046d616b651a046a736f6e2a206631343533616364373565333432333138393238386638333664323632663038323730302d61316134316132353361643962643931636230633765316564343566623435652d303030303030303030303030303030302d303050015a3f0a364f726465723a776169747320666f72206368696c643a386135363266333063613165356635666337333663366164373936626233666512056368696c64');
INSERT INTO quark.message VALUES (299758090000000277, 299758090000000279, 1798548600041, 0, 0, '\x1044d3432bbcd3690aab71164fb69b44', '\x4f726465722f63726f6e', '\x', '\x820105636f756e74880104a2010131');
INSERT INTO quark.message VALUES (299758090000000277, 299758090000000281, 1798548600057, 0, 0, '\xadd603af46a3af18821d49cce9b15a7c', '\x4f726465722f63726f6e', '\x', '\x820106796561726c79880104a201046e756c6c');
INSERT INTO quark.message VALUES (299758090000000277, 299758090000000282, 1798548600068, 0, 0, '\x0bfffcc7ef778b8218457797966601bc', '\x4f726465722f63726f6e', '\x', '\x8201056669727374880104a2010f226669727374206f662063726f6e22');
INSERT INTO quark.message VALUES (299758090000000277, 299758090000000283, 1798548600078, 0, 0, '\xb2b290a9633e67b8dbb4a5ea1a826083', '\x4f726465722f63726f6e', '\x', '\x8201056e6f746564880101');
INSERT INTO quark.message VALUES (299758090000000274, 299758090000000274, 1798548600022, 6482823511036765586, 221845392001000, '\x0dbb5bd77325c878a2c6dcfe48928762', '\x4f726465722f63726f6e', '\x58016210f3fa703356fa8b7b71abcfb098a376ae68dfe9e68eac34', '\x0a085f6e696768746c791a046a736f6e200162110a085f6e696768746c7910c0e9e68eac34');
INSERT INTO quark.message VALUES (299758090000000277, 299758090000000277, 1798548600038, 698949741583551714, 221845392000000, '\x9ad68b5867f6e98c7fe8cfc688059c7a', '\x4f726465722f63726f6e', '\x', '\xa201250a085f6e696768746c791a046a736f6e200162110a085f6e696768746c7910c0e9e68eac34');
INSERT INTO quark.message VALUES (299758090000000220, 299758090000000222, 1798548563927, 0, 0, '\xc8bbc81782bbf9308bc44af8267a7eb0', NULL, '\x', '\x0a0673696d706c6512075b22746561225d1a046a736f6e20012a164e7431507242684b316a424f31303030303030303030323730302d38373035346266653466323138613763396663346339653962313566346437612d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000220, 299758090000000221, 1798548563927, 2579442937566132272, 3375348563982, '\xbef20a7e2ae5b1bec8aa0df2478c45b6', NULL, '\x0801188ed0e48eac3422184f534572726f723a206d65737361676520697320646f776e38014001488ed0e48eac34', '\x0a085f6d6573736167651a046a736f6e20012a164e7431507242684b316a424f31303030303030303030323730302d38373035346266653466323138613763396663346339653962313566346437612d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000197, 299758090000000291, 1798548615442, 0, 0, '\x99f0820e9c3462b70ee7658fb4689c47', '\x4f726465722f6f7574636f6d6520696e20696e626f78', '\x', '\x8201056e6f746564880104a201085b226d616465225d');
INSERT INTO quark.message VALUES (299758090000000292, 299758090000000292, 1798548615455, 0, 0, '\x9ff102c0a13d67b56c23733edeb762c4', NULL, '\x', '\x820120616365323036663636333636356630623361383366373335613231646434626392011b8201056368696c64880106a20106226d61646522d201046a736f6e');
INSERT INTO quark.message VALUES (299758090000000293, 299758090000000293, 1798548615455, 0, 4920612616003, '\xb000447299469248870d04a357fc2b44', '\x4f726465722f6f7574636f6d6520696e20696e626f78', '\x', '\x82013f506172743a6368696c64206f66206f7574636f6d6520696e20696e626f783a62303030343437323939343639323438383730643034613335376663326234348801039201ab010a046d616b651a046a736f6e2a203138616535393831316564383430646661346234653661616132376237326637323730302d64346230373637643738333939653533373138376237303063336363373365642d303030303030303030303030303030302d303050015a400a374f726465723a6f7574636f6d6520696e20696e626f783a616365323036663636333636356630623361383366373335613231646434626312056368696c649a011e2a130a067365636f6e64100119155ff895a06e6f7558016892cde48eac34a00183cde48eac34a8019fe2e78eac34b20106226d61646522d201164f726465722f6f7574636f6d6520696e20696e626f78d80101');
INSERT INTO quark.message VALUES (299758090000000296, 299758090000000296, 1798548615472, 0, 0, '\x4847fc1825abdca46b7892a09027f009', NULL, '\x', '\x0a0673696d706c6512075b22746561225d1a046a736f6e2a1676547578765a356d6b6e383430303030303030303030323730302d30646232333039306265313165373436663362613166636362373863346630622d303030303030303030303030303030302d3030');
INSERT INTO quark.message VALUES (299758090000000297, 299758090000000297, 1798548616116, 0, 0, '\x5a0e0f88d80da3d4dbff4eae04aa9832', NULL, '\x', '\x820120333030663036383763323562373538626164386363336534343932346430363992011988010aaa01130807120d7761732063616e63656c6c65642003');
INSERT INTO quark.message VALUES (299758090000000298, 299758090000000298, 1798548616782, 0, 0, '\x172db025475b8b416fe1747a2ce37b62', NULL, '\x', '\x8201206464326664313063393733343466633566626535323166393837313263353432880101920100');
INSERT INTO quark.message VALUES (-549165834595048054, 299758090000000299, 1798548616976, 0, 0, '\x9106d6b5fef640bdb9618e8b97d7b47c', '\x4f72646572', '\x696e20696e74616b65', '\x0a0673696d706c6512075b22746561225d1a046a736f6e5001');
INSERT INTO quark.queue VALUES (299758090000000009, 1, 299758090000000009, 1798548560355, 4920612561003, NULL, 27, 'kept', 'Order', 'done', '\x1f33693308966a0640066c66da704efebdae4bc7e795c8a070b35baadfcae599', '\x656e6465642d3733373337663733303939663439393463353162336232376365366131383733');
INSERT INTO quark.queue VALUES (299758090000000003, 5, 299758090000000003, 1798548560296, 221845392002000, NULL, 27, 'kept', 'Order', 'done', '\x488a42269284b2ecb33cab1042f119a94f69cf1a76a883f91e2d4a1a93121b76', '\x6a6f75726e616c2d3733373337663733303939663439393463353162336232376365366131383733');
INSERT INTO quark.queue VALUES (299758090000000016, 1, 299758090000000016, 1798548560457, 4920612561004, NULL, 117, 'kept', 'Order', 'refused', '\x3167a8613b1fd84ddf17e520f970df01a364bab297e66980b7a271a776bbb771', '\x656e6465642d3062336161353530343665393331393835333466303931626133356165303163');
INSERT INTO quark.queue VALUES (299758090000000014, 2, 299758090000000014, 1798548560440, 221845392002000, NULL, 117, 'kept', 'Order', 'refused', '\x95d5ea50f925f284aa4729b06119029c78476859fab216019f7ad038a20c1f93', '\x6a6f75726e616c2d3062336161353530343665393331393835333466303931626133356165303163');
INSERT INTO quark.queue VALUES (299758090000000116, 1, 299758090000000116, 1798548561902, 221845392000000, NULL, 672, 'kept', 'Order', 'sleeping', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000024, 1, 299758090000000024, 1798548560625, 4920612561105, NULL, 551, 'kept', 'Order', 'failed', '\x9aa370c853f581c9c113881f2ce49775746dd6208755822e5ce0446ebdc2e268', '\x656e6465642d3436316631343766653033383138643835613262353065356333323138393733');
INSERT INTO quark.queue VALUES (299758090000000021, 3, 299758090000000021, 1798548560599, 221845392002000, NULL, 551, 'kept', 'Order', 'failed', '\x3a7cc1ba3cd036af7b34fe30dc3ffca9772508ae1d708207816b232c28b9db7e', '\x6a6f75726e616c2d3436316631343766653033383138643835613262353065356333323138393733');
INSERT INTO quark.queue VALUES (299758090000000176, 1, 299758090000000176, 1798548563408, 221845392001000, NULL, 9, 'kept', 'Order', 'cancellation in inbox', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000077, 1, 299758090000000077, 1798548561224, 221845392000000, NULL, 941, 'kept', 'Order', 'running', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000079, 2, 299758090000000079, 1798548561249, 0, NULL, 941, 'kept', 'Order', 'running', '\xdfeee5e99d20d7a7076212cdd0d0d73ed9cf22a3e0b1f4313f5ac82f45db0743', '\x6a6f75726e616c2d3433343534323630346338623238353935353139653534636562396632346263');
INSERT INTO quark.queue VALUES (299758090000000039, 1, 299758090000000039, 1798548560811, 4920612561105, NULL, 905, 'kept', 'Order', 'failed with undos', '\xe81fd4fce88b7e76b4314d6da6158f964f47f9ceffd585820166b7a7018f0e5b', '\x656e6465642d3931643463663133333131396633366338626135613466323832353237643237');
INSERT INTO quark.queue VALUES (299758090000000029, 6, 299758090000000029, 1798548560729, 221845392002000, NULL, 905, 'kept', 'Order', 'failed with undos', '\x514fc33224f3b7dfb132f27579e3e759b433779b7644c7f759bdaf4487174520', '\x6a6f75726e616c2d3931643463663133333131396633366338626135613466323832353237643237');
INSERT INTO quark.queue VALUES (299758090000000081, 1, 299758090000000081, 1798548561297, 221845392000000, NULL, 306, 'kept', 'Order', 'running with undo', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000141, 1, 299758090000000141, 1798548562643, 221845392001000, NULL, 446, 'kept', 'Order', 'has timeout', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000060, 1, 299758090000000060, 1798548560955, 4920612561105, NULL, 973, 'kept', 'Order', 'unknown outcome', '\x8c053e548882aa0fac7e1831eafdc842a41cfdd32b8b12b77c87ff5263667fc0', '\x656e6465642d3762346334343265393361373334356234366431333438653839306631393533');
INSERT INTO quark.queue VALUES (299758090000000051, 5, 299758090000000051, 1798548560903, 221845392002000, NULL, 973, 'kept', 'Order', 'unknown outcome', '\x9a01e9b4602b611f6c6ab3f2ddb850b102fdbc11db38ba789e9bdb7682ad3661', '\x6a6f75726e616c2d3762346334343265393361373334356234366431333438653839306631393533');
INSERT INTO quark.queue VALUES (299758090000000123, 3, 299758090000000123, 1798548562046, 1798552162063, NULL, 294, 'kept', 'Order', 'overslept', '\x04ebf14f97fa3ec77c7a74aa4dc0f31a4003000d2384300bb0e7bed8b17b38c0', '\x6a6f75726e616c2d3530633564376565313466386338383733383736623062343139346232383833');
INSERT INTO quark.queue VALUES (299758090000000088, 1, 299758090000000088, 1798548561411, 221845392000000, NULL, 14, 'kept', 'Order', 'holds slot', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000083, 4, 299758090000000083, 1798548561384, 0, NULL, 306, 'kept', 'Order', 'running with undo', '\x8a1be3d1545ef2e3f5e1df889d0ef8b320ceae8bb07ba683eee17bff032b0fc1', '\x6a6f75726e616c2d3033346364623763346635313064313439376132646566613835646562373830');
INSERT INTO quark.queue VALUES (299758090000000091, 4, 299758090000000091, 1798548561608, 0, NULL, 14, 'kept', 'Order', 'holds slot', '\x1c75e011b00cdd7eb7ebabd61bd5a3bef35f7b47a7715a4ae9a7f402e0261d55', '\x6a6f75726e616c2d3236653061623632616165653038313538616233336665656635353338356330');
INSERT INTO quark.queue VALUES (299758090000000106, 1, 299758090000000106, 1798548561750, 221845392000000, NULL, 496, 'kept', 'Order', 'waits for slot', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000121, 1, 299758090000000121, 1798548562034, 221845392000000, NULL, 294, 'kept', 'Order', 'overslept', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000118, 3, 299758090000000118, 1798548561913, 3375348561975, NULL, 672, 'kept', 'Order', 'sleeping', '\xc06f4d79d7a0895b66ac3010982bb9e82e1bfa13f159b8c7d136f390f8141aca', '\x6a6f75726e616c2d6361323166666265623734393239613666336564653665643032633566323935');
INSERT INTO quark.queue VALUES (299758090000000113, 1, 299758090000000113, 1798548561815, 221845392000000, NULL, 752, 'kept', 'quark.limit', 'one/', '\x61736b696e67', '\x61736b696e67');
INSERT INTO quark.queue VALUES (299758090000000126, 1, 299758090000000126, 1798548562182, 221845392001000, NULL, 263, 'kept', 'Order', 'waits', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000131, 1, 299758090000000131, 1798548562370, 221845392001000, NULL, 942, 'kept', 'Order', 'waits with timeout', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000136, 1, 299758090000000136, 1798548562499, 221845392001000, NULL, 885, 'kept', 'Order', 'waits within step', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000168, 3, 299758090000000168, 1798548563111, 3375348563131, NULL, 578, 'kept', 'Order', 'step pauses', '\x52392c6917a4689e05ebf82e5fbb2b31b00071851cdbd673ca9773a180616ab6', '\x6a6f75726e616c2d3963663832383366633934353530323630653962316561306638336432626133');
INSERT INTO quark.queue VALUES (299758090000000149, 3, 299758090000000149, 1798548562845, 221845392000000, NULL, 715, 'kept', 'Order', 'waits for child', '\xa24f1cb643d7bb23bf6ca5941fe2b95dcf27baa72d9c5753e7a7a46525757abb', '\x6a6f75726e616c2d3861353632663330636131653566356663373336633661643739366262336665');
INSERT INTO quark.queue VALUES (299758090000000147, 1, 299758090000000147, 1798548562830, 221845392000000, NULL, 715, 'kept', 'Order', 'waits for child', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000152, 1, 299758090000000152, 1798548562858, 221845392001000, NULL, 601, 'kept', 'Part', 'child of waits for child', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000159, 1, 299758090000000159, 1798548562962, 221845392000000, NULL, 459, 'kept', 'Order', 'job pauses', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000171, 2, 299758090000000171, 1798548563250, 221845392001000, NULL, 146, 'kept', 'Order', 'before another', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000161, 2, 299758090000000161, 1798548562970, 3375348562992, NULL, 459, 'kept', 'Order', 'job pauses', '\x6fc2cade462ec57425f080bb62233073c258c48eb9636da31a5c9b63a01e9088', '\x6a6f75726e616c2d3563343332653238323565313331373535353539353534313336636439353361');
INSERT INTO quark.queue VALUES (299758090000000166, 1, 299758090000000166, 1798548563091, 221845392000000, NULL, 578, 'kept', 'Order', 'step pauses', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000178, 6, 299758090000000178, 1798548563427, 221845392000000, NULL, 9, 'kept', 'Order', 'cancellation in inbox', '\x2603672a68a3910f3a0c38b76f2aa1a34a38a62b5176eaf0adaf64e4dd8ea9fb', '\x6a6f75726e616c2d3330306630363837633235623735386261643863633365343439323464303639');
INSERT INTO quark.queue VALUES (299758090000000190, 3, 299758090000000190, 1798548563566, 221845392000000, NULL, 908, 'kept', 'Order', 'outcome in inbox', '\x45aaf58bdf8640b1bb0244266fbf93c7e164fe4b86bcaa29d2c098c6b484afee', '\x6a6f75726e616c2d6163653230366636363336363566306233613833663733356132316464346263');
INSERT INTO quark.queue VALUES (299758090000000188, 1, 299758090000000188, 1798548563540, 221845392000000, NULL, 908, 'kept', 'Order', 'outcome in inbox', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000067, 6, 299758090000000067, 1798548561086, 221845392002000, NULL, 127, 'kept', 'Order', 'cancelled', '\x095bd1e08c4fc8aac937b5b2262c14d0888d32cde61f40ef643a13f455fbf7e5', '\x6a6f75726e616c2d3663333135383239613537666465616262636565636237386531363364393037');
INSERT INTO quark.queue VALUES (299758090000000220, 2, 299758090000000221, 1798548563927, 3375348563982, 299758090000000228, 612, 'kept', 'Order', 'behind message', '\x4f726465722f626568696e64206d657373616765', '\x4f726465722f626568696e64206d657373616765');
INSERT INTO quark.queue VALUES (299758090000000108, 3, 299758090000000108, 1798548561778, 221845392000000, NULL, 496, 'kept', 'Order', 'waits for slot', '\xd8162bc5ffc983c86f91deb02d46cfaafe5dac442b4da55c701bb463df1881b9', '\x6a6f75726e616c2d6335326639616661366133383063643632613234373062303062303530316137');
INSERT INTO quark.queue VALUES (299758090000000133, 3, 299758090000000133, 1798548562379, 3375348562392, NULL, 942, 'kept', 'Order', 'waits with timeout', '\x4dbd9d9b639e4afae834e55e04bef9d8c9c68debb82e6e2293109b742808ebcf', '\x6a6f75726e616c2d6265306562666433393364366639653531363366336563613566376534653437');
INSERT INTO quark.queue VALUES (299758090000000138, 3, 299758090000000138, 1798548562509, 221845392000000, NULL, 885, 'kept', 'Order', 'waits within step', '\x650c582de808f6a820d5b69cf1895ef1ac053bae0807ea68a49dc072795b819a', '\x6a6f75726e616c2d6637666631313837363234626333626661343261383333666233303030613562');
INSERT INTO quark.queue VALUES (299758090000000144, 3, 299758090000000144, 1798548562660, 3375348562654, NULL, 446, 'kept', 'Order', 'has timeout', '\x823068165b8709add88102391dd28152c4db95bf52b334b7f1904049047f1f5d', '\x6a6f75726e616c2d3263326432313861386634343033633133636666636636313831376165353631');
INSERT INTO quark.queue VALUES (299758090000000156, 3, 299758090000000156, 1798548562872, 221845392000000, NULL, 601, 'kept', 'Part', 'child of waits for child', '\x448d52b65057ac780cbc7a11527dd3495fb3aac9a521489d1d180f511b875600', '\x6a6f75726e616c2d3761306637663961626335316665336433623138666132303364393763656230');
INSERT INTO quark.queue VALUES (299758090000000173, 3, 299758090000000173, 1798548563263, 221845392000000, NULL, 146, 'kept', 'Order', 'before another', '\x1d748fc714eb6feb5a80a1d189f25fe0f202366621a50c7bc00af17b62edaa74', '\x6a6f75726e616c2d3739636136636436346137323131616264313732323832313736653264306362');
INSERT INTO quark.queue VALUES (299758090000000197, 4, 299758090000000197, 1798548563624, 221845392002000, NULL, 456, 'kept', 'Part', 'child of outcome in inbox', '\x4f0eb4880f9ed78b2aab634f67999c8b6496226d780da0a50f68ada919142f78', '\x6a6f75726e616c2d6230303034343732393934363932343838373064303461333537666332623434');
INSERT INTO quark.queue VALUES (299758090000000205, 1, 299758090000000205, 1798548563754, 4920612564105, NULL, 138, 'kept', 'Order', 'retry in inbox', '\x6f91a3fcf41f4121f842cbde15f442945e2aec3bb19ce99efb33fce9d27b5875', '\x656e6465642d6464326664313063393733343466633566626535323166393837313263353432');
INSERT INTO quark.queue VALUES (299758090000000202, 3, 299758090000000202, 1798548563717, 221845392002000, NULL, 138, 'kept', 'Order', 'retry in inbox', '\x738731472fd23377181fdf74c9aa052083cfb2163ca0c272993a57ac4f559974', '\x6a6f75726e616c2d6464326664313063393733343466633566626535323166393837313263353432');
INSERT INTO quark.queue VALUES (299758090000000209, 1, 299758090000000209, 1798548563890, 4920612564006, NULL, 127, 'kept', 'Order', 'cancelled', '\xe395021a97598267c2b8d8ea3cb0dfd638f61de977f6d5dbcfde01ef4cd21cf5', '\x656e6465642d3663333135383239613537666465616262636565636237386531363364393037');
INSERT INTO quark.queue VALUES (299758090000000229, 1, 299758090000000229, 1798548563954, 0, NULL, 648, 'kept', 'Order', 'plain given up', '\x6173696465', '\x6173696465');
INSERT INTO quark.queue VALUES (299758090000000231, 1, 299758090000000231, 1798548563990, 0, NULL, 240, 'kept', 'Order', 'plain running', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000128, 3, 299758090000000128, 1798548562211, 221845392000000, NULL, 263, 'kept', 'Order', 'waits', '\x354207d7577809a2bf1a67e09f76d0eb03c862e42550e431d5fe689db54f83b3', '\x6a6f75726e616c2d3039363930366462393030643363363966333433303738343130366532666534');
INSERT INTO quark.queue VALUES (299758090000000274, 1, 299758090000000274, 1798548600022, 221845392001000, NULL, 423, 'kept', 'Order', 'cron', '\x6a6f6273', '\x6a6f6273');
INSERT INTO quark.queue VALUES (299758090000000277, 5, 299758090000000277, 1798548600038, 221845392000000, NULL, 423, 'kept', 'Order', 'cron', '\xa1503d64a4791f25c1d12ebd7d59089bfcd9eacb6e2f4e00ebc4e56113f93a9a', '\x6a6f75726e616c2d3064626235626437373332356338373861326336646366653438393238373632');
INSERT INTO quark.queue VALUES (299758090000000292, 1, 299758090000000292, 1798548615455, 0, NULL, 908, 'kept', 'Order', 'outcome in inbox', '\x6576656e7473', '\x6576656e7473');
INSERT INTO quark.queue VALUES (299758090000000293, 1, 299758090000000293, 1798548615455, 4920612616003, NULL, 456, 'kept', 'Part', 'child of outcome in inbox', '\x6a1d0a64d5249ae240fcd57b9d8bf8dca72fb41c57844cd8b90dc765db1b2369', '\x656e6465642d6230303034343732393934363932343838373064303461333537666332623434');
INSERT INTO quark.queue VALUES (299758090000000296, 1, 299758090000000296, 1798548615472, 0, 299758090000000296, 357, 'kept', 'Order', 'queued', '\x506172742f6368696c64206f66206f7574636f6d6520696e20696e626f78', '\x506172742f6368696c64206f66206f7574636f6d6520696e20696e626f78');
INSERT INTO quark.queue VALUES (299758090000000297, 1, 299758090000000297, 1798548616116, 0, NULL, 9, 'kept', 'Order', 'cancellation in inbox', '\x6576656e7473', '\x6576656e7473');
INSERT INTO quark.queue VALUES (299758090000000298, 1, 299758090000000298, 1798548616782, 0, NULL, 138, 'kept', 'Order', 'retry in inbox', '\x6576656e7473', '\x6576656e7473');
INSERT INTO quark.reminder VALUES (1798761600000, 423, false, 'kept', 'Order', 'cron', '\x5f6e696768746c79', '\x5f6e696768746c79', '\x0880b899291221717561726b2e63726f6e3b30203020312031202a3b5554433b5f6e696768746c791a046a736f6e');
SELECT pg_catalog.setval('quark.numbers', 299758090000000299, true);
ALTER TABLE ONLY quark.actor
    ADD CONSTRAINT actor_pkey PRIMARY KEY (cluster, type, id);
ALTER TABLE ONLY quark.answer
    ADD CONSTRAINT answer_pkey PRIMARY KEY (cluster, type, id, key);
ALTER TABLE ONLY quark.cleared
    ADD CONSTRAINT cleared_pkey PRIMARY KEY (queue);
ALTER TABLE ONLY quark.discarded
    ADD CONSTRAINT discarded_pkey PRIMARY KEY (items, low);
ALTER TABLE ONLY quark.format
    ADD CONSTRAINT format_pkey PRIMARY KEY (part);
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
CREATE INDEX actor_ends ON quark.actor USING btree (ends) WHERE (ends IS NOT NULL);
CREATE INDEX answer_ends ON quark.answer USING btree (ends);
CREATE INDEX queue_due ON quark.queue USING btree (cluster, type, id, due, rank) WHERE (rank IS NOT NULL);
CREATE INDEX queue_time ON quark.queue USING btree (cluster, part, due, type, id, key) WHERE (name <> '\x6173696465'::bytea);
CREATE INDEX reminder_due ON quark.reminder USING btree (cluster, part, due) WHERE (NOT is_aside);
CREATE CONSTRAINT TRIGGER commit_turn AFTER INSERT ON quark.turn DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION quark.commit_turn_6();
ALTER TABLE quark.turn ENABLE ALWAYS TRIGGER commit_turn;
REVOKE ALL ON FUNCTION quark.enqueue(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
