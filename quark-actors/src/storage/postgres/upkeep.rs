//! The work beside reads and commits: sweeps, and the look for what keeps the server's vacuum from freeing their rows.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quark_core::Result;
use tokio::time::Instant;

use super::links::Links;
use super::rows::field;

/// Finds what holds the oldest snapshot, if 100,000 transactions have come after it. A role sees no times of other roles' sessions.
const OLDEST_SNAPSHOT: &str = "SELECT holder, age::int8 FROM (
    SELECT format('the transaction of process %s (user %s, application %L)', pid, usename, application_name),
        greatest(age(backend_xmin), age(backend_xid))
    FROM pg_stat_activity WHERE usename IS NOT NULL AND (datname = current_database() OR datname IS NULL)
    UNION ALL SELECT format('the replication slot %s', slot_name), age(xmin) FROM pg_replication_slots
    UNION ALL SELECT format('the prepared transaction %L', gid), age(transaction) FROM pg_prepared_xacts
        WHERE database = current_database()
) holders (holder, age) WHERE age > 100000 ORDER BY age DESC LIMIT 1";

pub(super) struct Upkeep {
    links: Arc<Links>,
    /// This process has asked for the id, or has written. Until then, it changes nothing.
    is_allowed: AtomicBool,
    running: Arc<tokio::sync::Mutex<()>>,
    problem: Mutex<Option<String>>,
}

impl Upkeep {
    pub(super) fn new(links: Arc<Links>) -> Self {
        Self { links, is_allowed: AtomicBool::new(false), running: Arc::default(), problem: Mutex::default() }
    }

    pub(super) fn allow(&self) {
        self.is_allowed.store(true, Ordering::Relaxed);
    }

    pub(super) fn problem(&self) -> MutexGuard<'_, Option<String>> {
        self.problem.lock().expect("no panic while locked")
    }

    /// Begins a round in the background, unless one is running. It ends with the store.
    pub(super) fn begin(self: &Arc<Self>) {
        let running = self.running.clone().try_lock_owned();
        let (Ok(running), true) = (running, self.is_allowed.load(Ordering::Relaxed)) else { return };
        let this = Arc::downgrade(self);
        tokio::spawn(async move {
            // The reads and commits report the same errors.
            let (_running, mut is_first) = (running, true);
            while let Some(this) = this.upgrade() {
                if std::mem::take(&mut is_first) && this.look().await.is_err() {
                    return;
                }
                let began = Instant::now();
                if !this.sweep().await.unwrap_or(false) {
                    return;
                }
                drop(this);
                // Leaves half of the connection's time to commits.
                tokio::time::sleep(began.elapsed()).await;
            }
        });
    }

    async fn look(&self) -> Result<()> {
        self.links.reads().check().await?;
        let rows = self.links.reads().read(OLDEST_SNAPSHOT, &[]).await?;
        *self.problem() = match rows.first() {
            Some(row) => Some(format!(
                "{} keeps vacuum from freeing rows, so tables grow and messages get slower; end it",
                field::<&str>(row, 0)?
            )),
            None => None,
        };
        Ok(())
    }

    /// Returns true if something may be left.
    async fn sweep(&self) -> Result<bool> {
        self.links.write("SELECT quark.sweep_1()", &[]).await?.first().map_or(Ok(false), |row| field(row, 0))
    }
}
