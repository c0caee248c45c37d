//! Lists the stored states of a type in pages. Any silo that runs the type reads them for the caller.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quark_core::{Caller, Request, Result, Text};

use super::{STATES, ask, decode};
use crate::storage::{ActorKey, Store};
use crate::values::collection_rows::Item;

const PAGE: usize = 500;

/// Reads the stored states of a type, without starting the actors. It is no snapshot: an actor that exists all the time comes
/// once, with any state that it has had meanwhile.
pub struct StateListing {
    caller: Caller,
    actor_type: Text,
    timeout: Option<Duration>,
    /// The last id; empty at first.
    after: String,
    encoding: Text,
}

impl StateListing {
    /// Creates a listing. `timeout` limits each page; default 30 s, configurable.
    #[must_use]
    pub fn new(caller: &Caller, actor_type: impl Into<Text>, timeout: Option<Duration>) -> Self {
        Self {
            caller: caller.clone(),
            actor_type: actor_type.into(),
            timeout,
            after: String::new(),
            encoding: Text::default(),
        }
    }

    /// Returns the next ids and states. An empty list marks the end.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the type has no store; those of a call that reaches no silo or store in time.
    pub async fn next(&mut self) -> Result<Vec<(Text, Item)>> {
        let (any, after) = (ActorKey::new(self.actor_type.clone(), STATES), self.after.clone().into());
        let page: Page = decode(ask(&self.caller, &any, STATES, after, false, self.timeout).await?)?;
        if let Some(last) = page.states.last() {
            self.after.clone_from(&last.id);
        }
        self.encoding = page.encoding.into();
        Ok(page
            .states
            .into_iter()
            .map(|State { id, schema, data }| (id.into(), Item { schema, data }))
            .collect())
    }

    /// Returns the encoding of the last page.
    #[must_use]
    pub fn encoding(&self) -> &str {
        &self.encoding
    }
}

/// Answers the request for a page. A page has states of one encoding.
pub(crate) async fn list_states(mut request: Request, store: Arc<dyn Store>, max_payload: usize) {
    let actor_type = Text::from(request.actor_type());
    let after = Some(request.payload()).filter(|id| !id.is_empty());
    let after = after.map(|id| ActorKey::new(actor_type.clone(), String::from_utf8_lossy(id)));
    let listed = tokio::select! {
        biased;
        listed = store.list(Some(actor_type), after, PAGE) => listed,
        error = super::store_is_late(&request) => Err(error),
    };
    let records = match listed {
        Ok(records) => records,
        Err(error) => return request.refuse(error),
    };
    let (mut page, mut size) = (Page::default(), 0);
    for (actor, record) in records {
        size += actor.actor_id.len() + record.data.len();
        if !page.states.is_empty() && (size > max_payload / 2 || record.encoding != page.encoding) {
            break;
        }
        page.encoding = record.encoding.into();
        page.states.push(State { id: actor.actor_id.into(), schema: record.schema, data: record.data });
    }
    drop(request.reply(page.encode_to_vec()));
}

#[derive(Message)]
struct Page {
    #[prost(string, tag = "1")]
    encoding: String,
    #[prost(message, repeated, tag = "2")]
    states: Vec<State>,
}

#[derive(Message)]
struct State {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint32, tag = "2")]
    schema: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}
