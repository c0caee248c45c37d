-- The membership. Times are Unix milliseconds of the server's clock.

-- `info` is the silo's row, which counts until `expires`. `seen` is its entry in the index: the time of its last write.
CREATE TABLE quark.silo (
    cluster text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL,
    info text, incarnation int8, endpoint text, expires int8 NOT NULL DEFAULT 0, seen int8,
    PRIMARY KEY (cluster, id)
) WITH (fillfactor = 50);

-- No incarnation below the counter is alive. It outlives the silo's row.
CREATE TABLE quark.incarnation (
    cluster text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL, counter int8 NOT NULL,
    PRIMARY KEY (cluster, id)
);

CREATE TABLE quark.vote (
    cluster text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL, incarnation int8 NOT NULL,
    voter text COLLATE "C" NOT NULL, expires int8 NOT NULL,
    PRIMARY KEY (cluster, id, incarnation, voter)
);

-- `version` grows by a random step with each change of a row. `events` is the number of the last event.
CREATE TABLE quark.cluster (
    cluster text COLLATE "C" PRIMARY KEY, version int8 NOT NULL, events int8 NOT NULL
);

-- The latest events: messages for subscribers, and the silos that changed from one version to the next.
CREATE TABLE quark.event (
    cluster text COLLATE "C" NOT NULL, number int8 NOT NULL, message text, silo text, before int8 NOT NULL, after int8 NOT NULL,
    PRIMARY KEY (cluster, number)
);

-- The bytes of links between machines that cannot dial each other, in numbered pieces. `receiver` and `sender` are the `relay` in a
-- silo's row, or the like of a client. The receiver deletes what it reads. `kind`: 1 open, 2 data, 3 close, 4 probe, 5 its echo.
CREATE UNLOGGED TABLE quark.link (
    receiver text COLLATE "C" NOT NULL, sender text NOT NULL, socket int8 NOT NULL, number int8 NOT NULL, kind int4 NOT NULL,
    is_urgent bool NOT NULL, bytes bytea NOT NULL, writer xid8 NOT NULL, written int8 NOT NULL
);
ALTER TABLE quark.link ALTER bytes SET STORAGE EXTERNAL;
CREATE INDEX link_by_receiver ON quark.link (receiver, writer);

---------------------------------------------------------------- Code

CREATE OR REPLACE FUNCTION quark.clock_1() RETURNS int8 LANGUAGE sql AS $$
    SELECT floor(date_part('epoch', clock_timestamp()) * 1000)::int8
$$;

-- Begins a write. The writes of a cluster take turns. They wait neither for the disk nor for a standby, because silos write
-- again what a crash has lost.
CREATE OR REPLACE FUNCTION quark.begin_1(cl text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM set_config('synchronous_commit', 'off', true), set_config('lock_timeout', '2s', true);
    PERFORM pg_advisory_xact_lock(1903518067, hashtext(cl));
    INSERT INTO quark.cluster VALUES (cl, quark.clock_1(), 0) ON CONFLICT DO NOTHING;
END $$;

-- Returns true if the counter was lower.
CREATE OR REPLACE FUNCTION quark.raise_counter_1(cl text, silo_id text, least_counter int8) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO quark.incarnation AS i VALUES (cl, silo_id, least_counter)
    ON CONFLICT (cluster, id) DO UPDATE SET counter = least_counter WHERE i.counter < least_counter;
    RETURN FOUND;
END $$;

-- Adds an event. With `changed`, it raises the version.
CREATE OR REPLACE FUNCTION quark.publish_1(cl text, said text, changed text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step int8 := CASE WHEN changed IS NULL THEN 0 ELSE 2 + floor(random() * 4e9)::int8 END;
    c quark.cluster;
BEGIN
    PERFORM quark.begin_1(cl);
    UPDATE quark.cluster SET version = version + step, events = events + 1 WHERE cluster = cl RETURNING * INTO c;
    INSERT INTO quark.event VALUES (cl, c.events, said, changed, c.version - step, c.version);
    DELETE FROM quark.event WHERE cluster = cl AND number = c.events - 1024;
END $$;

-- Returns the number of the last event, and the messages after the event `since`.
CREATE OR REPLACE FUNCTION quark.poll_1(cl text, since int8, OUT last int8, OUT messages text[]) LANGUAGE plpgsql STABLE AS $$ BEGIN
    SELECT events INTO last FROM quark.cluster WHERE cluster = cl;
    IF last > since THEN
        messages := ARRAY(SELECT message FROM quark.event WHERE cluster = cl AND number > since AND message IS NOT NULL ORDER BY number);
    END IF;
END $$;

-- With `over`, writes the row only if that is its text; '' stands for none. Otherwise writes it unless it has a later
-- incarnation, or the same one at another endpoint. `rival` is the text that has prevented the write.
CREATE OR REPLACE FUNCTION quark.write_silo_1(cl text, silo_id text, new_info text, new_incarnation int8, new_endpoint text, ttl int8,
    over text, OUT rival text, OUT is_refreshed bool)
LANGUAGE plpgsql AS $$
DECLARE old quark.silo;
BEGIN
    PERFORM quark.begin_1(cl);
    SELECT * INTO old FROM quark.silo WHERE cluster = cl AND id = silo_id AND expires > quark.clock_1();
    is_refreshed := coalesce(old.incarnation = new_incarnation AND old.seen IS NOT NULL, false);
    IF over <> coalesce(old.info, '') OR over IS NULL
        AND (old.incarnation > new_incarnation OR old.incarnation = new_incarnation AND old.endpoint <> new_endpoint)
    THEN
        rival := coalesce(old.info, '');
        RETURN;
    END IF;
    INSERT INTO quark.silo VALUES (cl, silo_id, new_info, new_incarnation, new_endpoint, quark.clock_1() + ttl, quark.clock_1())
    ON CONFLICT (cluster, id) DO UPDATE SET info = new_info, incarnation = new_incarnation, endpoint = new_endpoint,
        expires = excluded.expires, seen = excluded.seen;
    PERFORM quark.raise_counter_1(cl, silo_id, new_incarnation);
END $$;

CREATE OR REPLACE FUNCTION quark.end_silo_1(cl text, silo_id text, ended int8) RETURNS void LANGUAGE plpgsql AS $$
DECLARE was_raised bool;
BEGIN
    PERFORM quark.begin_1(cl);
    was_raised := quark.raise_counter_1(cl, silo_id, ended + 1);
    PERFORM FROM quark.silo WHERE cluster = cl AND id = silo_id AND expires > quark.clock_1() AND incarnation <> ended;
    IF FOUND THEN
        RETURN;
    END IF;
    DELETE FROM quark.silo WHERE cluster = cl AND id = silo_id;
    IF FOUND OR was_raised THEN
        PERFORM quark.publish_1(cl, 'leave:' || silo_id, silo_id);
    END IF;
END $$;

-- Returns true if one of the silos is new in the index.
CREATE OR REPLACE FUNCTION quark.index_silos_1(cl text, ids text[]) RETURNS bool LANGUAGE plpgsql AS $$
DECLARE known int8;
BEGIN
    PERFORM quark.begin_1(cl);
    SELECT count(seen) INTO known FROM quark.silo WHERE cluster = cl AND id = ANY (ids);
    INSERT INTO quark.silo (cluster, id, seen) SELECT cl, unnest(ids), quark.clock_1()
    ON CONFLICT (cluster, id) DO UPDATE SET seen = excluded.seen;
    RETURN known < cardinality(ids);
END $$;

CREATE OR REPLACE FUNCTION quark.unindex_silos_1(cl text, ids text[]) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM quark.begin_1(cl);
    DELETE FROM quark.silo WHERE cluster = cl AND id = ANY (ids) AND expires <= quark.clock_1();
    UPDATE quark.silo SET seen = NULL WHERE cluster = cl AND id = ANY (ids);
    PERFORM quark.publish_1(cl, NULL, changed) FROM unnest(ids) changed;
END $$;

-- Records a vote, and returns the number of votes. A `ttl` of 0 withdraws it.
CREATE OR REPLACE FUNCTION quark.vote_1(cl text, silo_id text, suspect int8, voter_id text, ttl int8) RETURNS int8 LANGUAGE plpgsql AS $$ BEGIN
    PERFORM quark.begin_1(cl);
    INSERT INTO quark.vote VALUES (cl, silo_id, suspect, voter_id, quark.clock_1() + ttl)
    ON CONFLICT (cluster, id, incarnation, voter) DO UPDATE SET expires = excluded.expires;
    DELETE FROM quark.vote WHERE cluster = cl AND expires <= quark.clock_1();
    RETURN (SELECT count(*) FROM quark.vote WHERE cluster = cl AND id = silo_id AND incarnation = suspect);
END $$;

-- Finds the pieces for `own` from the transactions that the snapshot `seen` did not see. So it never walks over deleted pieces,
-- however many an open transaction keeps, and misses none that were committed out of order. A snapshot from the future is of another server.
CREATE OR REPLACE FUNCTION quark.new_pieces_2(own text, seen pg_snapshot) RETURNS TABLE (place tid, is_urgent bool, writer xid8, number int8, size int4)
LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE unseen xid8 := CASE WHEN pg_snapshot_xmax(seen) <= pg_snapshot_xmax(pg_current_snapshot()) THEN pg_snapshot_xmax(seen) ELSE '0' END;
BEGIN
    RETURN QUERY SELECT piece.* FROM (SELECT x, x FROM pg_snapshot_xip(seen) x UNION ALL SELECT unseen, '9223372036854775807') w (low, high),
    LATERAL (SELECT l.ctid, l.is_urgent, l.writer, l.number, length(l.bytes) FROM quark.link l
        WHERE l.receiver = own AND l.writer BETWEEN low AND high OFFSET 0) piece;
END $$;

-- Returns null if no piece waits, and otherwise whether one is urgent. A trouble with the table must not fail the membership's poll.
CREATE OR REPLACE FUNCTION quark.peek_pieces_2(own text, seen text) RETURNS bool LANGUAGE plpgsql SET lock_timeout = '20ms' AS $$ BEGIN
    RETURN (SELECT bool_or(is_urgent) FROM quark.new_pieces_2(own, seen::pg_snapshot));
EXCEPTION WHEN lock_not_available OR insufficient_privilege OR undefined_table THEN
    RETURN NULL;
END $$;

-- Stores pieces, and takes the first of those for `own`, until they have 256 kB. Returns at least one row, with `seen` for the next call.
-- Without `seen`, as after a failure, it waits only briefly for a lock: a pooler's connections would be used up.
CREATE OR REPLACE FUNCTION quark.exchange_pieces_2(own text, seen text, receivers text[], sockets int8[], numbers int8[], kinds int4[],
    urgencies bool[], contents bytea[])
RETURNS TABLE (snapshot text, sender text, socket int8, number int8, kind int4, bytes bytea)
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$ BEGIN
    PERFORM set_config('synchronous_commit', 'off', true), set_config('idle_in_transaction_session_timeout', '5s', true),
        set_config('lock_timeout', CASE WHEN seen IS NULL THEN '100ms' ELSE '2s' END, true);
    -- First, so that the snapshots below are taken after a sweep has put its pieces back.
    LOCK quark.link IN ROW EXCLUSIVE MODE;
    INSERT INTO quark.link SELECT p.receiver, own, p.socket, p.number, p.kind, p.is_urgent, p.bytes, pg_current_xact_id(), quark.clock_1()
    FROM unnest(receivers, sockets, numbers, kinds, urgencies, contents) p (receiver, socket, number, kind, is_urgent, bytes);
    RETURN QUERY WITH waiting AS MATERIALIZED (
        SELECT p.place, sum(p.size) OVER (ORDER BY p.writer, p.number ROWS UNBOUNDED PRECEDING) - p.size < 256000 AS fits
        FROM quark.new_pieces_2(own, seen::pg_snapshot) p
    ), taken AS (
        DELETE FROM quark.link l WHERE l.ctid = ANY (ARRAY(SELECT place FROM waiting WHERE fits)) RETURNING l.*
    )
    SELECT CASE WHEN EXISTS (SELECT FROM waiting WHERE NOT fits) THEN coalesce(seen, '1:1:') ELSE pg_current_snapshot()::text END,
        t.sender, t.socket, t.number, t.kind, t.bytes
    FROM (SELECT) one LEFT JOIN taken t ON true;
END $$;

-- Deletes the pieces that are older than a minute. Rewrites a table of more than 64 MB, because vacuum may be slow or held back.
-- Returns its size if that is more than 256 MB all the same.
CREATE OR REPLACE FUNCTION quark.sweep_pieces_2() RETURNS text LANGUAGE plpgsql SET lock_timeout = '100ms' AS $$
DECLARE
    too_old int8 := quark.clock_1() - 60000;
    kept quark.link[];
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true), set_config('idle_in_transaction_session_timeout', '5s', true);
    DELETE FROM quark.link WHERE ctid = ANY (ARRAY(SELECT ctid FROM quark.link WHERE written < too_old FOR UPDATE SKIP LOCKED));
    IF pg_total_relation_size('quark.link') > 64e6 AND has_table_privilege('quark.link', 'TRUNCATE')
        AND (SELECT coalesce(sum(length(bytes)), 0) FROM quark.link) < 32e6
    THEN
        BEGIN
            LOCK quark.link IN ACCESS EXCLUSIVE MODE;
            kept := ARRAY(SELECT l FROM quark.link l);
            TRUNCATE quark.link;
            INSERT INTO quark.link SELECT * FROM unnest(kept);
        EXCEPTION WHEN lock_not_available THEN
        END;
    END IF;
    RETURN (SELECT pg_size_pretty(size) FROM pg_total_relation_size('quark.link') size WHERE size > 256e6);
END $$;
