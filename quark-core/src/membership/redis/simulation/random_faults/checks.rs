//! The invariants that must hold in a simulation run.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::{Run, TrackedSilo};
use crate::membership::redis::simulation::cluster::UndisturbedSince;

/// Interval at which the rules are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Minimum time that a silo must have been running and reachable for its eviction to be an error. An eviction for an
/// earlier fault is complete by then: it takes two consecutive probes of two seconds, by several silos.
const MIN_REACHABLE: Duration = Duration::from_secs(12);
/// Minimum time that a silo must have reached the store for its eviction to be an error. When its connection returns,
/// its row may have been missing for a long time.
const MIN_STORE_REACHABLE: Duration = Duration::from_secs(45);
/// Time until a dead silo must have left all undisturbed views. Its row expires after 30 s, the next heartbeat notices
/// that up to 10 s later, and the grace period is 15 s.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(75);
/// Time for which an evicted silo that reaches the store may continue to serve: more than a heartbeat interval.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(15);

impl Run {
    /// Continues to check the rules while a task is running.
    pub(super) async fn step_until<T>(&mut self, work: tokio::task::JoinHandle<T>) -> T {
        while !work.is_finished() {
            self.step().await;
        }
        work.await.expect("the task does not panic")
    }

    pub(super) async fn step(&mut self) {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let now = Instant::now();
        let (due, later) = std::mem::take(&mut self.undo).into_iter().partition(|(at, _)| *at <= now);
        self.undo = later;
        let due: Vec<_> = due;
        due.into_iter().for_each(|(_, undo)| self.undo(undo));
        self.update_undisturbed(now);
        self.check_live_silos(now);
        self.check_dead_silos(now);
        self.check_duplicates(now);
    }

    fn update_undisturbed(&mut self, now: Instant) {
        let store_unavailable = self.store.is_unavailable() || self.store.is_slow();
        let duplicated: Vec<_> = self.duplicates.iter().map(|duplicate| duplicate.silo.id.clone()).collect();
        let all = self.members.values().chain(&self.duplicates);
        let silos: BTreeSet<_> = all.map(|member| member.silo.id.clone()).collect();
        let (store, network) = (&self.store, &self.network);
        for member in self.members.values_mut().chain(&mut self.duplicates) {
            let id = &member.silo.id;
            if member.silo.process.is_stopped() {
                member.undisturbed.running_since = now;
            }
            if duplicated.contains(id) || self.starting.as_ref() == Some(id) {
                member.undisturbed.sole_process_since = now;
            }
            if store_unavailable || store.is_unreachable(id) {
                member.undisturbed.store_reachable_since = now;
            }
            for other in silos.iter().filter(|other| *other != id && !network.connects(other, id)) {
                member.unreached_by.insert(other.clone(), now);
            }
            member.unreached_by.retain(|_, at| now < *at + MIN_REACHABLE);
            if member.unreached_by.len() > 1 || (member.unreached_by.len() == 1 && silos.len() < 3) {
                member.undisturbed.reachable_since = now;
            }
        }
        if store_unavailable {
            self.client_undisturbed.store_reachable_since = now;
        }
    }

    fn check_live_silos(&mut self, now: Instant) {
        let mut notes = Vec::new();
        for member in self.members.values_mut().chain(&mut self.duplicates) {
            let (id, undisturbed) = (member.silo.id.clone(), member.undisturbed);
            let has_ended = self.store.counter(&id) > member.silo.incarnation();
            let rejoined = member.silo.incarnation() != member.incarnation;
            if (has_ended || rejoined) && !member.eviction_counted {
                self.outcome.evictions += 1;
                let is_error = now >= undisturbed.running_since + MIN_REACHABLE
                    && now > undisturbed.reachable_since
                    && now >= undisturbed.store_reachable_since + MIN_STORE_REACHABLE
                    // If two processes share an id, evicting either is correct.
                    && now >= undisturbed.sole_process_since + MIN_STORE_REACHABLE;
                notes.push((is_error, format!("{id}/{} is evicted", member.incarnation)));
            }
            // Reset only by a new incarnation, not by a store that loses the counter.
            member.eviction_counted = has_ended || (member.eviction_counted && !rejoined);
            member.incarnation = member.silo.incarnation();
            member.ended_since = match has_ended {
                true => Some(
                    member
                        .ended_since
                        .unwrap_or(now)
                        .max(self.store_intact_since)
                        .max(undisturbed.store_reachable_since)
                        .max(undisturbed.running_since),
                ),
                false => None,
            };
            if member.ended_since.is_some_and(|since| now >= since + SERVICE_TIMEOUT) && member.silo.serves()
            {
                notes.push((
                    true,
                    format!("{id}/{} serves although its incarnation has ended", member.incarnation),
                ));
                member.ended_since = Some(now);
            }
        }
        for (is_violation, what) in notes {
            if is_violation && what.ends_with("evicted") {
                self.outcome.live_evicted += 1;
            } else if is_violation {
                self.outcome.other += 1;
            }
            self.report(is_violation, &what);
        }
    }

    fn report(&mut self, is_violation: bool, what: &str) {
        self.note(what);
        if is_violation {
            let at = self.began.elapsed().as_millis();
            self.outcome.violations.push(format!("{at} {what}"));
        }
    }

    fn check_dead_silos(&mut self, now: Instant) {
        // An emptied store assigns the same incarnations again, so a running silo may have the incarnation of a dead
        // process.
        let running: Vec<_> =
            self.members.values().chain(&self.duplicates).map(TrackedSilo::instance).collect();
        self.dead.retain(|instance, _| !running.contains(instance));
        let overdue: Vec<_> = self
            .dead
            .iter()
            .filter(|(_, at)| now >= **at + REMOVAL_TIMEOUT)
            .map(|(instance, at)| (instance.clone(), *at))
            .collect();
        for (instance, died) in overdue {
            let was_undisturbed = |undisturbed: &UndisturbedSince| {
                [undisturbed.running_since, undisturbed.store_reachable_since, undisturbed.reachable_since]
                    .iter()
                    .all(|since| *since <= died.max(now - REMOVAL_TIMEOUT))
            };
            let all = self.members.values().map(|member| (&member.silo, &member.undisturbed));
            let observers: Vec<_> = all
                .chain([(&self.client, &self.client_undisturbed)])
                .filter(|(silo, undisturbed)| {
                    was_undisturbed(undisturbed) && silo.visible_silos().contains(&instance)
                })
                .map(|(silo, _)| silo.id.to_string())
                .collect();
            if !observers.is_empty() {
                self.outcome.dead_kept += 1;
                self.report(
                    true,
                    &format!("{} keep {}/{}, which is dead", observers.join(","), instance.0, instance.1),
                );
                self.dead.remove(&instance);
            }
        }
    }

    fn check_duplicates(&mut self, now: Instant) {
        let serves = |member: &TrackedSilo| {
            let steady = member
                .undisturbed
                .running_since
                .max(member.undisturbed.store_reachable_since)
                .max(self.store_intact_since);
            member.silo.serves() && now >= steady + SERVICE_TIMEOUT
        };
        let both = |duplicate: &&TrackedSilo| {
            serves(duplicate) && self.members.get(&duplicate.silo.id).is_some_and(serves)
        };
        if let Some(duplicate) = self.duplicates.iter().find(both) {
            let id = duplicate.silo.id.clone();
            let (one, other) = (self.members[&id].silo.incarnation(), duplicate.silo.incarnation());
            let counter = self.store.counter(&id);
            let what =
                format!("{id} serves in two processes, as {one} and {other}; the counter is {counter}");
            self.outcome.other += 1;
            self.report(true, &what);
            self.duplicates.clear();
        }
    }

    /// At the end all views must contain exactly the live silos, and all of these must serve.
    pub(super) fn check_end(&mut self) {
        let expected: Vec<_> =
            self.members.values().map(|m| (m.silo.id.clone(), m.silo.incarnation())).collect();
        let mut wrong = Vec::new();
        for silo in self.members.values().map(|member| &member.silo).chain([&self.client]) {
            if silo.visible_silos() != expected {
                wrong.push(format!(
                    "{} sees {:?} in the end, not {expected:?}",
                    silo.id,
                    silo.visible_silos()
                ));
            }
            if !silo.serves() {
                wrong.push(format!("{} does not serve in the end", silo.id));
            }
        }
        for what in wrong {
            self.outcome.other += 1;
            self.report(true, &what);
        }
    }
}
