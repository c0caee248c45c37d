//! The queue of each task, for operators. A job does not store that, and they need it also while no worker runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quark_core::{Caller, TaskDefinitions, host};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::engine::controls::{self, Control, INTERVAL};
use crate::persist::type_context::TypeContext;
use crate::storage::jobs::JobRow;

pub(crate) const DEFAULT_QUEUE: &str = "default";

/// The tasks that are not in the default queue, as the worker that has started last has them. A file of SQLite also has the others,
/// because its worker may be in no cluster that a command could ask.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TaskQueues(BTreeMap<String, String>);

impl Control for TaskQueues {
    const ID: &str = "queues";
}

/// Is set by the first task of a silo.
#[derive(Default)]
struct IsDeclared(AtomicBool);

impl TaskQueues {
    /// Stores those of a worker, once and in the background.
    pub(crate) fn declare(context: &Arc<TypeContext>, caller: &Caller) {
        let is_first = || !host::silo_data::<IsDeclared>(caller).0.swap(true, Ordering::AcqRel);
        let Some(link) =
            context.link().ok().filter(|link| context.is_task() && link.has_queues() && is_first())
        else {
            return;
        };
        let (link, this, tasks) = (link.clone(), context.clone(), host::own_tasks(caller));
        let is_file = context.options().store.as_ref().is_some_and(|store| store.system() == "sqlite");
        context.spawn(async move {
            let update = |all: &mut Self| {
                let before = all.0.clone();
                all.0.extend(tasks.iter().map(|(name, task)| (name.to_owned(), task.queue().to_owned())));
                all.0.retain(|_, queue| is_file || queue != DEFAULT_QUEUE);
                all.0 != before
            };
            while controls::amend(&link, update).await.is_err() && this.is_serving() {
                sleep(INTERVAL).await;
            }
        });
    }

    pub(crate) fn into_map(self) -> BTreeMap<String, String> {
        self.0
    }
}

/// Returns true if a worker with these definitions takes the queue that a task is in.
pub(crate) fn takes_queue_of(tasks: &TaskDefinitions, task: &JobRow) -> bool {
    match task.start.queue.as_str() {
        "" => tasks.queue_of(&task.id.actor().actor_type).is_none_or(|own| tasks.takes(own)),
        named => tasks.takes(named),
    }
}
