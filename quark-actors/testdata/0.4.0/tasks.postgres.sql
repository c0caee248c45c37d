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
CREATE TYPE quark.item_change_4 AS (
	type text,
	id text,
	action text,
	key bytea,
	value bytea,
	high bytea
);
CREATE TYPE quark.job_entry_10 AS (
	key bytea,
	kind text,
	name text,
	number bigint,
	sent bigint,
	due bigint,
	error text,
	note bytea,
	value bytea
);
CREATE TYPE quark.job_start_10 AS (
	part integer,
	sender text,
	sent bigint,
	method text,
	encoding text,
	parent text,
	priority integer,
	is_task boolean,
	arguments bytea,
	body bytea,
	delayed_until bigint
);
CREATE TYPE quark.job_state_10 AS (
	version bigint,
	stage text,
	status text,
	holder text,
	was_claimed boolean,
	is_delayed boolean,
	has_undos boolean,
	is_problem boolean,
	news_read bigint,
	wakes bigint,
	retry_at bigint,
	watched bytea,
	began bigint,
	ended bigint,
	attempts bigint,
	retries bigint,
	waits_for text,
	error text,
	replaced_by text,
	note bytea,
	result bytea
);
CREATE TYPE quark.job_change_10 AS (
	type text,
	id text,
	job bytea,
	action text,
	number bigint,
	version bigint,
	key bytea,
	starts quark.job_start_10[],
	states quark.job_state_10[],
	entries quark.job_entry_10[]
);
CREATE TYPE quark.job_condition_10 AS (
	type text,
	id text,
	kind text,
	job bytea,
	number bigint,
	key bytea
);
CREATE TYPE quark.job_hold_10 AS (
	nth integer,
	type text,
	id text,
	job bytea,
	its_version bigint,
	its_number bigint,
	its_key bytea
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
CREATE FUNCTION quark.add_entries_10(cl text, jobs quark.job_hold_10[], entries quark.job_entry_10[]) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
DECLARE verdicts text[];
BEGIN
    WITH held AS MATERIALIZED (
        SELECT c.*, j.journal, j.news > c.its_number AS has_news
        FROM unnest(jobs, entries) c LEFT JOIN LATERAL (
            SELECT journal, news FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id AND version = c.its_version
            FOR NO KEY UPDATE SKIP LOCKED) j ON true
    ), added AS (
        INSERT INTO quark.entry AS old
        SELECT journal, nextval('quark.numbers'), number, sent, due, quark.key_1(key), kind, name, error, note, value
        FROM held WHERE journal IS NOT NULL
        ON CONFLICT (key, journal) DO UPDATE SET (position, number, sent, due, error, note, value) =
            (excluded.position, excluded.number, excluded.sent, excluded.due, excluded.error, excluded.note, excluded.value)
        WHERE old.number < excluded.number)
    SELECT ARRAY(SELECT concat(CASE WHEN has_news THEN 'entry news,' ELSE 'left,' END, nth) FROM held WHERE has_news IS NOT FALSE)
    INTO verdicts;
    RETURN verdicts;
END $$;
CREATE FUNCTION quark.add_entry_10(its_journal bigint, e quark.job_entry_10) RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    -- Positions are given out under the lock, so they become visible in order.
    INSERT INTO quark.entry AS old
    VALUES (its_journal, nextval('quark.numbers'), e.number, e.sent, e.due, quark.key_1(e.key), e.kind, e.name, e.error, e.note, e.value)
    ON CONFLICT (key, journal) DO UPDATE SET (position, number, sent, due, error, note, value) =
        (excluded.position, e.number, e.sent, e.due, e.error, e.note, e.value)
    WHERE old.number < e.number;
    RETURN FOUND;
END $$;
CREATE FUNCTION quark.admit_10(cl text, only_type text, only_id text) RETURNS TABLE(a_type text, a_id text)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE intake int8 := quark.intake_6(cl); its_type bytea := ''; taken tid[] := '{}'; room int8; one record; queues quark.queue_change_4[];
BEGIN
    PERFORM pg_advisory_xact_lock(quark.intake_6(cl));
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
            array_agg(('append', id, 'transactions', quark.now_1(), 0, 0, '', body)::quark.message_change_4 ORDER BY place) AS changes
        FROM deleted GROUP BY sender, note)
    SELECT ARRAY(
        SELECT (0, type, id, get_byte(hash, 3) << 2 | (get_byte(hash, 2) >> 6), 'transactions', true, changes)::quark.queue_change_4
        FROM receivers ORDER BY type COLLATE "C", id COLLATE "C")
    INTO queues;
    PERFORM FROM quark.commit_in_full_10(cl, 9223372036854775807, false, '{}', '{}', '{}', '{}', '{}', queues);
    RETURN QUERY SELECT q.type, q.id FROM unnest(queues) q;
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
CREATE FUNCTION quark.check_jobs_10(cl text, conditions quark.job_condition_10[], before integer) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
DECLARE c quark.job_condition_10; j record; holds bool; unmet int4[] := '{}';
BEGIN
    FOR n IN 1..cardinality(conditions) LOOP
        c := conditions[n];
        IF c.kind = 'no undos' THEN
            holds := (SELECT number FROM quark.job
                WHERE cluster = cl AND type = c.type AND id = c.id AND stage IN ('delayed', 'ordered') AND number > 0 AND has_undos ORDER BY stage, number LIMIT 1) IS NULL;
        ELSIF c.kind = 'none after' THEN
            holds := (SELECT number FROM quark.job WHERE cluster = cl AND type = c.type AND id = c.id AND stage IN ('delayed', 'ordered')
                AND number > 0 AND number > c.number ORDER BY stage, number LIMIT 1) IS NULL;
        ELSE
            SELECT journal, version, news INTO j FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id FOR NO KEY UPDATE;
            IF c.kind = 'no entry' THEN
                -- A statement of its own, which sees what was added while the lock was waited for.
                holds := NOT EXISTS (SELECT FROM quark.entry WHERE key = quark.key_1(c.key) AND journal = j.journal AND number >= c.number);
            ELSIF c.kind = 'is absent' THEN
                holds := NOT FOUND;
            ELSE
                holds := c.number = CASE c.kind WHEN 'version' THEN j.version ELSE j.news END;
            END IF;
        END IF;
        IF holds IS NOT TRUE THEN unmet := unmet || (before + n); END IF;
    END LOOP;
    RETURN unmet;
END $$;
CREATE FUNCTION quark.check_name_6(argument text, value text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    IF value IS NULL OR octet_length(value) NOT BETWEEN 1 AND 1024 OR value ~ '[\u0001-\u001f\u007f-\u009f]' THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            '%s=%s: must have 1 to 1024 bytes, and no control characters', argument, coalesce(to_json(left(value, 80)), 'null'));
    END IF;
END $$;
CREATE FUNCTION quark.check_numbers_11() RETURNS void
    LANGUAGE plpgsql
    AS $$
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
        PERFORM quark.begin_numbers_4(server);
        RAISE SQLSTATE 'QK001';
    EXCEPTION WHEN SQLSTATE 'QK001' THEN
    END;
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
CREATE FUNCTION quark.commit_10(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[], to_look_up integer, new_keys integer, before bigint) RETURNS text[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE is_usual bool := quark.now_1() <= expires; verdicts text[] := '{stored}'; n int4;
BEGIN
    PERFORM quark.prepare_transaction_4();
    IF is_usual AND cardinality(actors) > 0 THEN
        is_usual := quark.write_actors_8(cl, may_be_new, actors, conditions[:to_look_up], before, keys[:new_keys]);
    END IF;
    IF NOT is_usual THEN
        RETURN ARRAY(SELECT concat_ws(',', verdict, nth, found_tag, CASE WHEN found_tag IS NOT NULL THEN has_state END, found_silo)
            FROM quark.commit_in_full_10(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues));
    END IF;
    IF cardinality(keys) > new_keys THEN PERFORM quark.write_keys_4(cl, keys[new_keys + 1:]); END IF;
    IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
    IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
    IF cardinality(queues) > 0 THEN
        FOREACH n IN ARRAY quark.write_queues_7(cl, queues) LOOP
            verdicts := array_append(verdicts, concat('behind,', n));
        END LOOP;
    END IF;
    RETURN verdicts;
END $$;
CREATE FUNCTION quark.commit_in_full_10(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[]) RETURNS TABLE(verdict text, nth integer, found_tag bigint, found_silo text, has_state boolean)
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
CREATE FUNCTION quark.commit_joined_10(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[]) RETURNS TABLE(verdict text, nth integer, found_tag bigint, found_silo text, has_state boolean)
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
        RETURN QUERY SELECT * FROM quark.commit_in_full_10(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues);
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
CREATE FUNCTION quark.commit_turn_10() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE is_stored bool := true;
BEGIN
    IF NEW.store IS NULL THEN
        IF current_setting('quark.turn', true) IS DISTINCT FROM 'ended' THEN
            RAISE invalid_transaction_termination USING
                MESSAGE = 'an atomic method must not commit, or set all constraints to immediate: its turn commits for it';
        END IF;
    ELSIF cardinality(NEW.job_conditions) + cardinality(NEW.job_changes) > 0 THEN
        is_stored := 'stored' = ANY (quark.commit_with_jobs_10(NEW.cluster, NEW.expires, NEW.may_be_new, NEW.actors, NEW.conditions,
            NEW.keys, NEW.reminders, NEW.items, NEW.queues, NEW.job_conditions, NEW.job_changes, '{}', '{}', '{}', '{}', '{}'));
    ELSE
        is_stored := EXISTS (SELECT FROM quark.commit_joined_10(NEW.cluster, NEW.expires, NEW.may_be_new, NEW.actors, NEW.conditions,
            NEW.keys, NEW.reminders, NEW.items, NEW.queues) WHERE verdict = 'stored');
    END IF;
    IF NOT is_stored THEN
        RAISE SQLSTATE 'QK002' USING MESSAGE = 'the turn is outdated, and was rolled back';
    END IF;
    DELETE FROM quark.turn WHERE ctid = NEW.ctid;
    RETURN NULL;
END $$;
CREATE FUNCTION quark.commit_with_jobs_10(cl text, expires bigint, may_be_new boolean, actors quark.actor_change_4[], conditions quark.condition_4[], keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[], job_conditions quark.job_condition_10[], job_changes quark.job_change_10[], stepping quark.job_hold_10[], steps quark.job_entry_10[], updated quark.job_hold_10[], states quark.job_state_10[], forgotten quark.job_hold_10[]) RETURNS text[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '4s'
    AS $$
DECLARE
    a quark.actor_change_4; changed quark.actor_change_4[] := '{}'; has_blanks bool := false; mismatched int4[] := '{}';
    unmet int4[] := '{}'; verdicts text[] := '{stored}'; n int4;
BEGIN
    PERFORM quark.prepare_transaction_4();
    IF quark.now_1() > expires THEN
        RETURN '{expired}';
    END IF;
    FOREACH a IN ARRAY actors LOOP
        IF a.action <> 'lock' OR a.life IS NOT NULL THEN changed := changed || a; END IF;
    END LOOP;
    IF may_be_new THEN has_blanks := quark.add_blanks_4(cl, actors); END IF;
    IF cardinality(changed) > 0 THEN mismatched := quark.lock_actors_4(cl, actors); END IF;
    IF cardinality(conditions) > 0 THEN unmet := quark.check_conditions_4(cl, conditions); END IF;
    IF cardinality(job_conditions) > 0 THEN unmet := unmet || quark.check_jobs_10(cl, job_conditions, cardinality(conditions)); END IF;
    IF cardinality(mismatched) + cardinality(unmet) > 0 THEN
        IF has_blanks THEN PERFORM quark.remove_blanks_4(cl, actors); END IF;
        RETURN ARRAY(
            SELECT concat_ws(',', CASE WHEN s.tag = c.tag THEN 'stored before' ELSE 'other tag' END, c.ordinality, s.tag,
                CASE WHEN s.tag IS NOT NULL THEN s.data IS NOT NULL END, s.silo)
            FROM unnest(actors) WITH ORDINALITY c
                LEFT JOIN LATERAL (SELECT * FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id OFFSET 0) s ON true
            WHERE c.ordinality = ANY (mismatched)
            UNION ALL SELECT concat('unmet,', unnest(unmet)));
    END IF;
    IF cardinality(changed) > 0 THEN PERFORM quark.write_actors_4(cl, changed); END IF;
    IF has_blanks THEN PERFORM quark.remove_blanks_4(cl, actors); END IF;
    IF cardinality(keys) > 0 THEN PERFORM quark.write_keys_4(cl, keys); END IF;
    IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
    IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
    IF cardinality(job_changes) > 0 THEN verdicts := verdicts || quark.write_jobs_10(cl, job_changes); END IF;
    IF cardinality(queues) > 0 THEN
        FOREACH n IN ARRAY quark.write_queues_7(cl, queues) LOOP
            verdicts := array_append(verdicts, concat('behind,', n));
        END LOOP;
    END IF;
    -- Last, because no lock may be waited for after theirs.
    IF cardinality(stepping) > 0 THEN verdicts := verdicts || quark.add_entries_10(cl, stepping, steps); END IF;
    IF cardinality(updated) > 0 THEN verdicts := verdicts || quark.update_jobs_10(cl, updated, states); END IF;
    IF cardinality(forgotten) > 0 THEN verdicts := verdicts || quark.forget_jobs_10(cl, forgotten); END IF;
    RETURN verdicts;
END $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE quark.job (
    number bigint NOT NULL,
    sent bigint NOT NULL,
    part integer NOT NULL,
    priority integer NOT NULL,
    is_task boolean NOT NULL,
    is_problem boolean DEFAULT false NOT NULL,
    job bytea NOT NULL,
    cluster text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    stage text NOT NULL COLLATE pg_catalog."C",
    status text DEFAULT 'queued'::text NOT NULL COLLATE pg_catalog."C",
    due bigint GENERATED ALWAYS AS (
CASE
    WHEN (stage = 'ended'::text) THEN wakes
    WHEN ((verdict IS NOT NULL) AND (NOT was_claimed)) THEN (0)::bigint
    WHEN (stage = 'delayed'::text) THEN wakes
    WHEN (NOT is_first) THEN NULL::bigint
    WHEN (verdict > news_read) THEN (0)::bigint
    WHEN (news > news_read) THEN COALESCE(retry_at, (0)::bigint)
    ELSE wakes
END) STORED,
    ended bigint,
    verdict bigint,
    journal bigint NOT NULL,
    version bigint DEFAULT 0 NOT NULL,
    news bigint DEFAULT 0 NOT NULL,
    news_read bigint DEFAULT 0 NOT NULL,
    wakes bigint,
    retry_at bigint,
    began bigint,
    attempts bigint DEFAULT 0 NOT NULL,
    retries bigint DEFAULT 0 NOT NULL,
    is_first boolean NOT NULL,
    was_followed boolean DEFAULT false NOT NULL,
    is_delayed boolean NOT NULL,
    was_claimed boolean DEFAULT false NOT NULL,
    has_undos boolean DEFAULT false NOT NULL,
    method text NOT NULL,
    encoding text NOT NULL,
    sender text NOT NULL,
    parent text,
    holder text,
    waits_for text,
    replaced_by text,
    error text,
    watched bytea,
    note bytea,
    body bytea NOT NULL,
    arguments bytea NOT NULL,
    result bytea
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='1000', vacuum_truncate=off, vacuum_index_cleanup='on');
CREATE FUNCTION quark.due_jobs_10(cl text, parts integer[], until bigint, a_part integer, its_due bigint, its_number bigint, most bigint) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT j.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.job WHERE cluster = cl AND part = p.part AND due <= until AND (NOT is_task OR status NOT IN ('queued', 'waiting') OR verdict IS NOT NULL)
            AND (due, number) > (CASE WHEN p.part = a_part THEN its_due ELSE -1 END, its_number)
        ORDER BY due, number LIMIT most) j
    ORDER BY p.n LIMIT most;
END $$;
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
    PERFORM quark.check_numbers_11();
    PERFORM quark.hand_in_10(false, cluster, type, id, method, arguments, key, encoded, encoding, traceparent);
END $$;
CREATE FUNCTION quark.fence_10() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '4s'
    AS $$ BEGIN
    IF NOT has_table_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user), 'quark.actor', 'UPDATE') THEN
        RAISE insufficient_privilege USING MESSAGE = 'only the role of a silo may convert the schema quark';
    END IF;
    PERFORM pg_advisory_xact_lock(1903518066, 0);
    IF (SELECT format FROM quark.format WHERE part = 'store') < 10 THEN
        PERFORM quark.finish_format_10();
    END IF;
    LOCK TABLE quark.actor, quark.queue IN SHARE MODE;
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
CREATE FUNCTION quark.finish_format_10() RETURNS void
    LANGUAGE plpgsql
    AS $_$
DECLARE old regprocedure;
BEGIN
    UPDATE quark.format SET format = 10 WHERE part = 'store' AND format < 10;
    IF FOUND THEN
        ALTER TABLE quark.turn ADD COLUMN job_conditions quark.job_condition_10[], ADD COLUMN job_changes quark.job_change_10[];
        DROP TRIGGER IF EXISTS commit_turn ON quark.turn;
    END IF;
    CREATE CONSTRAINT TRIGGER commit_turn AFTER INSERT ON quark.turn DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION quark.commit_turn_10();
    -- Also in a session that has switched triggers off, which would commit the application's rows alone.
    ALTER TABLE quark.turn ENABLE ALWAYS TRIGGER commit_turn;
    CREATE OR REPLACE VIEW quark.jobs AS
    SELECT cluster, type, id, quark.job_id_6(type, id, job) AS job, method COLLATE "C", status COLLATE "default",
        to_timestamp(ended / 1000.0) AS ended, error,
        CASE WHEN encoding = 'json' THEN quark.json_1(nullif(arguments, '')) END AS arguments,
        CASE WHEN encoding = 'json' THEN quark.json_1(nullif(result, '')) END AS result,
        to_timestamp(sent / 1000.0) AS sent, to_timestamp(began / 1000.0) AS began, attempts, parent, waits_for,
        CASE WHEN status = 'waiting' THEN to_timestamp(wakes / 1000.0) END AS due, holder AS silo, is_task, priority,
        CASE WHEN is_delayed AND wakes > 0 THEN to_timestamp(wakes / 1000.0) END AS delayed_until, replaced_by
    FROM quark.job WHERE number > 0 AND status <> '';
    FOR old IN SELECT oid FROM pg_proc WHERE pronamespace = 'quark'::regnamespace
        AND proname ~ '^(commit_[1-9]|(commit_turn|admit|hand_in|read_field|text)_6|append_entries_8|sweep_1)$'
    LOOP
        EXECUTE format('DROP FUNCTION %s', old);
    END LOOP;
    DROP TYPE IF EXISTS quark.entry_8;
END $_$;
CREATE FUNCTION quark.forget_jobs_10(cl text, jobs quark.job_hold_10[]) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
DECLARE held tid[]; journals int8[]; verdicts text[];
BEGIN
    SELECT array_agg(j.ctid), array_agg(j.journal), array_agg(concat('left,', c.nth)) FILTER (WHERE j.ctid IS NULL)
    INTO held, journals, verdicts
    FROM unnest(jobs) c LEFT JOIN LATERAL (
        SELECT ctid, journal FROM quark.job
        WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id AND version = c.its_version AND stage = 'ended'
        FOR UPDATE SKIP LOCKED) j ON true;
    DELETE FROM quark.job WHERE ctid = ANY (held);
    DELETE FROM quark.entry WHERE ctid = ANY (ARRAY(SELECT e.ctid FROM unnest(journals) its_journal, LATERAL (
        SELECT ctid FROM quark.entry WHERE journal = its_journal AND position > 0 ORDER BY position OFFSET 0) e));
    RETURN verdicts;
END $$;
CREATE FUNCTION quark.hand_in_10(is_tracked boolean, cl text, a_type text, a_id text, method text, arguments jsonb, its_key text, encoded bytea, its_encoding text, traceparent text, terms bytea DEFAULT '\x'::bytea) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
DECLARE
    sealed record := quark.seal_10(is_tracked, cl, a_type, a_id, method, arguments, its_key, encoded, its_encoding, traceparent, NULL);
BEGIN
    IF sealed.rest IS NOT NULL THEN
        INSERT INTO quark.message VALUES (quark.intake_6(cl), nextval('quark.numbers'), quark.now_1(), 0, 0, sealed.its_id,
            convert_to(a_type, 'UTF8'), convert_to(a_id, 'UTF8'), quark.field_6(1, convert_to(method, 'UTF8'))
            || quark.field_6(2, sealed.payload) || quark.field_6(3, convert_to(its_encoding, 'UTF8')) || sealed.rest || terms);
    END IF;
    RETURN sealed.its_id;
END $$;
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
CREATE FUNCTION quark.has_new_tasks_11(cl text, names text[], since bigint) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN EXISTS (SELECT FROM unnest(names) name, LATERAL (
        SELECT FROM quark.job WHERE status <> '' AND status = 'queued' AND cluster = cl AND type = name AND coalesce(ended, sent) > since
        ORDER BY coalesce(ended, sent) DESC LIMIT 1) new_one);
END $$;
CREATE FUNCTION quark.hold_front_10(cl text, a_type text, a_id text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE front record;
BEGIN
    SELECT job, is_first AND was_followed AS is_marked INTO front FROM quark.job
    WHERE cluster = cl AND type = a_type AND id = a_id AND stage = 'ordered' AND number > 0 ORDER BY number LIMIT 1 FOR NO KEY UPDATE;
    IF NOT front.is_marked THEN
        UPDATE quark.job SET is_first = true, was_followed = true WHERE job = front.job AND cluster = cl AND type = a_type AND id = a_id;
    END IF;
    RETURN front.job IS NOT NULL;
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
CREATE FUNCTION quark.jobs_of_actor_10(cl text, a_type text, a_id text, its_stage text, after bigint, most bigint) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT * FROM quark.job
    WHERE cluster = cl AND type = a_type AND id = a_id AND stage = its_stage AND number > 0 AND number > after ORDER BY number LIMIT most;
END $$;
CREATE FUNCTION quark.jobs_of_actors_10(cl text, a_type text, a_id text, its_stage text, after bigint, end_id text, most bigint) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    IF end_id IS NULL THEN
        RETURN QUERY SELECT * FROM quark.job
        WHERE cluster = cl AND (type, id, stage, number) > (a_type, a_id, its_stage, after) AND number > 0
        ORDER BY type, id, stage, number LIMIT most;
    ELSE
        RETURN QUERY SELECT * FROM quark.job
        WHERE cluster = cl AND type = a_type AND (id, stage, number) > (a_id, its_stage, after) AND id < end_id AND number > 0
        ORDER BY id, stage, number LIMIT most;
    END IF;
END $$;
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
CREATE FUNCTION quark.newest_jobs_10(cl text, class text, only_type text, since bigint, its_number bigint, most bigint) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE a_type text := '';
BEGIN
    LOOP
        a_type := CASE WHEN only_type <> '' THEN nullif(only_type, a_type)
            WHEN class = 'problem' THEN (SELECT type FROM quark.job WHERE is_problem AND cluster = cl AND type > a_type ORDER BY type LIMIT 1)
            ELSE (SELECT type FROM quark.job WHERE status <> '' AND status = class AND cluster = cl AND type > a_type ORDER BY type LIMIT 1)
            END;
        EXIT WHEN a_type IS NULL;
        IF class = 'problem' THEN
            RETURN QUERY SELECT * FROM quark.job
            WHERE is_problem AND cluster = cl AND type = a_type AND (coalesce(ended, sent), number) < (since, its_number)
            ORDER BY coalesce(ended, sent) DESC, number DESC LIMIT most;
        ELSE
            RETURN QUERY SELECT * FROM quark.job
            WHERE status <> '' AND status = class AND cluster = cl AND type = a_type AND (coalesce(ended, sent), number) < (since, its_number)
            ORDER BY coalesce(ended, sent) DESC, number DESC LIMIT most;
        END IF;
    END LOOP;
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
CREATE FUNCTION quark.number_field_10(number integer, value bigint) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
    field bytea := set_byte('\x00', 0, number << 3);
BEGIN
    WHILE value > 127 LOOP field := field || set_byte('\x00', 0, (value & 127 | 128)::int4); value := value >> 7; END LOOP;
    RETURN coalesce(field || set_byte('\x00', 0, value::int4), '');
END $$;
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
CREATE FUNCTION quark.read_actors_10(cl text, a_type text[], a_id text[], a_keys bigint[]) RETURNS TABLE(its_type text, its_id text, its_tag bigint, its_silo text, its_data bytea, its_encoding text, its_schema bigint, its_written bigint, its_life bigint, its_collections bytea, its_keys bytea[], nth integer)
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RETURN QUERY SELECT q.type, q.id, tag, silo, data, encoding, schema, written, life, collections,
        ARRAY(SELECT name FROM quark.answer WHERE cluster = cl AND type = q.type AND id = q.id LIMIT q.most), q.ordinality::int4
    FROM unnest(a_type, a_id, a_keys) WITH ORDINALITY q (type, id, most)
        LEFT JOIN LATERAL (SELECT * FROM quark.actor WHERE cluster = cl AND type = q.type AND id = q.id OFFSET 0) a ON true;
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
CREATE TABLE quark.entry (
    journal bigint NOT NULL,
    "position" bigint NOT NULL,
    number bigint NOT NULL,
    sent bigint NOT NULL,
    due bigint,
    key bytea NOT NULL,
    kind text NOT NULL,
    name text NOT NULL,
    error text,
    note bytea,
    value bytea
);
CREATE FUNCTION quark.read_entries_10(cl text, a_type text, a_id text, its_id bytea, after bigint, most bigint, room bigint) RETURNS SETOF quark.entry
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE its_journal int8 := (SELECT journal FROM quark.job WHERE job = its_id AND cluster = cl AND type = a_type AND id = a_id); e quark.entry;
BEGIN
    FOR e IN SELECT * FROM quark.entry WHERE journal = its_journal AND position > 0 AND position > after ORDER BY position LIMIT most LOOP
        RETURN NEXT e;
        room := room - coalesce(octet_length(e.value), 0) - coalesce(octet_length(e.note), 0);
        EXIT WHEN room <= 0;
    END LOOP;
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
CREATE FUNCTION quark.read_job_10(cl text, a_type text, a_id text, its_id bytea) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    IF its_id = '' THEN
        RETURN QUERY SELECT * FROM quark.jobs_of_actor_10(cl, a_type, a_id, 'ordered', 0, 1);
    ELSE
        RETURN QUERY SELECT * FROM quark.job WHERE job = its_id AND cluster = cl AND type = a_type AND id = a_id;
    END IF;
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
CREATE FUNCTION quark.ready_tasks_10(cl text, names text, until bigint, most bigint, taken bigint[]) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    name text; its_priority int4; room int8; times int8[]; n int8;
BEGIN
    FOREACH name IN ARRAY string_to_array(names, E'\n') LOOP
        its_priority := 32768; room := most;
        WHILE room > 0 LOOP
            SELECT priority INTO its_priority FROM quark.job
            WHERE cluster = cl AND type = name AND priority < its_priority AND due IS NOT NULL AND is_task AND status IN ('queued', 'waiting')
            ORDER BY priority DESC LIMIT 1;
            EXIT WHEN NOT FOUND;
            FOREACH times SLICE 1 IN ARRAY ARRAY[[1, until], [0, 0], [until + 1, 9223372036854775807]] LOOP
                RETURN QUERY SELECT * FROM quark.job
                WHERE cluster = cl AND type = name AND priority = its_priority AND due BETWEEN times[1] AND times[2]
                    AND is_task AND status IN ('queued', 'waiting') AND number NOT IN (SELECT unnest(taken))
                ORDER BY due, number LIMIT CASE WHEN times[1] > until THEN 1 ELSE room END;
                GET DIAGNOSTICS n = ROW_COUNT;
                IF times[1] <= until THEN room := room - n; END IF;
            END LOOP;
        END LOOP;
    END LOOP;
END $$;
CREATE FUNCTION quark.ready_tasks_11(cl text, names text[], mosts bigint[], lowests integer[], until bigint, taken bigint[]) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    head record; name text; room int8; n int8; later record; next_one record; next_due int8 := 9223372036854775807;
BEGIN
    -- The first task of each name and priority, with one look into the index for each. Most are all that there is to know.
    FOR head IN
        WITH RECURSIVE heads (type, priority, due, number, most) AS (
            SELECT first.*, w.most FROM unnest(names, mosts, lowests) w (a_type, most, low), LATERAL (
                SELECT type, priority, due, number FROM quark.job
                WHERE cluster = cl AND type = w.a_type AND priority >= w.low AND due IS NOT NULL AND is_task AND status IN ('queued', 'waiting')
                ORDER BY priority, due, number LIMIT 1) first
            UNION ALL SELECT first.*, heads.most FROM heads, LATERAL (
                SELECT type, priority, due, number FROM quark.job
                WHERE cluster = cl AND type = heads.type AND priority > heads.priority AND due IS NOT NULL AND is_task AND status IN ('queued', 'waiting')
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
            AND is_task AND status IN ('queued', 'waiting') AND number NOT IN (SELECT unnest(taken))
        ORDER BY due, number LIMIT room;
        GET DIAGNOSTICS n = ROW_COUNT;
        room := room - n;
        IF head.due = 0 THEN
            RETURN QUERY SELECT * FROM quark.job
            WHERE cluster = cl AND type = name AND priority = head.priority AND due = 0 AND number >= head.number
                AND is_task AND status IN ('queued', 'waiting') AND number NOT IN (SELECT unnest(taken))
            ORDER BY due, number LIMIT room;
            GET DIAGNOSTICS n = ROW_COUNT;
            room := room - n;
        END IF;
        SELECT type, priority, due, number INTO later FROM quark.job
        WHERE cluster = cl AND type = name AND priority = head.priority AND due > until AND due < next_due
            AND is_task AND status IN ('queued', 'waiting')
        ORDER BY due, number LIMIT 1;
        IF FOUND THEN next_one := later; next_due := later.due; END IF;
    END LOOP;
    IF next_due < 9223372036854775807 THEN
        RETURN QUERY SELECT * FROM quark.job
        WHERE cluster = cl AND type = next_one.type AND priority = next_one.priority AND due = next_due AND number = next_one.number
            AND is_task AND status IN ('queued', 'waiting');
    END IF;
END $$;
CREATE FUNCTION quark.remove_blanks_4(cl text, changes quark.actor_change_4[]) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    DELETE FROM quark.actor WHERE ctid = ANY (ARRAY(
        SELECT (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id AND written = -1)
        FROM unnest(changes) c));
END $$;
CREATE FUNCTION quark.remove_signals_11(cl text, places bigint[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    DELETE FROM quark.message WHERE queue = quark.intake_6(cl || ' signals') AND place = ANY (places);
    RETURN FOUND;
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
CREATE FUNCTION quark.seal_10(is_tracked boolean, cl text, a_type text, a_id text, method text, arguments jsonb, its_key text, encoded bytea, its_encoding text, traceparent text, key_ends bigint, OUT its_id bytea, OUT payload bytea, OUT rest bytea) RETURNS record
    LANGUAGE plpgsql
    AS $_$
DECLARE
    its_name bytea := convert_to('quark.sql ' || method || E'\n' || its_key, 'UTF8');
    digest bytea; known bytea; key_field bytea := '';
BEGIN
    its_id := uuid_send(gen_random_uuid()); payload := coalesce(encoded, convert_to(arguments::text, 'UTF8'));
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
        INSERT INTO quark.answer
        VALUES (coalesce(key_ends, quark.now_1() + 72 * 3600000), cl, a_type, a_id, quark.key_1(its_name), its_name, its_id || digest)
        ON CONFLICT DO NOTHING;
        IF NOT FOUND THEN
            SELECT body INTO STRICT known FROM quark.answer WHERE cluster = cl AND type = a_type AND id = a_id AND key = quark.key_1(its_name);
            IF substr(known, 17) <> digest THEN
                RAISE invalid_parameter_value USING MESSAGE = format(
                    'key=%L: was used for %s with other arguments, or once for enqueue and once for start', its_key, method);
            END IF;
            its_id := substr(known, 1, 16);
            RETURN;
        END IF;
        -- A job keeps its key while it has not ended, and then for the 72 hours in the third field.
        key_field := quark.field_6(13, quark.field_6(1, its_name) || quark.field_6(2, its_id || digest) || '\x1880a8cc7b'::bytea);
    END IF;
    rest := quark.field_6(6, convert_to(left(traceparent, 256), 'UTF8')) || CASE WHEN is_tracked THEN '\x5001'::bytea ELSE '' END || key_field;
END $_$;
CREATE FUNCTION quark.signal(job text, name text, value jsonb DEFAULT 'true'::jsonb, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE parts text[] := regexp_match(job, '^([^:]+):(.+):([0-9a-f]{32})$');
BEGIN
    IF parts IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('job=%L: is no id of a job, which is TYPE:ID: and 32 hexadecimal digits', left(job, 80));
    END IF;
    RETURN quark.signal_11(cluster, replace(replace(parts[1], '%3A', ':'), '%25', '%'), parts[2], decode(parts[3], 'hex'), name,
        coalesce(encoded, convert_to(value::text, 'UTF8')), key);
END $_$;
CREATE FUNCTION quark.signal_11(cl text, a_type text, a_id text, its_id bytea, its_name text, payload bytea, its_key text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE target bytea; alias_of text; row_id uuid := gen_random_uuid();
    request text := coalesce('key-' || md5(convert_to(its_key, 'UTF8')), replace(row_id::text, '-', ''));
BEGIN
    PERFORM quark.check_numbers_11(), quark.check_name_6('name', its_name), quark.check_name_6('key', coalesce(its_key, '-'));
    IF payload IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'value=NULL: must be JSON, which has a null of its own';
    ELSIF octet_length(payload) > 3145728 THEN
        RAISE program_limit_exceeded USING MESSAGE = format(
            'the value of the signal %s has %s bytes, the limit is 3145728', to_json(its_name), octet_length(payload));
    END IF;
    IF its_id IS NULL THEN
        SELECT job INTO target FROM quark.job
        WHERE cluster = cl AND type = a_type AND id = a_id AND stage IN ('delayed', 'ordered') AND number > 0 AND verdict IS NULL
        ORDER BY stage = 'delayed', stage = 'delayed' AND wakes <> 0, number LIMIT 1;
    ELSE
        SELECT replaced_by INTO alias_of FROM quark.job WHERE job = its_id AND cluster = cl AND type = a_type AND id = a_id;
        IF NOT FOUND AND EXISTS (SELECT FROM quark.message WHERE id = its_id) THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = format(
                'the job %s has not reached its actor yet', quark.job_id_6(a_type, a_id, its_id));
        END IF;
        SELECT job INTO target FROM quark.job
        WHERE job = coalesce(decode(right(alias_of, 32), 'hex'), its_id) AND cluster = cl AND type = a_type AND id = a_id AND stage <> 'ended';
    END IF;
    IF target IS NOT NULL THEN
        INSERT INTO quark.message VALUES (quark.intake_6(cl || ' signals'), nextval('quark.numbers'), quark.now_1(), 0, 0, uuid_send(row_id),
            convert_to(a_type, 'UTF8'), convert_to(a_id, 'UTF8'), quark.field_6(1, convert_to(its_name, 'UTF8')) || quark.field_6(2, payload)
            || quark.field_6(3, convert_to(request, 'UTF8')) || quark.field_6(4, convert_to(encode(target, 'hex'), 'UTF8'))
            || quark.number_field_10(5, quark.now_1()) || quark.number_field_10(6, (its_id IS NULL)::int4));
        RETURN true;
    END IF;
    -- A job that has ended may have got it before.
    RETURN its_id IS NULL AND EXISTS (SELECT FROM quark.answer WHERE cluster = cl AND type = a_type AND id = a_id AND ends >= quark.now_1()
        AND key = quark.key_1(convert_to(concat_ws(E'\n', 'quark.signal', its_name, request), 'UTF8')));
END $$;
CREATE FUNCTION quark.signal_task(task text, id text, name text, value jsonb DEFAULT 'true'::jsonb, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN
    PERFORM quark.check_name_6('task', task), quark.check_name_6('id', id);
    RETURN quark.signal_11(cluster, task, id, NULL, name, coalesce(encoded, convert_to(value::text, 'UTF8')), key);
END $$;
CREATE FUNCTION quark.start(type text, id text, method text, arguments jsonb DEFAULT '[]'::jsonb, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, encoding text DEFAULT 'json'::text, traceparent text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN
    PERFORM quark.check_numbers_11();
    RETURN quark.job_id_6(type, id, quark.hand_in_10(true, cluster, type, id, method, arguments, key, encoded, encoding, traceparent));
END $$;
CREATE FUNCTION quark.start_job(type text, id text, method text, arguments jsonb DEFAULT '[]'::jsonb, delay interval DEFAULT NULL::interval, priority integer DEFAULT NULL::integer, if_exists text DEFAULT 'queue'::text, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, encoding text DEFAULT 'json'::text, traceparent text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM quark.check_numbers_11();
    RETURN quark.job_id_6(type, id, quark.hand_in_10(true, cluster, type, id, method, arguments, key, encoded, encoding, traceparent,
        quark.terms_10(false, delay, priority, if_exists)));
END $$;
CREATE FUNCTION quark.start_jobs_10(cl text, changes quark.job_change_10[]) RETURNS boolean[]
    LANGUAGE plpgsql
    AS $$
DECLARE is_done bool[];
BEGIN
    WITH given AS MATERIALIZED (
        SELECT c.*, cardinality(c.starts) > 0 AND cardinality(c.states) > 0
            AND (SELECT number FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id) IS NULL
            AND (SELECT number FROM quark.job WHERE cluster = cl AND type = c.type AND id = c.id AND stage = 'ordered' AND number > 0
                ORDER BY number LIMIT 1) IS NULL AS is_new
        FROM unnest(changes) c
    ), added AS (
        INSERT INTO quark.job (journal, number, job, cluster, type, id, is_first, part, sender, sent, method, encoding, parent, priority,
            is_task, arguments, body, version, stage, status, holder, was_claimed, is_delayed, has_undos, is_problem, news_read, wakes,
            retry_at, watched, began, ended, attempts, retries, waits_for, error, replaced_by, note, result)
        SELECT nextval('quark.numbers'), nextval('quark.numbers'), c.job, cl, c.type, c.id, true, b.part, b.sender, b.sent, b.method,
            b.encoding, b.parent, b.priority, b.is_task, b.arguments, b.body, s.*
        FROM given c, unnest(c.starts) b, unnest(c.states) s WHERE c.is_new)
    SELECT ARRAY(SELECT is_new FROM given) INTO is_done;
    RETURN is_done;
END $$;
CREATE FUNCTION quark.start_task(name text, arguments jsonb DEFAULT '[]'::jsonb, id text DEFAULT NULL::text, delay interval DEFAULT NULL::interval, priority integer DEFAULT NULL::integer, if_exists text DEFAULT 'queue'::text, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, traceparent text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    a_id text := coalesce(id, '~' || left(md5(coalesce(key, gen_random_uuid()::text)), 16));
    hash bytea := decode(md5(convert_to(name || ':' || a_id, 'UTF8')), 'hex');
    terms bytea := quark.terms_10(true, delay, priority, if_exists);
    is_alone bool := id IS NULL AND coalesce(delay, '0') = '0';
    at int8 := quark.now_1();
    sealed record;
BEGIN
    PERFORM quark.check_name_6('name', name);
    IF id IS NULL AND if_exists <> 'queue' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('if_exists=%L: needs an id', if_exists);
    END IF;
    sealed := quark.seal_10(true, cluster, name, a_id, 'run', arguments, key, encoded, 'json', traceparent, 221845392000000);
    IF sealed.rest IS NOT NULL THEN
        PERFORM quark.check_numbers_11();
        INSERT INTO quark.job (journal, number, job, cluster, type, id, part, sender, sent, method, encoding, priority, is_task, arguments,
            body, is_first, is_delayed, stage, wakes)
        VALUES (nextval('quark.numbers'), nextval('quark.numbers'), sealed.its_id, cluster, name, a_id,
            get_byte(hash, 3) << 2 | (get_byte(hash, 2) >> 6), 'transactions', at, 'run', 'json', coalesce(priority, 0), true, sealed.payload,
            sealed.rest || terms, is_alone, NOT is_alone, CASE WHEN is_alone THEN 'ordered' ELSE 'delayed' END,
            CASE WHEN if_exists = 'queue' AND delay > '0' THEN at + ceil(date_part('epoch', delay) * 1000)::int8 ELSE 0 END);
    END IF;
    RETURN quark.job_id_6(name, a_id, sealed.its_id);
END $$;
CREATE FUNCTION quark.state_index(name text, type text, field text, as_json boolean DEFAULT false) RETURNS text
    LANGUAGE sql STRICT
    AS $$
    SELECT format('CREATE INDEX CONCURRENTLY %I ON quark.actor (cluster, (CASE WHEN encoding = ''json'' THEN quark.json_1(data) END %s %L))'
        ' WHERE type = %L AND data IS NOT NULL', name, CASE WHEN as_json THEN '->' ELSE '->>' END, field, type)
$$;
CREATE FUNCTION quark.store_format_10() RETURNS void
    LANGUAGE sql
    AS $$$$;
CREATE FUNCTION quark.store_format_11() RETURNS void
    LANGUAGE sql
    AS $$$$;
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
CREATE FUNCTION quark.terms_10(is_task boolean, delay interval, priority integer, if_exists text) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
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
    RETURN quark.field_6(14, quark.number_field_10(1, is_task::int4)
        || quark.number_field_10(2, CASE WHEN priority < 0 THEN -2 * priority - 1 ELSE 2 * priority END)
        || quark.number_field_10(3, ceil(date_part('epoch', delay) * 1000)::int8) || quark.number_field_10(4, way));
END $$;
CREATE FUNCTION quark.update_jobs_10(cl text, jobs quark.job_hold_10[], states quark.job_state_10[]) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
DECLARE held tid[]; done int4[];
BEGIN
    held := ARRAY(SELECT (
        SELECT ctid FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id AND version = c.its_version
        FOR NO KEY UPDATE SKIP LOCKED) FROM unnest(jobs) c);
    -- A statement of its own, which sees the entries and the jobs that were added before the locks.
    WITH updated AS (
        UPDATE quark.job j SET is_first = (c.stage = 'ordered'), version = c.version, stage = c.stage, status = c.status, holder = c.holder,
            was_claimed = c.was_claimed, is_delayed = c.is_delayed, is_problem = c.is_problem, news_read = c.news_read, wakes = c.wakes,
            retry_at = c.retry_at, watched = c.watched, began = c.began, ended = c.ended, attempts = c.attempts, retries = c.retries,
            waits_for = c.waits_for, error = c.error, replaced_by = c.replaced_by, note = c.note, result = coalesce(c.result, j.result)
        FROM unnest(held, jobs, states) c (its_row)
        WHERE j.ctid = c.its_row AND j.is_first AND j.has_undos = c.has_undos
            AND CASE WHEN c.its_key IS NULL THEN coalesce(j.news = c.its_number, true)
                ELSE (SELECT number >= c.its_number FROM quark.entry WHERE key = quark.key_1(c.its_key) AND journal = j.journal) IS NOT TRUE END
            AND (c.stage = 'ordered' OR NOT j.was_followed OR (
                SELECT number FROM quark.job WHERE cluster = cl AND type = c.type AND id = c.id AND stage = 'ordered' AND number > 0
                    AND number > j.number ORDER BY number LIMIT 1) IS NULL)
        RETURNING c.nth)
    SELECT ARRAY(SELECT nth FROM updated) INTO done;
    IF cardinality(done) = cardinality(jobs) THEN
        RETURN '{}';
    END IF;
    RETURN ARRAY(SELECT concat('left,', nth) FROM unnest(jobs) WHERE nth <> ALL (done));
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
CREATE FUNCTION quark.write_jobs_10(cl text, changes quark.job_change_10[]) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
DECLARE
    c quark.job_change_10; b quark.job_start_10; s quark.job_state_10; e quark.job_entry_10; j record;
    n int4 := 0; is_front bool; joins bool; verdicts text[] := '{}'; is_started bool[];
BEGIN
    FOREACH c IN ARRAY changes LOOP
        n := n + 1;
        IF c.action IN ('start', 'start and claim') THEN
            IF is_started IS NULL AND cardinality(c.states) > 0 THEN is_started := quark.start_jobs_10(cl, changes); END IF;
            CONTINUE WHEN is_started[n];
            b := c.starts[1];
            is_front := b.delayed_until IS NULL AND NOT quark.hold_front_10(cl, c.type, c.id);
            INSERT INTO quark.job (journal, number, job, cluster, type, id, part, sender, sent, method, encoding, parent, priority, is_task,
                arguments, body, is_first, is_delayed, stage, wakes)
            VALUES (nextval('quark.numbers'), nextval('quark.numbers'), c.job, cl, c.type, c.id, b.part, b.sender, b.sent, b.method, b.encoding,
                b.parent, b.priority, b.is_task, b.arguments, b.body, is_front, b.delayed_until IS NOT NULL,
                CASE WHEN b.delayed_until IS NULL THEN 'ordered' ELSE 'delayed' END, coalesce(b.delayed_until, 0))
            ON CONFLICT DO NOTHING;
            IF NOT (FOUND AND is_front) THEN verdicts := array_append(verdicts, concat('job behind,', n)); END IF;
            CONTINUE WHEN c.action = 'start';
            c.action := 'update if first';
        END IF;
        SELECT journal, stage, is_first, news, retries INTO j FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id FOR NO KEY UPDATE;
        CONTINUE WHEN NOT FOUND OR c.action = 'update if first' AND NOT j.is_first;
        s := c.states[1]; e := c.entries[1];
        CASE c.action
        WHEN 'update', 'update if first' THEN
            joins := s.stage = 'ordered' AND j.stage <> 'ordered';
            is_front := CASE WHEN joins THEN NOT quark.hold_front_10(cl, c.type, c.id) ELSE j.is_first AND s.stage = 'ordered' END;
            UPDATE quark.job SET is_first = is_front, number = CASE WHEN joins THEN nextval('quark.numbers') ELSE number END,
                version = s.version, stage = s.stage, status = s.status, holder = s.holder, was_claimed = s.was_claimed,
                is_delayed = s.is_delayed, has_undos = s.has_undos, is_problem = s.is_problem, news_read = s.news_read, wakes = s.wakes,
                retry_at = s.retry_at, watched = s.watched, began = s.began, ended = s.ended, attempts = s.attempts, retries = s.retries,
                waits_for = s.waits_for, error = s.error, replaced_by = s.replaced_by, note = s.note, result = coalesce(s.result, result)
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'add' THEN
            IF j.news > c.number THEN verdicts := array_append(verdicts, concat('job news,', n)); END IF;
            IF quark.add_entry_10(j.journal, e) AND e.key = 'verdict ' THEN
                UPDATE quark.job SET verdict = 0 WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
            END IF;
        WHEN 'tell' THEN
            CONTINUE WHEN j.stage = 'ended' AND e.kind <> 'child' OR c.number <> j.retries;
            CONTINUE WHEN NOT quark.add_entry_10(j.journal, e);
            UPDATE quark.job SET news = news + 1, verdict = CASE WHEN e.key = 'verdict ' THEN news + 1 ELSE verdict END
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'replace' THEN
            UPDATE quark.job SET arguments = c.key WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'wake' THEN
            UPDATE quark.job SET news = news + 1 WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'retry' THEN
            CONTINUE WHEN j.stage <> 'ended' OR c.number <> j.retries;
            DELETE FROM quark.entry WHERE key = 'verdict ' AND journal = j.journal;
            is_front := NOT quark.hold_front_10(cl, c.type, c.id);
            UPDATE quark.job SET is_first = is_front, number = nextval('quark.numbers'), version = c.version, stage = 'ordered',
                status = 'queued', is_delayed = false, is_problem = false, verdict = NULL, wakes = 0, retry_at = NULL, ended = NULL,
                retries = retries + 1
            WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
        WHEN 'remove' THEN
            DELETE FROM quark.entry WHERE key = quark.key_1(c.key) AND journal = j.journal AND c.key <> 'verdict ';
        WHEN 'forget' THEN
            DELETE FROM quark.job WHERE job = c.job AND cluster = cl AND type = c.type AND id = c.id;
            -- The order picks the index. No entry changes while its job is locked.
            DELETE FROM quark.entry WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM quark.entry WHERE journal = j.journal AND position > 0 ORDER BY position));
        END CASE;
        IF j.is_first AND (c.action = 'forget' OR s.stage <> 'ordered') THEN
            PERFORM quark.hold_front_10(cl, c.type, c.id);
        END IF;
    END LOOP;
    RETURN verdicts;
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
CREATE VIEW quark.jobs AS
 SELECT job.cluster,
    job.type,
    job.id,
    quark.job_id_6(job.type, job.id, job.job) AS job,
    (job.method COLLATE "C") AS method,
    (job.status COLLATE "default") AS status,
    to_timestamp((((job.ended)::numeric / 1000.0))::double precision) AS ended,
    job.error,
        CASE
            WHEN (job.encoding = 'json'::text) THEN quark.json_1(NULLIF(job.arguments, '\x'::bytea))
            ELSE NULL::jsonb
        END AS arguments,
        CASE
            WHEN (job.encoding = 'json'::text) THEN quark.json_1(NULLIF(job.result, '\x'::bytea))
            ELSE NULL::jsonb
        END AS result,
    to_timestamp((((job.sent)::numeric / 1000.0))::double precision) AS sent,
    to_timestamp((((job.began)::numeric / 1000.0))::double precision) AS began,
    job.attempts,
    job.parent,
    job.waits_for,
        CASE
            WHEN (job.status = 'waiting'::text) THEN to_timestamp((((job.wakes)::numeric / 1000.0))::double precision)
            ELSE NULL::timestamp with time zone
        END AS due,
    job.holder AS silo,
    job.is_task,
    job.priority,
        CASE
            WHEN (job.is_delayed AND (job.wakes > 0)) THEN to_timestamp((((job.wakes)::numeric / 1000.0))::double precision)
            ELSE NULL::timestamp with time zone
        END AS delayed_until,
    job.replaced_by
   FROM quark.job
  WHERE ((job.number > 0) AND (job.status <> ''::text));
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
CREATE VIEW quark.steps AS
 SELECT j.cluster,
    j.type,
    j.id,
    quark.job_id_6(j.type, j.id, j.job) AS job,
    replace(s.name, '
'::text, '/'::text) AS step,
        CASE
            WHEN (s.has_undo AND (j.ended IS NOT NULL) AND (j.status <> 'done'::text)) THEN 'undone'::text
            WHEN (s.mark = '\xb80102'::bytea) THEN 'skipped'::text
            WHEN (s.ended IS NOT NULL) THEN
            CASE
                WHEN (s.error IS NULL) THEN 'done'::text
                ELSE 'failed'::text
            END
            WHEN (s.mark = ANY (ARRAY['\xb80101'::bytea, '\xb80103'::bytea])) THEN 'cancelled'::text
            WHEN (s.wait_ends <= COALESCE(j.ended, ((date_part('epoch'::text, now()) * (1000)::double precision))::bigint)) THEN 'done'::text
            WHEN (j.ended IS NOT NULL) THEN 'cancelled'::text
            ELSE 'waiting'::text
        END AS status,
        CASE
            WHEN (j.encoding = 'json'::text) THEN quark.json_1(NULLIF(s.result, '\x'::bytea))
            ELSE NULL::jsonb
        END AS result,
        CASE
            WHEN (s.ended IS NULL) THEN s.last_error
            ELSE s.error
        END AS error,
    COALESCE(s.attempts, (0)::bigint) AS attempts,
    s.child,
    to_timestamp((((s.began)::numeric / 1000.0))::double precision) AS began,
    to_timestamp((((s.ended)::numeric / 1000.0))::double precision) AS ended,
        CASE
            WHEN (s.ended IS NULL) THEN to_timestamp((((COALESCE(s.wait_ends, s.next_attempt))::numeric / 1000.0))::double precision)
            ELSE NULL::timestamp with time zone
        END AS due,
        CASE
            WHEN ((s.ended IS NULL) AND (j.ended IS NULL) AND (s.asked > COALESCE(s.answered, (0)::bigint))) THEN s.limit_id
            ELSE NULL::text
        END AS waits_for
   FROM quark.job j,
    LATERAL ( SELECT entry.name,
            min(entry.sent) AS began,
            max(entry.sent) FILTER (WHERE (entry.kind = 'outcome'::text)) AS ended,
            (array_agg(entry.value) FILTER (WHERE (entry.kind = 'outcome'::text)))[1] AS result,
            max(entry.error) FILTER (WHERE (entry.kind = 'outcome'::text)) AS error,
            max(entry.error) FILTER (WHERE (entry.kind = 'attempt'::text)) AS last_error,
            max(entry.number) FILTER (WHERE (entry.kind = 'attempt'::text)) AS attempts,
            max(entry.due) FILTER (WHERE (entry.kind = 'attempt'::text)) AS next_attempt,
            max(entry.due) FILTER (WHERE (entry.kind = 'wait'::text)) AS wait_ends,
            NULLIF(convert_from((array_agg(entry.value) FILTER (WHERE (entry.kind = 'begun'::text)))[1], 'UTF8'::name), ''::text) AS child,
            bool_or(((entry.kind = 'outcome'::text) AND (substr(entry.note, 1, 2) = '\xb801'::bytea))) AS has_undo,
            (array_agg(substr(entry.note, 1, 3)) FILTER (WHERE (entry.kind = 'mark'::text)))[1] AS mark,
            max(entry.number) FILTER (WHERE (entry.kind = 'asked'::text)) AS asked,
            max(entry.number) FILTER (WHERE (entry.kind = ANY (ARRAY['granted'::text, 'freed'::text]))) AS answered,
            convert_from((array_agg(entry.value) FILTER (WHERE (entry.kind = 'asked'::text)))[1], 'UTF8'::name) AS limit_id
           FROM quark.entry
          WHERE ((entry.journal = j.journal) AND (entry."position" > 0) AND (entry.name <> ''::text) AND (entry.kind <> 'signal'::text))
          GROUP BY entry.name) s
  WHERE (j.number > 0);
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
    queues quark.queue_change_4[],
    job_conditions quark.job_condition_10[],
    job_changes quark.job_change_10[]
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='1000', vacuum_truncate=off);
INSERT INTO quark.answer VALUES (3800260814553, 'kept', 'kept4_reviews', 'signals with keys by id', '\xd1937ff2ccd900d91e882a46e8970ceb0173298ae20932e8f84d8a427d129d73', '\x717561726b2e7369676e616c0a7265766965770a6b65792d6639376335643239393431626662316232666461623038373439303661623832', '\xb5b1e4c08c3593e9004b8f174a6952cb');
INSERT INTO quark.answer VALUES (3800260823229, 'kept', 'kept4_reviews', 'signals with keys by id', '\x34c0910de6af85c94dfe57d4ba523203fdb136f43a84447bb23dd6480e684d68', '\x717561726b2e7369676e616c0a7265766965770a6b65792d6238613966373135646262363466643563353665373738336336383230613631', '\xb5b1e4c08c3593e9004b8f174a6952cb');
INSERT INTO quark.entry VALUES (299823830000000001, 299823830000000003, 0, 3799915200331, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662074696d6564206f757422');
INSERT INTO quark.entry VALUES (299823830000000001, 299823830000000004, 0, 3799915200349, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000009, 0, 3800001600152, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66207369676e616c73207265616422');
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000010, 0, 3800001600163, NULL, '\x7761697420726f756e642030', 'wait', 'round 0', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000013, 0, 3800001601274, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66207369676e616c7320756e7265616422');
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000014, 0, 3800001601281, NULL, '\x7761697420726f756e642030', 'wait', 'round 0', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000015, 299823830000000017, 0, 3800001602513, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66207369676e616c732077697468206b65797322');
INSERT INTO quark.entry VALUES (299823830000000015, 299823830000000018, 0, 3800001602524, NULL, '\x7761697420726f756e642030', 'wait', 'round 0', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000019, 299823830000000021, 0, 3800001603654, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66207369676e616c732077697468206b65797320627920696422');
INSERT INTO quark.entry VALUES (299823830000000019, 299823830000000022, 0, 3800001603658, NULL, '\x7761697420726f756e642030', 'wait', 'round 0', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000023, 299823830000000025, 0, 3800001604762, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66207369676e616c206f662061207472616e73616374696f6e22');
INSERT INTO quark.entry VALUES (299823830000000023, 299823830000000026, 0, 3800001604768, NULL, '\x7761697420726f756e642030', 'wait', 'round 0', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000027, 299823830000000029, 0, 3800001605955, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66207369676e616c206c656674206f76657222');
INSERT INTO quark.entry VALUES (299823830000000027, 299823830000000030, 0, 3800001605966, NULL, '\x7761697420726f756e642030', 'wait', 'round 0', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000031, 299823830000000033, 0, 3800001607088, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662068656c6420666f722061207374657022');
INSERT INTO quark.entry VALUES (299823830000000031, 299823830000000034, 0, 3800001607102, NULL, '\x77616974206465706c6f796564', 'wait', 'deployed', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000035, 299823830000000037, 0, 3800001608217, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662068656c6420666f722061207479706522');
INSERT INTO quark.entry VALUES (299823830000000035, 299823830000000038, 0, 3800001608227, NULL, '\x77616974206465706c6f796564', 'wait', 'deployed', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000039, 299823830000000041, 0, 3800001609322, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620736b697070656420696e20746865207061737422');
INSERT INTO quark.entry VALUES (299823830000000039, 299823830000000042, 0, 3800001609334, NULL, '\x77616974206465706c6f796564', 'wait', 'deployed', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000043, 299823830000000045, 0, 3800001610447, NULL, '\x6f7574636f6d652063', 'outcome', 'c', NULL, '\xf00101880299f18b91cd82e006', '\x226322');
INSERT INTO quark.entry VALUES (299823830000000043, 299823830000000046, 0, 3800001610455, NULL, '\x6f7574636f6d652061', 'outcome', 'a', NULL, '\xf001018802f1a78c91cd82e006', '\x226122');
INSERT INTO quark.entry VALUES (299823830000000043, 299823830000000047, 0, 3800001610469, NULL, '\x6f7574636f6d652064', 'outcome', 'd', NULL, '\xf001018802899d8d91cd82e006', '\x226422');
INSERT INTO quark.entry VALUES (299823830000000043, 299823830000000048, 0, 3800001610472, NULL, '\x6f7574636f6d652062', 'outcome', 'b', NULL, '\xf001018802c1b48d91cd82e006', '\x226222');
INSERT INTO quark.entry VALUES (299823830000000043, 299823830000000049, 0, 3800001610479, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000050, 299823830000000052, 0, 3800001611594, NULL, '\x6f7574636f6d652063', 'outcome', 'c', NULL, '\xf001018802a9ead191cd82e006', '\x226322');
INSERT INTO quark.entry VALUES (299823830000000050, 299823830000000053, 0, 3800001611606, NULL, '\x6f7574636f6d652061', 'outcome', 'a', NULL, '\xf00101880289c8d291cd82e006', '\x226122');
INSERT INTO quark.entry VALUES (299823830000000050, 299823830000000054, 0, 3800001611611, NULL, '\x6f7574636f6d652064', 'outcome', 'd', NULL, '\xf001018802f9f6d291cd82e006', '\x226422');
INSERT INTO quark.entry VALUES (299823830000000050, 299823830000000055, 0, 3800001611621, NULL, '\x6f7574636f6d652062', 'outcome', 'b', NULL, '\xf001018802a1bdd391cd82e006', '\x226222');
INSERT INTO quark.entry VALUES (299823830000000050, 299823830000000056, 0, 3800001611633, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000057, 299823830000000059, 0, 3800001612720, NULL, '\x6f7574636f6d652063', 'outcome', 'c', NULL, '\xf001018802b1bf9692cd82e006', '\x226322');
INSERT INTO quark.entry VALUES (299823830000000057, 299823830000000060, 0, 3800001612730, NULL, '\x6f7574636f6d652061', 'outcome', 'a', NULL, '\xf001018802a9959792cd82e006', '\x226122');
INSERT INTO quark.entry VALUES (299823830000000057, 299823830000000061, 0, 3800001612737, NULL, '\x6f7574636f6d652064', 'outcome', 'd', NULL, '\xf001018802e9d39792cd82e006', '\x226422');
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000064, 0, 3800001612809, 3800044812807, '\x7761697420646561646c696e65', 'wait', 'deadline', NULL, '\xf00101f80101', NULL);
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000065, 0, 3800001612809, NULL, '\x77616974207472616e73666572', 'wait', 'transfer', NULL, '\xf00101', NULL);
INSERT INTO quark.entry VALUES (299823830000000066, 299823830000000068, 0, 3800001612889, 3800044812886, '\x7761697420646561646c696e65', 'wait', 'deadline', NULL, '\xf00101f80101', NULL);
INSERT INTO quark.entry VALUES (299823830000000066, 299823830000000069, 0, 3800001612889, NULL, '\x77616974207472616e73666572', 'wait', 'transfer', NULL, '\xf00101', NULL);
INSERT INTO quark.entry VALUES (299823830000000074, 299823830000000076, 0, 3800001613058, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662063616e63656c6c656422');
INSERT INTO quark.entry VALUES (299823830000000074, 299823830000000077, 0, 3800001613067, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000080, 0, 3800001614207, 3800001614201, '\x58e3643d355de896a6205abd6f067771a7771a54bb3504d46d63f4a89045f41d', 'signal', 'review
0dfee5521fad92f4ce3e7f2a29a5fec7', NULL, '\xd201203064666565353532316661643932663463653365376632613239613566656337', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000081, 0, 3800001614207, 3800001614201, '\x7369676e616c20726576696577', 'signal', 'review', NULL, '\xd201203064666565353532316661643932663463653365376632613239613566656337', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000082, 0, 3800001614256, 3800001614220, '\xf170eca13e02e3773dcd2bdea14d3f37464d56ac7ceca0f9fec5ebfc23a9b40a', 'signal', 'review
3ccfc0f3a3e960702536764fced364f9', NULL, '\xd201203363636663306633613365393630373032353336373634666365643336346639', '\x2274776f22');
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000084, 0, 3800001614300, NULL, '\x6f7574636f6d6520726f756e642030', 'outcome', 'round 0', NULL, '\xd201277265766965770a3064666565353532316661643932663463653365376632613239613566656337e001d9a3fc8dcc6e800201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000085, 0, 3800001614320, 3800001614270, '\xc10cbe8f96e9436483954b12af638fa2eda489b604563b6f78357657ef4420bb', 'signal', 'review
86b8444abe269e42a7ad93cf0acd7b94', NULL, '\xd201203836623834343461626532363965343261376164393363663061636437623934', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000086, 0, 3800001614320, 3800001614270, '\x7369676e616c20726576696577', 'signal', 'review', NULL, '\xd201203836623834343461626532363965343261376164393363663061636437623934', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000087, 0, 3800001614340, NULL, '\x6f7574636f6d6520726f756e642031', 'outcome', 'round 1', NULL, '\xd201277265766965770a3363636663306633613365393630373032353336373634666365643336346639800201', '\x2274776f22');
INSERT INTO quark.entry VALUES (299823830000000007, 299823830000000088, 0, 3800001614359, NULL, '\x7761697420726f756e642032', 'wait', 'round 2', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000089, 0, 3800001614398, NULL, '\x6f7574636f6d6520726f756e642030', 'outcome', 'round 0', NULL, '\xd201277265766965770a3836623834343461626532363965343261376164393363663061636437623934e001bea4fc8dcc6e800201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000015, 299823830000000090, 0, 3800001614421, 3800001614339, '\xaea2ddffa72bc621281a388190915bf73d174ddfd7deb868db0d24e71b8fc52a', 'signal', 'review
key-f97c5d29941bfb1b2fdab0874906ab82', NULL, '\xd201246b65792d6639376335643239393431626662316232666461623038373439303661623832', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000015, 299823830000000091, 0, 3800001614421, 3800001614339, '\x7369676e616c20726576696577', 'signal', 'review', NULL, '\xd201246b65792d6639376335643239393431626662316232666461623038373439303661623832', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000092, 0, 3800001614429, NULL, '\x7761697420726f756e642031', 'wait', 'round 1', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000015, 299823830000000093, 0, 3800001614513, NULL, '\x6f7574636f6d6520726f756e642030', 'outcome', 'round 0', NULL, '\xd2012b7265766965770a6b65792d6639376335643239393431626662316232666461623038373439303661623832e001aca5fc8dcc6e800201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000015, 299823830000000094, 0, 3800001614516, NULL, '\x7761697420726f756e642031', 'wait', 'round 1', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000019, 299823830000000095, 0, 3800001614553, 3800001614535, '\xaea2ddffa72bc621281a388190915bf73d174ddfd7deb868db0d24e71b8fc52a', 'signal', 'review
key-f97c5d29941bfb1b2fdab0874906ab82', NULL, '\xd201246b65792d6639376335643239393431626662316232666461623038373439303661623832', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000019, 299823830000000096, 0, 3800001614553, 3800001614535, '\x7369676e616c20726576696577', 'signal', 'review', NULL, '\xd201246b65792d6639376335643239393431626662316232666461623038373439303661623832', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000019, 299823830000000097, 0, 3800001614608, NULL, '\x6f7574636f6d6520726f756e642030', 'outcome', 'round 0', NULL, '\xd2012b7265766965770a6b65792d6639376335643239393431626662316232666461623038373439303661623832e00190a6fc8dcc6e800201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000019, 299823830000000098, 0, 3800001614613, NULL, '\x7761697420726f756e642031', 'wait', 'round 1', NULL, '\xd20106726576696577', NULL);
INSERT INTO quark.entry VALUES (299823830000000027, 299823830000000099, 0, 3800001614618, 3800001614578, '\xaffb1691c8d7ce7b9993f78c3d816eb494e24aeb002b1835346c29fba6179a66', 'signal', 'spare
bce5b67d6721be60aef3a8695414c534', NULL, '\xd201206263653562363764363732316265363061656633613836393534313463353334', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000027, 299823830000000100, 0, 3800001614618, 3800001614578, '\x7369676e616c207370617265', 'signal', 'spare', NULL, '\xd201206263653562363764363732316265363061656633613836393534313463353334', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000027, 299823830000000101, 0, 3800001614676, 3800001614646, '\x34b28f4bda6d24d3f35426a7f307b7d7a5f3d3d5aa62e176389f158e7bf0cf29', 'signal', 'review
f45bb87a24a9574132f1514cc2307827', NULL, '\xd201206634356262383761323461393537343133326631353134636332333037383237', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000027, 299823830000000102, 0, 3800001614676, 3800001614646, '\x7369676e616c20726576696577', 'signal', 'review', NULL, '\xd201206634356262383761323461393537343133326631353134636332333037383237', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000027, 299823830000000103, 0, 3800001614708, NULL, '\x6f7574636f6d6520726f756e642030', 'outcome', 'round 0', NULL, '\xd201277265766965770a6634356262383761323461393537343133326631353134636332333037383237e001f1a6fc8dcc6e800201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000104, 0, 3800001614723, 3800001614701, '\xd64de94a1f941419d4f7d3a0ef430b8766c6a5d596f7ff93739176499bdc3766', 'signal', 'transfer
d2043e21271deb88d46e4a9e35eabda7', NULL, '\xd201206432303433653231323731646562383864343665346139653335656162646137', '\x226279207472616e7366657222');
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000105, 0, 3800001614723, 3800001614701, '\x7369676e616c207472616e73666572', 'signal', 'transfer', NULL, '\xd201206432303433653231323731646562383864343665346139653335656162646137', '\x226279207472616e7366657222');
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000106, 0, 3800001614763, NULL, '\x6f7574636f6d65207472616e73666572', 'outcome', 'transfer', NULL, '\xe001aaa7fc8dcc6ef00101800201880291a09393cd82e006', '\x226279207472616e7366657222');
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000107, 0, 3800001614779, NULL, '\x6f7574636f6d652073686970', 'outcome', 'ship', NULL, '\xf001018802919d9493cd82e006', '\x2273686970206f66207261636522');
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000108, 0, 3800001614789, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000111, 1, 3800001614801, NULL, '\x6d61726b20646561646c696e65', 'mark', 'deadline', NULL, '\xb80103e801b30f', NULL);
INSERT INTO quark.entry VALUES (299823830000000062, 299823830000000112, 1, 3800001614801, NULL, '\x6d61726b2063617264', 'mark', 'card', NULL, '\xb80101e801b60f', NULL);
INSERT INTO quark.entry VALUES (299823830000000074, 299823830000000113, 0, 3800001614845, NULL, '\x7665726469637420', 'verdict', '', 'was cancelled', '\xaa01130807120d7761732063616e63656c6c65642003', NULL);
INSERT INTO quark.entry VALUES (299823830000000066, 299823830000000115, 0, 3800001614859, NULL, '\x6f7574636f6d652073686970', 'outcome', 'ship', 'StepFailed: the step "ship" has failed: LookupError: ship is down', '\xaa019302080a1241537465704661696c65643a2074686520737465702022736869702220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227368697020697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a2273686970227d2c2274657874223a227468652073746570205c22736869705c2220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e222c2274797065223a22537465704661696c6564227d2002f001018802c1fe9893cd82e006', NULL);
INSERT INTO quark.entry VALUES (299823830000000031, 299823830000000116, 0, 3800001618847, 3800001618842, '\xaf9706032e1d76b62eb8ecbc32f8b7618fdf7d2259dde77819e463f7c855818d', 'signal', 'deployed
67f76e1691e08fa7f1a9e8b1d77d999e', NULL, '\xd201203637663736653136393165303866613766316139653862316437376439393965', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000031, 299823830000000117, 0, 3800001618847, 3800001618842, '\x7369676e616c206465706c6f796564', 'signal', 'deployed', NULL, '\xd201203637663736653136393165303866613766316139653862316437376439393965', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000035, 299823830000000118, 0, 3800001618871, 3800001618858, '\x8d99d580e54d09dec76712976e33b05045cdbfbb903bd192dc7c327fa5bfe5f8', 'signal', 'deployed
ec40b2625b57fdec16d282a1566e56d1', NULL, '\xd201206563343062323632356235376664656331366432383261313536366535366431', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000035, 299823830000000119, 0, 3800001618871, 3800001618858, '\x7369676e616c206465706c6f796564', 'signal', 'deployed', NULL, '\xd201206563343062323632356235376664656331366432383261313536366535366431', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000039, 299823830000000120, 0, 3800001618912, 3800001618888, '\x8e849a4cfc41fd8de79f6095702e186c481733cd257cdabe9f1b22830c0031b1', 'signal', 'deployed
813d12d97927141036b2dc5b09e7add9', NULL, '\xd201203831336431326439373932373134313033366232646335623039653761646439', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000039, 299823830000000121, 0, 3800001618912, 3800001618888, '\x7369676e616c206465706c6f796564', 'signal', 'deployed', NULL, '\xd201203831336431326439373932373134313033366232646335623039653761646439', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000039, 299823830000000122, 0, 3800001618957, NULL, '\x6f7574636f6d65206164646564', 'outcome', 'added', NULL, '\xf00101', NULL);
INSERT INTO quark.entry VALUES (299823830000000039, 299823830000000123, 0, 3800001618962, NULL, '\x6f7574636f6d65206465706c6f796564', 'outcome', 'deployed', NULL, '\xe00190c8fc8dcc6e800201', '\x74727565');
INSERT INTO quark.entry VALUES (299823830000000039, 299823830000000124, 0, 3800001618967, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299823830000000066, 299823830000000109, 0, 3800001614790, 3800001614740, '\xc6bb420b48ae7b77ce6b25ecc935e04263946f96f562e0cb0036e18690172595', 'signal', 'transfer
efde0e9140b62b73292efab00666a52b', NULL, '\xd201206566646530653931343062363262373332393265666162303036363661353262', '\x226279207472616e7366657222');
INSERT INTO quark.entry VALUES (299823830000000066, 299823830000000110, 0, 3800001614790, 3800001614740, '\x7369676e616c207472616e73666572', 'signal', 'transfer', NULL, '\xd201206566646530653931343062363262373332393265666162303036363661353262', '\x226279207472616e7366657222');
INSERT INTO quark.entry VALUES (299823830000000066, 299823830000000114, 0, 3800001614846, NULL, '\x6f7574636f6d65207472616e73666572', 'outcome', 'transfer', NULL, '\xe001f9a7fc8dcc6ef001018002018802a9899893cd82e006', '\x226279207472616e7366657222');
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000125, 0, 3800001623140, 3800001623119, '\xcfe84cb659965bfbdb9fa6dc4d29e2026c6e4b277379f508231c73197e4f244c', 'signal', 'review
1b277cb44f132f1dd790550ea6012c59', NULL, '\xd201203162323737636234346631333266316464373930353530656136303132633539', '\x2274776f22');
INSERT INTO quark.entry VALUES (299823830000000011, 299823830000000127, 0, 3800001623174, 3800001623169, '\x2a413024afe9386504e42a3831f25a67f5c662c90bd3ec41ff365b2725d933f0', 'signal', 'review
60ea6afff5cca6b41b38feacc5b56f9d', NULL, '\xd201203630656136616666663563636136623431623338666561636335623536663964', '\x22746872656522');
INSERT INTO quark.entry VALUES (299823830000000015, 299823830000000129, 0, 3800001623206, 3800001623189, '\x6beda47718be3f0dff33a435acd38cf679109e37ac41297a73ea7b8ed50bd4a5', 'signal', 'review
key-b8a9f715dbb64fd5c56e7783c6820a61', NULL, '\xd201246b65792d6238613966373135646262363466643563353665373738336336383230613631', '\x2274776f22');
INSERT INTO quark.entry VALUES (299823830000000019, 299823830000000131, 0, 3800001623229, 3800001623222, '\x6beda47718be3f0dff33a435acd38cf679109e37ac41297a73ea7b8ed50bd4a5', 'signal', 'review
key-b8a9f715dbb64fd5c56e7783c6820a61', NULL, '\xd201246b65792d6238613966373135646262363466643563353665373738336336383230613631', '\x2274776f22');
INSERT INTO quark.format VALUES ('store', 10, '8ec41ba88c8c4ee9937d71300d4421cb');
INSERT INTO quark.format VALUES ('numbers', 29982383, '1798942956.728721 16485');
INSERT INTO quark.job VALUES (299823830000000002, 3799915200236, 563, 0, true, true, '\xb5b1e092ac47b0dcef861067ba2959f6', 'kept', 'kept4_slow', 'timed out', 'ended', 'cancelled', DEFAULT, 3799958400346, NULL, 299823830000000001, 5128028859386331414, 0, 0, NULL, NULL, 3799915200307, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'was cancelled, because it has not ended within timeout=43200', NULL, '\x0a09580168b3fee1e4cb6e100630dadaaef9cb6e480150015a420807123c7761732063616e63656c6c65642c206265636175736520697420686173206e6f7420656e6465642077697468696e2074696d656f75743d343332303020037001f00180a8cc7b', '\x323730302d35306462363734303364376166396233356566353464313836356436303866382d303030303030303030303030303030302d3030500172020801', '\x5b2274696d6564206f7574225d', NULL);
INSERT INTO quark.job VALUES (299823830000000006, 3799958400346, 503, 0, true, false, '\xd071a9e9f82b5258a430be34c96466c7', 'kept', 'kept4_report', '~d071a9e9f82b5258', 'ordered', 'queued', DEFAULT, NULL, NULL, 299823830000000005, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'kept4_slow/timed out', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d35306462363734303364376166396233356566353464313836356436303866382d303030303030303030303030303030302d3030500172020801', '\x5b226b657074345f736c6f773a74696d6564206f75743a6235623165303932616334376230646365663836313036376261323935396636222c22746865206a6f62207761732063616e63656c6c65642c206265636175736520697420686173206e6f7420656e6465642077697468696e2074696d656f75743d3433323030225d', NULL);
INSERT INTO quark.job VALUES (299823830000000024, 3800001604712, 352, 0, true, false, '\xb5b1e5f9d112e75989a74bc57ba077fa', 'kept', 'kept4_reviews', 'signal of a transaction', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000023, 3629936544077027004, 0, 0, NULL, NULL, 3800001604749, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'round 0', NULL, NULL, NULL, '\x0a095801688dd9fb8dcc6e10024207726f756e6420304801980100', '\x323730302d38306435313062373061313464366361363238376264363562363334343761312d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c206f662061207472616e73616374696f6e222c315d', NULL);
INSERT INTO quark.job VALUES (299823830000000044, 3800001610406, 193, 0, true, false, '\xb5b1ea28f704237a2ef23884544508b0', 'kept', 'kept4_parallel', 'gather', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000043, 194256841364258010, 0, 0, NULL, NULL, 3800001610432, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168c085fc8dcc6e10024202676f4801980100', '\x323730302d62653838303766376461323038613736613762646561626162363463333639662d303030303030303030303030303030302d3030500172020801', '\x5b22676174686572222c22676174686572225d', NULL);
INSERT INTO quark.job VALUES (299823830000000051, 3800001611545, 273, 0, true, false, '\xb5b1eb3e1f47676f078c658b2d4ec956', 'kept', 'kept4_parallel', 'as_completed', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000050, 5895693661197477806, 0, 0, NULL, NULL, 3800001611574, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168b68efc8dcc6e10024202676f4801980100', '\x323730302d65356132303831643635393764306134306430383735373838303535323863362d303030303030303030303030303030302d3030500172020801', '\x5b2261735f636f6d706c65746564222c2261735f636f6d706c65746564225d', NULL);
INSERT INTO quark.job VALUES (299823830000000058, 3800001612684, 643, 0, true, false, '\xb5b1ec6d696fb0a80221e78fc9854f3b', 'kept', 'kept4_parallel', 'killed in a gather', 'ordered', 'running', DEFAULT, NULL, NULL, 299823830000000057, 5135947233171974385, 0, 0, 0, NULL, 3800001612709, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, 'first', NULL, NULL, NULL, NULL, '\x0a222a120a0566697273741001196bd0e35f8ee2b88730a5bfc889cd6e68a597fc8dcc6e100120004801', '\x323730302d65393530646466613033343930333836386337333534663763643739353664622d303030303030303030303030303030302d3030500172020801', '\x5b226b696c6c656420696e206120676174686572222c22676174686572222c2262225d', NULL);
INSERT INTO quark.job VALUES (299823830000000071, 3800001612933, 210, 0, true, true, '\xb5b1ef687a1de5b99d406d6f0a153a82', 'kept', 'kept4_plain', 'failed', 'ended', 'failed', DEFAULT, 3800001612983, NULL, 299823830000000070, 3207469903330539033, 0, 0, NULL, NULL, 3800001612964, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3318af99fc8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e400148af99fc8dcc6e68a499fc8dcc6e100530b799fc8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e20027001f00180a8cc7b', '\x323730302d39663962613564343965623763656632643638393461336561633239656461322d303030303030303030303030303030302d3030500172020801', '\x5b226661696c6564222c226661696c7320666f7220676f6f64225d', NULL);
INSERT INTO quark.job VALUES (299823830000000073, 3800001612984, 888, 0, true, false, '\x9370e85d4266384034628ee2ad92ce08', 'kept', 'kept4_report', '~9370e85d42663840', 'ordered', 'queued', DEFAULT, NULL, NULL, 299823830000000072, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'kept4_plain/failed', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d39663962613564343965623763656632643638393461336561633239656461322d303030303030303030303030303030302d3030500172020801', '\x5b226b657074345f706c61696e3a6661696c65643a6235623165663638376131646535623939643430366436663061313533613832222c224c6f6f6b75704572726f723a20706c61696e20697320646f776e225d', NULL);
INSERT INTO quark.job VALUES (299823830000000079, 3800001614117, 853, 0, true, false, '\xb5b1f10a8f04cbed7dfa8f358cd97abb', 'kept', 'kept4_plain', 'killed', 'ordered', 'running', DEFAULT, NULL, NULL, 299823830000000078, 5041547235134359183, 0, 0, 0, NULL, 3800001614142, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, 'first', NULL, NULL, NULL, NULL, '\x0a222a120a0566697273741001196bd0e35f8ee2b88730becac889cd6e68bea2fc8dcc6e100120004801', '\x323730302d66303532356438626566386537633164393962313430383832396334613366392d303030303030303030303030303030302d3030500172020801', '\x5b226b696c6c6564222c2268616e6773225d', NULL);
INSERT INTO quark.job VALUES (299823830000000075, 3800001613019, 593, 0, true, false, '\xb5b1f050bc5e19f54f850c10967a256e', 'kept', 'kept4_slow', 'cancelled', 'ended', 'cancelled', DEFAULT, 3800001614957, 1, 299823830000000074, 53063976159201655, 1, 0, 3800260815957, NULL, 3800001613045, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'was cancelled', NULL, '\x0a09580168f599fc8dcc6e100620d5d8c889cd6e30eda8fc8dcc6e48015a130807120d7761732063616e63656c6c65642003700178d5d8c889cd6e', '\x323730302d63643134666465653266333332376430653930353235656461336638383734612d303030303030303030303030303030302d3030500172020801', '\x5b2263616e63656c6c6564225d', NULL);
INSERT INTO quark.job VALUES (299823830000000067, 3800001612853, 600, 0, true, true, '\xb5b1eee399a7edd95663abed30e10a1f', 'kept', 'kept4_race', 'failed after a race', 'ended', 'failed', DEFAULT, 3800001614908, NULL, 299823830000000066, 7102881185623163115, 2, 0, NULL, NULL, 3800001612878, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'StepFailed: the step "ship" has failed: LookupError: ship is down', NULL, '\x0a09580168ce98fc8dcc6e100530bca8fc8dcc6e480150015a9302080a1241537465704661696c65643a2074686520737465702022736869702220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227368697020697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a2273686970227d2c2274657874223a227468652073746570205c22736869705c2220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e222c2274797065223a22537465704661696c6564227d2002f00180a8cc7b', '\x323730302d30326361373365653237396335613139396566356466623132656364613234332d303030303030303030303030303030302d3030500172020801', '\x5b226661696c656420616674657220612072616365222c226661696c7320666f7220676f6f64225d', NULL);
INSERT INTO quark.job VALUES (299823830000000008, 3800001600122, 955, 0, true, false, '\xb5b1e15cf30838c589d018782defa98a', 'kept', 'kept4_reviews', 'signals read', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000007, 249208220460092856, 3, 3, NULL, NULL, 3800001600147, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'round 2', NULL, NULL, NULL, '\x0a0958016893b5fb8dcc6e100218034207726f756e64203248019801d4b8e392f585cc9404', '\x323730302d64383965643038323034353565313338343036346234336334363763623039392d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c732072656164222c335d', NULL);
INSERT INTO quark.job VALUES (299823830000000063, 3800001612766, 614, 0, true, false, '\xb5b1ed82a356a4c9e1d7d6b5cd7b044d', 'kept', 'kept4_race', 'race', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000062, 7598222084898001202, 2, 2, NULL, NULL, 3800001612797, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168fd97fc8dcc6e100218024202676f48019801e9b8e392f585cc9404', '\x323730302d38616431363136376263303763346131363630646232383838303734343434352d303030303030303030303030303030302d3030500172020801', '\x5b2272616365225d', NULL);
INSERT INTO quark.job VALUES (299823830000000040, 3800001609273, 142, 0, true, false, '\xb5b1e9779e99c5c93729c2ca0fab3123', 'kept', 'kept4_changed', 'skipped in the past', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000039, 4697920274749785140, 2, 2, NULL, NULL, 3800001609307, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168dbfcfb8dcc6e100218024202676f48019801f9b8e392f585cc9404', '\x323730302d32623731393439343865643030623738326530346632363865303138623761372d303030303030303030303030303030302d3030500172020801', '\x5b22736b697070656420696e207468652070617374222c22736b697073225d', NULL);
INSERT INTO quark.job VALUES (299823830000000036, 3800001608165, 873, 0, true, true, '\xb5b1e857685f2472de2b55fa7e233e4f', 'kept', 'kept4_changed', 'held for a type', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000035, 7841377726676284875, 2, 2, 3800044818929, 3800044818929, 3800001608206, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'a rollback or a fix', NULL, 'the stored result of the step ''first'' is no int: expected int, got str; let the type take it', NULL, '\x0a73225c7468652073746f72656420726573756c74206f662074686520737465702027666972737427206973206e6f20696e743a20657870656374656420696e742c20676f74207374723b206c65742074686520747970652074616b65206974400148f1c7fc8dcc6e5801688ef4fb8dcc6e9001011002180220f1a3c9a2cc6e28f1a3c9a2cc6e42136120726f6c6c6261636b206f72206120666978480150019801f7b8e392f585cc9404fa01086465706c6f796564', '\x323730302d39613836633932373933623563666165616166333730623130656362393431642d303030303030303030303030303030302d3030500172020801', '\x5b2268656c6420666f7220612074797065222c2272657479706573225d', NULL);
INSERT INTO quark.job VALUES (299823830000000012, 3800001601233, 885, 0, true, false, '\xb5b1e2cf39eb05f65df51e68ccdfd2bf', 'kept', 'kept4_reviews', 'signals unread', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000011, 3720218573576671701, 4, 2, NULL, NULL, 3800001601261, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'round 1', NULL, NULL, NULL, '\x0a09580168edbdfb8dcc6e100218024207726f756e64203148019801d6b8e392f585cc9404', '\x323730302d35363030636166333166323961613765346131323661653834363035623166612d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c7320756e72656164222c345d', NULL);
INSERT INTO quark.job VALUES (299823830000000016, 3800001602392, 248, 0, true, false, '\xb5b1e306add32c6788e555d669875502', 'kept', 'kept4_reviews', 'signals with keys', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000015, 5428974968865257694, 3, 2, NULL, NULL, 3800001602467, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'round 1', NULL, NULL, NULL, '\x0a09580168a3c7fb8dcc6e100218024207726f756e64203148019801dbb8e392f585cc9404', '\x323730302d32636439656263393830653961346337363466373266643263393431336236662d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c732077697468206b657973222c335d', NULL);
INSERT INTO quark.job VALUES (299823830000000020, 3800001603598, 847, 0, true, false, '\xb5b1e4c08c3593e9004b8f174a6952cb', 'kept', 'kept4_reviews', 'signals with keys by id', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000019, 7132345846331185846, 3, 2, NULL, NULL, 3800001603634, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'round 1', NULL, NULL, NULL, '\x0a09580168b2d0fb8dcc6e100218024207726f756e64203148019801e0b8e392f585cc9404', '\x323730302d62373639306563616535363861303864376530303032383063313364336238312d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c732077697468206b657973206279206964222c335d', NULL);
INSERT INTO quark.job VALUES (299823830000000028, 3800001605841, 450, 0, true, false, '\xb5b1e668c2587d40392bcee6855078ee', 'kept', 'kept4_reviews', 'signal left over', 'ended', 'done', DEFAULT, 3800001614747, NULL, 299823830000000027, 5973731133150960579, 4, 0, 3800260815747, NULL, 3800001605925, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a09580168a5e2fb8dcc6e10032083d7c889cd6e309ba7fc8dcc6e48017883d7c889cd6efa01057370617265', '\x323730302d35616538353431613032326535633434396562653333336639636464343232352d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c206c656674206f766572222c315d', '\x5b226f6e65225d');
INSERT INTO quark.job VALUES (299823830000000032, 3800001607024, 124, 0, true, true, '\xb5b1e7aa41fb2448ef48e7c2bbac94a8', 'kept', 'kept4_changed', 'held for a step', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299823830000000031, 154133589896179474, 2, 2, 3800044818886, 3800044818886, 3800001607079, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'a rollback or a fix', NULL, '"added" is new, but the job has gone on to "deployed" before; if that step was renamed, restore its name; if it was removed on purpose, use `quark jobs retry --force`; otherwise give the new one if_past', NULL, '\x0ae20122ca0122616464656422206973206e65772c2062757420746865206a6f622068617320676f6e65206f6e20746f20226465706c6f79656422206265666f72653b20696620746861742073746570207761732072656e616d65642c20726573746f726520697473206e616d653b206966206974207761732072656d6f766564206f6e20707572706f73652c207573652060717561726b206a6f6273207265747279202d2d666f726365603b206f7468657277697365206769766520746865206e6577206f6e652069665f70617374400148c6c7fc8dcc6e580168a7ebfb8dcc6e9001011002180220c6a3c9a2cc6e28c6a3c9a2cc6e42136120726f6c6c6261636b206f72206120666978480150019801f5b8e392f585cc9404fa01086465706c6f796564', '\x323730302d65366239346436336631613361306665363863383030313362373135353066642d303030303030303030303030303030302d3030500172020801', '\x5b2268656c6420666f7220612073746570222c2261646473225d', NULL);
INSERT INTO quark.message VALUES (-103042110870768447, 299823830000000133, 3800001623262, 0, 0, '\x1d6c9df015214a5a94c83df0d3c3275e', '\x6b657074345f72657669657773', '\x7369676e616c206f662061207472616e73616374696f6e', '\x0a067265766965771205226f6e65221a2031643663396466303135323134613561393463383364663064336333323735652220623562316535663964313132653735393839613734626335376261303737666128dee9fc8dcc6e3001');
SELECT pg_catalog.setval('quark.numbers', 299823830000000133, true);
ALTER TABLE ONLY quark.actor
    ADD CONSTRAINT actor_pkey PRIMARY KEY (cluster, type, id);
ALTER TABLE ONLY quark.answer
    ADD CONSTRAINT answer_pkey PRIMARY KEY (cluster, type, id, key);
ALTER TABLE ONLY quark.cleared
    ADD CONSTRAINT cleared_pkey PRIMARY KEY (queue);
ALTER TABLE ONLY quark.discarded
    ADD CONSTRAINT discarded_pkey PRIMARY KEY (items, low);
ALTER TABLE ONLY quark.entry
    ADD CONSTRAINT entry_pkey PRIMARY KEY (key, journal);
ALTER TABLE ONLY quark.format
    ADD CONSTRAINT format_pkey PRIMARY KEY (part);
ALTER TABLE ONLY quark.item
    ADD CONSTRAINT item_pkey PRIMARY KEY (items, key);
ALTER TABLE ONLY quark.job
    ADD CONSTRAINT job_pkey PRIMARY KEY (job, cluster, type, id) WITH (deduplicate_items=off);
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
CREATE INDEX entry_order ON quark.entry USING btree (journal, "position") WHERE ("position" > 0);
CREATE INDEX job_due ON quark.job USING btree (part, cluster, due, number) WITH (deduplicate_items=off) WHERE ((due IS NOT NULL) AND ((NOT is_task) OR (status <> ALL (ARRAY['queued'::text, 'waiting'::text])) OR (verdict IS NOT NULL)));
CREATE INDEX job_order ON quark.job USING btree (cluster, type, id, stage, number) WITH (deduplicate_items=off) WHERE (number > 0);
CREATE INDEX job_problem ON quark.job USING btree (cluster, type, COALESCE(ended, sent), number) WHERE is_problem;
CREATE INDEX job_ready ON quark.job USING btree (cluster, type, priority, due, number) WITH (deduplicate_items=off) WHERE ((due IS NOT NULL) AND is_task AND (status = ANY (ARRAY['queued'::text, 'waiting'::text])));
CREATE INDEX job_status ON quark.job USING btree (status, cluster, type, COALESCE(ended, sent), number) WITH (deduplicate_items=off) WHERE (status <> ''::text);
CREATE INDEX message_intake ON quark.message USING btree (queue, sender, place) WHERE (queue < 0);
CREATE INDEX queue_due ON quark.queue USING btree (cluster, type, id, due, rank) WHERE (rank IS NOT NULL);
CREATE INDEX queue_time ON quark.queue USING btree (cluster, part, due, type, id, key) WHERE (name <> '\x6173696465'::bytea);
CREATE INDEX reminder_due ON quark.reminder USING btree (cluster, part, due) WHERE (NOT is_aside);
CREATE CONSTRAINT TRIGGER commit_turn AFTER INSERT ON quark.turn DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION quark.commit_turn_10();
ALTER TABLE quark.turn ENABLE ALWAYS TRIGGER commit_turn;
REVOKE ALL ON FUNCTION quark.enqueue(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.signal(job text, name text, value jsonb, key text, cluster text, encoded bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.signal_task(task text, id text, name text, value jsonb, key text, cluster text, encoded bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_job(type text, id text, method text, arguments jsonb, delay interval, priority integer, if_exists text, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_task(name text, arguments jsonb, id text, delay interval, priority integer, if_exists text, key text, cluster text, encoded bytea, traceparent text) FROM PUBLIC;
