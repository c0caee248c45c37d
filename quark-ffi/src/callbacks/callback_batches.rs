//! Work queued for callback threads or the event loop, and the batching of requests and call outcomes.

use std::ffi::c_void;
use std::ptr;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use quark_core::host::{self, Fate, Grouping, RequestScope};
use quark_core::{Envelope, Error, Request, Result};
use smallvec::SmallVec;

use crate::base::byte_buffers::quark_bytes_t;
use crate::base::status::quark_error_t;
use crate::callbacks::call_completion::CallToken;
use crate::callbacks::callback_types::{
    CallbackRef, EndingBatchFn, MembershipFn, ReplyFn, RequestFn, ResponseFn, UserDataPointer, quark_ending_t,
};
use crate::callbacks::callbacks_and_finalizers::{CallbackHost, CallbackToken, run_callback};
use crate::callbacks::items::{ItemsFn, quark_items_t};
use crate::callbacks::ownership_change::OwnershipNotification;
use crate::values::envelope::quark_envelope_t;
use crate::values::request::quark_request_t;
use crate::values::silo_info::quark_silo_info_t;

/// Maximum number of requests or outcomes passed to one batch callback.
pub const QUARK_MAX_BATCH: usize = 256;

/// Maximum number of tasks that are actually batched. Below `QUARK_MAX_BATCH`, so that the answers to one
/// batch are sent while the next runs.
const MAX_BATCH: usize = 64;
const _: () = assert!(MAX_BATCH <= QUARK_MAX_BATCH);

/// Work that waits for a callback thread or the event loop.
pub(crate) enum CallbackTask {
    Request {
        callback: CallbackRef<RequestFn>,
        request: Request,
        token: CallbackToken,
    },
    /// An activation, turn or deactivation of an actor.
    Turn {
        turn: Box<dyn QueuedTurn>,
        token: CallbackToken,
    },
    /// Frees the data of a deactivated actor.
    FreeActor {
        free: unsafe extern "C" fn(*mut c_void),
        data: UserDataPointer,
        token: CallbackToken,
    },
    Ending {
        target: EndingTarget,
        result: Result<Bytes>,
        token: CallToken,
    },
    /// The end of a streamed reply.
    EndOfParts {
        callback: CallbackRef<ReplyFn>,
        token: CallbackToken,
    },
    /// The outcome of an envelope that was sent. A one-way envelope has no response.
    Response {
        callback: CallbackRef<ResponseFn>,
        result: Result<Option<Box<Envelope>>>,
        token: CallbackToken,
    },
    /// The outcome of a read.
    Items {
        callback: CallbackRef<ItemsFn>,
        result: Result<Box<quark_items_t>>,
        token: CallbackToken,
    },
    MembershipEvent {
        callback: CallbackRef<MembershipFn>,
        kind: i32,
        silo: Box<quark_silo_info_t>,
        token: CallbackToken,
    },
    Ownership {
        notification: Box<OwnershipNotification>,
        token: CallbackToken,
    },
    /// An attempt of a step that has a callback.
    Attempt(Box<dyn FnOnce() + Send>, CallbackToken),
    /// Internal work that may call callbacks.
    Deferred(Box<dyn FnOnce() + Send>, CallbackToken),
    RunFinalizers(Arc<CallbackHost>),
}

/// A turn that waits for its callback.
pub(crate) trait QueuedTurn: Send {
    fn run(self: Box<Self>, token: CallbackToken);

    /// Returns true for the code of a job, which may block for long.
    fn is_job(&self) -> bool;

    /// Returns true if its caller waits for it, and nothing else depends on it.
    fn is_plain_call(&self) -> bool;

    /// Called if no thread can be started for the turn.
    fn refuse(self: Box<Self>, error: Error);
}

/// The callback that receives the outcome of a call.
#[derive(Clone, Copy)]
pub(crate) enum EndingTarget {
    /// The callback passed to the call.
    PerCall(CallbackRef<ReplyFn>),
    /// The batch callback of the config, with the `user_data` of the call.
    Batch(CallbackRef<EndingBatchFn>, UserDataPointer),
}

impl CallbackTask {
    /// The rule by which tasks are batched into one callback.
    pub(crate) fn grouping() -> Grouping<Self> {
        Grouping { max: MAX_BATCH, goes_with: Self::shares_callback_with }
    }

    pub(crate) fn begins_job(&self) -> bool {
        matches!(self, Self::Turn { turn, .. } if turn.is_job())
    }

    /// Returns whether both tasks can be passed to one batch callback.
    fn shares_callback_with(&self, later: &Self) -> bool {
        match (self, later) {
            (Self::Request { callback: a, token, .. }, Self::Request { callback: b, token: other, .. }) => {
                match (a.function, b.function) {
                    (RequestFn::Batch(f), RequestFn::Batch(g)) => {
                        token.is_of_same_host(other) && ptr::fn_addr_eq(f, g) && a.data.0 == b.data.0
                    }
                    _ => false,
                }
            }
            (
                Self::Ending { target: EndingTarget::Batch(..), token, .. },
                Self::Ending { target: EndingTarget::Batch(..), token: other, .. },
            ) => token.as_ref().is_of_same_host(other.as_ref()),
            _ => false,
        }
    }

    /// Decides about the task while many callbacks block.
    pub(crate) fn fate(&self, is_full: bool) -> Fate {
        match self {
            Self::Request { callback, request, .. } => match callback.function {
                RequestFn::Each(_) => Fate::of(request, is_full),
                // Its calls inherit nothing by which to tell them.
                RequestFn::Batch(_) => Fate::of_nested(request, is_full),
            },
            // No turn waits, because a call that a blocked one has made may be behind it in its mailbox.
            Self::Turn { turn, .. } if is_full && turn.is_plain_call() => Fate::IsRefused,
            _ => Fate::Runs,
        }
    }

    /// Called if no thread can be started for the task. If the task has a request, answers it with `error`.
    pub(crate) fn refuse(self, error: Error) {
        match self {
            Self::Request { request, token, .. } => {
                host::refuse(request, error);
                drop(token);
            }
            Self::Turn { turn, token } => {
                turn.refuse(error);
                drop(token);
            }
            _ => {}
        }
    }

    /// Runs `tasks`, which must be a single task or one batch. Leaves `tasks` empty.
    pub(crate) fn run(tasks: &mut Vec<Self>, now: Instant) {
        let mut tasks = tasks.drain(..);
        let Some(first) = tasks.next() else { return };
        match first {
            Self::Request { callback, request, token } => match callback.function {
                RequestFn::Each(function) => {
                    let Some(request) = start_request(request, &token, now) else { return };
                    let handling = RequestScope::of(&request.request);
                    let request = Box::into_raw(request);
                    // SAFETY: the token keeps `user_data` alive; the callback takes ownership of the request.
                    run_callback(token, || handling.run(|| unsafe { function(callback.data.0, request) }));
                }
                RequestFn::Batch(function) => {
                    let mut requests = SmallVec::<_, MAX_BATCH>::new();
                    requests.extend(start_request(request, &token, now).map(Box::into_raw));
                    // The first token is held until the callback returns, so the others may be dropped here.
                    for task in tasks {
                        let Self::Request { request, token, .. } = task else { continue };
                        requests.extend(start_request(request, &token, now).map(Box::into_raw));
                    }
                    if !requests.is_empty() {
                        let (first, count) = (requests.as_ptr(), requests.len());
                        // SAFETY: as above; the array lives until the callback has returned.
                        run_callback(token, || unsafe { function(callback.data.0, first, count) });
                    }
                }
            },
            Self::Turn { turn, token } => turn.run(token),
            // SAFETY: quark.h requires a function that may be called once with this data, which nothing uses any more.
            Self::FreeActor { free, data, token } => run_callback(token, || unsafe { free(data.0) }),
            Self::Ending { target: EndingTarget::PerCall(callback), result, token } => {
                let (reply, error) = reply_and_error(result);
                // SAFETY: the program keeps the `user_data` of a call alive until this callback, which runs once
                // and takes ownership of reply and error.
                run_callback(token, || unsafe { (callback.function)(callback.data.0, reply, error) });
            }
            Self::Ending { target: EndingTarget::Batch(callback, data), result, token } => {
                let ending = |data: UserDataPointer, result| {
                    let (reply, error) = reply_and_error(result);
                    quark_ending_t { user_data: data.0, reply, error }
                };
                let mut endings = SmallVec::<_, MAX_BATCH>::new();
                endings.push(ending(data, result));
                for task in tasks {
                    let Self::Ending { target: EndingTarget::Batch(_, data), result, .. } = task else {
                        continue;
                    };
                    endings.push(ending(data, result));
                }
                let (first, count) = (endings.as_ptr(), endings.len());
                // SAFETY: the token keeps the callback's `user_data` alive. The program keeps each call's
                // `user_data` alive until this callback runs.
                run_callback(token, || unsafe { (callback.function)(callback.data.0, first, count) });
            }
            Self::EndOfParts { callback, token } => {
                let (reply, error) = (ptr::null_mut(), ptr::null_mut());
                // SAFETY: the program keeps `user_data` alive until this callback.
                run_callback(token, || unsafe { (callback.function)(callback.data.0, reply, error) });
            }
            Self::Response { callback, result, token } => {
                let owned =
                    |response: Box<Envelope>| Box::into_raw(Box::new(quark_envelope_t::new(*response)));
                let (response, error) = match result {
                    Ok(response) => (response.map_or(ptr::null_mut(), owned), ptr::null_mut()),
                    Err(error) => (ptr::null_mut(), quark_error_t::new(error)),
                };
                // SAFETY: the program keeps `user_data` alive until this callback, which takes ownership.
                run_callback(token, || unsafe { (callback.function)(callback.data.0, response, error) });
            }
            Self::Items { callback, result, token } => {
                let (items, error) = match result {
                    Ok(items) => (Box::into_raw(items), ptr::null_mut()),
                    Err(error) => (ptr::null_mut(), quark_error_t::new(error)),
                };
                // SAFETY: the program keeps `user_data` alive until this callback, which takes ownership.
                run_callback(token, || unsafe { (callback.function)(callback.data.0, items, error) });
            }
            Self::MembershipEvent { callback, kind, silo, token } => {
                // SAFETY: the token keeps `user_data` alive; the info lives until the callback has returned.
                run_callback(token, || unsafe {
                    (callback.function)(callback.data.0, kind, &raw const *silo);
                });
            }
            Self::Ownership { notification, token } => run_callback(token, || notification.deliver()),
            Self::Attempt(_, token) if token.is_closed() => {}
            Self::Attempt(work, token) => run_callback(token, work),
            Self::Deferred(work, token) => {
                work();
                drop(token);
            }
            Self::RunFinalizers(host) => host.run_finalizers(),
        }
    }
}

/// Converts a request for C. If the callback host is closed or the caller has given up, drops the request, which
/// answers it, and returns `None`.
fn start_request(mut request: Request, token: &CallbackToken, now: Instant) -> Option<Box<quark_request_t>> {
    (!token.is_closed() && host::start_in_place(&mut request, now))
        .then(|| Box::new(quark_request_t::new(request)))
}

fn reply_and_error(result: Result<Bytes>) -> (*mut quark_bytes_t, *mut quark_error_t) {
    match result {
        Ok(reply) => (Box::into_raw(Box::new(quark_bytes_t(reply))), ptr::null_mut()),
        Err(error) => (ptr::null_mut(), quark_error_t::new(error)),
    }
}
