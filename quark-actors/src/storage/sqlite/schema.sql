-- The tables of a store. `cluster`, `type` and `id` name an actor, and `part` is its partition. Times are Unix milliseconds.

-- The format and the id of the store. This table is the same in all formats.
CREATE TABLE IF NOT EXISTS quark_store (format INTEGER NOT NULL, id TEXT NOT NULL) STRICT;

-- The clusters whose rows an update of the format has yet to convert.
CREATE TABLE IF NOT EXISTS conversion (cluster TEXT PRIMARY KEY) STRICT;

-- ---- Actors ----------------------------------------------------------------------------------------------------------

CREATE TABLE IF NOT EXISTS state (
    cluster TEXT NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL, part INTEGER NOT NULL,
    tag INTEGER NOT NULL, encoding TEXT NOT NULL, schema INTEGER NOT NULL, written_ms INTEGER NOT NULL, silo TEXT NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT;

-- The tags of actors without a state, each until `ends_ms`. A row of `state` takes precedence.
CREATE TABLE IF NOT EXISTS mark (
    cluster TEXT NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL,
    tag INTEGER NOT NULL, silo TEXT NOT NULL, ends_ms INTEGER NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT;
CREATE INDEX IF NOT EXISTS mark_end ON mark (ends_ms);

-- `every_ms` is 0 if the reminder does not repeat. `problem` is empty unless the reminder was set aside.
CREATE TABLE IF NOT EXISTS reminder (
    cluster TEXT NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL, name TEXT NOT NULL, part INTEGER NOT NULL,
    due_ms INTEGER NOT NULL, every_ms INTEGER NOT NULL,
    method TEXT NOT NULL, encoding TEXT NOT NULL, arguments BLOB NOT NULL,
    crashes INTEGER NOT NULL, problem TEXT NOT NULL,
    PRIMARY KEY (cluster, type, id, name)
) STRICT;
CREATE INDEX IF NOT EXISTS reminder_due ON reminder (cluster, part, due_ms) WHERE problem = '';

-- The generations of states, and the items of their logs and maps.
CREATE TABLE IF NOT EXISTS life (
    cluster TEXT NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL,
    life INTEGER NOT NULL, collections BLOB NOT NULL,
    PRIMARY KEY (cluster, type, id)
) STRICT;
CREATE TABLE IF NOT EXISTS item (life INTEGER NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL, PRIMARY KEY (life, key)) STRICT;

-- The items that are yet to be swept; all of a generation if `start` is null.
CREATE TABLE IF NOT EXISTS discard (life INTEGER NOT NULL, start BLOB, stop BLOB) STRICT;

-- ---- Messages and keys -----------------------------------------------------------------------------------------------

-- The queues that have messages. `first` is the position of the first message, and `sent_ms` and `due_ms` are copied from it.
-- `rank` orders an actor's queues that are due at the same time; it is null unless the messages are turns. A queue with an empty
-- `cluster` was cleared, and its messages are yet to be swept.
CREATE TABLE IF NOT EXISTS queue (
    number INTEGER PRIMARY KEY,
    cluster TEXT NOT NULL, part INTEGER NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL, name TEXT NOT NULL,
    length INTEGER NOT NULL, first INTEGER NOT NULL, sent_ms INTEGER NOT NULL, due_ms INTEGER NOT NULL, rank INTEGER
) STRICT;
CREATE UNIQUE INDEX IF NOT EXISTS queue_name ON queue (cluster, part, type, id, name);
CREATE INDEX IF NOT EXISTS queue_due ON queue (cluster, type, id, due_ms, rank) WHERE rank IS NOT NULL;
CREATE INDEX IF NOT EXISTS queue_time ON queue (cluster, part, due_ms, type, id, name) WHERE name <> 'aside';

-- `queue` is the `number` of the message's queue, and `sender` is null if that is the queue's name. No position is given out twice.
CREATE TABLE IF NOT EXISTS message (
    position INTEGER PRIMARY KEY AUTOINCREMENT,
    queue INTEGER NOT NULL, id TEXT NOT NULL, sender TEXT, sent_ms INTEGER NOT NULL,
    version INTEGER NOT NULL, due_ms INTEGER NOT NULL, note BLOB NOT NULL,
    body BLOB NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS message_order ON message (queue);
CREATE UNIQUE INDEX IF NOT EXISTS message_id ON message (queue, id);
CREATE INDEX IF NOT EXISTS message_sender ON message (queue, sender) WHERE sender IS NOT NULL;

-- The remembered answers of calls and starts with keys, each at least until `until_ms`.
CREATE TABLE IF NOT EXISTS answer (
    cluster TEXT NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL, name TEXT NOT NULL,
    until_ms INTEGER NOT NULL, body BLOB NOT NULL,
    PRIMARY KEY (cluster, type, id, name)
) STRICT;
CREATE INDEX IF NOT EXISTS answer_end ON answer (until_ms);

-- ---- Jobs ------------------------------------------------------------------------------------------------------------

-- The columns are those of `JobRow`. `stage` and `since_ms` follow from the others, and so do the times at which a job is due:
-- `due_ms` for scanners, and `ready_ms` for workers. A task with a `queue` or a `fairness_key` has the latter in `routed_ms` instead.
CREATE TABLE IF NOT EXISTS job (
    journal INTEGER PRIMARY KEY,
    cluster TEXT NOT NULL, type TEXT NOT NULL, id TEXT NOT NULL, job TEXT NOT NULL, part INTEGER NOT NULL,
    sender TEXT NOT NULL, sent_ms INTEGER NOT NULL, method TEXT NOT NULL, encoding TEXT NOT NULL, parent TEXT NOT NULL,
    priority INTEGER NOT NULL, is_task INTEGER NOT NULL,
    number INTEGER NOT NULL, is_first INTEGER NOT NULL, news INTEGER NOT NULL, verdict INTEGER,
    version INTEGER NOT NULL, status TEXT NOT NULL, holder TEXT NOT NULL, was_claimed INTEGER NOT NULL, is_delayed INTEGER NOT NULL,
    has_undos INTEGER NOT NULL, is_problem INTEGER NOT NULL, news_read INTEGER NOT NULL, wakes_ms INTEGER, retry_at_ms INTEGER,
    watched BLOB NOT NULL, began_ms INTEGER, ended_ms INTEGER, attempts INTEGER NOT NULL, retries INTEGER NOT NULL,
    waits_for TEXT NOT NULL, error TEXT NOT NULL, replaced_by TEXT NOT NULL, note BLOB NOT NULL,
    stage TEXT NOT NULL, due_ms INTEGER, ready_ms INTEGER, since_ms INTEGER NOT NULL,
    queue TEXT NOT NULL DEFAULT '', fairness_key TEXT NOT NULL DEFAULT '', routed_ms INTEGER, expires_ms INTEGER
) STRICT;
CREATE UNIQUE INDEX IF NOT EXISTS job_id ON job (cluster, type, id, job);
CREATE INDEX IF NOT EXISTS job_order ON job (cluster, type, id, stage, number);
-- The delayed jobs of each actor by their times. Which column has that time depends on who looks for the job.
CREATE INDEX IF NOT EXISTS job_delay ON job (cluster, type, id, coalesce(due_ms, ready_ms, routed_ms), number) WHERE stage = 'delayed';

-- For lists and counts.
CREATE INDEX IF NOT EXISTS job_status ON job (cluster, type, status, since_ms, id, job);
CREATE INDEX IF NOT EXISTS job_problem ON job (cluster, type, since_ms, id, job) WHERE is_problem;

-- For scanners: the jobs that are due, and the tasks that may expire.
CREATE INDEX IF NOT EXISTS job_due ON job (cluster, part, due_ms, type, id, job) WHERE due_ms IS NOT NULL;
CREATE INDEX IF NOT EXISTS job_expiry ON job (cluster, expires_ms)
    WHERE expires_ms IS NOT NULL AND began_ms IS NULL AND retries = 0 AND verdict IS NULL AND stage <> 'ended';

-- For workers: the plain tasks; the routed ones by queue; all that name a queue together; and those with a due time by their keys.
CREATE INDEX IF NOT EXISTS job_ready ON job (cluster, type, priority, ready_ms) WHERE ready_ms IS NOT NULL;
CREATE INDEX IF NOT EXISTS job_routed ON job (cluster, type, queue, priority, routed_ms, fairness_key) WHERE routed_ms IS NOT NULL;
CREATE INDEX IF NOT EXISTS job_queued ON job (cluster, type, priority, routed_ms, fairness_key) WHERE routed_ms IS NOT NULL AND queue <> '';
CREATE INDEX IF NOT EXISTS job_timed ON job (cluster, type, priority, fairness_key, routed_ms, journal, queue) WHERE routed_ms > 0;

-- The large values of a job have a table of their own, because SQLite writes a row as a whole.
CREATE TABLE IF NOT EXISTS job_value (journal INTEGER PRIMARY KEY, arguments BLOB NOT NULL, body BLOB NOT NULL, result BLOB NOT NULL) STRICT;

-- The steps, waits and signals of a job.
CREATE TABLE IF NOT EXISTS entry (
    position INTEGER PRIMARY KEY AUTOINCREMENT,
    journal INTEGER NOT NULL, kind TEXT NOT NULL, name TEXT NOT NULL, number INTEGER NOT NULL, sent_ms INTEGER NOT NULL, due_ms INTEGER,
    error TEXT NOT NULL, note BLOB NOT NULL, value BLOB NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS entry_order ON entry (journal);
CREATE UNIQUE INDEX IF NOT EXISTS entry_key ON entry (journal, kind, name);
