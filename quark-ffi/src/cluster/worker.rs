//! Runs a worker as the whole life of a process.

use quark_actors::host::{WorkerLife, WorkerSettings, WorkerTasks};
use quark_core::{Result, host};

use crate::actors::tasks::TaskFunction;
use crate::base::{boundary, pointer};
use crate::callbacks::log;
use crate::calls::silo::quark_silo_free;
use crate::cluster::silo_start::start;
use crate::settings::config::{duration, quark_config_t};

/// Runs the tasks, actors and handlers of a config until SIGTERM or SIGINT, and returns the exit code for `main`. Tasks and actors need a
/// store, and handlers only a membership. See docs/languages/tasks.md.
///
/// It first changes the config as `quark_config_from_env` does, and reads `QUARK_QUEUES`, `QUARK_MAX_TASKS` and `QUARK_DRAIN`. So the
/// environment overrides the program, except that the worker does not start if the two name different stores or clusters.
/// Without a membership, a PostgreSQL or Redis store serves as one. Once the worker has
/// started, it prints one line on standard output. If the config has a loop, its callbacks run on this thread. You keep the config.
///
/// After a signal, running tasks get `drain_ms` (0: no limit) to end or to reach their next step, and the result is 0. If code still
/// runs after that time and the longest grace of a task, this function ends the process and its descendants instead of returning,
/// without `atexit` functions.
/// A second signal does so at once.
///
/// The exit code is 1 if the worker cannot start, and when tasks that were given up hold all its slots. The log has the reason.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_run_worker(config: *mut quark_config_t, drain_ms: u64) -> i32 {
    boundary::value_or(1, || {
        if host::check_fork().is_err() {
            return 1;
        }
        log::use_default();
        // SAFETY: quark.h requires NULL or a live config.
        let config = unsafe { pointer::borrow_mut(config, "config") };
        WorkerLife::exit_code(config.and_then(|config| live(config, drain_ms))).into()
    })
}

fn live(config: &mut quark_config_t, drain_ms: u64) -> Result<()> {
    config.check()?;
    config.read_env()?;
    let drain = duration(drain_ms, WorkerSettings::default().drain);
    let settings = WorkerSettings { queues: config.queues.clone(), max_tasks: config.max_tasks, drain }
        .overridden_by_env()?;
    (config.queues, config.max_tasks) = (settings.queues.clone(), settings.max_tasks);
    if !config.tasks.is_empty() || !config.actors.is_empty() {
        config.storage.as_ref().ok_or_else(WorkerSettings::no_store)?;
    } else if config.handler.is_none() && config.handlers.is_empty() {
        return Err(WorkerSettings::no_work());
    }
    let life =
        WorkerLife::begin(&settings, &Vec::from_iter(config.tasks.values().map(TaskFunction::settings)))?;
    let (silo, tasks, open) = start(config)?;
    open();
    let serving = life.serve(silo.handle()?.core()?, tasks.unwrap_or_else(WorkerTasks::none));
    let (done, stopped) = host::result_channel();
    host::handle()?.spawn(async move {
        serving.await;
        done.send(Ok(()));
    });
    silo.calls().host.wait(stopped)?;
    // SAFETY: nothing else has this pointer.
    life.end(|| unsafe { quark_silo_free(Box::into_raw(Box::new(silo))) })
}
