//! Logs and maps, as [items](crate::storage::items) of an actor's generation.
//!
//! Each collection has a number that begins the keys of its items. The generation's [`Index`] lists the collections. A
//! cleared map gets a new number, so no key that was discarded is written again. A turn collects its [`Edits`], and a [`Query`] reads.

mod edits;
mod index;
mod item;
mod map_key;
mod query;

pub(crate) use self::edits::{Edits, ItemChanges};
pub use self::index::check_name;
pub(crate) use self::index::{Collection, Index, Kind};
pub use self::item::Item;
pub use self::map_key::{KeyPart, MapKey};
pub use self::query::{MapRange, log_begins};
pub(crate) use self::query::{Query, Wanted, gap};
