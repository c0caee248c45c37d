//! What a run holds while it works: a slot of its silo, and the test clock.

use tokio::sync::OwnedSemaphorePermit;

use super::{Inner, Journal, Stage};
use crate::base::clock::WorkGuard;
use crate::rules::workflows::job_slots::JobSlots;
use crate::rules::workflows::open_steps::OpenSteps;

#[derive(Default)]
pub(super) struct Holdings {
    place: Option<OwnedSemaphorePermit>,
    /// A test clock stands still while a job with a journal works.
    work: Option<WorkGuard>,
    /// A test clock also stands still until the run has looked for news.
    look: Option<WorkGuard>,
    is_over: bool,
}

impl Holdings {
    pub(super) fn new(place: Option<OwnedSemaphorePermit>, places: &JobSlots) -> Self {
        Self { place, work: Some(places.alarm().work()), ..Self::default() }
    }

    /// Frees the slot of a run that only waits, unless it blocks a thread.
    pub(super) fn rest(&mut self, open: &OpenSteps) {
        self.place.take_if(|_| !open.blocks_thread());
    }

    pub(super) fn stop_clock(&mut self, places: &JobSlots) {
        if !self.is_over && self.work.is_none() {
            self.work = Some(places.alarm().work());
        }
    }
}

impl Journal {
    /// Waits until the run has a place, which it has given up while it only waited.
    pub(crate) async fn take_place(&self) {
        let _one_at_a_time = self.taking_place.lock().await;
        if self.lock().holdings.place.is_none() {
            let place = self.places.take().await;
            self.change(|inner| inner.holdings.place = place.filter(|_| !inner.holdings.is_over));
        }
    }

    /// Waits until another run finds no place.
    pub(crate) async fn place_is_wanted(&self) {
        self.places.wanted().await;
    }

    /// Lets another job have the place, because this one's code has ended.
    pub(crate) fn give_up_place(&self) {
        self.lock().holdings.place = None;
    }

    /// Lets a test clock go on, unless a step has begun, or the run has come out of its rest.
    pub(crate) fn free_clock(&self) {
        let mut inner = self.lock();
        if !inner.is_used || self.rest.get().is_some() {
            self.let_clock_go(&mut inner);
        }
    }

    fn let_clock_go(&self, inner: &mut Inner) {
        if inner.is_used && inner.holdings.work.is_some() {
            self.places.alarm().note_job();
        }
        inner.holdings.work = None;
    }

    /// Makes a test clock wait until the guard is dropped.
    pub(crate) fn work(&self) -> WorkGuard {
        self.places.alarm().work()
    }

    /// Has the run look at its row. A test clock waits for that if it `may_have_news`.
    pub(crate) fn doubt(&self, may_have_news: bool) {
        if may_have_news && self.stage.get() < Stage::Closed {
            self.lock().holdings.look = Some(self.work());
        }
        self.doubt.notify_one();
        self.stir();
    }

    /// Waits for a [doubt](Self::doubt). Returns the guard for the look that follows.
    pub(crate) async fn doubted(&self) -> Option<WorkGuard> {
        self.doubt.notified().await;
        self.lock().holdings.look.take()
    }

    pub(crate) fn close(&self) {
        self.change(|inner| {
            inner.holdings.look = None;
            self.reach(Stage::Closed);
        });
    }

    /// Gives back what the run has held. Its host may keep the journal for longer.
    pub(crate) fn release(&self) {
        self.idleness.release();
        let mut inner = self.lock();
        (inner.holdings.is_over, inner.holdings.place, inner.holdings.look) = (true, None, None);
        self.let_clock_go(&mut inner);
        inner.order.forget_entries();
        (inner.entries, inner.way) = Default::default();
        self.reach(Stage::Closed);
    }
}
