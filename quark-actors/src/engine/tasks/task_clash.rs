//! Decides who runs a job while silos mean different functions by the name of its task.
//!
//! 1. **A job that names a module is left to the silos that define the task there.** Python's starts name it in the shape of their
//!    arguments. Without such a silo any other runs the job, so a task that moves keeps its jobs.
//! 2. **Any other job is left to the oldest silo, if both module and queue differ from that one's.** A single difference is more likely
//!    to be the same function, whose jobs should not lose a worker.
//! 3. **A job that is left is not claimed.** No store can pass over it, so the worker remembers it, and reads further.
//! 4. **A difference that modules cannot settle is a clash**, which both silos report: another language, or only another queue. Neither
//!    refuses to start, because a rolling deploy that moves a task looks the same.
//! 5. **Only silos that claim tasks count**, so the others take over as soon as one drains or leaves.

use std::sync::{Arc, Mutex, MutexGuard};

use foldhash::HashSet;
use quark_core::{Caller, SiloId, SiloInfo, SiloStatus, TaskDefinition, View, shaped};
use serde::Deserialize;

use crate::rules::jobs::{JobId, StoredJob};
use crate::storage::jobs::{FoundTask, JobRow};

/// The most jobs of others that a read passes over. Those behind them wait until their workers have taken some.
const MOST_PASSED: usize = 1_000;
/// Beyond so many, it forgets those that a read has not found. Doing so at each read would forget the ones that a store leaves out as taken.
const MOST_REMEMBERED: usize = 10 * MOST_PASSED;

/// Follows the other definitions of one task on one silo.
#[derive(Default)]
pub(in crate::engine) struct ClashWatch(Mutex<Watched>);

#[derive(Default)]
struct Watched {
    /// The version of the view that has shown the rivals.
    view: u64,
    rivals: Option<Rivals>,
    /// The jobs that were left to them, with their versions. A start that replaces one may name another module.
    left: HashSet<(JobId, u64)>,
}

impl ClashWatch {
    /// Returns true if this silo must not claim the job.
    pub(in crate::engine) fn leaves(&self, caller: &Caller, job: &StoredJob) -> bool {
        let mut watched = self.current(caller, &job.actor().actor_type);
        let is_left = watched.rivals.as_ref().is_some_and(|rivals| rivals.take(module_of(job).as_deref()));
        if is_left {
            watched.left.insert(version_of(job.row()));
        }
        is_left
    }

    /// Returns the number of jobs by which a read is to be longer, because they are left to others.
    pub(in crate::engine) fn passed(&self, caller: &Caller, task: &str) -> usize {
        self.current(caller, task).left.len().min(MOST_PASSED)
    }

    /// Removes those jobs from what a read has found.
    pub(in crate::engine) fn pass_over(&self, found: &mut Vec<FoundTask>) {
        let left = &mut self.0.lock().expect("no panic while locked").left;
        if left.len() > MOST_REMEMBERED && !found.is_empty() {
            *left =
                found.iter().map(|task| version_of(task.row())).filter(|job| left.contains(job)).collect();
        }
        if !left.is_empty() {
            found.retain(|task| !left.contains(&version_of(task.row())));
        }
    }

    /// Returns the problem for the silo's health.
    pub(in crate::engine) fn problem(&self, caller: &Caller, task: &str) -> Option<String> {
        self.current(caller, task).rivals.as_ref()?.clash.clone()
    }

    fn current(&self, caller: &Caller, task: &str) -> MutexGuard<'_, Watched> {
        let (mut watched, view) = (self.0.lock().expect("no panic while locked"), caller.view());
        if watched.view != view.version() {
            let rivals = Rivals::find(&view, caller.id(), task);
            let old = watched.rivals.as_ref().and_then(|old| old.clash.as_ref());
            if let Some(clash) =
                rivals.as_ref().and_then(|new| new.clash.as_ref()).filter(|new| Some(*new) != old)
            {
                tracing::warn!(target: quark_core::HANDLER, "{clash}");
            }
            *watched = Watched { view: view.version(), rivals, left: HashSet::default() };
        }
        watched
    }
}

fn version_of(row: &JobRow) -> (JobId, u64) {
    (row.id.clone(), row.state.version)
}

fn module_of(job: &StoredJob) -> Option<String> {
    #[derive(Deserialize)]
    struct Shape {
        module: String,
    }
    serde_json::from_slice::<Shape>(shaped::split(&job.body().arguments).0?).ok().map(|shape| shape.module)
}

/// The silos that define a task otherwise than this one.
struct Rivals {
    own: TaskDefinition,
    others: Vec<TaskDefinition>,
    gives_way_to_oldest: bool,
    clash: Option<String>,
}

impl Rivals {
    fn find(view: &View, silo: &SiloId, task: &str) -> Option<Self> {
        let claims = |silo: &&Arc<SiloInfo>| silo.status == SiloStatus::Active && !silo.is_draining();
        let own = view.silo(silo.as_str())?.tasks.definition_of(task)?;
        let has_module = |other: &TaskDefinition| own.may_be_in(other.module());
        let differs = |other: &TaskDefinition| !has_module(other) || other.queue() != own.queue();
        let all = view.silos().filter(claims).filter_map(|silo| silo.tasks.definition_of(task));
        let others: Vec<_> = all.filter(|other| differs(other)).cloned().collect();
        if others.is_empty() {
            return None;
        }
        let mut workers: Vec<_> =
            view.silos().filter(claims).filter_map(|silo| Some((silo, silo.tasks.get(task)?))).collect();
        if workers.iter().all(|(worker, _)| worker.silo_id != *silo) {
            workers.clear();
        }
        workers.sort_by_key(|(silo, _)| silo.tasks.since());
        let gives_way_to_oldest =
            workers.first().is_some_and(|(_, oldest)| !has_module(oldest) && oldest.queue() != own.queue());
        let is_settled = |other: &TaskDefinition| {
            !has_module(other) && [own, other].iter().all(|one| !one.module().starts_with('<'))
        };
        let clash = workers.iter().find(|(_, other)| differs(other) && !is_settled(other)).map(|(worker, other)| {
            format!(
                "two tasks have the name {task}: silo {silo} defines it {own}, and silo {} {other}. A job of either may run the wrong \
                 function. Unless a deploy is moving the task, give one another name, as with @quark.task(name=\"…\"), or give each \
                 application its own cluster name",
                worker.silo_id
            )
        });
        Some(Self { own: own.clone(), others, gives_way_to_oldest, clash })
    }

    /// Returns true if they are to run a job whose start names this module.
    fn take(&self, module: Option<&str>) -> bool {
        let Some(module) = module else { return self.gives_way_to_oldest };
        !self.own.may_be_in(module)
            && (self.gives_way_to_oldest || self.others.iter().any(|other| other.may_be_in(module)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    const BILLING: (&str, &str) = ("billing.tasks", "billing");
    const MAIL: (&str, &str) = ("mail.tasks", "mail");

    /// Takes the module and the queue of each silo, the oldest first. Returns for each whether the test holds for its rivals.
    fn of_each<const N: usize>(
        definitions: [(&str, &str); N],
        change_oldest: fn(&mut SiloInfo),
        test: impl Fn(&Rivals) -> bool,
    ) -> [bool; N] {
        // The ids have the opposite order.
        let id = |place: usize| (N - place).to_string().parse::<SiloId>().unwrap();
        let silos = definitions.into_iter().enumerate().map(|(place, (module, queue))| {
            let mut silo = SiloInfo::new(id(place), "127.0.0.1:1".parse().unwrap());
            let since = SystemTime::UNIX_EPOCH + Duration::from_secs(place as u64);
            silo.tasks.add("cleanup".into(), TaskDefinition::new(module.into(), queue.into()), since);
            if place == 0 {
                change_oldest(&mut silo);
            }
            Arc::new(silo)
        });
        let view = View::new(1, silos);
        std::array::from_fn(|place| Rivals::find(&view, &id(place), "cleanup").is_some_and(|it| test(&it)))
    }

    fn leave<const N: usize>(definitions: [(&str, &str); N], module: Option<&str>) -> [bool; N] {
        of_each(definitions, |_| (), |rivals| rivals.take(module))
    }

    #[test]
    fn a_job_is_left_to_its_module_while_that_has_a_worker() {
        let silos = [("mail", "default"), ("shop.sms", "default")];
        assert_eq!(leave(silos, Some("mail")), [false, true]);
        assert_eq!(leave(silos, Some("sms")), [true, false]);
        assert_eq!(leave(silos, Some("moved")), [false; 2]);
        assert_eq!(leave([BILLING, MAIL], Some("mail.tasks")), [true, false]);
    }

    #[test]
    fn any_other_job_is_left_to_the_oldest_definition_if_module_and_queue_differ() {
        for near in [BILLING, ("tasks", "billing"), ("billing.tasks", "slow"), ("mail.tasks", "billing")] {
            assert_eq!(leave([BILLING, near], None), [false; 2]);
        }
        assert_eq!(leave([BILLING, MAIL, BILLING, MAIL], None), [false, true, false, true]);
    }

    #[test]
    fn only_another_language_or_another_queue_of_one_module_is_a_clash() {
        let clashes = |other| of_each([BILLING, other], |_| (), |rivals| rivals.clash.is_some());
        assert_eq!([BILLING, ("tasks", "billing"), MAIL].map(clashes), [[false; 2]; 3]);
        assert_eq!([("billing.tasks", "slow"), ("<Rust>", "billing")].map(clashes), [[true; 2]; 2]);
    }

    #[test]
    fn a_silo_that_leaves_or_announces_no_definitions_has_no_say() {
        let changes: [fn(&mut SiloInfo); 3] = [
            |silo| silo.status = SiloStatus::ShuttingDown,
            |silo| silo.drain = Some(quark_core::Drain::default()),
            |silo| silo.tasks = quark_core::TaskDefinitions::default(),
        ];
        for change in changes {
            assert_eq!(of_each([BILLING, MAIL], change, |rivals| rivals.take(Some(BILLING.0))), [false; 2]);
        }
    }
}
