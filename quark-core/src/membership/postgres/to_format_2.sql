CREATE UNLOGGED TABLE quark.link (
    receiver text COLLATE "C" NOT NULL, sender text NOT NULL, socket int8 NOT NULL, number int8 NOT NULL, kind int4 NOT NULL,
    is_urgent bool NOT NULL, bytes bytea NOT NULL, writer xid8 NOT NULL, written int8 NOT NULL
);
ALTER TABLE quark.link ALTER bytes SET STORAGE EXTERNAL;
CREATE INDEX link_by_receiver ON quark.link (receiver, writer);

-- The section "Code" of the schema.
