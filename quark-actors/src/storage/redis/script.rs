//! Builds a Lua script from the parts in the folder `lua`. A script has only those that it needs, because Redis hashes it on each
//! call: the documented ACL line has no `EVALSHA`.
//!
//! The scripts use only the commands of that line. A full Redis refuses a script only at its first write, and only if that needs
//! memory.

use std::collections::HashMap;
use std::sync::LazyLock;

use bytes::Bytes;
use quark_core::RedisCommand;

use super::format;
use super::items::{ITEM_INDEX, ITEMS};
use super::job_format::{self, JOB_INDEX, JOBS};
use super::mail_format::{ANSWER_ENDS, ANSWERS, MAIL, MAIL_INDEX};
use crate::storage::jobs::JobId;

macro_rules! parts {
    ($($part:ident: $file:literal $(needs $($needed:ident),+)?;)+) => {
        /// A file of Lua. Parts are joined in this order.
        #[derive(Clone, Copy)]
        pub(super) enum Part { $($part),+ }

        const SOURCES: &[&str] = &[$(include_str!(concat!("lua/", $file, ".lua"))),+];

        impl Part {
            /// Returns a bit for this part, and for each that it needs.
            fn bits(self) -> u64 {
                match self { $(Self::$part => (1 << self as u32) $($(| Self::$needed.bits())+)?),+ }
            }
        }
    };
}

parts! {
    Steps: "steps";
    Set: "set";
    Tombstone: "mark";
    Reminders: "reminders";
    Keys: "keys";
    Generation: "life";
    Items: "items";
    Queue: "queue";
    Append: "append" needs Queue;
    Front: "front" needs Queue;
    Message: "message" needs Front;
    Update: "update" needs Front;
    Clear: "clear" needs Front;
    Job: "job";
    JobRow: "job_row" needs Job;
    JobEntry: "job_entry" needs JobRow;
    JobNews: "job_news" needs JobEntry;
    JobOrder: "job_order" needs JobEntry;
    Post: "post";
    Confirm: "confirm";
    PassLimit: "pass_limit";
    Before: "before";
    Read: "read";
    // A script ends with one of these.
    Commit: "commit" needs Steps;
    Push: "push" needs Steps;
    Sweep: "sweep" needs Steps, Keys;
    Purge: "purge" needs Steps, Front;
    Due: "due" needs Read;
    Page: "page" needs Read;
    Span: "span";
    Clean: "clean";
    Take: "take";
    Targets: "targets";
    Forget: "forget";
    DropExpiries: "drop_expiries" needs Steps, Job;
    ReadJob: "read_job";
    ReadEntries: "read_entries";
    NewestJobs: "newest_jobs";
    CountJobs: "count_jobs";
    CountReady: "count_ready" needs Steps, Job;
    FirstReady: "first_ready";
    ReadyTasks: "ready_tasks";
    WriteCounts: "write_counts";
}

/// The parts without comments and indentation.
static TEXTS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let code = |source: &&str| {
        source
            .lines()
            .map(str::trim)
            .filter(|line| !line.starts_with("--"))
            .flat_map(|line| [line, "\n"])
            .collect()
    };
    SOURCES.iter().map(code).collect()
});

/// Keys of a partition that are used together.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Table {
    Actors,
    Reminders,
    Mail,
    Answers,
    Items,
    Jobs,
}

impl Table {
    fn names(self) -> &'static [&'static str] {
        match self {
            Self::Actors => &[format::RECORD_INDEX],
            Self::Reminders => &[format::REMINDERS, "reminders", "due"],
            Self::Mail => &[MAIL, MAIL_INDEX],
            Self::Answers => &[ANSWERS, ANSWER_ENDS],
            Self::Items => &[ITEMS, ITEM_INDEX],
            Self::Jobs => &[JOBS, JOB_INDEX],
        }
    }
}

pub(super) struct Script<'a> {
    cluster: &'a str,
    parts: u64,
    keys: Vec<String>,
    /// The place of each table's first key in `KEYS`.
    tables: HashMap<(u16, Table), Bytes>,
    /// The same for the keys of each job.
    jobs: HashMap<JobId, Bytes>,
    arguments: Vec<Bytes>,
}

impl<'a> Script<'a> {
    pub(super) fn new(cluster: &'a str, last: Part, keys: Vec<String>) -> Self {
        Self {
            cluster,
            parts: last.bits(),
            keys,
            tables: HashMap::new(),
            jobs: HashMap::new(),
            arguments: Vec::new(),
        }
    }

    /// Begins a script whose first keys are those of a table.
    pub(super) fn on(cluster: &'a str, last: Part, partition: u16, table: Table) -> Self {
        let mut script = Self::new(cluster, last, Vec::new());
        script.table(partition, table);
        script
    }

    /// Adds the keys of a table, and returns the argument by which a step finds them.
    pub(super) fn table(&mut self, partition: u16, table: Table) -> Bytes {
        let place = self.tables.entry((partition, table)).or_insert_with(|| {
            let place = text(self.keys.len() + 1);
            self.keys.extend(
                table.names().iter().map(|name| format::partition_key(self.cluster, partition, name)),
            );
            place
        });
        place.clone()
    }

    /// The same for the keys of a job's own.
    pub(super) fn job_keys(&mut self, id: &JobId) -> Bytes {
        let place = self.jobs.entry(id.clone()).or_insert_with(|| {
            let place = text(self.keys.len() + 1);
            self.keys.extend(job_format::own_keys(self.cluster, id));
            place
        });
        place.clone()
    }

    pub(super) fn arguments(&mut self, arguments: impl IntoIterator<Item = Bytes>) -> &mut Self {
        self.arguments.extend(arguments);
        self
    }

    /// Adds a call of the function `step.<name>`, which `part` defines.
    pub(super) fn step(&mut self, part: Part, name: &'static str, arguments: impl AsRef<[Bytes]>) {
        let arguments = arguments.as_ref();
        self.parts |= part.bits();
        self.arguments.extend([name.into(), text(arguments.len())]);
        self.arguments.extend_from_slice(arguments);
    }

    pub(super) fn command(&self) -> RedisCommand {
        let parts = TEXTS.iter().enumerate().filter(|(at, _)| self.parts & (1 << at) != 0);
        let code: String = parts.map(|(_, text)| text.as_str()).collect();
        let command = RedisCommand::new("EVAL").arg(code).arg(self.keys.len().to_string());
        self.arguments.iter().fold(self.keys.iter().fold(command, RedisCommand::arg), RedisCommand::arg)
    }
}

/// Returns an argument.
#[expect(clippy::needless_pass_by_value, reason = "most values are numbers")]
pub(super) fn text(value: impl ToString) -> Bytes {
    value.to_string().into()
}

/// Returns an argument that is empty for false.
pub(super) fn flag(value: bool) -> Bytes {
    if value { "1" } else { "" }.into()
}
