//! The jobs of a [line](super::Line) in their order, with an index for each question that every arrival asks. So a long line costs no more
//! for each of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use foldhash::HashMap;

use crate::rules::jobs::stored::{Phase, StoredJob};
use crate::storage::jobs::JobId;
use crate::storage::queues::MessageId;

/// Where a job stands in the line.
type Place = usize;

pub(super) struct Members {
    /// The time by which expiries are judged.
    now: SystemTime,
    jobs: BTreeMap<Place, StoredJob>,
    places: HashMap<MessageId, Place>,
    next_place: Place,
    expired: BTreeSet<Place>,
    // The other indexes leave out the jobs that have a verdict, or are held before their code has begun.
    arrived: BTreeSet<Place>,
    /// The delayed and the ordered jobs.
    admitted: BTreeSet<Place>,
    /// The delayed jobs by the ends of their delays.
    delay_ends: BTreeSet<(SystemTime, Place)>,
    /// The same in the order in which they join: none counts from before its start.
    joining_order: BTreeSet<(SystemTime, Place)>,
}

impl Members {
    pub(super) fn new(jobs: impl IntoIterator<Item = StoredJob>, now: SystemTime) -> Self {
        let (jobs_by_place, places, expired, arrived, admitted, delay_ends, joining_order) =
            Default::default();
        let mut members = Self {
            now,
            jobs: jobs_by_place,
            places,
            next_place: 0,
            expired,
            arrived,
            admitted,
            delay_ends,
            joining_order,
        };
        jobs.into_iter().for_each(|job| members.push(job));
        members
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &StoredJob> {
        self.jobs.values()
    }

    pub(super) fn get(&self, id: &JobId) -> Option<&StoredJob> {
        self.jobs.get(self.places.get(&id.message())?)
    }

    /// Iterates over the delayed and the ordered jobs that have no verdict.
    pub(super) fn admitted(&self) -> impl DoubleEndedIterator<Item = &StoredJob> {
        self.admitted.iter().map(|place| &self.jobs[place])
    }

    pub(super) fn arrivals(&self) -> impl Iterator<Item = &StoredJob> {
        self.arrived.iter().map(|place| &self.jobs[place])
    }

    pub(super) fn first_expired(&self) -> Option<&StoredJob> {
        self.expired.first().map(|place| &self.jobs[place])
    }

    pub(super) fn first_delay_end(&self) -> Option<SystemTime> {
        self.delay_ends.first().map(|(end, _)| *end)
    }

    /// Counts the arrivals, and the delayed jobs whose time has come.
    pub(super) fn count_due(&self) -> usize {
        self.arrived.len() + self.delay_ends.range(..=(self.now, Place::MAX)).count()
    }

    /// Returns the job that joins the order first, among those whose delays end by this time.
    pub(super) fn first_to_join(&self, until: SystemTime) -> Option<&StoredJob> {
        self.first_delay_end().filter(|end| *end <= until)?;
        let mut delayed = self.joining_order.iter().map(|(_, place)| &self.jobs[place]);
        delayed.find(|job| job.row().state.wakes.is_some_and(|end| end <= until))
    }

    /// Puts a job behind all others, also if it is a member already.
    pub(super) fn push(&mut self, job: StoredJob) {
        self.remove(job.id());
        self.next_place += 1;
        self.insert(self.next_place, job);
    }

    /// Changes a member, which keeps its place.
    pub(super) fn update(&mut self, job: StoredJob) {
        if let Some(&place) = self.places.get(&job.id().message()) {
            self.remove(job.id());
            self.insert(place, job);
        }
    }

    pub(super) fn remove(&mut self, id: &JobId) {
        let Some(place) = self.places.remove(&id.message()) else { return };
        for index in [&mut self.expired, &mut self.arrived, &mut self.admitted] {
            index.remove(&place);
        }
        if let Some(job) = self.jobs.remove(&place)
            && let Some(end) = job.row().state.wakes
        {
            self.delay_ends.remove(&(end, place));
            self.joining_order.remove(&(end.max(job.row().start.sent), place));
        }
    }

    fn insert(&mut self, place: Place, job: StoredJob) {
        let row = job.row();
        if job.expiry_verdict(self.now).is_some() {
            self.expired.insert(place);
        }
        match Phase::of(row) {
            _ if row.verdict.is_some() || job.is_held_before_its_code() => {}
            Phase::Arrived => _ = self.arrived.insert(place),
            Phase::Ordered => _ = self.admitted.insert(place),
            Phase::Delayed => {
                self.admitted.insert(place);
                self.delay_ends.extend(row.state.wakes.map(|end| (end, place)));
                self.joining_order.extend(row.state.wakes.map(|end| (end.max(row.start.sent), place)));
            }
            Phase::Ended | Phase::Alias => {}
        }
        self.places.insert(job.id().message(), place);
        self.jobs.insert(place, job);
    }
}
