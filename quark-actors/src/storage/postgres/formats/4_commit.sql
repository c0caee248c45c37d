-- Format 4: the commit.
--
-- The tables. Each row belongs to an actor, which is named by `cluster`, `type` and `id`. Times are Unix milliseconds.
--
--   actor      The state, and the `tag` of its last commit. A row without `data` is a mark: the tag of an actor without a state.
--              `life` tells the logs and maps of this state from those before a deletion, and `items` is their number.
--   item       An entry of a log or a map, under that number.
--   reminder   A call that is due at a time.
--   answer     The remembered answer of a call with a key.
--   queue      The messages of one sender to the actor, its jobs, or what was set aside. It exists while it has messages.
--   message    A message, under the `number` of its queue, in the order of `place`.
--   cleared, discarded   Messages and items that are gone, and that `sweep_4` has yet to delete.
--
-- A commit expects a tag, may have conditions, and changes rows of its actor. It may also append to the queues of others.
-- `commit_4`, at the end, takes a batch of commits that do not depend on each other:
--
--   1. It locks their actors. Only an actor's own commits remove or change its rows, so conditions stay true from then on.
--   2. It compares the tags and checks the conditions. If one fails, it changes nothing, and the caller sends the others again.
--   3. It writes each kind of row with the function for that kind. The last of them locks the queues.
--
-- Callers sort the actors and the queues, and all formats lock them in that order, so there is no deadlock.
--
-- A statement costs more than a row, so each step is one statement for the whole batch, and loops do only what is rare.
--
-- A session keeps its plans, also those made for empty tables. So the planner is left no choice: rows are found by subqueries that
-- read one table, and changed by their `ctid`. `queue + 0` hides a column from the index that does not fit, and `ORDER BY` picks the
-- one that does.

---------------------------------------------------------------- Actors

-- `action` is 'lock' if only other rows change, or says what becomes of the state: 'keep', 'set' or 'delete'. Fields that are null
-- stay as they are. `expected_tag` is null if the actor must have none.
CREATE TYPE quark.actor_change_4 AS (
    type text, id text, action text, expected_tag int8, tag int8, silo text, written int8,
    encoding text, schema int8, data bytea, life int8, collections bytea);

-- Gives each actor that has no row a blank one, whose `written` is -1, and locks all. Returns true if it has added any.
CREATE FUNCTION quark.add_blanks_4(cl text, changes quark.actor_change_4[]) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO quark.actor (tag, written, cluster, type, id, silo) SELECT 0, -1, cl, c.type, c.id, '' FROM unnest(changes) c
    ON CONFLICT (cluster, type, id) DO UPDATE SET tag = 0 WHERE false;
    RETURN FOUND;
END $$;

CREATE FUNCTION quark.remove_blanks_4(cl text, changes quark.actor_change_4[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM quark.actor WHERE ctid = ANY (ARRAY(
        SELECT (SELECT ctid FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id AND written = -1)
        FROM unnest(changes) c));
END $$;

-- Locks the actors, and returns the places of those that do not have the expected tag. The lock is written to the log, so a commit
-- that turns out to be stored already also waits for the disk and the standbys.
CREATE FUNCTION quark.lock_actors_4(cl text, changes quark.actor_change_4[]) RETURNS int4[] LANGUAGE plpgsql AS $$ BEGIN
    RETURN ARRAY(SELECT c.ordinality FROM unnest(changes) WITH ORDINALITY c WHERE (
        SELECT c.action = 'lock' OR CASE WHEN written = -1 THEN c.expected_tag IS NULL ELSE tag = c.expected_tag END
        FROM quark.actor WHERE cluster = cl AND type = c.type AND id = c.id FOR NO KEY UPDATE) IS NOT TRUE);
END $$;

CREATE FUNCTION quark.write_actors_4(cl text, changes quark.actor_change_4[]) RETURNS void LANGUAGE plpgsql AS $$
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

---------------------------------------------------------------- Conditions

-- `name` is that of a reminder, a key or a queue.
CREATE TYPE quark.condition_4 AS (type text, id text, part int4, kind text, name bytea, at int8, message_id bytea, version int8);

-- Returns the places of the conditions that do not hold.
CREATE FUNCTION quark.check_conditions_4(cl text, conditions quark.condition_4[]) RETURNS int4[] LANGUAGE plpgsql AS $$ BEGIN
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

---------------------------------------------------------------- Keys

CREATE TYPE quark.key_change_4 AS (type text, id text, name bytea, ends int8, body bytea);

CREATE FUNCTION quark.write_keys_4(cl text, changes quark.key_change_4[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO quark.answer SELECT c.ends, cl, c.type, c.id, quark.key_1(c.name), c.name, c.body FROM unnest(changes) c
    ON CONFLICT (cluster, type, id, key) DO UPDATE SET ends = excluded.ends, body = excluded.body;
END $$;

---------------------------------------------------------------- Reminders

-- Without a `body`, it cancels the reminder.
CREATE TYPE quark.reminder_change_4 AS (type text, id text, part int4, name bytea, due int8, is_aside bool, body bytea);

CREATE FUNCTION quark.write_reminders_4(cl text, changes quark.reminder_change_4[]) RETURNS void LANGUAGE plpgsql AS $$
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

---------------------------------------------------------------- Items

-- `action` is 'put', 'remove', or 'discard' for all keys from `key` to before `high`.
CREATE TYPE quark.item_change_4 AS (type text, id text, action text, key bytea, value bytea, high bytea);

CREATE FUNCTION quark.write_items_4(cl text, changes quark.item_change_4[]) RETURNS void LANGUAGE plpgsql AS $$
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

---------------------------------------------------------------- Queues

-- `action` is 'append', 'update', 'remove', or 'clear' for all messages, or for those of a `sender`.
CREATE TYPE quark.message_change_4 AS (action text, id bytea, sender bytea, sent int8, version int8, due int8, note bytea, body bytea);

-- The changes of one queue, in their order. `nth` is its own place among the queues of the batch.
CREATE TYPE quark.queue_change_4 AS (
    nth int4, type text, id text, part int4, name bytea, is_for_turns bool, changes quark.message_change_4[]);

-- Locks the queues, and creates the missing ones: with their message if that is their only change, or else empty. Returns the
-- queues that still need their changes.
CREATE FUNCTION quark.open_queues_4(cl text, queues quark.queue_change_4[]) RETURNS quark.queue_change_4[] LANGUAGE plpgsql AS $$ BEGIN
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

-- Deletes the queues whose only change removes their only message. Returns the others.
CREATE FUNCTION quark.close_queues_4(cl text, queues quark.queue_change_4[]) RETURNS quark.queue_change_4[] LANGUAGE plpgsql AS $$ BEGIN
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

-- Applies the changes of a queue that is locked.
CREATE FUNCTION quark.write_queue_4(cl text, q quark.queue_change_4) RETURNS void LANGUAGE plpgsql AS $$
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

---------------------------------------------------------------- The commit

-- Returns verdicts:
--
--   'stored'          The whole batch is stored.
--   'behind'          With that: a message that was appended to the `nth` queue may not be its first.
--   'expired'         Nothing is stored, because the time `expires` has passed.
--   'stored before'   Nothing is stored, because the `nth` actor has its new tag already.
--   'other tag'       Nothing is stored, because the `nth` actor has the tag `found_tag`, or none.
--   'unmet'           Nothing is stored, because the `nth` condition does not hold.
--
-- `may_be_new` is false if each actor is expected to have a tag, and so a row. The settings also hold in the functions above.
CREATE FUNCTION quark.commit_4(cl text, expires int8, may_be_new bool, actors quark.actor_change_4[], conditions quark.condition_4[],
    keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[])
RETURNS TABLE (verdict text, nth int4, found_tag int8, found_silo text, has_state bool) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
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
