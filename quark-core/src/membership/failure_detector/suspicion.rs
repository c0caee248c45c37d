//! Decides when a silo that does not answer is evicted: when a second silo confirms the failure, or when the silo's row
//! is missing too. If no peer is left to confirm the failure, the silo is evicted once it stops writing to Redis.
//!
//! That is also the only way for a silo behind the database, because all probes of it go through one table, and so fail together.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use super::member::{Member, ProbeFailure};
use super::{Action, FailureDetector};
use crate::membership::view_and_health::HEALTH_REPORT_DELAY;
use crate::silo_info::probe_result::Probe;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::types::names::SiloId;

/// Number of silos that must fail to reach a silo before it is evicted.
const VOTES_TO_EVICT: u64 = 2;
/// Number of predecessors, in the order of ids, that probe a silo when a peer suspects it. Enough for a second vote;
/// probes from all silos of a large cluster would overload a slow silo.
const MAX_CONFIRMING_SILOS: usize = 16;
/// Number of consecutive timeouts that count as a failed probe, because a single one may be a short delay. One refused
/// connection is enough.
const TIMEOUTS_TO_FAIL: u32 = 2;
/// Time within which a silo that refuses connections must write to Redis to remain a member. Applies only if no peer is
/// left to confirm the failure.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(1);

impl FailureDetector {
    /// Returns false for clients and evicted silos, which neither vote nor evict.
    pub(in crate::membership) fn can_vote(&self) -> bool {
        self.local.is_some() && !self.is_evicted
    }

    /// Handles a peer's suspicion of the silo `id`. Only clients and the closest [`MAX_CONFIRMING_SILOS`] predecessors
    /// of that silo react.
    pub(in crate::membership) fn on_peer_suspicion(&mut self, id: &SiloId, incarnation: u64) {
        let Some(local) = &self.local else { return self.suspect(id, incarnation) };
        // Original silos receive no suspicions and do not vote.
        let after = self.members.range::<SiloId, _>((Bound::Excluded(&local.silo_id), Bound::Unbounded));
        let around = after.chain(self.members.range::<SiloId, _>(..=&local.silo_id));
        let mut native = 0;
        for (other, member) in around {
            if other == id {
                return self.suspect(id, incarnation);
            }
            // Silos that do not answer cannot vote either.
            native += usize::from(!member.info.is_original() && !member.is_unresponsive());
            if native >= MAX_CONFIRMING_SILOS {
                return;
            }
        }
    }

    /// Handles a suspicion: a link to the silo broke, or a peer suspects it.
    pub(in crate::membership) fn suspect(&mut self, id: &SiloId, incarnation: u64) {
        // Skips silos with failed probes, which the next round probes anyway. Otherwise the local silo would react to
        // its own suspicions, which it also receives.
        let is_new_suspicion =
            |member: &Member| member.info.incarnation == incarnation && member.failure.is_none();
        if self.members.get(id).is_some_and(is_new_suspicion) {
            match self.can_vote() {
                true => self.request_probe(id),
                false => self.actions.push(Action::ReadRow(id.clone())),
            }
        }
    }

    /// Probes the successors of a silo that has just failed, because others may have failed with it. The more suspects
    /// there are, the more silos it probes, so that any number of simultaneous failures is found in a few rounds.
    pub(in crate::membership) fn probe_beyond(&mut self, id: &SiloId) {
        for next in self.next_members(Some(id), 2 * self.suspects.len()) {
            if !self.suspects.contains(&next) {
                self.request_probe(&next);
            }
        }
    }

    /// Probes suspects again, reads their rows, and forgets silos that were removed long ago.
    pub(in crate::membership) fn recheck_suspects(&mut self, now: Duration) {
        let members = &self.members;
        self.suspects.retain(|id| members.get(id).is_some_and(Member::is_suspect));
        let needs_recheck = |member: &Member| member.failure.is_some() || member.absence.is_some();
        let ids: Vec<_> = self.suspects.iter().filter(|id| needs_recheck(&members[*id])).cloned().collect();
        for id in ids {
            self.request_probe(&id);
            self.actions.push(Action::ReadRow(id));
        }
        self.recheck_departed(now);
    }

    /// Handles the result of a probe.
    pub(in crate::membership) fn observe_probe(&mut self, now: Duration, silo: &SiloInfo, probe: Probe) {
        if self.is_returning(silo) {
            match probe {
                Probe::Answered => self.readmit(&silo.silo_id),
                Probe::Refused if self.listens_at(silo) => {
                    self.actions.push(Action::Evict(Arc::new(silo.clone())));
                }
                Probe::Refused | Probe::Silent | Probe::NoEcho => {}
            }
            return;
        }
        let Some(member) = self.members.get_mut(&silo.silo_id) else { return };
        member.probing = false;
        if member.info.incarnation != silo.incarnation || member.info.endpoint != silo.endpoint {
            return;
        }
        if probe != Probe::Answered {
            self.suspects.insert(silo.silo_id.clone());
        }
        member.timeouts =
            if matches!(probe, Probe::Silent | Probe::NoEcho) { member.timeouts + 1 } else { 0 };
        if (1..TIMEOUTS_TO_FAIL).contains(&member.timeouts) {
            return self.request_probe(&silo.silo_id);
        }
        if probe != Probe::Answered {
            let since = member.failure.map_or(now, |failure| failure.since);
            member.failure = Some(ProbeFailure { since, probe });
            return self.handle_probe_failure(now, &silo.silo_id, probe);
        }
        member.failure = None;
        if std::mem::take(&mut member.voted) {
            self.actions.push(Action::WithdrawVote(member.info.clone()));
        }
    }

    /// Discards the result of a probe that was processed too late, and earlier timeouts with it. Repeats the probe.
    pub(in crate::membership) fn discard_probe(&mut self, silo: &SiloInfo) {
        if let Some(member) = self.members.get_mut(&silo.silo_id) {
            member.probing = false;
            member.timeouts = 0;
            self.request_probe(&silo.silo_id);
        }
    }

    fn handle_probe_failure(&mut self, now: Duration, id: &SiloId, probe: Probe) {
        let (can_vote, cluster_of_two) = (self.can_vote(), self.silos().count() == 2);
        let is_alone = self.alone_since(now).is_some();
        let Some(member) = self.members.get_mut(id) else { return };
        // A refused probe suffices in a cluster of two, or if no peer is left to confirm the failure and the silo's row
        // is missing.
        let refusal_suffices =
            can_vote && (cluster_of_two || is_alone && member.absent_for(LIVENESS_TIMEOUT / 2));
        if member.absent_for(self.missing_row_grace) || refusal_suffices && probe == Probe::Refused {
            self.evict(now, id);
        } else if can_vote && !cluster_of_two {
            member.voted = true;
            self.actions.push(Action::Vote(member.info.clone()));
        }
    }

    /// Handles the number of votes against a silo, including the vote of the local silo.
    pub(in crate::membership) fn observe_votes(&mut self, now: Duration, silo: &SiloInfo, votes: u64) {
        let Some(member) = self.members.get(&silo.silo_id) else { return };
        let has_failed = member.failure.is_some() && !member.has_no_echo();
        if votes >= VOTES_TO_EVICT && has_failed && member.info.incarnation == silo.incarnation {
            self.evict(now, &silo.silo_id);
        }
    }

    /// Start of the period in which no native peer has been able to confirm a failure, because none answers. `None` if
    /// a peer answers, or if there is no failure to confirm.
    pub(in crate::membership) fn alone_since(&mut self, now: Duration) -> Option<Duration> {
        let could_confirm = |member: &Member| !member.info.is_original() && !member.is_unresponsive();
        let is_alone =
            self.can_vote() && self.has_unresponsive() && !self.members.values().any(could_confirm);
        self.alone_since = is_alone.then(|| self.alone_since.unwrap_or(now));
        self.alone_since
    }

    /// Returns true if there are failures that only [`confirm_by_store`](Self::confirm_by_store) can confirm.
    pub(in crate::membership) fn needs_confirmation_by_store(&mut self, now: Duration) -> bool {
        self.alone_since(now).is_some() || self.can_vote() && self.without_echo().next().is_some()
    }

    fn without_echo(&self) -> impl Iterator<Item = &SiloId> {
        self.suspects.iter().filter(|id| self.members.get(*id).is_some_and(Member::has_no_echo))
    }

    /// Evicts failed silos if no peer is left to confirm the failures. The absence of writes to Redis serves as
    /// confirmation instead: `ages` contains the time since the last write of each silo.
    ///
    /// Live silos write at least every `max_write_interval`, and at once when they are suspected. `max_write_interval`
    /// is `None` if the connection to Redis is younger than that interval, because then `ages` may be out of date.
    pub(in crate::membership) fn confirm_by_store(
        &mut self,
        now: Duration,
        ages: &BTreeMap<SiloId, Duration>,
        max_write_interval: Option<Duration>,
    ) {
        let has_stopped_writing =
            |id: &SiloId| ages.get(id).zip(max_write_interval).is_some_and(|(age, longest)| *age >= longest);
        let dead: Vec<_> = self.without_echo().filter(|id| has_stopped_writing(id)).cloned().collect();
        dead.iter().for_each(|id| self.evict(now, id));
        let Some(since) = self.alone_since(now) else { return };
        let is_native =
            |id: &SiloId| !self.is_local(id) && self.members.get(id).is_none_or(|m| !m.info.is_original());
        if ages.iter().any(|(id, age)| is_native(id) && since + *age < now) {
            // A peer is alive, but the local silo cannot reach it. The check starts again.
            self.alone_since = Some(now);
            return;
        }
        let is_dead = |(id, member): &(&SiloId, &Member)| match member.failure {
            Some(ProbeFailure { probe: Probe::Refused, .. }) => now >= since + LIVENESS_TIMEOUT,
            // Original silos do not write to the index themselves, so `ages` says nothing about them.
            Some(_) if !member.info.is_original() => has_stopped_writing(id),
            _ => false,
        };
        let dead: Vec<_> = self.members.iter().filter(is_dead).map(|(id, _)| id.clone()).collect();
        dead.iter().for_each(|id| self.evict(now, id));
    }

    pub(super) fn evict(&mut self, now: Duration, id: &SiloId) {
        if self.can_vote()
            && let Some(member) = self.members.get(id)
        {
            self.actions.push(Action::Evict(member.info.clone()));
        }
        self.remove(now, id);
    }

    /// Returns true if a member did not answer its last probe.
    pub(in crate::membership) fn has_unresponsive(&self) -> bool {
        self.suspects.iter().any(|id| self.members.get(id).is_some_and(Member::is_unresponsive))
    }

    pub(in crate::membership) fn suspect_count(&self) -> usize {
        self.suspects.len()
    }

    /// Members that have not answered for a while, except those that are shutting down.
    pub(in crate::membership) fn unresponsive(&self, now: Duration) -> impl Iterator<Item = &Arc<SiloInfo>> {
        let is_silent = move |member: &&Member| {
            member.info.status != SiloStatus::ShuttingDown
                && member.failure.is_some_and(|failure| now >= failure.since + HEALTH_REPORT_DELAY)
        };
        let suspects = self.suspects.iter().filter_map(|id| self.members.get(id));
        suspects.filter(is_silent).map(|member| &member.info)
    }
}
