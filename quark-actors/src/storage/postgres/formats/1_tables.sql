-- Format 1: the store. Times are Unix milliseconds. Names of any length are indexed by their `quark.key_1`.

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

-- The frequent reads are functions, because these keep their plans. Each sees one snapshot.

CREATE FUNCTION quark.read_actor_1(cl text, a_type text, a_id text) RETURNS SETOF quark.actor LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$ BEGIN
    RETURN QUERY SELECT * FROM quark.actor WHERE cluster = cl AND type = a_type AND id = a_id;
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
