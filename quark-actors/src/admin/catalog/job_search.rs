//! A search for jobs. It goes by the index of actors if it names some, and else by that of times.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::SystemTime;

use quark_core::{Result, Text};

use super::least::Least;
use super::{Actors, Totals};
use crate::api::jobs::{JobId, JobInfo, JobStatus};
use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::StoredJob;
use crate::storage::jobs::{JobClass, JobCount, JobCursor, JobQuery, JobRow, Stage};
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, NEVER, from_millis, to_millis};

/// The number of jobs that are read at a time to count them.
const PAGE: usize = 1_000;
/// The most jobs of one type, or of one status, that are read to count them.
const MAX_COUNTED: usize = 20_000;

/// The place of a job in their order: the time of its end, or else of its start, in Unix milliseconds, and the id of its message.
type Key = (i64, MessageId);

/// A search for jobs.
#[derive(Clone, Debug)]
pub struct JobSearch {
    /// Their actors.
    pub actors: Actors,
    /// The times of their ends, or else of their starts, in Unix milliseconds.
    pub times: Range<i64>,
    /// Their status.
    pub status: Option<JobStatus>,
    /// Only those that have failed, or have left an undo in doubt.
    pub only_problems: bool,
    /// The [`next`](FoundJobs::next) of the page before.
    pub before: Option<Key>,
}

/// A page of jobs.
#[derive(Debug)]
pub struct FoundJobs {
    /// The newest first.
    pub jobs: Vec<JobInfo>,
    /// Where the next page begins.
    pub next: Option<Key>,
    /// The counts of the jobs that have the right actors and times.
    pub totals: Totals,
    /// There are too many of those to read them all, so the counts are too low. In a search by actors, newer jobs may be missing too.
    pub is_partial: bool,
}

struct Findings<'a> {
    search: &'a JobSearch,
    now: SystemTime,
    newest: Least<Reverse<Key>, StoredJob>,
    totals: Totals,
    is_partial: bool,
}

fn key(row: &JobRow) -> Key {
    (to_millis(row.since()), row.id.message())
}

impl JobSearch {
    /// `counts` are those of the whole store.
    pub(super) async fn run(&self, link: &StoreLink, counts: &[JobCount], most: usize) -> Result<FoundJobs> {
        let (now, newest) = (link.now().await?.shown, Least::new(most + 1));
        let mut found = Findings { search: self, now, newest, totals: Totals::default(), is_partial: false };
        let counts = counts.iter().filter(|count| self.actors.have_type(&count.actor_type));
        if self.actors.id.is_empty() && !self.actors.is_whole {
            found.list_by_time(link, most).await?;
            if self.times.start > 0 || self.times.end < to_millis(*NEVER) {
                found.count_by_time(link).await?;
            } else {
                counts.for_each(|count| found.totals.add_jobs(count.class, count.count));
            }
        } else {
            let named = Some(Text::from(&*self.actors.actor_type)).filter(|name| !name.is_empty());
            for actor_type in
                counts.map(|count| count.actor_type.clone()).chain(named).collect::<BTreeSet<_>>()
            {
                found.read_by_actors(link, actor_type).await?;
            }
        }
        let mut jobs = found.newest.sorted();
        let has_more = jobs.len() > most;
        jobs.truncate(most);
        let next = jobs.last().filter(|_| has_more).map(|last| key(last.row()));
        let jobs = jobs.iter().map(|job| JobInfo::of(&job.record())).collect();
        Ok(FoundJobs { jobs, next, totals: found.totals, is_partial: found.is_partial })
    }

    /// Returns the pages of a class, from the last time before `end` on.
    fn pages<'a>(&self, link: &'a StoreLink, class: JobClass, end: i64) -> JobPages<'a> {
        let actor_type = Some(Text::from(&*self.actors.actor_type)).filter(|name| !name.is_empty());
        let (id, since) =
            (JobId::new(ActorKey::new("", ""), MessageId(0)), from_millis(end.min(to_millis(*NEVER))));
        let start = JobCursor { id, stage: Stage::Ended, number: 0, since, due: None };
        JobPages::of(link, JobQuery::Newest { class, actor_type }).after(Some(start))
    }
}

impl Findings<'_> {
    async fn list_by_time(&mut self, link: &StoreLink, most: usize) -> Result<()> {
        let search = self.search;
        let classes = match search.status {
            _ if search.only_problems => vec![JobClass::Problem],
            Some(status) => vec![JobClass::Status(status)],
            None => JobStatus::all().map(JobClass::Status).collect(),
        };
        let end = search
            .before
            .map_or(i64::MAX, |(time, _)| time.saturating_add(1))
            .clamp(0, search.times.end.max(0));
        for class in classes {
            let (mut pages, mut size) = (search.pages(link, class, end), most + 2);
            while let Some(page) = pages.next(size).await? {
                let (oldest, _) = key(&page[page.len() - 1]);
                page.into_iter().for_each(|row| self.offer(row));
                // Each store has its own order among the jobs of one time, so those are all read.
                if oldest < search.times.start
                    || self.newest.limit().is_some_and(|Reverse((time, _))| oldest < *time)
                {
                    break;
                }
                size = PAGE;
            }
        }
        Ok(())
    }

    async fn count_by_time(&mut self, link: &StoreLink) -> Result<()> {
        let times = &self.search.times;
        for status in JobStatus::all() {
            let (mut pages, mut read) =
                (self.search.pages(link, JobClass::Status(status), times.end.max(0)), 0);
            while let Some(page) = pages.next(PAGE).await? {
                page.iter()
                    .filter(|row| times.contains(&key(row).0))
                    .for_each(|row| self.totals.add_job(row));
                read += page.len();
                if key(&page[page.len() - 1]).0 < times.start || self.is_enough(read) {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn read_by_actors(&mut self, link: &StoreLink, actor_type: Text) -> Result<()> {
        let (id, times) = (Text::from(&*self.search.actors.id), &self.search.times);
        let queries = match self.search.actors.is_whole {
            true => {
                let actor = ActorKey::new(actor_type, id);
                Stage::ALL.map(|stage| JobQuery::OfActor(actor.clone(), stage)).into()
            }
            false => vec![JobQuery::OfActors { actor_type, id_prefix: id }],
        };
        for query in queries {
            let (mut pages, mut read) = (JobPages::of(link, query), 0);
            while let Some(page) = pages.next(PAGE).await? {
                read += page.len();
                for row in page.into_iter().filter(|row| times.contains(&key(row).0)) {
                    self.totals.add_job(&row);
                    self.offer(row);
                }
                if self.is_enough(read) {
                    break;
                }
            }
        }
        Ok(())
    }

    fn is_enough(&mut self, read: usize) -> bool {
        self.is_partial |= read >= MAX_COUNTED;
        read >= MAX_COUNTED
    }

    fn offer(&mut self, row: JobRow) {
        let (search, key) = (self.search, key(&row));
        let fits = search.times.contains(&key.0)
            && search.status.is_none_or(|status| status == row.state.status)
            && (!search.only_problems || row.state.is_problem)
            && search.before.is_none_or(|before| key < before);
        if let Some(job) = fits.then(|| StoredJob::listed(row)).filter(|job| job.is_known(self.now)) {
            self.newest.offer(Reverse(key), job);
        }
    }
}
