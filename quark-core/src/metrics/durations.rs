//! Durations of operations, by name and error.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::{Attributes, Histogram, Instrument, MetricSet};
use crate::types::envelope::Text;
use crate::types::error::{Error, ErrorKind};

/// Maximum number of operations with histograms of their own. Names come from callers, who could invent any number.
const MAX_NAMED: usize = 100;
/// An operation that has only failed gets a name while fewer than this many have one, so that room is left for others.
const MAX_NAMED_BY_FAILURE: usize = MAX_NAMED / 2;
/// Maximum combined length of an operation's two names, in bytes.
const MAX_NAME: usize = 256;
/// Size of the hash table. Larger than [`MAX_NAMED`], so that searches are short.
const SLOTS: usize = 128;
/// The name under which all remaining operations are counted.
const OTHER: &str = "_OTHER";

/// Histograms of the durations of operations. An operation named by a caller gets histograms of its own when it first
/// ends, unless its ending suggests that the name is wrong.
pub struct Durations {
    named: Box<[OnceLock<Box<OperationHistograms>>]>,
    count: AtomicUsize,
    others: Outcomes,
}

struct OperationHistograms {
    names: OperationName,
    outcomes: Outcomes,
}

/// How an operation has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Succeeded,
    /// An actor has declined the request on purpose.
    Refused,
    Error(ErrorKind),
}

impl Ending {
    /// The `error.type` of refusals.
    pub(crate) const REFUSED: &str = "REFUSED";

    #[inline]
    pub(crate) fn of(error: Option<&Error>) -> Self {
        match error {
            None => Self::Succeeded,
            Some(error) if error.is_refusal() => Self::Refused,
            Some(error) => Self::Error(error.kind()),
        }
    }

    /// Returns the `error.type`.
    pub(crate) fn code(self) -> Option<&'static str> {
        match self {
            Self::Succeeded => None,
            Self::Refused => Some(Self::REFUSED),
            Self::Error(kind) => Some(kind.code()),
        }
    }

    /// Returns true if an `error.type` means that something is wrong. Refusals do not, nor do the endings that moves and stops
    /// cause. `deploy/alerts.yaml` leaves out the same.
    pub(crate) fn is_failure_code(code: &str) -> bool {
        let ordinary = [ErrorKind::Cancelled, ErrorKind::NotOwner, ErrorKind::NotRunning];
        code != Self::REFUSED && ordinary.iter().all(|kind| kind.code() != code)
    }

    pub(crate) fn is_failure(self) -> bool {
        self.code().is_some_and(Self::is_failure_code)
    }
}

#[derive(Default)]
struct Outcomes {
    succeeded: Histogram,
    refused: OnceLock<Box<Histogram>>,
    /// One histogram per error kind, in the order of [`ErrorKind::ALL`]; each is created on first use.
    failed: [OnceLock<Box<Histogram>>; ErrorKind::ALL.len()],
}

impl Outcomes {
    fn record(&self, ending: Ending, duration: Duration) {
        let histogram = match ending {
            Ending::Succeeded => return self.succeeded.record(duration),
            Ending::Refused => &self.refused,
            Ending::Error(error) => {
                &self.failed[ErrorKind::ALL.iter().position(|kind| *kind == error).unwrap_or_default()]
            }
        };
        histogram.get_or_init(Box::default).record(duration);
    }

    fn each(&self) -> impl Iterator<Item = (Ending, &Histogram)> {
        let failed = ErrorKind::ALL.iter().map(|kind| Ending::Error(*kind)).zip(&self.failed);
        let others = std::iter::once((Ending::Refused, &self.refused)).chain(failed);
        let others = others.filter_map(|(ending, histogram)| Some((ending, &**histogram.get()?)));
        std::iter::once((Ending::Succeeded, &self.succeeded)).chain(others)
    }
}

/// The name of an operation, in two parts: the actor type and the method, for example.
pub(crate) type OperationName = (Text, Text);

/// The histogram slot of a running operation. Small, because each request has one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HistogramSlot {
    /// The slot of an operation with histograms of its own.
    Known(u8),
    /// An operation that may get a slot when it ends. Its names have to be kept until then.
    New,
    Other,
}

impl Default for Durations {
    fn default() -> Self {
        Self {
            named: std::iter::repeat_with(OnceLock::new).take(SLOTS).collect(),
            count: AtomicUsize::new(0),
            others: Outcomes::default(),
        }
    }
}

impl Durations {
    /// Looks up the slot of an operation at its start.
    pub(crate) fn slot_for(&self, first: &Text, second: &Text) -> HistogramSlot {
        match self.find(first, second) {
            Ok(slot) => HistogramSlot::Known(slot),
            Err(()) if first.len() + second.len() > MAX_NAME => HistogramSlot::Other,
            Err(()) if self.count.load(Ordering::Relaxed) < MAX_NAMED => HistogramSlot::New,
            Err(()) => HistogramSlot::Other,
        }
    }

    /// Records the end of an operation, and returns the slot in which it counts. `names` is needed only if the operation has no
    /// slot yet.
    pub(crate) fn end(
        &self,
        slot: HistogramSlot,
        names: Option<&OperationName>,
        ending: Ending,
        duration: Duration,
    ) -> HistogramSlot {
        let slot = match slot {
            HistogramSlot::Known(slot) => Some(slot),
            HistogramSlot::New if self.gives_name(ending) => names.and_then(|names| self.add(names)),
            HistogramSlot::New | HistogramSlot::Other => None,
        };
        self.outcomes(slot).record(ending, duration);
        slot.map_or(HistogramSlot::Other, HistogramSlot::Known)
    }

    #[cold]
    fn gives_name(&self, ending: Ending) -> bool {
        match ending {
            Ending::Succeeded => true,
            Ending::Error(ErrorKind::InvalidArgument | ErrorKind::NoHandler | ErrorKind::NoSilo) => false,
            _ => self.count.load(Ordering::Relaxed) < MAX_NAMED_BY_FAILURE,
        }
    }

    /// Returns the number of operations in a slot that have ended without a failure.
    pub(crate) fn without_failure(&self, slot: HistogramSlot) -> u64 {
        let outcomes = self.outcomes(if let HistogramSlot::Known(slot) = slot { Some(slot) } else { None });
        outcomes.each().filter(|(ending, _)| !ending.is_failure()).map(|(_, counted)| counted.count()).sum()
    }

    fn outcomes(&self, slot: Option<u8>) -> &Outcomes {
        let operation = slot.and_then(|slot| self.named[usize::from(slot)].get());
        operation.map_or(&self.others, |operation| &operation.outcomes)
    }

    /// Returns the names of an operation with histograms of its own.
    pub(crate) fn names(&self, slot: HistogramSlot) -> Option<&OperationName> {
        let HistogramSlot::Known(slot) = slot else { return None };
        self.named[usize::from(slot)].get().map(|operation| &operation.names)
    }

    /// Records the duration of an operation. Its names must not come from callers, because they are kept even if it
    /// failed.
    pub fn record(&self, first: &str, second: &str, error: Option<ErrorKind>, duration: Duration) {
        let known = self.find(first, second).ok();
        let slot = known.or_else(|| self.add(&(first.into(), second.into())));
        self.outcomes(slot).record(error.map_or(Ending::Succeeded, Ending::Error), duration);
    }

    /// Records an operation that failed immediately, with a duration of zero.
    pub fn refused(&self, first: &Text, second: &Text, error: ErrorKind) {
        self.outcomes(self.find(first, second).ok()).record(Ending::Error(error), Duration::ZERO);
    }

    /// Adds the histograms to a snapshot. `attributes` maps the two names of an operation to its attributes. Histograms
    /// of failed operations also have the attribute `error.type`.
    pub fn collect(
        &self,
        set: &mut MetricSet,
        instrument: Instrument,
        attributes: impl Fn(&str, &str) -> Attributes,
    ) {
        self.each(|names, ending, histogram| {
            let (first, second) = names.unwrap_or((OTHER, OTHER));
            let mut attributes = attributes(first, second);
            attributes.extend(ending.code().map(|code| ("error.type", code.to_owned())));
            set.histogram(instrument, attributes, histogram);
        });
    }

    /// Calls `visit` with each histogram. The names are `None` for all operations without histograms of their own.
    pub(crate) fn each(&self, mut visit: impl FnMut(Option<(&str, &str)>, Ending, &Histogram)) {
        for operation in self.named.iter().filter_map(OnceLock::get) {
            let names = (operation.names.0.as_str(), operation.names.1.as_str());
            operation.outcomes.each().for_each(|(ending, histogram)| visit(Some(names), ending, histogram));
        }
        self.others.each().for_each(|(ending, histogram)| visit(None, ending, histogram));
    }

    /// Returns the slots to search for an operation, in order.
    fn slots(first: &str, second: &str) -> impl Iterator<Item = u8> {
        let end = |name: &str| name.as_bytes().last().copied().map_or(0, usize::from);
        let start = first.len() * 31 + end(first) * 7 + second.len() * 3 + end(second);
        (start..start + SLOTS).map(|slot| (slot % SLOTS) as u8)
    }

    /// Returns the slot of an operation, or `Err` if it has none.
    fn find(&self, first: &str, second: &str) -> Result<u8, ()> {
        for slot in Self::slots(first, second) {
            match self.named[usize::from(slot)].get() {
                None => return Err(()),
                Some(operation) if operation.names.0 == first && operation.names.1 == second => {
                    return Ok(slot);
                }
                Some(_) => {}
            }
        }
        Err(())
    }

    /// Gives an operation a slot. Returns `None` if [`MAX_NAMED`] slots are taken.
    #[cold]
    fn add(&self, names: &OperationName) -> Option<u8> {
        for slot in Self::slots(&names.0, &names.1) {
            let cell = &self.named[usize::from(slot)];
            if cell.get().is_none() {
                if self.count.fetch_add(1, Ordering::Relaxed) >= MAX_NAMED {
                    self.count.fetch_sub(1, Ordering::Relaxed);
                    return None;
                }
                let operation = OperationHistograms { names: names.clone(), outcomes: Outcomes::default() };
                if cell.set(Box::new(operation)).is_ok() {
                    return Some(slot);
                }
                self.count.fetch_sub(1, Ordering::Relaxed);
            }
            // Another thread may have added the same operation.
            if cell.get().is_some_and(|operation| operation.names == *names) {
                return Some(slot);
            }
        }
        None
    }
}

/// Times one operation. Dropping it before the end records the operation as cancelled.
pub(crate) struct Stopwatch {
    durations: Arc<Durations>,
    began: Instant,
    /// `None` once the duration is recorded.
    slot: Option<HistogramSlot>,
    names: Option<Box<OperationName>>,
}

impl Stopwatch {
    #[inline]
    pub(crate) fn begin(durations: &Arc<Durations>, first: &Text, second: &Text, now: Instant) -> Self {
        let slot = durations.slot_for(first, second);
        let is_new = matches!(slot, HistogramSlot::New);
        let names = is_new.then(|| Box::new((first.clone(), second.clone())));
        Self { slot: Some(slot), names, began: now, durations: durations.clone() }
    }

    pub(crate) fn end(&mut self, ending: Ending, now: Instant) {
        if let Some(slot) = self.slot.take() {
            self.durations.end(slot, self.names.as_deref(), ending, now - self.began);
        }
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        if self.slot.is_some() {
            self.end(Ending::Error(ErrorKind::Cancelled), Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the operations with their errors and counts.
    fn counted(durations: &Durations) -> Vec<(String, u64)> {
        let mut counted = Vec::new();
        durations.each(|names, ending, histogram| {
            let name = names.map_or(OTHER.to_owned(), |(first, second)| format!("{first}/{second}"));
            let error = ending.code().map_or(String::new(), |error| format!(" {error}"));
            if histogram.count() > 0 {
                counted.push((name + &error, histogram.count()));
            }
        });
        counted.sort();
        counted
    }

    fn run(durations: &Durations, method: &str, error: Option<ErrorKind>) {
        let names: OperationName = ("Cart".into(), method.into());
        let slot = durations.slot_for(&names.0, &names.1);
        durations.end(
            slot,
            Some(&names),
            error.map_or(Ending::Succeeded, Ending::Error),
            Duration::from_millis(1),
        );
    }

    #[test]
    fn an_operation_is_named_unless_its_error_says_that_the_name_is_wrong() {
        let durations = Durations::default();
        run(&durations, "ad", Some(ErrorKind::InvalidArgument));
        run(&durations, "add", Some(ErrorKind::Timeout));
        run(&durations, "add", None);
        durations.refused(&"Cart".into(), &"add".into(), ErrorKind::Overloaded);
        durations.refused(&"Cart".into(), &"steal".into(), ErrorKind::NoHandler);
        let expected = [
            ("Cart/add", 1),
            ("Cart/add OVERLOADED", 1),
            ("Cart/add TIMEOUT", 1),
            ("_OTHER INVALID_ARGUMENT", 1),
            ("_OTHER NO_HANDLER", 1),
        ];
        assert_eq!(counted(&durations), expected.map(|(name, count)| (name.to_owned(), count)));
    }

    #[test]
    fn callers_cannot_invent_more_than_a_hundred_names() {
        let durations = Durations::default();
        (0..150).for_each(|number| run(&durations, &format!("method{number}"), None));
        (0..150).for_each(|number| run(&durations, &format!("method{number}"), None));
        let counted = counted(&durations);
        assert_eq!(counted.len(), MAX_NAMED + 1);
        assert_eq!(counted.iter().map(|(_, count)| count).sum::<u64>(), 300);
        assert!(counted.contains(&(OTHER.to_owned(), 100)), "{counted:?}");
    }

    #[test]
    fn names_that_only_fail_leave_room_for_others() {
        let durations = Durations::default();
        (0..150).for_each(|number| run(&durations, &format!("m{number}"), Some(ErrorKind::HandlerFailed)));
        run(&durations, "add", None);
        assert!(counted(&durations).contains(&("Cart/add".to_owned(), 1)));
    }

    #[test]
    fn threads_that_add_the_same_operation_share_its_histograms() {
        let durations = Durations::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..50).for_each(|number| run(&durations, &format!("m{number}"), None)));
            }
        });
        let counted = counted(&durations);
        assert_eq!(counted.len(), 50);
        assert!(counted.iter().all(|(_, count)| *count == 4), "{counted:?}");
    }
}
