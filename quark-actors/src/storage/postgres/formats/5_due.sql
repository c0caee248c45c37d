-- Format 5: the queues by their due times.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;

-- Commits with messages wait behind the lock for the index, and give up after 4 s.
PERFORM set_config('lock_timeout', '3s', true);

-- No other statement has this condition, so none can take the index in place of the one that fits it.
CREATE INDEX queue_time ON quark.queue (cluster, part, due, type, id, key) WHERE name <> 'aside';

-- Returns the queues of these partitions that are due by `until`, in the partition `a_part` only those after the one that is named.
CREATE FUNCTION quark.due_queues_5(cl text, parts int4[], until int8, a_part int4, a_due int8, a_type text, a_id text, its_name bytea,
    most int8)
RETURNS SETOF quark.queue LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$ BEGIN
    RETURN QUERY SELECT q.* FROM unnest(parts) WITH ORDINALITY p (part, n), LATERAL (
        SELECT * FROM quark.queue WHERE cluster = cl AND part = p.part AND name <> 'aside' AND due <= until
            AND (due, type, id, key) > (CASE WHEN p.part = a_part THEN a_due ELSE -1 END, a_type, a_id, quark.key_1(its_name))
        ORDER BY due, type, id, key LIMIT most) q
    ORDER BY p.n LIMIT most;
END $$;
