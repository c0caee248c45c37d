//! Hash rings, built by the program or copied from a view, and the hash functions.

use std::ffi::{CString, c_char};
use std::ptr;
use std::sync::{PoisonError, RwLock};

use quark_core::{HashRing, SiloId};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::c_string;
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;
use crate::cluster::membership::quark_membership_t;

/// The default number of virtual nodes of a silo.
pub const QUARK_DEFAULT_VIRTUAL_NODES: u32 = 150;

const _: () = assert!(QUARK_DEFAULT_VIRTUAL_NODES == quark_core::DEFAULT_VIRTUAL_NODES);

/// A consistent hash ring, which maps keys to silos. Needs no silo or cluster. Thread-safe. Silo ids obtained
/// from it are valid until their silo is removed or the ring is freed.
pub struct quark_ring_t(RwLock<RingState>);

#[derive(Default)]
struct RingState {
    ring: HashRing,
    /// The silo ids as C strings, in the order of `HashRing::silos`.
    ids: Vec<CString>,
}

impl RingState {
    fn id(&self, index: Option<usize>) -> *const c_char {
        index.and_then(|index| self.ids.get(index)).map_or(ptr::null(), |id| id.as_ptr())
    }

    fn index_of(&self, id: &str) -> Option<usize> {
        self.ring.silos().position(|silo| silo.as_str() == id)
    }
}

impl quark_ring_t {
    fn read<R>(&self, read: impl FnOnce(&RingState) -> R) -> R {
        read(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Creates a ring with the content of `ring`.
    pub(crate) fn of(ring: HashRing) -> Self {
        let ids = ring.silos().map(|id| c_string(id.as_str())).collect();
        Self(RwLock::new(RingState { ring, ids }))
    }

    /// Returns a copy of the ring's content.
    pub(crate) fn snapshot(&self) -> HashRing {
        self.read(|ring| ring.ring.clone())
    }

    /// Returns the C strings of the silo ids that `find` selects.
    pub(crate) fn ids_of(&self, find: impl FnOnce(&HashRing) -> Vec<SiloId>) -> Vec<*const c_char> {
        self.read(|ring| {
            let found = find(&ring.ring);
            found.iter().map(|id| ring.id(ring.index_of(id.as_str()))).collect()
        })
    }

    fn write<R>(&self, change: impl FnOnce(&mut RingState) -> R) -> R {
        change(&mut self.0.write().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Returns the position of a string on the ring: the first four bytes of the MD5 of its UTF-8, little-endian.
/// 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash(text: *const c_char) -> u32 {
    // SAFETY: quark.h requires NULL or a string.
    boundary::value_or(0, || unsafe { pointer::text(text, "text") }.map_or(0, quark_core::hash))
}

/// Returns the position of an actor on the ring, which is the hash of `"{actor_type}:{actor_id}"`. 0 if an
/// argument is NULL or not UTF-8.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_actor(actor_type: *const c_char, actor_id: *const c_char) -> u32 {
    // SAFETY: quark.h requires NULL or strings.
    boundary::value_or(0, || unsafe {
        match (pointer::text(actor_type, "actor_type"), pointer::text(actor_id, "actor_id")) {
            (Ok(actor_type), Ok(actor_id)) => quark_core::hash_actor(actor_type, actor_id),
            _ => 0,
        }
    })
}

/// Creates an empty ring.
#[unsafe(no_mangle)]
pub extern "C" fn quark_ring_new() -> *mut quark_ring_t {
    boundary::value_or(ptr::null_mut(), || Box::into_raw(Box::new(quark_ring_t(RwLock::default()))))
}

/// Returns an independent copy of a ring, to be freed with `quark_ring_free`; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_copy(ring: *const quark_ring_t) -> *mut quark_ring_t {
    // SAFETY: quark.h requires NULL or a live ring.
    boundary::value_or(ptr::null_mut(), || match unsafe { ring.as_ref() } {
        Some(ring) => Box::into_raw(Box::new(quark_ring_t::of(ring.snapshot()))),
        None => ptr::null_mut(),
    })
}

/// Frees a ring. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_free(ring: *mut quark_ring_t) {
    // SAFETY: quark.h requires NULL or a ring that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(ring) }));
}

/// Adds a silo with this number of points (0: the default of 150; at most 100,000). No effect if it is
/// already on the ring. `added` may be NULL; otherwise it receives whether the silo was added.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_add(
    ring: *mut quark_ring_t,
    silo_id: *const c_char,
    virtual_nodes: u32,
    added: *mut bool,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (ring, id) = (pointer::borrow(ring, "ring")?, pointer::text(silo_id, "silo_id")?);
            let points = if virtual_nodes == 0 { QUARK_DEFAULT_VIRTUAL_NODES } else { virtual_nodes };
            let new = ring.write(|ring| {
                let new = ring.ring.add(id, points)?;
                if new && let Some(index) = ring.index_of(id) {
                    ring.ids.insert(index, c_string(id));
                }
                Ok::<_, quark_core::Error>(new)
            })?;
            if let Some(added) = Out::optional(added) {
                added.set(new);
            }
            Ok(())
        })
    }
}

/// Returns a silo's weight, that is, its number of points; 0 if it is not on the ring.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_virtual_nodes(ring: *const quark_ring_t, silo_id: *const c_char) -> u32 {
    // SAFETY: quark.h requires NULL or a live ring, and NULL or a string.
    boundary::value_or(0, || match unsafe { (ring.as_ref(), pointer::text(silo_id, "silo_id")) } {
        (Some(ring), Ok(id)) => ring.snapshot().virtual_nodes(id).unwrap_or(0),
        _ => 0,
    })
}

/// Changes the number of points of a silo (1 to 100,000). A draining silo keeps draining and gains no ranges
/// from a higher weight. `found` may be NULL; otherwise it receives whether the silo is on the ring.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_set_virtual_nodes(
    ring: *mut quark_ring_t,
    silo_id: *const c_char,
    virtual_nodes: u32,
    found: *mut bool,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (ring, id) = (pointer::borrow(ring, "ring")?, pointer::text(silo_id, "silo_id")?);
            let was_present = ring.write(|ring| ring.ring.set_virtual_nodes(id, virtual_nodes))?;
            if let Some(found) = Out::optional(found) {
                found.set(was_present);
            }
            Ok(())
        })
    }
}

/// Removes a silo. `removed` may be NULL; otherwise it receives whether the silo was on the ring.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_remove(
    ring: *mut quark_ring_t,
    silo_id: *const c_char,
    removed: *mut bool,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (ring, id) = (pointer::borrow(ring, "ring")?, pointer::text(silo_id, "silo_id")?);
            let was_present = ring.write(|ring| {
                let index = ring.index_of(id);
                let was_present = ring.ring.remove(id);
                // Removed last, because `silo_id` may point to this string.
                index.map(|index| ring.ids.remove(index));
                was_present
            });
            if let Some(removed) = Out::optional(removed) {
                removed.set(was_present);
            }
            Ok(())
        })
    }
}

/// Gets the owner of a key such as `"Counter:42"` (type, colon, id); NULL if the ring is empty.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_owner(
    ring: *const quark_ring_t,
    key: *const c_char,
    owner: *mut *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (ring, key) = (pointer::borrow(ring, "ring")?, pointer::text(key, "key")?);
            Out::new(owner, "owner")?
                .set(ring.read(|ring| ring.id(ring.ring.place_at(quark_core::hash(key)))));
            Ok(())
        })
    }
}

/// Gets the owners of `count` keys. `owners` must have room for `count` pointers, which are written in the
/// order of the keys.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_owners(
    ring: *const quark_ring_t,
    keys: *const *const c_char,
    count: usize,
    owners: *mut *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, to `count` elements each.
    unsafe {
        boundary::status_and_error(error, || {
            let ring = pointer::borrow(ring, "ring")?;
            if count == 0 {
                return Ok(());
            }
            pointer::borrow(keys, "keys")?;
            Out::new(owners, "owners")?;
            if count > isize::MAX.unsigned_abs() / size_of::<*const c_char>() {
                return Err(quark_core::Error::invalid("count", count, "is more than there can be"));
            }
            let keys = std::slice::from_raw_parts(keys, count);
            let mut texts: Vec<&str> = Vec::with_capacity(count);
            for key in keys {
                // Format the argument's name only if there is an error.
                let text = pointer::text(*key, "")
                    .or_else(|_| pointer::text(*key, &format!("keys[{}]", texts.len())));
                texts.push(text?);
            }
            ring.read(|ring| {
                let mut next = owners;
                ring.ring.each_owner(texts, |index| {
                    next.write(ring.id(index));
                    next = next.add(1);
                });
            });
            Ok(())
        })
    }
}

/// Returns the number of silos; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_len(ring: *const quark_ring_t) -> usize {
    // SAFETY: quark.h requires NULL or a live ring.
    boundary::value_or(0, || unsafe { ring.as_ref() }.map_or(0, |ring| ring.read(|ring| ring.ring.len())))
}

/// Returns the id of the silo at `index`, from 0, in bytewise order of the ids; NULL beyond the end.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_silo(ring: *const quark_ring_t, index: usize) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live ring.
    boundary::value_or(ptr::null(), || match unsafe { ring.as_ref() } {
        Some(ring) => ring.read(|ring| ring.id(Some(index))),
        None => ptr::null(),
    })
}

/// Writes a copy of a view's ring to an output parameter.
fn give_ring(ring: &HashRing, out: Out<*mut quark_ring_t>) {
    out.give(quark_ring_t::of(ring.clone()));
}

/// Gets the ring of an actor type in the current view: the silos that own its actors, with their virtual
/// nodes. It is a copy that does not follow later views; free it with `quark_ring_free`. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_ring(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    ring: *mut *mut quark_ring_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let view = pointer::borrow(silo, "silo")?.calls().view()?;
            let (actor_type, ring) = (pointer::text(actor_type, "actor_type")?, Out::new(ring, "ring")?);
            give_ring(view.ring(actor_type), ring);
            Ok(())
        })
    }
}

/// As `quark_silo_ring`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_ring(
    client: *const quark_client_t,
    actor_type: *const c_char,
    ring: *mut *mut quark_ring_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let view = pointer::borrow(client, "client")?.calls().view()?;
            let (actor_type, ring) = (pointer::text(actor_type, "actor_type")?, Out::new(ring, "ring")?);
            give_ring(view.ring(actor_type), ring);
            Ok(())
        })
    }
}

/// As `quark_silo_ring`. After a stop, returns the ring of the last view.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_ring(
    membership: *const quark_membership_t,
    actor_type: *const c_char,
    ring: *mut *mut quark_ring_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let view = pointer::borrow(membership, "membership")?.core()?.view();
            let (actor_type, ring) = (pointer::text(actor_type, "actor_type")?, Out::new(ring, "ring")?);
            give_ring(view.ring(actor_type), ring);
            Ok(())
        })
    }
}
