//! What a silo has to tell others, and has been told, about jobs that are held.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use quark_core::{Caller, Text, host};

use crate::base::clock::{Alarm, Clock, Poller};

/// Tells a silo that another has held a job of a type that it runs.
pub(crate) const HELD: &str = "quark.held";

#[derive(Default)]
pub(crate) struct HoldNews {
    /// Rings for any news, from the first type that has jobs on.
    alarm: OnceLock<Arc<Alarm>>,
    /// The types of which this silo has held a job, and has not told yet.
    untold: Mutex<BTreeSet<Text>>,
    /// There may be a job that this silo has not tried.
    needs_look: AtomicBool,
}

impl HoldNews {
    pub(crate) fn of(caller: &Caller) -> Arc<Self> {
        host::silo_data(caller)
    }

    pub(crate) fn alarm(&self, clock: &Clock) -> Arc<Alarm> {
        self.alarm.get_or_init(|| Alarm::new(clock.clone())).clone()
    }

    /// Has the other silos of a type told that this one has held a job.
    pub(crate) fn announce(&self, actor_type: &Text) {
        self.untold.lock().expect("no panic while locked").insert(actor_type.clone());
        self.ring();
    }

    pub(crate) fn take_untold(&self) -> BTreeSet<Text> {
        std::mem::take(&mut self.untold.lock().expect("no panic while locked"))
    }

    pub(crate) fn ask_for_look(&self) {
        self.needs_look.store(true, Ordering::Release);
        self.ring();
    }

    pub(crate) fn take_need_of_look(&self) -> bool {
        self.needs_look.swap(false, Ordering::AcqRel)
    }

    fn ring(&self) {
        self.alarm.get().inspect(|alarm| alarm.set(alarm.now()));
    }
}

/// A test clock must not move before the silo has seen a change of its view.
impl Poller for HoldNews {
    fn request_poll(&self, partition: Option<u16>) {
        if partition.is_none() {
            self.ring();
        }
    }
}
