//! State that can grow: logs and maps, whose rows are stored with a turn and never loaded whole.
//!
//! ```
//! use quark_actors::collections::{Log, Map, Start};
//! use quark_actors::{Caller, Result, Turn, actor};
//!
//! const LINES: Log<String> = Log::new("lines");
//! const SAID: Map<String, u64> = Map::new("said");
//!
//! struct Room;
//!
//! #[actor]
//! impl Room {
//!     async fn say(&self, turn: &mut Turn<()>, user: String, text: String) -> Result<u64> {
//!         let said = SAID.get(turn, &user).await?.unwrap_or(0);
//!         SAID.insert(turn, &user, &(said + 1))?;
//!         LINES.append(turn, &text)
//!     }
//!
//!     async fn recent(&self, turn: &mut Turn<()>) -> Result<Vec<String>> {
//!         LINES.last(turn, 50).await
//!     }
//! }
//!
//! # async fn example(silo: &Caller) -> Result<()> {
//! let mut lines = LINES.follow(&Room::at(silo, "7"), Start::At(0));
//! while let Some((position, line)) = lines.next().await? {
//!     println!("{position}: {line}");
//! }
//! # Ok(()) }
//! ```
//!
//! A turn reads its own writes; an interleaved method reads what is stored. All methods fail with `INVALID_ARGUMENT` without a
//! store that keeps collections, and with `HANDLER_FAILED` for a value that cannot be encoded or decoded. Writes fail with
//! `PAYLOAD_TOO_LARGE` for a value beyond `max_state`, and after 10,000 items or 8 MiB in one commit. Reads fail with
//! `STORAGE_UNAVAILABLE`, and in a turn with `CONFLICT` if another activation has written.

mod log;
mod map;
mod states;
#[doc(hidden)]
pub mod stored;
mod values;

pub use self::log::{Entries, Log};
pub use self::map::{KeyRange, Map};
pub use self::states::{States, states};
pub use self::values::Upgrade;
use crate::api::rust_actors::interleaved_methods::Beside;
use crate::api::rust_actors::turn::Turn;
pub use crate::engine::actors::following::Start;
use crate::host::Door;
pub use crate::values::collection_rows::log_begins;

/// What can read the collections of its actor: a [`Turn`] or a [`Beside`].
pub trait Reader {
    #[doc(hidden)]
    fn __door(&self) -> &Door;
}

impl<S> Reader for Turn<S> {
    fn __door(&self) -> &Door {
        &self.door
    }
}

impl<S> Reader for Beside<S> {
    fn __door(&self) -> &Door {
        &self.door
    }
}
