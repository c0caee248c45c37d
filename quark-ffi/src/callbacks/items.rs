//! The result of a read from a log, a map or the states of a type, and its two ways to the program.

use std::ffi::{CString, c_char, c_void};
use std::ptr;
use std::sync::Arc;

use bytes::Bytes;
use quark_actors::collections::log_begins;
use quark_actors::host::{Item, MapKey};
use quark_core::{BoxFuture, Error, ErrorKind, Result, Text, host, shaped};

use crate::base::boundary;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer::{self, Out};
use crate::base::status::quark_error_t;
use crate::base::strings::c_string;
use crate::callbacks::callback_batches::CallbackTask;
use crate::callbacks::callback_types::{CallbackRef, UserDataPointer};
use crate::callbacks::callbacks_and_finalizers::{CallbackHost, CallbackToken};
use crate::callbacks::event_loop;
use crate::values::map_keys::{OwnedKey, quark_key_t};

/// An entry of a log, a pair of a map, or the state of an actor. It belongs to its `quark_items_t`.
#[repr(C)]
pub struct quark_item_t {
    /// The value, in the encoding of the actor's type.
    pub value: quark_bytes_view_t,
    /// The schema with which it was written.
    pub schema: u32,
    /// For `quark_turn_log_read` and followers, the entry's position. Otherwise 0.
    pub position: u64,
    /// For `quark_turn_map_items`, the key. Otherwise it has no parts.
    pub key: quark_key_t,
    /// For states, the actor's id. Otherwise NULL.
    pub actor_id: *const c_char,
}

/// The items that a read has found. Immutable; free them with `quark_items_free`.
pub struct quark_items_t {
    /// Each with what it points to.
    rows: Vec<(quark_item_t, Bytes, Label)>,
    encoding: CString,
}

// SAFETY: its pointers lead to memory that it owns.
unsafe impl Send for quark_items_t {}

/// Receives the outcome of a read: either `items` or `error`; the other is NULL. The callback must free whichever it
/// gets.
pub type quark_items_fn = Option<
    unsafe extern "C" fn(user_data: *mut c_void, items: *mut quark_items_t, error: *mut quark_error_t),
>;

pub(crate) type ItemsFn = unsafe extern "C" fn(*mut c_void, *mut quark_items_t, *mut quark_error_t);

/// A read that has not begun.
pub(crate) type Reading = BoxFuture<'static, Result<quark_items_t>>;

/// What an item has besides its value.
pub(crate) enum Label {
    Nothing,
    Position(u64),
    Key(OwnedKey),
    ActorId(CString),
}

impl From<()> for Label {
    fn from((): ()) -> Self {
        Self::Nothing
    }
}

impl From<u64> for Label {
    fn from(position: u64) -> Self {
        Self::Position(position)
    }
}

impl From<MapKey> for Label {
    fn from(key: MapKey) -> Self {
        Self::Key(OwnedKey::new(&key))
    }
}

impl From<Text> for Label {
    fn from(actor_id: Text) -> Self {
        Self::ActorId(c_string(&actor_id))
    }
}

impl quark_items_t {
    pub(crate) fn new<L: Into<Label>>(found: impl IntoIterator<Item = (L, Item)>) -> Self {
        let row = |(label, Item { schema, data }): (L, Item)| {
            let (label, value) = (label.into(), quark_bytes_view_t::of(&data));
            let mut item =
                quark_item_t { value, schema, position: 0, key: quark_key_t::NONE, actor_id: ptr::null() };
            match &label {
                Label::Nothing => {}
                Label::Position(position) => item.position = *position,
                Label::Key(key) => item.key = key.view(),
                Label::ActorId(id) => item.actor_id = id.as_ptr(),
            }
            (item, data, label)
        };
        Self { rows: found.into_iter().map(row).collect(), encoding: CString::default() }
    }

    pub(crate) fn of_values(found: impl IntoIterator<Item = Item>) -> Self {
        Self::new(found.into_iter().map(|item| ((), item)))
    }

    pub(crate) fn with_encoding(self, encoding: &str) -> Self {
        Self { encoding: c_string(encoding), ..self.hiding_shapes(shaped::is_possible_in(encoding)) }
    }

    pub(crate) fn hiding_shapes(mut self, hides: bool) -> Self {
        if hides {
            for (item, data, _) in &mut self.rows {
                item.value = quark_bytes_view_t::of(shaped::data(data));
            }
        }
        self
    }
}

/// Blocks until a read has ended.
///
/// # Safety
/// `items` is NULL or valid for writing.
pub(crate) unsafe fn wait_for_items(reading: Reading, items: *mut *mut quark_items_t) -> Result<()> {
    // SAFETY: required of the caller.
    let items = unsafe { Out::new(items, "items") }?;
    event_loop::check_outside_of_loop()?;
    items.give(host::run(reading)?);
    Ok(())
}

/// Begins a read, whose outcome the callback gets exactly once unless this fails.
pub(crate) fn pass_items_to(
    reading: Result<Reading>,
    callbacks: &Arc<CallbackHost>,
    callback: quark_items_fn,
    user_data: *mut c_void,
) -> Result<()> {
    let function = callback.ok_or_else(|| pointer::null_error("callback"))?;
    let (runtime, callback) = (host::handle()?, CallbackRef { function, data: UserDataPointer(user_data) });
    let mut delivery = Delivery { callback, token: Some(callbacks.call_token()?) };
    runtime.spawn(async move { delivery.complete(async { reading?.await }.await) });
    Ok(())
}

/// Dropping it unused delivers `NOT_RUNNING`.
struct Delivery {
    callback: CallbackRef<ItemsFn>,
    token: Option<CallbackToken>,
}

impl Delivery {
    fn complete(&mut self, result: Result<quark_items_t>) {
        if let Some(token) = self.token.take() {
            let (host, callback) = (token.host().clone(), self.callback);
            host.push(CallbackTask::Items { callback, result: result.map(Box::new), token });
        }
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.complete(Err(Error::new(ErrorKind::NotRunning, "the silo or client is not running")));
    }
}

/// Returns the number of items; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_items_count(items: *const quark_items_t) -> usize {
    // SAFETY: quark.h requires NULL or live items.
    boundary::value_or(0, || unsafe { items.as_ref() }.map_or(0, |items| items.rows.len()))
}

/// Returns an item, valid until `quark_items_free`; NULL beyond the last one, and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_items_at(items: *const quark_items_t, index: usize) -> *const quark_item_t {
    boundary::value_or(ptr::null(), || {
        // SAFETY: quark.h requires NULL or live items.
        let row = unsafe { items.as_ref() }.and_then(|items| items.rows.get(index));
        row.map_or(ptr::null(), |(item, ..)| ptr::from_ref(item))
    })
}

/// Returns the encoding of a page from `quark_pages_next`, for example `"json"`; an empty string for other items;
/// NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_items_encoding(items: *const quark_items_t) -> *const c_char {
    boundary::value_or(ptr::null(), || {
        // SAFETY: quark.h requires NULL or live items.
        unsafe { items.as_ref() }.map_or(ptr::null(), |it| it.encoding.as_ptr())
    })
}

/// Frees items. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_items_free(items: *mut quark_items_t) {
    // SAFETY: quark.h requires NULL or items that are not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(items) }));
}

/// Returns whether an error is about entries that a log does not have: they were trimmed, belong to an earlier life of
/// the actor, were lost by the store, or lie beyond the end. Then `position`, which may be NULL, gets the position at
/// which the log now begins. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_log_begins(error: *const quark_error_t, position: *mut u64) -> bool {
    boundary::value_or(false, || {
        // SAFETY: quark.h requires NULL or a live error, and NULL or a writable pointer.
        let (error, position) = unsafe { (error.as_ref(), Out::optional(position)) };
        let Some(begins) = error.and_then(|error| log_begins(error.error())) else { return false };
        position.into_iter().for_each(|position| position.set(begins));
        true
    })
}
