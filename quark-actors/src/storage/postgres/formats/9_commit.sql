-- Format 9: one commit adds a job and claims it. `4_commit.sql` explains the tables and the rules.

IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = 'quark.queue'::regclass), 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the schema quark needs an update, which only the owner of its tables can make';
END IF;

-- Takes the same as `commit_8`. Each of `if_behind` updates one message, if the verdict about its `nth` queue is 'behind'.
--
-- Returns the same verdicts, as texts `verdict,nth,found_tag,has_state,found_silo` that end before their first null. A function that
-- returns rows would take the server longer to plan and to call.
CREATE FUNCTION quark.commit_9(cl text, expires int8, may_be_new bool, actors quark.actor_change_4[], conditions quark.condition_4[],
    keys quark.key_change_4[], reminders quark.reminder_change_4[], items quark.item_change_4[], queues quark.queue_change_4[],
    entries quark.entry_8[], to_look_up int4, new_keys int4, before int8, if_behind quark.queue_change_4[])
RETURNS text[] LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET lock_timeout = '4s'
AS $$
DECLARE is_usual bool := quark.now_1() <= expires; verdicts text[] := '{stored}'; behind int4[] := '{}'; stored int4[] := '{}'; n int4;
BEGIN
    PERFORM quark.prepare_transaction_4();
    IF is_usual AND cardinality(actors) > 0 THEN
        is_usual := quark.write_actors_8(cl, may_be_new, actors, conditions[:to_look_up], before, keys[:new_keys]);
    END IF;
    IF is_usual THEN
        IF cardinality(keys) > new_keys THEN PERFORM quark.write_keys_4(cl, keys[new_keys + 1:]); END IF;
        IF cardinality(reminders) > 0 THEN PERFORM quark.write_reminders_4(cl, reminders); END IF;
        IF cardinality(items) > 0 THEN PERFORM quark.write_items_4(cl, items); END IF;
        IF cardinality(queues) > 0 THEN behind := quark.write_queues_7(cl, queues); END IF;
        -- After those, because no lock may be waited for after theirs.
        IF cardinality(entries) > 0 THEN stored := quark.append_entries_8(cl, entries); END IF;
        FOREACH n IN ARRAY behind LOOP
            verdicts := array_append(verdicts, concat('behind,', n));
        END LOOP;
    ELSE
        SELECT array_agg(concat_ws(',', verdict, nth, found_tag, CASE WHEN found_tag IS NOT NULL THEN has_state END, found_silo)),
            array_agg(nth) FILTER (WHERE verdict = 'behind')
        INTO verdicts, behind FROM quark.commit_4(cl, expires, may_be_new, actors, conditions, keys, reminders, items, queues);
    END IF;
    IF cardinality(behind) > 0 AND cardinality(if_behind) > 0 THEN
        PERFORM quark.update_messages_7(cl, ARRAY(SELECT q FROM unnest(if_behind) q WHERE q.nth = ANY (behind)));
    END IF;
    IF cardinality(stored) < cardinality(entries) THEN
        verdicts := verdicts || ARRAY(SELECT concat('left,', nth) FROM generate_subscripts(entries, 1) nth WHERE nth <> ALL (stored));
    END IF;
    RETURN verdicts;
END $$;
