//! The signals that a job has got, and which of them its waits have taken. No I/O or clocks.
//!
//! 1. **Every signal is kept**, once for each request.
//! 2. **A wait takes the oldest signal of its name that no other wait has taken.**
//! 3. **A wait that begins again gives its signal back**, as one does that has lost a race in the last moment.
//! 4. **A successor gets the signals of a *queue***, which is a name that a wait has given beside its own. They come first there, and
//!    their names are queues.
//! 5. **A signal whose value does not fit its wait holds the job**, unless a later one fits. That one *corrects* it, and counts as sent
//!    at its time. An operator's retry with force drops it instead.
//! 6. **A signal that is corrected or dropped is *set aside***: no wait gets it, and it counts as unread.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use bytes::Bytes;
use md5::{Digest as _, Md5};
use prost::Message;
use quark_core::{Text, shaped};
use serde_json::Value;

use super::StepPath;
use crate::storage::queues::{MessageId, StoredKey};
use crate::storage::{from_millis, to_millis};

/// The most signals of one name that a job keeps unread.
pub(crate) const MAX_UNREAD: usize = 1_000;
/// Begins the request of a signal with a key.
const KEYED: &str = "key-";

/// Begins the name of a [key of a line](Signal::key_of_line), whose body begins with the id of the job that has got the signal.
pub(super) const SIGNAL_KEY: &str = "quark.signal\n";

/// Silos exchange it, and `hand_in_signal` in the schema of PostgreSQL writes it, so its form is frozen.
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

/// How a signal has come to its job. It is stored, so the numbers are frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum Route {
    /// By the id of the job. A stored signal without a route counts as this.
    Job = 0,
    /// By a task and an id.
    Line = 1,
    /// The same, to an earlier job that has left it unread.
    Predecessor = 2,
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
        (self.is_for_line && self.has_key()).then(|| format!("{SIGNAL_KEY}{}", self.id()).into())
    }

    /// The same for the other jobs of the loop that has begun with `first`, however it is sent to those.
    pub(crate) fn key_of_loop(&self, first: MessageId) -> Option<Text> {
        self.has_key().then(|| format!("{SIGNAL_KEY}{}\n{first}", self.id()).into())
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

    pub(crate) fn has_key(&self) -> bool {
        self.request.starts_with(KEYED)
    }

    pub(super) fn route(&self) -> Route {
        if self.is_for_line { Route::Line } else { Route::Job }
    }

    /// Returns what ends the body of its [key](Self::key_of_line), so that a repetition needs no journal.
    pub(crate) fn digest(&self) -> [u8; 16] {
        Md5::digest(shaped::data(&self.value)).into()
    }

    pub(crate) fn has_value_of(&self, other: &Self) -> bool {
        let (own, other) = (shaped::data(&self.value), shaped::data(&other.value));
        let read = |json| serde_json::from_slice::<Value>(json).ok();
        own == other || read(own).is_some_and(|own| Some(own) == read(other))
    }
}

/// The first place of the signals that no predecessor has passed on.
const OWN: usize = usize::MAX / 2;

/// The signals of one name, by their places.
#[derive(Default)]
struct Named {
    /// Those that no wait has taken, and that are not set aside.
    untaken: BTreeSet<usize>,
    has_set_aside: bool,
    is_queue: bool,
}

#[derive(Default)]
pub(crate) struct Signals {
    by_place: BTreeMap<usize, Signal>,
    by_name: BTreeMap<String, Named>,
    /// Their ids, each with its place in the order of all.
    places: BTreeMap<String, usize>,
    /// Their ids, each with the waits that have it.
    taken: BTreeMap<String, BTreeSet<StepPath>>,
    /// The ids of those that are set aside.
    set_aside: BTreeSet<String>,
    /// So many had come before an operator's last retry with force.
    forced: usize,
}

impl Signals {
    pub(super) fn add(&mut self, signal: Signal, route: Route) {
        let (id, is_passed_on) = (signal.id(), route == Route::Predecessor);
        let next = self.places.len() + if is_passed_on { 0 } else { OWN };
        if *self.places.entry(id.clone()).or_insert(next) == next {
            self.named(&signal.name).is_queue |= is_passed_on;
            self.by_place.insert(next, Signal { is_for_line: route != Route::Job, ..signal });
            self.update(&id);
        }
    }

    pub(super) fn place_of(&self, signal: &Signal) -> usize {
        self.places.get(&signal.id()).copied().unwrap_or_default()
    }

    pub(super) fn at(&self, place: usize) -> Option<&Signal> {
        self.by_place.get(&place)
    }

    /// Records that a wait has named this signal.
    pub(super) fn add_queue(&mut self, name: &str) {
        self.named(name).is_queue = true;
    }

    /// Records that a wait has taken the signal with this [id](Signal::id).
    pub(super) fn take(&mut self, id: &str, wait: &StepPath) {
        self.taken.entry(id.to_owned()).or_default().insert(wait.clone());
        self.update(id);
    }

    pub(super) fn give_back(&mut self, id: &str, wait: &StepPath) {
        self.taken.get_mut(id).map(|waits| waits.remove(wait));
        self.update(id);
    }

    pub(super) fn set_aside(&mut self, id: &str) {
        self.set_aside.insert(id.to_owned());
        self.update(id);
    }

    /// Records that the signal with the id `by` stands for one that has not fitted.
    pub(super) fn correct(&mut self, id: &str, by: &str) {
        self.set_aside(id);
        let sent = self.with_id(id).map(|unfit| unfit.sent);
        if let Some(signal) = self.places.get(by).and_then(|place| self.by_place.get_mut(place)) {
            signal.sent = signal.sent.min(sent.unwrap_or(i64::MAX));
        }
    }

    /// Records an operator's retry with force.
    pub(super) fn force(&mut self) {
        self.forced = self.places.len();
    }

    /// Returns true for a signal that is to be dropped if it does not fit.
    pub(crate) fn is_forced(&self, signal: &Signal) -> bool {
        self.place_of(signal) % OWN < self.forced
    }

    fn named(&mut self, name: &str) -> &mut Named {
        self.by_name.entry(name.to_owned()).or_default()
    }

    /// Puts a signal into the sets of its name, or takes it out.
    fn update(&mut self, id: &str) {
        let Some(place) = self.places.get(id).copied() else { return };
        let is_set_aside = self.set_aside.contains(id);
        let is_untaken = !is_set_aside && self.taken.get(id).is_none_or(BTreeSet::is_empty);
        let Named { untaken, has_set_aside, .. } = self.named(name_in(id));
        *has_set_aside |= is_set_aside;
        let _ = if is_untaken { untaken.insert(place) } else { untaken.remove(&place) };
    }

    /// Iterates in order over all that are not set aside.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Signal> {
        self.by_place.values().filter(|signal| !self.is_set_aside(signal))
    }

    pub(crate) fn is_set_aside(&self, signal: &Signal) -> bool {
        self.set_aside.contains(&signal.id())
    }

    /// Returns the oldest signal of a name that is not set aside, also if it is taken.
    pub(super) fn first(&self, name: &str) -> Option<&Signal> {
        self.all().find(|signal| signal.name == name)
    }

    pub(crate) fn with_id(&self, id: &str) -> Option<&Signal> {
        self.by_place.get(self.places.get(id)?)
    }

    pub(crate) fn untaken(&self, name: &str) -> impl Iterator<Item = &Signal> + use<'_> {
        self.by_name.get(name).into_iter().flat_map(|named| &named.untaken).map(|place| &self.by_place[place])
    }

    /// Iterates over the names, each with the number of its signals that no wait has taken.
    pub(super) fn backlogs(&self) -> impl Iterator<Item = (&str, usize)> {
        self.by_name.iter().map(|(name, named)| (name.as_str(), named.untaken.len()))
    }

    /// Iterates in order over the signals that a successor gets: those for the line that are left in queues.
    pub(crate) fn for_successor(&self) -> impl Iterator<Item = &Signal> {
        self.by_place.iter().filter(|(place, _)| self.is_for_successor(**place)).map(|(_, signal)| signal)
    }

    fn is_for_successor(&self, place: usize) -> bool {
        let signal = &self.by_place[&place];
        let named = &self.by_name[&signal.name];
        signal.is_for_line && named.is_queue && named.untaken.contains(&place)
    }

    /// Iterates over the names of the signals that no wait has read, and that no successor gets. `was_read` is asked about each
    /// that no wait is known to have taken.
    pub(super) fn unread(
        &self,
        has_successor: bool,
        was_read: impl Fn(&Signal) -> bool,
    ) -> impl Iterator<Item = &String> {
        let is_unread = move |place: &usize| {
            !(has_successor && self.is_for_successor(*place) || was_read(&self.by_place[place]))
        };
        let has_unread =
            move |(_, named): &(&String, &Named)| named.has_set_aside || named.untaken.iter().any(&is_unread);
        self.by_name.iter().filter(has_unread).map(|(name, _)| name)
    }
}

/// Returns the job that has got the signal with this key; `None` for any other key.
pub(crate) fn job_of_signal_key(key: &StoredKey) -> Option<MessageId> {
    key.body
        .first_chunk()
        .filter(|_| key.name.starts_with(SIGNAL_KEY))
        .map(|id| MessageId(u128::from_be_bytes(*id)))
}

/// Returns the name within the [id](Signal::id) of a signal.
pub(super) fn name_in(id: &str) -> &str {
    id.split('\n').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Route, Signal, Signals};

    #[test]
    fn signals_are_copied_in_the_order_in_which_they_have_come() {
        let (names, mut signals) = (["reject", "approve", "reject", "go"], Signals::default());
        for name in names {
            signals.add(Signal::new(name, Bytes::new(), None), Route::Job);
        }
        assert_eq!(signals.all().map(Signal::name).collect::<Vec<_>>(), names);
    }
}
