//! The forms of messages and keys in Redis. The scripts in `lua` know them too.
//!
//! ```text
//! <cluster>:{1a3}:mail-rows, a hash
//!   last                      the last number given to a message or a rank
//!   q:Cart:ann:<name>         "<queue> <length> <id> <sent ms> <due ms> <rank>": a queue and its first message. <queue> is the
//!                             position of the message with which it began; the rank is "-" unless the messages are turns
//!   m:<queue><id>             "<position> <sent ms> <sender> <version> <due ms> <note>"; no sender if that is the queue's name
//!   b:<queue><id>             the body
//!   confirm                   empty; written for the sake of WAIT
//!   posted                    the last number given to a message in an outbox
//!   o:<partition><number>     a message in the outbox for that partition: "<type> <id> <name of the queue> <id> <sent ms>
//!                             <sender> <size of the progress> <version> <due ms> <note><body>"; or a space and a
//!                             [change of a job](super::job_steps::JobStep)
//!   h:<partition>             the highest number that has come from there
//! <cluster>:{1a3}:mail-index, a sorted set with the score 0
//!   q:Cart:ann:<name>                     for lists
//!   d:Cart:ann:<due ms>:<rank><name>      the queues for turns; the time has 19 digits
//!   t:<due ms>:Cart:ann:<name>            the queues but `aside`, by due time
//!   m:<queue><position><id>               the order of a queue
//!   s:<queue><sender> <id>                the messages that have a sender
//!   g:<queue>                             a queue that was cleared, and whose messages are yet to be swept
//!   o:<partition><number>                 the order of an outbox
//! <cluster>:{1a3}:answer-rows   hash: "Cart:ann:<name of the key>" to "<until ms> <body>"
//! <cluster>:{1a3}:answer-ends   sorted set: "Cart:ann:<name of the key>" with that time
//! ```
//!
//! Numbers, positions and ranks have 16 digits, partitions 3 and the ids of messages 32 hexadecimal ones.

use std::borrow::Cow;
use std::str::FromStr;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::Text;

use super::format;
use crate::storage::names::{escape, unescape};
use crate::storage::queues::{MessageId, Progress, Queue, QueueSummary, StoredKey, StoredMessage};
use crate::storage::{ActorKey, from_millis, to_millis};

pub(super) const MAIL: &str = "mail-rows";
pub(super) const MAIL_INDEX: &str = "mail-index";
pub(super) const ANSWERS: &str = "answer-rows";
pub(super) const ANSWER_ENDS: &str = "answer-ends";

/// What the entries of queues have before their first colon.
pub(super) const QUEUES: &str = "q";

/// Reads fields that end with a space, from the front.
struct Fields(Bytes);

impl Fields {
    fn next<T: FromStr>(&mut self) -> Option<T> {
        let end = self.0.iter().position(|byte| *byte == b' ')?;
        parse(&self.0.split_to(end + 1)[..end])
    }

    fn name(&mut self) -> Option<String> {
        Some(unescape(&self.next::<String>()?, ' '))
    }

    fn time(&mut self) -> Option<SystemTime> {
        self.next().map(from_millis)
    }

    fn sender(&mut self, queue: &Queue) -> Option<Queue> {
        self.name().map(|name| if name.is_empty() { queue.clone() } else { Queue::named(name) })
    }

    fn progress(mut self) -> Option<Progress> {
        Some(Progress { version: self.next()?, due: self.time()?, note: self.0 })
    }
}

pub(super) fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

pub(super) fn hex(partition: u16) -> String {
    format!("{partition:03x}")
}

pub(super) fn parse_hex(partition: &[u8]) -> Option<u16> {
    u16::from_str_radix(std::str::from_utf8(partition).ok()?, 16).ok()
}

pub(super) fn queue_entry(actor: &ActorKey, queue: &Queue) -> String {
    format!("{QUEUES}:{}", format::row_entry(actor, queue.name()))
}

pub(super) fn time_entry(queue: &QueueSummary) -> String {
    format!("t:{:019}:{}", to_millis(queue.due), format::row_entry(&queue.actor, queue.queue.name()))
}

/// Returns the bounds of the entries `t:` that are due by `until`.
pub(super) fn due_by(until: SystemTime) -> [String; 2] {
    ["[t:".to_owned(), format!("(t:{:019};", to_millis(until))]
}

/// Returns the entry `q:` of the queue that an entry `t:` stands for.
pub(super) fn queue_entry_of(time_entry: &str) -> String {
    format!("{QUEUES}:{}", time_entry.splitn(3, ':').last().unwrap_or_default())
}

pub(super) fn parse_queue(entry: &str, row: Bytes) -> Option<QueueSummary> {
    let (actor, name) = format::parse_row_entry(entry.split_once(':')?.1.as_bytes())?;
    let mut row = Fields(row);
    let (_, length, _) = (row.next::<u64>()?, row.next()?, row.next::<MessageId>()?);
    Some(QueueSummary { actor, queue: Queue::named(name), length, sent: row.time()?, due: row.time()? })
}

pub(super) fn sender<'a>(queue: &Queue, sender: &'a Queue) -> Cow<'a, str> {
    escape(if sender == queue { "" } else { sender.name() }, ' ')
}

pub(super) fn progress(progress: &Progress) -> Vec<u8> {
    [format!("{} {} ", progress.version, to_millis(progress.due)).as_bytes(), &progress.note].concat()
}

/// Returns a message with its position.
pub(super) fn parse_message(
    queue: &Queue,
    id: &[u8],
    row: Bytes,
    body: Bytes,
) -> Option<(u64, StoredMessage)> {
    let mut row = Fields(row);
    let (position, sent, sender) = (row.next()?, row.time()?, row.sender(queue)?);
    Some((position, StoredMessage { id: parse(id)?, sender, sent, body, progress: row.progress()? }))
}

/// Returns a message as it is in an outbox.
pub(super) fn parcel(to: &ActorKey, queue: &Queue, message: &StoredMessage) -> Vec<u8> {
    let [of, id, name] = [&to.actor_type, &to.actor_id, queue.name()].map(|name| escape(name, ' '));
    let (sent, sender, progress) =
        (to_millis(message.sent), sender(queue, &message.sender), progress(&message.progress));
    let head = format!("{of} {id} {name} {} {sent} {sender} {} ", message.id, progress.len());
    [head.as_bytes(), &progress, &message.body].concat()
}

pub(super) fn parse_parcel(parcel: Bytes) -> Option<(ActorKey, Queue, StoredMessage)> {
    let mut fields = Fields(parcel);
    let (to, queue) = (ActorKey::new(fields.name()?, fields.name()?), Queue::named(fields.name()?));
    let (id, sent, sender) = (fields.next()?, fields.time()?, fields.sender(&queue)?);
    let size = fields.next().filter(|size| *size <= fields.0.len())?;
    let progress = Fields(fields.0.split_to(size)).progress()?;
    Some((to, queue, StoredMessage { id, sender, sent, body: fields.0, progress }))
}

/// Returns the target and the number in the entry of an outbox.
pub(super) fn parse_outbox_entry(entry: &Bytes) -> Option<(u16, Bytes)> {
    Some((parse_hex(entry.get(2..5)?)?, entry.slice(5..)))
}

pub(super) fn answer(key: &StoredKey) -> Vec<u8> {
    [format!("{} ", to_millis(key.until)).as_bytes(), &key.body].concat()
}

pub(super) fn parse_answer(name: Text, answer: Bytes) -> Option<StoredKey> {
    let mut fields = Fields(answer);
    Some(StoredKey { name, until: fields.time()?, body: fields.0 })
}

#[cfg(test)]
#[path = "../../../tests/unit/storage/redis/mail_format.rs"]
mod tests;
