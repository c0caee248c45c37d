//! The task that runs an actor type's timer ticks, idle checks and deferred saves according to the type's clock.

use std::sync::Weak;
use std::time::Duration;

use crate::actor_type::Type;
use crate::host::Host;

/// Runs until the type is dropped.
pub(crate) async fn run_scheduler<H: Host>(actor_type: Weak<Type<H>>) {
    let Some(alarm) = actor_type.upgrade().map(|this| this.alarm.clone()) else { return };
    while alarm.wait().await {
        let Some(this) = actor_type.upgrade() else { return };
        let now = this.now();
        let next = [this.begin_ticks(now), this.end_idle_actors(now), this.wake_writers(now)];
        next.into_iter().flatten().for_each(|due| this.wake_at(due));
    }
}

impl<H: Host> Type<H> {
    /// Wakes the writers that are due. Returns the time of the next one.
    fn wake_writers(&self, now: Duration) -> Option<Duration> {
        while let Some(activation) = self.writers.take_due(now) {
            if let Some(activation) = activation.upgrade() {
                activation.wake_writer();
            }
        }
        self.writers.next()
    }

    /// Wakes the task at this time, at the latest.
    pub(crate) fn wake_at(&self, due: Duration) {
        self.alarm.set(self.epoch + due);
    }
}
