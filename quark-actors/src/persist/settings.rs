//! The one table of the settings of actor types. A host converts a value, and passes it here with the name of its setting.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use quark_core::{Error, MAX_TIMEOUT, Result, Text};

use crate::base::cron::Cron;
use crate::persist::options::Options;
use crate::values::attempt_policy::AttemptPolicy;
use crate::values::retry::Retry;
use crate::values::sets::Sets;
use crate::values::task_slots::TaskSlots;

/// The default of [`Host::silence_timeout`](crate::host::Host::silence_timeout).
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);

const TABLE: [(&str, Field); 12] = [
    ("idle", Field::Time(|all| &mut all.options.idle)),
    ("turn_timeout", Field::Time(|all| &mut all.options.turn_timeout)),
    ("start_timeout", Field::Time(|all| &mut all.options.start_timeout)),
    ("silence_timeout", Field::Time(|all| &mut all.silence_timeout)),
    ("mailbox", Field::Count(|all| &mut all.options.mailbox, usize::MAX)),
    ("threads", Field::Count(|all| &mut all.threads, 1024)),
    ("save_every", Field::OptionalTime(|all| &mut all.options.save_every)),
    ("overlap_saves", Field::Flag(|all| &mut all.operations.overlap_saves)),
    ("keep_keys", Field::Time(|all| &mut all.operations.keep_keys)),
    ("keep_jobs", Field::Time(|all| &mut all.operations.keep_jobs)),
    ("give_up_after", Field::Time(|all| &mut all.operations.give_up_after)),
    ("max_jobs", Field::Count(|all| &mut all.operations.max_jobs, usize::MAX)),
];

#[derive(Clone, Copy)]
enum Field {
    Time(fn(&mut Settings) -> &mut Duration),
    OptionalTime(fn(&mut Settings) -> &mut Option<Duration>),
    Count(fn(&mut Settings) -> &mut usize, usize),
    Flag(fn(&mut Settings) -> &mut bool),
}

/// The values that a setting takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingKind {
    /// A time.
    Time,
    /// A time, or by default none.
    OptionalTime,
    /// A number from 1 up to this one.
    Count(usize),
    /// True or false.
    Flag,
}

/// The value of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingValue {
    /// A time; `None` for the default.
    Time(Option<Duration>),
    /// A number.
    Count(usize),
    /// True or false.
    Flag(bool),
}

/// All settings of an actor type.
#[derive(Clone)]
#[non_exhaustive]
pub struct Settings {
    /// For [`ActorType::new`](crate::ActorType::new).
    pub options: Options,
    /// For [`Host::operation_options`](crate::host::Host::operation_options).
    pub operations: OperationOptions,
    /// For [`Host::silence_timeout`](crate::host::Host::silence_timeout).
    pub silence_timeout: Duration,
    /// The number of methods that run at once, in a host that gives each a thread.
    pub threads: usize,
}

impl Default for Settings {
    fn default() -> Self {
        let (options, operations) = Default::default();
        Self { options, operations, silence_timeout: SILENCE_TIMEOUT, threads: 32 }
    }
}

impl Settings {
    /// Returns the names that [`set`](Self::set) takes, each with its kind.
    pub fn names() -> impl Iterator<Item = (&'static str, SettingKind)> {
        TABLE.into_iter().map(|(name, field)| match field {
            Field::Time(_) => (name, SettingKind::Time),
            Field::OptionalTime(_) => (name, SettingKind::OptionalTime),
            Field::Count(_, most) => (name, SettingKind::Count(most)),
            Field::Flag(_) => (name, SettingKind::Flag),
        })
    }

    /// Changes a setting.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a number beyond its range, and if no setting has this name and kind.
    pub fn set(&mut self, name: &str, value: SettingValue) -> Result<()> {
        let field = TABLE.into_iter().find_map(|(known, field)| (known == name).then_some(field));
        match (field, value) {
            (Some(Field::Time(of)), SettingValue::Time(time)) => {
                *of(self) = time.unwrap_or_else(|| *of(&mut Self::default()));
            }
            (Some(Field::OptionalTime(of)), SettingValue::Time(time)) => *of(self) = time,
            (Some(Field::Count(_, most)), SettingValue::Count(count)) if count == 0 || count > most => {
                let range = if most == usize::MAX { "or more".to_owned() } else { format!("to {most}") };
                return Err(Error::invalid(name, count, &format!("must be 1 {range}")));
            }
            (Some(Field::Count(of, _)), SettingValue::Count(count)) => *of(self) = count,
            (Some(Field::Flag(of)), SettingValue::Flag(flag)) => *of(self) = flag,
            _ => return Err(Error::invalid(name, value, "no setting has this name and kind")),
        }
        Ok(())
    }
}

/// See [`OperationOptions::find_sets`].
type FindSets = fn(&str, usize, &str) -> Option<Sets>;

/// The settings of an actor type for keys, messages, jobs, collections and overlapping saves.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OperationOptions {
    /// How long the answer to a call with a key is remembered. Default 72 h.
    pub keep_keys: Duration,
    /// How long a job with a handle, a parent, a timeout or steps is remembered after its end. Default 72 h.
    pub keep_jobs: Duration,
    /// A message or job that still fails this long after its first failure is set aside. Default 24 h.
    pub give_up_after: Duration,
    /// How messages, jobs and reminders are repeated after a failure. Its time limit replaces `give_up_after`.
    pub retry_policy: Retry,
    /// The number of jobs of the type that a silo runs at once. Default 100.
    pub max_jobs: usize,
    /// The next turn may begin while the last one is saved, and so may see changes that are never stored. Replies still wait for
    /// their save; a host must report failures with [`HostAssignment::failed_after_saves`](crate::host::HostAssignment::failed_after_saves). Default false.
    pub overlap_saves: bool,
    /// The methods that are jobs. A host gets them as interleaved work.
    pub jobs: Vec<Text>,
    /// The jobs that are cancelled if they have not ended this long after their first run has begun.
    pub job_timeouts: BTreeMap<Text, Duration>,
    /// The jobs that are not held if a replay leaves their stored steps, because they name those by data that change.
    pub lenient_jobs: Vec<Text>,
    /// The jobs that are held for that even if `lenient_jobs` names them. All others are by default.
    pub strict_jobs: Vec<Text>,
    /// For a task: the name of the task that is started with a job's id and error when that fails, is refused or times out.
    pub on_failure: Option<Text>,
    /// The same for all tasks of a program, where `on_failure` is not set. It leaves out children, whose parents report their failures,
    /// and all that descends from a failure handler, which could start it without end.
    pub default_on_failure: Option<Text>,
    /// The methods and jobs that run at the times of a cron text, once in the cluster, on the actor with the id `cron`.
    pub crons: BTreeMap<Text, Cron>,
    /// The parameters of each method. Without them, the same arguments in another spelling count as other arguments of a key.
    pub parameters: Vec<(Text, Vec<Parameter>)>,
    /// The places of sets in the arguments of methods, each beginning with the position of its parameter. For a parameter that has
    /// some, they replace [`Parameter::has_sets`].
    pub sets: BTreeMap<Text, Sets>,
    /// Finds the sets in an argument, given its method, position and JSON. It replaces `sets`.
    #[doc(hidden)]
    pub find_sets: Option<FindSets>,
    /// The type has logs or maps, so a silo without a store for them does not start.
    pub has_collections: bool,
    /// The logs that others may follow. Without this list, they may follow all whose names have no leading `_`.
    pub logs: Option<Vec<Text>>,
    /// The places of the values that the page masks, in the host's own words. With `state`, a silo shows no state.
    #[doc(hidden)]
    pub secrets: Vec<Text>,
    /// How the attempts of a task end.
    #[doc(hidden)]
    pub attempt_policy: AttemptPolicy,
    /// Only the type of a task has them.
    pub(crate) task_slots: Option<TaskSlots>,
}

/// A parameter of a method whose arguments are JSON or MessagePack.
#[derive(Clone, Debug, Default)]
pub struct Parameter {
    /// Its name.
    pub name: Text,
    /// Its default, as JSON.
    pub default: Option<String>,
    /// Its type has sets, so the order within its lists means nothing.
    pub has_sets: bool,
}

impl Default for OperationOptions {
    fn default() -> Self {
        Self {
            keep_keys: Duration::from_secs(72 * 3600),
            keep_jobs: Duration::from_secs(72 * 3600),
            give_up_after: Duration::from_secs(24 * 3600),
            retry_policy: Retry::new(),
            max_jobs: 100,
            overlap_saves: false,
            jobs: Vec::new(),
            job_timeouts: BTreeMap::new(),
            lenient_jobs: Vec::new(),
            strict_jobs: Vec::new(),
            on_failure: None,
            default_on_failure: None,
            crons: BTreeMap::new(),
            parameters: Vec::new(),
            sets: BTreeMap::new(),
            find_sets: None,
            has_collections: false,
            logs: None,
            secrets: Vec::new(),
            attempt_policy: AttemptPolicy::default(),
            task_slots: None,
        }
    }
}

impl OperationOptions {
    pub(crate) fn is_strict(&self, method: &str) -> bool {
        let has = |jobs: &[Text]| jobs.iter().any(|job| job == method);
        !has(&self.lenient_jobs) || has(&self.strict_jobs)
    }

    pub(crate) fn clamped(mut self) -> Self {
        (self.keep_keys, self.give_up_after) =
            (self.keep_keys.min(100 * MAX_TIMEOUT), self.give_up_after.min(100 * MAX_TIMEOUT));
        for time in self.job_timeouts.values_mut().chain([&mut self.keep_jobs]) {
            *time = (*time).min(100 * MAX_TIMEOUT);
        }
        self.max_jobs = self.max_jobs.max(1);
        self
    }

    pub(crate) fn is_job(&self, method: &str) -> bool {
        self.jobs.iter().any(|job| job == method)
    }

    /// Returns the places of sets in an argument; `None` if the host has not told them.
    pub(crate) fn sets_in(&self, method: &str, position: usize, json: &str) -> Option<Cow<'_, Sets>> {
        match self.find_sets {
            Some(find) => json.contains('[').then(|| find(method, position, json))?.map(Cow::Owned),
            None => self.sets.get(method)?.within(&position.to_string()).map(Cow::Borrowed),
        }
    }

    pub(crate) fn parameters_of(&self, method: &str) -> &[Parameter] {
        self.parameters.iter().find(|(name, _)| name == method).map_or(&[], |(_, parameters)| parameters)
    }
}
