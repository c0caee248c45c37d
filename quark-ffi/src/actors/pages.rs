//! Reads from outside of actors: following a log, and listing the states of a type.

use std::ffi::{c_char, c_void};
use std::sync::Arc;

use quark_actors::host::{Follower, Start, StateListing};
use quark_actors::storage::ActorKey;
use quark_core::{Error, ErrorKind, MAX_TIMEOUT, Result, host};
use tokio::sync::{Mutex, watch};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::callbacks::event_loop;
use crate::callbacks::items::{Reading, pass_items_to, quark_items_fn, quark_items_t, wait_for_items};
use crate::calls::calls_and_queries::{CallOperations, timeout};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;

/// The entries of a log that is followed, or the states of a type, in pages. They are fetched only while the program
/// asks for them. Only one thread may use this object at a time.
pub struct quark_pages_t {
    source: Arc<Mutex<Source>>,
    host: Arc<CallbackHost>,
    /// Dropped when the pages are freed, which cancels a pending read.
    freed: watch::Sender<()>,
}

enum Source {
    Log(Follower),
    States(StateListing),
}

impl Source {
    async fn next(&mut self) -> Result<quark_items_t> {
        Ok(match self {
            Self::Log(follower) => {
                quark_items_t::new(follower.next().await?).with_encoding(follower.encoding())
            }
            Self::States(listing) => {
                quark_items_t::new(listing.next().await?).with_encoding(listing.encoding())
            }
        })
    }
}

impl quark_pages_t {
    /// With 0, the read has no time limit.
    fn next(&self, timeout_ms: u64) -> Reading {
        let (source, mut freed) = (self.source.clone(), self.freed.subscribe());
        let limit = timeout(timeout_ms).map(|limit| limit.min(MAX_TIMEOUT));
        Box::pin(async move {
            tokio::select! {
                biased;
                page = async { source.lock().await.next().await } => page,
                _ = freed.changed() => Err(Error::new(ErrorKind::Cancelled, "the pages were freed")),
                () = tokio::time::sleep(limit.unwrap_or_default()), if limit.is_some() => {
                    Err(Error::new(ErrorKind::Timeout, format!("no page has come within timeout_ms={timeout_ms}")))
                }
            }
        })
    }
}

/// The arguments of a follower or of a list of states, as passed by C.
struct Wanted {
    actor_type: *const c_char,
    /// The actor's id, the log's name, `start` and `is_from_end`.
    log: Option<(*const c_char, *const c_char, u64, bool)>,
    timeout_ms: u64,
}

impl Wanted {
    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn open(
        &self,
        calls: Result<&CallOperations>,
        pages: *mut *mut quark_pages_t,
        error: *mut *mut quark_error_t,
    ) -> quark_status_t {
        // SAFETY: required of the caller.
        unsafe {
            boundary::status_and_error(error, || {
                host::check_fork()?;
                let (calls, pages) = (calls?, Out::new(pages, "pages")?);
                let (actor_type, limit) =
                    (pointer::text(self.actor_type, "actor_type")?, timeout(self.timeout_ms));
                calls.check_running()?;
                let source = match self.log {
                    Some((actor_id, name, start, is_from_end)) => {
                        let actor = ActorKey::new(actor_type, pointer::text(actor_id, "actor_id")?);
                        let start = if is_from_end { Start::Last(start) } else { Start::At(start) };
                        Source::Log(Follower::new(
                            &calls.caller,
                            actor,
                            pointer::text(name, "name")?,
                            start,
                            limit,
                        ))
                    }
                    None => Source::States(StateListing::new(&calls.caller, actor_type, limit)),
                };
                let (source, host) = (Arc::new(Mutex::new(source)), calls.host.clone());
                pages.give(quark_pages_t { source, host, freed: watch::Sender::default() });
                Ok(())
            })
        }
    }
}

/// Follows the log `name` of an actor: `pages` gives each entry once and in order, after it is stored, through moves,
/// restarts and crashes. It begins at the position `start`; with `is_from_end`, with the last `start` entries that
/// exist, so 0 gives only new ones. A name that begins with `_` cannot be followed. Never blocks: most errors come with
/// the first page. `timeout_ms` limits the wait for the first answer (0: the default timeout).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_follow(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    name: *const c_char,
    start: u64,
    is_from_end: bool,
    timeout_ms: u64,
    pages: *mut *mut quark_pages_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let wanted = Wanted { actor_type, log: Some((actor_id, name, start, is_from_end)), timeout_ms };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { wanted.open(CallOperations::of_silo(silo), pages, error) }
}

/// The same as `quark_silo_follow`, for clients.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_follow(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    name: *const c_char,
    start: u64,
    is_from_end: bool,
    timeout_ms: u64,
    pages: *mut *mut quark_pages_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let wanted = Wanted { actor_type, log: Some((actor_id, name, start, is_from_end)), timeout_ms };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { wanted.open(CallOperations::of_client(client), pages, error) }
}

/// Lists the stored states of a type, without starting the actors. It is no snapshot. Never blocks: most errors come
/// with the first page. `timeout_ms` limits the wait for each page (0: the default timeout).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_states(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    timeout_ms: u64,
    pages: *mut *mut quark_pages_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { Wanted { actor_type, log: None, timeout_ms }.open(CallOperations::of_silo(silo), pages, error) }
}

/// The same as `quark_silo_states`, for clients.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_states(
    client: *const quark_client_t,
    actor_type: *const c_char,
    timeout_ms: u64,
    pages: *mut *mut quark_pages_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        Wanted { actor_type, log: None, timeout_ms }.open(CallOperations::of_client(client), pages, error)
    }
}

/// Finds the place of a follower now, not with its first page, so that it misses no entry that is added from now on.
/// `position` gets that of its next entry, or 0 for states, and may be NULL. Blocks.
///
/// Errors: as `quark_pages_next`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_pages_begin(
    pages: *const quark_pages_t,
    position: *mut u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let source = pointer::borrow(pages, "pages")?.source.clone();
            event_loop::check_outside_of_loop()?;
            let next = host::run(async move {
                match &mut *source.lock().await {
                    Source::Log(follower) => follower.begin().await,
                    Source::States(_) => Ok(0),
                }
            })?;
            Out::optional(position).into_iter().for_each(|position| position.set(next));
            Ok(())
        })
    }
}

/// Waits for the next page, which you own. One without items marks the end: of the states, or of a log whose actor was
/// deleted. Blocks, for at most `timeout_ms` unless that is 0.
///
/// Errors: `QUARK_TIMEOUT`, after which you can ask again and miss nothing; `QUARK_REENTRANT` in a callback of an event
/// loop; `QUARK_INVALID_ARGUMENT` without a store, for a log that cannot be followed, and if it does not go on at this
/// position (see `quark_error_log_begins`); those of a call, until a follower has had its first answer.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_pages_next(
    pages: *const quark_pages_t,
    timeout_ms: u64,
    items: *mut *mut quark_items_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            wait_for_items(pointer::borrow(pages, "pages")?.next(timeout_ms), items)
        })
    }
}

/// Asks for the next page without waiting. If this returns `QUARK_OK`, `callback` is called exactly once, where those of
/// calls are. Wait for it before asking for another page.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_pages_next_async(
    pages: *const quark_pages_t,
    callback: quark_items_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    boundary::status(|| {
        host::check_fork()?;
        // SAFETY: quark.h requires NULL or live pages, and a function that may be called with this data.
        let pages = unsafe { pointer::borrow(pages, "pages") }?;
        // Cloned, because the callback may free the pages on another thread.
        let (reading, callbacks) = (pages.next(0), pages.host.clone());
        pass_items_to(Ok(reading), &callbacks, callback, user_data)
    })
}

/// Frees pages. A callback that waits for the next one gets `QUARK_CANCELLED`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_pages_free(pages: *mut quark_pages_t) {
    boundary::value_or((), || {
        // SAFETY: quark.h requires NULL or pages that are not used again.
        let pages = unsafe { pointer::take(pages) };
        if host::check_fork().is_err() {
            std::mem::forget(pages);
        }
    });
}
