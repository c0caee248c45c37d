//! The part of the reference model that follows messages, jobs and keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quark_actors::storage::queues::{MessageId, Queue};
use quark_actors::{Delivered, Error};

use crate::event::{Cause, Event, Moment, SiloId, TurnId, Write};
use crate::journals::Claim;

/// The moment of [`Event::Posted`].
pub(crate) type LetterId = Moment;
/// The moment of [`Event::NewKey`].
pub(crate) type KeyId = Moment;

/// All stored messages, each queue in its order. The jobs of an actor that have not ended count as its queue `JOBS`.
pub(crate) type Mail = Vec<Queued>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Queued {
    pub(crate) actor: usize,
    pub(crate) queue: Queue,
    pub(crate) letter: LetterId,
    pub(crate) id: MessageId,
    /// The store has no attempt and no pause for it.
    pub(crate) is_untried: bool,
    pub(crate) claim: Option<Claim>,
    /// It has failed, and its next run has not begun.
    pub(crate) is_pausing: bool,
    pub(crate) is_suspended: bool,
    /// It is a job that is suspended, and watches the state.
    pub(crate) is_watching: bool,
    pub(crate) has_journal: bool,
    pub(crate) has_undos: bool,
    pub(crate) has_verdict: bool,
    /// Others have added that, or have dismissed it.
    pub(crate) is_cancelled: bool,
    /// That was its actor, by `cancel_jobs()` or its deletion.
    pub(crate) is_dismissed: bool,
}

impl Queued {
    pub(crate) fn new(actor: usize, queue: Queue, letter: LetterId, id: MessageId) -> Self {
        Self {
            actor,
            queue,
            letter,
            id,
            is_untried: false,
            claim: None,
            is_pausing: false,
            is_suspended: false,
            is_watching: false,
            has_journal: false,
            has_undos: false,
            has_verdict: false,
            is_cancelled: false,
            is_dismissed: false,
        }
    }

    pub(crate) fn shares_queue_with(&self, other: &Self) -> bool {
        (self.actor, &self.queue) == (other.actor, &other.queue)
    }
}

/// The write after which a letter waits no more, or is cancelled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Departure {
    pub(crate) moment: Moment,
    pub(crate) time: Duration,
    pub(crate) silo: SiloId,
    pub(crate) is_late: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    Outside,
    Turn(TurnId),
    /// It is the `on_error` of this letter.
    InsteadOf(LetterId),
    /// It is an undo of this job.
    Ending(LetterId),
    /// It is a child of this job.
    Parent(LetterId),
}

pub(crate) struct Letter {
    pub(crate) author: Author,
    pub(crate) to: usize,
    pub(crate) is_job: bool,
    pub(crate) queued: Option<Moment>,
    pub(crate) id: Option<MessageId>,
    /// The write that has put it among its actor's jobs.
    pub(crate) listed: Option<Moment>,
    /// The write that has cancelled it.
    pub(crate) cancelled: Option<Departure>,
    /// The write in which its actor has done so.
    pub(crate) dismissed: Option<Departure>,
    /// Somebody has called `cancel()` on its handle.
    pub(crate) is_unwanted: bool,
    /// The write that has made it the first of a queue.
    pub(crate) first_since: Option<Moment>,
    /// When it became the first of its actor's jobs.
    pub(crate) first_job_since: Option<Duration>,
    /// The write that has stored its latest claim.
    pub(crate) claimed: Moment,
    pub(crate) departure: Option<Departure>,
    /// Its sender outside was told that it is not stored.
    pub(crate) is_denied: bool,
    pub(crate) turns: Vec<TurnId>,
}

impl Letter {
    pub(crate) fn was_queued(&self) -> bool {
        self.queued.is_some()
    }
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

    pub(crate) fn find(&self, id: MessageId) -> Option<&Queued> {
        self.mail.iter().find(|queued| queued.id == id)
    }

    /// Returns the letter that has or had this id in the store.
    pub(crate) fn letter_of(&self, id: MessageId) -> Option<(LetterId, &Letter)> {
        self.letters.iter().find(|(_, letter)| letter.id == Some(id)).map(|(id, letter)| (*id, letter))
    }

    fn letter(&mut self, id: LetterId) -> &mut Letter {
        self.letters.get_mut(&id).expect("it was posted")
    }

    fn write(&mut self, now: Moment, time: Duration, write: &Write) {
        let waiting = |this: &Self| this.waiting().map(|queued| queued.letter).collect::<BTreeSet<_>>();
        let waited = waiting(self);
        let departure = Departure { moment: now, time, silo: write.silo, is_late: write.is_late };
        let before = std::mem::replace(&mut self.mail, write.mail.clone());
        for (index, queued) in write.mail.iter().enumerate() {
            let letter = self.letter(queued.letter);
            letter.queued.get_or_insert(now);
            letter.id = Some(queued.id);
            if queued.is_dismissed {
                letter.dismissed.get_or_insert(departure);
            }
            if queued.queue == Queue::JOBS {
                letter.listed.get_or_insert(now);
            }
            if queued.is_cancelled {
                letter.cancelled.get_or_insert(departure);
            }
            if index == 0 || !write.mail[index - 1].shares_queue_with(queued) {
                letter.first_since.get_or_insert(now);
                if queued.queue == Queue::JOBS {
                    letter.first_job_since.get_or_insert(time);
                }
            }
            if queued.claim.is_some() && before.iter().all(|old| old.claim != queued.claim) {
                letter.claimed = now;
            }
        }
        for letter in waited.difference(&waiting(self)) {
            self.letter(*letter).departure = Some(departure);
        }
    }

    pub(crate) fn apply(&mut self, now: Moment, time: Duration, event: &Event) {
        match *event {
            Event::Posted { author, to, is_job } => {
                let letter = Letter {
                    author,
                    to,
                    is_job,
                    queued: None,
                    id: None,
                    listed: None,
                    cancelled: None,
                    dismissed: None,
                    is_unwanted: false,
                    first_since: None,
                    first_job_since: None,
                    claimed: 0,
                    departure: None,
                    is_denied: false,
                    turns: Vec::new(),
                };
                self.letters.insert(now, letter);
            }
            Event::Enqueued { letter, result: Err(ref error) } => {
                self.letter(letter).is_denied = is_certain(error);
            }
            Event::Began { cause: Cause::Message(letter), .. } => self.letter(letter).turns.push(now),
            Event::Cancels { letter } => self.letter(letter).is_unwanted = true,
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
            Event::Written(ref write) => self.write(now, time, write),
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
