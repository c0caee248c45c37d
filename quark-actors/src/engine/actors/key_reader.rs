//! Finds out whether the key of a call is stored, in its turn.
//!
//! An actor's object is the only writer of its keys. So one that finds few keys at its first call with a key remembers them and all
//! later ones, and knows that any other is free. Otherwise a turn asks the store, also for the keys of the calls behind it, so that a
//! busy actor waits once for many. Writes by others are caught by the condition of the commit, and a key counts as free only once.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::future::{join, join_all};
use quark_core::{Delivered, Result, Text};
use tokio::sync::oneshot;

use crate::engine::actors::directory::{Runner, Slot};
use crate::persist::StoreLink;
use crate::persist::type_context::silo_ended;
use crate::rules::actors::Entry;
use crate::rules::runs::Purpose;
use crate::rules::runs::keys::{KeyedAttempt, row_name};
use crate::storage::commit::Found;
use crate::storage::queues::StoredKey;

/// The most keys that an object learns from the store, and the most that it remembers.
const MAX_LEARNED: usize = 32;
const MAX_REMEMBERED: usize = 4_096;
/// The number of waiting calls whose keys are read ahead.
const READ_AHEAD: usize = 64;

/// What an object knows of its keys.
enum Knowledge {
    /// The fingerprints of those that messages have got while the store is asked for the others.
    Learning(Vec<u32>),
    /// The fingerprints of all that may be stored, apart from those that Quark has made.
    All(Vec<u32>),
    /// Whether each that was read ahead is free, by its name.
    Ahead(HashMap<Text, bool>),
}

impl Knowledge {
    fn nothing() -> Self {
        Self::Ahead(HashMap::new())
    }

    /// Returns what is known once the store has named the keys, or has failed to.
    fn learned(known: Option<Self>, names: Option<Vec<Text>>) -> Self {
        match (known, names) {
            (Some(Self::Learning(some)), Some(names)) if names.len() <= MAX_LEARNED => {
                Self::All(names.iter().map(|name| fingerprint(name)).chain(some).collect())
            }
            _ => Self::nothing(),
        }
    }

    /// Returns whether the key is free; `None` if the calls behind it are unknown too. From now on, it may be stored.
    fn take(&mut self, name: &str) -> Option<bool> {
        match self {
            Self::Learning(some) => {
                some.push(fingerprint(name));
                Some(false)
            }
            Self::Ahead(findings) => findings.remove(name),
            Self::All(all) if all.contains(&fingerprint(name)) => Some(false),
            Self::All(all) => {
                all.push(fingerprint(name));
                if all.len() > MAX_REMEMBERED {
                    *self = Self::nothing();
                }
                Some(true)
            }
        }
    }
}

fn fingerprint(name: &str) -> u32 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(name) as u32
}

/// The knowledge of a type's objects, by the ids of their actors.
#[derive(Default)]
pub(crate) struct KeyReader(Mutex<HashMap<Text, Knowledge>>);

impl KeyReader {
    fn lock(&self) -> MutexGuard<'_, HashMap<Text, Knowledge>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Returns true if a turn may begin without [`load`](Self::load).
    pub(crate) fn is_free(&self, id: &str, attempt: &KeyedAttempt) -> bool {
        let is_new = |knowledge: &mut Knowledge| {
            matches!(knowledge, Knowledge::All(_)) && knowledge.take(attempt.name()) == Some(true)
        };
        !attempt.may_be_repeated()
            || !attempt.key().is_in_doubt() && self.lock().get_mut(id).is_some_and(is_new)
    }

    /// Returns the stored key for the turn with this number.
    pub(crate) async fn load<R: Runner>(
        &self,
        slot: &Arc<Slot<R>>,
        link: &StoreLink,
        number: u64,
        attempt: &KeyedAttempt,
    ) -> Result<Option<StoredKey>> {
        let name = attempt.name();
        if !attempt.may_be_repeated() {
            return Ok(None);
        }
        if slot.read(|actor| actor.may_write_key(name)) {
            let (sender, saved) = oneshot::channel();
            slot.tell(|actor, cx| actor.after_saves(cx, Box::new(|saved| drop(sender.send(saved)))));
            let saved = saved.await.unwrap_or_else(|_| Err(silo_ended()));
            saved.map_err(|error| error.with_delivered(Delivered::No))?;
        }
        self.learn_names(slot, link, number).await?;
        let own = link.load_key(slot.key(), name.clone());
        match self.take(slot.id(), name) {
            Some(true) if !attempt.key().is_in_doubt() => Ok(None),
            Some(_) => own.await,
            None => join(own, self.read_ahead(slot, link, number, name)).await.0,
        }
    }

    /// Returns the stored key of a call that waits for the start with this number. Its turn need not read again.
    pub(crate) async fn peek<R: Runner>(
        &self,
        slot: &Slot<R>,
        link: &StoreLink,
        number: u64,
        attempt: &KeyedAttempt,
    ) -> Result<Option<StoredKey>> {
        self.learn_names(slot, link, number).await?;
        let is_new = matches!(self.lock().get(slot.id()), Some(Knowledge::All(all)) if !all.contains(&fingerprint(attempt.name())));
        if is_new && !attempt.key().is_in_doubt() {
            Ok(None)
        } else {
            link.load_key(slot.key(), attempt.name().clone()).await
        }
    }

    /// Reads the record for a new object. If a call with a key waits for that, the names of its keys come along.
    pub(crate) async fn read_record<R: Runner>(&self, slot: &Slot<R>, link: &StoreLink) -> Result<Found> {
        let needs_names = slot.read(|actor| {
            let needs_names = actor.is_starting() && actor.first_waiting().and_then(name_to_read).is_some();
            if needs_names {
                self.lock().insert(slot.id().clone(), Knowledge::Learning(Vec::new()));
            }
            needs_names
        });
        let most = if needs_names { MAX_LEARNED + 1 } else { 0 };
        let (found, names) = link.read_with_keys(slot.key(), most).await?;
        if needs_names
            && names.is_some()
            && let Some(known @ Knowledge::Learning(_)) = self.lock().get_mut(slot.id())
        {
            *known = Knowledge::learned(Some(std::mem::replace(known, Knowledge::nothing())), names);
        }
        Ok(found)
    }

    /// Asks the store for the names of an object's keys, once.
    async fn learn_names<R: Runner>(&self, slot: &Slot<R>, link: &StoreLink, number: u64) -> Result<()> {
        if matches!(self.lock().get(slot.id()), None | Some(Knowledge::Learning(_))) {
            self.learn(slot, number, |_| Knowledge::Learning(Vec::new()));
            let names = link.key_names(slot.key(), MAX_LEARNED + 1).await;
            let names = names.inspect_err(|_| self.forget(slot.id()))?;
            self.learn(slot, number, |known| Knowledge::learned(known, names));
        }
        Ok(())
    }

    /// Returns whether a key is known to be free. From now on, it may be stored.
    pub(crate) fn take(&self, id: &str, name: &str) -> Option<bool> {
        self.lock().get_mut(id)?.take(name)
    }

    /// Forgets the keys of an actor whose object has ended, or doubts that it is the only one.
    pub(crate) fn forget(&self, id: &str) {
        self.lock().remove(id);
    }

    fn learn<R: Runner>(
        &self,
        slot: &Slot<R>,
        number: u64,
        from: impl FnOnce(Option<Knowledge>) -> Knowledge,
    ) {
        // With the actor locked, so that the end of its object comes before this, or forgets it.
        slot.read(|actor| {
            if actor.is_with_host(number) {
                let mut all = self.lock();
                let knowledge = from(all.remove(slot.id()));
                all.insert(slot.id().clone(), knowledge);
            }
        });
    }

    async fn read_ahead<R: Runner>(&self, slot: &Slot<R>, link: &StoreLink, number: u64, own: &Text) {
        let names: Vec<_> = slot.read(|actor| {
            let names = actor.queue().take(READ_AHEAD).filter_map(name_to_read);
            names.filter(|name| name != own && !actor.may_write_key(name)).collect()
        });
        if names.is_empty() {
            return;
        }
        let reads = names.into_iter().map(|name| async move {
            let is_free = match self.take(slot.id(), &name) {
                Some(is_free) => is_free,
                None => matches!(link.load_key(slot.key(), name.clone()).await, Ok(None)),
            };
            (name, is_free)
        });
        let findings = join_all(reads).await.into_iter().collect();
        self.learn(slot, number, |_| Knowledge::Ahead(findings));
    }
}

/// Returns the name of the key of a waiting call, unless its turn needs no read, or makes its own.
fn name_to_read<T>(entry: &Entry<T>) -> Option<Text> {
    let Entry::Request(request, Purpose::Keyed(keyed)) = entry else { return None };
    let key = &keyed.0;
    (!key.is_made() && !key.is_in_doubt()).then(|| row_name(request.method_name(), key))
}
