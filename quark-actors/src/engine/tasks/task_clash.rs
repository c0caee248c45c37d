//! Notices that two silos mean different functions by the name of a task, as when two applications share a cluster.
//!
//! 1. **Another module or another queue is a clash**, which both silos report. Neither refuses to start, because a rolling deploy that
//!    moves a task looks the same.
//! 2. **A silo leaves the task to the oldest one if both module and queue differ from that one's.** A single difference is more likely
//!    to be the same function, whose jobs should not lose a worker.
//! 3. **Only silos that claim tasks count**, so the next one takes over as soon as the oldest drains or leaves.

use std::fmt;
use std::sync::Mutex;

use quark_core::{Caller, SiloId, SiloInfo, SiloStatus, TaskDefinition, View};

/// Follows the clash of one task on one silo.
#[derive(Default)]
pub(in crate::engine) struct ClashWatch {
    /// The version of a view, and what was found in it. The worker asks before each read.
    last: Mutex<(u64, Option<Clash>)>,
}

impl ClashWatch {
    /// Returns true while this silo must not claim the task.
    pub(in crate::engine) fn gives_way(&self, caller: &Caller, task: &str) -> bool {
        self.read(caller, task, |clash| clash.gives_way).unwrap_or(false)
    }

    /// Returns the problem for the silo's health.
    pub(in crate::engine) fn problem(&self, caller: &Caller, task: &str) -> Option<String> {
        self.read(caller, task, Clash::to_string)
    }

    fn read<T>(&self, caller: &Caller, task: &str, query: impl FnOnce(&Clash) -> T) -> Option<T> {
        let mut last = self.last.lock().expect("no panic while locked");
        let view = caller.view();
        if last.0 != view.version() {
            let clash = Clash::find(&view, caller.id(), task);
            if let Some(new) = clash.as_ref().filter(|_| clash != last.1) {
                tracing::warn!(target: quark_core::HANDLER, "{new}");
            }
            *last = (view.version(), clash);
        }
        last.1.as_ref().map(query)
    }
}

#[derive(PartialEq)]
struct Clash {
    task: String,
    own: (SiloId, TaskDefinition),
    other: (SiloId, TaskDefinition),
    gives_way: bool,
}

impl Clash {
    fn find(view: &View, silo: &SiloId, task: &str) -> Option<Self> {
        let claims = |silo: &SiloInfo| silo.status == SiloStatus::Active && !silo.is_draining();
        let own = view.silo(silo.as_str()).filter(|own| claims(own))?.tasks.get(task)?;
        let workers = view.silos().filter(|silo| claims(silo));
        let mut workers: Vec<_> = workers.filter_map(|silo| Some((silo, silo.tasks.get(task)?))).collect();
        workers.sort_by_key(|(silo, _)| silo.tasks.since());
        let place =
            workers.iter().position(|(_, other)| !own.has_module_of(other) || !own.has_queue_of(other))?;
        let (other_silo, other) = workers[place];
        Some(Self {
            task: task.to_owned(),
            own: (silo.clone(), own.clone()),
            other: (other_silo.silo_id.clone(), other.clone()),
            gives_way: place == 0 && !own.has_module_of(other) && !own.has_queue_of(other),
        })
    }
}

impl fmt::Display for Clash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { task, own: (silo, own), other: (other_silo, other), gives_way } = self;
        write!(
            f,
            "two tasks have the name {task}: silo {silo} defines it {own}, and silo {other_silo} {other}. "
        )?;
        if *gives_way {
            write!(f, "Silo {silo} leaves all jobs of that name to {other_silo}, which was there first. ")?;
        } else {
            f.write_str("A job of either may run the wrong function. ")?;
        }
        f.write_str("Unless a deploy is moving the task, give one another name, as with @quark.task(name=\"…\"), or give each application its own cluster name")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::{Duration, SystemTime};

    use super::*;

    /// Takes the module and the queue of each silo, the oldest first. Returns for each `None`, or whether it gives way in its clash.
    fn clashes<const N: usize>(
        definitions: [(&str, &str); N],
        change_oldest: fn(&mut SiloInfo),
    ) -> [Option<bool>; N] {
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
        std::array::from_fn(|place| Clash::find(&view, &id(place), "cleanup").map(|clash| clash.gives_way))
    }

    #[test]
    fn one_difference_is_a_clash_and_with_both_the_oldest_definition_holds() {
        let (billing, mail) = (("billing.tasks", "billing"), ("mail.tasks", "mail"));
        for same in [billing, ("tasks", "billing")] {
            assert_eq!(clashes([billing, same], |_| ()), [None; 2]);
        }
        for moved in [("billing.tasks", "slow"), ("mail.tasks", "billing")] {
            assert_eq!(clashes([billing, moved], |_| ()), [Some(false); 2]);
        }
        assert_eq!(clashes([billing, mail, billing, mail], |_| ()), [false, true, false, true].map(Some));
    }

    #[test]
    fn a_silo_that_leaves_or_announces_no_definitions_has_no_say() {
        let changes: [fn(&mut SiloInfo); 3] = [
            |silo| silo.status = SiloStatus::ShuttingDown,
            |silo| silo.drain = Some(quark_core::Drain::default()),
            |silo| silo.tasks = quark_core::TaskDefinitions::default(),
        ];
        for change in changes {
            assert_eq!(clashes([("billing", "billing"), ("mail", "mail")], change), [None; 2]);
        }
    }
}
