//! Decides whether a start, a message or a question about a job goes through a silo or to the store, for all languages.
//!
//! 1. **A silo of the type comes first**, because only that knows its methods and settings, such as `keep_keys`.
//! 2. **Any other silo with a store stands in** while none of the type runs.
//! 3. **The store takes the request if none of those runs.** A silo that cannot be dialled does not run, although a view has it for
//!    a while after its crash. This also applies to a request that is under way, so each must be one that may be repeated.
//! 4. **A caller without a store waits for a silo**, until its timeout.
//! 5. **What belongs to a silo or a client ends with it.** A silo has its store until the end of its drain.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use quark_core::{Actor, Caller, Delivered, ErrorKind, Result, View, host};
use tokio::time::Instant;

use super::store_client::StoreClient;
use crate::engine::messages::intake;
use crate::storage::ActorKey;

/// The store of a silo or a client. A caller outlives its stop, and must not keep a file open.
#[derive(Default)]
struct OwnStore(OnceLock<Weak<StoreClient>>);

/// Gives a silo or a client a store, for as long as somebody else keeps that.
pub(crate) fn lend_store(caller: &Caller, store: &Arc<StoreClient>) {
    host::silo_data::<OwnStore>(caller).0.get_or_init(|| Arc::downgrade(store));
}

/// Returns the store of a silo or a client that runs.
pub(crate) fn own_store(caller: &Caller) -> Option<StoreClient> {
    let store = host::silo_data::<OwnStore>(caller).0.get()?.upgrade()?;
    caller.is_running().then(|| store.telling(caller))
}

/// The ways that a program has to its jobs.
#[derive(Clone)]
pub(crate) enum Route {
    /// `store` is for a caller that has none of its own.
    Cluster {
        caller: Caller,
        store: Option<StoreClient>,
    },
    Store(StoreClient),
}

impl Route {
    pub(crate) fn of(caller: &Caller) -> Self {
        Self::Cluster { caller: caller.clone(), store: None }
    }

    pub(crate) fn caller(&self) -> Option<&Caller> {
        match self {
            Self::Cluster { caller, .. } => Some(caller),
            Self::Store(_) => None,
        }
    }

    /// Makes a request for an actor in one of two ways. `in_store` gets the time that is left of `timeout`.
    pub(super) async fn send<T, A, B>(
        &self,
        actor: &ActorKey,
        timeout: Option<Duration>,
        through_silo: impl FnOnce(Caller) -> A,
        in_store: impl FnOnce(StoreClient, Option<Duration>) -> B,
    ) -> Result<T>
    where
        A: Future<Output = Result<T>>,
        B: Future<Output = Result<T>>,
    {
        let (caller, given) = match self {
            Self::Cluster { caller, store } => (caller, store.as_ref().filter(|_| caller.is_running())),
            Self::Store(store) => return in_store(store.clone(), timeout).await,
        };
        let Some(store) = own_store(caller).or_else(|| given.map(|store| store.telling(caller))) else {
            return through_silo(caller.clone()).await;
        };
        let (began, mut no_silo) = (Instant::now(), std::pin::pin!(until_no_silo_runs(caller, actor)));
        if no_silo.as_mut().now_or_never().is_some() {
            return in_store(store, timeout).await;
        }
        tokio::select! {
            biased;
            answer = through_silo(caller.clone()) => return answer,
            () = no_silo => {}
        }
        let left = timeout.map(|timeout| timeout.saturating_sub(began.elapsed()));
        in_store(store, left).await.map_err(|error| match error.kind() {
            // The silo may have stored it before its end.
            ErrorKind::StorageUnavailable => error.with_delivered(Delivered::Unknown),
            _ => error,
        })
    }
}

/// Never ends after the caller's stop, which fails the request.
async fn until_no_silo_runs(caller: &Caller, actor: &ActorKey) {
    let mut views = caller.watch();
    loop {
        let view = views.borrow_and_update().clone();
        tokio::select! {
            biased;
            () = until_none_is_reachable(caller, &view, actor) => match caller.is_running() {
                true => return,
                false => break,
            },
            changed = views.changed() => if changed.is_err() { break },
        }
    }
    std::future::pending::<()>().await;
}

/// The others are dialled only once the owner has failed.
async fn until_none_is_reachable(caller: &Caller, view: &View, actor: &ActorKey) {
    let Actor { actor_type, actor_id } = match view.has_actors(&actor.actor_type) {
        true => (actor.actor_type.clone(), actor.actor_id.clone()).into(),
        false => intake::stand_in(actor),
    };
    if !view.has_actors(&actor_type) {
        return;
    }
    let owner = view.owner(&actor_type, &actor_id).and_then(|id| view.silo(id.as_str()));
    if let Some(owner) = owner {
        host::until_unreachable(caller, owner).await;
    }
    let ring = view.ring(&actor_type);
    for silo in Vec::from_iter(ring.silos().filter_map(|id| view.silo(id.as_str()))) {
        host::until_unreachable(caller, silo).await;
    }
}
