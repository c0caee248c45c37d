//! The typed list of a type's stored states.

use quark_core::{Caller, Error, Result, Text};

use super::values::{Upgrade, Values};
use crate::api::rust_actors::actor_trait::Actor;
use crate::base::codec::decode_state;
use crate::engine::actors::following::StateListing;
use crate::values::collection_rows::Item;

/// Lists the stored states of a type, from any silo or client, without starting the actors. It is no snapshot.
#[must_use]
pub fn states<A: Actor>(caller: &Caller) -> States<A> {
    let listing = StateListing::new(caller, A::NAME, None);
    States { listing, values: Values::new(A::NAME), ready: Vec::new().into_iter() }
}

/// See [`states`].
pub struct States<A: Actor> {
    listing: StateListing,
    values: Values<A::State>,
    ready: std::vec::IntoIter<(Text, Item)>,
}

impl<A: Actor> States<A> {
    /// Sets the schema of the type, 1 by default, and the function that converts states of other versions.
    #[must_use]
    pub fn schema(self, schema: u32, upgrade: Upgrade<A::State>) -> Self {
        Self { values: self.values.with_schema(schema, upgrade), ..self }
    }

    /// Returns the next id and state; `None` after the last.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` without a store; those of a call. `HANDLER_FAILED` for a state that cannot be read, after which the
    /// list goes on.
    pub async fn next(&mut self) -> Result<Option<(Text, A::State)>> {
        if self.ready.len() == 0 {
            self.ready = self.listing.next().await?.into_iter();
        }
        let Some((id, item)) = self.ready.next() else { return Ok(None) };
        let state = self
            .values
            .check_encoding(self.listing.encoding())
            .and_then(|()| self.values.decode_with(&item, decode_state));
        let named = |error: Error| Error::new(error.kind(), format!("{}/{id}: {}", A::NAME, error.message()));
        Ok(Some((id.clone(), state.map_err(named)?)))
    }
}
