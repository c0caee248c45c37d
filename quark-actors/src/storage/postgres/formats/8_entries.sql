-- Format 8: shorter ways for the commit of a step, and for new keys. `4_commit.sql` explains the tables and the rules.
--
-- A step's commit appends an entry to a journal, if its job is still the first of its queue and has the same version. That makes no
-- condition of another commit false. So it needs no lock of its actor, which may have no row: it locks the rows that it depends on.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;

-- `jobs` and `journal` are the names of two queues. The fields after them are those of the entry's message.
CREATE TYPE quark.entry_8 AS (
    type text, id text, part int4, job_id bytea, job_version int8, jobs bytea, journal bytea,
    message_id bytea, sender bytea, sent int8, version int8, due int8, note bytea, body bytea);

-- Returns the places of the entries that it has stored. It leaves out each for which anything is not as expected.
--
-- It waits for no lock, so the order of its locks does not matter. A row that has changed since the statement began is checked again
-- when it is locked, and is not found by its new `ctid`.
CREATE FUNCTION quark.append_entries_8(cl text, entries quark.entry_8[]) RETURNS int4[] LANGUAGE plpgsql AS $$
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

-- Locks and writes the actors, and adds new keys, unless anything is not as expected. Returns true if it has.
--
-- Adding a key shows that it was free. `conditions` are the others, and `before` is the earliest of those about the time.
CREATE FUNCTION quark.write_actors_8(cl text, may_be_new bool, actors quark.actor_change_4[], conditions quark.condition_4[],
    before int8, keys quark.key_change_4[]) RETURNS bool LANGUAGE plpgsql AS $$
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

-- Takes and returns the same as `commit_4`. The conditions after the first `to_look_up` are about the time, or require that one of the
-- first `new_keys` is free. There is one more verdict:
--
--   'left'   The `nth` of the `entries` is not stored. The caller sends it again among the other arguments, which tells why.
CREATE FUNCTION quark.commit_8(cl text, expires int8, may_be_new bool, actors quark.actor_change_4[], conditions quark.condition_4[],
    keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[],
    entries quark.entry_8[], to_look_up int4, new_keys int4, before int8)
RETURNS TABLE (verdict text, nth int4, found_tag int8, found_silo text, has_state bool) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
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
