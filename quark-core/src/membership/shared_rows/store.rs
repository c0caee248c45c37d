//! The interface through which `agent` and `silo_id_claim` access the rows of silos. Redis, PostgreSQL and a simulation of
//! Redis implement it, and pass the tests in `store_contract_tests`.
//!
//! A store makes no decisions. All its timestamps come from its own clock, so clocks of different machines are never compared.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::change_log::ChangeSet;
use super::store_error::{StoreError, StoreResult};
use crate::membership::failure_detector::SiloRow;
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// The address of a store, which creates connections and subscriptions. Cheap to clone.
pub(in crate::membership) trait StoreBackend:
    fmt::Display + Clone + Send + Sync + 'static
{
    /// The kind of server, for the log.
    const NAME: &'static str;
    type Store: MembershipStore;
    type Subscription: Subscription;

    fn connect(&self) -> impl Future<Output = StoreResult<Self::Store>> + Send;
    /// Subscribes to the two membership channels.
    fn subscribe(&self) -> impl Future<Output = StoreResult<Self::Subscription>> + Send;
    /// Returns what the error of a start adds to an error of the store.
    fn advice(&self, _error: &StoreError) -> String {
        String::new()
    }
    /// Wraps a task of the silo. Simulations use this to suspend a process.
    fn wrap_task(&self, work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        work
    }
}

/// A subscription to the membership channels. Messages may be lost, duplicated, forged or late.
pub(in crate::membership) trait Subscription: Send {
    /// Returns the next message, or `None` if the connection is lost. Cancel-safe.
    fn next(&mut self) -> impl Future<Output = Option<String>> + Send;
    /// Returns true if the server still answers.
    fn is_alive(&mut self) -> impl Future<Output = bool> + Send;
}

/// A connection to the store. Cheap to clone; clones share the connection. An operation that returns an error may still
/// have taken effect.
pub(in crate::membership) trait MembershipStore: Clone + Send + Sync + 'static {
    type Time: Copy + Send + Sync;
    /// The content of a row when it was read, for compare-and-swap operations.
    type RowContent: Send + Sync;
    /// The position of a scan.
    type Cursor: Default + Send + Sync;

    /// Reads everything that a heartbeat needs. The cost does not depend on the number of silos.
    fn read_state(
        &self,
        local_id: Option<&SiloId>,
        ttl: Duration,
    ) -> impl Future<Output = StoreResult<StoreState<Self::Time>>> + Send;

    /// Writes the silo's row and index entry, unless the row contains a later incarnation, or the same one at another
    /// endpoint. Restores the incarnation counter and the version if the store lost them, because neither may ever
    /// decrease.
    fn write_row(
        &self,
        info: &SiloInfo,
        now: Self::Time,
        ttl: Duration,
    ) -> impl Future<Output = StoreResult<WriteOutcome>> + Send;

    /// Reads the server's clock, in Unix milliseconds.
    fn unix_millis(&self) -> impl Future<Output = StoreResult<u64>> + Send;

    /// Reads a row, its content for [`claim_row`](Self::claim_row), and the id's incarnation counter.
    fn read_row(
        &self,
        id: &SiloId,
    ) -> impl Future<Output = StoreResult<(SiloRow, Self::RowContent, u64)>> + Send;

    /// Replaces a row if it is unchanged, and then raises the incarnation counter. Returns true on success.
    fn claim_row(
        &self,
        info: &SiloInfo,
        content: &Self::RowContent,
        ttl: Duration,
    ) -> impl Future<Output = StoreResult<bool>> + Send;

    /// Marks an incarnation as ended, deletes its row and index entry, and announces that it left. A repeated call
    /// has no effect. The row of another incarnation is kept.
    fn end_incarnation(&self, silo: &SiloInfo) -> impl Future<Output = StoreResult<()>> + Send;

    /// Raises the version and records the change, so that every silo reads the row with its next heartbeat. Publishes a
    /// message too, so that subscribers read the row at once.
    fn announce(
        &self,
        announcement: Announcement,
        id: &SiloId,
    ) -> impl Future<Output = StoreResult<()>> + Send;

    fn version(&self) -> impl Future<Output = StoreResult<Option<i64>>> + Send;

    /// Returns the silos that changed since a version, or `None` if the change log is incomplete and all rows must be
    /// read. The cost depends on the number of changes.
    fn changes(&self, since: i64) -> impl Future<Output = StoreResult<Option<ChangeSet>>> + Send;

    /// Returns the silos in the index with the time since their last write, the most recent last.
    fn index(&self) -> impl Future<Output = StoreResult<Vec<(SiloId, Duration)>>> + Send;

    /// Returns for how long the server with the index has run at most. `None` if it does not say, or if the store itself tells the
    /// rows of a copy from its own.
    fn uptime(&self) -> impl Future<Output = Option<Duration>> + Send {
        std::future::ready(None)
    }

    /// Reads the rows of these silos, and the incarnation counters of silos that have no row.
    fn rows(&self, ids: Vec<SiloId>) -> impl Future<Output = StoreResult<BTreeMap<SiloId, SiloRow>>> + Send;

    /// Adds silos to the index with the current timestamp. Returns true if any of them is new.
    fn add_to_index(&self, ids: &[SiloId]) -> impl Future<Output = StoreResult<bool>> + Send;

    /// Removes silos from the index, raises the version and records the change, so that peers that still count such a
    /// silo as a member read its row.
    fn remove_from_index(&self, ids: &[SiloId]) -> impl Future<Output = StoreResult<()>> + Send;

    /// Records the vote of `voter` that `silo` cannot be reached. Returns the number of votes.
    fn vote(&self, voter: &SiloId, silo: &SiloInfo) -> impl Future<Output = StoreResult<u64>> + Send;

    fn withdraw_vote(&self, voter: &SiloId, silo: &SiloInfo) -> impl Future<Output = StoreResult<()>> + Send;

    /// Asks peers to probe this incarnation of a silo, and the silo to write to the store. Uses a channel of its own,
    /// because silos of the original Quark also read the membership channel.
    fn publish_suspicion(
        &self,
        id: &SiloId,
        incarnation: u64,
    ) -> impl Future<Output = StoreResult<()>> + Send;

    /// One step of a scan of all keys for rows. Returns the ids found and the next position, or `None` at the end.
    fn scan(
        &self,
        from: Self::Cursor,
    ) -> impl Future<Output = StoreResult<(Vec<SiloId>, Option<Self::Cursor>)>> + Send;

    /// Executes, without effect, the commands that are first needed when another silo fails, so that missing
    /// permissions are detected at the start.
    fn check_permissions(&self, id: &SiloId) -> impl Future<Output = StoreResult<()>> + Send;

    /// Returns the reason why this process could not use links through the store, if it knows one.
    fn relay_problem(&self) -> impl Future<Output = Option<String>> + Send {
        std::future::ready(None)
    }
}

/// The state that a silo reads with each heartbeat.
pub(in crate::membership) struct StoreState<Time> {
    pub(in crate::membership) own_row: SiloRow,
    /// The incarnation counter of the silo's id.
    pub(in crate::membership) counter: u64,
    /// The store's clock, which also provides the timestamps in the index.
    pub(in crate::membership) now: Time,
    pub(in crate::membership) version: Option<i64>,
    /// Silos in the index that have not written within the last `ttl`.
    pub(in crate::membership) overdue: Vec<SiloId>,
}

/// The result of writing a row.
pub(in crate::membership) enum WriteOutcome {
    /// The row of this incarnation and its index entry existed before.
    Refreshed,
    /// The row of this incarnation or its index entry is new.
    Created,
    /// The row belongs to another process and was not changed.
    Conflict(SiloRow),
}

/// A message on the membership channel.
#[derive(Clone, Copy)]
pub(in crate::membership) enum Announcement {
    Join,
    Leave,
}

impl Announcement {
    pub(in crate::membership) fn message(self, id: &SiloId) -> String {
        match self {
            Self::Join => format!("join:{id}"),
            Self::Leave => format!("leave:{id}"),
        }
    }
}

/// Returns a lifetime as stores take it: in milliseconds, and at least one.
pub(in crate::membership) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).max(1)
}
