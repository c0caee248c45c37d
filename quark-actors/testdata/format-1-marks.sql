CREATE TABLE mark (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    tag INTEGER NOT NULL,
    silo TEXT NOT NULL,
    ends_ms INTEGER NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT;
CREATE INDEX mark_end ON mark (ends_ms);
INSERT INTO mark VALUES ('quark', 'Cart', 'bob', -2, 'web 1', 4102444800000);
