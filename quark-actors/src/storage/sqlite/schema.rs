//! The table definitions. They are frozen: files of every release stay readable.

/// The format of the tables. A newer format is refused.
pub(super) const FORMAT: u32 = 1;

/// Format and id of the store. This table stays the same in all formats.
pub(super) const CREATE_STORE: &str =
    "CREATE TABLE quark_store (format INTEGER NOT NULL, id TEXT NOT NULL) STRICT";

/// `part` is the partition of the actor. No statement reads it yet.
pub(super) const CREATE_STATE: &str = "CREATE TABLE state (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    part INTEGER NOT NULL,
    tag INTEGER NOT NULL,
    encoding TEXT NOT NULL,
    schema INTEGER NOT NULL,
    written_ms INTEGER NOT NULL,
    silo TEXT NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT";

/// `part` is the partition of the actor. `every_ms` is 0 if the reminder does not repeat. `problem` is empty unless the
/// reminder was set aside; the index omits such reminders.
pub(super) const CREATE_REMINDER: &str = "CREATE TABLE reminder (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    name TEXT NOT NULL,
    part INTEGER NOT NULL,
    due_ms INTEGER NOT NULL,
    every_ms INTEGER NOT NULL,
    method TEXT NOT NULL,
    encoding TEXT NOT NULL,
    arguments BLOB NOT NULL,
    crashes INTEGER NOT NULL,
    problem TEXT NOT NULL,
    PRIMARY KEY (cluster, type, id, name)
) STRICT;
CREATE INDEX reminder_due ON reminder (cluster, part, due_ms) WHERE problem = ''";

/// The tags of actors without a state, each until `ends_ms`. A row of `state` takes precedence, because Quark 0.1.0 does not
/// know this table. The first write of a later release adds it.
pub(super) const CREATE_MARK: &str = "CREATE TABLE mark (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    tag INTEGER NOT NULL,
    silo TEXT NOT NULL,
    ends_ms INTEGER NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT;
CREATE INDEX mark_end ON mark (ends_ms)";
