//! Decides which silos are members of the cluster. A state machine, shared by Redis and gossip. Its input is *rows*:
//! the details that each silo publishes, in a Redis key or through gossip.
//!
//! There is no clock and no I/O. The provider passes rows, messages and probe results together with the current time,
//! and carries out the resulting [`Action`]s. An empty, unavailable or slow Redis is no evidence against a
//! silo: only the silo's own announcement or failed probes remove it.
//!
//! *Original* silos run Quark's .NET predecessor. They neither vote nor write to the index of silos in Redis. All
//! others are *native*.

mod member;
mod own_eviction;
mod removed_silos;
mod rows;
mod suspicion;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use self::member::Member;
use self::removed_silos::Departed;
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// The result of reading a silo's row.
#[derive(Clone, Debug)]
pub(super) enum SiloRow {
    Readable(Arc<SiloInfo>),
    /// There is a row, but it cannot be parsed. Counts neither as an update nor as an absence.
    Unreadable,
    /// The Redis node that holds the row is unavailable. Treated like an unreadable row, but the provider
    /// reads it again.
    Unavailable,
    /// There is no row. `counter` is the incarnation counter of this id: lower incarnations have ended. 0 if
    /// unknown.
    Missing {
        counter: u64,
    },
}

/// An action that the provider carries out for the failure detector.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    /// Probe the silo and report with [`FailureDetector::observe_probe`].
    Probe(Arc<SiloInfo>),
    /// Read the silo's row and report with [`FailureDetector::observe_row`].
    ReadRow(SiloId),
    /// Record the local silo's vote against this silo, ask peers to probe it, and report the number of votes with
    /// [`FailureDetector::observe_votes`].
    Vote(Arc<SiloInfo>),
    WithdrawVote(Arc<SiloInfo>),
    /// Mark the silo's incarnation as ended, delete its row, and tell the peers that it left.
    Evict(Arc<SiloInfo>),
    /// The local silo was evicted. Start a new incarnation and report with [`FailureDetector::rejoined`].
    Rejoin,
}

/// The failure detector of one silo or client.
pub(super) struct FailureDetector {
    /// `None` for a client, which neither votes nor evicts.
    local: Option<Arc<SiloInfo>>,
    /// The current incarnation of the local silo has ended.
    is_evicted: bool,
    /// Another process that runs a later incarnation of the local silo's id.
    replacement: Option<Arc<SiloInfo>>,
    missing_row_grace: Duration,
    members: BTreeMap<SiloId, Member>,
    /// All suspects, and silos that were suspects until recently. Avoids scanning all members.
    suspects: BTreeSet<SiloId>,
    /// Start of the period in which no peer answers probes or writes to Redis.
    alone_since: Option<Duration>,
    departed: BTreeMap<SiloId, Departed>,
    actions: Vec<Action>,
    changed: bool,
}

impl FailureDetector {
    pub(super) fn new(local: Option<SiloInfo>, missing_row_grace: Duration) -> Self {
        Self {
            local: local.map(Arc::new),
            is_evicted: false,
            replacement: None,
            missing_row_grace,
            members: BTreeMap::new(),
            suspects: BTreeSet::new(),
            alone_since: None,
            departed: BTreeMap::new(),
            actions: Vec::new(),
            changed: true,
        }
    }

    /// All members, including the local silo. An evicted local silo is left out; the process that took over its id, if
    /// any, is included instead.
    pub(super) fn silos(&self) -> impl Iterator<Item = &Arc<SiloInfo>> {
        let own = if self.is_evicted { self.replacement.as_ref() } else { self.local.as_ref() };
        own.into_iter().chain(self.members.values().map(|member| &member.info))
    }

    /// Returns false for a client.
    pub(super) fn is_silo(&self) -> bool {
        self.local.is_some()
    }

    /// Returns true if [`silos`](Self::silos) changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    pub(super) fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    pub(super) fn missing_rows(&self) -> impl Iterator<Item = &SiloId> {
        self.suspects.iter().filter(|id| self.members.get(*id).is_some_and(|member| member.absence.is_some()))
    }

    /// Returns true if this incarnation of a peer is a member.
    pub(super) fn has_incarnation(&self, id: &SiloId, incarnation: u64) -> bool {
        self.members.get(id).is_some_and(|member| member.info.incarnation == incarnation)
    }

    pub(super) fn is_member(&self, id: &SiloId) -> bool {
        self.is_local(id) || self.members.contains_key(id)
    }

    /// Returns true if the silo is a member and not an original silo.
    pub(super) fn is_native(&self, id: &SiloId) -> bool {
        self.is_local(id) || self.members.get(id).is_some_and(|member| !member.info.is_original())
    }

    /// Replaces the local silo's details.
    pub(super) fn set_local(&mut self, info: SiloInfo) {
        self.local = Some(Arc::new(info));
        self.changed = true;
    }

    /// The next `count` peers after `id` in id order, wrapping around at the end.
    pub(super) fn next_members(&self, id: Option<&SiloId>, count: usize) -> Vec<SiloId> {
        let from = id.map_or(Bound::Unbounded, Bound::Excluded);
        let after = self.members.range::<SiloId, _>((from, Bound::Unbounded));
        let before = id.into_iter().flat_map(|id| self.members.range::<SiloId, _>(..=id));
        after.chain(before).take(count).map(|(id, _)| id.clone()).collect()
    }

    /// Probes the next `count` silos after the local one, so that each silo is probed by some peer.
    pub(super) fn probe_successors(&mut self, count: usize) {
        let Some(local) = &self.local else { return };
        for id in self.next_members(Some(&local.silo_id), count) {
            self.request_probe(&id);
        }
    }

    pub(super) fn is_local(&self, id: &SiloId) -> bool {
        self.local.as_ref().is_some_and(|local| local.silo_id == *id)
    }

    fn request_probe(&mut self, id: &SiloId) {
        if let Some(member) = self.members.get_mut(id)
            && !std::mem::replace(&mut member.probing, true)
        {
            self.actions.push(Action::Probe(member.info.clone()));
        }
    }
}

#[cfg(test)]
mod tests;
