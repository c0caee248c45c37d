-- Format 5: a shorter way for the usual commit, which changes states that exist and meets no conflict.
--
-- `commit_4` locks its actors, and then writes them. Here the write is the lock, which saves a quarter of the server's time. If
-- anything is not as expected, the write is undone, and `commit_4` decides.

-- Writes the actors that have a state and the expected tag, and keep their life. Returns true if those were all.
CREATE FUNCTION quark.replace_states_5(cl text, changes quark.actor_change_4[]) RETURNS bool LANGUAGE plpgsql AS $$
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

-- Takes and returns the same as `commit_4`.
CREATE FUNCTION quark.commit_5(cl text, expires int8, may_be_new bool, actors quark.actor_change_4[], conditions quark.condition_4[],
    keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[])
RETURNS TABLE (verdict text, nth int4, found_tag int8, found_silo text, has_state bool) LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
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
        RETURN QUERY SELECT * FROM quark.commit_4(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues);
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
