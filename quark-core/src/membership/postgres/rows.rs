//! The rows of silos in PostgreSQL: the statements that call the functions of `membership.sql`.
//!
//! Subscribers read a table of events on the same connection: after a hint, and at intervals, because a pooler passes none on.
//!
//! A copy of the database has the rows of silos that run on the original. So each row ends with its *place*, and one from another
//! place counts as missing. A restart or a failover also changes the place, after which the silos write their rows again.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::MEMBERSHIP_PART;
use super::pieces::PostgresPieces;
use crate::clients::PostgresUrl;
use crate::clients::postgres::{
    Access, Cause, FromSql, Installation, Parameter, PostgresDatabase, PostgresError, PostgresHints,
    PostgresLink, Row, Updates,
};
use crate::hints::{Hint, Hints, Listener};
use crate::membership::failure_detector::SiloRow;
use crate::membership::shared_rows::agent::{MAX_OVERDUE, VOTE_TTL};
use crate::membership::shared_rows::change_log::{ChangeRecord, ChangeSet};
use crate::membership::shared_rows::store::{
    Announcement, MembershipStore, StoreBackend, StoreState, Subscription, WriteOutcome, millis,
};
use crate::membership::shared_rows::store_error::{StoreError, StoreResult};
use crate::membership::shared_rows::unreadable_rows::UnreadableRows;
use crate::membership::{MembershipConfig, ViewPublisher};
use crate::metrics::Durations;
use crate::relay::{Relay, Waiting};
use crate::silo_info::SiloInfo;
use crate::types::error::{ErrorKind, Result};
use crate::types::names::SiloId;

/// The time limit of a statement.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The pause between two polls at rest, and that of a [calm](Listener::is_calm) subscriber.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CALM_INTERVAL: Duration = Duration::from_secs(1);
/// The topic of the hint at an event.
const EVENT: &str = "event";
/// The pause for [`LIVELY_FOR`] after a vote or a message, when more are likely to follow.
const LIVELY_INTERVAL: Duration = Duration::from_millis(15);
const LIVELY_FOR: Duration = Duration::from_millis(300);
/// In a large cluster, the pause is at least this for each silo, up to a second. So all silos together poll 300 times a second.
const PAUSE_PER_SILO: Duration = Duration::from_micros(3_333);

/// The end of a row's JSON, with the database and the start of its server.
macro_rules! place {
    () => {
        r#"(SELECT ',"place":"' || oid::text || '@' || floor(date_part('epoch', pg_postmaster_start_time()) * 1000)::int8::text || '"}'
        FROM pg_database WHERE datname = current_database())"#
    };
}
/// Its beginning. The rows of earlier versions have none.
const PLACE: &str = r#","place":""#;

const STATE: &str = concat!("SELECT (SELECT version FROM quark.cluster WHERE cluster = $1),
    ARRAY(SELECT id FROM quark.silo WHERE cluster = $1 AND seen <= quark.clock_1() - $3 ORDER BY seen LIMIT $4),
    (SELECT info FROM quark.silo WHERE cluster = $1 AND id = $2 AND expires > quark.clock_1()),
    (SELECT counter FROM quark.incarnation WHERE cluster = $1 AND id = $2), ", place!(), ",
    (SELECT count(*) FROM quark.silo WHERE cluster = $1)");
const ROWS: &str = concat!(
    "SELECT (SELECT info FROM quark.silo WHERE cluster = $1 AND id = wanted AND expires > quark.clock_1()),
    (SELECT counter FROM quark.incarnation WHERE cluster = $1 AND id = wanted), ",
    place!(),
    " FROM unnest($2) wanted"
);
/// The second column sees the row as it was before the write.
const WRITE: &str = concat!(
    "SELECT rival, is_refreshed AND EXISTS (SELECT FROM quark.silo WHERE cluster = $1 AND id = $2 AND strpos(info, ",
    place!(),
    ") > 0) FROM quark.write_silo_1($1, $2, left($3, -1) || ",
    place!(),
    ", $4, $5, $6, $7)"
);
const CHANGES: &str = "SELECT version, before, after, silo FROM quark.cluster c
    LEFT JOIN quark.event e ON e.cluster = $1 AND silo IS NOT NULL AND before >= $2 WHERE c.cluster = $1";
/// A row from another place counts as written when the server started, so that a start gives its silo the time to write it again.
const INDEX: &str = concat!(
    "SELECT id, quark.clock_1() - CASE WHEN expires > quark.clock_1() AND strpos(info, $2) > 0 AND strpos(info, ",
    place!(),
    ") = 0 THEN greatest(seen, floor(date_part('epoch', pg_postmaster_start_time()) * 1000)::int8) ELSE seen END
    FROM quark.silo WHERE cluster = $1 AND seen IS NOT NULL ORDER BY seen"
);
/// Each statement is given the cluster as `$1`.
const CLOCK: &str = "SELECT quark.clock_1() WHERE $1 IS NOT NULL";
const POLL_AND_PEEK: &str = "SELECT *, quark.peek_pieces_2($3, $4) FROM quark.poll_1($1, $2)";
const PUBLISH: &str = "SELECT FROM quark.publish_1($1, $2, $3)";
const VOTE: &str = "SELECT quark.vote_1($1, $2, $3, $4, $5)";

/// The rows of one cluster. Clones share one connection.
#[derive(Clone)]
pub(in crate::membership) struct PostgresRows(Arc<Shared>);

struct Shared {
    url: PostgresUrl,
    link: Arc<PostgresLink>,
    hints: Hints,
    pieces: Arc<PostgresPieces>,
    relay: Relay,
    cluster: String,
    unreadable: UnreadableRows,
    durations: Arc<Durations>,
    /// The number of silos, as last seen.
    silos: AtomicUsize,
    /// The time up to which polls are frequent.
    lively_until: watch::Sender<Instant>,
}

impl PostgresRows {
    pub(in crate::membership) fn new(
        url: PostgresUrl,
        config: &MembershipConfig,
        durations: Arc<Durations>,
        views: ViewPublisher,
    ) -> Result<Self> {
        let (credentials, any_id) = (config.postgres_credentials.clone(), Box::new(|_: Option<&str>| Ok(())));
        let installation = Installation::new(&MEMBERSHIP_PART, ANSWER_LIMIT, any_id, Updates::AtFirstWrite);
        let url = url.for_cluster(config.names_cluster());
        let database = PostgresDatabase::new("membership", &url, credentials, installation)?;
        let link = Arc::new(PostgresLink::new(database.clone(), false));
        let hints = Hints::new(PostgresHints::new(link.clone(), MEMBERSHIP_PART.name, &config.cluster));
        let pieces = Arc::new(PostgresPieces::new(database, hints.clone()));
        Ok(Self(Arc::new(Shared {
            url,
            relay: Relay::new(pieces.clone(), Box::new(move |trouble| views.set_relay_trouble(trouble))),
            pieces,
            link,
            hints,
            cluster: config.cluster.clone(),
            unreadable: UnreadableRows::default(),
            durations,
            silos: AtomicUsize::new(0),
            lively_until: watch::Sender::new(Instant::now()),
        })))
    }

    pub(in crate::membership) fn relay(&self) -> &Relay {
        &self.0.relay
    }

    /// Runs a statement whose first value is the cluster.
    async fn run(
        &self,
        operation: &str,
        access: Access,
        sql: &str,
        values: &[&dyn Parameter],
    ) -> StoreResult<Vec<Row>> {
        let (Shared { link, cluster, durations, .. }, began) = (&*self.0, Instant::now());
        let cluster = cluster.as_str();
        let values = [&[&cluster as &dyn Parameter], values].concat();
        let rows = match access {
            Access::Read => link.read(sql, &values).await,
            _ => link.write(access, sql, &values).await,
        };
        let error = rows.as_ref().err().map(|_| ErrorKind::MembershipUnavailable);
        durations.record("postgresql", operation, error, began.elapsed());
        Ok(rows?)
    }

    async fn read(&self, operation: &str, sql: &str, values: &[&dyn Parameter]) -> StoreResult<Vec<Row>> {
        self.run(operation, Access::Read, sql, values).await
    }

    async fn write(&self, operation: &str, sql: &str, values: &[&dyn Parameter]) -> StoreResult<Vec<Row>> {
        self.run(operation, Access::Write, sql, values).await
    }

    /// The same for a statement that may add an event.
    async fn publish(&self, operation: &str, sql: &str, values: &[&dyn Parameter]) -> StoreResult<()> {
        self.write(operation, sql, values).await?;
        self.0.hints.send_now(Hint::new(EVENT)).await;
        Ok(())
    }

    /// Returns the text of the row that has prevented the write, and whether this incarnation was there before.
    async fn write_silo(
        &self,
        info: &SiloInfo,
        ttl: Duration,
        over: Option<&str>,
    ) -> StoreResult<(Option<String>, bool)> {
        let (json, endpoint, incarnation) =
            (info.to_json(), info.endpoint.to_string(), signed(info.incarnation));
        let (id, json, endpoint) = (info.silo_id.as_str(), json.as_str(), endpoint.as_str());
        let rows = self
            .write("write_row", WRITE, &[&id, &json, &incarnation, &endpoint, &millis(ttl), &over])
            .await?;
        Ok((column(rows.first(), 0)?, column(rows.first(), 1)? == Some(true)))
    }

    /// Reads the three columns of [`ROWS`], from `at` on.
    fn silo_in(&self, id: &SiloId, row: Option<&Row>, at: usize) -> StoreResult<(SiloRow, String, u64)> {
        let (json, counter) =
            (column::<String>(row, at)?, column::<i64>(row, at + 1)?.unwrap_or(0).unsigned_abs());
        let place = column::<&str>(row, at + 2)?.unwrap_or_default();
        let of_here = json.as_ref().filter(|json| json.ends_with(place) || !json.contains(PLACE));
        let silo = of_here.map_or(SiloRow::Missing { counter }, |json| self.0.unreadable.parse(id, json));
        Ok((silo, json.unwrap_or_default(), counter))
    }

    async fn cast_vote(&self, voter: &SiloId, silo: &SiloInfo, ttl: i64) -> StoreResult<u64> {
        let (id, incarnation) = (silo.silo_id.as_str(), signed(silo.incarnation));
        let rows = self.write("vote", VOTE, &[&id, &incarnation, &voter.as_str(), &ttl]).await?;
        self.liven();
        Ok(column::<i64>(rows.first(), 0)?.unwrap_or(0).unsigned_abs())
    }

    /// Returns the number of the last event, the messages after `since`, and what waits for `address`.
    async fn poll(&self, since: i64, address: Option<&str>) -> StoreResult<(i64, Vec<String>, Waiting)> {
        let seen = self.0.pieces.seen();
        let rows = match address {
            Some(address) => self.read("poll", POLL_AND_PEEK, &[&since, &address, &seen.as_deref()]).await?,
            None => self.read("poll", "SELECT * FROM quark.poll_1($1, $2)", &[&since]).await?,
        };
        let waiting = match column(address.and(rows.first()), 2)? {
            None => Waiting::Nothing,
            Some(false) => Waiting::Routine,
            Some(true) => Waiting::Urgent,
        };
        Ok((column(rows.first(), 0)?.unwrap_or(0), column(rows.first(), 1)?.unwrap_or_default(), waiting))
    }

    fn liven(&self) {
        self.0.lively_until.send_replace(Instant::now() + LIVELY_FOR);
    }
}

/// Returns `None` for NULL, and without a row, which is what a database without the tables gives.
fn column<'a, T: FromSql<'a>>(row: Option<&'a Row>, at: usize) -> StoreResult<Option<T>> {
    row.map_or(Ok(None), |row| row.try_get(at)).map_err(|error| PostgresError::from(error).into())
}

fn signed(incarnation: u64) -> i64 {
    incarnation.try_into().unwrap_or(i64::MAX - 1)
}

fn texts(ids: &[SiloId]) -> Vec<&str> {
    ids.iter().map(SiloId::as_str).collect()
}

impl From<PostgresError> for StoreError {
    fn from(error: PostgresError) -> Self {
        Self::new(error.to_string(), error.is_permanent()).with_disconnect(error.cause() == Cause::Disconnect)
    }
}

impl fmt::Display for PostgresRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.url.fmt(f)
    }
}

impl StoreBackend for PostgresRows {
    const NAME: &'static str = "postgresql";
    type Store = Self;
    type Subscription = Events;

    async fn connect(&self) -> StoreResult<Self> {
        self.0.link.check().await?;
        Ok(self.clone())
    }

    async fn subscribe(&self) -> StoreResult<Events> {
        let ((last, ..), mut listener) = (self.poll(i64::MAX, None).await?, self.0.hints.listener());
        listener.follow(Hint::new(EVENT));
        listener.follow(Hint::new(self.relay().address()));
        let (polled, messages) = (Instant::now(), VecDeque::new());
        Ok(Events { rows: self.clone(), listener, has_hint: false, last, polled, messages })
    }
}

pub(in crate::membership) struct Events {
    rows: PostgresRows,
    listener: Listener,
    /// One has come since the last poll.
    has_hint: bool,
    /// The number of the last event that was read.
    last: i64,
    polled: Instant,
    messages: VecDeque<String>,
}

impl Events {
    /// Waits until the next poll is due. Returns true if it is one at rest.
    async fn next_poll(&mut self) -> bool {
        let mut lively_until = self.rows.0.lively_until.subscribe();
        let silos = self.rows.0.silos.load(Ordering::Relaxed).min(300) as u32;
        loop {
            let pause = match self.polled < *lively_until.borrow_and_update() {
                _ if self.has_hint => Duration::ZERO,
                true => LIVELY_INTERVAL,
                false if self.listener.is_calm() => CALM_INTERVAL,
                false => POLL_INTERVAL,
            };
            tokio::select! {
                () = tokio::time::sleep_until(self.polled + pause.max(PAUSE_PER_SILO * silos)) => {
                    return pause >= POLL_INTERVAL;
                }
                _ = self.listener.next() => self.has_hint = true,
                _ = lively_until.changed() => {}
            }
        }
    }
}

impl Subscription for Events {
    async fn next(&mut self) -> Option<String> {
        while self.messages.is_empty() {
            let is_at_rest = self.next_poll().await;
            let (relay, address) = (self.rows.relay(), self.rows.relay().address_in_use());
            let (last, messages, waiting) = self.rows.poll(self.last, address).await.ok()?;
            // Few probes and pings have a hint. A relay that expects some looks often enough by itself.
            let is_probed = waiting == Waiting::Routine && !relay.expects_pieces();
            if is_probed || is_at_rest && waiting == Waiting::Urgent {
                self.listener.note_miss();
            } else if is_at_rest && !messages.is_empty() {
                self.listener.expect(Hint::new(EVENT));
            }
            address.inspect(|_| relay.report(waiting));
            // The server has lost events, and gives out their numbers again.
            if last < self.last {
                return None;
            }
            if !messages.is_empty() {
                self.rows.liven();
            }
            (self.last, self.polled, self.messages) = (last, Instant::now(), messages.into());
            self.has_hint = false;
        }
        self.messages.pop_front()
    }

    /// Each poll shows that.
    async fn is_alive(&mut self) -> bool {
        true
    }
}

impl MembershipStore for PostgresRows {
    /// The server reads its clock when it writes.
    type Time = ();
    type RowContent = String;
    type Cursor = ();

    async fn read_state(&self, local_id: Option<&SiloId>, ttl: Duration) -> StoreResult<StoreState<()>> {
        let rows = self
            .read("read_state", STATE, &[&local_id.map(SiloId::as_str), &millis(ttl), &(MAX_OVERDUE as i64)])
            .await?;
        let row = rows.first();
        let (own_row, _, counter) = match local_id {
            Some(id) => self.silo_in(id, row, 2)?,
            None => (SiloRow::Missing { counter: 0 }, String::new(), 0),
        };
        let overdue =
            column::<Vec<&str>>(row, 1)?.into_iter().flatten().filter_map(|id| SiloId::new(id).ok());
        self.0.silos.store(column::<i64>(row, 5)?.unwrap_or(0) as usize, Ordering::Relaxed);
        Ok(StoreState { own_row, counter, now: (), version: column(row, 0)?, overdue: overdue.collect() })
    }

    async fn unix_millis(&self) -> StoreResult<u64> {
        let rows = self.read("clock", CLOCK, &[]).await?;
        Ok(column::<i64>(rows.first(), 0)?.and_then(|millis| millis.try_into().ok()).unwrap_or(0))
    }

    async fn write_row(&self, info: &SiloInfo, (): (), ttl: Duration) -> StoreResult<WriteOutcome> {
        Ok(match self.write_silo(info, ttl, None).await? {
            (Some(rival), _) => WriteOutcome::Conflict(self.0.unreadable.parse(&info.silo_id, &rival)),
            (None, true) => WriteOutcome::Refreshed,
            (None, false) => WriteOutcome::Created,
        })
    }

    async fn read_row(&self, id: &SiloId) -> StoreResult<(SiloRow, String, u64)> {
        self.silo_in(id, self.read("read_rows", ROWS, &[&vec![id.as_str()]]).await?.first(), 0)
    }

    async fn claim_row(&self, info: &SiloInfo, content: &String, ttl: Duration) -> StoreResult<bool> {
        Ok(self.write_silo(info, ttl, Some(content)).await?.0.is_none())
    }

    async fn end_incarnation(&self, silo: &SiloInfo) -> StoreResult<()> {
        let sql = "SELECT FROM quark.end_silo_1($1, $2, $3)";
        self.publish("end_incarnation", sql, &[&silo.silo_id.as_str(), &signed(silo.incarnation)]).await
    }

    async fn announce(&self, announcement: Announcement, id: &SiloId) -> StoreResult<()> {
        let message = announcement.message(id);
        self.publish("publish", PUBLISH, &[&message.as_str(), &id.as_str()]).await
    }

    async fn version(&self) -> StoreResult<Option<i64>> {
        column(
            self.read("version", "SELECT version FROM quark.cluster WHERE cluster = $1", &[]).await?.first(),
            0,
        )
    }

    async fn changes(&self, since: i64) -> StoreResult<Option<ChangeSet>> {
        let rows = self.read("changes", CHANGES, &[&since]).await?;
        let record = |row: &Row| {
            let id = SiloId::new(row.try_get::<_, &str>(3).ok()?).ok()?;
            Some(ChangeRecord::new(row.try_get(1).ok()?, row.try_get(2).ok()?, &id))
        };
        let version = column(rows.first(), 0)?;
        Ok(version
            .and_then(|version| ChangeSet::from_records(rows.iter().filter_map(record), since, version)))
    }

    async fn index(&self) -> StoreResult<Vec<(SiloId, Duration)>> {
        let rows = self.read("index", INDEX, &[&PLACE]).await?;
        self.0.silos.store(rows.len(), Ordering::Relaxed);
        let entry = |row: &Row| {
            let age = Duration::from_millis(row.try_get::<_, i64>(1).ok()?.try_into().unwrap_or(0));
            Some((SiloId::new(row.try_get::<_, &str>(0).ok()?).ok()?, age))
        };
        Ok(rows.iter().filter_map(entry).collect())
    }

    async fn rows(&self, ids: Vec<SiloId>) -> StoreResult<BTreeMap<SiloId, SiloRow>> {
        let rows =
            if ids.is_empty() { Vec::new() } else { self.read("read_rows", ROWS, &[&texts(&ids)]).await? };
        ids.iter()
            .enumerate()
            .map(|(at, id)| Ok((id.clone(), self.silo_in(id, rows.get(at), 0)?.0)))
            .collect()
    }

    async fn add_to_index(&self, ids: &[SiloId]) -> StoreResult<bool> {
        let rows = self.write("add_to_index", "SELECT quark.index_silos_1($1, $2)", &[&texts(ids)]).await?;
        Ok(column(rows.first(), 0)? == Some(true))
    }

    async fn remove_from_index(&self, ids: &[SiloId]) -> StoreResult<()> {
        self.write("remove_from_index", "SELECT FROM quark.unindex_silos_1($1, $2)", &[&texts(ids)])
            .await
            .map(drop)
    }

    async fn vote(&self, voter: &SiloId, silo: &SiloInfo) -> StoreResult<u64> {
        self.cast_vote(voter, silo, millis(VOTE_TTL)).await
    }

    async fn withdraw_vote(&self, voter: &SiloId, silo: &SiloInfo) -> StoreResult<()> {
        self.cast_vote(voter, silo, 0).await.map(drop)
    }

    async fn publish_suspicion(&self, id: &SiloId, incarnation: u64) -> StoreResult<()> {
        let message = format!("suspect:{incarnation}:{id}");
        self.publish("publish", PUBLISH, &[&message.as_str(), &None::<&str>]).await
    }

    async fn scan(&self, (): ()) -> StoreResult<(Vec<SiloId>, Option<()>)> {
        let sql = "SELECT ARRAY(SELECT id FROM quark.silo WHERE cluster = $1 AND expires > quark.clock_1())";
        let rows = self.read("scan", sql, &[]).await?;
        let ids = column::<Vec<&str>>(rows.first(), 0)?.into_iter().flatten();
        Ok((ids.filter_map(|id| SiloId::new(id).ok()).collect(), None))
    }

    async fn check_permissions(&self, _: &SiloId) -> StoreResult<()> {
        Ok(self.0.link.prepare().await.map(drop)?)
    }

    async fn relay_problem(&self) -> Option<String> {
        PostgresPieces::lacking_grant(&self.0.link).await
    }
}
