//! The part of the reference model that follows messages, jobs and keys.

use std::collections::{BTreeMap, BTreeSet};

use quark_actors::storage::queues::Queue;
use quark_actors::{Delivered, Error};

use crate::event::{Cause, Event, Moment, TurnId};

/// The moment of [`Event::Posted`].
pub(crate) type LetterId = Moment;
/// The moment of [`Event::NewKey`].
pub(crate) type KeyId = Moment;
/// The moment of [`Event::JobBegan`].
pub(crate) type RunId = Moment;

/// All stored messages, each queue in its order.
pub(crate) type Mail = Vec<Queued>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Queued {
    pub(crate) actor: usize,
    pub(crate) queue: Queue,
    pub(crate) letter: LetterId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    Outside,
    Turn(TurnId),
    /// It is the `on_error` of this letter.
    InsteadOf(LetterId),
}

pub(crate) struct Letter {
    pub(crate) author: Author,
    pub(crate) to: usize,
    pub(crate) was_queued: bool,
    /// Its sender outside was told that it is not stored.
    pub(crate) is_denied: bool,
    pub(crate) turns: Vec<TurnId>,
    pub(crate) runs: usize,
    /// A run of this job has returned, or refused it.
    pub(crate) has_ended: bool,
}

pub(crate) struct Key {
    /// Only one call has it.
    pub(crate) is_made: bool,
    /// The turn whose reply or refusal a caller has got.
    pub(crate) answer: Option<TurnId>,
    /// Its only caller was told that it has no effect.
    pub(crate) is_denied: bool,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) mail: Mail,
    pub(crate) letters: BTreeMap<LetterId, Letter>,
    pub(crate) keys: BTreeMap<KeyId, Key>,
    /// The turns that have refused on purpose.
    pub(crate) refusals: BTreeSet<TurnId>,
}

pub(crate) fn is_certain(error: &Error) -> bool {
    error.delivered() != Delivered::Unknown
}

impl Ledger {
    /// Returns the messages that are not set aside.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Queued> {
        self.mail.iter().filter(|queued| queued.queue != Queue::ASIDE)
    }

    fn letter(&mut self, id: LetterId) -> &mut Letter {
        self.letters.get_mut(&id).expect("it was posted")
    }

    pub(crate) fn apply(&mut self, now: Moment, event: &Event) {
        match *event {
            Event::Posted { author, to } => {
                let letter = Letter {
                    author,
                    to,
                    was_queued: false,
                    is_denied: false,
                    turns: Vec::new(),
                    runs: 0,
                    has_ended: false,
                };
                self.letters.insert(now, letter);
            }
            Event::Enqueued { letter, result: Err(ref error) } => {
                self.letter(letter).is_denied = is_certain(error);
            }
            Event::Began { cause: Cause::Message(letter), .. } => self.letter(letter).turns.push(now),
            Event::JobBegan { letter } => self.letter(letter).runs += 1,
            Event::JobEnded { letter } => self.letter(letter).has_ended = true,
            Event::Refused { turn } => drop(self.refusals.insert(turn)),
            Event::NewKey { is_made } => {
                self.keys.insert(now, Key { is_made, answer: None, is_denied: false });
            }
            Event::Answered { key, ref result, .. } => {
                let key = self.keys.get_mut(&key).expect("it was made");
                match result {
                    Ok(turn) => key.answer = Some(*turn),
                    Err(error) => key.is_denied |= key.is_made && is_certain(error),
                }
            }
            Event::Written(ref write) => {
                self.mail.clone_from(&write.mail);
                write.mail.iter().for_each(|queued| self.letter(queued.letter).was_queued = true);
            }
            _ => {}
        }
    }
}

/// The first argument of a letter, which can be found in its stored form.
pub(crate) mod label {
    use super::LetterId;

    pub(crate) fn of(letter: LetterId) -> String {
        format!("<letter>{letter}>")
    }

    pub(crate) fn find(bytes: &[u8]) -> LetterId {
        let text = String::from_utf8_lossy(bytes);
        let number = text.split_once("<letter>").and_then(|(_, rest)| rest.split_once('>'));
        number.and_then(|(number, _)| number.parse().ok()).expect("each letter has a label")
    }
}
