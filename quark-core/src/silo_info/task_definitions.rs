//! Where a silo's tasks are defined. Workers tell two tasks of one name apart by this.

use std::collections::BTreeSet;
use std::fmt;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

/// The module and the queue of a task. Not a stable interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskDefinition {
    module: String,
    queue: String,
}

impl TaskDefinition {
    /// The parts of `module` are separated by dots.
    #[must_use]
    pub fn new(module: String, queue: String) -> Self {
        Self { module, queue }
    }

    /// Returns true if its module and this one may be one file. A script lacks the names of its packages, as does an import from within them.
    #[must_use]
    pub fn may_be_in(&self, module: &str) -> bool {
        self.module.rsplit('.').zip(module.rsplit('.')).all(|(own, other)| own == other)
    }

    /// Returns the module; for a language without modules, its name in angle brackets.
    #[must_use]
    pub fn module(&self) -> &str {
        &self.module
    }

    /// Returns the queue.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.queue
    }
}

impl fmt::Display for TaskDefinition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "in the module {} for the queue {:?}", self.module, self.queue)
    }
}

/// The tasks of one silo. Not a stable interface.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskDefinitions {
    since: u64,
    /// Many tasks share a definition, and the row must stay small.
    groups: Vec<Group>,
    /// The tasks of queues that the silo does not take. It runs only those of their jobs whose starts name one of its queues.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    others: Vec<Group>,
    /// The queues whose jobs the silo takes; empty for all.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    queues: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Group {
    #[serde(flatten)]
    definition: TaskDefinition,
    names: BTreeSet<String>,
}

impl TaskDefinitions {
    /// Adds a task that the silo has had since this time.
    pub fn add(&mut self, name: String, definition: TaskDefinition, time: SystemTime) {
        let micros = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros();
        self.since = micros.try_into().unwrap_or(u64::MAX);
        let groups = if self.takes(definition.queue()) { &mut self.groups } else { &mut self.others };
        match groups.iter_mut().find(|group| group.definition == definition) {
            Some(group) => _ = group.names.insert(name),
            None => groups.push(Group { definition, names: [name].into() }),
        }
    }

    /// Returns the definition of the task with this name, if the silo takes its queue.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&TaskDefinition> {
        self.groups.iter().find(|group| group.names.contains(name)).map(|group| &group.definition)
    }

    /// Returns the definition of the task with this name, whether the silo takes its queue or not.
    #[must_use]
    pub fn definition_of(&self, name: &str) -> Option<&TaskDefinition> {
        let group = self.groups.iter().chain(&self.others).find(|group| group.names.contains(name));
        group.map(|group| &group.definition)
    }

    /// Returns the queue of that definition.
    #[must_use]
    pub fn queue_of(&self, name: &str) -> Option<&str> {
        self.definition_of(name).map(TaskDefinition::queue)
    }

    /// Iterates over the queues of all its tasks. One may come several times.
    pub fn queues_of_tasks(&self) -> impl Iterator<Item = &str> {
        self.groups.iter().chain(&self.others).map(|group| group.definition.queue())
    }

    /// Iterates over the names and the definitions of the tasks whose queues the silo takes.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &TaskDefinition)> {
        self.groups.iter().flat_map(|group| group.names.iter().map(|name| (name.as_str(), &group.definition)))
    }

    /// Returns when the silo got its tasks, in Unix microseconds by its own clock. So all observers put silos in the same order.
    #[must_use]
    pub fn since(&self) -> u64 {
        self.since
    }

    /// Returns the queues whose jobs the silo takes. Without any, it takes those of all.
    #[must_use]
    pub fn queues(&self) -> &BTreeSet<String> {
        &self.queues
    }

    /// Returns true if the silo takes the jobs of this queue, as far as it has their tasks.
    #[must_use]
    pub fn takes(&self, queue: &str) -> bool {
        self.queues.is_empty() || self.queues.contains(queue)
    }

    pub(crate) fn add_queue(&mut self, queue: String) {
        self.queues.insert(queue);
        let all = std::mem::take(&mut self.groups).into_iter().chain(std::mem::take(&mut self.others));
        (self.groups, self.others) = all.partition(|group| self.takes(group.definition.queue()));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.others.is_empty()
    }
}
