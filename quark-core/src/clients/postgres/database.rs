//! A part of the schema `quark` in a database, reached through connections that are opened when they are needed.
//!
//! 1. Every new connection leads to a primary, and has checked the part's format and id.
//! 2. Reads never create the part or change its format; they find nothing without it.
//! 3. All connections lead to the server that the newest one has found, so that no read goes to a former primary.

use std::sync::atomic::{AtomicI32, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use futures_util::stream::BoxStream;
use tokio_postgres::Row;

use super::connection::{Access, Connection};
use super::dialer::Dialer;
use super::error::{Cause, PostgresError};
use super::installation::{Installation, Installed};
use super::parameter::Parameter;
use crate::clients::url::postgres::Server;
use crate::clients::{PostgresCredentials, PostgresUrl};
use crate::types::error::Error;

type Result<T> = std::result::Result<T, PostgresError>;

/// The time limit of an attempt to connect to one server, unless the URL has one.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// Statements fail at once for this long after a failed attempt to connect. Otherwise each would make one of its own.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

const DESCRIBE: &str = "SELECT pg_is_in_recovery(), current_setting('transaction_read_only') = 'on',
    current_setting('transaction_isolation') = 'read committed', current_setting('server_encoding'),
    (extract(epoch FROM pg_postmaster_start_time()) * 1e6)::int8, current_setting('server_version_num')::int4 / 10000,
    pg_backend_pid()";
/// Finds commits that were given up, and still wait for a standby. More of them would only use up the connections.
const STALLED: &str =
    "SELECT FROM pg_stat_activity WHERE usename = current_user AND datname = current_database()
    AND wait_event = 'SyncRep' AND query_start < now() - interval '5 s' LIMIT 1";

/// What the connections to a part have in common.
pub struct PostgresDatabase {
    dialer: Dialer,
    installation: Installation,
    /// The place in the URL of the server that was found last. It is tried first.
    last_server: AtomicUsize,
    /// The time at which that server was started, which tells it from others at the same address.
    started: AtomicI64,
}

impl PostgresDatabase {
    /// `argument` is the name of the setting with the URL, for errors.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the variables `PG…` or the certificates cannot be used, or if there are two passwords.
    pub fn new(
        argument: &str,
        url: &PostgresUrl,
        credentials: Option<PostgresCredentials>,
        installation: Installation,
    ) -> std::result::Result<Arc<Self>, Error> {
        if credentials.is_some() && url.get("password").is_some() {
            return Err(Error::invalid(
                "postgres_credentials",
                "",
                &format!("the URL of {argument} has a password too"),
            ));
        }
        let invalid = |problem: String| Error::invalid(argument, url.to_string(), &problem);
        let dialer = Dialer::new(url.clone(), credentials).map_err(invalid)?;
        let (last_server, started) = Default::default();
        Ok(Arc::new(Self { dialer, installation, last_server, started }))
    }

    /// Tries the servers one after another, and each at all of its addresses. One that is set to be read-only comes last.
    async fn connect(&self, awaits_standbys: bool) -> Result<Session> {
        let url = self.dialer.url();
        let (servers, limit) = (url.servers(), url.connect_timeout().unwrap_or(CONNECT_LIMIT));
        let late = |to| PostgresError::new(Cause::Outage, format!("no answer within {limit:?} to {to}"));
        let first = self.last_server.load(Ordering::Relaxed);
        let (mut errors, mut found) = (Vec::new(), None);
        'servers: for at in (first..servers.len()).chain(0..first) {
            let addresses = tokio::time::timeout(limit, self.dialer.resolve(&servers[at])).await;
            let addresses = addresses.unwrap_or_else(|_| Err(late("the look-up of its name")));
            let addresses = addresses.map_err(|error| errors.push((at, None, error))).unwrap_or_default();
            let has_several = addresses.len() > 1;
            for server in addresses {
                let opened = tokio::time::timeout(limit, self.open(&server, awaits_standbys)).await;
                match opened.unwrap_or_else(|_| Err(late("a new connection"))) {
                    Ok((session, true)) => found = found.or(Some((at, server, session))),
                    Ok((session, false)) => {
                        found = Some((at, server, session));
                        break 'servers;
                    }
                    Err(error) => errors.push((at, server.address.filter(|_| has_several), error)),
                }
            }
        }
        let Some((at, server, session)) = found else { return Err(joined(errors, &servers)) };
        self.dialer.prefer(server);
        self.last_server.store(at, Ordering::Relaxed);
        self.started.store(session.started, Ordering::Relaxed);
        Ok(session)
    }

    /// Also returns whether the session is read-only.
    async fn open(&self, server: &Server, awaits_standbys: bool) -> Result<(Session, bool)> {
        let mut connection = self.dialer.dial(server).await?;
        let limit = self.installation.limit();
        let describe = format!("{DESCRIBE}, ({})", PostgresUrl::OTHER_SCHEMA);
        let rows = connection.query(Access::Read, &describe, &[], limit).await?;
        let row = rows.first().ok_or_else(|| PostgresError::unreadable("description"))?;
        connection.set_server_process(row.try_get(6)?);
        if row.try_get(0)? {
            return Err(PostgresError::new(
                Cause::Outage,
                "is a read-only standby, and the primary is needed",
            ));
        }
        let encoding: &str = row.try_get(3)?;
        if !matches!(encoding, "UTF8" | "SQL_ASCII") {
            return Err(PostgresError::new(
                Cause::Setup,
                format!("the database has the encoding {encoding}, and UTF8 is needed"),
            ));
        }
        let (version, oldest): (i32, _) = (row.try_get(5)?, self.installation.part().oldest_server);
        if version < oldest {
            let problem = format!("is PostgreSQL {version}, and {oldest} or later is needed");
            return Err(PostgresError::new(Cause::Setup, problem));
        }
        if let Some(problem) = self.dialer.url().problem_of_schema(row.try_get(7)?) {
            return Err(PostgresError::new(Cause::Setup, problem));
        }
        if awaits_standbys {
            let stalled = connection.query(Access::Read, STALLED, &[], limit).await;
            if !stalled.or_else(PostgresError::unless_forbidden)?.is_empty() {
                let problem = "commits wait for a synchronous standby that does not answer; see synchronous_standby_names";
                return Err(PostgresError::new(Cause::Outage, problem));
            }
        }
        if !row.try_get::<_, bool>(2)? {
            connection.override_isolation();
        }
        Ok((Session { connection, started: row.try_get(4)?, format: AtomicI32::new(0) }, row.try_get(1)?))
    }
}

/// Joins the errors of several servers, each with its place in the URL, and with its address if its name has several.
///
/// The result is permanent only if each server has a permanent error. One at any of its addresses counts, because a server often
/// listens at only one of them, as for `localhost`.
fn joined(mut errors: Vec<(usize, Option<String>, PostgresError)>, servers: &[Server]) -> PostgresError {
    errors.sort_by_key(|(at, ..)| *at);
    let is_permanent = (errors.chunk_by(|one, next| one.0 == next.0))
        .all(|of_server| of_server.iter().any(|(.., error)| error.is_permanent()));
    let named = |(at, address, error): &(usize, Option<String>, PostgresError)| match (address, servers) {
        (Some(address), _) => format!("{} at {address}: {error}", servers[*at]),
        (None, [_]) => error.to_string(),
        (None, _) => format!("{}: {error}", servers[*at]),
    };
    let message = errors.iter().map(named).collect::<Vec<_>>().join("; ");
    PostgresError::new(if is_permanent { Cause::Setup } else { Cause::Outage }, message)
}

async fn again_if_disconnected<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    let read = match attempt().await {
        Err(error) if error.cause() == Cause::Disconnect => attempt().await,
        read => read,
    };
    read.map_err(|error| error.in_doubt(false))
}

struct Session {
    connection: Connection,
    /// When its server was started.
    started: i64,
    /// The format in which the part has passed the checks, or 0.
    format: AtomicI32,
}

impl Session {
    fn format(&self) -> i32 {
        self.format.load(Ordering::Relaxed)
    }

    /// Takes what a look at the part has found, and fails unless this program may use it.
    fn check(&self, installation: &Installation, found: Result<Option<Installed>>) -> Result<()> {
        let format = found.and_then(|found| {
            found.map_or(Ok(0), |found| installation.check_format(&found).map(|()| found.format))
        });
        self.format.store(*format.as_ref().unwrap_or(&0), Ordering::Relaxed);
        format.map(drop)
    }

    async fn find(&self, installation: &Installation) -> Result<()> {
        self.check(installation, installation.find(&self.connection).await)
    }
}

/// One connection to a part, which is opened again after it has failed.
pub struct PostgresLink {
    database: Arc<PostgresDatabase>,
    awaits_standbys: bool,
    current: Mutex<Option<Arc<Session>>>,
    /// The last attempt, if it failed. Locked during an attempt.
    failure: tokio::sync::Mutex<Option<(Instant, PostgresError)>>,
}

impl PostgresLink {
    /// `awaits_standbys` is true if its writes wait for synchronous standbys.
    #[must_use]
    pub fn new(database: Arc<PostgresDatabase>, awaits_standbys: bool) -> Self {
        Self { database, awaits_standbys, current: Mutex::default(), failure: tokio::sync::Mutex::default() }
    }

    /// Opens the connection, unless it is open.
    ///
    /// # Errors
    /// The reason why none of the servers can be used.
    pub async fn connect(&self) -> Result<()> {
        self.session().await.map(drop)
    }

    /// Returns true if a statement would not have to wait for a connection.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.open().is_some()
    }

    /// Checks the format and the id again.
    ///
    /// # Errors
    /// Those that the next statement will meet.
    pub async fn check(&self) -> Result<()> {
        self.session().await?.find(&self.database.installation).await
    }

    /// Creates the part if necessary, checks the rights to write it, and returns its id. It may still need an [update](Self::update).
    ///
    /// # Errors
    /// None is in doubt.
    pub async fn prepare(&self) -> Result<String> {
        let prepared = async {
            let (session, installation) = (self.session().await?, &self.database.installation);
            let found = installation.find_or_create(&session.connection).await?;
            let (id, is_current) = (found.id.clone(), found.format == installation.part().format);
            let _ = session.check(installation, Ok(Some(found)));
            if is_current {
                installation.check_rights(&session.connection).await?;
            }
            Ok(id)
        };
        prepared.await.map_err(|error: PostgresError| error.in_doubt(false))
    }

    /// Returns the part as the database has it, in this format or an earlier one.
    ///
    /// # Errors
    /// None is in doubt.
    pub async fn installed(&self) -> Result<Option<Installed>> {
        let attempt = || async { self.database.installation.find(&self.session().await?.connection).await };
        again_if_disconnected(attempt).await
    }

    /// Brings the layout of the part to this format. The caller has made sure that no silo of its cluster uses an earlier one.
    ///
    /// # Errors
    /// None is in doubt: the update may be repeated.
    pub async fn update(&self) -> Result<()> {
        let updated = async { self.database.installation.update(&self.session().await?.connection).await };
        updated.await.map_err(|error| error.in_doubt(false))
    }

    /// Runs a `SELECT` that only reads. It has no rows if the part does not exist.
    ///
    /// # Errors
    /// None is in doubt.
    pub async fn read(&self, sql: &str, values: &[&dyn Parameter]) -> Result<Vec<Row>> {
        self.ask(sql, values, true).await
    }

    /// Returns the time on the server's clock.
    ///
    /// # Errors
    /// None is in doubt.
    pub async fn now(&self) -> Result<SystemTime> {
        let rows = self.ask("SELECT clock_timestamp()", &[], false).await?;
        Ok(rows.first().ok_or_else(|| PostgresError::unreadable("clock"))?.try_get(0)?)
    }

    /// Runs a `SELECT` of one string that needs no table of the part.
    ///
    /// # Errors
    /// None is in doubt.
    pub async fn read_text(&self, sql: &str) -> Result<Option<String>> {
        let rows = self.ask(sql, &[], false).await?;
        Ok(rows.first().ok_or_else(|| PostgresError::unreadable("text"))?.try_get(0)?)
    }

    /// See [`Connection::listen`].
    pub(super) async fn listen(&self, channel: &str) -> Option<BoxStream<'static, String>> {
        self.session().await.ok()?.connection.listen(channel, self.database.installation.limit()).await
    }

    pub(super) async fn unlisten(&self) {
        if let Some(session) = self.open() {
            session.connection.unlisten(self.database.installation.limit()).await;
        }
    }

    /// Tries twice if the connection has ended.
    pub(super) async fn ask(
        &self,
        sql: &str,
        values: &[&dyn Parameter],
        needs_part: bool,
    ) -> Result<Vec<Row>> {
        let attempt = || async {
            let (session, installation) = (self.session().await?, &self.database.installation);
            if needs_part && session.format() == 0 {
                session.find(installation).await?;
                if session.format() == 0 {
                    return Ok(Vec::new());
                }
            }
            session.connection.query(Access::Read, sql, values, installation.limit()).await
        };
        again_if_disconnected(attempt).await
    }

    /// Sends a `SELECT` that writes, once. Creates the part first if necessary.
    ///
    /// # Errors
    /// In doubt if the statement may have taken effect.
    pub async fn write(&self, access: Access, sql: &str, values: &[&dyn Parameter]) -> Result<Vec<Row>> {
        let (session, installation) = (self.session().await?, &self.database.installation);
        if session.format() < installation.part().format {
            let found = Box::pin(installation.find_or_create(&session.connection)).await;
            session.check(installation, found.map(Some)).map_err(|error| error.in_doubt(false))?;
        }
        session.connection.query(access, sql, values, installation.limit()).await
    }

    async fn session(&self) -> Result<Arc<Session>> {
        if let Some(session) = self.open() {
            return Ok(session);
        }
        let mut failure = self.failure.lock().await;
        if let Some(session) = self.open() {
            return Ok(session);
        }
        if let Some((_, error)) = failure.as_ref().filter(|(at, _)| at.elapsed() < RETRY_INTERVAL) {
            return Err(error.clone());
        }
        self.current().take();
        // Boxed, because it is large, and every statement would carry it.
        let session = Box::pin(self.database.connect(self.awaits_standbys)).await.map(Arc::new);
        *failure = session.as_ref().err().map(|error| (Instant::now(), error.clone()));
        *self.current() = session.as_ref().ok().cloned();
        session
    }

    fn open(&self) -> Option<Arc<Session>> {
        let started = self.database.started.load(Ordering::Relaxed);
        self.current().clone().filter(|session| session.started == started && session.connection.is_open())
    }

    fn current(&self) -> MutexGuard<'_, Option<Arc<Session>>> {
        self.current.lock().expect("no panic while locked")
    }
}
