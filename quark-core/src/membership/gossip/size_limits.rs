//! Limits that follow from the size of a datagram: on a silo's details, on its lists of suspects and evictions, and on
//! the node names of a cluster.

use crate::silo_info::SiloInfo;
use crate::types::error::{Error, Result};

/// Maximum size of a silo's details, and of all node names together, in bytes. A datagram carries 65,507. Chitchat
/// fails if the names alone fill it.
const MAX_BYTES: usize = 64_000;
/// Maximum length of the lists of suspects and evictions, so that each fits into a datagram even with the longest ids.
pub(super) const MAX_INSTANCES_PER_KEY: usize = 200;

/// Checks that a silo's details fit into a datagram. Otherwise other silos would never see the silo.
///
/// # Errors
/// `INVALID_ARGUMENT` naming the largest part of the details.
pub(super) fn check_size(info: &SiloInfo) -> Result<()> {
    let bytes = info.to_json().len();
    if bytes <= MAX_BYTES {
        return Ok(());
    }
    let labels: usize = info.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    let types: usize = info.actor_types.iter().flatten().map(String::len).sum();
    let problem = format!(
        "makes the details of the silo {bytes} bytes long, and gossip carries {MAX_BYTES}; shorten it, or use Redis"
    );
    Err(if labels > types {
        Error::invalid("labels", format_args!("{} with {labels} bytes", info.labels.len()), &problem)
    } else {
        let count = info.actor_types.as_ref().map_or(0, Vec::len);
        Error::invalid("handlers", format_args!("{count} actor types with {types} bytes"), &problem)
    })
}

/// Checks that a draining silo's details, which include its hash ranges, fit into a datagram.
pub(super) fn check_drain_size(info: &SiloInfo) -> Result<()> {
    let bytes = info.to_json().len();
    if info.is_draining() && bytes > MAX_BYTES {
        let problem = format!(
            "has too many hash ranges to drain: they make {bytes} bytes, and gossip carries {MAX_BYTES}"
        );
        return Err(Error::invalid("virtual_nodes", info.virtual_nodes, &problem));
    }
    Ok(())
}

/// Checks that the names of all nodes fit into a datagram, given their number and total size.
pub(super) fn check_names_size(names: usize, bytes: usize) -> Result<(), String> {
    if bytes > MAX_BYTES {
        let message = format!(
            "the cluster is full: the names of {names} silos take {bytes} bytes of each datagram, and there is room \
             for {MAX_BYTES}; shorter ids take less, and Redis has no such limit"
        );
        return Err(message);
    }
    Ok(())
}
