CREATE TABLE queue (
    number INTEGER PRIMARY KEY,
    cluster TEXT NOT NULL,
    part INTEGER NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    name TEXT NOT NULL,
    length INTEGER NOT NULL,
    first INTEGER NOT NULL,
    sent_ms INTEGER NOT NULL,
    due_ms INTEGER NOT NULL,
    rank INTEGER
) STRICT;
CREATE UNIQUE INDEX queue_name ON queue (cluster, part, type, id, name);
CREATE INDEX queue_due ON queue (cluster, type, id, due_ms, rank) WHERE rank IS NOT NULL;
CREATE TABLE message (
    position INTEGER PRIMARY KEY AUTOINCREMENT,
    queue INTEGER NOT NULL,
    id TEXT NOT NULL,
    sender TEXT,
    sent_ms INTEGER NOT NULL,
    version INTEGER NOT NULL,
    due_ms INTEGER NOT NULL,
    note BLOB NOT NULL,
    body BLOB NOT NULL
) STRICT;
CREATE INDEX message_order ON message (queue);
CREATE UNIQUE INDEX message_id ON message (queue, id);
CREATE INDEX message_sender ON message (queue, sender) WHERE sender IS NOT NULL;
CREATE TABLE answer (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    name TEXT NOT NULL,
    until_ms INTEGER NOT NULL,
    body BLOB NOT NULL,
    PRIMARY KEY (cluster, type, id, name)
) STRICT;
CREATE INDEX answer_end ON answer (until_ms);
