//! The ended objects of one actor whose interleaved methods go on, here or on other silos.

use std::time::Duration;

use crate::persist::StoredState;

/// How long an owner remembers an object of another silo, of which it hears nothing.
const REMEMBERED_FOR: Duration = Duration::from_secs(3600);

/// An ended object, as the next owner is told of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    /// The number of the assignment that has started the object.
    pub(crate) number: u64,
    /// The actor has deleted itself since, so the object's methods get no more turns.
    pub(crate) is_deleted: bool,
}

#[derive(Default)]
pub(super) struct Survivors(Vec<Survivor>);

struct Survivor {
    origin: Origin,
    /// The methods that run on this silo.
    methods: u32,
    /// The state that they see while the actor has no object here.
    state: Option<StoredState>,
    /// This silo decides about their turns.
    is_owned: bool,
    forgotten_at: Duration,
}

impl Survivors {
    fn find(&self, number: u64) -> Option<&Survivor> {
        self.0.iter().find(|survivor| survivor.origin.number == number)
    }

    fn find_mut(&mut self, number: u64) -> Option<&mut Survivor> {
        self.0.iter_mut().find(|survivor| survivor.origin.number == number)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an object of this silo.
    pub(super) fn add(&mut self, origin: Origin, methods: u32, state: Option<StoredState>) {
        self.0.push(Survivor { origin, methods, state, is_owned: true, forgotten_at: Duration::ZERO });
    }

    /// Records an object of any silo, of which the owner has just heard.
    pub(super) fn remember(&mut self, origin: Origin, now: Duration) {
        if self.find(origin.number).is_none() {
            self.add(origin, 0, None);
        }
        if let Some(known) = self.find_mut(origin.number) {
            known.origin.is_deleted |= origin.is_deleted;
            (known.is_owned, known.forgotten_at) = (true, now + REMEMBERED_FOR);
        }
    }

    pub(super) fn method_ended(&mut self, number: u64) {
        self.0.retain_mut(|survivor| {
            let is_it = survivor.origin.number == number && survivor.methods > 0;
            survivor.methods -= u32::from(is_it);
            !is_it || survivor.methods > 0
        });
    }

    pub(super) fn have_methods(&self) -> bool {
        self.0.iter().any(|survivor| survivor.methods > 0)
    }

    pub(super) fn is_deleted(&self, number: u64) -> bool {
        self.find(number).is_some_and(|survivor| survivor.origin.is_deleted)
    }

    pub(super) fn delete(&mut self) {
        self.0.iter_mut().for_each(|survivor| survivor.origin.is_deleted = true);
    }

    /// Returns the last state that the methods of an object have been shown; the outer `None` if it is unknown.
    pub(super) fn state(&self, number: u64) -> Option<Option<StoredState>> {
        self.find(number).map(|survivor| survivor.state.clone())
    }

    pub(super) fn show(&mut self, number: u64, state: Option<StoredState>) {
        if let Some(survivor) = self.find_mut(number) {
            survivor.state = state;
        }
    }

    /// Shows a state to all methods of the actor's present life.
    pub(super) fn show_all(&mut self, state: Option<&StoredState>) {
        for survivor in
            self.0.iter_mut().filter(|survivor| survivor.methods > 0 && !survivor.origin.is_deleted)
        {
            survivor.state = state.cloned();
        }
    }

    /// Returns the objects that the next owner must know.
    pub(super) fn owned(&self) -> impl Iterator<Item = Origin> {
        self.0.iter().filter(|survivor| survivor.is_owned).map(|survivor| survivor.origin)
    }

    /// Records that another silo owns the actor.
    pub(super) fn disown(&mut self) {
        self.0.retain(|survivor| survivor.methods > 0);
        self.0.iter_mut().for_each(|survivor| survivor.is_owned = false);
    }

    pub(super) fn next_expiry(&self) -> Option<Duration> {
        self.0.iter().filter(|survivor| survivor.methods == 0).map(|survivor| survivor.forgotten_at).min()
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|survivor| survivor.methods > 0 || survivor.forgotten_at > now);
    }
}
