//! Refuses to start a silo that uses a different store than other silos for the same actor type.

use crate::membership::View;
use crate::silo_info::SiloInfo;
use crate::types::error::{Error, ErrorKind, Result};

/// # Errors
/// `INCOMPATIBLE` if another silo has a different store for the same actor type: actors that move would lose their
/// state.
pub(super) fn check_storage(info: &SiloInfo, view: &View) -> Result<()> {
    let shared = |other: &SiloInfo| info.actors.iter().find(|name| other.actors.contains(name)).cloned();
    for other in view.silos().filter(|other| other.storage != info.storage) {
        if let Some(actor_type) = shared(other) {
            let place = |info: &SiloInfo| match &info.storage {
                Some(id) => format!("in the store {id}"),
                None => "in memory".to_owned(),
            };
            let message = format!(
                "silo {} keeps the states of {actor_type} {}, but silo {} {}; give all silos the same storage",
                info.silo_id,
                place(info),
                other.silo_id,
                place(other)
            );
            return Err(Error::new(ErrorKind::Incompatible, message));
        }
    }
    Ok(())
}
