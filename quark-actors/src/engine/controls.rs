//! What operators tell all silos through the store: which types are paused, and which actors were erased.
//!
//! 1. **It is one record, which silos read at intervals.** So it needs no running silo, and outlasts them all.
//! 2. **No job begins before its silo has read it once.** If a later read fails, what is known stays.
//! 3. **Each write has the scanners look at once**, so a tool that changes jobs writes it too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::{Duration, SystemTime};

use quark_core::{Caller, Result, Text, host};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::rules::runs::digest;
use crate::storage::commit::StateChange;
use crate::storage::{ActorKey, Tag, to_millis};
use crate::values::typed_calls::JSON;

/// The actor type of the records. It is stored, so it is frozen, as are their ids and forms.
pub(crate) const CONTROLS: &str = "quark.control";
/// The pause between two reads of a silo with jobs, and that of any other.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
const LONG_INTERVAL: Duration = Duration::from_secs(10);
/// For this long, an erased actor is named.
const ERASED_FOR: Duration = Duration::from_secs(600);

/// A record of Quark's own. The store has none while it equals the default.
pub(crate) trait Control: Default + PartialEq + Serialize + DeserializeOwned {
    const ID: &str;
}

/// What all silos follow. Times are Unix milliseconds.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Orders {
    /// The types and tasks, each with the time of its pause.
    pub(crate) paused: BTreeMap<String, i64>,
    /// The digests of actors, each with the time of its erasure.
    erased: BTreeMap<String, i64>,
}

impl Control for Orders {
    const ID: &str = "silos";
}

impl Orders {
    pub(crate) fn add_erased(&mut self, actor: &ActorKey, now: SystemTime) {
        self.erased.retain(|_, time| *time > to_millis(now - ERASED_FOR));
        self.erased.insert(digest_of(&actor.actor_type, &actor.actor_id), to_millis(now));
    }

    /// Returns the test for the actors that were erased after `before`; `None` if there are none.
    pub(super) fn erased_since(&self, before: &Self) -> Option<impl Fn(&str, &str) -> bool> {
        let is_new = |(name, time): &(&String, &i64)| before.erased.get(*name) != Some(time);
        let new: BTreeSet<_> = self.erased.iter().filter(is_new).map(|(name, _)| name.clone()).collect();
        (!new.is_empty()).then_some(move |of: &str, id: &str| new.contains(&digest_of(of, id)))
    }
}

fn digest_of(actor_type: &str, actor_id: &str) -> String {
    format!("{:032x}", digest(format!("{actor_type}\n{actor_id}").as_bytes()))
}

/// The ids of the single jobs that may be paused. Only their rows tell which are.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PausedJobs(pub(crate) BTreeSet<String>);

impl Control for PausedJobs {
    const ID: &str = "jobs";
}

/// For each type, the places of the values that its programs have declared as secrets. Their hosts choose the names.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Secrets(pub(crate) BTreeMap<String, BTreeSet<String>>);

impl Control for Secrets {
    const ID: &str = "secrets";
}

pub(crate) async fn read<T: Control>(link: &StoreLink) -> Result<T> {
    Ok(read_with_tag(link).await?.0)
}

async fn read_with_tag<T: Control>(link: &StoreLink) -> Result<(T, Option<Tag>)> {
    let found = link.read(ActorKey::new(CONTROLS, T::ID)).await?;
    let tag = found.head().map(|head| head.tag);
    let value = found.into_record().and_then(|record| serde_json::from_slice(&record.data).ok());
    Ok((value.unwrap_or_default(), tag))
}

/// Changes a record, beside any other writer. Returns what `change` returns. Unless that is true, nothing is written.
pub(crate) async fn amend<T: Control>(link: &StoreLink, change: impl Fn(&mut T) -> bool) -> Result<bool> {
    loop {
        let (mut value, tag) = read_with_tag::<T>(link).await?;
        if !change(&mut value) {
            return Ok(false);
        }
        let data = serde_json::to_vec(&value).unwrap_or_default().into();
        let state = match value == T::default() {
            true => StateChange::Delete,
            false => StateChange::Set { encoding: JSON.into(), schema: 1, data },
        };
        let actor = ActorKey::new(CONTROLS, T::ID);
        if link.commit_state(actor, "quark".into(), tag, state, Rows::default()).await? {
            return Ok(true);
        }
    }
}

/// Has the silos look for what is due.
pub(crate) async fn announce(link: &StoreLink) -> Result<()> {
    amend(link, |_: &mut Orders| true).await.map(drop)
}

/// Stores the places of a type's secrets, in the background.
pub(crate) fn declare_secrets(context: &Arc<TypeContext>, mut places: Vec<Text>) {
    places.retain(|place| context.is_first_warning(&format!("secret {place}")));
    let Some(link) = context.link().ok().filter(|link| !places.is_empty() && link.has_queues()) else {
        return;
    };
    let (link, this) = (link.clone(), context.clone());
    context.spawn(async move {
        let add = |all: &mut Secrets| {
            let known = all.0.entry(this.name().to_string()).or_default();
            let before = known.len();
            known.extend(places.iter().map(ToString::to_string));
            known.len() > before
        };
        while amend(&link, add).await.is_err() && this.is_serving() {
            sleep(INTERVAL).await;
        }
    });
}

/// The orders as one silo knows them.
#[derive(Default)]
pub(super) struct KnownOrders {
    /// `None` before the first read.
    last: watch::Sender<Option<(Arc<Orders>, Option<Tag>)>>,
    has_jobs: AtomicBool,
    has_reader: Once,
}

impl KnownOrders {
    pub(super) fn of(caller: &Caller) -> Arc<Self> {
        host::silo_data(caller)
    }

    /// Keeps them up to date for this type, until its silo stops.
    pub(super) fn keep(self: &Arc<Self>, context: &Arc<TypeContext>) {
        let Some(link) = context.link().ok().filter(|link| link.has_queues()) else { return };
        let has_jobs = !context.operations().jobs.is_empty();
        let is_first_with_jobs = has_jobs && !self.has_jobs.swap(true, Ordering::AcqRel);
        let read = |interval| {
            let (this, link, stop) = (self.clone(), link.clone(), context.clone());
            context.spawn(async move { stop.until_stop(this.follow(&link, stop.caller(), interval)).await });
        };
        if is_first_with_jobs {
            read(INTERVAL);
        } else if !has_jobs {
            self.has_reader.call_once(|| read(LONG_INTERVAL));
        }
    }

    async fn follow(&self, link: &StoreLink, caller: Option<&Caller>, interval: Duration) {
        if interval == LONG_INTERVAL {
            sleep(interval).await;
        }
        while interval == INTERVAL || !self.has_jobs.load(Ordering::Acquire) {
            if let Ok((orders, tag)) = read_with_tag(link).await
                && self.last.borrow().as_ref().is_none_or(|(_, known)| *known != tag)
            {
                self.last.send_replace(Some((Arc::new(orders), tag)));
            }
            sleep_until(caller.map_or(Instant::now() + interval, |caller| host::next_beat(caller, interval)))
                .await;
        }
    }

    /// Returns `None` before the first read.
    pub(super) fn is_paused(&self, actor_type: &str) -> Option<bool> {
        self.last.borrow().as_ref().map(|(orders, _)| orders.paused.contains_key(actor_type))
    }

    /// Waits for the first read, unless the silo stops. Returns true if jobs of this type may begin.
    pub(super) async fn let_run(&self, context: &TypeContext) -> bool {
        if self.is_paused(context.name()).is_none() && !context.operations().jobs.is_empty() {
            let mut last = self.last.subscribe();
            tokio::select! {
                biased;
                _ = last.wait_for(Option::is_some) => {}
                () = context.stop_begins() => return false,
            }
        }
        self.is_paused(context.name()) != Some(true)
    }

    pub(super) fn changes(&self) -> OrderChanges {
        OrderChanges(self.last.subscribe())
    }
}

pub(super) struct OrderChanges(watch::Receiver<Option<(Arc<Orders>, Option<Tag>)>>);

impl OrderChanges {
    /// Waits until the silo has read another write. A record that nobody has ever written is none.
    pub(super) async fn next(&mut self) -> Arc<Orders> {
        while self.0.changed().await.is_ok() {
            if let Some((orders, Some(_))) = &*self.0.borrow_and_update() {
                return orders.clone();
            }
        }
        std::future::pending().await
    }
}
