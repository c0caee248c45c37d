//! Delivers the outcome of each asynchronous call exactly once, to its own callback or to the batch callback.

use std::ffi::c_void;
use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Endings, Error, ErrorKind, Result};

use crate::base::pointer;
use crate::callbacks::callback_batches::{CallbackTask, EndingTarget};
use crate::callbacks::callback_types::{
    CallbackRef, EndingBatchFn, ReplyFn, UserDataPointer, quark_reply_fn,
};
use crate::callbacks::callbacks_and_finalizers::{CallbackHost, CallbackToken};

impl CallbackHost {
    /// Creates the completion of an asynchronous call. It passes the outcome exactly once to `callback` or,
    /// if that is NULL, to the batch callback of the config.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if there is neither; `NOT_RUNNING` if the host is closed.
    pub(crate) fn completion(
        self: &Arc<Self>,
        callback: quark_reply_fn,
        data: *mut c_void,
    ) -> Result<CallCompletion> {
        let (target, token) =
            (self.ending_callback(callback)?.target(UserDataPointer(data)), self.call_token()?);
        Ok(CallCompletion { target, token: Some(token) })
    }

    /// Like [`completion`](Self::completion) for calls made together. The key of each call is its `user_data`
    /// pointer.
    ///
    /// # Errors
    /// As [`completion`](Self::completion).
    pub(crate) fn batch_completion(
        self: &Arc<Self>,
        callback: quark_reply_fn,
    ) -> Result<Arc<BatchCompletion>> {
        let (callback, token) = (self.ending_callback(callback)?, self.call_token()?);
        Ok(Arc::new(BatchCompletion { callback, token }))
    }

    pub(crate) fn call_token(self: &Arc<Self>) -> Result<CallbackToken> {
        self.token().ok_or_else(|| Error::new(ErrorKind::NotRunning, "the object was freed"))
    }

    fn ending_callback(&self, callback: quark_reply_fn) -> Result<EndingCallback> {
        match (callback, self.ending_callback) {
            (Some(function), _) => Ok(EndingCallback::PerCall(function)),
            (None, Some(batch)) => Ok(EndingCallback::Batch(batch)),
            (None, None) => Err(pointer::null_error("callback")),
        }
    }
}

/// The C function that receives the outcome of a call.
#[derive(Clone, Copy)]
enum EndingCallback {
    PerCall(ReplyFn),
    Batch(CallbackRef<EndingBatchFn>),
}

impl EndingCallback {
    /// The target for a call with this `user_data`.
    fn target(self, data: UserDataPointer) -> EndingTarget {
        match self {
            Self::PerCall(function) => EndingTarget::PerCall(CallbackRef { function, data }),
            Self::Batch(batch) => EndingTarget::Batch(batch, data),
        }
    }
}

/// Delivers the outcome of an asynchronous call. Dropping it unused delivers `NOT_RUNNING`.
pub(crate) struct CallCompletion {
    target: EndingTarget,
    token: Option<CallbackToken>,
}

impl CallCompletion {
    pub(crate) fn complete(mut self, result: Result<Bytes>) {
        if let Some(token) = self.token.take() {
            self.push(token, result);
        }
    }

    /// Signals the end of a stream: the callback gets neither a reply nor an error.
    pub(crate) fn end(mut self) {
        if let (Some(token), EndingTarget::PerCall(callback)) = (self.token.take(), self.target) {
            let host = token.host().clone();
            host.push(CallbackTask::EndOfParts { callback, token });
        }
    }

    fn push(&self, token: CallbackToken, result: Result<Bytes>) {
        let host = token.host().clone();
        host.push(CallbackTask::Ending { target: self.target, result, token: CallToken::Single(token) });
    }
}

impl Drop for CallCompletion {
    fn drop(&mut self) {
        if let Some(token) = self.token.take() {
            self.push(token, Err(Error::new(ErrorKind::NotRunning, "the silo is not running")));
        }
    }
}

/// Receives the outcomes of calls made together.
pub(crate) struct BatchCompletion {
    callback: EndingCallback,
    token: CallbackToken,
}

impl AsRef<CallbackToken> for BatchCompletion {
    fn as_ref(&self) -> &CallbackToken {
        &self.token
    }
}

impl Endings for BatchCompletion {
    fn ended(self: Arc<Self>, key: usize, result: Result<Bytes>) {
        let target = self.callback.target(UserDataPointer(std::ptr::with_exposed_provenance_mut(key)));
        let host = self.token.host().clone();
        host.push(CallbackTask::Ending { target, result, token: CallToken::Shared(self) });
    }
}

/// Delays the finalizers until the outcome of a call has been delivered.
pub(crate) enum CallToken {
    Single(CallbackToken),
    Shared(Arc<BatchCompletion>),
}

impl AsRef<CallbackToken> for CallToken {
    fn as_ref(&self) -> &CallbackToken {
        match self {
            Self::Single(token) => token,
            Self::Shared(completions) => &completions.token,
        }
    }
}
