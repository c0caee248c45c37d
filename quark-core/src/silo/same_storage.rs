//! Refuses to start a silo that has several stores, or a different store than other silos for the same actor type.

use std::time::Duration;

use tokio::time::Instant;

use super::builder::StorageId;
use crate::BoxFuture;
use crate::membership::View;
use crate::silo_info::SiloInfo;
use crate::types::backoff::Backoff;
use crate::types::error::{Error, ErrorKind, Result};

/// Returns the id of the silo's store, if it has one.
///
/// # Errors
/// `INVALID_ARGUMENT` if there are several stores: a silo announces only one, and reads the reminders of only one.
pub(super) async fn only_store(readers: Vec<StorageId>, start_timeout: Duration) -> Result<Option<String>> {
    let mut first: Option<String> = None;
    for read in readers {
        let id = read(start_timeout).await?;
        let first = first.get_or_insert_with(|| id.clone());
        if id != *first {
            let problem =
                format!("another actor type has the store {first}; give all types of a silo the same one");
            return Err(Error::invalid("store", id, &problem));
        }
    }
    Ok(first)
}

/// Reads the id of a store that may be starting too.
pub(super) async fn wait_for_id(
    read: impl Fn() -> BoxFuture<'static, Result<String>>,
    limit: Duration,
) -> Result<String> {
    let (began, mut backoff) = (Instant::now(), Backoff::for_stores());
    loop {
        match read().await {
            Err(error) if error.is_retryable() && began.elapsed() < limit => {
                tokio::time::sleep(backoff.next_wait().min(limit.saturating_sub(began.elapsed()))).await;
            }
            result => return result,
        }
    }
}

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
