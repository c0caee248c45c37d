//! The lifecycle of one actor as a state machine. No I/O, clocks or locks.
//!
//! An actor is absent until its first request. It starts, then takes one turn at a time, in the order of its mailbox, until
//! it is deactivated. Interleaved methods run concurrently with its turns.

use std::collections::VecDeque;
use std::time::Duration;

use super::restart_backoff::RestartBackoff;
use crate::persist::options::OnFailure;

/// The reason for an actor's deactivation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The actor had no call within the idle timeout, or deactivated itself.
    Idle,
    /// Another silo owns the actor.
    Moved,
    /// The actor's silo is stopping.
    Stopped,
    /// A save failed, the silo was absent, or a turn failed after changing the state or under a failure policy that deactivates the actor.
    Failed,
    /// The actor deleted itself and its state.
    Deleted,
}

impl EndReason {
    /// Returns the name, `idle` for example.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Moved => "moved",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
            Self::Deleted => "deleted",
        }
    }
}

/// The outcome of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TurnEnd {
    Done,
    /// The program refused the request, which is not a failure.
    Refused {
        /// The state of the live object differs from the stored one.
        changed: bool,
    },
    Failed {
        /// The state of the live object differs from the stored one.
        changed: bool,
    },
}

/// The next assignment of the lifecycle.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next<R> {
    Start,
    Turn(R),
    Interleaved(R),
    End(EndReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// There is no object.
    Absent,
    /// The object is being created.
    Starting,
    Idle,
    Turn,
    /// The object is being deactivated.
    Ending,
}

pub(crate) struct ActorLifecycle<R> {
    phase: Phase,
    /// The reason for a pending deactivation, which begins as soon as no turn runs.
    end: Option<EndReason>,
    /// The actor leaves this silo after its deactivation, regardless of the reason in `end`.
    leaves: bool,
    /// The number of running interleaved methods.
    interleaved: u32,
    /// Requests that wait for a turn.
    queue: VecDeque<R>,
    /// Interleaved requests held back during activation or deactivation.
    interleaved_queue: VecDeque<R>,
    /// Backoff after failed starts and restarts; boxed, because few actors fail.
    backoff: Option<Box<RestartBackoff>>,
}

impl<R> Default for ActorLifecycle<R> {
    fn default() -> Self {
        Self {
            phase: Phase::Absent,
            end: None,
            leaves: false,
            interleaved: 0,
            queue: VecDeque::new(),
            interleaved_queue: VecDeque::new(),
            backoff: None,
        }
    }
}

impl<R> ActorLifecycle<R> {
    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the number of queued requests.
    pub(crate) fn waiting(&self) -> usize {
        self.queue.len() + self.interleaved_queue.len()
    }

    /// Returns true if nothing runs or waits and there is no object.
    pub(crate) fn is_over(&self) -> bool {
        self.phase == Phase::Absent && self.waiting() == 0
    }

    /// Returns true while the actor is backing off after a failure.
    pub(crate) fn is_paused(&self, now: Duration) -> bool {
        self.phase == Phase::Absent && self.backoff.as_ref().is_some_and(|backoff| backoff.is_paused(now))
    }

    /// Returns true if recent failures still count against the actor.
    pub(crate) fn failed_recently(&self, now: Duration) -> bool {
        self.backoff.as_ref().is_some_and(|backoff| !backoff.has_expired(now))
    }

    /// Returns the time from which no failure counts against the actor.
    pub(crate) fn failures_expire_at(&self) -> Option<Duration> {
        self.backoff.as_ref().map(|backoff| backoff.expires_at())
    }

    /// Begins the pause that follows a failed start.
    pub(crate) fn pause_after_failed_start(&mut self, now: Duration, is_store_unavailable: bool) {
        self.backoff.get_or_insert_default().start_failed(now, is_store_unavailable);
    }

    /// Adds a request that takes a turn.
    pub(crate) fn push(&mut self, request: R) {
        if self.queue.is_empty() {
            // The queue rarely holds more than one request, and small allocations are faster.
            self.queue.reserve_exact(1);
        }
        self.queue.push_back(request);
    }

    /// Adds a request that takes a turn, at this position among those that wait.
    pub(crate) fn insert(&mut self, position: usize, request: R) {
        self.queue.insert(position, request);
    }

    /// Adds an interleaved request.
    pub(crate) fn push_interleaved(&mut self, request: R) {
        self.interleaved_queue.push_back(request);
    }

    /// Iterates over the requests that wait for a turn.
    pub(crate) fn queue(&self) -> impl DoubleEndedIterator<Item = &R> + ExactSizeIterator {
        self.queue.iter()
    }

    pub(crate) fn first(&self) -> Option<&R> {
        self.interleaved_queue.front().or(self.queue.front())
    }

    /// Returns true if a request that matches waits, for a turn or to run beside turns.
    pub(crate) fn has_waiting(&self, matches: impl Fn(&R) -> bool) -> bool {
        self.interleaved_queue.iter().chain(&self.queue).any(matches)
    }

    /// Removes the requests that match, including interleaved ones that have not begun.
    pub(crate) fn remove_any(&mut self, matches: impl Fn(&R) -> bool) -> Vec<R> {
        [&mut self.interleaved_queue, &mut self.queue]
            .into_iter()
            .flat_map(|queue| extract(queue, &matches))
            .collect()
    }

    /// Returns the next assignment, for the caller to execute. After each change, call it until it returns `None`. An actor
    /// that `restarts` begins without a request. `may_go_on` is asked before the turn of a request and, with `None`, before an end.
    pub(crate) fn next(
        &mut self,
        restarts: bool,
        may_start: impl FnOnce() -> bool,
        may_go_on: impl FnOnce(Option<&R>) -> bool,
    ) -> Option<Next<R>> {
        match self.phase {
            Phase::Absent if (restarts || self.waiting() > 0) && may_start() => {
                self.phase = Phase::Starting;
                Some(Next::Start)
            }
            Phase::Idle | Phase::Turn if !self.interleaved_queue.is_empty() && self.end.is_none() => {
                self.interleaved += 1;
                pop(&mut self.interleaved_queue).map(Next::Interleaved)
            }
            Phase::Idle if may_go_on(self.queue.front().filter(|_| self.end.is_none())) => {
                if let Some(reason) = self.end {
                    self.phase = Phase::Ending;
                    return Some(Next::End(reason));
                }
                let request = pop(&mut self.queue)?;
                self.phase = Phase::Turn;
                Some(Next::Turn(request))
            }
            _ => None,
        }
    }

    /// Records a successful activation.
    pub(crate) fn started(&mut self) {
        debug_assert_eq!(self.phase, Phase::Starting);
        self.phase = Phase::Idle;
    }

    /// Records a failed activation. Returns the requests to refuse.
    pub(crate) fn start_failed(&mut self, now: Duration, is_store_unavailable: bool) -> Vec<R> {
        debug_assert_eq!(self.phase, Phase::Starting);
        self.phase = Phase::Absent;
        (self.end, self.leaves) = (None, false);
        self.pause_after_failed_start(now, is_store_unavailable);
        self.take_waiting()
    }

    /// Records the outcome of a turn and applies the failure policy. Returns the requests to refuse. A turn that has ended ahead
    /// of its commit ends a second time if that fails.
    pub(crate) fn turn_ended(&mut self, how: TurnEnd, policy: OnFailure, now: Duration) -> Vec<R> {
        debug_assert!(matches!(self.phase, Phase::Turn | Phase::Idle));
        self.phase = Phase::Idle;
        if let TurnEnd::Refused { changed: true } = how {
            self.end(EndReason::Failed);
        }
        let TurnEnd::Failed { changed } = how else {
            if how == TurnEnd::Done && !self.failed_recently(now) {
                self.backoff = None;
            }
            return Vec::new();
        };
        if changed || policy != OnFailure::Resume {
            self.end(EndReason::Failed);
        }
        match policy {
            OnFailure::Resume => Vec::new(),
            OnFailure::Restart => {
                let is_paused = self.backoff.get_or_insert_default().restarted(now);
                if is_paused { self.take_waiting() } else { Vec::new() }
            }
            OnFailure::Stop => self.take_waiting(),
        }
    }

    /// Records the end of an interleaved method.
    pub(crate) fn interleaved_ended(&mut self) {
        self.interleaved = self.interleaved.saturating_sub(1);
    }

    /// Deactivates the actor as soon as no turn runs. The first reason wins, with two exceptions: `Failed` replaces it, because
    /// the host must drop the object's changes; `Deleted` replaces all.
    pub(crate) fn end(&mut self, reason: EndReason) {
        if self.phase == Phase::Absent {
            return;
        }
        self.leaves |= matches!(reason, EndReason::Moved | EndReason::Stopped);
        if self.phase == Phase::Ending {
            return;
        }
        let counts_later = match reason {
            EndReason::Failed => self.end != Some(EndReason::Deleted),
            _ => reason == EndReason::Deleted,
        };
        if self.end.is_none() || counts_later {
            self.end = Some(reason);
        }
    }

    pub(crate) fn has_interleaved(&self) -> bool {
        self.interleaved > 0
    }

    /// Returns the number of running interleaved methods.
    pub(crate) fn interleaved(&self) -> u32 {
        self.interleaved
    }

    /// Returns the number of running interleaved methods, and counts them no longer.
    pub(crate) fn take_interleaved(&mut self) -> u32 {
        std::mem::take(&mut self.interleaved)
    }

    /// Returns true if the object ends after the running turn.
    pub(crate) fn will_end(&self) -> bool {
        self.end.is_some()
    }

    /// Returns true if the actor leaves this silo when it ends.
    pub(crate) fn leaves(&self) -> bool {
        self.leaves
    }

    /// Returns true if the actor has deleted itself, and its object has not ended yet.
    pub(crate) fn is_deleted(&self) -> bool {
        self.end == Some(EndReason::Deleted)
    }

    /// Records that the object was deactivated or abandoned. Returns true if the actor leaves this silo.
    pub(crate) fn ended(&mut self) -> bool {
        self.phase = Phase::Absent;
        self.interleaved = 0;
        self.end = None;
        std::mem::take(&mut self.leaves)
    }

    /// Removes all queued requests.
    pub(crate) fn take_waiting(&mut self) -> Vec<R> {
        self.interleaved_queue.drain(..).chain(self.queue.drain(..)).collect()
    }
}

fn extract<R>(queue: &mut VecDeque<R>, matches: impl Fn(&R) -> bool) -> Vec<R> {
    let (removed, kept) = std::mem::take(queue).into_iter().partition::<Vec<_>, _>(matches);
    *queue = kept.into();
    removed
}

/// Takes the first request. An empty queue keeps no memory, because most actors are idle.
fn pop<R>(queue: &mut VecDeque<R>) -> Option<R> {
    let first = queue.pop_front();
    if queue.is_empty() {
        *queue = VecDeque::new();
    }
    first
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    fn assignments(lifecycle: &mut ActorLifecycle<u32>) -> Vec<Next<u32>> {
        std::iter::from_fn(|| lifecycle.next(false, || true, |_| true)).collect()
    }

    fn alive() -> ActorLifecycle<u32> {
        let mut lifecycle = ActorLifecycle::default();
        lifecycle.push(1);
        assert_eq!(assignments(&mut lifecycle), [Next::Start]);
        lifecycle.started();
        assert_eq!(assignments(&mut lifecycle), [Next::Turn(1)]);
        lifecycle
    }

    #[test]
    fn turns_run_one_by_one_and_interleaved_methods_beside_them() {
        let mut lifecycle = alive();
        lifecycle.push(2);
        lifecycle.push_interleaved(3);
        assert_eq!(assignments(&mut lifecycle), [Next::Interleaved(3)]);
        lifecycle.turn_ended(TurnEnd::Done, OnFailure::Resume, NOW);
        assert_eq!(assignments(&mut lifecycle), [Next::Turn(2)]);
    }

    #[test]
    fn an_end_waits_for_the_turn_and_comes_before_later_requests() {
        let mut lifecycle = alive();
        lifecycle.push(2);
        lifecycle.end(EndReason::Moved);
        lifecycle.end(EndReason::Idle);
        assert_eq!(assignments(&mut lifecycle), []);
        lifecycle.turn_ended(TurnEnd::Done, OnFailure::Resume, NOW);
        assert_eq!(assignments(&mut lifecycle), [Next::End(EndReason::Moved)]);
        assert!(lifecycle.ended());
        assert_eq!(assignments(&mut lifecycle), [Next::Start]);
        lifecycle.started();
        assert_eq!(assignments(&mut lifecycle), [Next::Turn(2)]);
        lifecycle.end(EndReason::Moved);
        lifecycle.turn_ended(TurnEnd::Failed { changed: true }, OnFailure::Resume, NOW);
        assert_eq!(assignments(&mut lifecycle), [Next::End(EndReason::Failed)]);
        assert!(lifecycle.ended(), "it moves all the same");
    }

    #[test]
    fn a_failed_turn_ends_the_actor_only_if_it_changed_the_state_or_the_policy_demands_it() {
        for (policy, changed, ends, refused) in [
            (OnFailure::Resume, false, false, 0),
            (OnFailure::Resume, true, true, 0),
            (OnFailure::Restart, false, true, 0),
            (OnFailure::Stop, false, true, 1),
        ] {
            let mut lifecycle = alive();
            lifecycle.push(2);
            let left = lifecycle.turn_ended(TurnEnd::Failed { changed }, policy, NOW);
            assert_eq!(left.len(), refused, "{policy:?}");
            assert_eq!(assignments(&mut lifecycle)[0] == Next::End(EndReason::Failed), ends, "{policy:?}");
        }
    }

    #[test]
    fn a_failed_start_refuses_all_queued_requests_and_backs_off() {
        let mut lifecycle = ActorLifecycle::default();
        lifecycle.push(1);
        assert_eq!(assignments(&mut lifecycle), [Next::Start]);
        lifecycle.push_interleaved(2);
        assert_eq!(lifecycle.start_failed(NOW, false), [2, 1]);
        assert!(lifecycle.is_paused(NOW) && !lifecycle.is_paused(NOW + Duration::from_millis(100)));
        assert!(lifecycle.is_over());
    }

    proptest! {
        /// After any sequence of events, turns ran one at a time and in order, and no request is lost or duplicated.
        #[test]
        fn every_request_ends_once_and_in_order(events in prop::collection::vec((0u8..10, 0..3usize, any::<bool>()), 0..200)) {
            let (mut lifecycle, mut sent, mut running) = (ActorLifecycle::default(), 0u32, None);
            let (mut ended, mut turns) = (Vec::new(), Vec::new());
            let mut now = NOW;
            for (event, policy, changed) in events {
                now += Duration::from_millis(40);
                match (event, lifecycle.phase()) {
                    (0..4, _) if lifecycle.is_paused(now) => {}
                    (0..3, _) => { lifecycle.push(sent); sent += 1; }
                    (3, _) => { lifecycle.push_interleaved(sent); sent += 1; }
                    (4..7, Phase::Starting) => lifecycle.started(),
                    (7.., Phase::Starting) => ended.extend(lifecycle.start_failed(now, false)),
                    (4.., Phase::Turn) => {
                        ended.extend(running.take());
                        let how = [TurnEnd::Done, TurnEnd::Refused { changed }, TurnEnd::Failed { changed }];
                        let policy = [OnFailure::Resume, OnFailure::Restart, OnFailure::Stop][policy];
                        ended.extend(lifecycle.turn_ended(how[event as usize % 3], policy, now));
                    }
                    (4.., Phase::Ending) => { lifecycle.ended(); }
                    (8, _) => lifecycle.end(EndReason::Idle),
                    (9, _) => lifecycle.end(EndReason::Moved),
                    _ => {}
                }
                for assignment in assignments(&mut lifecycle) {
                    match assignment {
                        Next::Turn(request) => {
                            prop_assert_eq!(running.replace(request), None);
                            turns.push(request);
                        }
                        Next::Interleaved(request) => { lifecycle.interleaved_ended(); ended.push(request); }
                        Next::Start | Next::End(_) => prop_assert_eq!(running, None),
                    }
                }
            }
            prop_assert!(turns.is_sorted(), "{turns:?}");
            let waiting = lifecycle.take_waiting();
            let mut all: Vec<_> = ended.into_iter().chain(running).chain(waiting).collect();
            all.sort_unstable();
            prop_assert_eq!(all, (0..sent).collect::<Vec<_>>());
        }
    }
}
