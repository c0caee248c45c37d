//! The connections of a store: one for reads and hints, and up to two for commits, so that one batch is decided while
//! the other waits for the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quark_core::postgres::{
    Access, Installation, Parameter, PostgresDatabase, PostgresError, PostgresLink, Row,
};
use quark_core::{Error, PostgresUrl, Result};
use tokio::sync::Mutex;

use super::{STORE_PART, rows};
use crate::storage::{KnownId, StoreOptions, unavailable};

/// The time limit of a statement. Above the 4 s for which a commit waits for a lock, and so low that a commit can be sent twice.
const ANSWER_LIMIT: Duration = Duration::from_secs(8);
/// The number of connections for commits.
pub(super) const WRITERS: usize = 2;
const EMPTIED: &str = "has lost the schema quark, and with it the states of actors; bring it back, or restart all silos to begin anew";

pub(super) struct Links {
    reads: Arc<PostgresLink>,
    /// Each with the number of its statements under way.
    writes: [(PostgresLink, AtomicUsize); WRITERS],
    /// Without the password, for errors.
    url: String,
    has_functions_for_starts: AtomicBool,
    /// When the server was last asked for those. Locked during the question, so that those who wait share the next one.
    asked_for_functions: Mutex<Option<Instant>>,
}

impl Links {
    pub(super) fn new(url: &PostgresUrl, options: StoreOptions) -> Result<Self> {
        let known = KnownId::default();
        let check_id = Box::new(move |id: Option<&str>| match id {
            Some(id) => known.check(id),
            None => known.get().map_or(Ok(()), |_| Err(EMPTIED.to_owned())),
        });
        let installation = Installation::new(&STORE_PART, ANSWER_LIMIT, check_id, options.may_update);
        let database = PostgresDatabase::new("storage", url, options.postgres_credentials, installation)?;
        let writes =
            [(); WRITERS].map(|()| (PostgresLink::new(Arc::clone(&database), true), AtomicUsize::new(0)));
        let reads = PostgresLink::new(database, false).into();
        Ok(Self {
            reads,
            writes,
            url: url.to_string(),
            has_functions_for_starts: AtomicBool::new(false),
            asked_for_functions: Mutex::default(),
        })
    }

    /// Adds the URL to an error.
    pub(super) fn named(&self, error: &Error) -> Error {
        self.unavailable(error.message())
            .with_delivered(error.delivered())
            .with_retryable(error.is_retryable())
    }

    pub(super) fn unavailable(&self, problem: &str) -> Error {
        unavailable(&self.url, problem)
    }

    pub(super) fn reads(&self) -> &Arc<PostgresLink> {
        &self.reads
    }

    /// Returns false before format 13, which a program without a silo may meet, and for a role that may not call those functions.
    pub(super) async fn has_functions_for_starts(&self) -> Result<bool> {
        const ASK: &str =
            "SELECT has_function_privilege(to_regproc('quark.store_starts_13')::oid, 'EXECUTE') IS TRUE";
        if self.has_found_functions_for_starts() {
            return Ok(true);
        }
        let (wanted, mut asked) = (Instant::now(), self.asked_for_functions.lock().await);
        if asked.is_none_or(|asked| asked <= wanted) && !self.has_found_functions_for_starts() {
            let (began, rows) = (Instant::now(), self.reads.read(ASK, &[]).await?);
            let has_them = rows.first().map_or(Ok(false), |row| rows::field(row, 0))?;
            self.has_functions_for_starts.store(has_them, Ordering::Relaxed);
            *asked = Some(began);
        }
        Ok(self.has_found_functions_for_starts())
    }

    /// Returns true once [`has_functions_for_starts`](Self::has_functions_for_starts) has.
    pub(super) fn has_found_functions_for_starts(&self) -> bool {
        self.has_functions_for_starts.load(Ordering::Relaxed)
    }

    /// Creates the store if there is none, and returns its id.
    pub(super) async fn prepare(&self) -> std::result::Result<String, PostgresError> {
        self.writes[0].0.prepare().await
    }

    /// Sends a statement once, on the connection that has less to do.
    pub(super) async fn write(
        &self,
        access: Access,
        sql: &str,
        values: &[&dyn Parameter],
    ) -> std::result::Result<Vec<Row>, PostgresError> {
        let load = |at: usize| self.writes[at].1.load(Ordering::Relaxed);
        let at = usize::from(load(1) < load(0));
        let ((link, busy), (other, _)) = (&self.writes[at], &self.writes[1 - at]);
        let _busy = Busy::new(busy);
        match link.connect().await {
            Ok(()) => link.write(access, sql, values).await,
            // The server may only be out of connections.
            Err(_) if other.is_open() => other.write(access, sql, values).await,
            Err(error) => Err(error),
        }
    }
}

struct Busy<'a>(&'a AtomicUsize);

impl<'a> Busy<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
