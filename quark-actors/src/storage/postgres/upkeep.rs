//! The work beside reads and commits: sweeps, and the look for what keeps the server's vacuum from freeing their rows.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quark_core::postgres::{Access, PostgresError};
use tokio::time::Instant;

use super::links::Links;
use crate::storage::STORAGE;

/// The server's views of what can hold vacuum back, each with a statement that lists the holders and the ages of their snapshots. A
/// running `VACUUM` has a snapshot, but holds nothing back.
const HOLDERS: [(&str, &str); 3] = [
    (
        "pg_stat_activity",
        "SELECT format('the transaction of process %s (user %s, application %L)', pid, usename, application_name),
            greatest(age(backend_xmin), age(backend_xid))
        FROM pg_stat_activity WHERE usename IS NOT NULL AND (datname = current_database() OR datname IS NULL)
            AND coalesce(leader_pid, pid) NOT IN (SELECT pid FROM pg_stat_progress_vacuum)",
    ),
    ("pg_replication_slots", "SELECT format('the replication slot %s', slot_name), age(xmin) FROM pg_replication_slots"),
    (
        "pg_prepared_xacts",
        "SELECT format('the prepared transaction %L', gid), age(transaction) FROM pg_prepared_xacts
        WHERE database = current_database()",
    ),
];
/// The number of later transactions from which a holder is named.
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
    /// What holds vacuum back.
    holder: Option<String>,
    /// Why the sweep cannot run.
    obstacle: Option<String>,
    /// The views that the role may not read.
    hidden: Vec<&'static str>,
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
            Findings { holder: Some(holder), .. } => Some(format!(
                "{holder} keeps vacuum from freeing rows, so tables grow and messages get slower; end it"
            )),
            _ => None,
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
        let mut oldest = None;
        for (view, holders) in HOLDERS {
            if self.findings().hidden.contains(&view) {
                continue;
            }
            let sql = format!(
                "SELECT age, holder FROM ({holders}) holders (holder, age) WHERE age > $1 ORDER BY age DESC LIMIT 1"
            );
            match self.links.reads().read(&sql, &[&OLD]).await {
                Err(error) if error.is_forbidden() => {
                    tracing::info!(target: STORAGE, view,
                        "the role may not read this view of PostgreSQL, so the health cannot name all that holds vacuum back");
                    self.findings().hidden.push(view);
                }
                rows => {
                    for row in rows? {
                        oldest = oldest.max(Some((row.try_get::<_, i32>(0)?, row.try_get::<_, String>(1)?)));
                    }
                }
            }
        }
        self.findings().holder = oldest.map(|(_, holder)| holder);
        Ok(())
    }

    /// Returns true if something may be left.
    async fn sweep(&self) -> bool {
        let swept = self.links.write(Access::Write, "SELECT quark.sweep_4()", &[]).await;
        let obstacle = swept.as_ref().err().filter(|error| error.is_forbidden() || error.is_about_data());
        self.findings().obstacle = obstacle.map(PostgresError::to_string);
        swept.is_ok_and(|rows| rows.iter().any(|row| row.try_get(0).is_ok_and(|has_more| has_more)))
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("no panic while locked")
    }
}
