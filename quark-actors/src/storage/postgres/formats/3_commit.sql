-- Format 3: the commit, and the names of an actor's keys. Each takes a batch.
--
-- A statement costs more than a row, so each step is one statement for the whole batch, and loops do only what is rare.
--
-- A session keeps its plans, also those made for empty tables. So the planner is left no choice: rows are found by subqueries that
-- read one table, and changed by their `ctid`; `queue + 0` hides a column from the index that does not fit.

-- What earlier formats had in its place.
DROP FUNCTION IF EXISTS quark.commit_1, quark.commit_2;

-- Decides about a batch of commits, none of which depends on another. It locks their actors, and then their queues, each in the order
-- of the arguments; callers sort both, so there is no deadlock. Only an actor's own commits remove or change its messages, so its
-- lock keeps conditions true.
--
-- Refusals are rare, and most conditions are about a row that their commit changes anyway. So with `hasty_until`, the function
-- begins with the changes, and each checks its own row. If one finds something else, or that time has passed, all are undone, and it
-- begins again with the locks and the conditions.
--
-- c_: the commits. `c_locks` is true for one commit of each actor that needs a lock.
--     c_op: 0 only sends, 1 changes rows, 2 keeps the state, 3 sets it, 4 deletes it
-- k_: the conditions. Here and below, `_commit` is the place of their commit.
--     k_op: 0 reminder is due, 1 key is free, 2 before, 3 message is there, 4 message is the first
-- a_: the keys to set.
-- r_: the changes of other rows.
--     r_op: 0 set reminder, 1 set it aside, 2 cancel it, 4 put item, 5 remove it, 6 discard from name to body
-- q_: the queues. `q_changes` is the place of their last change, and `q_only` the same if they have no other.
-- m_: the changes of queues.
--     m_op: 0 append, 1 update, 2 remove, 3 clear. A removal whose message has a condition repeats it in `m_version` and `m_is_first`.
--
-- Returns the commits that changed nothing, and those with a message that may not be the first of its queue. Of two
-- rows for one commit, the last counts.
--     verdict: -4 stored with such a message,
--              -3 all have expired, -2 other tag, -1 stored before, or else the place of the condition that does not hold
CREATE FUNCTION quark.commit_3(cl text, expires int8, hasty_until int8,
    c_op int4[], c_locks bool[], c_type text[], c_id text[], c_part int4[], c_old int8[], c_tag int8[], c_silo text[], c_written int8[],
    c_encoding text[], c_schema int8[], c_data bytea[], c_life int8[], c_collections bytea[],
    k_commit int4[], k_op int4[], k_name bytea[], k_id bytea[], k_number int8[],
    a_commit int4[], a_name bytea[], a_ends int8[], a_body bytea[],
    r_commit int4[], r_op int4[], r_name bytea[], r_time int8[], r_body bytea[],
    q_type text[], q_id text[], q_part int4[], q_name bytea[], q_for_turns bool[], q_changes int4[], q_only int4[],
    m_commit int4[], m_op int4[], m_id bytea[], m_sender bytea[], m_sent int8[], m_version int8[], m_due int8[], m_note bytea[],
    m_body bytea[], m_is_first bool[])
RETURNS TABLE (nth int4, verdict int4, found_tag int8, found_silo text, has_state bool) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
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

-- Returns the place of each row's question last.
CREATE FUNCTION quark.read_key_names_3(cl text, a_type text[], a_id text[], a_most int8[])
RETURNS TABLE (its_name bytea, nth int4) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT name, a FROM generate_series(1, cardinality(a_id)) a, LATERAL (
        SELECT name FROM quark.answer WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] LIMIT a_most[a]) found;
END $$;
