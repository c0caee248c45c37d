//! Descriptions of the silos in a view.

use std::ffi::c_char;
use std::ptr;
use std::sync::Arc;

use quark_core::{SiloId, SiloInfo, View};

use crate::base::strings::LazyCString;
use crate::base::{boundary, pointer};

/// The silo is starting and not in the ring yet.
pub const QUARK_SILO_STATUS_JOINING: i32 = 0;
/// The silo serves requests and is in the ring.
pub const QUARK_SILO_STATUS_ACTIVE: i32 = 1;
/// The silo finishes running requests and is no longer in the ring.
pub const QUARK_SILO_STATUS_SHUTTING_DOWN: i32 = 2;
/// The silo is gone.
pub const QUARK_SILO_STATUS_DEAD: i32 = 3;

/// Description of a silo in a view. Immutable. Borrowed from a list or an explanation, or for the duration of
/// a callback.
pub struct quark_silo_info_t {
    info: Arc<SiloInfo>,
    id: LazyCString,
    endpoint: LazyCString,
    zone: LazyCString,
    actor_types: Vec<LazyCString>,
    labels: Vec<LazyCString>,
}

/// Silos of one view, sorted by id unless documented otherwise. Immutable; free it with
/// `quark_silo_list_free`.
#[derive(Default)]
pub struct quark_silo_list_t {
    silos: Vec<quark_silo_info_t>,
    view_version: u64,
}

impl quark_silo_info_t {
    pub(crate) fn new(info: Arc<SiloInfo>) -> Self {
        let texts = |count: usize| std::iter::repeat_with(LazyCString::default).take(count).collect();
        Self {
            actor_types: texts(info.actor_types.as_ref().map_or(0, Vec::len)),
            labels: texts(info.labels.len()),
            info,
            id: LazyCString::default(),
            endpoint: LazyCString::default(),
            zone: LazyCString::default(),
        }
    }
}

impl quark_silo_list_t {
    pub(crate) fn new(view: &View) -> Self {
        Self {
            silos: view.silos().cloned().map(quark_silo_info_t::new).collect(),
            view_version: view.version(),
        }
    }

    /// The silos that serve an actor type.
    pub(crate) fn serving(view: &View, actor_type: &str) -> Self {
        Self::ranked(view, view.ring(actor_type).silos())
    }

    /// The silos with these ids, in this order.
    pub(crate) fn ranked<'a>(view: &View, ids: impl IntoIterator<Item = &'a SiloId>) -> Self {
        let silos = ids.into_iter().filter_map(|id| view.silo(id.as_str()));
        Self { silos: silos.cloned().map(quark_silo_info_t::new).collect(), view_version: view.version() }
    }
}

/// Reads a field of an object; `otherwise` for NULL.
///
/// # Safety
/// `object` is NULL or points to a live object.
unsafe fn read<T, R>(object: *const T, otherwise: R, field: impl FnOnce(&T) -> R) -> R
where
    R: Copy,
{
    // SAFETY: required of the caller.
    boundary::value_or(otherwise, || unsafe { object.as_ref() }.map_or(otherwise, field))
}

/// Returns the number of silos; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_list_len(silos: *const quark_silo_list_t) -> usize {
    // SAFETY: quark.h requires NULL or a live list.
    unsafe { read(silos, 0, |silos| silos.silos.len()) }
}

/// Returns the silo at `index`, from 0, valid until `quark_silo_list_free`; NULL beyond the end.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_list_at(
    silos: *const quark_silo_list_t,
    index: usize,
) -> *const quark_silo_info_t {
    // SAFETY: quark.h requires NULL or a live list.
    unsafe { read(silos, ptr::null(), |silos| silos.silos.get(index).map_or(ptr::null(), ptr::from_ref)) }
}

/// Returns the version of the view that the list was taken from; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_list_view_version(silos: *const quark_silo_list_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live list.
    unsafe { read(silos, 0, |silos| silos.view_version) }
}

/// Frees a list and its silos. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_list_free(silos: *mut quark_silo_list_t) {
    // SAFETY: quark.h requires NULL or a list that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(silos) }));
}

/// Returns the silo's id. All strings of a silo are valid as long as `silo`; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_id(silo: *const quark_silo_info_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe { read(silo, ptr::null(), |silo| silo.id.get_or_init(silo.info.silo_id.as_str())) }
}

/// Returns the endpoint that others dial, for example `"127.0.0.1:40000"`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_endpoint(silo: *const quark_silo_info_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe { read(silo, ptr::null(), |silo| silo.endpoint.get_or_init(&silo.info.endpoint.to_string())) }
}

/// Returns the status, a `QUARK_SILO_STATUS_...` constant; -1 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_status(silo: *const quark_silo_info_t) -> i32 {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe { read(silo, -1, |silo| silo.info.status as i32) }
}

/// Returns the incarnation: a number that is higher after each restart with the same id; 0 if unknown.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_incarnation(silo: *const quark_silo_info_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe { read(silo, 0, |silo| silo.info.incarnation) }
}

/// Returns the number of points on the ring.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_virtual_nodes(silo: *const quark_silo_info_t) -> u32 {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe { read(silo, 0, |silo| silo.info.virtual_nodes) }
}

/// Returns whether the silo is draining, that is, keeps what it owns and gets nothing new. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_is_draining(silo: *const quark_silo_info_t) -> bool {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe { read(silo, false, |silo| silo.info.is_draining()) }
}

/// Returns the zone; NULL if there is none.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_zone(silo: *const quark_silo_info_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe {
        read(silo, ptr::null(), |silo| match &silo.info.zone {
            Some(zone) => silo.zone.get_or_init(zone),
            None => ptr::null(),
        })
    }
}

/// Returns whether the silo serves an actor type. False if `actor_type` is NULL or not UTF-8.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_serves(
    silo: *const quark_silo_info_t,
    actor_type: *const c_char,
) -> bool {
    // SAFETY: quark.h requires NULL or live objects.
    unsafe {
        read(silo, false, |silo| {
            pointer::text(actor_type, "actor_type").is_ok_and(|actor_type| silo.info.serves(actor_type))
        })
    }
}

/// Returns the declared actor type at `index`, from 0; NULL beyond the last. A silo that declares none serves
/// all types.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_actor_type(
    silo: *const quark_silo_info_t,
    index: usize,
) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live object.
    unsafe {
        read(silo, ptr::null(), |silo| {
            let named = silo.info.actor_types.as_ref().and_then(|types| types.get(index));
            named.map_or(ptr::null(), |name| silo.actor_types[index].get_or_init(name))
        })
    }
}

/// Returns the value of a label; NULL if there is no such label.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_info_label(
    silo: *const quark_silo_info_t,
    key: *const c_char,
) -> *const c_char {
    // SAFETY: quark.h requires NULL or live objects.
    unsafe {
        read(silo, ptr::null(), |silo| {
            let Ok(key) = pointer::text(key, "key") else { return ptr::null() };
            let found = silo.info.labels.iter().position(|(name, _)| name == key);
            found.map_or(ptr::null(), |position| silo.labels[position].get_or_init(&silo.info.labels[key]))
        })
    }
}
