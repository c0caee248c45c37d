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
CREATE TYPE quark.new_task_12 AS (
	nth bigint,
	job bytea,
	name text,
	id text,
	key text,
	priority integer,
	delay bigint,
	delay_until bigint,
	queue text,
	fairness_key text,
	arguments bytea,
	terms bytea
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
CREATE FUNCTION quark.context_12(context jsonb) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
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
        IF size <= 4096 THEN fields := fields || quark.field_6(12, quark.field_6(1, name) || quark.field_6(2, value)); END IF;
    END LOOP;
    IF size > 4096 THEN
        RAISE invalid_parameter_value USING MESSAGE = format('context: has %s bytes, the limit is 4096', size);
    END IF;
    RETURN fields;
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
    result bytea,
    queue text COLLATE pg_catalog."C",
    fairness_key text COLLATE pg_catalog."C"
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
CREATE FUNCTION quark.fence_12() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '4s'
    AS $$ BEGIN
    PERFORM quark.fence_10();
    PERFORM quark.finish_format_12();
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
CREATE FUNCTION quark.finish_format_12() RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'quark.jobs'::regclass AND attname = 'fairness_key') THEN
        RETURN;
    END IF;
    CREATE OR REPLACE VIEW quark.jobs AS
    SELECT cluster, type, id, quark.job_id_6(type, id, job) AS job, method COLLATE "C", status COLLATE "default",
        to_timestamp(ended / 1000.0) AS ended, error,
        CASE WHEN encoding = 'json' THEN quark.json_1(nullif(arguments, '')) END AS arguments,
        CASE WHEN encoding = 'json' THEN quark.json_1(nullif(result, '')) END AS result,
        to_timestamp(sent / 1000.0) AS sent, to_timestamp(began / 1000.0) AS began, attempts, parent, waits_for,
        CASE WHEN status = 'waiting' THEN to_timestamp(wakes / 1000.0) END AS due, holder AS silo, is_task, priority,
        CASE WHEN is_delayed AND wakes > 0 THEN to_timestamp(wakes / 1000.0) END AS delayed_until, replaced_by, queue, fairness_key
    FROM quark.job WHERE number > 0 AND status <> '';
END $$;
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
CREATE FUNCTION quark.insert_task_12(cl text, its_name text, its_arguments jsonb, given_id text, delay interval, its_priority integer, if_exists text, its_key text, encoded bytea, traceparent text, its_queue text DEFAULT NULL::text, its_fairness_key text DEFAULT NULL::text, more_terms bytea DEFAULT NULL::bytea, needs_admission boolean DEFAULT false) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
    a_id text := coalesce(given_id, '~' || left(md5(coalesce(its_key, gen_random_uuid()::text)), 16));
    hash bytea := decode(md5(convert_to(its_name || ':' || a_id, 'UTF8')), 'hex');
    terms bytea := quark.terms_10(true, delay, its_priority, if_exists);
    is_alone bool := given_id IS NULL AND coalesce(delay, '0') = '0';
    at int8 := quark.now_1();
    sealed record;
BEGIN
    PERFORM quark.check_name_6('name', its_name);
    IF given_id IS NULL AND if_exists <> 'queue' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('if_exists=%L: needs an id', if_exists);
    END IF;
    -- A message that is written twice is read as one.
    IF more_terms <> '' THEN terms := terms || quark.field_6(14, more_terms); END IF;
    sealed := quark.seal_10(true, cl, its_name, a_id, 'run', its_arguments, its_key, encoded, 'json', traceparent, 221845392000000);
    IF sealed.rest IS NOT NULL THEN
        PERFORM quark.check_numbers_11();
        INSERT INTO quark.job (journal, number, job, cluster, type, id, part, sender, sent, method, encoding, priority, is_task, arguments,
            body, is_first, is_delayed, stage, wakes, queue, fairness_key)
        VALUES (nextval('quark.numbers'), nextval('quark.numbers'), sealed.its_id, cl, its_name, a_id,
            get_byte(hash, 3) << 2 | (get_byte(hash, 2) >> 6), 'transactions', at, 'run', 'json', coalesce(its_priority, 0), true,
            sealed.payload, sealed.rest || terms, is_alone, NOT is_alone, CASE WHEN is_alone THEN 'ordered' ELSE 'delayed' END,
            CASE WHEN if_exists = 'queue' AND delay > '0' AND NOT needs_admission THEN at + ceil(date_part('epoch', delay) * 1000)::int8 ELSE 0 END,
            its_queue, its_fairness_key);
    END IF;
    RETURN quark.job_id_6(its_name, a_id, sealed.its_id);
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
CREATE FUNCTION quark.moment_12(name text, value jsonb, OUT after bigint, OUT at bigint) RETURNS record
    LANGUAGE plpgsql
    AS $_$ BEGIN
    IF jsonb_typeof(value) = 'number' THEN
        after := ceil(1000 * least(greatest(value::numeric, 0), 3153600000));
    ELSIF (value #>> '{}') ~ '^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d(:?\d\d)?)$' THEN
        at := ceil(1000 * greatest(extract(epoch FROM (value #>> '{}')::timestamptz)::numeric, 0));
    ELSE
        PERFORM quark.refuse_option_12(name, value, 'must be a number of seconds, or a time with a time zone');
    END IF;
END $_$;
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
        WHERE cluster = cl AND type = next_one.type AND priority = next_one.priority AND due = next_due AND number = next_one.number
            AND is_task AND status IN ('queued', 'waiting') AND queue IS NULL AND fairness_key IS NULL;
    END IF;
END $$;
CREATE FUNCTION quark.ready_tasks_12(cl text, names text[], mosts bigint[], lowests integer[], until bigint, taken bigint[], owned integer, queues text[], rounds text[], last_keys text[]) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE asked record; its_queue text; its_priority int4; room int8; timed int8; at_once int8;
BEGIN
    RETURN QUERY SELECT * FROM quark.ready_tasks_11(cl, names[:owned], mosts[:owned], lowests[:owned], until, taken);
    PERFORM FROM quark.routed_12(cl) ORDER BY type, coalesce(queue, '') LIMIT 1;
    IF NOT FOUND THEN RETURN; END IF;
    FOR asked IN
        SELECT w.*, first.queue FROM unnest(names, mosts, lowests) WITH ORDINALITY w (name, most, low, nth), LATERAL (
            SELECT coalesce(queue, '') AS queue FROM quark.routed_12(cl) WHERE type = w.name ORDER BY 1 LIMIT 1) first
    LOOP
        its_queue := asked.queue;
        WHILE its_queue IS NOT NULL LOOP
            its_priority := 32768;
            room := CASE WHEN its_queue = '' AND asked.nth <= owned THEN asked.most
                WHEN its_queue <> '' AND (queues = '{}' OR its_queue = ANY (queues)) THEN asked.most ELSE 0 END;
            WHILE room > 0 LOOP
                SELECT priority INTO its_priority FROM quark.routed_12(cl)
                WHERE type = asked.name AND coalesce(queue, '') = its_queue AND priority < its_priority AND priority >= asked.low
                ORDER BY priority DESC LIMIT 1;
                EXIT WHEN NOT FOUND;
                RETURN QUERY SELECT * FROM quark.routed_12(cl)
                WHERE type = asked.name AND coalesce(queue, '') = its_queue AND priority = its_priority AND due BETWEEN 1 AND until
                    AND number NOT IN (SELECT unnest(taken))
                ORDER BY due, coalesce(fairness_key, ''), number LIMIT room;
                GET DIAGNOSTICS timed = ROW_COUNT;
                RETURN QUERY SELECT * FROM quark.tasks_by_key_12(cl, asked.name, its_queue, its_priority,
                    coalesce(last_keys[array_position(rounds, its_priority || ' ' || asked.name)], ''), room, taken);
                GET DIAGNOSTICS at_once = ROW_COUNT;
                room := room - timed - at_once;
                RETURN QUERY SELECT * FROM quark.routed_12(cl)
                WHERE type = asked.name AND coalesce(queue, '') = its_queue AND priority = its_priority AND due > until ORDER BY due LIMIT 1;
            END LOOP;
            SELECT coalesce(queue, '') INTO its_queue FROM quark.routed_12(cl)
            WHERE type = asked.name AND coalesce(queue, '') > its_queue ORDER BY 1 LIMIT 1;
        END LOOP;
    END LOOP;
END $$;
CREATE FUNCTION quark.refuse_option_12(name text, value jsonb, problem text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE invalid_parameter_value USING MESSAGE = format('%s=%s: %s', name, left(value::text, 80), problem);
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
CREATE FUNCTION quark.route_job_12() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    SELECT * INTO NEW.queue, NEW.fairness_key, NEW.body FROM quark.split_route_12(NEW.body);
    RETURN NEW;
END $$;
CREATE FUNCTION quark.routed_12(cl text) RETURNS SETOF quark.job
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM quark.job
    WHERE cluster = cl AND due IS NOT NULL AND is_task AND status IN ('queued', 'waiting') AND (queue IS NOT NULL OR fairness_key IS NOT NULL)
$$;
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
CREATE FUNCTION quark.split_route_12(given bytea, OUT queue text, OUT fairness_key text, OUT body bytea) RETURNS record
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE size int4 := (get_byte(given, 2) & 127) + (get_byte(given, 3) << 7); route text := convert_from(substr(given, 5, size), 'UTF8');
BEGIN
    queue := nullif(split_part(route, E'\n', 1), ''); fairness_key := nullif(split_part(route, E'\n', 2), ''); body := substr(given, 5 + size);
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
    AS $$ BEGIN
    RETURN quark.insert_task_12(cluster, name, arguments, id, delay, priority, if_exists, key, encoded, traceparent);
END $$;
CREATE FUNCTION quark.start_task_with(name text, arguments jsonb DEFAULT '[]'::jsonb, options jsonb DEFAULT '{}'::jsonb, id text DEFAULT NULL::text, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, traceparent text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    option text; given jsonb; terms bytea := ''; priority int4;
    delay_ms int8; delay_until int8; expires_ms int8; expires_at int8;
BEGIN
    IF jsonb_typeof(options) <> 'object' THEN
        PERFORM quark.refuse_option_12('options', options, 'must be an object, as in {"queue": "big"}');
    END IF;
    FOR option, given IN SELECT * FROM jsonb_each(options) LOOP
        IF option NOT IN ('delay', 'priority', 'if_exists', 'queue', 'expires', 'fairness_key', 'context') THEN
            PERFORM quark.refuse_option_12('option', to_jsonb(option),
                'is unknown; the options of a start are delay, priority, if_exists, queue, expires, fairness_key, context');
        END IF;
        CONTINUE WHEN given = 'null';
        IF option = 'delay' THEN
            SELECT * INTO delay_ms, delay_until FROM quark.moment_12(option, given);
        ELSIF option = 'expires' THEN
            SELECT * INTO expires_ms, expires_at FROM quark.moment_12(option, given);
        ELSIF option = 'context' THEN
            terms := terms || quark.context_12(given);
        ELSIF option = 'priority' THEN
            IF given::text !~ '^-?\d{1,9}$' THEN PERFORM quark.refuse_option_12(option, given, 'must be a whole number'); END IF;
            priority := given::int4;
        ELSIF jsonb_typeof(given) <> 'string' THEN
            PERFORM quark.refuse_option_12(option, given, 'must be a string');
        ELSIF option <> 'if_exists' THEN
            IF octet_length(options ->> option) NOT BETWEEN 1 AND 255 OR options ->> option ~ '[\u0001-\u001f\u007f-\u009f]' THEN
                PERFORM quark.refuse_option_12(option, given, 'must have 1 to 255 bytes, and no control characters');
            ELSIF option = 'queue' AND options ->> option ~ ',|^\s|\s$' THEN
                PERFORM quark.refuse_option_12(option, given, 'must have no comma, and no space at its ends');
            END IF;
            terms := terms || quark.field_6(CASE option WHEN 'queue' THEN 8 ELSE 11 END, convert_to(options ->> option, 'UTF8'));
        END IF;
    END LOOP;
    IF expires_ms = 0 THEN
        PERFORM quark.refuse_option_12('expires', options -> 'expires', 'must be above 0');
    ELSIF expires_ms <= delay_ms OR expires_at <= delay_until THEN
        PERFORM quark.refuse_option_12('expires', options -> 'expires', 'must be later than the end of the delay, or the job could never run');
    END IF;
    terms := terms || quark.number_field_10(9, expires_ms) || quark.number_field_10(10, expires_at) || quark.number_field_10(13, delay_until);
    delay_ms := coalesce(delay_ms, greatest(delay_until - quark.now_1(), 0));
    RETURN quark.insert_task_12(cluster, name, arguments, id, make_interval(secs => least(delay_ms, 3110400000000) / 1000.0), priority,
        coalesce(options ->> 'if_exists', 'queue'), key, encoded, traceparent, options ->> 'queue', options ->> 'fairness_key', terms,
        coalesce(expires_ms, expires_at, delay_until) IS NOT NULL);
END $_$;
CREATE FUNCTION quark.start_tasks_12(cl text, tasks quark.new_task_12[], correlation_id text, traceparent text, tracestate text, direct_at bigint DEFAULT NULL::bigint) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
DECLARE
    at int8 := coalesce(direct_at, quark.now_1());
    trace bytea := quark.field_6(5, convert_to(nullif(left(correlation_id, 1024), ''), 'UTF8'))
        || quark.field_6(6, convert_to(nullif(left(traceparent, 256), ''), 'UTF8'))
        || quark.field_6(7, convert_to(nullif(left(tracestate, 1024), ''), 'UTF8'));
    one record; sealed record; made text; keyed text[]; keyed_jobs bytea[]; keyed_rests bytea[];
BEGIN
    FOR one IN SELECT t.name, bool_or(t.key IS NOT NULL) AS has_keys, bool_and((
            octet_length(t.job) = 16 AND t.priority BETWEEN -100 AND 100 AND octet_length(t.arguments) <= 4194304
            AND octet_length(t.terms) <= 65536 AND octet_length(t.queue) <= 255 AND octet_length(t.fairness_key) <= 255
            AND (t.id IS NULL OR octet_length(t.id) BETWEEN 1 AND 1024 AND t.id !~ '[\u0001-\u001f\u007f-\u009f]')) IS TRUE) AS is_valid
        FROM unnest(tasks) t GROUP BY t.name
    LOOP
        PERFORM quark.seal_10(true, cl, one.name, '-', 'run', '[]', NULL, NULL, 'json', NULL, NULL);
        IF NOT one.is_valid THEN
            RAISE invalid_parameter_value USING MESSAGE = format('tasks: a start of %L was not prepared by Quark', one.name);
        ELSIF one.has_keys THEN
            keyed_jobs := array_fill(NULL::bytea, ARRAY[cardinality(tasks)]); keyed_rests := keyed_jobs;
        END IF;
    END LOOP;
    IF keyed_jobs IS NOT NULL THEN
        BEGIN
            FOR one IN SELECT * FROM unnest(tasks) WITH ORDINALITY t WHERE t.key IS NOT NULL LOOP
                made := coalesce(one.id, '~' || left(md5(one.key), 16));
                sealed := quark.seal_10(true, cl, one.name, made, 'run', NULL, one.key, one.arguments, 'json', NULL, 221845392000000);
                keyed_jobs[one.ordinality] := sealed.its_id; keyed_rests[one.ordinality] := sealed.rest;
                keyed := keyed || quark.job_id_6(one.name, made, sealed.its_id);
            END LOOP;
        EXCEPTION WHEN invalid_parameter_value THEN
            RAISE invalid_parameter_value USING MESSAGE = format('starts[%s]: %s', one.nth, SQLERRM);
        END;
    END IF;
    PERFORM quark.check_numbers_11();
    INSERT INTO quark.job (journal, number, job, cluster, type, id, part, sender, sent, method, encoding, priority, is_task, queue,
        fairness_key, arguments, body, is_first, is_delayed, stage, wakes)
    SELECT nextval('quark.numbers'), nextval('quark.numbers'), coalesce(t.keyed_job, t.job), cl, t.name, a.id,
        ('x' || substr(h.hash, 7, 2) || substr(h.hash, 5, 2))::bit(10)::int4, CASE WHEN direct_at IS NULL THEN 'transactions' ELSE 'outside' END,
        at, 'run', 'json', t.priority, true, nullif(t.queue, ''), nullif(t.fairness_key, ''), t.arguments,
        -- The number 14 of the field, and its length in three bytes.
        trace || coalesce(t.keyed_rest, '\x5001') || int4send(
            (114 << 24) | (((a.size & 127) | 128) << 16) | ((((a.size >> 7) & 127) | 128) << 8) | (a.size >> 14)) || t.terms,
        h.is_alone, NOT h.is_alone, CASE WHEN h.is_alone THEN 'ordered' ELSE 'delayed' END,
        CASE WHEN t.id IS NULL AND NOT h.is_alone THEN a.due ELSE 0 END
    FROM unnest(tasks, keyed_jobs, keyed_rests)
            t (nth, job, name, id, key, priority, delay, delay_until, queue, fairness_key, arguments, terms, keyed_job, keyed_rest),
        LATERAL (SELECT coalesce(t.id, '~' || left(coalesce(md5(t.key), encode(t.job, 'hex')), 16)), octet_length(t.terms),
            coalesce(t.delay_until, at + t.delay)) a (id, size, due),
        LATERAL (SELECT md5(convert_to(t.name || ':' || a.id, 'UTF8')), t.id IS NULL AND a.due <= at OFFSET 0) h (hash, is_alone)
    WHERE t.key IS NULL OR t.keyed_rest IS NOT NULL
    ON CONFLICT DO NOTHING;
    RETURN array_to_string(keyed, E'\n');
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
CREATE FUNCTION quark.store_format_12() RETURNS void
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
CREATE FUNCTION quark.tasks_by_key_12(cl text, a_type text, its_queue text, its_priority integer, last_key text, room bigint, taken bigint[]) RETURNS SETOF quark.job
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    task quark.job; low text := last_key || chr(1); has_wrapped bool := false; share int8; n int8; one record;
    -- The keys that may have more, each with the number of the task that was returned last.
    keys text[] := '{}'; numbers int8[] := '{}'; next_keys text[]; next_numbers int8[];
BEGIN
    WHILE room > 0 LOOP
        SELECT * INTO task FROM quark.routed_12(cl)
        WHERE type = a_type AND coalesce(queue, '') = its_queue AND priority = its_priority AND due = 0 AND coalesce(fairness_key, '') >= low
            AND number <> ALL (taken)
        ORDER BY coalesce(fairness_key, ''), number LIMIT 1;
        EXIT WHEN has_wrapped AND (NOT FOUND OR coalesce(task.fairness_key, '') > last_key COLLATE "C");
        IF FOUND THEN
            RETURN NEXT task;
            keys := keys || coalesce(task.fairness_key, ''); numbers := numbers || task.number; room := room - 1;
            low := coalesce(task.fairness_key, '') || chr(1);
        ELSE
            low := ''; has_wrapped := true;
        END IF;
    END LOOP;
    WHILE room > 0 AND cardinality(keys) > 0 LOOP
        share := greatest(room / cardinality(keys), 1); next_keys := '{}'; next_numbers := '{}';
        FOR one IN SELECT * FROM unnest(keys, numbers) k (key, after) LIMIT room LOOP
            n := 0;
            FOR task IN SELECT * FROM quark.routed_12(cl)
                WHERE type = a_type AND coalesce(queue, '') = its_queue AND priority = its_priority AND due = 0
                    AND coalesce(fairness_key, '') = one.key AND number > one.after AND number <> ALL (taken)
                ORDER BY number LIMIT share
            LOOP
                RETURN NEXT task;
                n := n + 1;
            END LOOP;
            room := room - n;
            IF n = share THEN next_keys := next_keys || one.key; next_numbers := next_numbers || task.number; END IF;
        END LOOP;
        keys := next_keys; numbers := next_numbers;
    END LOOP;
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
    job.replaced_by,
    job.queue,
    job.fairness_key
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
INSERT INTO quark.actor VALUES (575719584479000054, 1799073151012, 1, NULL, NULL, NULL, 'kept', 'kept5_plain', 'daily', 'quark', 'json', NULL, '\x6e756c6c');
INSERT INTO quark.answer VALUES (3800260800172, 'kept', 'kept5_plain', '~dd76ff89b104056c', '\x72756e0a69742773206469726563742c20646f6e65', '\x72756e0a69742773206469726563742c20646f6e65', '\x0a1027b8b6067e9ae5eee6359c24dac490931220333039396430373335356139373633663836313163393965646138366339376220012a1027b8b6067e9ae5eee6359c24dac49093321027b8b6067e9ae5eee6359c24dac49093');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept5_plain', '~be72f78f8c1986a6', '\xaa456520bc704fb66f09c490a78a7c499211bcda868523d8950497fd4943bf9d', '\x72756e0ac3a920e29da4efb88f20f09f9880206469726563742c2064656c61796564', '\x0a10253be4b34ff7eecae0b0feb73c04921e1220313333333833333531333831373733646465653734356666396631656463393320012a10253be4b34ff7eecae0b0feb73c04921e3210253be4b34ff7eecae0b0feb73c04921e');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept5_plain', 'direct, delayed, with an id', '\xf4ef47b4afa259c48c2ca5ce611648e7701ae00823aeef603a44ad83a1490d9d', '\x72756e0ac2a0c2ade2808be280a8ee8080f3a08081206469726563742c2064656c617965642c207769746820616e206964', '\x0a105827c583d4cac050433dc80adc7a0a4d1220356634663739326635353336373762646664643536386236656636303264626520012a105827c583d4cac050433dc80adc7a0a4d32105827c583d4cac050433dc80adc7a0a4d');
INSERT INTO quark.answer VALUES (3800260800243, 'kept', 'kept5_plain', 'direct, done, with an id', '\x01859c11f12747851597adcddba6e943d7767add53eeb02d918ab5b4e0169b2e', '\x72756e0a226974277322205c206469726563742c20646f6e652c207769746820616e206964', '\x0a1054fd180d5477e74b0e0fe860b4fa30e11220313665656561666563643065373838333661346439633738363534363137396120012a1054fd180d5477e74b0e0fe860b4fa30e1321054fd180d5477e74b0e0fe860b4fa30e1');
INSERT INTO quark.answer VALUES (3800260800248, 'kept', 'kept5_plain', '~226342ef5c17f3f5', '\x72756e0acc81e1859fe385a4206469726563742c206661696c6564', '\x72756e0acc81e1859fe385a4206469726563742c206661696c6564', '\x0a1072882e5ecf9869de081476571fe690501220393265666539353262303162653030396461353532373838353938343564393020012a1072882e5ecf9869de081476571fe69050321072882e5ecf9869de081476571fe69050');
INSERT INTO quark.answer VALUES (3800260800276, 'kept', 'kept5_plain', 'direct, failed, with an id', '\x89e53620fcba7d4b9544932e73c489de4cf3d6c2991a8645d16ff7c029b00803', '\x72756e0a69742773206469726563742c206661696c65642c207769746820616e206964', '\x0a100e667d01d7782cf38a21b8d9e0e84f4f1220393761656566323930623332333666613532613661323435356166666330323220012a100e667d01d7782cf38a21b8d9e0e84f4f32100e667d01d7782cf38a21b8d9e0e84f4f');
INSERT INTO quark.answer VALUES (3800260800479, 'kept', 'kept5_plain', '~2aa6b26f6f7c59f8', '\xac00c4d87d8d2e3d2b6288dcc6a9d39aae932ac4d82c2c225f33cdedf5881dc3', '\x72756e0ac3a920e29da4efb88f20f09f988020656e71756575656420616674657220636f6d6d69742c20646f6e65', '\x0a106ef447c38c0c471dfc1035563cc1067a1220383932653161366437643635353936363432333764303066633233336463303520012a106ef447c38c0c471dfc1035563cc1067a32106ef447c38c0c471dfc1035563cc1067a');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept5_plain', '~d559362f14635c25', '\xb8647c1a19ae02917954e10dd716c6c995fd3d1cab4d35bdc87b1ae22800db6b', '\x72756e0acc81e1859fe385a420656e71756575656420616674657220636f6d6d69742c2064656c61796564', '\x0a10cc116a72eafaf0cba1679e0e77d0cd451220626166363834336636306139386234353461633038383339623765623235393020012a10cc116a72eafaf0cba1679e0e77d0cd453210cc116a72eafaf0cba1679e0e77d0cd45');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept5_plain', 'enqueued after commit, delayed, with an id', '\x6c5154e4ce9b082f5135bebd71ef506a03c4988127b5e470367a570dddba9fcb', '\x72756e0a6974277320656e71756575656420616674657220636f6d6d69742c2064656c617965642c207769746820616e206964', '\x0a102ebab400067ca7dfbcd65a80737311901220343964316635356336633462343562323534363564396536666366356132633620012a102ebab400067ca7dfbcd65a807373119032102ebab400067ca7dfbcd65a8073731190');
INSERT INTO quark.answer VALUES (3800260800519, 'kept', 'kept5_plain', 'enqueued after commit, done, with an id', '\xe19ed510c10e63bd83e6c84059e29a8c8cc007c0568a5ef19293db1970eb9f4a', '\x72756e0ac2a0c2ade2808be280a8ee8080f3a0808120656e71756575656420616674657220636f6d6d69742c20646f6e652c207769746820616e206964', '\x0a102c05d5bbc77c877a3266d635d9cd19971220333631386662383337626238313634383563616231336262366361366461633320012a102c05d5bbc77c877a3266d635d9cd199732102c05d5bbc77c877a3266d635d9cd1997');
INSERT INTO quark.answer VALUES (3800260800544, 'kept', 'kept5_plain', '~e57e10ca16485a6c', '\x8d3920730810ee65fa55e95c00748804c00542575d9841f766c843fb572ced23', '\x72756e0a226974277322205c20656e71756575656420616674657220636f6d6d69742c206661696c6564', '\x0a108ad45dcf6bb9e8d01fa615e795874d1b1220306337386232633836306430356638353733623836636234633133373832653620012a108ad45dcf6bb9e8d01fa615e795874d1b32108ad45dcf6bb9e8d01fa615e795874d1b');
INSERT INTO quark.answer VALUES (3800260800570, 'kept', 'kept5_plain', 'enqueued after commit, failed, with an id', '\xabd614115f39c2ac228bd6e3d66b0e831b9c0b89c1905c129aebd733b2b05379', '\x72756e0ac3a920e29da4efb88f20f09f988020656e71756575656420616674657220636f6d6d69742c206661696c65642c207769746820616e206964', '\x0a100bac0f8044dad1d2b8042af8d81bf9fe1220323963333531343837643163623661383730313934393963656135373633386620012a100bac0f8044dad1d2b8042af8d81bf9fe32100bac0f8044dad1d2b8042af8d81bf9fe');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept5_plain', '~b609b8ad103ef091', '\xb53954abaff168370c8797463526a0775775d118d4e39c7eb070101889b3a7ec', '\x717561726b2e73716c2072756e0a6974277320696e207472616e73616374696f6e2c2064656c61796564', '\x7f595f2c90f44266b10206925adf8d2e708af40a08980697d7ac4601e2b985835b6b9f7116e1ad0804355367b438b263');
INSERT INTO quark.answer VALUES (3800260800625, 'kept', 'kept5_plain', '~ddabbfed084acd2d', '\x1d3263120fec801828f7dc5f54f51d6e208f0e4312761b2016dda06da7dc5475', '\x717561726b2e73716c2072756e0ac2a0c2ade2808be280a8ee8080f3a0808120696e207472616e73616374696f6e2c20646f6e65', '\xa099fcf173034e778729feb893a27720930df129b75ba060af266214e29dbc4a2fe3140e887cb5d6d2fae19fb5f13d8a');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept5_plain', 'in transaction, delayed, with an id', '\x1f3d2eb78861f15c852c07c6ab1162f3357dfc44cb9ccb2742375da9c9442133', '\x717561726b2e73716c2072756e0a226974277322205c20696e207472616e73616374696f6e2c2064656c617965642c207769746820616e206964', '\x963db17249df48488232eb1be593e2b4edbfdc087a725f730943970f6bc43ca5a09b373053045f309da83550180e78cd');
INSERT INTO quark.answer VALUES (3800260800678, 'kept', 'kept5_plain', 'in transaction, done, with an id', '\x5d29e41b330baacceeef9fb504fb70e2b953be0fb6661057f45df5861eae65b8', '\x717561726b2e73716c2072756e0acc81e1859fe385a420696e207472616e73616374696f6e2c20646f6e652c207769746820616e206964', '\xc03ca01292bb4d8eb210803485d860cc42fde83f09f1cfa29a5a2fa93a81dab8cb52f1517818e9d0482eacf947c1b63e');
INSERT INTO quark.answer VALUES (3800260800695, 'kept', 'kept5_plain', '~0494185d269182e2', '\xdae3e6c8226bd4384015dc513945bcfa35c30d961c344154bb43904cb50dc6e7', '\x717561726b2e73716c2072756e0ac3a920e29da4efb88f20f09f988020696e207472616e73616374696f6e2c206661696c6564', '\x04fb845ad968444abd13e8c158690da4ef813b733fbc480bdc92bc1798c173a60e0a558bfc1f45d68405f58f3fb29857');
INSERT INTO quark.answer VALUES (3800260800756, 'kept', 'kept5_plain', 'in transaction, failed, with an id', '\xee4379d81573adbedb8432f754d249b458675069544d09c67c4bad076c9e55a9', '\x717561726b2e73716c2072756e0ac2a0c2ade2808be280a8ee8080f3a0808120696e207472616e73616374696f6e2c206661696c65642c207769746820616e206964', '\x39f54d2fe93f4ca2ace3f9c201a07873c9adf423edd16c0c5b4dd675d91b3467fd31e8045979c08d62d9bd0c23fad1e0');
INSERT INTO quark.entry VALUES (299845520000000065, 299845520000000069, 0, 3800001600854, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662070726f677265737322');
INSERT INTO quark.entry VALUES (299845520000000065, 299845520000000070, 0, 3800001600860, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299845520000000067, 299845520000000073, 0, 3800001600879, NULL, '\x776169742066697273740a7472616e73666572', 'wait', 'first
transfer', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299845520000000071, 299845520000000074, 0, 3800001600899, NULL, '\x7761697420726f756e64', 'wait', 'round', NULL, '\xd201046974656d', NULL);
INSERT INTO quark.entry VALUES (299845520000000067, 299845520000000075, 0, 3800001600905, 3800001600893, '\x9ca74c82aff0a7273fe57be0043f8189fc38c3c259db646cef5b134f6a9fc739', 'signal', 'transfer
cfcdc85f7eb61316f961f9e3881ccb2d', NULL, '\xd201206366636463383566376562363133313666393631663965333838316363623264', '\x74727565');
INSERT INTO quark.entry VALUES (299845520000000067, 299845520000000076, 0, 3800001600905, 3800001600893, '\x7369676e616c207472616e73666572', 'signal', 'transfer', NULL, '\xd201206366636463383566376562363133313666393631663965333838316363623264', '\x74727565');
INSERT INTO quark.entry VALUES (299845520000000067, 299845520000000077, 0, 3800001600923, NULL, '\x6f7574636f6d652066697273740a7472616e73666572', 'outcome', 'first
transfer', NULL, '\xe00199bbfb8dcc6e800201900299bbfb8dcc6e', '\x74727565');
INSERT INTO quark.entry VALUES (299845520000000067, 299845520000000078, 0, 3800001600928, NULL, '\x64656369646564206669727374', 'decided', 'first', NULL, '\x9002fdbafb8dcc6e', '\x7472616e73666572');
INSERT INTO quark.entry VALUES (299845520000000067, 299845520000000079, 0, 3800001600937, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x227472616e7366657222');
INSERT INTO quark.entry VALUES (299845520000000067, 299845520000000080, 0, 3800001600940, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299845520000000071, 299845520000000081, 0, 3800001600941, 3800001600927, '\xf0fc78fe874436859756102311d273db2d0f786955fc57eed040a10e5a7cb958', 'signal', 'item
b0b01f0d81cb595cc8634114893afe85', NULL, '\xd201206230623031663064383163623539356363383633343131343839336166653835c80201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299845520000000071, 299845520000000082, 0, 3800001600941, 3800001600927, '\x7369676e616c206974656d', 'signal', 'item', NULL, '\xd201206230623031663064383163623539356363383633343131343839336166653835c80201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299845520000000071, 299845520000000083, 0, 3800001600954, NULL, '\x6f7574636f6d6520726f756e64', 'outcome', 'round', NULL, '\xd201256974656d0a6230623031663064383163623539356363383633343131343839336166653835e001babbfb8dcc6e800201', '\x226f6e6522');
INSERT INTO quark.entry VALUES (299845520000000071, 299845520000000084, 0, 3800001600957, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299845520000000071, 299845520000000085, 0, 3800001600970, 3800001600965, '\x909b4c12fd18a3cadfc3654ce0f0b90823a03067f3ac791ba9c3eed0df4a143f', 'signal', 'item
07fb1f6128d1cf3f3910b62318718c55', NULL, '\xd201203037666231663631323864316366336633393130623632333138373138633535c80201', '\x2274776f22');
INSERT INTO quark.format VALUES ('store', 10, 'c405de3fe5a444269bf6d5233ce60280');
INSERT INTO quark.format VALUES ('numbers', 29984552, '1799073140.618647 16486');
INSERT INTO quark.job VALUES (299845520000000002, 3800001600146, 311, 0, true, false, '\x3099d07355a9763f8611c99eda86c97b', 'kept', 'kept5_plain', '~dd76ff89b104056c', 'ended', 'done', DEFAULT, 3800001600172, NULL, 299845520000000001, 5613536381685300525, 0, 0, 3800260801172, NULL, 3800001600163, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0768a3b5fb8dcc6e10032094e5c789cd6e30acb5fb8dcc6e48017894e5c789cd6e', '\x323730302d63653465663561336261336565656336313163313036326336653933363363342d303030303030303030303030303030302d303050016a780a1572756e0a69742773206469726563742c20646f6e65125a0a1027b8b6067e9ae5eee6359c24dac490931220333039396430373335356139373633663836313163393965646138366339376220012a1027b8b6067e9ae5eee6359c24dac49093321027b8b6067e9ae5eee6359c24dac490931880a8cc7b72020801', '\x5b226469726563742c20646f6e65222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000005, 3800001600187, 686, 0, true, false, '\x133383351381773ddee745ff9f1edc93', 'kept', 'kept5_plain', '~be72f78f8c1986a6', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000006, 0, 0, 0, 3800044800187, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d62303735373265363639306164386135333832636231336365353737323335332d303030303030303030303030303030302d303050016a85010a2272756e0ac3a920e29da4efb88f20f09f9880206469726563742c2064656c61796564125a0a10253be4b34ff7eecae0b0feb73c04921e1220313333333833333531333831373733646465653734356666396631656463393320012a10253be4b34ff7eecae0b0feb73c04921e3210253be4b34ff7eecae0b0feb73c04921e1880a8cc7b720708011880dccc14', '\x5b226469726563742c2064656c61796564222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000007, 3800001600196, 319, 0, true, false, '\x5f4f792f553677bdfdd568b6ef602dbe', 'kept', 'kept5_plain', 'direct, delayed, with an id', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000008, 0, 0, 0, 3800044800196, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d38343932383733343937316562373861386338346239363831393136666564332d303030303030303030303030303030302d303050016a94010a3172756e0ac2a0c2ade2808be280a8ee8080f3a08081206469726563742c2064656c617965642c207769746820616e206964125a0a105827c583d4cac050433dc80adc7a0a4d1220356634663739326635353336373762646664643536386236656636303264626520012a105827c583d4cac050433dc80adc7a0a4d32105827c583d4cac050433dc80adc7a0a4d1880a8cc7b720708011880dccc14', '\x5b226469726563742c2064656c617965642c207769746820616e206964222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000004, 3800001600161, 741, 0, true, false, '\x16eeeafecd0e78836a4d9c786546179a', 'kept', 'kept5_plain', 'direct, done, with an id', 'ended', 'done', DEFAULT, 3800001600243, NULL, 299845520000000003, 1784967538275026290, 0, 0, 3800260801243, NULL, 3800001600219, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0768dbb5fb8dcc6e100320dbe5c789cd6e30f3b5fb8dcc6e480178dbe5c789cd6e', '\x323730302d38356666653239633132373435646630316434306238376436373237333235342d303030303030303030303030303030302d303050016a88010a2572756e0a226974277322205c206469726563742c20646f6e652c207769746820616e206964125a0a1054fd180d5477e74b0e0fe860b4fa30e11220313665656561666563643065373838333661346439633738363534363137396120012a1054fd180d5477e74b0e0fe860b4fa30e1321054fd180d5477e74b0e0fe860b4fa30e11880a8cc7b72020801', '\x5b226469726563742c20646f6e652c207769746820616e206964222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000010, 3800001600208, 709, 0, true, true, '\x92efe952b01be009da55278859845d90', 'kept', 'kept5_plain', '~226342ef5c17f3f5', 'ended', 'failed', DEFAULT, 3800001600248, NULL, 299845520000000009, 2011294910281603838, 0, 0, NULL, NULL, 3800001600225, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3318ebb5fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e400148ebb5fb8dcc6e68e1b5fb8dcc6e100530f8b5fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x323730302d66666362666636363738623264623262323564336339623166623832336266332d303030303030303030303030303030302d303050016a7e0a1b72756e0acc81e1859fe385a4206469726563742c206661696c6564125a0a1072882e5ecf9869de081476571fe690501220393265666539353262303162653030396461353532373838353938343564393020012a1072882e5ecf9869de081476571fe69050321072882e5ecf9869de081476571fe690501880a8cc7b72020801', '\x5b226469726563742c206661696c6564222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000012, 3800001600216, 78, 0, true, true, '\x97aeef290b3236fa52a6a2455affc022', 'kept', 'kept5_plain', 'direct, failed, with an id', 'ended', 'failed', DEFAULT, 3800001600276, NULL, 299845520000000011, 1710686747621489606, 0, 0, NULL, NULL, 3800001600255, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a331883b6fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e40014883b6fb8dcc6e68ffb5fb8dcc6e10053094b6fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x323730302d66626366636432326537396533346539653264393934633438636334303165332d303030303030303030303030303030302d303050016a86010a2372756e0a69742773206469726563742c206661696c65642c207769746820616e206964125a0a100e667d01d7782cf38a21b8d9e0e84f4f1220393761656566323930623332333666613532613661323435356166666330323220012a100e667d01d7782cf38a21b8d9e0e84f4f32100e667d01d7782cf38a21b8d9e0e84f4f1880a8cc7b72020801', '\x5b226469726563742c206661696c65642c207769746820616e206964222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000014, 3800001600261, 804, 0, true, false, '\x24cd796e53365b7ca45d2f191a5eefe0', 'kept', 'kept5_plain', '~24cd796e53365b7c', 'ended', 'done', DEFAULT, 3800001600283, NULL, 299845520000000013, 8672991191526613426, 0, 0, 3800260801283, NULL, 3800001600273, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a076891b6fb8dcc6e10032083e6c789cd6e309bb6fb8dcc6e48017883e6c789cd6e', '\x323730302d66383739363661646536333764303337353132313862663461303361616132382d303030303030303030303030303030302d30305001720408013801', '\x5b22616674657220636f6d6d69742c20646f6e65222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000017, 3800001600283, 872, 0, true, false, '\x4617bda5502b519c8822b9db162db284', 'kept', 'kept5_plain', 'after commit, done, with an id', 'ended', 'done', DEFAULT, 3800001600360, NULL, 299845520000000016, 5179574939101379881, 0, 0, 3800260801360, NULL, 3800001600352, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0768e0b6fb8dcc6e100320d0e6c789cd6e30e8b6fb8dcc6e480178d0e6c789cd6e', '\x323730302d39643031373238306664653938323434616330343864666466306338376332382d303030303030303030303030303030302d30305001720408013801', '\x5b22616674657220636f6d6d69742c20646f6e652c207769746820616e206964222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000018, 3800001600344, 442, 0, true, false, '\x82922b0828cc5344b290814854a53fd8', 'kept', 'kept5_plain', '~82922b0828cc5344', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000019, 7145304210074368528, 0, 0, 3800044800344, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0020d892c8a2cc6ea80101', '\x323730302d62303864336231333235653330613362303764643638653465386464393139342d303030303030303030303030303030302d30305001720908011880dccc143801', '\x5b22616674657220636f6d6d69742c2064656c61796564222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000020, 3800001600387, 813, 0, true, false, '\x63e71dc42be25f25808b598e74fb996f', 'kept', 'kept5_plain', 'after commit, delayed, with an id', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000021, 6620987053670237288, 0, 0, 3800044800387, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a00208393c8a2cc6ea80101', '\x323730302d34343865376461313061653132306338626134323730386439326237326135372d303030303030303030303030303030302d30305001720908011880dccc143801', '\x5b22616674657220636f6d6d69742c2064656c617965642c207769746820616e206964222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000023, 3800001600417, 930, 0, true, true, '\xe449dcda268654e6a9d6d6a75e3e30ed', 'kept', 'kept5_plain', '~e449dcda268654e6', 'ended', 'failed', DEFAULT, 3800001600442, NULL, 299845520000000022, 1916509127071959454, 0, 0, NULL, NULL, 3800001600421, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3318b3b7fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e400148b3b7fb8dcc6e68a5b7fb8dcc6e100530bab7fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x323730302d30326664666661326139306661363030353034343037396464373531663332322d303030303030303030303030303030302d30305001720408013801', '\x5b22616674657220636f6d6d69742c206661696c6564222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000028, 3800001600465, 404, 0, true, false, '\x892e1a6d7d6559664237d00fc233dc05', 'kept', 'kept5_plain', '~2aa6b26f6f7c59f8', 'ended', 'done', DEFAULT, 3800001600479, NULL, 299845520000000027, 7692218565669589030, 0, 0, 3800260801479, NULL, 3800001600473, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0768d9b7fb8dcc6e100320c7e7c789cd6e30dfb7fb8dcc6e480178c7e7c789cd6e', '\x323730302d65616462326639363834376532316231343434393062393036383133353938392d303030303030303030303030303030302d303050016a91010a2e72756e0ac3a920e29da4efb88f20f09f988020656e71756575656420616674657220636f6d6d69742c20646f6e65125a0a106ef447c38c0c471dfc1035563cc1067a1220383932653161366437643635353936363432333764303066633233336463303520012a106ef447c38c0c471dfc1035563cc1067a32106ef447c38c0c471dfc1035563cc1067a1880a8cc7b72020801', '\x5b22656e71756575656420616674657220636f6d6d69742c20646f6e65222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000030, 3800001600474, 291, 0, true, false, '\x3618fb837bb816485cab13bb6ca6dac3', 'kept', 'kept5_plain', 'enqueued after commit, done, with an id', 'ended', 'done', DEFAULT, 3800001600519, NULL, 299845520000000029, 2062884309316419190, 0, 0, 3800260801519, NULL, 3800001600505, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0768f9b7fb8dcc6e100320efe7c789cd6e3087b8fb8dcc6e480178efe7c789cd6e', '\x323730302d36363234386231386639636365393638316161376530613234346666656537372d303030303030303030303030303030302d303050016aa0010a3d72756e0ac2a0c2ade2808be280a8ee8080f3a0808120656e71756575656420616674657220636f6d6d69742c20646f6e652c207769746820616e206964125a0a102c05d5bbc77c877a3266d635d9cd19971220333631386662383337626238313634383563616231336262366361366461633320012a102c05d5bbc77c877a3266d635d9cd199732102c05d5bbc77c877a3266d635d9cd19971880a8cc7b72020801', '\x5b22656e71756575656420616674657220636f6d6d69742c20646f6e652c207769746820616e206964222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000058, 3800001600778, 649, 0, true, false, '\xbc3b3a7753b63754b61e4eb45bda6bf4', 'kept', 'kept5_plain', '~bc3b39b0d1beedc0', 'ordered', 'queued', DEFAULT, NULL, NULL, 299845520000000057, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d39363162333433386339663537343866346565396132373634306339373236312d303030303030303030303030303030302d30305001720b0801420362696748e0d403', '\x5b226578706972657320736f6f6e225d', NULL, 'big', NULL);
INSERT INTO quark.job VALUES (299845520000000026, 3800001600437, 829, 0, true, true, '\x1c4449be484850908d002fd8d6bc0ab2', 'kept', 'kept5_plain', 'after commit, failed, with an id', 'ended', 'failed', DEFAULT, 3800001600490, NULL, 299845520000000025, 2165151245902777858, 0, 0, NULL, NULL, 3800001600469, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3318ddb7fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e400148ddb7fb8dcc6e68d5b7fb8dcc6e100530eab7fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x323730302d66393362376365346431633166303031393339373761323861326439366466302d303030303030303030303030303030302d30305001720408013801', '\x5b22616674657220636f6d6d69742c206661696c65642c207769746820616e206964222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000031, 3800001600497, 147, 0, true, false, '\xbaf6843f60a98b454ac08839b7eb2590', 'kept', 'kept5_plain', '~d559362f14635c25', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000032, 0, 0, 0, 3800044800497, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d63613362333732663236356662613634663763666435656330386562316132302d303030303030303030303030303030302d303050016a8e010a2b72756e0acc81e1859fe385a420656e71756575656420616674657220636f6d6d69742c2064656c61796564125a0a10cc116a72eafaf0cba1679e0e77d0cd451220626166363834336636306139386234353461633038383339623765623235393020012a10cc116a72eafaf0cba1679e0e77d0cd453210cc116a72eafaf0cba1679e0e77d0cd451880a8cc7b720708011880dccc14', '\x5b22656e71756575656420616674657220636f6d6d69742c2064656c61796564222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000033, 3800001600508, 179, 0, true, false, '\x49d1f55c6c4b45b25465d9e6fcf5a2c6', 'kept', 'kept5_plain', 'enqueued after commit, delayed, with an id', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000034, 0, 0, 0, 3800044800508, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d38323139633030623939666633363461353635363563356331396538333939342d303030303030303030303030303030302d303050016a96010a3372756e0a6974277320656e71756575656420616674657220636f6d6d69742c2064656c617965642c207769746820616e206964125a0a102ebab400067ca7dfbcd65a80737311901220343964316635356336633462343562323534363564396536666366356132633620012a102ebab400067ca7dfbcd65a807373119032102ebab400067ca7dfbcd65a80737311901880a8cc7b720708011880dccc14', '\x5b22656e71756575656420616674657220636f6d6d69742c2064656c617965642c207769746820616e206964222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000036, 3800001600521, 464, 0, true, true, '\x0c78b2c860d05f8573b86cb4c13782e6', 'kept', 'kept5_plain', '~e57e10ca16485a6c', 'ended', 'failed', DEFAULT, 3800001600544, NULL, 299845520000000035, 5501878175302952788, 0, 0, NULL, NULL, 3800001600534, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a33189cb8fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e4001489cb8fb8dcc6e6896b8fb8dcc6e100530a0b8fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x323730302d66653938613938663534363561333232663063373362663465393939373534612d303030303030303030303030303030302d303050016a8d010a2a72756e0a226974277322205c20656e71756575656420616674657220636f6d6d69742c206661696c6564125a0a108ad45dcf6bb9e8d01fa615e795874d1b1220306337386232633836306430356638353733623836636234633133373832653620012a108ad45dcf6bb9e8d01fa615e795874d1b32108ad45dcf6bb9e8d01fa615e795874d1b1880a8cc7b72020801', '\x5b22656e71756575656420616674657220636f6d6d69742c206661696c6564222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000038, 3800001600549, 878, 0, true, true, '\x29c351487d1cb6a87019499cea57638f', 'kept', 'kept5_plain', 'enqueued after commit, failed, with an id', 'ended', 'failed', DEFAULT, 3800001600570, NULL, 299845520000000037, 912721760022497247, 0, 0, NULL, NULL, 3800001600561, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3318b6b8fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e400148b6b8fb8dcc6e68b1b8fb8dcc6e100530bab8fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x323730302d37653136616337646631653565386635313032633764666136663565303535362d303030303030303030303030303030302d303050016a9f010a3c72756e0ac3a920e29da4efb88f20f09f988020656e71756575656420616674657220636f6d6d69742c206661696c65642c207769746820616e206964125a0a100bac0f8044dad1d2b8042af8d81bf9fe1220323963333531343837643163623661383730313934393963656135373633386620012a100bac0f8044dad1d2b8042af8d81bf9fe32100bac0f8044dad1d2b8042af8d81bf9fe1880a8cc7b72020801', '\x5b22656e71756575656420616674657220636f6d6d69742c206661696c65642c207769746820616e206964222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000043, 3800001600618, 534, 0, true, false, '\x7f595f2c90f44266b10206925adf8d2e', 'kept', 'kept5_plain', '~b609b8ad103ef091', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000044, 0, 0, 0, 3800044800618, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x50016a630a2a717561726b2e73716c2072756e0a6974277320696e207472616e73616374696f6e2c2064656c6179656412307f595f2c90f44266b10206925adf8d2e708af40a08980697d7ac4601e2b985835b6b9f7116e1ad0804355367b438b2631880a8cc7b720908011880dccc142000', '\x5b22696e207472616e73616374696f6e2c2064656c61796564222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000039, 3800001600583, 640, 0, true, false, '\xa099fcf173034e778729feb893a27720', 'kept', 'kept5_plain', '~ddabbfed084acd2d', 'ended', 'done', DEFAULT, 3800001600625, NULL, 299845520000000040, 5089432474243998869, 0, 0, 3800260801625, NULL, 3800001600615, 0, 0, false, false, false, true, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0768e7b8fb8dcc6e100320d9e8c789cd6e30f1b8fb8dcc6e480178d9e8c789cd6e', '\x50016a6d0a34717561726b2e73716c2072756e0ac2a0c2ade2808be280a8ee8080f3a0808120696e207472616e73616374696f6e2c20646f6e651230a099fcf173034e778729feb893a27720930df129b75ba060af266214e29dbc4a2fe3140e887cb5d6d2fae19fb5f13d8a1880a8cc7b720408012000', '\x5b22696e207472616e73616374696f6e2c20646f6e65222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000045, 3800001600635, 483, 0, true, false, '\x963db17249df48488232eb1be593e2b4', 'kept', 'kept5_plain', 'in transaction, delayed, with an id', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000046, 0, 0, 0, 3800044800635, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x50016a730a3a717561726b2e73716c2072756e0a226974277322205c20696e207472616e73616374696f6e2c2064656c617965642c207769746820616e2069641230963db17249df48488232eb1be593e2b4edbfdc087a725f730943970f6bc43ca5a09b373053045f309da83550180e78cd1880a8cc7b720908011880dccc142000', '\x5b22696e207472616e73616374696f6e2c2064656c617965642c207769746820616e206964222c22225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000047, 3800001600603, 606, 0, true, false, '\xc03ca01292bb4d8eb210803485d860cc', 'kept', 'kept5_plain', 'in transaction, done, with an id', 'ended', 'done', DEFAULT, 3800001600678, NULL, 299845520000000042, 2584815545279083051, 0, 0, 3800260801678, NULL, 3800001600658, 0, 0, false, false, false, true, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a076892b9fb8dcc6e1003208ee9c789cd6e30a6b9fb8dcc6e4801788ee9c789cd6e', '\x50016a700a37717561726b2e73716c2072756e0acc81e1859fe385a420696e207472616e73616374696f6e2c20646f6e652c207769746820616e2069641230c03ca01292bb4d8eb210803485d860cc42fde83f09f1cfa29a5a2fa93a81dab8cb52f1517818e9d0482eacf947c1b63e1880a8cc7b720408012000', '\x5b22696e207472616e73616374696f6e2c20646f6e652c207769746820616e206964222c22225d', '\x7b7d', NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000048, 3800001600659, 262, 0, true, true, '\x04fb845ad968444abd13e8c158690da4', 'kept', 'kept5_plain', '~0494185d269182e2', 'ended', 'failed', DEFAULT, 3800001600695, NULL, 299845520000000049, 8951980152182263602, 0, 0, NULL, NULL, 3800001600677, 0, 0, false, false, false, true, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3318b0b9fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e400148b0b9fb8dcc6e68a5b9fb8dcc6e100530b7b9fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x50016a6c0a33717561726b2e73716c2072756e0ac3a920e29da4efb88f20f09f988020696e207472616e73616374696f6e2c206661696c6564123004fb845ad968444abd13e8c158690da4ef813b733fbc480bdc92bc1798c173a60e0a558bfc1f45d68405f58f3fb298571880a8cc7b720408012000', '\x5b22696e207472616e73616374696f6e2c206661696c6564222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000052, 3800001600698, 368, 0, true, true, '\x39f54d2fe93f4ca2ace3f9c201a07873', 'kept', 'kept5_plain', 'in transaction, failed, with an id', 'ended', 'failed', DEFAULT, 3800001600756, NULL, 299845520000000051, 8704877284459644133, 0, 0, NULL, NULL, 3800001600743, 0, 0, false, false, false, true, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3318eab9fb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e400148eab9fb8dcc6e68e7b9fb8dcc6e100530f4b9fb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002f00180a8cc7bc202f0021ad10254726163656261636b20286d6f737420726563656e742063616c6c206c617374293a0a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f352e7079222c206c696e652034322c20696e20706c61696e0a20202020617761697420776f726b286c6162656c2c2022706c61696e222c2074726f75626c65290a202046696c6520222f7372762f73686f702f707974686f6e2d74657374732f6163746f72732f7461736b735f6f665f305f332e7079222c206c696e652037312c20696e20776f726b0a202020207261697365207b226661696c73223a204f534572726f722c20226661696c7320666f7220676f6f64223a204c6f6f6b75704572726f727d5b74726f75626c655d2866227b6e616d657d20697320646f776e22290a4c6f6f6b75704572726f723a20706c61696e20697320646f776e0a221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e', '\x50016a7b0a42717561726b2e73716c2072756e0ac2a0c2ade2808be280a8ee8080f3a0808120696e207472616e73616374696f6e2c206661696c65642c207769746820616e206964123039f54d2fe93f4ca2ace3f9c201a07873c9adf423edd16c0c5b4dd675d91b3467fd31e8045979c08d62d9bd0c23fad1e01880a8cc7b720408012000', '\x5b22696e207472616e73616374696f6e2c206661696c65642c207769746820616e206964222c226661696c7320666f7220676f6f64225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000054, 3800001600769, 838, 3, true, false, '\xbc3b365b1cd72525f89de50bc87495b5', 'kept', 'kept5_plain', '~bc3b355e7faf8096', 'ordered', 'queued', DEFAULT, NULL, NULL, 299845520000000053, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d66633832373639393666636365353332383561386536373562336634653462642d303030303030303030303030303030302d3030500172200801100642036269675a0461636d65620f0a07726571756573741204722dc3a4', '\x5b22726f75746564225d', NULL, 'big', 'acme');
INSERT INTO quark.job VALUES (299845520000000055, 3800001600774, 190, 0, true, false, '\xbc3b3858fde1fdf732945cb4ed42cbc9', 'kept', 'kept5_plain', '~bc3b37230fad0e18', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000056, 0, 0, 0, 3800044800000, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d30666532653934626133333666343666376265323533323939656366613033352d303030303030303030303030303030302d303050017221080118fc9fd1999e3a620f0a07726571756573741204722dc3a4688090c8a2cc6e', '\x5b2264656c6179656420756e74696c225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000059, 3800001600785, 32, 0, true, false, '\xbc3b3b5d0959b1e90ca0fa2ec379545a', 'kept', 'kept5_plain', 'expires late', 'ordered', 'queued', DEFAULT, NULL, NULL, 299845520000000060, 4487196169970171057, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a002000880280ace080cf6e', '\x323730302d63303934353836636230363935656163383130623264643961613034303931392d303030303030303030303030303030302d30305001720e080142036269675080ace080cf6e', '\x5b2265787069726573206c617465225d', NULL, 'big', NULL);
INSERT INTO quark.job VALUES (299845520000000062, 3800001600791, 888, 0, true, false, '\xbc3b3c31167edab57a9f8c3c0dd361c7', 'kept', 'kept5_plain', 'many', 'delayed', 'queued', DEFAULT, NULL, NULL, 299845520000000061, 2669462512101869359, 0, 0, 3800044800791, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a00209796c8a2cc6ea80101', '\x323730302d39376364343265303932343834633937656135316536656530386333306237302d303030303030303030303030303030302d303050017287800008011880dccc14', '\x5b226f6e65206f66206d616e79225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000064, 3800001600811, 484, 0, true, false, '\xbc3b3df2b85ef11afdd83aa2f0496684', 'kept', 'kept5_careful', 'interrupted', 'ordered', 'running', DEFAULT, NULL, NULL, 299845520000000063, 2080297261355860265, 0, 0, 0, NULL, 3800001600830, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, 'first', NULL, NULL, NULL, NULL, '\x0a222a120a0566697273741001190fe2429408d3361130bee2c789cd6e68bebafb8dcc6e100120004801', '\x323730302d63373238636534626438393932303532616239313436323566313961353863662d303030303030303030303030303030302d3030500172020801', '\x5b22696e746572727570746564225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000066, 3800001600820, 500, 0, true, false, '\xbc3b3e828a00265494a0c28004ddecff', 'kept', 'kept5_reports', 'progress', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299845520000000065, 131897135046791322, 0, 0, NULL, NULL, 3800001600851, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168d3bafb8dcc6e10024202676f4801980100c2020c0a0a7b22726f7773223a377d', '\x323730302d61623433656339613331303133373266636631303563356166653836666534302d303030303030303030303030303030302d3030500172020801', '\x5b2270726f6772657373225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000068, 3800001600831, 552, 0, true, false, '\xbc3b3fa59f54ef4a80fac6ad8f0f08ac', 'kept', 'kept5_race', 'race', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299845520000000067, 2103960924519662899, 2, 2, NULL, NULL, 3800001600872, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168e8bafb8dcc6e100218024202676f48019801ccc0ded896fdd09404', '\x323730302d38313538383138356663653736333466666665356163336337383865303562302d303030303030303030303030303030302d3030500172020801', '\x5b2272616365225d', NULL, NULL, NULL);
INSERT INTO quark.job VALUES (299845520000000072, 3800001600846, 215, 0, true, false, '\xbc3b406bdd8a8988ac165d69386f5930', 'kept', 'kept5_rounds', 'successor', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299845520000000071, 1418429022866967045, 3, 3, NULL, NULL, 3800001600896, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a0958016880bbfb8dcc6e100218034202676f48019801d5c0ded896fdd09404fa01046974656d', '\x323730302d66393335306364643064656262343465376330396230653131653837353930632d303030303030303030303030303030302d3030500172020801', '\x5b22737563636573736f72222c315d', NULL, NULL, NULL);
INSERT INTO quark.reminder VALUES (3800044800798, 492, false, 'kept', 'kept5_plain', 'daily', '\x72756e', '\x72756e', '\x0880dccc14120f717561726b2e7363686564756c65641a0870726f746f627566222a120d5b227363686564756c6564225d1a046a736f6e72130801620f0a07726571756573741204722dc3a4');
SELECT pg_catalog.setval('quark.numbers', 299845520000000086, true);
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
CREATE INDEX job_ready ON quark.job USING btree (cluster, type, priority, due, number) WITH (deduplicate_items=off) WHERE ((due IS NOT NULL) AND is_task AND (status = ANY (ARRAY['queued'::text, 'waiting'::text])) AND (queue IS NULL) AND (fairness_key IS NULL));
CREATE INDEX job_routed ON quark.job USING btree (cluster, type, COALESCE(queue, ''::text), priority, due, COALESCE(fairness_key, ''::text), number) WITH (deduplicate_items=off) WHERE ((due IS NOT NULL) AND is_task AND (status = ANY (ARRAY['queued'::text, 'waiting'::text])) AND ((queue IS NOT NULL) OR (fairness_key IS NOT NULL)));
CREATE INDEX job_status ON quark.job USING btree (status, cluster, type, COALESCE(ended, sent), number) WITH (deduplicate_items=off) WHERE (status <> ''::text);
CREATE INDEX message_intake ON quark.message USING btree (queue, sender, place) WHERE (queue < 0);
CREATE INDEX queue_due ON quark.queue USING btree (cluster, type, id, due, rank) WHERE (rank IS NOT NULL);
CREATE INDEX queue_time ON quark.queue USING btree (cluster, part, due, type, id, key) WHERE (name <> '\x6173696465'::bytea);
CREATE INDEX reminder_due ON quark.reminder USING btree (cluster, part, due) WHERE (NOT is_aside);
CREATE CONSTRAINT TRIGGER commit_turn AFTER INSERT ON quark.turn DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION quark.commit_turn_10();
ALTER TABLE quark.turn ENABLE ALWAYS TRIGGER commit_turn;
CREATE TRIGGER route_job BEFORE INSERT ON quark.job FOR EACH ROW WHEN ((substr(new.body, 1, 2) = '\xba03'::bytea)) EXECUTE FUNCTION quark.route_job_12();
ALTER TABLE quark.job ENABLE ALWAYS TRIGGER route_job;
REVOKE ALL ON FUNCTION quark.enqueue(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.signal(job text, name text, value jsonb, key text, cluster text, encoded bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.signal_task(task text, id text, name text, value jsonb, key text, cluster text, encoded bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_job(type text, id text, method text, arguments jsonb, delay interval, priority integer, if_exists text, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_task(name text, arguments jsonb, id text, delay interval, priority integer, if_exists text, key text, cluster text, encoded bytea, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_task_with(name text, arguments jsonb, options jsonb, id text, key text, cluster text, encoded bytea, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_tasks_12(cl text, tasks quark.new_task_12[], correlation_id text, traceparent text, tracestate text, direct_at bigint) FROM PUBLIC;
