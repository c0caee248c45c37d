//! Interprets a silo's row: the silo joined, changed, left, or may have failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::member::Member;
use super::removed_silos::Departed;
use super::{Action, FailureDetector, SiloRow};
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::types::names::SiloId;

/// The timestamps of the first and the last read that found no row.
#[derive(Clone, Copy)]
pub(super) struct RowAbsence {
    pub(super) since: Duration,
    pub(super) last: Duration,
}

impl Member {
    /// Records that the row is missing and returns the start of the absence. If the last read is older than
    /// `longest_gap`, the row may have existed in between, so a new absence begins.
    pub(super) fn record_absence(&mut self, now: Duration, longest_gap: Duration) -> Duration {
        let recent = self.absence.filter(|absence| now <= absence.last + longest_gap);
        let since = recent.map_or(now, |absence| absence.since);
        self.absence = Some(RowAbsence { since, last: now });
        since
    }
}

impl FailureDetector {
    /// Handles a read of all rows. Members that are not in `rows` count as missing.
    pub(in crate::membership) fn observe_all_rows(&mut self, now: Duration, rows: BTreeMap<SiloId, SiloRow>) {
        let absent: Vec<_> = self.members.keys().filter(|id| !rows.contains_key(*id)).cloned().collect();
        for id in absent {
            self.observe_row(now, &id, SiloRow::Missing { counter: 0 });
        }
        for (id, row) in rows {
            self.observe_row(now, &id, row);
        }
    }

    /// Handles the result of reading one row.
    pub(in crate::membership) fn observe_row(&mut self, now: Duration, id: &SiloId, row: SiloRow) {
        match row {
            SiloRow::Readable(info) if self.is_local(id) => self.observe_own_row(info),
            SiloRow::Readable(info) if info.status == SiloStatus::Dead => self.remove(now, id),
            SiloRow::Readable(info) if self.members.contains_key(id) => self.observe_member_row(now, info),
            SiloRow::Readable(info) => self.observe_new_row(now, info),
            SiloRow::Unreadable | SiloRow::Unavailable => {
                if let Some(member) = self.members.get_mut(id) {
                    member.absence = None;
                }
            }
            SiloRow::Missing { counter } => self.observe_missing_row(now, id, counter),
        }
    }

    /// Handles a `join:` message.
    pub(in crate::membership) fn on_join(&mut self, id: SiloId) {
        self.actions.push(Action::ReadRow(id));
    }

    /// Handles a `leave:` message. The silo's row must confirm the message.
    pub(in crate::membership) fn on_leave(&mut self, id: SiloId) {
        if let Some(member) = self.members.get_mut(&id) {
            member.leave_announced = true;
        }
        self.actions.push(Action::ReadRow(id));
    }

    fn observe_member_row(&mut self, now: Duration, info: Arc<SiloInfo>) {
        let Some(member) = self.members.get_mut(&info.silo_id) else { return };
        if std::mem::take(&mut member.leave_announced) && info.status == SiloStatus::ShuttingDown {
            return self.remove(now, &info.silo_id);
        }
        if info.incarnation < member.info.incarnation {
            // A late write of an earlier incarnation. The later incarnation overwrites the row with its next heartbeat.
            // If that does not happen, Redis has lost the incarnation counter, and the row is correct.
            self.suspects.insert(info.silo_id.clone());
            if now < member.record_absence(now, self.missing_row_grace) + self.missing_row_grace {
                return self.request_probe(&info.silo_id);
            }
        }
        self.changed |= !member.info.same_but_heartbeat(&info);
        if info.incarnation == member.info.incarnation {
            member.info = info;
            member.absence = None;
        } else {
            *member = Member::new(info);
        }
    }

    fn observe_new_row(&mut self, now: Duration, info: Arc<SiloInfo>) {
        let is_own_endpoint = self.listens_at(&info);
        match self.departed.get_mut(&info.silo_id) {
            // Redis has lost the incarnation counter, or never learned of the eviction.
            Some(departed) if info.incarnation <= departed.incarnation => {
                departed.returning = Some(info.clone());
                self.actions.push(Action::Probe(info));
            }
            // The row names the local silo's endpoint. Its silo is probably dead, and calls would reach the local one.
            _ if is_own_endpoint => {
                let (id, incarnation) = (info.silo_id.clone(), info.incarnation);
                self.departed.insert(id, Departed { incarnation, at: now, returning: Some(info.clone()) });
                self.actions.push(Action::Probe(info));
            }
            _ => {
                self.departed.remove(&info.silo_id);
                self.members.insert(info.silo_id.clone(), Member::new(info));
                self.changed = true;
            }
        }
    }

    fn observe_missing_row(&mut self, now: Duration, id: &SiloId, counter: u64) {
        if self.is_local(id) {
            return self.observe_own_row_missing(counter);
        }
        if let Some(departed) = self.departed.get_mut(id) {
            departed.returning = None;
        }
        let Some(member) = self.members.get_mut(id) else { return };
        // Original silos have no incarnation counter, so their `leave:` message and the missing row must suffice.
        let has_left = member.info.is_original() && member.leave_announced;
        if has_left || counter > member.info.incarnation {
            return self.remove(now, id);
        }
        member.record_absence(now, self.missing_row_grace);
        self.suspects.insert(id.clone());
        self.request_probe(id);
    }

    /// Returns true if the local silo listens at the endpoint in `info`.
    pub(in crate::membership) fn listens_at(&self, info: &SiloInfo) -> bool {
        self.can_vote() && self.local.as_ref().is_some_and(|local| local.has_address_of(info))
    }
}
