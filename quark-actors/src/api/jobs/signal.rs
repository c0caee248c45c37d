//! A signal as its sender writes it.

use bytes::Bytes;
use quark_core::host::{Asked, CallKey, Recall, RequestScope};
use quark_core::{Error, ErrorKind, Result, shaped};
use serde::Serialize;
use serde::de::IgnoredAny;

use crate::base::codec::encode_shaped;
use crate::rules::workflows::{self, StepPath};
use crate::storage::StoreOptions;

/// A value for a job, which [`JobHandle::send`](super::JobHandle::send) stores.
#[derive(Clone)]
#[must_use = "a signal does nothing until it is sent"]
pub struct Signal {
    name: String,
    value: Result<Bytes>,
    key: Option<String>,
}

impl Signal {
    /// Writes a signal.
    pub fn new(name: impl Into<String>, value: impl Serialize) -> Self {
        Self { name: name.into(), value: encode_shaped("value", &value), key: None }
    }

    /// The same with a value in JSON.
    pub fn encoded(name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        Self { name: name.into(), value: Ok(value.into()), key: None }
    }

    /// Lets a job take only one signal of this name with this key. A repetition must have the same value.
    pub fn idempotency_key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Checks it, as whatever sends it does.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `PAYLOAD_TOO_LARGE` if no wait could get it.
    pub fn check(&self) -> Result<()> {
        let (name, value) = (&self.name, self.value.clone()?);
        StepPath::check_name("name", name)?;
        self.key.iter().try_for_each(|key| CallKey::given(key).check())?;
        let limit = StoreOptions::default().max_state;
        if value.len() > limit {
            let message =
                format!("the value of the signal {name:?} has {} bytes, the limit is {limit}", value.len());
            return Err(Error::new(ErrorKind::PayloadTooLarge, message));
        }
        serde_json::from_slice::<IgnoredAny>(shaped::data(&value)).map(drop).map_err(|error| {
            Error::new(
                ErrorKind::InvalidArgument,
                format!("the value of the signal {name:?} is not JSON: {error}"),
            )
        })
    }

    /// Returns it as a request of a job. `id` is that of a task, or of one of its jobs. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn asked<'a>(&'a self, actor_type: &'a str, id: &'a str) -> Asked<'a> {
        let arguments = self.value.as_deref().unwrap_or_default();
        Asked { kind: "signal", actor_type, id, name: &self.name, encoding: "json", arguments }
    }

    pub(super) fn recall(&self, actor_type: &str, id: &str) -> Recall {
        RequestScope::current().map(|scope| scope.recall(&self.asked(actor_type, id))).unwrap_or_default()
    }

    /// Returns what is recorded as the answer to that request.
    pub(super) fn answer(has_job: bool) -> Bytes {
        Bytes::from_static(if has_job { b"1" } else { b"" })
    }

    pub(super) fn sealed(self) -> Result<workflows::Signal> {
        self.check()?;
        Ok(workflows::Signal::new(&self.name, self.value?, self.key.as_deref()))
    }
}
