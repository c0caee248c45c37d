-- The store. Times are Unix milliseconds. Names of any length are indexed by their `quark.key_1`.

-- An actor without `data` is a mark, which is kept until `ends`. `items` names the items of its `life`.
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

-- The remembered answers of calls with keys.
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

-- `sender` is null if it is the name of the queue.
CREATE TABLE quark.message (
    queue int8 NOT NULL, place int8 NOT NULL, sent int8 NOT NULL, version int8 NOT NULL, due int8 NOT NULL,
    id bytea NOT NULL, sender bytea, note bytea NOT NULL, body bytea NOT NULL,
    PRIMARY KEY (queue, place), UNIQUE (id, queue)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 1000, vacuum_truncate = off, vacuum_index_cleanup = on);

-- The entries of logs and maps.
CREATE TABLE quark.item (items int8 NOT NULL, key bytea NOT NULL, value bytea NOT NULL, PRIMARY KEY (items, key));

-- Messages and items that are yet to be swept, from `front` on. Without `high`, the range has no end.
CREATE TABLE quark.cleared (queue int8 PRIMARY KEY, front int8 NOT NULL);
CREATE TABLE quark.discarded (items int8 NOT NULL, low bytea NOT NULL, high bytea, front bytea NOT NULL, PRIMARY KEY (items, low));

-- Gives out the numbers of queues and items, places and ranks.
CREATE SEQUENCE quark.numbers;

CREATE FUNCTION quark.key_1(name bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(name) < 32 THEN name ELSE sha256(name) END
$$;

CREATE FUNCTION quark.now_1() RETURNS int8 LANGUAGE sql AS $$
    SELECT floor(date_part('epoch', clock_timestamp()) * 1000)::int8
$$;

-- Decides about a batch of commits. It locks their actors, and then their queues, each in the order of the arguments; callers sort
-- both, so there is no deadlock. Only an actor's own commits remove or change its messages, so its lock keeps conditions true.
--
-- A session keeps its plans, also those made for empty tables. So the planner is left no choice: each statement reads one table,
-- and `queue + 0` hides a column from the index that does not fit.
--
-- c_: the commits. `c_conditions` and `c_rows` are the places of their last conditions and rows.
--     c_op: 0 only sends, 1 changes rows, 2 keeps the state, 3 sets it, 4 deletes it
-- k_: the conditions.
--     k_op: 0 reminder is due, 1 key is free, 2 before, 3 message is there, 4 message is the first
-- r_: the changes of rows.
--     r_op: 0 set reminder, 1 set it aside, 2 cancel it, 3 set key, 4 put item, 5 remove it, 6 discard from name to body
-- q_: the queues. `q_changes` is the place of their last change.
-- m_: the changes of queues. `m_commit` is the place of their commit.
--     m_op: 0 append, 1 update, 2 remove, 3 clear
--
-- Returns the commits that changed nothing.
--     verdict: -3 all have expired, -2 other tag, -1 stored before, or else the condition that does not hold, from 0
CREATE FUNCTION quark.commit_1(cl text, expires int8,
    c_op int4[], c_type text[], c_id text[], c_part int4[], c_old int8[], c_tag int8[], c_silo text[], c_written int8[],
    c_encoding text[], c_schema int8[], c_data bytea[], c_life int8[], c_collections bytea[], c_conditions int4[], c_rows int4[],
    k_op int4[], k_name bytea[], k_id bytea[], k_number int8[],
    r_op int4[], r_name bytea[], r_time int8[], r_body bytea[],
    q_type text[], q_id text[], q_part int4[], q_name bytea[], q_for_turns bool[], q_changes int4[],
    m_commit int4[], m_op int4[], m_id bytea[], m_sender bytea[], m_sent int8[], m_version int8[], m_due int8[], m_note bytea[],
    m_body bytea[])
RETURNS TABLE (nth int4, verdict int4, found_tag int8, found_silo text, has_state bool) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
AS $$
DECLARE
    mark_ends int8 := quark.now_1() + 3600000;
    is_applied bool[] := array_fill(false, ARRAY[cardinality(c_op)]);
    a_type text COLLATE "C"; a_id text COLLATE "C"; a_part int4; a_life int8; a_items int8;
    op int4; is_new bool; is_written bool; holds bool; n int8; the_key bytea; first_condition int4;
    is_locked bool; has_new_front bool; q_number int8; q_length int8; stored_length int8; q_front int8; q_sent int8; q_due int8;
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

    FOR c IN 1 .. cardinality(c_op) LOOP
        op := c_op[c];
        IF op = 0 THEN
            is_applied[c] := true;
            CONTINUE;
        END IF;
        a_type := c_type[c]; a_id := c_id[c]; a_part := c_part[c]; is_new := false; is_written := false;
        first_condition := coalesce(c_conditions[c - 1], 0) + 1;

        -- The usual commit takes one statement.
        IF op IN (2, 3) AND c_old[c] IS NOT NULL AND c_life[c] IS NULL AND first_condition > c_conditions[c] THEN
            UPDATE quark.actor SET tag = c_tag[c], written = c_written[c], silo = c_silo[c], schema = coalesce(c_schema[c], schema),
                encoding = coalesce(c_encoding[c], encoding), data = coalesce(c_data[c], data),
                ends = CASE WHEN op = 2 AND data IS NULL THEN mark_ends END
            WHERE cluster = cl AND type = a_type AND id = a_id AND tag = c_old[c];
            is_written := FOUND;
        END IF;

        IF NOT is_written THEN
            -- The lock is written to the log. So a commit that was stored before also waits for the disk and the standbys.
            LOOP
                SELECT tag, silo, data IS NOT NULL, life, items INTO found_tag, found_silo, has_state, a_life, a_items
                FROM quark.actor WHERE cluster = cl AND type = a_type AND id = a_id FOR NO KEY UPDATE;
                EXIT WHEN FOUND OR c_old[c] IS NOT NULL;
                -- The new row is the lock, and is deleted again unless the commit leaves it.
                INSERT INTO quark.actor (tag, written, schema, ends, cluster, type, id, silo, encoding, data)
                VALUES (c_tag[c], c_written[c], c_schema[c], CASE WHEN op <> 3 THEN mark_ends END, cl, a_type, a_id, c_silo[c],
                    c_encoding[c], c_data[c])
                ON CONFLICT DO NOTHING;
                is_new := FOUND;
                EXIT WHEN is_new;
            END LOOP;

            verdict := NULL;
            IF op > 1 AND found_tag IS DISTINCT FROM c_old[c] THEN
                verdict := CASE WHEN found_tag = c_tag[c] THEN -1 ELSE -2 END;
            END IF;
            FOR k IN first_condition .. c_conditions[c] LOOP
                EXIT WHEN verdict IS NOT NULL;
                the_key := quark.key_1(k_name[k]);
                IF k_op[k] >= 3 THEN
                    SELECT (SELECT m.version = k_number[k] AND (k_op[k] = 3 OR m.place = q.front) FROM quark.message m
                        WHERE m.id = k_id[k] AND m.queue + 0 = q.number)
                    INTO holds FROM quark.queue q
                    WHERE q.cluster = cl AND q.part = a_part AND q.type = a_type AND q.id = a_id AND q.key = the_key;
                ELSIF k_op[k] = 2 THEN
                    holds := quark.now_1() <= k_number[k];
                ELSIF k_op[k] = 1 THEN
                    SELECT ends INTO n FROM quark.answer WHERE cluster = cl AND type = a_type AND id = a_id AND key = the_key;
                    holds := NOT FOUND OR n < k_number[k];
                ELSE
                    SELECT due = k_number[k] INTO holds FROM quark.reminder
                    WHERE cluster = cl AND type = a_type AND id = a_id AND key = the_key;
                END IF;
                IF holds IS NOT TRUE THEN
                    verdict := k - first_condition;
                END IF;
            END LOOP;
            IF is_new AND (op = 1 OR verdict IS NOT NULL) THEN
                DELETE FROM quark.actor WHERE cluster = cl AND type = a_type AND id = a_id;
            END IF;
            IF verdict IS NOT NULL THEN
                nth := c;
                RETURN NEXT; CONTINUE;
            END IF;

            IF a_items IS NOT NULL AND (op = 4 OR c_life[c] <> a_life) THEN
                INSERT INTO quark.discarded VALUES (a_items, '', NULL, '') ON CONFLICT (items, low) DO UPDATE SET high = NULL, front = '';
                a_items := NULL;
            END IF;
            has_state := op = 3 OR op < 3 AND has_state IS TRUE;
            IF has_state AND c_life[c] IS NOT NULL AND a_items IS NULL THEN
                a_items := nextval('quark.numbers');
            END IF;
            IF op = 4 THEN
                UPDATE quark.actor SET tag = c_tag[c], written = c_written[c], silo = c_silo[c], ends = mark_ends,
                    schema = NULL, encoding = NULL, data = NULL, life = NULL, items = NULL, collections = NULL
                WHERE cluster = cl AND type = a_type AND id = a_id;
                DELETE FROM quark.reminder WHERE cluster = cl AND type = a_type AND id = a_id;
            ELSIF op > 1 AND NOT is_new OR has_state AND c_life[c] IS NOT NULL THEN
                UPDATE quark.actor SET tag = CASE WHEN op > 1 THEN c_tag[c] ELSE tag END,
                    written = CASE WHEN op > 1 THEN c_written[c] ELSE written END, silo = CASE WHEN op > 1 THEN c_silo[c] ELSE silo END,
                    schema = coalesce(c_schema[c], schema), encoding = coalesce(c_encoding[c], encoding), data = coalesce(c_data[c], data),
                    ends = CASE WHEN NOT has_state THEN mark_ends END, items = a_items,
                    life = CASE WHEN has_state THEN coalesce(c_life[c], life) END,
                    collections = CASE WHEN has_state THEN coalesce(c_collections[c], collections) END
                WHERE cluster = cl AND type = a_type AND id = a_id;
            END IF;
        END IF;
        is_applied[c] := true;

        FOR r IN coalesce(c_rows[c - 1], 0) + 1 .. c_rows[c] LOOP
            op := r_op[r];
            the_key := CASE WHEN op <= 3 THEN quark.key_1(r_name[r]) ELSE r_name[r] END;
            IF op = 3 THEN
                INSERT INTO quark.answer VALUES (r_time[r], cl, a_type, a_id, the_key, r_name[r], r_body[r])
                ON CONFLICT (cluster, type, id, key) DO UPDATE SET ends = excluded.ends, body = excluded.body;
            ELSIF op <= 1 THEN
                INSERT INTO quark.reminder VALUES (r_time[r], a_part, op = 1, cl, a_type, a_id, the_key, r_name[r], r_body[r])
                ON CONFLICT (cluster, type, id, key) DO UPDATE SET due = excluded.due, is_aside = excluded.is_aside, body = excluded.body;
            ELSIF op = 2 THEN
                DELETE FROM quark.reminder WHERE cluster = cl AND type = a_type AND id = a_id AND key = the_key;
            ELSIF a_items IS NULL THEN
                CONTINUE;
            ELSIF op = 4 THEN
                INSERT INTO quark.item VALUES (a_items, the_key, r_body[r]) ON CONFLICT (items, key) DO UPDATE SET value = excluded.value;
            ELSIF op = 5 THEN
                DELETE FROM quark.item WHERE items = a_items AND key = the_key;
            ELSE
                INSERT INTO quark.discarded AS d VALUES (a_items, the_key, r_body[r], the_key)
                ON CONFLICT (items, low) DO UPDATE SET high = greatest(d.high, excluded.high);
            END IF;
        END LOOP;
    END LOOP;

    FOR j IN 1 .. cardinality(q_name) LOOP
        a_type := q_type[j]; a_id := q_id[j]; a_part := q_part[j]; the_key := quark.key_1(q_name[j]);
        is_locked := false; has_new_front := false;
        FOR i IN coalesce(q_changes[j - 1], 0) + 1 .. q_changes[j] LOOP
            CONTINUE WHEN NOT is_applied[m_commit[i]];
            op := m_op[i]; is_new := false;
            IF NOT is_locked AND op = 0 THEN
                n := nextval('quark.numbers');
                INSERT INTO quark.queue AS q
                VALUES (n, 1, n, m_sent[i], m_due[i], CASE WHEN q_for_turns[j] THEN n END, a_part, cl, a_type, a_id, the_key, q_name[j])
                ON CONFLICT (cluster, part, type, id, key) DO UPDATE SET length = q.length + 1
                RETURNING number, length, front, due INTO q_number, stored_length, q_front, q_due;
                is_locked := true; is_new := q_number = n; q_length := stored_length - 1;
            ELSIF NOT is_locked THEN
                SELECT number, length, front, due INTO q_number, stored_length, q_front, q_due FROM quark.queue
                WHERE cluster = cl AND part = a_part AND type = a_type AND id = a_id AND key = the_key FOR UPDATE;
                CONTINUE WHEN NOT FOUND;
                is_locked := true; q_length := stored_length;
            END IF;

            IF op = 0 THEN
                -- Places are given out under the lock, so they become visible in order.
                n := CASE WHEN is_new THEN n ELSE nextval('quark.numbers') END;
                INSERT INTO quark.message
                VALUES (q_number, n, m_sent[i], m_version[i], m_due[i], m_id[i], nullif(m_sender[i], q_name[j]), m_note[i], m_body[i])
                ON CONFLICT (id, queue) DO NOTHING;
                q_length := q_length + FOUND::int4;
            ELSIF op = 1 THEN
                UPDATE quark.message SET version = m_version[i], due = m_due[i], note = m_note[i]
                WHERE id = m_id[i] AND queue + 0 = q_number RETURNING place INTO n;
                has_new_front := has_new_front OR FOUND AND n = q_front AND m_due[i] <> q_due;
            ELSIF op = 2 THEN
                DELETE FROM quark.message WHERE id = m_id[i] AND queue + 0 = q_number RETURNING place INTO n;
                q_length := q_length - FOUND::int4;
                has_new_front := has_new_front OR FOUND AND n = q_front;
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

        CONTINUE WHEN NOT is_locked;
        IF q_length = 0 THEN
            DELETE FROM quark.queue WHERE cluster = cl AND part = a_part AND type = a_type AND id = a_id AND key = the_key;
        ELSIF has_new_front THEN
            SELECT place, sent, due INTO q_front, q_sent, q_due FROM quark.message
            WHERE queue = q_number AND place >= q_front ORDER BY place LIMIT 1;
            UPDATE quark.queue SET number = q_number, length = q_length, front = q_front, sent = q_sent, due = q_due,
                rank = CASE WHEN q_for_turns[j] THEN nextval('quark.numbers') END
            WHERE cluster = cl AND part = a_part AND type = a_type AND id = a_id AND key = the_key;
        ELSIF q_length <> stored_length THEN
            UPDATE quark.queue SET length = q_length WHERE cluster = cl AND part = a_part AND type = a_type AND id = a_id AND key = the_key;
        END IF;
    END LOOP;
END $$;

-- The frequent reads are functions, because these keep their plans. Each sees one snapshot.

CREATE FUNCTION quark.read_actor_1(cl text, a_type text, a_id text) RETURNS SETOF quark.actor LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$ BEGIN
    RETURN QUERY SELECT * FROM quark.actor WHERE cluster = cl AND type = a_type AND id = a_id;
END $$;

CREATE FUNCTION quark.read_answer_1(cl text, a_type text, a_id text, its_name bytea, OUT its_end int8, OUT its_body bytea)
LANGUAGE plpgsql STABLE SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$ BEGIN
    SELECT ends, body INTO its_end, its_body FROM quark.answer
    WHERE cluster = cl AND type = a_type AND id = a_id AND key = quark.key_1(its_name);
END $$;

-- Returns the first messages of an actor's due queues. Retries come first, because queues that are due at once could keep them
-- waiting for ever. The last row has no name: it says whether there is more, and when the next queue is due.
CREATE FUNCTION quark.read_due_1(cl text, a_type text, a_id text, at int8, most_queues int8, most_each int8, room int8)
RETURNS TABLE (queue_name bytea, m_id bytea, m_sender bytea, m_sent int8, m_version int8, m_due int8, m_note bytea, m_body bytea,
    has_more bool)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE q_number int8; q_length int8; q_front int8; q_due int8; next_due int8; queues int8 := 0;
BEGIN
    has_more := false;
    FOR queue_name, q_number, q_length, q_front, q_due IN
        (SELECT name, number, length, front, due FROM quark.queue
            WHERE cluster = cl AND type = a_type AND id = a_id AND due > 0 AND rank IS NOT NULL ORDER BY due, rank LIMIT most_queues + 1)
        UNION ALL
        (SELECT name, number, length, front, due FROM quark.queue
            WHERE cluster = cl AND type = a_type AND id = a_id AND due = 0 AND rank IS NOT NULL ORDER BY rank LIMIT most_queues + 1)
    LOOP
        IF q_due > at THEN
            next_due := least(next_due, q_due);
            CONTINUE;
        END IF;
        IF queues = most_queues OR room <= 0 THEN
            has_more := true;
            EXIT;
        END IF;
        queues := queues + 1;
        FOR m_id, m_sender, m_sent, m_version, m_due, m_note, m_body IN
            SELECT id, sender, sent, version, due, note, body FROM quark.message
            WHERE queue = q_number AND place >= q_front ORDER BY place LIMIT least(most_each, q_length)
        LOOP
            RETURN NEXT;
            q_length := q_length - 1; room := room - octet_length(m_body);
            EXIT WHEN room <= 0;
        END LOOP;
        has_more := has_more OR q_length > 0;
    END LOOP;
    queue_name := NULL; m_note := NULL; m_body := NULL; m_due := next_due;
    RETURN NEXT;
END $$;

CREATE FUNCTION quark.read_queue_1(cl text, a_type text, a_id text, a_part int4, its_name bytea, after int8, most int8, room int8)
RETURNS TABLE (m_place int8, m_id bytea, m_sender bytea, m_sent int8, m_version int8, m_due int8, m_note bytea, m_body bytea)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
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

-- Returns the queues of these partitions, in the partition `a_part` only those after the one that is named.
CREATE FUNCTION quark.list_queues_1(cl text, parts int4[], a_part int4, a_type text, a_id text, its_name bytea, most int8)
RETURNS SETOF quark.queue LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT q.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.queue WHERE cluster = cl AND part = p.part
            AND (type, id, key) > (CASE WHEN p.part = a_part THEN a_type ELSE '' END, a_id, quark.key_1(its_name))
        ORDER BY type, id, key LIMIT most) q
    ORDER BY p.n LIMIT most;
END $$;

-- Returns the next reminders of each of these partitions.
CREATE FUNCTION quark.next_reminders_1(cl text, parts int4[], most int8)
RETURNS TABLE (a_type text, a_id text, its_name bytea, its_due int8) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT r.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT type, id, name, due FROM quark.reminder WHERE cluster = cl AND part = p.part AND NOT is_aside ORDER BY due LIMIT most) r
    ORDER BY p.n;
END $$;

-- Returns the life and its collections, if there is one, and then items from `low` to before `high`.
CREATE FUNCTION quark.read_items_1(cl text, a_type text, a_id text, low bytea, high bytea, is_reversed bool, most int8, room int8)
RETURNS TABLE (its_life int8, its_key bytea, its_value bytea) LANGUAGE plpgsql STABLE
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

-- Deletes some of the marks and keys that have ended, and of the messages and items that are gone. Returns true if more may be left.
CREATE FUNCTION quark.sweep_1() RETURNS bool LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '1s'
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

-- Returns null for what `jsonb` refuses, such as the character NUL.
CREATE FUNCTION quark.json_1(data bytea) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE STRICT COST 1000 AS $$ BEGIN
    RETURN convert_from(data, 'UTF8')::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    RETURN NULL;
END $$;

CREATE VIEW quark.states AS
SELECT cluster, type, id, CASE WHEN encoding = 'json' THEN quark.json_1(data) END AS state, schema,
    to_timestamp(written / 1000.0) AS written, silo, encoding, data
FROM quark.actor WHERE data IS NOT NULL;
