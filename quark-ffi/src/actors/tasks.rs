//! Adds the tasks that are written in C to their silo.

use std::sync::Arc;

use quark_actors::ActorType;
use quark_actors::host::{Options, TaskSettings, TaskSlots, WorkerTasks};
use quark_core::{Result, SiloBuilder};

use crate::actors::actor_callback_types::{quark_actor_functions_t, quark_turn_fn};
use crate::actors::actor_host::{ActorHost, ActorSettings, OwnSilo, TaskPool};
use crate::callbacks::callbacks_and_finalizers::{CallbackHost, UserData};

/// The function and the settings of one task.
pub(crate) struct TaskFunction {
    settings: TaskSettings,
    function: quark_turn_fn,
    data: Arc<UserData>,
    pub(crate) reads_shapes: bool,
}

impl TaskFunction {
    pub(crate) fn new(settings: TaskSettings, function: quark_turn_fn, data: Arc<UserData>) -> Self {
        Self { settings, function, data, reads_shapes: false }
    }

    pub(crate) fn settings(&self) -> &TaskSettings {
        &self.settings
    }

    pub(crate) fn settings_mut(&mut self) -> &mut TaskSettings {
        &mut self.settings
    }
}

/// Adds tasks that share `max_tasks` slots. Also returns what a worker watches of them.
pub(crate) fn join<'a>(
    mut silo: SiloBuilder,
    tasks: impl Iterator<Item = &'a TaskFunction>,
    max_tasks: usize,
    of_silo: &Options,
    callbacks: &Arc<CallbackHost>,
    own_silo: &OwnSilo,
) -> Result<(SiloBuilder, WorkerTasks)> {
    let (slots, pool) = (TaskSlots::new(max_tasks, &of_silo.clock)?, TaskPool::new(callbacks, max_tasks));
    for TaskFunction { settings: task, function, data, reads_shapes } in tasks {
        let functions =
            quark_actor_functions_t { activate: None, request: *function, deactivate: None, free: None };
        let actors = ActorSettings {
            functions,
            data: data.clone(),
            settings: task.settings().clone(),
            reads_shapes: *reads_shapes,
        };
        let host = ActorHost::of_task(callbacks, &actors, own_silo.clone(), &pool);
        let options = actors.settings.options.within_silo(of_silo);
        silo = ActorType::task(task.name().clone(), options, host, &slots)
            .join(silo)
            .task_definition(task.name().to_string(), task.definition("C or C++"));
    }
    let watched = WorkerTasks::new(slots, pool.threads().clone());
    Ok((silo, if callbacks.runs_in_loop() { watched.on_one_thread() } else { watched }))
}
