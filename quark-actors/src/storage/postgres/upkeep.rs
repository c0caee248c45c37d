//! The work beside reads and commits: sweeps, and the look for what keeps the server's vacuum from freeing their rows.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quark_core::postgres::{Access, PostgresError};
use tokio::time::Instant;

use super::links::Links;
use crate::storage::STORAGE;

/// The server's views of what can hold vacuum back, each with a statement that lists the holders, the ages of their snapshots, and
/// whether they are its cause: all later snapshots are as old as a transaction that has written and is still open, in any database. A
/// running `VACUUM` has a snapshot, but holds nothing back.
const HOLDERS: [(&str, &str); 3] = [
    (
        "pg_stat_activity",
        "SELECT format('the transaction of process %s (user %s, application %L)', pid, usename, application_name), held.*
        FROM pg_stat_activity, LATERAL (VALUES (age(backend_xid), true), (age(backend_xmin), false)) held (age, is_cause)
        WHERE usename IS NOT NULL AND (is_cause OR datname = current_database() OR datname IS NULL) AND pid <> pg_backend_pid()
            AND coalesce(leader_pid, pid) NOT IN (SELECT pid FROM pg_stat_progress_vacuum)",
    ),
    ("pg_replication_slots", "SELECT format('the replication slot %s', slot_name), age(xmin), false FROM pg_replication_slots"),
    ("pg_prepared_xacts", "SELECT format('the prepared transaction %L', gid), age(transaction), true FROM pg_prepared_xacts"),
];
/// The number of later transactions from which a holder is named. Tasks share theirs, so it is also named once it slows their reads.
const OLD: i32 = 100_000;

pub(super) struct Upkeep {
    links: Arc<Links>,
    /// This process has asked for the id, or has written. Until then, it changes nothing.
    is_allowed: AtomicBool,
    running: Arc<tokio::sync::Mutex<()>>,
    findings: Mutex<Findings>,
}

#[derive(Default)]
struct Findings {
    holder: Option<Holder>,
    /// The last reads of tasks have passed over many rows that vacuum cannot free.
    has_slow_reads: bool,
    /// Why the sweep cannot run.
    obstacle: Option<String>,
    /// The views that the role may not read.
    hidden: Vec<&'static str>,
}

/// What holds vacuum back most.
struct Holder {
    text: String,
    age: i32,
    /// Once it does, it stays so until its end. Single reads may be fast meanwhile.
    does_harm: bool,
}

impl Upkeep {
    pub(super) fn new(links: Arc<Links>) -> Self {
        Self {
            links,
            is_allowed: AtomicBool::new(false),
            running: Arc::default(),
            findings: Mutex::default(),
        }
    }

    pub(super) fn allow(&self) {
        self.is_allowed.store(true, Ordering::Relaxed);
    }

    pub(super) fn problem(&self) -> Option<String> {
        match &*self.findings() {
            Findings { obstacle: Some(obstacle), .. } => {
                Some(format!("keys and rows that have ended cannot be deleted: {obstacle}"))
            }
            Findings { holder: Some(Holder { text, does_harm: true, .. }), .. } => Some(format!(
                "{text} keeps vacuum from freeing rows, so tables grow, and tasks and messages get slower; end it unless it is a backup"
            )),
            _ => None,
        }
    }

    pub(super) fn set_slow_reads(self: &Arc<Self>, has_slow_reads: bool) {
        let mut findings = self.findings();
        if !std::mem::replace(&mut findings.has_slow_reads, has_slow_reads) && has_slow_reads {
            // The last look may have come before the cause.
            self.begin();
        }
    }

    /// Begins a round in the background, unless one is running. It ends with the store.
    pub(super) fn begin(self: &Arc<Self>) {
        let running = self.running.clone().try_lock_owned();
        let (Ok(running), true) = (running, self.is_allowed.load(Ordering::Relaxed)) else { return };
        let this = Arc::downgrade(self);
        tokio::spawn(async move {
            let (_running, mut is_first) = (running, true);
            while let Some(this) = this.upgrade() {
                if std::mem::take(&mut is_first) {
                    // The reads and commits report the same errors.
                    if this.links.reads().check().await.is_err() {
                        return;
                    }
                    let _ = this.look().await;
                }
                let began = Instant::now();
                if !this.sweep().await {
                    return;
                }
                drop(this);
                // Leaves half of the connection's time to commits.
                tokio::time::sleep(began.elapsed()).await;
            }
        });
    }

    async fn look(&self) -> Result<(), PostgresError> {
        let mut oldest = None::<(i32, bool, String)>;
        for (view, holders) in HOLDERS {
            if self.findings().hidden.contains(&view) {
                continue;
            }
            let sql = format!(
                "SELECT age, is_cause, holder FROM ({holders}) holders (holder, age, is_cause) WHERE age > 0 ORDER BY 1 DESC, 2 DESC LIMIT 1"
            );
            match self.links.reads().read(&sql, &[]).await {
                Err(error) if error.is_forbidden() => {
                    tracing::info!(target: STORAGE, view,
                        "the role may not read this view of PostgreSQL, so the health cannot name all that holds vacuum back");
                    self.findings().hidden.push(view);
                }
                rows => {
                    for row in rows? {
                        oldest = oldest.max(Some((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?)));
                    }
                }
            }
        }
        let mut findings = self.findings();
        let harmful = findings.holder.take().filter(|holder| holder.does_harm);
        findings.holder = oldest.map(|(age, _, text)| {
            let is_known = harmful.is_some_and(|holder| holder.text == text && holder.age <= age);
            Holder { text, age, does_harm: is_known || age > OLD || findings.has_slow_reads }
        });
        Ok(())
    }

    /// Returns true if something may be left.
    async fn sweep(&self) -> bool {
        let swept = self.links.write(Access::Write, "SELECT quark.sweep()", &[]).await;
        let obstacle = swept.as_ref().err().filter(|error| error.is_forbidden() || error.is_about_data());
        self.findings().obstacle = obstacle.map(PostgresError::to_string);
        swept.is_ok_and(|rows| rows.iter().any(|row| row.try_get(0).is_ok_and(|has_more| has_more)))
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("no panic while locked")
    }
}
