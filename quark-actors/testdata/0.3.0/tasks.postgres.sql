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
CREATE FUNCTION quark.start(type text, id text, method text, arguments jsonb DEFAULT '[]'::jsonb, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, encoding text DEFAULT 'json'::text, traceparent text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN
    RETURN quark.job_id_6(type, id, quark.hand_in_10(true, cluster, type, id, method, arguments, key, encoded, encoding, traceparent));
END $$;
CREATE FUNCTION quark.start_job(type text, id text, method text, arguments jsonb DEFAULT '[]'::jsonb, delay interval DEFAULT NULL::interval, priority integer DEFAULT NULL::integer, if_exists text DEFAULT 'queue'::text, key text DEFAULT NULL::text, cluster text DEFAULT 'quark'::text, encoded bytea DEFAULT NULL::bytea, encoding text DEFAULT 'json'::text, traceparent text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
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
INSERT INTO quark.actor VALUES (6977884375629401877, 1798757809150, 1, NULL, NULL, NULL, 'kept', 'kept_yearly', 'cron', 'first', 'json', NULL, '\x6e756c6c');
INSERT INTO quark.actor VALUES (2976432435279564682, 1798757819304, 1, NULL, NULL, NULL, 'kept', 'Shop', 'open', 'first', 'json', NULL, '\x5b22746561225d');
INSERT INTO quark.actor VALUES (9112379249052075795, 1798757835369, 1, NULL, NULL, NULL, 'kept', 'quark.limit', 'one/', 'second', 'json', NULL, '\x7b226e756d62657273223a7b2261745f6f6e6365223a312c2272617465223a6e756c6c2c227065725f6d73223a307d2c2274616b656e223a7b223237633165333134666335346137633139323831383438383639636636656632223a66616c73657d2c22626567696e6e696e6773223a7b7d2c226a6f6273223a7b223237633165333134666335346137633139323831383438383639636636656632223a226b6570745f6c696d697465643a7e353939376432366462616430633665373a3539393764336430353433373533626535303135626336316336313331393231227d7d');
INSERT INTO quark.actor VALUES (1142368050219217510, 1798757835943, NULL, 1798761435950, NULL, NULL, 'kept', 'Shop', 'turn', 'second', NULL, NULL, NULL);
INSERT INTO quark.actor VALUES (334219176874083964, 1798757837303, 1, NULL, NULL, NULL, 'kept', 'quark.control', 'jobs', 'quark', 'json', NULL, '\x5b226b6570745f6e6f74653a7e353939376539636162383033356462343a3539393765613236323037333436306565333936373232326661363633363765222c226b6570745f736c6565703a7e353939376361613263633265656465343a3539393763623865663636643761613331363935633730633136623432333334225d');
INSERT INTO quark.actor VALUES (6468036034140183011, 1798757843389, 1, NULL, NULL, NULL, 'kept', 'quark.control', 'silos', 'quark', 'json', NULL, '\x7b22706175736564223a7b226b6570745f68656c64223a313739383735373833383538307d2c22657261736564223a7b7d7d');
INSERT INTO quark.answer VALUES (3834129600000, 'kept', 'kept_yearly', 'cron', '\x717561726b2e72616e0a717561726b2e63726f6e3a72756e', '\x717561726b2e72616e0a717561726b2e63726f6e3a72756e', '\x33383030303031363030303037');
INSERT INTO quark.answer VALUES (3800001691136, 'kept', 'Shop', 'open', '\x2a24a84600c0a8ca10891e4ed6624ea773ab098b31eb0c05786603e108b21267', '\x73657276650a6663653034643665336661656534353035343630353966613431656231316230', '\x0a106527d9527a0ee354a7668edfcbf7a6041220356234393236323562356438663666396134366532366464393862313061653320012a1027bd1061b821e9781a85c43749e4a28c');
INSERT INTO quark.answer VALUES (3800001691146, 'kept', 'Shop', 'open', '\x5392ad3cabbb16f67752e9a1b622ed8b08c288f926329595c7cba1924224ca03', '\x73657276650a3861303264343663623564326162623764353034373530633230353664343466', '\x0a10637a58abe443152d011994e9970f74a51220326532363565383836313337326132626163613731393631613439316463323620012a10637a58abe443152d011994e9970f74a5');
INSERT INTO quark.answer VALUES (3800260801278, 'kept', 'kept_steps', '~3b44423fbf20cc4d', '\x72756e0a726571756573742031', '\x72756e0a726571756573742031', '\x0a10bb2ab673cecf0a068fef70355a30d6ec1220326134353064633937643165613936326266343164396362396466633538356620012a10bb2ab673cecf0a068fef70355a30d6ec3210bb2ab673cecf0a068fef70355a30d6ec');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept_wait', '~344bea695e20a8e0', '\x72756e0a726571756573742032', '\x72756e0a726571756573742032', '\x0a10a6cef1b939eab10d6c261c5f9f6680f01220393664613964653465656663343564393931343233303438393662383636303820012a10a6cef1b939eab10d6c261c5f9f6680f03210a6cef1b939eab10d6c261c5f9f6680f0');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept_note', '~974ee081a5e77001', '\x72756e0a726571756573742033', '\x72756e0a726571756573742033', '\x0a105c994246b39c995893eeb5ca1663cffa1220666361623336343435643364306637316134326364613864653730353739383020012a105c994246b39c995893eeb5ca1663cffa32105c994246b39c995893eeb5ca1663cffa');
INSERT INTO quark.answer VALUES (3800001717556, 'kept', 'kept_note', 'direct skips', '\x482c98890c73eeb8e7e953b38eb6e4d216752ad0be5782dcc41eb1d3100fbb43', '\x72756e0a3763393232656361336466383061353436376262343033616364383663356138', '\x0a1072110590248c82a09fff20f58f49fe7c1220353939376637313465646331343966653731653663376665623834383231353520012a1072110590248c82a09fff20f58f49fe7c');
INSERT INTO quark.answer VALUES (3800001717585, 'kept', 'kept_note', 'direct replaces', '\xb2621458532b9ec47c444ebea5171be8e7f2bfa20fc446ca765714802198cc25', '\x72756e0a6237313430646334623864663832306264356130653932366563336634386336', '\x0a102f5fa180839370b9e79fb72a9ae65bfd1220353939376638353730616464386439363534363762633862656161323565646620012a102f5fa180839370b9e79fb72a9ae65bfd');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept_note', '~685ec832e931d966', '\x717561726b2e73716c2072756e0a726571756573742034', '\x717561726b2e73716c2072756e0a726571756573742034', '\x0be33603596f494184b2b130a2986c55e40ad3966cfa5e07f7e64b12b70f6a68e908b16394c90e705114bd5181e6d30a');
INSERT INTO quark.answer VALUES (221845392000000, 'kept', 'kept_note', '~d947c80192e63ffb', '\x717561726b2e73716c2072756e0a726571756573742035', '\x717561726b2e73716c2072756e0a726571756573742035', '\x2db68bbb00984395956bd9be7653f26886396664d6d00c557025cce82964456b81c0f3496d66cde4dc116f8e5fbcb276');
INSERT INTO quark.entry VALUES (299792960000000001, 299792960000000003, 0, 3799915200571, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662074696d6564206f757422');
INSERT INTO quark.entry VALUES (299792960000000001, 299792960000000004, 0, 3799915200583, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000005, 299792960000000007, 0, 3800001600030, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662063726f6e22');
INSERT INTO quark.entry VALUES (299792960000000005, 299792960000000008, 0, 3800001600033, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000009, 299792960000000013, 0, 3800001601151, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206163746f7220776169747322');
INSERT INTO quark.entry VALUES (299792960000000009, 299792960000000016, 0, 3800001601165, NULL, '\x77616974206e6f746564', 'wait', 'noted', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000017, 299792960000000019, 0, 3800001601269, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620646f6e652077697468206b657922');
INSERT INTO quark.entry VALUES (299792960000000017, 299792960000000020, 0, 3800001601273, NULL, '\x6f7574636f6d65207365636f6e64', 'outcome', 'second', NULL, NULL, '\x227365636f6e64206f6620646f6e652077697468206b657922');
INSERT INTO quark.entry VALUES (299792960000000021, 299792960000000023, 0, 3800001601344, NULL, '\x626567756e2072657365727665', 'begun', 'reserve', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000021, 299792960000000024, 0, 3800001601354, NULL, '\x6f7574636f6d652072657365727665', 'outcome', 'reserve', NULL, '\xb80101c20199010a096b6570745f6e6f74651207726566757365641a82010a0372756e12145b22726566757365643a2072656c65617365225d1a046a736f6e2a203961363261373839623632633436393762313135663831316663613235336131323730302d66353036613164383333613533333135333438386434633461313966653963312d303030303030303030303030303030302d3030500172020801', '\x2272657365727665206f66207265667573656422');
INSERT INTO quark.entry VALUES (299792960000000021, 299792960000000025, 0, 3800001601359, NULL, '\x626567756e20706179', 'begun', 'pay', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000021, 299792960000000026, 0, 3800001601365, NULL, '\x6f7574636f6d6520706179', 'outcome', 'pay', NULL, '\xb80102c20197010a096b6570745f6e6f74651207726566757365641a80010a0372756e12125b22706179206f662072656675736564225d1a046a736f6e2a203961363261373839623632633436393762313135663831316663613235336131323730302d66353036613164383333613533333135333438386434633461313966653963312d303030303030303030303030303030302d3030500172020801', '\x22706179206f66207265667573656422');
INSERT INTO quark.entry VALUES (299792960000000033, 299792960000000035, 0, 3800001601496, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206661696c656420696e2061207374657022');
INSERT INTO quark.entry VALUES (299792960000000033, 299792960000000036, 0, 3800001601501, NULL, '\x6f7574636f6d65207365636f6e64', 'outcome', 'second', 'StepFailed: the step "second" has failed: LookupError: second is down', '\xaa019f02080a1245537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e1ad1017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002', NULL);
INSERT INTO quark.entry VALUES (299792960000000037, 299792960000000039, 0, 3800001601578, NULL, '\x626567756e2072657365727665', 'begun', 'reserve', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000037, 299792960000000040, 0, 3800001601582, NULL, '\x6f7574636f6d652072657365727665', 'outcome', 'reserve', NULL, '\xb80101c201ad010a096b6570745f6e6f746512116661696c6564207769746820756e646f731a8c010a0372756e121e5b226661696c6564207769746820756e646f733a2072656c65617365225d1a046a736f6e2a203230343131653766306231643434336561313530653636316263616165336633323730302d62653437633264643463616231623762393437623337623261323535623739612d303030303030303030303030303030302d3030500172020801', '\x2272657365727665206f66206661696c6564207769746820756e646f7322');
INSERT INTO quark.entry VALUES (299792960000000037, 299792960000000041, 0, 3800001601590, NULL, '\x626567756e20706179', 'begun', 'pay', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000037, 299792960000000042, 0, 3800001601595, NULL, '\x6f7574636f6d6520706179', 'outcome', 'pay', NULL, '\xb80102c201ab010a096b6570745f6e6f746512116661696c6564207769746820756e646f731a8a010a0372756e121c5b22706179206f66206661696c6564207769746820756e646f73225d1a046a736f6e2a203230343131653766306231643434336561313530653636316263616165336633323730302d62653437633264643463616231623762393437623337623261323535623739612d303030303030303030303030303030302d3030500172020801', '\x22706179206f66206661696c6564207769746820756e646f7322');
INSERT INTO quark.entry VALUES (299792960000000037, 299792960000000043, 0, 3800001601604, NULL, '\x6f7574636f6d652073686970', 'outcome', 'ship', 'StepFailed: the step "ship" has failed: LookupError: ship is down', '\xaa019302080a1241537465704661696c65643a2074686520737465702022736869702220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227368697020697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a2273686970227d2c2274657874223a227468652073746570205c22736869705c2220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e222c2274797065223a22537465704661696c6564227d2002', NULL);
INSERT INTO quark.entry VALUES (299792960000000048, 299792960000000050, 0, 3800001601654, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662072657472792070656e64696e6722');
INSERT INTO quark.entry VALUES (299792960000000048, 299792960000000051, 0, 3800001601662, NULL, '\x6f7574636f6d65207365636f6e64', 'outcome', 'second', 'StepFailed: the step "second" has failed: LookupError: second is down', '\xaa019f02080a1245537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e1ad1017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002', NULL);
INSERT INTO quark.entry VALUES (299792960000000052, 299792960000000054, 0, 3800001601721, NULL, '\x626567756e2072657365727665', 'begun', 'reserve', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000052, 299792960000000055, 0, 3800001601730, NULL, '\x6f7574636f6d652072657365727665', 'outcome', 'reserve', NULL, '\xb80101c2019d010a096b6570745f6e6f7465120963616e63656c6c65641a84010a0372756e12165b2263616e63656c6c65643a2072656c65617365225d1a046a736f6e2a203734636661373062636365653431383161646464383531656233376465383739323730302d64653638336565623561336635313535313838656366633330643339333434342d303030303030303030303030303030302d3030500172020801', '\x2272657365727665206f662063616e63656c6c656422');
INSERT INTO quark.entry VALUES (299792960000000052, 299792960000000056, 0, 3800001601732, NULL, '\x626567756e20706179', 'begun', 'pay', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000052, 299792960000000057, 0, 3800001601739, NULL, '\x6f7574636f6d6520706179', 'outcome', 'pay', NULL, '\xb80102c2019b010a096b6570745f6e6f7465120963616e63656c6c65641a82010a0372756e12145b22706179206f662063616e63656c6c6564225d1a046a736f6e2a203734636661373062636365653431383161646464383531656233376465383739323730302d64653638336565623561336635313535313838656366633330643339333434342d303030303030303030303030303030302d3030500172020801', '\x22706179206f662063616e63656c6c656422');
INSERT INTO quark.entry VALUES (299792960000000052, 299792960000000058, 0, 3800001601743, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000059, 299792960000000061, 0, 3800001602848, NULL, '\x626567756e2072657365727665', 'begun', 'reserve', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000059, 299792960000000062, 0, 3800001602855, NULL, '\x6f7574636f6d652072657365727665', 'outcome', 'reserve', NULL, '\xb80101c201b3010a096b6570745f6e6f7465121463616e63656c6c6174696f6e2070656e64696e671a8f010a0372756e12215b2263616e63656c6c6174696f6e2070656e64696e673a2072656c65617365225d1a046a736f6e2a203566336531303532633231353464386639323763316132333630336364356531323730302d34353566376464356336346565303262373663616337363266393864383334332d303030303030303030303030303030302d3030500172020801', '\x2272657365727665206f662063616e63656c6c6174696f6e2070656e64696e6722');
INSERT INTO quark.entry VALUES (299792960000000059, 299792960000000063, 0, 3800001602863, NULL, '\x626567756e20706179', 'begun', 'pay', NULL, '\xc80101', NULL);
INSERT INTO quark.entry VALUES (299792960000000059, 299792960000000064, 0, 3800001602872, NULL, '\x6f7574636f6d6520706179', 'outcome', 'pay', NULL, '\xb80102c201b1010a096b6570745f6e6f7465121463616e63656c6c6174696f6e2070656e64696e671a8d010a0372756e121f5b22706179206f662063616e63656c6c6174696f6e2070656e64696e67225d1a046a736f6e2a203566336531303532633231353464386639323763316132333630336364356531323730302d34353566376464356336346565303262373663616337363266393864383334332d303030303030303030303030303030302d3030500172020801', '\x22706179206f662063616e63656c6c6174696f6e2070656e64696e6722');
INSERT INTO quark.entry VALUES (299792960000000059, 299792960000000065, 0, 3800001602874, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000066, 299792960000000068, 0, 3800001604005, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206861732074696d656f757422');
INSERT INTO quark.entry VALUES (299792960000000066, 299792960000000069, 0, 3800001604019, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000070, 299792960000000072, 0, 3800001605139, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620736c656570696e6722');
INSERT INTO quark.entry VALUES (299792960000000070, 299792960000000073, 0, 3800001605151, 3800044805152, '\x77616974206e69676874', 'wait', 'night', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000074, 299792960000000076, 0, 3800001606220, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206f766572736c65707422');
INSERT INTO quark.entry VALUES (299792960000000074, 299792960000000077, 0, 3800001606227, 3800003406228, '\x77616974206e69676874', 'wait', 'night', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000078, 299792960000000080, 0, 3800001607311, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620776169747322');
INSERT INTO quark.entry VALUES (299792960000000078, 299792960000000081, 0, 3800001607317, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000082, 299792960000000084, 0, 3800001608444, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662077616974732077697468206b657922');
INSERT INTO quark.entry VALUES (299792960000000082, 299792960000000085, 0, 3800001608448, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000086, 299792960000000088, 0, 3800001609558, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620776169747320776974682074696d656f757422');
INSERT INTO quark.entry VALUES (299792960000000086, 299792960000000089, 0, 3800001609571, 3800044809571, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000090, 299792960000000092, 0, 3800001610731, NULL, '\x6f7574636f6d65206665746368', 'outcome', 'fetch', NULL, NULL, '\x7b226974656d223a226772c3bc6e657220546565222c22647565223a22323033312d30322d30335430343a30353a30362e3030303030375a222c227365616c223a224150383d222c227072696365223a22312e3130227d');
INSERT INTO quark.entry VALUES (299792960000000090, 299792960000000093, 0, 3800001610740, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000094, 299792960000000096, 0, 3800001611883, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206265666f726520616e6f7468657222');
INSERT INTO quark.entry VALUES (299792960000000094, 299792960000000097, 0, 3800001611895, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000098, 299792960000000100, 0, 3800001613044, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66207369676e616c20756e7265616422');
INSERT INTO quark.entry VALUES (299792960000000098, 299792960000000101, 0, 3800001613056, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000102, 299792960000000104, 0, 3800001614199, NULL, '\x77616974207265616479', 'wait', 'ready', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000105, 299792960000000107, 0, 3800001615312, NULL, '\x77616974207265616479', 'wait', 'ready', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000108, 299792960000000110, 0, 3800001616439, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620776169747320666f72206368696c6422');
INSERT INTO quark.entry VALUES (299792960000000108, 299792960000000111, 0, 3800001616448, NULL, '\x626567756e206368696c64', 'begun', 'child', NULL, NULL, '\x6b6570745f776169743a7e353939376266333634666635653664643a3631653639326433333763653165623061333433653236326430323038323362');
INSERT INTO quark.entry VALUES (299792960000000112, 299792960000000114, 0, 3800001616475, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206368696c64206f6620776169747320666f72206368696c6422');
INSERT INTO quark.entry VALUES (299792960000000112, 299792960000000115, 0, 3800001616487, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000116, 299792960000000118, 0, 3800001617576, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206368696c642071756575656422');
INSERT INTO quark.entry VALUES (299792960000000116, 299792960000000119, 0, 3800001617588, NULL, '\x626567756e206368696c64', 'begun', 'child', NULL, NULL, '\x6b6570745f6e6f74653a7e353939376332306163303332373336383a6362633231353564363435323365613963643665373433623435383136343064');
INSERT INTO quark.entry VALUES (299792960000000122, 299792960000000124, 0, 3800001618686, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f66206f7574636f6d6520756e7265616422');
INSERT INTO quark.entry VALUES (299792960000000122, 299792960000000125, 0, 3800001618692, NULL, '\x626567756e206368696c64', 'begun', 'child', NULL, NULL, '\x6b6570745f706172743a7e353939376335346337313931303733393a3364626138613265373138623830623966383230613139383835343062646665');
INSERT INTO quark.entry VALUES (299792960000000130, 299792960000000132, 0, 3800001619902, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620737465702070617573657322');
INSERT INTO quark.entry VALUES (299792960000000130, 299792960000000133, 1, 3800001619923, 3800044819918, '\x617474656d7074207365636f6e64', 'attempt', 'second', 'OSError: second is down', '\x9a012d080118cecffc8dcc6e22174f534572726f723a207365636f6e6420697320646f776e3801400148cecffc8dcc6e', NULL);
INSERT INTO quark.entry VALUES (299792960000000134, 299792960000000136, 0, 3800001621053, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662070617573656422');
INSERT INTO quark.entry VALUES (299792960000000134, 299792960000000137, 0, 3800001621061, 3800003421061, '\x77616974206e69676874', 'wait', 'night', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000140, 299792960000000142, 0, 3800001622256, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f662072756e6e696e67207769746820737465707322');
INSERT INTO quark.entry VALUES (299792960000000145, 299792960000000147, 0, 3800001622347, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620686f6c647320736c6f7422');
INSERT INTO quark.entry VALUES (299792960000000145, 299792960000000148, 1, 3800001622361, NULL, '\x61736b6564207365636f6e64', 'asked', 'second', NULL, NULL, '\x6f6e652f');
INSERT INTO quark.entry VALUES (299792960000000145, 299792960000000150, 1, 3800001622418, NULL, '\x6772616e746564207365636f6e64', 'granted', 'second', NULL, NULL, '\x6f6e652f');
INSERT INTO quark.entry VALUES (299792960000000155, 299792960000000157, 0, 3800001622492, NULL, '\x6f7574636f6d65206669727374', 'outcome', 'first', NULL, NULL, '\x226669727374206f6620776169747320666f7220736c6f7422');
INSERT INTO quark.entry VALUES (299792960000000155, 299792960000000158, 1, 3800001622496, NULL, '\x61736b6564207365636f6e64', 'asked', 'second', NULL, NULL, '\x6f6e652f');
INSERT INTO quark.entry VALUES (299792960000000102, 299792960000000163, 0, 3800001623588, 3800001623587, '\x7369676e616c207265616479', 'signal', 'ready', NULL, '\xd201203733346263383566353837626230343165343738616338666464653161653733', '\x226561726c7922');
INSERT INTO quark.entry VALUES (299792960000000105, 299792960000000164, 0, 3800001623602, 3800001623602, '\x7369676e616c20676f', 'signal', 'go', NULL, '\xd201206163656338393164386132656434303138336232623562646266636239383230', '\x226561726c7922');
INSERT INTO quark.entry VALUES (299792960000000052, 299792960000000165, 0, 3800001623639, NULL, '\x7665726469637420', 'verdict', '', 'was cancelled', '\xaa01130807120d7761732063616e63656c6c65642003', NULL);
INSERT INTO quark.entry VALUES (299792960000000102, 299792960000000166, 0, 3800001623673, NULL, '\x6f7574636f6d65207265616479', 'outcome', 'ready', NULL, NULL, '\x226561726c7922');
INSERT INTO quark.entry VALUES (299792960000000102, 299792960000000167, 0, 3800001623685, NULL, '\x7761697420676f', 'wait', 'go', NULL, NULL, NULL);
INSERT INTO quark.entry VALUES (299792960000000122, 299792960000000172, 0, 3800001627105, NULL, '\x6368696c64206368696c64', 'child', 'child', NULL, '\xd201046a736f6ee001e087fd8dcc6e', '\x2270617274206f66206368696c64206f66206f7574636f6d6520756e7265616422');
INSERT INTO quark.entry VALUES (299792960000000196, 299792960000000198, 0, 3800001627407, 3800001627407, '\x7369676e616c20676f', 'signal', 'go', NULL, '\xd201206436663231346166353263353434656237646564333639656236323963393332', '\x226561726c7922');
INSERT INTO quark.entry VALUES (299792960000000199, 299792960000000201, 0, 3800001627421, NULL, '\x7665726469637420', 'verdict', '', 'was cancelled', '\xaa01130807120d7761732063616e63656c6c65642003', NULL);
INSERT INTO quark.entry VALUES (299792960000000098, 299792960000000228, 0, 3800001627610, 3800001627609, '\x7369676e616c20676f', 'signal', 'go', NULL, '\xd201203835653036613739383137343664653238643238323935346331303661313031', '\x226561726c7922');
INSERT INTO quark.entry VALUES (299792960000000059, 299792960000000229, 0, 3800001627624, NULL, '\x7665726469637420', 'verdict', '', 'was cancelled', '\xaa01130807120d7761732063616e63656c6c65642003', NULL);
INSERT INTO quark.entry VALUES (299792960000000143, 299792960000000230, 0, 3800001627635, NULL, '\x7665726469637420', 'verdict', '', 'was cancelled', '\xaa01130807120d7761732063616e63656c6c65642003', NULL);
INSERT INTO quark.entry VALUES (299792960000000220, 299792960000000245, 0, 3800001627764, 3800001627764, '\x7369676e616c20756e75736564', 'signal', 'unused', NULL, '\xd201203438373833656665393035313637343136336563376235323763626463353865', '\x74727565');
INSERT INTO quark.entry VALUES (299792960000000223, 299792960000000246, 0, 3800001627821, 3800001627821, '\x7369676e616c20756e75736564', 'signal', 'unused', NULL, '\xd201203939336635633632633631626535386338326130666531366139333963653834', '\x74727565');
INSERT INTO quark.format VALUES ('store', 10, 'd870552b46fa460baf00d95f7acb49cb');
INSERT INTO quark.format VALUES ('numbers', 29979296, '1798757808.257936 16485');
INSERT INTO quark.job VALUES (299792960000000002, 3799915200504, 719, 0, true, false, '\x599798841bf8598b396c63f163ffd282', 'kept', 'kept_slow', '~599797b1a98c7d4c', 'ended', 'cancelled', DEFAULT, 3799958400561, NULL, 299792960000000001, 1628534645978540714, 0, 0, 3800217601561, NULL, 3799915200552, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'was cancelled, because it has not ended within timeout=43200', NULL, '\x0a09580168a880e2e4cb6e100620998cfbf4cc6e30b1dcaef9cb6e48015a420807123c7761732063616e63656c6c65642c206265636175736520697420686173206e6f7420656e6465642077697468696e2074696d656f75743d3433323030200378998cfbf4cc6e', '\x323730302d64623631396233396462663232613861353335303062353465383833383337332d303030303030303030303030303030302d3030500172020801', '\x5b2274696d6564206f7574225d', NULL);
INSERT INTO quark.job VALUES (299792960000000006, 3800001600007, 567, 0, true, false, '\xbfed980fb4036b6d7fe19fa9b909caa9', 'kept', 'kept_yearly', 'cron', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000005, 7357871396348219018, 0, 0, NULL, NULL, 3800001600020, 0, 0, true, false, false, true, false, 'run', 'json', 'kept_yearly/cron', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a0958016894b4fb8dcc6e10024202676f4801980100', '\x2001500162170a0e717561726b2e63726f6e3a72756e1080b4fb8dcc6e72020801', '\x', NULL);
INSERT INTO quark.job VALUES (299792960000000011, 3800001601147, 652, 0, false, false, '\x2e265e8861372a2baca71961a491dc26', 'kept', 'Shop', 'open', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000012, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, false, false, false, 'serve', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d30323664656331336561306562343333333934336633343762353463353434352d303030303030303030303030303030302d30305001', '\x5b226163746f7220626568696e6420616e6f74686572225d', NULL);
INSERT INTO quark.job VALUES (299792960000000015, 3800001601161, 66, 0, true, false, '\x59979a4855321ce35d0c7b155a009f50', 'kept', 'kept_pack', '~599799963f375ae6', 'ended', 'done', DEFAULT, 3800001601186, NULL, 299792960000000014, 8173349822861217276, 0, 0, 3800260802186, NULL, 3800001601182, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0e309ee5c789cd6e689ebdfb8dcc6e1003208aedc789cd6e30a2bdfb8dcc6e4801788aedc789cd6e', '\x323730302d37663561323734323264316538386535626366633163623766613138633462332d303030303030303030303030303030302d3030500172020801', '\x5b22646f6e65222c7b226974656d223a226772c3bc6e657220546565222c22647565223a22323033312d30322d30335430343a30353a30362e3030303030375a222c227365616c223a224150383d222c227072696365223a22312e3130227d2c22323033312d30322d30335430343a30353a30362e3030303030375a222c224150383d222c22312e3130225d', '\x7b226974656d223a226772c3bc6e657220546565222c22647565223a22323033312d30322d30335430343a30353a30362e3030303030375a222c227365616c223a224150383d222c227072696365223a22312e3130227d');
INSERT INTO quark.job VALUES (299792960000000018, 3800001601244, 697, 0, true, false, '\x2a450dc97d1ea962bf41d9cb9dfc585f', 'kept', 'kept_steps', '~3b44423fbf20cc4d', 'ended', 'done', DEFAULT, 3800001601278, NULL, 299792960000000017, 566890893411109427, 0, 0, 3800260802278, NULL, 3800001601258, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a09580168eabdfb8dcc6e100320e6edc789cd6e30febdfb8dcc6e480178e6edc789cd6e', '\x323730302d35326638663135393765383635313062313063336333343564303334396639652d303030303030303030303030303030302d303050016a700a0d72756e0a726571756573742031125a0a10bb2ab673cecf0a068fef70355a30d6ec1220326134353064633937643165613936326266343164396362396466633538356620012a10bb2ab673cecf0a068fef70355a30d6ec3210bb2ab673cecf0a068fef70355a30d6ec1880a8cc7b72020801', '\x5b22646f6e652077697468206b6579225d', '\x5b226669727374206f6620646f6e652077697468206b6579222c227365636f6e64206f6620646f6e652077697468206b6579225d');
INSERT INTO quark.job VALUES (299792960000000038, 3800001601558, 360, 0, true, true, '\x5997a37a4a102f729cd5de91b7a390c6', 'kept', 'kept_saga', '~5997a261c4d9f2c8', 'ended', 'failed', DEFAULT, 3800001601613, NULL, 299792960000000037, 4456357676747996303, 0, 0, NULL, NULL, 3800001601568, 0, 0, false, false, false, true, true, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'StepFailed: the step "ship" has failed: LookupError: ship is down', NULL, '\x0a0b580168a0c0fb8dcc6e7001100530cdc0fb8dcc6e480150015a9302080a1241537465704661696c65643a2074686520737465702022736869702220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e1ac9017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227368697020697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a2273686970227d2c2274657874223a227468652073746570205c22736869705c2220686173206661696c65643a204c6f6f6b75704572726f723a207368697020697320646f776e222c2274797065223a22537465704661696c6564227d20026801', '\x323730302d62653437633264643463616231623762393437623337623261323535623739612d303030303030303030303030303030302d3030500172020801', '\x5b226661696c6564207769746820756e646f73222c226661696c73225d', NULL);
INSERT INTO quark.job VALUES (299792960000000022, 3800001601321, 573, 0, true, false, '\x59979d157ac7623e37e40ae136bde1ae', 'kept', 'kept_saga', '~59979c0711576782', 'ended', 'refused', DEFAULT, 3800001601370, NULL, 299792960000000021, 730665430212643298, 0, 0, 3800260802370, NULL, 3800001601339, 0, 0, false, false, false, true, true, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'Declined: reason=''no credit''', NULL, '\x0a0b580168bbbefb8dcc6e7001100420c2eec789cd6e30dabefb8dcc6e48015a8f01080a121c4465636c696e65643a20726561736f6e3d276e6f20637265646974271a6b7b2274797065223a224465636c696e6564222c22636c617373223a225f5f6d61696e5f5f2e4465636c696e6564222c2274657874223a22726561736f6e3d276e6f2063726564697427222c226669656c6473223a7b22726561736f6e223a226e6f20637265646974227d7d2002680178c2eec789cd6e', '\x323730302d66353036613164383333613533333135333438386434633461313966653963312d303030303030303030303030303030302d3030500172020801', '\x5b2272656675736564222c2272656675736573225d', NULL);
INSERT INTO quark.job VALUES (299792960000000032, 3800001601393, 835, 0, true, true, '\x59979f9a815aae7da52a6b0171afb394', 'kept', 'kept_plain', '~59979e93000810a9', 'ended', 'failed', DEFAULT, 3800001601413, NULL, 299792960000000031, 8383788583041474362, 0, 0, NULL, NULL, 3800001601402, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'LookupError: plain is down', NULL, '\x0a3a1880bffb8dcc6e221a4c6f6f6b75704572726f723a20706c61696e20697320646f776e30fae6c789cd6e40014880bffb8dcc6e68fabefb8dcc6e10053085bffb8dcc6e480150015a20080a121a4c6f6f6b75704572726f723a20706c61696e20697320646f776e2002', '\x323730302d66363636336631653034613539393866633763666362613962356662666233332d303030303030303030303030303030302d3030500172020801', '\x5b226661696c6564222c226661696c7320666f7220676f6f64225d', NULL);
INSERT INTO quark.job VALUES (299792960000000034, 3800001601473, 530, 0, true, true, '\x5997a1cb0c91d81e3b7df06897bec79e', 'kept', 'kept_steps', '~5997a042a043ae2a', 'ended', 'failed', DEFAULT, 3800001601508, NULL, 299792960000000033, 1025273053398664235, 0, 0, NULL, NULL, 3800001601487, 0, 0, false, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'StepFailed: the step "second" has failed: LookupError: second is down', NULL, '\x0a09580168cfbffb8dcc6e100530e4bffb8dcc6e480150015a9f02080a1245537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e1ad1017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002', '\x323730302d38633833613933633462353864633335356662396431303861383234383839622d303030303030303030303030303030302d3030500172020801', '\x5b226661696c656420696e20612073746570222c226661696c7320666f7220676f6f64225d', NULL);
INSERT INTO quark.job VALUES (299792960000000067, 3800001603984, 491, 0, true, false, '\x5997ab197ba27c23244f5e85a8c14b96', 'kept', 'kept_slow', '~5997aa4a7e5d2881', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000066, 8718582721909880228, 0, 0, 3800044803996, NULL, 3800001603996, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a095801689cd3fb8dcc6e1002209cafc8a2cc6e4202676f4801980100', '\x323730302d33386165363263333764303765666530336534353732383934653935626334322d303030303030303030303030303030302d3030500172020801', '\x5b226861732074696d656f7574225d', NULL);
INSERT INTO quark.job VALUES (299792960000000071, 3800001605103, 779, 0, true, false, '\x5997ad52e34637e6fe02aef1e4d09cd7', 'kept', 'kept_sleep', '~5997acfbed59a9dd', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000070, 7447883531992107598, 0, 0, 3800044805152, NULL, 3800001605127, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'night', NULL, NULL, NULL, '\x0a0958016887dcfb8dcc6e100220a0b8c8a2cc6e42056e696768744801980100', '\x323730302d65323438333666313266326365353534653965316263343234326438626238612d303030303030303030303030303030302d3030500172020801', '\x5b22736c656570696e67222c34333230305d', NULL);
INSERT INTO quark.job VALUES (299792960000000075, 3800001606201, 347, 0, true, false, '\x5997afd511cf1bf94e0bcd0f07d15900', 'kept', 'kept_sleep', '~5997ae240bade0d6', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000074, 8657480935532890337, 0, 0, 3800003406228, NULL, 3800001606211, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'night', NULL, NULL, NULL, '\x0a09580168c3e4fb8dcc6e10022094d3e98ecc6e42056e696768744801980100', '\x323730302d34393339373038613936643362656262623935643966633735353465326563362d303030303030303030303030303030302d3030500172020801', '\x5b226f766572736c657074222c313830305d', NULL);
INSERT INTO quark.job VALUES (299792960000000079, 3800001607274, 66, 0, true, false, '\x5997b0ffd2759fe9f2d7449882a7d20c', 'kept', 'kept_wait', 'waits', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000078, 8921607260351069944, 0, 0, NULL, NULL, 3800001607303, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a0958016887edfb8dcc6e10024202676f4801980100', '\x323730302d37613963356364336365326161343631643332343032353534613966353939302d303030303030303030303030303030302d3030500172020801', '\x5b227761697473225d', NULL);
INSERT INTO quark.job VALUES (299792960000000010, 3800001601137, 652, 0, false, false, '\x5b492625b5d8f6f9a46e26dd98b10ae3', 'kept', 'Shop', 'open', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000009, 8342131417248079988, 0, 0, NULL, NULL, 3800001601138, 0, 0, true, true, false, true, false, 'serve', 'json', 'outside', NULL, NULL, 'noted', NULL, NULL, '\x022a6e05bb69844b317961037ef4ef25', '\x0a1b58016210022a6e05bb69844b317961037ef4ef2568f2bcfb8dcc6e100242056e6f7465644801980100', '\x323730302d33306437303430356266613266343231303663343366663238616162313635642d303030303030303030303030303030302d30305001', '\x5b226163746f72207761697473222c325d', NULL);
INSERT INTO quark.job VALUES (299792960000000053, 3800001601710, 1016, 0, true, false, '\x5997a79b439f080d9d644abfbe19ec72', 'kept', 'kept_saga', '~5997a6947c92490b', 'ended', 'cancelled', DEFAULT, 3800001623710, 1, 299792960000000052, 6613504069012436468, 1, 0, 3800260824710, NULL, 3800001601716, 0, 0, false, false, false, true, true, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'was cancelled', NULL, '\x0a0b580168b4c1fb8dcc6e7001100620869dc989cd6e309eedfc8dcc6e48015a130807120d7761732063616e63656c6c65642003680178869dc989cd6e', '\x323730302d64653638336565623561336635313535313838656366633330643339333434342d303030303030303030303030303030302d3030500172020801', '\x5b2263616e63656c6c6564222c227761697473225d', NULL);
INSERT INTO quark.job VALUES (299792960000000060, 3800001602827, 989, 0, true, false, '\x5997a93332b4faafa26943077a134ade', 'kept', 'kept_saga', '~5997a8777172c470', 'ordered', 'waiting', DEFAULT, NULL, 1, 299792960000000059, 8793283203141435994, 1, 0, NULL, NULL, 3800001602839, 0, 0, true, false, false, true, true, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a0b58016897cafb8dcc6e700110024202676f4801980100', '\x323730302d34353566376464356336346565303262373663616337363266393864383334332d303030303030303030303030303030302d3030500172020801', '\x5b2263616e63656c6c6174696f6e2070656e64696e67222c227761697473225d', NULL);
INSERT INTO quark.job VALUES (299792960000000083, 3800001608411, 271, 0, true, false, '\x96da9de4eefc45d99142304896b86608', 'kept', 'kept_wait', '~344bea695e20a8e0', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000082, 6132639411548547051, 0, 0, NULL, NULL, 3800001608428, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168ecf5fb8dcc6e10024202676f4801980100', '\x323730302d39323939323336666461666437623563663837616430366262613065313064322d303030303030303030303030303030302d303050016a700a0d72756e0a726571756573742032125a0a10a6cef1b939eab10d6c261c5f9f6680f01220393664613964653465656663343564393931343233303438393662383636303820012a10a6cef1b939eab10d6c261c5f9f6680f03210a6cef1b939eab10d6c261c5f9f6680f01880a8cc7b72020801', '\x5b2277616974732077697468206b6579225d', NULL);
INSERT INTO quark.job VALUES (299792960000000087, 3800001609529, 181, 0, true, false, '\x5997b30045c32b88226fa6d3ad2e7886', 'kept', 'kept_wait', '~5997b251b99fb3b2', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000086, 970214093917586750, 0, 0, 3800044809571, NULL, 3800001609544, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168c8fefb8dcc6e100220e3dac8a2cc6e4202676f4801980100', '\x323730302d61363734313236383465386139666464663362633565663037383262373765642d303030303030303030303030303030302d3030500172020801', '\x5b22776169747320776974682074696d656f7574222c34333230305d', NULL);
INSERT INTO quark.job VALUES (299792960000000091, 3800001610661, 950, 0, true, false, '\x5997b564864570e0684f7851257affba', 'kept', 'kept_repack', '~5997b4900549b43b', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000090, 8715975233142485910, 0, 0, NULL, NULL, 3800001610711, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168d787fc8dcc6e10024202676f4801980100', '\x323730302d37316264336635326232366364656537616230643163313561366237646436382d303030303030303030303030303030302d3030500172020801', '\x5b22776169747320776974682074797065642073746570225d', NULL);
INSERT INTO quark.job VALUES (299792960000000109, 3800001616405, 200, 0, true, false, '\x5997bef4eaad1b8806b78fee068c4d89', 'kept', 'kept_parent', '~5997bd60072d800a', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000108, 2213860973357476493, 0, 0, NULL, NULL, 3800001616430, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'child', NULL, NULL, NULL, '\x0a09580168aeb4fc8dcc6e100242056368696c644801980100', '\x323730302d66663836643962383531316433363664306263343339383131326462353165352d303030303030303030303030303030302d3030500172020801', '\x5b22776169747320666f72206368696c64222c2277616974225d', NULL);
INSERT INTO quark.job VALUES (299792960000000113, 3800001616448, 894, 0, true, false, '\x61e692d337ce1eb0a343e262d020823b', 'kept', 'kept_wait', '~5997bf364ff5e6dd', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000112, 4619756024597220340, 0, 0, NULL, NULL, 3800001616458, 0, 0, true, false, false, true, false, 'run', 'json', 'kept_parent/~5997bd60072d800a', 'kept_parent:~5997bd60072d800a:5997bef4eaad1b8806b78fee068c4d89', NULL, 'go', NULL, NULL, NULL, '\x0a09580168cab4fc8dcc6e10024202676f4801980100', '\x2a203739396237316134623132303466363162313434343835356134373630396164323730302d66663836643962383531316433363664306263343339383131326462353165352d303030303030303030303030303030302d303050015a470a3e6b6570745f706172656e743a7e353939376264363030373264383030613a353939376265663465616164316238383036623738666565303638633464383912056368696c6472020801', '\x5b226368696c64206f6620776169747320666f72206368696c64225d', NULL);
INSERT INTO quark.job VALUES (299792960000000121, 3800001617588, 133, 0, true, false, '\xcbc2155d64523ea9cd6e743b4581640d', 'kept', 'kept_note', '~5997c20ac0327368', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000120, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'kept_parent/~5997c05dada69e54', 'kept_parent:~5997c05dada69e54:5997c1cbae6d0e2dbd1a9fabcda834ab', NULL, NULL, NULL, NULL, NULL, NULL, '\x2a203438313634613633353161613434373039653031636134623932633764626133323730302d38333338633064626332373139386662646632653334363136306434306231352d303030303030303030303030303030302d303050015a470a3e6b6570745f706172656e743a7e353939376330356461646136396535343a353939376331636261653664306532646264316139666162636461383334616212056368696c6472020801', '\x5b226368696c64206f66206368696c6420717565756564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000117, 3800001617541, 811, 0, true, false, '\x5997c1cbae6d0e2dbd1a9fabcda834ab', 'kept', 'kept_parent', '~5997c05dada69e54', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000116, 5454298251489270545, 0, 0, NULL, NULL, 3800001617554, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'child', NULL, NULL, NULL, '\x0a0958016892bdfc8dcc6e100242056368696c644801980100', '\x323730302d38333338633064626332373139386662646632653334363136306434306231352d303030303030303030303030303030302d3030500172020801', '\x5b226368696c6420717565756564222c226e6f7465225d', NULL);
INSERT INTO quark.job VALUES (299792960000000129, 3800001619770, 634, 0, true, false, '\x5997c74fe1632cb56ac45c89a1744674', 'kept', 'kept_plain', '~5997c6bb7e28a523', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000128, 1927043833434989155, 0, 0, 3800044819804, 3800044819804, 3800001619787, 1, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'its next attempt', NULL, 'OSError: plain is down', NULL, '\x0a3a080118dccefc8dcc6e22164f534572726f723a20706c61696e20697320646f776e30cbf6c889cd6e3801400148dccefc8dcc6e68cbcefc8dcc6e100220dcaac9a2cc6e28dcaac9a2cc6e4210697473206e65787420617474656d70744801980100', '\x323730302d61376365373961386235666564663832633731313239346365303562333530352d303030303030303030303030303030302d3030500172020801', '\x5b227461736b20706175736573222c226661696c73225d', NULL);
INSERT INTO quark.job VALUES (299792960000000131, 3800001619866, 536, 0, true, false, '\x5997c907461184de8b122afaf5fbb531', 'kept', 'kept_steps', '~5997c8f2deeacab0', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000130, 4814505694557232806, 0, 0, 3800044819918, NULL, 3800001619887, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'second', NULL, 'OSError: second is down', NULL, '\x0a09580168afcffc8dcc6e100220ceabc9a2cc6e42067365636f6e644801980100ba012008ceabc9a2cc6e12174f534572726f723a207365636f6e6420697320646f776e', '\x323730302d66616361653733393835323535633032356539316538313639336462643936302d303030303030303030303030303030302d3030500172020801', '\x5b227374657020706175736573222c226661696c73225d', NULL);
INSERT INTO quark.job VALUES (299792960000000139, 3800001622117, 259, 0, true, false, '\x5997cdb2ad9f05f1dca4ccdc4d4dc153', 'kept', 'kept_plain', '~5997cc2b0f205fbd', 'ordered', 'running', DEFAULT, NULL, NULL, 299792960000000138, 785655731064258522, 0, 0, 0, NULL, 3800001622145, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, 'first', NULL, NULL, NULL, NULL, '\x0a222a120a056669727374100119248fc89b641e766b308189c989cd6e6881e1fc8dcc6e100120004801', '\x323730302d36336337373334343062313261346666663335626261343033646333643864632d303030303030303030303030303030302d3030500172020801', '\x5b2272756e6e696e67222c2268616e6773225d', NULL);
INSERT INTO quark.job VALUES (299792960000000141, 3800001622221, 650, 0, true, false, '\x5997cfc7073b5c45fd914f2e8605d4d0', 'kept', 'kept_steps', '~5997ce07ab173de6', 'ordered', 'running', DEFAULT, NULL, NULL, 299792960000000140, 6571957447668684836, 0, 0, 0, NULL, 3800001622244, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, 'first', NULL, NULL, NULL, NULL, '\x0a222a120a056669727374100119248fc89b641e766b30e489c989cd6e68e4e1fc8dcc6e100120004801', '\x323730302d30613462363566653731386463363333376463313938653538353564366337372d303030303030303030303030303030302d3030500172020801', '\x5b2272756e6e696e672077697468207374657073222c2268616e6773225d', NULL);
INSERT INTO quark.job VALUES (299792960000000103, 3800001614165, 564, 0, true, false, '\x5997bab70bd9cbd24bbc312f273e0596', 'kept', 'kept_wait_twice', '~5997b9af600f26f8', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000102, 3857203569862181581, 1, 1, NULL, NULL, 3800001614189, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168eda2fc8dcc6e100218014202676f48019801a381dab7bd83c59404', '\x323730302d39386364363737386634643236353661306634663863333634626263653936622d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c2072656164225d', NULL);
INSERT INTO quark.job VALUES (299792960000000106, 3800001615288, 120, 0, true, false, '\x5997bcc659fbf46b91993a6b28d4c467', 'kept', 'kept_wait_twice', '~5997bbb4022fc9f6', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000105, 7041295505042764098, 1, 1, NULL, NULL, 3800001615302, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'ready', NULL, NULL, NULL, '\x0a09580168c6abfc8dcc6e100218014205726561647948019801a481dab7bd83c59404', '\x323730302d37303237636163626531663332303563636538353332626338633966366161642d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c206265666f7265206974732077616974225d', NULL);
INSERT INTO quark.job VALUES (299792960000000123, 3800001618661, 643, 0, true, false, '\x5997c49cee3d9fc7c0e96441c7c850f5', 'kept', 'kept_parent', '~5997c3727104345d', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000122, 6462284926865406508, 1, 0, NULL, NULL, 3800001618674, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'child', NULL, NULL, NULL, '\x0a09580168f2c5fc8dcc6e100242056368696c644801980100', '\x323730302d39386632623133383262323036656664623834373563306565373839396234632d303030303030303030303030303030302d3030500172020801', '\x5b226f7574636f6d6520756e72656164222c2270617274225d', NULL);
INSERT INTO quark.job VALUES (299792960000000095, 3800001611806, 409, 0, true, false, '\x5997b6a52a4a7f39983f4aff564ff34a', 'kept', 'kept_wait', 'line', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000094, 5996931811055784001, 0, 0, NULL, NULL, 3800001611868, 0, 0, true, true, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168dc90fc8dcc6e10024202676f4801980100', '\x323730302d39313662323364343538333865653461336563323736303930663331323634382d303030303030303030303030303030302d3030500172020801', '\x5b226265666f726520616e6f74686572225d', NULL);
INSERT INTO quark.job VALUES (299792960000000205, 3800001627438, 340, 0, true, false, '\x5997ecef3b26e53a9058f0b237f78b8c', 'kept', 'kept_held', '~5997eb14be505474', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000204, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d64646237623931663131373935386131323561333463303962343262313161342d303030303030303030303030303030302d3030500172020801', '\x5b22706175736564207461736b225d', NULL);
INSERT INTO quark.job VALUES (299792960000000207, 3800001627445, 102, 0, true, false, '\x5997ee29828ede65a13ef787eb18f54a', 'kept', 'kept_collect', '~5997ed89c8a37a1c', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000206, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d63373033353164396232663538353736393339356463636262653630633230382d303030303030303030303030303030302d3030500172020801', '\x5b22627920706f736974696f6e222c312c355d', NULL);
INSERT INTO quark.job VALUES (299792960000000099, 3800001613009, 936, 0, true, false, '\x5997b8b25b9de57995b52467f501668e', 'kept', 'kept_wait', '~5997b773f61eded8', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000098, 207014060615778733, 1, 0, NULL, NULL, 3800001613027, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'go', NULL, NULL, NULL, '\x0a09580168e399fc8dcc6e10024202676f4801980100', '\x323730302d66343531666662663663303665653837303938346137383666356135333530342d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c20756e72656164225d', NULL);
INSERT INTO quark.job VALUES (299792960000000144, 3800001622273, 927, 0, true, false, '\x5997d1cb05423039e9e326f37548fb44', 'kept', 'kept_plain', '~5997d0d4892c0052', 'ordered', 'running', DEFAULT, NULL, 1, 299792960000000143, 4474322554524589213, 1, 0, 0, NULL, 3800001622283, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, 'first', NULL, NULL, NULL, NULL, '\x0a222a120a056669727374100119248fc89b641e766b308b8ac989cd6e688be2fc8dcc6e100120004801', '\x323730302d31653064626231643935323764383431373531663932663462656530336262332d303030303030303030303030303030302d3030500172020801', '\x5b2263616e63656c6c6564207768696c652072756e6e696e67222c2268616e6773225d', NULL);
INSERT INTO quark.job VALUES (299792960000000135, 3800001621009, 93, 0, true, false, '\x5997cb8ef66d7aa31695c70c16b42334', 'kept', 'kept_sleep', '~5997caa2cc2eede4', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000134, 4307340982087203965, 0, 0, NULL, 221845392000000, 3800001621028, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'night', NULL, NULL, NULL, '\x0a09580168a4d8fc8dcc6e10022085c7ea8ecc6e42056e696768744801980100c00101', '\x323730302d30323962343036393765326531643931353732383335313838363139393961342d303030303030303030303030303030302d3030500172020801', '\x5b22706175736564222c313830305d', NULL);
INSERT INTO quark.job VALUES (299792960000000146, 3800001622313, 240, 0, true, false, '\x5997d3d0543753be5015bc61c6131921', 'kept', 'kept_limited', '~5997d26dbad0c6e7', 'ordered', 'running', DEFAULT, NULL, NULL, 299792960000000145, 5235504224399982174, 1, 0, 0, NULL, 3800001622333, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, 'first', NULL, NULL, NULL, NULL, '\x0a222a120a056669727374100119248fc89b641e766b30bd8ac989cd6e68bde2fc8dcc6e100120004801', '\x323730302d30636330623865613739306530333032393964336230383332313063633664352d303030303030303030303030303030302d3030500172020801', '\x5b22686f6c647320736c6f74222c2268616e6773225d', NULL);
INSERT INTO quark.job VALUES (299792960000000127, 3800001618692, 739, 0, true, false, '\x3dba8a2e718b80b9f820a1988540bdfe', 'kept', 'kept_part', '~5997c54c71910739', 'ended', 'done', DEFAULT, 3800001627104, NULL, 299792960000000126, 4153268882858281150, 0, 0, 3800260828104, NULL, 3800001627065, 0, 0, false, false, false, true, false, 'run', 'json', 'kept_parent/~5997c3727104345d', 'kept_parent:~5997c3727104345d:5997c49cee3d9fc7c0e96441c7c850f5', NULL, NULL, NULL, NULL, NULL, '\x0a0e30b9afc989cd6e68b987fd8dcc6e100320c8b7c989cd6e30e087fd8dcc6e4801700178c8b7c989cd6e', '\x2a203666383937616432376230333436326439663339336632346237363736626435323730302d39386632623133383262323036656664623834373563306565373839396234632d303030303030303030303030303030302d303050015a470a3e6b6570745f706172656e743a7e353939376333373237313034333435643a353939376334396365653364396663376330653936343431633763383530663512056368696c6472020801', '\x5b226368696c64206f66206f7574636f6d6520756e72656164225d', '\x2270617274206f66206368696c64206f66206f7574636f6d6520756e7265616422');
INSERT INTO quark.job VALUES (299792960000000174, 3800001627201, 877, -5, true, false, '\x5997d72b2c40d91d787a1547df38fece', 'kept', 'kept_note', '~5997d6b5312d1651', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000173, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d63333433626165646533306666386530326531393432316536313663643838662d303030303030303030303030303030302d30305001720408011009', '\x5b226c6f77207072696f72697479225d', NULL);
INSERT INTO quark.job VALUES (299792960000000176, 3800001627213, 331, 0, true, false, '\x5997d9ebe1238ccb3cf401b7fbd93238', 'kept', 'kept_note', '~5997d85a8fea1abe', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000175, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d32393766626132306635376634356630376631653930383663346430666330382d303030303030303030303030303030302d3030500172020801', '\x5b22717565756564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000178, 3800001627230, 575, 5, true, false, '\x5997dbb18b07d8f5c0e2328deaeff1c9', 'kept', 'kept_note', '~5997daf21b62f2ad', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000177, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d38323963326564366634363833646437366636323733323164376563643735332d303030303030303030303030303030302d3030500172040801100a', '\x5b2268696768207072696f72697479225d', NULL);
INSERT INTO quark.job VALUES (299792960000000180, 3800001627251, 319, 0, true, false, '\xfcab36445d3d0f71a42cda8de7057980', 'kept', 'kept_note', '~974ee081a5e77001', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000179, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d66336133346262323337616434393036343030396262646364303061323936302d303030303030303030303030303030302d303050016a700a0d72756e0a726571756573742033125a0a105c994246b39c995893eeb5ca1663cffa1220666361623336343435643364306637316134326364613864653730353739383020012a105c994246b39c995893eeb5ca1663cffa32105c994246b39c995893eeb5ca1663cffa1880a8cc7b72020801', '\x5b227175657565642077697468206b6579225d', NULL);
INSERT INTO quark.job VALUES (299792960000000182, 3800001627289, 117, 1, true, false, '\x5997ddd5ef0ddf258f155c05cb1b4d3d', 'kept', 'kept_note', 'a:b/ü %', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000181, 0, 0, 0, 0, NULL, NULL, 0, 0, true, true, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d34326332656361383333376162303430626631636438343535646264303930622d303030303030303030303030303030302d30305001720408011002', '\x5b2231206f6620616e206964225d', NULL);
INSERT INTO quark.job VALUES (299792960000000183, 3800001627311, 117, 2, true, false, '\x5997de20b99df933d2765254de016a74', 'kept', 'kept_note', 'a:b/ü %', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000184, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d61623232333439666631313430616531396330386634313239386135373763352d303030303030303030303030303030302d30305001720408011004', '\x5b2232206f6620616e206964225d', NULL);
INSERT INTO quark.job VALUES (299792960000000185, 3800001627333, 117, 3, true, false, '\x5997df6a44e6be0ad4425bcf3a24de85', 'kept', 'kept_note', 'a:b/ü %', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000186, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d30333761353436636361343861663961353531316161343434393432333131302d303030303030303030303030303030302d30305001720408011006', '\x5b2233206f6620616e206964225d', NULL);
INSERT INTO quark.job VALUES (299792960000000156, 3800001622458, 104, 0, true, false, '\x5997d571f5c598e0f3885d01cb69418f', 'kept', 'kept_limited', '~5997d479a6c121f8', 'ordered', 'waiting', DEFAULT, NULL, NULL, 299792960000000155, 147915012559263019, 1, 0, NULL, NULL, 3800001622474, 0, 0, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, 'second', NULL, NULL, NULL, '\x0a09580168cae3fc8dcc6e100242067365636f6e644801980100', '\x323730302d64313934616635393766333539646339353034656639353062346632636361372d303030303030303030303030303030302d3030500172020801', '\x5b22776169747320666f7220736c6f74225d', NULL);
INSERT INTO quark.job VALUES (299792960000000188, 3800001627353, 409, 0, true, false, '\x5997e0dd920f03e55b24027de352687e', 'kept', 'kept_wait', 'line', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000189, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d38333231653238323035653933626235363761356131393163383635313637352d303030303030303030303030303030302d3030500172020801', '\x5b22626568696e6420616e6f74686572225d', NULL);
INSERT INTO quark.job VALUES (299792960000000190, 3800001627370, 731, 0, true, false, '\x5997e21ca1953798233fd286c764fc2d', 'kept', 'kept_note', '~5997e19106c33796', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000191, 0, 0, 0, 3800044827370, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d38326466613336633031663161393537376561613832323932663032353062382d303030303030303030303030303030302d30305001720708011880dccc14', '\x5b2264656c61796564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000192, 3800001627378, 113, 0, true, false, '\x5997e39a0ebe3507994a39ceeeb04732', 'kept', 'kept_note', 'late', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000193, 0, 0, 0, 3800003427378, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d34306666383237346538386464306365336136313333303262356364303731382d303030303030303030303030303030302d303050017206080118c0ee6d', '\x5b2264656c61792068617320706173736564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000195, 3800001627387, 113, 0, true, false, '\x5997e4649d7883c24ae7323676839110', 'kept', 'kept_note', 'late', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000194, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d33303931613265323162303636666262363461366363306134613563613632362d303030303030303030303030303030302d3030500172020801', '\x5b226168656164206f6620612064656c61796564206f6e65225d', NULL);
INSERT INTO quark.job VALUES (299792960000000197, 3800001627398, 528, 0, true, false, '\x5997e66634a746f0b03778dccf1e07fa', 'kept', 'kept_wait', '~5997e553f58a58a8', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000196, 0, 1, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d66353135323031613564353464623266636233373339326635386435623831332d303030303030303030303030303030302d3030500172020801', '\x5b227369676e616c206265666f72652066697273742072756e225d', NULL);
INSERT INTO quark.job VALUES (299792960000000200, 3800001627410, 715, 0, true, false, '\x5997e88d32bd9ba26bd22275dceadc23', 'kept', 'kept_note', '~5997e7d587b6e50b', 'ended', 'cancelled', DEFAULT, 3800001627430, 1, 299792960000000199, 382112161811511284, 1, 0, 3800260828430, NULL, NULL, 0, 0, false, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'was cancelled', NULL, '\x0a001006208ebac989cd6e30a68afd8dcc6e5a130807120d7761732063616e63656c6c65642003788ebac989cd6e', '\x323730302d62383436666261353231313931363634663537313331643864303831653237392d303030303030303030303030303030302d3030500172020801', '\x5b2263616e63656c6c6564206265666f72652066697273742072756e225d', NULL);
INSERT INTO quark.job VALUES (299792960000000203, 3800001627433, 1008, 0, true, false, '\x5997ea262073460ee3967222fa66367e', 'kept', 'kept_note', '~5997e9cab8035db4', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000202, 1687585146365826666, 0, 0, NULL, 221845392000000, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a002000c00101', '\x323730302d30316433336336346462663536656532643538616566313361343862653532312d303030303030303030303030303030302d3030500172020801', '\x5b22706175736564206265666f72652066697273742072756e225d', NULL);
INSERT INTO quark.job VALUES (299792960000000209, 3800001627449, 15, 0, true, false, '\x5997f013ee130b53cff46c509047625e', 'kept', 'kept_collect', '~5997ef8b95aaabf6', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000208, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d39303334646164363239343431633765343436623734303765666234323936622d303030303030303030303030303030302d3030500172020801', '\x7b22223a5b226279206b6579776f7264225d2c226f74686572223a352c226f6e65223a312c22666c6167223a747275657d', NULL);
INSERT INTO quark.job VALUES (299792960000000211, 3800001627458, 376, 0, true, false, '\x5997f218fa4129b3d029fabde5c43d89', 'kept', 'kept_collect', '~5997f1555c52488e', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000210, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d30353938326433303564333831323366663635303536366237343064643236632d303030303030303030303030303030302d3030500172020801', '\x5b2262792064656661756c74222c315d', NULL);
INSERT INTO quark.job VALUES (299792960000000213, 3800001627468, 1006, 0, true, false, '\x5997f4d6082710025424a3d0b7545553', 'kept', 'kept_collect', '~5997f3a366281007', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000212, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d36626330386564653763656434346164313830353463613833313663643265302d303030303030303030303030303030302d3030500172020801', '\x7b22223a5b22616e79206e756d626572222c312c352c362c375d2c227072696365223a22312e3130227d', NULL);
INSERT INTO quark.job VALUES (299792960000000215, 3800001627481, 566, 0, true, false, '\x5997f6602804306fcca84d350137f63b', 'kept', 'kept_pack', '~5997f5333a205e4f', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000214, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d65623732666338653637343034663835643234643231663935326332316135352d303030303030303030303030303030302d3030500172020801', '\x7b22223a5b227479706564222c7b226974656d223a226772c3bc6e657220546565222c22647565223a22323033312d30322d30335430343a30353a30362e3030303030375a222c227365616c223a224150383d222c227072696365223a22312e3130227d2c22323033312d30322d30335430343a30353a30362e3030303030375a225d2c227365616c223a224150383d222c227072696365223a22312e3130227d', NULL);
INSERT INTO quark.job VALUES (299792960000000217, 3800001627487, 907, 0, true, false, '\x5997f714edc149fe71e6c7feb8482155', 'kept', 'kept_note', 'direct skips', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000216, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d61353033616138643338663631356432346565336238636431316335663762322d303030303030303030303030303030302d3030500172020801', '\x5b226469726563742c206b657074225d', NULL);
INSERT INTO quark.job VALUES (299792960000000224, 3800001627533, 445, 0, true, false, '\x5997fb55bedd447045234ab9e55e7a0a', 'kept', 'kept_note', 'turn skips', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000225, 0, 0, 0, 3800044827533, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d62353834663563643332636330373066333135666138326231623037623961332d303030303030303030303030303030302d30305001720708011880dccc14', '\x5b227475726e2c206b657074225d', NULL);
INSERT INTO quark.job VALUES (299792960000000226, 3800001627541, 363, 0, true, false, '\x5997fc0539a7c0f5fcb823bc688776a2', 'kept', 'kept_note', 'turn replaces', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000227, 0, 0, 0, 3800044827541, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d65306233633233366336663366616264303338366130363438393330633131332d303030303030303030303030303030302d30305001720708011880dccc14', '\x5b227475726e2c207265706c61636564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000222, 3800001627518, 675, 0, true, false, '\x5997fa8bd244bf9586ba2e47f00cd00e', 'kept', 'kept_note', 'transaction replaces', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000223, 8709346932942913128, 1, 0, 3800044827709, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0020bde8c9a2cc6ea80101', '\x323730302d64323439303037373436636336306662313762373361336161376661363534652d303030303030303030303030303030302d303050017206080118c0ee6d', '\x5b227472616e73616374696f6e2c207265706c6163656d656e74225d', NULL);
INSERT INTO quark.job VALUES (299792960000000218, 3800001627498, 958, 0, true, false, '\x5997f8570add8d965467bc8beaa25edf', 'kept', 'kept_note', 'direct replaces', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000219, 1553122504693832337, 0, 0, 3800044827586, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, '\x0a0020c2e7c9a2cc6ea80101', '\x323730302d65386236393432373635626134626534343331663264323533643135323262642d303030303030303030303030303030302d303050017206080118c0ee6d', '\x5b226469726563742c207265706c6163656d656e74225d', NULL);
INSERT INTO quark.job VALUES (299792960000000231, 3800001627684, 242, 0, true, false, '\x3a3e96f1e4e04733906e347c42406d93', 'kept', 'kept_note', '~01665c1ef8c871bf', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000232, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012000', '\x5b227472616e73616374696f6e225d', NULL);
INSERT INTO quark.job VALUES (299792960000000233, 3800001627697, 888, 0, true, false, '\x0be33603596f494184b2b130a2986c55', 'kept', 'kept_note', '~685ec832e931d966', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000234, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x50016a500a17717561726b2e73716c2072756e0a72657175657374203412300be33603596f494184b2b130a2986c55e40ad3966cfa5e07f7e64b12b70f6a68e908b16394c90e705114bd5181e6d30a1880a8cc7b720408012000', '\x5b227472616e73616374696f6e2077697468206b6579225d', NULL);
INSERT INTO quark.job VALUES (299792960000000235, 3800001627703, 1007, 0, true, false, '\x09bc5f245438424cbf4ab597006e2ce1', 'kept', 'kept_note', '~d51d2cb55e070e11', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000236, 0, 0, 0, 3800044827703, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720908011880dccc142000', '\x5b227472616e73616374696f6e2c2064656c61796564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000237, 3800001627704, 64, 0, true, false, '\x58135a6b3c144d1fa484874bff62079a', 'kept', 'kept_note', 'transaction', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000238, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012000', '\x5b227472616e73616374696f6e2c2031206f6620616e206964225d', NULL);
INSERT INTO quark.job VALUES (299792960000000239, 3800001627706, 64, 0, true, false, '\x9273be9c0cb349c691fd7a5a3506caf5', 'kept', 'kept_note', 'transaction', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000240, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012000', '\x5b227472616e73616374696f6e2c2032206f6620616e206964225d', NULL);
INSERT INTO quark.job VALUES (299792960000000241, 3800001627707, 121, 0, true, false, '\x243c000feab04b6cb9321817c29aedc3', 'kept', 'kept_note', 'transaction skips', 'ended', 'cancelled', DEFAULT, 3800001627734, NULL, 299792960000000242, 3097072498399897468, 0, 0, 3800260827734, NULL, NULL, 0, 0, false, false, false, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, 'kept_note:transaction skips:5997f9d592a32f525a172d1cd65da710', NULL, NULL, '\x0a00100620d6b4c989cd6e30d68cfd8dcc6e78d6b4c989cd6eb2013c6b6570745f6e6f74653a7472616e73616374696f6e20736b6970733a3539393766396435393261333266353235613137326431636436356461373130', '\x5001720408012001', '\x5b227472616e73616374696f6e2c20736b6970706564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000221, 3800001627511, 121, 0, true, false, '\x5997f9d592a32f525a172d1cd65da710', 'kept', 'kept_note', 'transaction skips', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000220, 0, 1, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x323730302d35333830323336633764313365323036356436396535663864366264326561372d303030303030303030303030303030302d3030500172020801', '\x5b227472616e73616374696f6e2c206b657074225d', NULL);
INSERT INTO quark.job VALUES (299792960000000259, 3800001601633, 267, 0, true, false, '\x5997a5a24d33598ef883bbd3e644f1e5', 'kept', 'kept_steps', '~5997a4c7e0e93ba1', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000048, 5360743666041542010, 0, 0, 0, NULL, 3800001601644, 0, 1, true, false, false, true, false, 'run', 'json', 'outside', NULL, NULL, NULL, NULL, 'StepFailed: the step "second" has failed: LookupError: second is down', NULL, '\x0a09580168ecc0fb8dcc6e10053083c1fb8dcc6e480150015a9f02080a1245537465704661696c65643a20746865207374657020227365636f6e642220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e1ad1017b22636c617373223a22717561726b2e537465704661696c6564222c226669656c6473223a7b22657863657074696f6e5f74657874223a227365636f6e6420697320646f776e222c22657863657074696f6e5f74797065223a224c6f6f6b75704572726f72222c2273746570223a227365636f6e64227d2c2274657874223a227468652073746570205c227365636f6e645c2220686173206661696c65643a204c6f6f6b75704572726f723a207365636f6e6420697320646f776e222c2274797065223a22537465704661696c6564227d2002', '\x323730302d64643138653837373539666361373434333063636130363539363332613930382d303030303030303030303030303030302d3030500172020801', '\x5b2272657472792070656e64696e67222c226661696c7320666f7220676f6f64225d', NULL);
INSERT INTO quark.job VALUES (299792960000000243, 3800001627709, 675, 0, true, false, '\xabe6007621b447ef9cdece247accee39', 'kept', 'kept_note', 'transaction replaces', 'ended', 'cancelled', DEFAULT, 3800001627785, NULL, 299792960000000244, 3667844939499518815, 0, 0, 3800260827785, NULL, NULL, 0, 0, false, false, false, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, 'kept_note:transaction replaces:5997fa8bd244bf9586ba2e47f00cd00e', NULL, NULL, '\x0a0010062089b5c989cd6e30898dfd8dcc6e7889b5c989cd6eb2013f6b6570745f6e6f74653a7472616e73616374696f6e207265706c616365733a3539393766613862643234346266393538366261326534376630306364303065', '\x5001720908011880dccc142002', '\x5b227472616e73616374696f6e2c207265706c6163656d656e74225d', NULL);
INSERT INTO quark.job VALUES (299792960000000260, 3800001635552, 790, 1, true, false, '\x43540e0b00aa4cbd8e90a47bc61b51e7', 'kept', 'kept_note', '~f599c4fcab6b7713', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000261, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x50017206080110022000', '\x5b2273716c225d', NULL);
INSERT INTO quark.job VALUES (299792960000000262, 3800001635604, 735, 0, true, false, '\x2db68bbb00984395956bd9be7653f268', 'kept', 'kept_note', '~d947c80192e63ffb', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000263, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x50016a500a17717561726b2e73716c2072756e0a72657175657374203512302db68bbb00984395956bd9be7653f26886396664d6d00c557025cce82964456b81c0f3496d66cde4dc116f8e5fbcb2761880a8cc7b720408012000', '\x5b2273716c2077697468206b6579225d', NULL);
INSERT INTO quark.job VALUES (299792960000000264, 3800001635667, 634, 0, true, false, '\x318ea32be91a47ef9910c4e329657f8b', 'kept', 'kept_note', 'sql is late', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000265, 0, 0, 0, 3800044835667, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720908011880dccc142000', '\x5b2273716c2c2064656c61796564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000266, 3800001635727, 827, 0, true, false, '\x114d4785279643f3839a4498873ae4e0', 'kept', 'kept_note', 'sql', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000267, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012000', '\x5b2273716c2c2031206f6620616e206964225d', NULL);
INSERT INTO quark.job VALUES (299792960000000268, 3800001635767, 827, 0, true, false, '\x697035a159de442c9cbf527ec50e0c6c', 'kept', 'kept_note', 'sql', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000269, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012000', '\x5b2273716c2c2032206f6620616e206964225d', NULL);
INSERT INTO quark.job VALUES (299792960000000270, 3800001635809, 823, 0, true, false, '\x0fbfa9c74ed6459da1f7058c880e6ce9', 'kept', 'kept_note', 'sql skips', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000271, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012001', '\x5b2273716c2c206b657074225d', NULL);
INSERT INTO quark.job VALUES (299792960000000272, 3800001635846, 823, 0, true, false, '\x194834ca329f4e95ad3ee8e15a70d631', 'kept', 'kept_note', 'sql skips', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000273, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012001', '\x5b2273716c2c20736b6970706564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000274, 3800001635878, 381, 0, true, false, '\xae651187835940e1b5a61c57b3a3601e', 'kept', 'kept_note', 'sql replaces', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000275, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x50017208080118c0ee6d2002', '\x5b2273716c2c207265706c61636564225d', NULL);
INSERT INTO quark.job VALUES (299792960000000276, 3800001635935, 381, 0, true, false, '\x364d8f28e83d4654b6f9435bb1b9d174', 'kept', 'kept_note', 'sql replaces', 'delayed', 'queued', DEFAULT, NULL, NULL, 299792960000000277, 0, 0, 0, 0, NULL, NULL, 0, 0, false, false, true, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720908011880dccc142002', '\x5b2273716c2c207265706c6163656d656e74225d', NULL);
INSERT INTO quark.job VALUES (299792960000000278, 3800001635979, 638, 0, true, false, '\x73103f5195914f76a7f8dcd02d5426aa', 'kept', 'kept_collect', '~1f0fe4373126a742', 'ordered', 'queued', DEFAULT, NULL, NULL, 299792960000000279, 0, 0, 0, 0, NULL, NULL, 0, 0, true, false, false, false, false, 'run', 'json', 'transactions', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '\x5001720408012000', '\x7b226f6e65223a20312c2022666c6167223a20747275652c20226c6162656c223a202273716c206279206b6579776f7264227d', NULL);
INSERT INTO quark.message VALUES (299792960000000027, 299792960000000028, 3800001601371, 0, 0, '\x89b52093d17228165bb42896ba3eb0ec', NULL, '\x', '\x0a0372756e12125b22706179206f662072656675736564225d1a046a736f6e2a203961363261373839623632633436393762313135663831316663613235336131323730302d66353036613164383333613533333135333438386434633461313966653963312d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000027, 299792960000000029, 3800001601371, 0, 0, '\x10ba135eb10135b10e8715c22ec1447e', NULL, '\x', '\x0a0372756e12145b22726566757365643a2072656c65617365225d1a046a736f6e2a203961363261373839623632633436393762313135663831316663613235336131323730302d66353036613164383333613533333135333438386434633461313966653963312d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000044, 299792960000000045, 3800001601613, 0, 0, '\x40caf3ea1e1565d998ad738e8da90f13', NULL, '\x', '\x0a0372756e121c5b22706179206f66206661696c6564207769746820756e646f73225d1a046a736f6e2a203230343131653766306231643434336561313530653636316263616165336633323730302d62653437633264643463616231623762393437623337623261323535623739612d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000044, 299792960000000046, 3800001601613, 0, 0, '\x478203263f649cc0f32c8cde2e9ac613', NULL, '\x', '\x0a0372756e121e5b226661696c6564207769746820756e646f733a2072656c65617365225d1a046a736f6e2a203230343131653766306231643434336561313530653636316263616165336633323730302d62653437633264643463616231623762393437623337623261323535623739612d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000160, 299792960000000160, 3800001622531, 0, 221845392000000, '\x308601cd1662ebb4f5fe08272f0ed287', NULL, '\x', '\x820120333038363031636431363632656262346635666530383237326630656432383792013f6b6570745f6c696d697465643a7e353939376434373961366331323166383a35393937643537316635633539386530663338383564303163623639343138669a01168201067365636f6e64880108b00101d201046f6e652fa201020801');
INSERT INTO quark.message VALUES (299792960000000168, 299792960000000169, 3800001623711, 0, 0, '\xc0a55fe0bdef6d1d649dc46e1a528f63', NULL, '\x', '\x0a0372756e12145b22706179206f662063616e63656c6c6564225d1a046a736f6e2a203734636661373062636365653431383161646464383531656233376465383739323730302d64653638336565623561336635313535313838656366633330643339333434342d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000168, 299792960000000170, 3800001623711, 0, 0, '\x3901585f379748d131ed29aca64d7557', NULL, '\x', '\x0a0372756e12165b2263616e63656c6c65643a2072656c65617365225d1a046a736f6e2a203734636661373062636365653431383161646464383531656233376465383739323730302d64653638336565623561336635313535313838656366633330643339333434342d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000248, 299792960000000248, 3800001627844, 0, 0, '\xaa1a3317c36c3021bd8640c76c24dd89', NULL, '\x', '\x0a0372756e12155b227475726e2c207265706c6163656d656e74225d1a046a736f6e2a164f51573035555444542d393630303030303030303030323730302d30653666323063363862326136343832353031623235663766356561316335652d303030303030303030303030303030302d30305001720908011880dccc142002');
INSERT INTO quark.message VALUES (299792960000000249, 299792960000000249, 3800001627844, 0, 0, '\x57716a4549aa0bf9ca98467845183b63', NULL, '\x', '\x0a0372756e12115b227475726e2c20736b6970706564225d1a046a736f6e2a164f51573035555444542d393630303030303030303030323730302d30653666323063363862326136343832353031623235663766356561316335652d303030303030303030303030303030302d30305001720408012001');
INSERT INTO quark.message VALUES (299792960000000250, 299792960000000250, 3800001627844, 0, 0, '\x2f776c5a627b289d0269ba65db356a1f', NULL, '\x', '\x0a0372756e12085b227475726e225d1a046a736f6e2a164f51573035555444542d393630303030303030303030323730302d30653666323063363862326136343832353031623235663766356561316335652d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000251, 299792960000000251, 3800001627844, 0, 0, '\x8ebe5540ed58c70886d35a1f3a083c7e', NULL, '\x', '\x0a0372756e12115b227475726e2c2064656c61796564225d1a046a736f6e2a164f51573035555444542d393630303030303030303030323730302d30653666323063363862326136343832353031623235663766356561316335652d303030303030303030303030303030302d30305001720708011880dccc14');
INSERT INTO quark.message VALUES (299792960000000247, 299792960000000252, 3800001627844, 0, 0, '\xd82ea43d8b8e91a0637c92d478085f16', NULL, '\x', '\x0a0372756e12145b227475726e2c2031206f6620616e206964225d1a046a736f6e2a164f51573035555444542d393630303030303030303030323730302d30653666323063363862326136343832353031623235663766356561316335652d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000247, 299792960000000253, 3800001627844, 0, 0, '\x384581c56b8fcc7875acf2a330531ece', NULL, '\x', '\x0a0372756e12145b227475726e2c2032206f6620616e206964225d1a046a736f6e2a164f51573035555444542d393630303030303030303030323730302d30653666323063363862326136343832353031623235663766356561316335652d303030303030303030303030303030302d3030500172020801');
INSERT INTO quark.message VALUES (299792960000000281, 299792960000000281, 3800001636064, 0, 0, '\xce584db5b19048728414924c3ae4db4e', NULL, '\x', '\x0a05736572766512135b226163746f722c2061646d6974746564225d1a046a736f6e5001720408002000');
INSERT INTO quark.message VALUES (-549165834595048054, 299792960000000282, 3800001636691, 0, 0, '\x7e29f9415f7042698e3091c1ef5a33c7', '\x6b6570745f6e6f7465', '\x696e74616b65', '\x0a0372756e120a5b22696e74616b65225d1a046a736f6e5001');
INSERT INTO quark.message VALUES (-549165834595048054, 299792960000000283, 3800001636718, 0, 0, '\x771332cef78e49a08812bef9f2a1e08b', '\x53686f70', '\x6163746f722c20696e74616b65', '\x0a05736572766512115b226163746f722c20696e74616b65225d1a046a736f6e5001720408002000');
INSERT INTO quark.message VALUES (-549165834595048054, 299792960000000284, 3800001636745, 0, 0, '\x41aa3ffce5224478a224341301d552c1', '\x53686f70', '\x6163746f722c20696e74616b652c2064656c61796564', '\x0a057365727665121a5b226163746f722c20696e74616b652c2064656c61796564225d1a046a736f6e50017208080018c0ee6d2000');
INSERT INTO quark.queue VALUES (299792960000000027, 2, 299792960000000028, 3800001601371, 0, 299792960000000030, 61, 'kept', 'kept_note', 'refused', '\x5661a1a3ed1087ce12da3d3f1f4c468b99437d4233eddc3cc8053cdc32d3096f', '\x756e646f732d3539393739643135376163373632336533376534306165313336626465316165');
INSERT INTO quark.queue VALUES (299792960000000044, 2, 299792960000000045, 3800001601613, 0, 299792960000000047, 886, 'kept', 'kept_note', 'failed with undos', '\x4047010bcea8149a220dbfd963b52a5da10d17da841e4029c5e8c209e0e9631e', '\x756e646f732d3539393761333761346131303266373239636435646539316237613339306336');
INSERT INTO quark.queue VALUES (299792960000000160, 1, 299792960000000160, 3800001622531, 221845392000000, NULL, 752, 'kept', 'quark.limit', 'one/', '\x61736b696e67', '\x61736b696e67');
INSERT INTO quark.queue VALUES (299792960000000168, 2, 299792960000000169, 3800001623711, 0, 299792960000000171, 315, 'kept', 'kept_note', 'cancelled', '\xfe4642937de4695f18bb3bd150bc1ca5f78bf76915c1382c586baeec9f19c8a9', '\x756e646f732d3539393761373962343339663038306439643634346162666265313965633732');
INSERT INTO quark.queue VALUES (299792960000000248, 1, 299792960000000248, 3800001627844, 0, 299792960000000248, 363, 'kept', 'kept_note', 'turn replaces', '\x53686f702f7475726e', '\x53686f702f7475726e');
INSERT INTO quark.queue VALUES (299792960000000249, 1, 299792960000000249, 3800001627844, 0, 299792960000000249, 445, 'kept', 'kept_note', 'turn skips', '\x53686f702f7475726e', '\x53686f702f7475726e');
INSERT INTO quark.queue VALUES (299792960000000250, 1, 299792960000000250, 3800001627844, 0, 299792960000000250, 603, 'kept', 'kept_note', '~5997ff7446210c27', '\x53686f702f7475726e', '\x53686f702f7475726e');
INSERT INTO quark.queue VALUES (299792960000000251, 1, 299792960000000251, 3800001627844, 0, 299792960000000251, 307, 'kept', 'kept_note', '~59980023c0bf38ce', '\x53686f702f7475726e', '\x53686f702f7475726e');
INSERT INTO quark.queue VALUES (299792960000000247, 2, 299792960000000252, 3800001627844, 0, 299792960000000254, 536, 'kept', 'kept_note', 'turn', '\x53686f702f7475726e', '\x53686f702f7475726e');
INSERT INTO quark.queue VALUES (299792960000000281, 1, 299792960000000281, 3800001636064, 0, 299792960000000281, 796, 'kept', 'Shop', 'actor, admitted', '\x7472616e73616374696f6e73', '\x7472616e73616374696f6e73');
INSERT INTO quark.reminder VALUES (3831537600000, 567, false, 'kept', 'kept_yearly', 'cron', '\x717561726b2e63726f6e3a72756e', '\x717561726b2e63726f6e3a72756e', '\x0880b89929121d717561726b2e63726f6e3b3020313220312036202a3b5554433b72756e1a046a736f6e');
SELECT pg_catalog.setval('quark.numbers', 299792960000000284, true);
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
REVOKE ALL ON FUNCTION quark.start(type text, id text, method text, arguments jsonb, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_job(type text, id text, method text, arguments jsonb, delay interval, priority integer, if_exists text, key text, cluster text, encoded bytea, encoding text, traceparent text) FROM PUBLIC;
REVOKE ALL ON FUNCTION quark.start_task(name text, arguments jsonb, id text, delay interval, priority integer, if_exists text, key text, cluster text, encoded bytea, traceparent text) FROM PUBLIC;
