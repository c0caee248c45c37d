//! The table definitions. They are frozen: files of every release stay readable.

/// The format of the tables. A newer format is refused. Format 1 has jobs in queues, and may lack the [additions](ADDITIONS).
pub(super) const FORMAT: u32 = 2;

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
const CREATE_MARK: &str = "CREATE TABLE mark (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    tag INTEGER NOT NULL,
    silo TEXT NOT NULL,
    ends_ms INTEGER NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT;
CREATE INDEX mark_end ON mark (ends_ms)";

/// The queues that have messages. `first` is the position of the first message, and `sent_ms` and `due_ms` are copied from it.
/// `rank` orders an actor's queues that are due at the same time; it is null unless the messages are turns. A queue
/// with an empty `cluster` was cleared, and its messages are yet to be swept.
///
/// A message's `queue` is the `number` of its queue, and its `sender` is null if that is the queue's name. No position is given
/// out twice.
const CREATE_QUEUE: &str = "CREATE TABLE queue (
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
CREATE INDEX message_sender ON message (queue, sender) WHERE sender IS NOT NULL";

/// The remembered answers of calls with keys, each at least until `until_ms`.
const CREATE_ANSWER: &str = "CREATE TABLE answer (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    name TEXT NOT NULL,
    until_ms INTEGER NOT NULL,
    body BLOB NOT NULL,
    PRIMARY KEY (cluster, type, id, name)
) STRICT;
CREATE INDEX answer_end ON answer (until_ms)";

/// The generations of records, and their items. A row of `discard` names items that are yet to be swept; all of a generation if `start` is null.
/// The triggers end a generation also when Quark 0.1.0 deletes its record.
const CREATE_LIFE: &str = "CREATE TABLE life (
    cluster TEXT NOT NULL,
    type TEXT NOT NULL,
    id TEXT NOT NULL,
    life INTEGER NOT NULL,
    collections BLOB NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT;
CREATE TABLE item (life INTEGER NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL, PRIMARY KEY (life, key)) STRICT;
CREATE TABLE discard (life INTEGER NOT NULL, start BLOB, stop BLOB) STRICT;
CREATE TRIGGER state_deleted AFTER DELETE ON state BEGIN
    DELETE FROM life WHERE cluster = old.cluster AND type = old.type AND id = old.id;
END;
CREATE TRIGGER life_ended AFTER DELETE ON life BEGIN
    INSERT INTO discard (life) VALUES (old.life);
END";

/// The queues by their due times. SQLite keeps it right also when an earlier release writes.
const CREATE_QUEUE_TIME: &str =
    "CREATE INDEX queue_time ON queue (cluster, part, due_ms, type, id, name) WHERE name <> 'aside'";

/// The jobs, with the columns of [`JobRow`](crate::storage::jobs::JobRow). `stage` and `since_ms` follow from the others, and so do
/// the times at which a job is due: `due_ms` for scanners, and `ready_ms` for workers. A
/// job's values and entries are under its `journal`. The values have a table of their own, because SQLite writes a row as a whole.
const CREATE_JOB: &str = "CREATE TABLE job (
    journal INTEGER PRIMARY KEY,
    cluster TEXT NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL, job TEXT NOT NULL, part INTEGER NOT NULL,
    sender TEXT NOT NULL, sent_ms INTEGER NOT NULL, method TEXT NOT NULL, encoding TEXT NOT NULL, parent TEXT NOT NULL, priority INTEGER NOT NULL, is_task INTEGER NOT NULL,
    number INTEGER NOT NULL, is_first INTEGER NOT NULL, news INTEGER NOT NULL, verdict INTEGER,
    version INTEGER NOT NULL, status TEXT NOT NULL, holder TEXT NOT NULL, was_claimed INTEGER NOT NULL, is_delayed INTEGER NOT NULL,
    has_undos INTEGER NOT NULL, is_problem INTEGER NOT NULL, news_read INTEGER NOT NULL, wakes_ms INTEGER, retry_at_ms INTEGER,
    watched BLOB NOT NULL, began_ms INTEGER, ended_ms INTEGER, attempts INTEGER NOT NULL, retries INTEGER NOT NULL,
    waits_for TEXT NOT NULL, error TEXT NOT NULL, replaced_by TEXT NOT NULL, note BLOB NOT NULL,
    stage TEXT NOT NULL, due_ms INTEGER, ready_ms INTEGER, since_ms INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX job_id ON job (cluster, type, id, job);
CREATE INDEX job_order ON job (cluster, type, id, stage, number);
CREATE INDEX job_due ON job (cluster, part, due_ms, type, id, job) WHERE due_ms IS NOT NULL;
CREATE INDEX job_ready ON job (cluster, type, priority, ready_ms) WHERE ready_ms IS NOT NULL;
CREATE INDEX job_status ON job (cluster, type, status, since_ms, id, job);
CREATE INDEX job_problem ON job (cluster, type, since_ms, id, job) WHERE is_problem;
CREATE TABLE job_value (journal INTEGER PRIMARY KEY, arguments BLOB NOT NULL, body BLOB NOT NULL, result BLOB NOT NULL) STRICT;
CREATE TABLE entry (
    position INTEGER PRIMARY KEY AUTOINCREMENT,
    journal INTEGER NOT NULL, kind TEXT NOT NULL, name TEXT NOT NULL, number INTEGER NOT NULL, sent_ms INTEGER NOT NULL, due_ms INTEGER,
    error TEXT NOT NULL, note BLOB NOT NULL, value BLOB NOT NULL
) STRICT;
CREATE INDEX entry_order ON entry (journal);
CREATE UNIQUE INDEX entry_key ON entry (journal, kind, name);
CREATE TRIGGER job_deleted AFTER DELETE ON job BEGIN
    DELETE FROM job_value WHERE journal = old.journal;
    DELETE FROM entry WHERE journal = old.journal;
END";

/// What [routed](crate::storage::jobs::JobStart::is_routed) tasks add to the jobs. Such a task has its time for workers in `routed_ms`, and
/// no `ready_ms`. Triggers move it there, so that also holds when Quark 0.4.0 writes the row.
const CREATE_JOB_ROUTED: &str = "ALTER TABLE job ADD COLUMN queue TEXT NOT NULL DEFAULT '';
ALTER TABLE job ADD COLUMN fairness_key TEXT NOT NULL DEFAULT '';
ALTER TABLE job ADD COLUMN routed_ms INTEGER;
CREATE INDEX job_routed ON job (cluster, type, queue, priority, routed_ms, fairness_key) WHERE routed_ms IS NOT NULL;
CREATE TRIGGER routed_job_changed AFTER UPDATE OF ready_ms ON job WHEN new.queue <> '' OR new.fairness_key <> '' BEGIN
    UPDATE job SET routed_ms = new.ready_ms, ready_ms = NULL WHERE journal = new.journal;
END;
CREATE TRIGGER routed_job_added AFTER INSERT ON job WHEN new.queue <> '' OR new.fairness_key <> '' BEGIN
    UPDATE job SET ready_ms = new.ready_ms WHERE journal = new.journal;
END";

/// The tasks that [may expire](crate::storage::jobs::JobRow::may_expire). SQLite keeps the index right also when Quark 0.5.0 writes a row.
const CREATE_JOB_EXPIRY: &str = "ALTER TABLE job ADD COLUMN expires_ms INTEGER;
CREATE INDEX job_expiry ON job (cluster, expires_ms)
    WHERE expires_ms IS NOT NULL AND began_ms IS NULL AND retries = 0 AND verdict IS NULL AND stage <> 'ended'";

/// Further orders of the routed tasks: all that name a queue together, and those with a due time by their keys.
const CREATE_JOB_QUEUED: &str =
    "CREATE INDEX job_queued ON job (cluster, type, priority, routed_ms, fairness_key) WHERE routed_ms IS NOT NULL AND queue <> '';
CREATE INDEX job_timed ON job (cluster, type, priority, fairness_key, routed_ms, journal, queue) WHERE routed_ms > 0";

/// The tables and indexes that Quark 0.1.0 neither creates nor reads, with their statements.
pub(super) const ADDITIONS: [(&str, &str); 9] = [
    ("mark", CREATE_MARK),
    ("queue", CREATE_QUEUE),
    ("answer", CREATE_ANSWER),
    ("life", CREATE_LIFE),
    ("queue_time", CREATE_QUEUE_TIME),
    ("job", CREATE_JOB),
    ("job_routed", CREATE_JOB_ROUTED),
    ("job_expiry", CREATE_JOB_EXPIRY),
    ("job_queued", CREATE_JOB_QUEUED),
];
