//! Calls and view queries shared by silos and clients, and the handle that cancels a call. The exported
//! wrappers are in `silo` and `client`.

use std::cell::Cell;
use std::ffi::{c_char, c_void};
use std::future::IntoFuture as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::{
    Call, CallHandle, Caller, Envelope, Error, ErrorKind, MAX_TIMEOUT, Message, Result, SiloId, SiloStatus,
    TransportConfig, View, host,
};

use crate::base::boundary;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::fork;
use crate::base::pointer::{self, Out};
use crate::base::strings::c_string;
use crate::callbacks::callback_types::quark_reply_fn;
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;
use crate::values::envelope::quark_envelope_t;
use crate::values::silo_info::quark_silo_list_t;

/// The `Caller` and the `CallbackHost` of a silo or client.
pub(crate) struct CallOperations {
    pub(crate) caller: Caller,
    pub(crate) host: Arc<CallbackHost>,
}

/// Handle of an asynchronous call, which can be cancelled. It may be freed at any time without affecting the
/// call.
pub struct quark_call_t(CallHandle);

/// Converts a timeout from C. Returns `None` for 0, which stands for the default.
pub(crate) fn timeout(ms: u64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms))
}

thread_local! {
    /// Set by `quark_mark_call_to_actor`.
    static IS_TO_ACTOR: Cell<bool> = const { Cell::new(false) };
}

/// For typed bindings: says whether the next call or notification of this thread is made through the proxy of an actor, so that no
/// fallback handler gets it. That call resets the mark; reset it yourself in case the call has failed early.
#[unsafe(no_mangle)]
pub extern "C" fn quark_mark_call_to_actor(is_marked: bool) {
    IS_TO_ACTOR.set(is_marked);
}

/// The arguments of a call as passed by C.
pub(crate) struct CallArguments {
    pub(crate) actor_type: *const c_char,
    pub(crate) actor_id: *const c_char,
    pub(crate) method_name: *const c_char,
    pub(crate) payload: quark_bytes_view_t,
}

impl CallArguments {
    /// # Safety
    /// As quark.h requires of the four arguments.
    pub(crate) unsafe fn to_message(&self, timeout: Option<Duration>) -> Result<Message> {
        // SAFETY: required of the caller.
        let (actor_type, actor_id, method, payload) = unsafe {
            (
                pointer::text(self.actor_type, "actor_type")?,
                pointer::text(self.actor_id, "actor_id")?,
                pointer::text(self.method_name, "method_name")?,
                self.payload.copy("payload")?,
            )
        };
        let message = Message::new((actor_type, actor_id), method, payload);
        let message = if IS_TO_ACTOR.take() { message.to_actor() } else { message };
        Ok(match timeout {
            Some(timeout) => message.timeout(timeout),
            None => message,
        })
    }

    /// # Safety
    /// As [`to_message`](Self::to_message).
    pub(crate) unsafe fn call(&self, caller: &Caller, timeout_ms: u64) -> Result<Call> {
        // SAFETY: required of the caller.
        Ok(caller.call_message(unsafe { self.to_message(timeout(timeout_ms)) }?))
    }
}

/// Polls the future once on the calling thread, where placement callbacks must run, then blocks until it is
/// done.
pub(crate) fn poll_then_block<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    match host::poll_once(host::inheriting(work))? {
        host::Polled::Ready(ended) => ended,
        host::Polled::Pending(work) => host::run(work),
    }
}

/// The same without blocking. `done` gets the outcome, on this thread or on the runtime's.
pub(crate) fn poll_then_spawn<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
    done: impl FnOnce(Result<T>) + Send + 'static,
) {
    match host::handle().and_then(|runtime| Ok((runtime, host::poll_once(host::inheriting(work))?))) {
        Ok((_, host::Polled::Ready(ended))) => done(ended),
        Ok((runtime, host::Polled::Pending(work))) => drop(runtime.spawn(async move { done(work.await) })),
        Err(error) => done(Err(error)),
    }
}

impl CallOperations {
    /// # Safety
    /// `silo` is NULL or outlives `'a`.
    pub(crate) unsafe fn of_silo<'a>(silo: *const quark_silo_t) -> Result<&'a Self> {
        // SAFETY: required of the caller.
        unsafe { pointer::borrow(silo, "silo") }.map(quark_silo_t::calls)
    }

    /// # Safety
    /// `client` is NULL or outlives `'a`.
    pub(crate) unsafe fn of_client<'a>(client: *const quark_client_t) -> Result<&'a Self> {
        // SAFETY: required of the caller.
        unsafe { pointer::borrow(client, "client") }.map(quark_client_t::calls)
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn call(
        &self,
        message: &CallArguments,
        timeout_ms: u64,
        reply: *mut *mut quark_bytes_t,
    ) -> Result<()> {
        // SAFETY: required of the caller.
        unsafe { Self::wait_for_reply(message.call(&self.caller, timeout_ms)?, reply) }
    }

    /// # Safety
    /// `reply` is NULL or valid for writing.
    pub(crate) unsafe fn wait_for_reply(call: Call, reply: *mut *mut quark_bytes_t) -> Result<()> {
        // SAFETY: required of the caller.
        let reply = unsafe { Out::new(reply, "reply") }?;
        host::check_may_block()?;
        let (done, waiter) = host::result_channel::<Bytes>();
        let call = call.with(|ended| done.send(ended));
        let result = waiter.wait();
        drop(call);
        reply.give(quark_bytes_t(result?));
        Ok(())
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn call_async(
        &self,
        message: &CallArguments,
        timeout_ms: u64,
        callback: quark_reply_fn,
        user_data: *mut c_void,
        call: *mut *mut quark_call_t,
    ) -> Result<()> {
        // SAFETY: required of the caller.
        unsafe { self.begin(|| message.call(&self.caller, timeout_ms), callback, user_data, call) }
    }

    /// Sends the call that `prepare` returns.
    ///
    /// # Safety
    /// As quark.h requires of the last three arguments.
    pub(crate) unsafe fn begin(
        &self,
        prepare: impl FnOnce() -> Result<Call>,
        callback: quark_reply_fn,
        user_data: *mut c_void,
        call: *mut *mut quark_call_t,
    ) -> Result<()> {
        host::check_fork()?;
        let completion = self.host.completion(callback, user_data)?;
        let made = match prepare() {
            Ok(call) => Some(call.with(move |result| completion.complete(result))),
            Err(error) => {
                // Reported through the callback, like every other failure.
                completion.complete(Err(error));
                None
            }
        };
        // SAFETY: required of the caller. NULL means that no handle is wanted.
        if let Some(call) = unsafe { Out::optional(call) } {
            call.set(made.map_or(std::ptr::null_mut(), |made| Box::into_raw(Box::new(quark_call_t(made)))));
        }
        Ok(())
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn notify(&self, message: &CallArguments, timeout_ms: u64) -> Result<()> {
        // SAFETY: required of the caller.
        let call = unsafe { message.call(&self.caller, timeout_ms) }?;
        poll_then_block(call.one_way().into_future())
    }

    fn post(&self, envelope: Envelope, timeout_ms: u64) -> Result<()> {
        let caller = self.caller.clone();
        let posted = async move { caller.post(envelope, timeout(timeout_ms)).await };
        poll_then_block(posted)
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn send(
        &self,
        envelope: *const quark_envelope_t,
        timeout_ms: u64,
        response: *mut *mut quark_envelope_t,
    ) -> Result<()> {
        // SAFETY: required of the caller.
        let (envelope, response) =
            unsafe { (pointer::borrow(envelope, "envelope")?, Out::new(response, "response")?) };
        let envelope = envelope.envelope().clone();
        if envelope.one_way {
            self.post(envelope, timeout_ms)?;
            response.set(std::ptr::null_mut());
            return Ok(());
        }
        let caller = self.caller.clone();
        let sent = async move { caller.send(envelope, timeout(timeout_ms)).await };
        let answer = poll_then_block(sent)?;
        response.give(quark_envelope_t::new(answer));
        Ok(())
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn owner(
        &self,
        actor_type: *const c_char,
        actor_id: *const c_char,
        owner: *mut *mut c_char,
    ) -> Result<()> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let (actor_type, actor_id, owner) = unsafe {
            (
                pointer::text(actor_type, "actor_type")?,
                pointer::text(actor_id, "actor_id")?,
                Out::new(owner, "owner")?,
            )
        };
        self.check_running()?;
        let found = self.caller.owner(actor_type, actor_id)?;
        owner.set(found.map_or(std::ptr::null_mut(), |id| c_string(id.as_str()).into_raw()));
        Ok(())
    }

    pub(crate) fn view(&self) -> Result<Arc<View>> {
        host::check_fork()?;
        self.check_running()?;
        Ok(self.caller.view())
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn silos(&self, silos: *mut *mut quark_silo_list_t) -> Result<()> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let silos = unsafe { Out::new(silos, "silos") }?;
        self.check_running()?;
        silos.give(quark_silo_list_t::new(&self.caller.view()));
        Ok(())
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn metrics(&self, text: *mut *mut quark_bytes_t) -> Result<()> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let text = unsafe { Out::new(text, "text") }?;
        self.check_running()?;
        text.give(quark_bytes_t(quark_core::metrics::to_text(&self.caller.metrics()).into()));
        Ok(())
    }

    /// # Safety
    /// As quark.h requires.
    pub(crate) unsafe fn wait_for(&self, silo_id: *const c_char, timeout_ms: u64) -> Result<()> {
        // SAFETY: required of the caller.
        let id = SiloId::new(unsafe { pointer::text(silo_id, "silo_id") }?)?;
        self.check_running()?;
        let limit = timeout(timeout_ms).unwrap_or(TransportConfig::default().default_timeout);
        let mut views = self.caller.watch();
        host::run(async move {
            let is_active = |view: &Arc<View>| {
                view.silo(id.as_str()).is_some_and(|silo| silo.status == SiloStatus::Active)
            };
            match tokio::time::timeout(limit.min(MAX_TIMEOUT), views.wait_for(is_active)).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(Error::new(ErrorKind::NotRunning, "the silo or client was stopped")),
                Err(_) => {
                    let message =
                        format!("silo_id={:?}: is not among the serving silos after {limit:?}", id.as_str());
                    Err(Error::new(ErrorKind::Timeout, message))
                }
            }
        })
    }

    pub(crate) fn view_version(&self) -> u64 {
        if fork::is_forked_child() { 0 } else { self.caller.view_version() }
    }

    pub(crate) fn is_running(&self) -> bool {
        !fork::is_forked_child() && self.caller.is_running()
    }

    pub(crate) fn check_running(&self) -> Result<()> {
        if self.is_running() {
            Ok(())
        } else {
            Err(Error::new(ErrorKind::NotRunning, "the silo or client was stopped"))
        }
    }
}

/// Cancels a call. Its callback gets `QUARK_CANCELLED`, unless the outcome is already known. Returns whether
/// the call was still in progress; false for NULL. Any thread; never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_call_cancel(call: *mut quark_call_t) -> bool {
    boundary::value_or(false, || {
        // SAFETY: quark.h requires NULL or a live call.
        host::check_fork().is_ok() && unsafe { call.as_ref() }.is_some_and(|call| call.0.cancel())
    })
}

/// Frees the handle of a call, which continues if it is still in progress. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_call_free(call: *mut quark_call_t) {
    // SAFETY: quark.h requires NULL or a call that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(call) }));
}
