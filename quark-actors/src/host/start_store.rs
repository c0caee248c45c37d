//! The store of a client, or of a silo without actors, which takes its starts and messages while no silo can.

use std::sync::Arc;

use quark_core::{Caller, Result, SiloConfig};

use super::{SimulatedNetwork, open_with_credentials};
use crate::engine::handles::route;
use crate::engine::handles::store_client::StoreClient;
use crate::persist::StoreLink;
use crate::storage::{StorageUrl, StoreOptions};

/// Keeps such a store open. Not a stable interface.
pub struct StartStore(Arc<StoreClient>);

impl StartStore {
    /// Opens it with the credentials of `config`, as [`open_store`](super::open_store) does.
    ///
    /// # Errors
    /// Those of that function.
    pub fn open(url: &StorageUrl, config: &mut SiloConfig) -> Result<Self> {
        let store = open_with_credentials(url, StoreOptions::default(), config)?;
        let simulated = if let StorageUrl::Memory(name) = url { SimulatedNetwork::named(name) } else { None };
        let clock = simulated.map(|simulated| simulated.clock).unwrap_or_default();
        Ok(Self(Arc::new(StoreClient::new(StoreLink::for_tool(&store).on_clock(clock), None))))
    }

    /// Lets a silo or a client use it, until this is dropped.
    pub fn lend_to(&self, caller: &Caller) {
        route::lend_store(caller, &self.0);
    }
}
