//! What one measurement runs.

use std::fmt;

use super::calls::Library;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Program {
    Python,
    Rust,
    Cpp,
    /// Other software in Python, by its name in `bench.py`.
    Peer(&'static str),
    /// An echo through Quark or a peer, in the harness for calls.
    Calls(&'static Library),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    None,
    Sqlite,
    Redis,
    Postgres,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Case {
    pub(super) program: Program,
    /// The name of the work in the programs.
    pub(super) work: &'static str,
    pub(super) store: Store,
    pub(super) callers: u32,
    /// The number of actors, followers, rows, messages, steps, children, slots, names of tasks, or bytes of a call.
    pub(super) size: u32,
    /// Whether the silo has a process of its own, apart from the callers.
    pub(super) is_apart: bool,
}

impl Case {
    /// 64 callers in one process, and 1,000 actors in another.
    pub(super) fn new(program: Program, work: &'static str, store: Store) -> Self {
        Self { program, work, store, callers: 64, size: 1_000, is_apart: true }
    }

    pub(super) fn callers(self, callers: u32) -> Self {
        Self { callers, ..self }
    }

    pub(super) fn size(self, size: u32) -> Self {
        Self { size, ..self }
    }

    pub(super) fn in_one_process(self) -> Self {
        Self { is_apart: false, ..self }
    }

    /// Whether it compares a full store with a second one. Filling it takes too long to be repeated.
    pub(super) fn fills_a_store(&self) -> bool {
        self.work.starts_with("rows") || matches!(self.work, "backlog" | "transfer-restart")
    }

    pub(super) fn needs_temporal(&self) -> bool {
        matches!(self.program, Program::Peer("temporal" | "temporal-local"))
    }

    /// The number of times that it is measured, in turns with the other cases.
    pub(super) fn rounds(&self) -> usize {
        match self.work {
            _ if self.fills_a_store() => 1,
            // These count, and do not depend on the machine.
            "task-idle" | "task-rest" | "task-rows" | "memory" => 1,
            // This is a median already.
            "task-wait" => 1,
            // These are compared with other software, and use both cores, so they vary most.
            "call" | "notify" | "job" => 5,
            work if work.starts_with("task") || work.starts_with("transfer") => 5,
            _ => 3,
        }
    }

    /// The time of the measurement; for a backlog, the longest time in which it drains.
    pub(super) fn seconds(&self) -> f64 {
        match self.work {
            "backlog" => 10.0,
            "call" | "notify" => 1.0,
            "task-backlog" | "task-bulk" | "task-bulk-def" | "task-bulk-pool" => 2.5,
            "task-idle" | "task-rest" => 20.0,
            "task-rows" => 6.0,
            "task-start" => 1.8,
            "task-wait" => 6.0,
            "job" if self.needs_temporal() => 3.0,
            "job" if self.callers > 1 => 1.8,
            work if work.starts_with("transfer") || self.size > 1_000 => 1.8,
            _ => 0.6,
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { program, work, store, callers, size, is_apart } = self;
        let place = if *is_apart { "two processes" } else { "one process" };
        write!(f, "{program}, {work}, {store}, {callers} callers, size {size}, {place}")
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Python => "Python",
            Self::Rust => "Rust",
            Self::Cpp => "C++",
            Self::Peer(name) => name,
            Self::Calls(library) => library.label(),
        })
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "no store",
            Self::Sqlite => "SQLite",
            Self::Redis => "Redis",
            Self::Postgres => "PostgreSQL",
        })
    }
}
