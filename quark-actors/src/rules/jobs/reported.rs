//! What the code of a job has said about itself: its progress, and where it has last failed. No I/O, clocks or locks.
//!
//! 1. **The newest progress counts, unless a replay repeats an older one.** The number of steps that the run had begun tells.
//! 2. **A traceback belongs to one error**, and is not shown beside a later failure that has none.
//! 3. **A job that has reported nothing stores nothing.**
//! 4. **What a step reports within its turn is rolled back with that turn.** So the progress from before it is stored too.

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, ErrorKind, Result};

use crate::rules::workflows::{ReplayPosition, StepPath};
use crate::values::letter::{MAX_FAILURE, without_middle};

/// The most bytes of a progress.
const MAX_PROGRESS: usize = 16 << 10;
/// The characters of an error by which its traceback recognises it.
const ERROR_START: usize = 200;

/// It is stored, so its form is frozen.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Reported {
    /// JSON, or empty.
    #[prost(bytes = "bytes", tag = "1")]
    progress: Bytes,
    /// The steps that the job's own code had begun before that progress.
    #[prost(uint64, tag = "2")]
    steps_before: u64,
    #[prost(string, tag = "3")]
    traceback: String,
    /// The beginning of the error to which the traceback belongs.
    #[prost(string, tag = "4")]
    error: String,
    /// While the progress is that of a step whose turn is not stored.
    #[prost(message, optional, tag = "10")]
    before_step: Option<Checkpoint>,
}

/// The progress from before a step.
#[derive(Clone, PartialEq, Message)]
struct Checkpoint {
    #[prost(string, tag = "1")]
    step: String,
    #[prost(bytes = "bytes", tag = "2")]
    progress: Bytes,
    #[prost(uint64, tag = "3")]
    steps_before: u64,
}

impl Reported {
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`, or `INVALID_ARGUMENT` for what is not JSON.
    pub(crate) fn check_progress(json: &[u8]) -> Result<()> {
        if json.len() > MAX_PROGRESS {
            let message = format!("the progress has {} bytes, the limit is {MAX_PROGRESS}", json.len());
            return Err(Error::new(ErrorKind::PayloadTooLarge, message));
        }
        serde_json::from_slice::<&serde_json::value::RawValue>(json).map(drop).map_err(|error| {
            Error::new(ErrorKind::InvalidArgument, format!("the progress is not JSON: {error}"))
        })
    }

    /// Returns false if that changes nothing.
    pub(crate) fn set_progress(&mut self, json: Bytes, position: ReplayPosition) -> bool {
        let is_known = (&self.progress, self.steps_before) == (&json, position.steps_begun());
        if is_known || !self.progress.is_empty() && position.repeats_code_before(self.steps_before) {
            return false;
        }
        (self.progress, self.steps_before) = (json, position.steps_begun());
        true
    }

    /// Precedes each progress that a step reports within its turn.
    pub(crate) fn remember_before(&mut self, step: &StepPath) {
        let (progress, steps_before) = (&self.progress, self.steps_before);
        self.before_step.get_or_insert_with(|| Checkpoint {
            step: step.as_str().to_owned(),
            progress: progress.clone(),
            steps_before,
        });
    }

    /// Takes back the progress of such a step unless it has succeeded. Returns false if there is none.
    pub(crate) fn settle(&mut self, has_succeeded: impl FnOnce(&StepPath) -> bool) -> bool {
        let Some(Checkpoint { step, progress, steps_before }) = self.before_step.take() else { return false };
        if !has_succeeded(&StepPath::stored(step)) {
            (self.progress, self.steps_before) = (progress, steps_before);
        }
        true
    }

    pub(crate) fn set_traceback(&mut self, error: &str, traceback: String) {
        self.error = error.chars().take(ERROR_START).collect();
        self.traceback = without_middle(traceback, MAX_FAILURE);
    }

    pub(crate) fn progress(&self) -> Option<&Bytes> {
        Some(&self.progress).filter(|json| !json.is_empty())
    }

    /// Returns the traceback if `error` is the failure that it belongs to, or quotes that, as the error of a step does.
    pub(crate) fn traceback_of(&self, error: &str) -> Option<&str> {
        Some(&*self.traceback).filter(|text| !text.is_empty() && error.contains(&self.error))
    }

    /// Returns only its traceback, if that [belongs](Self::traceback_of) to one of these errors.
    pub(super) fn of_failure(&self, errors: &[&str]) -> Option<Self> {
        let traceback = errors.iter().find_map(|error| self.traceback_of(error))?.to_owned();
        Some(Self { traceback, error: self.error.clone(), ..Self::default() })
    }

    pub(super) fn into_traceback(self) -> String {
        self.traceback
    }

    /// Returns what a job keeps that has succeeded.
    pub(super) fn after_success(&self) -> Option<Box<Self>> {
        self.progress().map(|json| Box::new(Self { progress: json.clone(), ..Self::default() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_progress_is_json_of_at_most_16_kib() {
        let string = |length: usize| format!("\"{}\"", "x".repeat(length - 2));
        let kind = |json: &[u8]| Reported::check_progress(json).err().map(|error| error.kind());
        assert_eq!(kind(string(16_384).as_bytes()), None);
        assert_eq!(kind(string(16_385).as_bytes()), Some(ErrorKind::PayloadTooLarge));
        for wrong in [&b""[..], b"{", b"1 2", b"\"\xff\""] {
            assert_eq!(kind(wrong), Some(ErrorKind::InvalidArgument), "{wrong:?}");
        }
    }
}
