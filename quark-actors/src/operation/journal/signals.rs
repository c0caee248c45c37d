//! The signals that a job has got, and which of them its waits have taken. No I/O or clocks.
//!
//! 1. **Every signal is kept**, once for each request.
//! 2. **A wait under the signal's own name reads the first**, and takes nothing.
//! 3. **A wait that names a signal takes the oldest that no such wait has taken.** Such a name is a *queue*.
//! 4. **A wait that begins again gives its signal back**, as one does that has lost a race in the last moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use bytes::Bytes;
use md5::{Digest as _, Md5};
use prost::Message;
use quark_core::Text;
use serde_json::Value;

use super::StepPath;
use crate::storage::queues::MessageId;
use crate::storage::{from_millis, to_millis};

/// The most signals of one name that a job keeps unread.
pub(crate) const MAX_UNREAD: usize = 1_000;
/// Begins the request of a signal with a key.
const KEYED: &str = "key-";

/// Begins the name of a [key of a line](Signal::key_of_line), whose body is the id of the job that has the signal.
pub(crate) const SIGNAL_KEY: &str = "quark.signal\n";

/// Silos exchange it, and `signal_11` in the schema of PostgreSQL writes it, so its form is frozen.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Signal {
    #[prost(string, tag = "1")]
    name: String,
    /// In JSON.
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
    /// The same if the request is repeated.
    #[prost(string, tag = "3")]
    request: String,
    /// Only from a transaction: the id of its job's message.
    #[prost(string, tag = "4")]
    job: String,
    /// In Unix milliseconds.
    #[prost(int64, tag = "5")]
    sent: i64,
    /// It was sent to a task and an id, and not to one job.
    #[prost(bool, tag = "6")]
    is_for_line: bool,
}

impl Signal {
    pub(crate) fn new(name: &str, value: Bytes, key: Option<&str>) -> Self {
        let keyed = |key| format!("{KEYED}{}", MessageId(u128::from_be_bytes(Md5::digest(key).into())));
        Self::of_request(name, value, key.map_or_else(|| MessageId::random().to_string(), keyed))
    }

    pub(super) fn of_request(name: &str, value: Bytes, request: String) -> Self {
        Self { name: name.to_owned(), value, request, ..Self::default() }
    }

    pub(crate) fn sent_at(self, time: SystemTime) -> Self {
        Self { sent: to_millis(time), ..self }
    }

    pub(crate) fn for_line(self) -> Self {
        Self { is_for_line: true, ..self }
    }

    /// Returns one for a line with a key, so that it may go to another job than its transaction has found, and still to only one.
    pub(crate) fn for_other_job(&self) -> Option<Self> {
        let request = format!("{KEYED}{}", self.request.trim_start_matches(KEYED));
        self.is_for_line.then(|| Self { request, ..self.clone() })
    }

    /// Returns the name of the stored key that keeps a repetition from the next job of its line.
    pub(crate) fn key_of_line(&self) -> Option<Text> {
        (self.is_for_line && self.request.starts_with(KEYED))
            .then(|| format!("{SIGNAL_KEY}{}", self.id()).into())
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn value(&self) -> &Bytes {
        &self.value
    }

    pub(super) fn request(&self) -> &str {
        &self.request
    }

    pub(crate) fn sent(&self) -> SystemTime {
        from_millis(self.sent)
    }

    /// Returns the job that its transaction has found.
    pub(crate) fn job(&self) -> Option<MessageId> {
        self.job.parse().ok()
    }

    /// Names it within its job.
    pub(crate) fn id(&self) -> String {
        format!("{}\n{}", self.name, self.request)
    }

    /// Returns true if it cannot be stored without a look at the signals of a job with so much news.
    pub(crate) fn needs_entries(&self, news: u64) -> bool {
        self.request.starts_with(KEYED) || news >= MAX_UNREAD as u64
    }

    pub(crate) fn has_value_of(&self, other: &Self) -> bool {
        let read = |signal: &Self| serde_json::from_slice::<Value>(&signal.value).ok();
        self.value == other.value || read(self).is_some_and(|own| Some(own) == read(other))
    }
}

#[derive(Default)]
pub(crate) struct Signals {
    /// Those of each name in their order.
    by_name: BTreeMap<String, Vec<Signal>>,
    /// Their ids, each with its place in the order of all.
    places: BTreeMap<String, usize>,
    /// Their ids, each with the waits that have it.
    taken: BTreeMap<String, BTreeSet<StepPath>>,
    queues: BTreeSet<String>,
}

impl Signals {
    pub(super) fn add(&mut self, signal: Signal) {
        let next = self.places.len();
        if *self.places.entry(signal.id()).or_insert(next) == next {
            self.by_name.entry(signal.name.clone()).or_default().push(signal);
        }
    }

    pub(super) fn place_of(&self, signal: &Signal) -> usize {
        self.places.get(&signal.id()).copied().unwrap_or_default()
    }

    /// Records that a wait has named this signal.
    pub(super) fn add_queue(&mut self, name: &str) {
        self.queues.insert(name.to_owned());
    }

    /// Records that such a wait has taken the signal with this [id](Signal::id).
    pub(super) fn take(&mut self, id: &str, wait: &StepPath) {
        self.add_queue(name_in(id));
        self.taken.entry(id.to_owned()).or_default().insert(wait.clone());
    }

    pub(super) fn give_back(&mut self, id: &str, wait: &StepPath) {
        self.taken.get_mut(id).map(|waits| waits.remove(wait));
    }

    /// Iterates in the order in which they have come.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Signal> {
        let mut all: Vec<_> = self.by_name.values().flatten().collect();
        all.sort_by_cached_key(|signal| self.place_of(signal));
        all.into_iter()
    }

    pub(crate) fn first(&self, name: &str) -> Option<&Signal> {
        self.by_name.get(name)?.first()
    }

    pub(crate) fn with_id(&self, id: &str) -> Option<&Signal> {
        let (name, request) = id.split_once('\n')?;
        self.by_name.get(name)?.iter().find(|signal| signal.request == request)
    }

    pub(crate) fn untaken(&self, name: &str) -> impl Iterator<Item = &Signal> + use<'_> {
        self.by_name
            .get(name)
            .into_iter()
            .flatten()
            .filter(|signal| self.taken.get(&signal.id()).is_none_or(BTreeSet::is_empty))
    }

    pub(crate) fn is_queue(&self, name: &str) -> bool {
        self.queues.contains(name)
    }

    /// Iterates over the names of which no wait has read any signal, and over the queues that have some left.
    pub(super) fn unread(&self, was_read: impl Fn(&str) -> bool) -> impl Iterator<Item = &String> {
        self.by_name.keys().filter(move |name| match self.is_queue(name) {
            true => self.untaken(name).next().is_some(),
            false => !was_read(name),
        })
    }
}

/// Returns the name within the [id](Signal::id) of a signal.
pub(super) fn name_in(id: &str) -> &str {
    id.split('\n').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Signal, Signals};

    #[test]
    fn signals_are_copied_in_the_order_in_which_they_have_come() {
        let (names, mut signals) = (["reject", "approve", "reject", "go"], Signals::default());
        for name in names {
            signals.add(Signal::new(name, Bytes::new(), None));
        }
        assert_eq!(signals.all().map(Signal::name).collect::<Vec<_>>(), names);
    }
}
