//! The connections of a store: one for reads and hints, and up to two for commits, so that one batch is decided while
//! the other waits for the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_core::postgres::{
    Access, Installation, Parameter, PostgresDatabase, PostgresError, PostgresLink, Row, Updates,
};
use quark_core::{Error, ErrorKind, PostgresUrl, Result};

use super::STORE_PART;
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
}

impl Links {
    pub(super) fn new(url: &PostgresUrl, cluster: &str, options: StoreOptions) -> Result<Self> {
        let known = KnownId::default();
        let check_id = Box::new(move |id: Option<&str>| match id {
            Some(id) => known.check(id),
            None => known.get().map_or(Ok(()), |_| Err(EMPTIED.to_owned())),
        });
        let installation = Installation::new(
            &STORE_PART,
            ANSWER_LIMIT,
            check_id,
            Updates::OnRequest { cluster: cluster.to_owned() },
        );
        let database = PostgresDatabase::new("storage", url, options.postgres_credentials, installation)?;
        let writes =
            [(); WRITERS].map(|()| (PostgresLink::new(Arc::clone(&database), true), AtomicUsize::new(0)));
        let reads = PostgresLink::new(database, false).into();
        Ok(Self { reads, writes, url: url.to_string() })
    }

    /// Adds the URL to an error.
    pub(super) fn named(&self, error: &Error) -> Error {
        let kind = if error.kind() == ErrorKind::Incompatible {
            error.kind()
        } else {
            ErrorKind::StorageUnavailable
        };
        Error::new(kind, self.unavailable(error.message()).message())
            .with_delivered(error.delivered())
            .with_retryable(error.is_retryable())
    }

    pub(super) fn unavailable(&self, problem: &str) -> Error {
        unavailable(&self.url, problem)
    }

    pub(super) fn reads(&self) -> &Arc<PostgresLink> {
        &self.reads
    }

    /// Creates the store if there is none, and returns its id.
    pub(super) async fn prepare(&self) -> std::result::Result<String, PostgresError> {
        self.writes[0].0.prepare().await
    }

    /// See [`PostgresLink::update`].
    pub(super) async fn update(&self) -> std::result::Result<(), PostgresError> {
        self.writes[0].0.update().await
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
