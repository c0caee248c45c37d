-- Format 2: the reads of keys and of due messages. Each takes a batch, and returns the place of each row's question last.

-- What format 1 had in their place.
DROP FUNCTION IF EXISTS quark.read_answer_1, quark.read_due_1;

CREATE FUNCTION quark.read_keys_2(cl text, a_type text[], a_id text[], a_name bytea[])
RETURNS TABLE (its_end int8, its_body bytea, nth int4) LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT ends, body, a FROM generate_series(1, cardinality(a_id)) a, LATERAL (
        SELECT ends, body FROM quark.answer WHERE cluster = cl AND type = a_type[a] AND id = a_id[a] AND key = quark.key_1(a_name[a])
        OFFSET 0) found;
END $$;

-- Returns the first messages of actors' queues, and a row without a message for each queue that is not due at `a_time`. Retries come
-- first, because queues that are due at once could keep them waiting for ever. Bodies beyond `a_room` bytes are null.
CREATE FUNCTION quark.read_due_2(cl text, a_type text[], a_id text[], a_time int8[], a_queues int8[], a_each int8[], a_room int8[])
RETURNS TABLE (q_name bytea, m_id bytea, m_sender bytea, m_sent int8, m_version int8, m_due int8, m_note bytea, m_body bytea,
    q_length int8, q_due int8, nth int4)
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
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
