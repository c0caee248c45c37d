//! Counts the due schedules of tasks that no worker has, for `quark status`. Each scanner does so for its own partitions.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use quark_core::metrics::{JobCause, JobTrouble};
use quark_core::{Text, View};

use super::declared_crons;
use crate::engine::job_census::trouble_of_type;
use crate::storage::DueReminder;
use crate::values::start_options::TASK_METHOD;

/// By partition and task.
type Counts = BTreeMap<u16, BTreeMap<Text, u64>>;

#[derive(Default)]
pub(crate) struct UnservedSchedules(Mutex<Counts>);

impl UnservedSchedules {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().expect("no panic while locked")
    }

    /// Takes the due reminders that a read has found in a partition.
    pub(super) fn note(&self, partition: u16, due: &[DueReminder]) {
        let mut by_task = BTreeMap::<_, u64>::new();
        for schedule in due.iter().filter(|reminder| declared_crons::shown(&reminder.name) == TASK_METHOD) {
            *by_task.entry(schedule.actor.actor_type.clone()).or_default() += 1;
        }
        self.counts().insert(partition, by_task);
    }

    pub(super) fn retain(&self, is_kept: impl Fn(u16) -> bool) {
        self.counts().retain(|partition, _| is_kept(*partition));
    }

    pub(crate) fn troubles(&self, view: &View) -> Vec<JobTrouble> {
        let mut by_task = BTreeMap::<String, u64>::new();
        for (task, count) in self.counts().values().flatten() {
            *by_task.entry(task.to_string()).or_default() += count;
        }
        by_task.retain(|task, _| view.ring_of_actors(task).is_empty());
        by_task.iter().map(|(task, count)| trouble_of_type(task, *count, JobCause::Schedules)).collect()
    }
}
