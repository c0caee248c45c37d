//! The life of a process that is a worker in C, C++ or Rust. A thread of its own watches over it, because tasks may block all others.
//!
//! 1. **SIGTERM and SIGINT stop the worker.** A second signal ends the process at once.
//! 2. **A worker that can no longer work stops with an error**, so that its supervisor starts another: when code that was given up
//!    holds all slots, and when its silo has ended.
//! 3. **A stop with a drain ends on time.** The silo [lets its tasks finish](crate::engine::tasks::last_runs). If code still runs
//!    after the drain and the longest grace, and commits nothing, the process ends without it, and with its descendants.
//! 4. **A stop does not spend its drain on code that was given up.** Once no other task runs, it has only a few more seconds.
//! 5. **Nothing else ends the process**, and a silo without a `WorkerLife` never does.

use std::io::Write as _;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use quark_core::host::{self, SignalWait, StopSignals};
use quark_core::{Caller, Error, ErrorKind, MAX_TIMEOUT, Result, SILO, Silo};
use tokio::sync::Notify;

use super::task_threads::TaskThreads;
use super::worker_settings::WorkerSettings;
use crate::engine::tasks::last_runs::is_committing;
use crate::engine::tasks::worker::running_tasks;
use crate::persist::task_settings::TaskSettings;
use crate::values::task_slots::TaskSlots;

/// The time between two looks at the threads while tasks run, and at the clock during a stop. An idle worker takes none.
const LOOK: Duration = Duration::from_millis(50);
/// A signal that follows the first within this time is the same one: a terminal and a wrapper may both send it.
const ECHO: Duration = Duration::from_millis(500);
/// The time beyond drain and grace in which a silo releases its jobs and leaves the cluster.
const LEAVING: Duration = Duration::from_secs(8);
/// The rest of a drain in which only code runs that was given up. It is for the last commits, and for actors.
const SHORT_DRAIN: Duration = Duration::from_secs(3);
/// The time that the program's code gets to return once the silo has stopped.
const LAST_WAIT: Duration = Duration::from_secs(2);

/// The slots and the threads of a worker's tasks. Not a stable interface.
pub struct WorkerTasks {
    slots: TaskSlots,
    threads: TaskThreads,
    /// The number of given-up threads that leaves the worker unable to work.
    capacity: usize,
}

impl WorkerTasks {
    /// Describes tasks that have a thread for each slot.
    #[must_use]
    pub fn new(slots: TaskSlots, threads: TaskThreads) -> Self {
        Self { capacity: slots.count(), slots, threads }
    }

    /// Describes a worker without tasks.
    #[must_use]
    pub fn none() -> Self {
        Self::new(
            TaskSlots::new(1, &crate::base::clock::Clock::default()).expect("one slot is allowed"),
            TaskThreads::new(1),
        )
    }

    /// Says that all tasks share the thread of an event loop.
    #[must_use]
    pub fn on_one_thread(self) -> Self {
        Self { capacity: 1, ..self }
    }

    /// Returns why no task should begin any more, if that is so.
    fn problem(&self) -> Option<String> {
        let mut hanging = self.threads.given_up();
        (hanging.len() >= self.capacity).then(|| {
            hanging.sort_unstable();
            hanging.dedup();
            format!("tasks that hang hold all slots ({})", hanging.join(", "))
        })
    }
}

/// Catches the signals, and keeps the time of a stop, until it is dropped. Not a stable interface.
pub struct WorkerLife {
    shared: Arc<Shared>,
    /// `None` without tasks.
    greeting: Option<String>,
    _signals: StopSignals,
}

struct Shared {
    state: Mutex<State>,
    /// Where the watching thread sleeps. Whoever gives it a reason to look interrupts that.
    wait: SignalWait,
    stop_is_due: Notify,
    drain: Duration,
    /// The longest of any task.
    grace: Duration,
}

#[derive(Default)]
struct State {
    /// Set from the start of the silo to the beginning of its stop.
    serving: Option<(Caller, WorkerTasks)>,
    first_signal: Option<Instant>,
    /// Set during the stop of a silo that has started.
    stopping: Option<Caller>,
    /// When the process ends, whatever still runs. Set from the beginning of the stop.
    deadline: Option<Instant>,
    failure: Option<Error>,
    is_over: bool,
}

impl WorkerLife {
    /// Precedes the start of the silo, so that no signal is missed.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the process has a worker already; `OVERLOADED` if the system refuses the thread.
    pub fn begin(settings: &WorkerSettings, tasks: &[&TaskSettings]) -> Result<Self> {
        let grace = tasks.iter().filter_map(|task| task.settings().operations.attempt_policy.grace()).max();
        let names: Vec<&str> = tasks.iter().map(|task| &**task.name()).collect();
        let queues = if settings.queues.is_empty() { "all".to_owned() } else { settings.queues.join(", ") };
        let greeting = (!tasks.is_empty()).then(|| {
            format!("running {}; queues: {queues}; slots: {}", names.join(", "), settings.max_tasks)
        });
        let (drain, grace) = (settings.drain, grace.unwrap_or_default());
        host::spare_present_descendants();
        let signals = StopSignals::catch()?;
        let (state, wait) = (Mutex::default(), signals.wait());
        let shared = Arc::new(Shared { state, wait, stop_is_due: Notify::new(), drain, grace });
        let life = Self { shared: shared.clone(), greeting, _signals: signals };
        host::start_thread("quark-worker", move || shared.watch())?;
        Ok(life)
    }

    /// Takes the silo once it has started. The future stops it when that is due, and must run on its runtime.
    pub fn serve(&self, silo: Arc<Silo>, tasks: WorkerTasks) -> impl Future<Output = ()> + Send + use<> {
        let types = || silo.view().silo(silo.id().as_str()).map(|own| own.type_names()).unwrap_or_default();
        let greeting = self.greeting.clone().unwrap_or_else(|| format!("running {}", types().join(", ")));
        let (shared, drain, threads) = (self.shared.clone(), self.shared.drain, tasks.threads.clone());
        shared.state().serving = Some((silo.caller().clone(), tasks));
        shared.wait.interrupt();
        let _ = writeln!(std::io::stdout(), "{greeting}");
        async move {
            let report_end = async {
                host::until_stopped(silo.caller()).await;
                shared.wait.interrupt();
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = shared.stop_is_due.notified() => {}
                () = report_end => {}
            }
            let shortened = async {
                while !(threads.are_all_given_up() && running_tasks(silo.caller()).is_empty()) {
                    tokio::time::sleep(LOOK).await;
                }
                silo.stop(drain.min(SHORT_DRAIN)).await
            };
            let stopped = tokio::select! {
                biased;
                stopped = silo.stop(drain) => stopped,
                stopped = shortened => stopped,
            };
            if threads.outlive_a_task() {
                host::kill_descendants();
            }
            // Not left to the caller, whose thread may hang in a task of an event loop.
            let mut state = shared.state();
            state.failure = state.failure.take().or(stopped.err());
            (state.deadline, state.serving, state.stopping) = (Some(Instant::now() + LAST_WAIT), None, None);
        }
    }

    /// Follows the stop of the silo. `free` may wait for the program's code; if that takes long, the process ends.
    ///
    /// # Errors
    /// The reason why the worker has stopped, unless that was a signal.
    pub fn end(self, free: impl FnOnce()) -> Result<()> {
        free();
        self.shared.state().failure.clone().map_or(Ok(()), Err)
    }

    /// Logs the error with which a worker has ended, and returns the exit code of its process.
    #[must_use]
    pub fn exit_code(ended: Result<()>) -> u8 {
        if let Err(error) = &ended {
            tracing::error!(target: SILO, "the worker ends: {}", error.message());
        }
        host::flush_log();
        ended.is_err().into()
    }
}

impl Drop for WorkerLife {
    fn drop(&mut self) {
        self.shared.state().is_over = true;
        self.shared.wait.interrupt();
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while locked")
    }

    fn watch(&self) {
        StopSignals::allow_on_this_thread();
        loop {
            let needs_looks = self.state().needs_looks(&self.wait);
            let signal = self.wait.next(needs_looks.then_some(LOOK));
            let (mut state, now) = (self.state(), Instant::now());
            if state.is_over {
                return;
            }
            if let Some(signal) = signal {
                if now - *state.first_signal.get_or_insert(now) > ECHO {
                    host::end_process(128 + signal);
                }
                self.begin_stop(&mut state);
            }
            if let Some(problem) = state.problem() {
                tracing::warn!(target: SILO, "{problem}, so this worker stops");
                state.failure = Some(Error::new(ErrorKind::Overloaded, problem));
                self.begin_stop(&mut state);
            }
            if state.stopping.as_ref().is_some_and(is_committing) {
                state.deadline = state.deadline.max(Some(now + self.grace + LEAVING));
            }
            if state.deadline.is_some_and(|deadline| deadline <= now) {
                tracing::warn!(target: SILO, "code still runs after the stop, and ends with the process");
                host::end_process(WorkerLife::exit_code(state.failure.take().map_or(Ok(()), Err)).into());
            }
        }
    }

    fn begin_stop(&self, state: &mut State) {
        // A worker that has not started, or can no longer work, has no task to wait for.
        let has_tasks = state.serving.is_some() && state.failure.is_none();
        let drain = self.drain.min(if has_tasks { MAX_TIMEOUT } else { host::USUAL_DRAIN });
        state.deadline.get_or_insert_with(|| Instant::now() + drain + self.grace + LEAVING);
        if let Some((caller, tasks)) = state.serving.take() {
            tasks.slots.close();
            state.stopping = Some(caller);
        }
        self.stop_is_due.notify_one();
    }
}

impl State {
    /// Returns false if nothing can go wrong before `wait` is interrupted.
    fn needs_looks(&self, wait: &SignalWait) -> bool {
        let wait = wait.clone();
        let is_busy =
            |(_, tasks): &(_, WorkerTasks)| !tasks.threads.are_quiet_until(move || wait.interrupt());
        self.deadline.is_some() || self.serving.as_ref().is_some_and(is_busy)
    }

    /// Returns why a worker that has not begun to stop must do so.
    fn problem(&self) -> Option<String> {
        let (silo, tasks) = self.serving.as_ref().filter(|_| self.deadline.is_none())?;
        if silo.is_running() { tasks.problem() } else { Some("its silo has ended".to_owned()) }
    }
}
