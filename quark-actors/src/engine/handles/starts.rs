//! Many starts of tasks that are checked together, and stored with a few commits.
//!
//! 1. **All are checked before any is stored**, also their keys. An error names the position of its start.
//! 2. **Each has the id of its job in advance**, so the repetition of a commit adds nothing.
//! 3. **No line is read.** A start with a chosen id is an arrival. Only one with a key needs a commit of its own, and those are sent together.
//! 4. **The starts of one task and id keep their order.**

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message as _;
use quark_core::host::{self, CallKey};
use quark_core::{Error, Result, TransportConfig, View};

use super::store_client::{BATCH, StoreClient};
use crate::engine::wakeup::Wakeup;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::persist::{Moment, StoreLink};
use crate::rules::jobs::{JobId, StoredJob};
use crate::rules::runs::keys::{KeyUse, KeyedAttempt};
use crate::storage::new_tasks::{NewTask, NewTasks};
use crate::storage::queues::{MessageId, Queue};
use crate::values::letter::{Body, Letter, OutgoingMessage};
use crate::values::start_options::{id_made_of, made_id};

/// The number of starts with keys that are looked up or sent at once.
const KEYS_AT_ONCE: usize = 256;

/// Starts of tasks, in their order. They have the trace of the first. Not a stable interface.
#[derive(Default)]
pub struct Starts(Vec<Start>);

struct Start {
    position: usize,
    /// With a key, the store chooses another.
    id: JobId,
    letter: OutgoingMessage,
    key: Option<CallKey>,
}

impl Starts {
    /// Adds the start of a task. `id` is the one that it has had in an attempt with an unknown outcome.
    ///
    /// # Errors
    /// Those of a letter that could never be handled.
    pub fn add(&mut self, letter: Letter, key: Option<String>, id: Option<&JobId>) -> Result<()> {
        let (position, key) = (self.0.len(), key.map(CallKey::given));
        let message = id.map_or_else(MessageId::ascending, JobId::message);
        let letter = if key.is_some() { letter.for_key(key.as_ref()) } else { letter.for_job(message) };
        let sealed = key.iter().try_for_each(CallKey::check).and_then(|()| {
            letter.seal_within(None, &View::default(), TransportConfig::default().max_payload)
        });
        let mut letter = sealed.map_err(|error| at(position, &error))?;
        if let Some(first) = self.0.first() {
            let Body { correlation_id, traceparent, tracestate, .. } = first.letter.body.in_same_trace();
            *letter.body = Body { correlation_id, traceparent, tracestate, ..*letter.body };
        }
        self.0.push(Start { position, id: JobId::new(letter.to(), message), letter, key });
        Ok(())
    }

    /// Iterates over the ids that the jobs get, unless their starts have keys.
    pub fn ids(&self) -> impl Iterator<Item = &JobId> {
        self.0.iter().map(|start| &start.id)
    }

    /// Iterates over the statements with which a transaction of the application stores them.
    pub fn statements(&self) -> impl Iterator<Item = NewTasks> {
        self.commits().into_iter().map(|range| new_tasks(&Vec::from_iter(&self.0[range])))
    }

    /// Stores them, and returns the ids of their jobs.
    pub(crate) async fn store(&self, client: &StoreClient) -> Result<Vec<JobId>> {
        if self.0.iter().any(|start| start.key.is_some()) {
            host::note_stored_key();
            client.through_outage(None, |_| self.check_keys(client.link())).await?;
        }
        let mut ids: Vec<_> = self.ids().cloned().collect();
        for range in self.commits() {
            let mut left = &self.0[range];
            while !left.is_empty() {
                let (independent, rest) = left.split_at(independent(left));
                let (keyed, plain): (Vec<_>, Vec<_>) =
                    independent.iter().partition(|start| start.key.is_some());
                if !plain.is_empty() {
                    client.through_outage(None, |_| store_plain(client, &plain)).await?;
                }
                for some in keyed.chunks(KEYS_AT_ONCE) {
                    let stored = try_join_all(Vec::from_iter(some.iter().map(|start| start.store(client))));
                    some.iter().zip(stored.await?).for_each(|(start, id)| ids[start.position] = id);
                }
                left = rest;
            }
        }
        Ok(ids)
    }

    /// Divides them into ranges that fit into one commit.
    fn commits(&self) -> Vec<Range<usize>> {
        let (mut ranges, mut first, mut bytes) = (Vec::new(), 0, 0);
        for start in &self.0 {
            let end = start.position + 1;
            bytes += start.letter.body.encoded_len();
            if end - first >= BATCH.0 || bytes >= BATCH.1 || end == self.0.len() {
                ranges.push(first..end);
                (first, bytes) = (end, 0);
            }
        }
        ranges
    }

    /// # Errors
    /// `INVALID_ARGUMENT` for a key that the store or an earlier start has with other arguments.
    async fn check_keys(&self, link: &StoreLink) -> Result<()> {
        let (now, mut earlier) = (link.now().await?, HashMap::new());
        let attempts: Vec<_> = self.0.iter().filter_map(|start| Some((start, start.attempt(now)?))).collect();
        for some in attempts.chunks(KEYS_AT_ONCE) {
            let reads = some.iter().map(|(start, it)| link.load_key(start.letter.to(), it.name().clone()));
            for ((start, attempt), stored) in some.iter().zip(try_join_all(Vec::from_iter(reads)).await?) {
                let before =
                    earlier.insert((start.id.actor(), attempt.name()), attempt.row(&Ok(Bytes::new())));
                attempt.recall(before.or(stored)).map_err(|error| at(start.position, &error))?;
            }
        }
        Ok(())
    }
}

impl Start {
    /// Stores a start with a key.
    async fn store(&self, client: &StoreClient) -> Result<JobId> {
        let stored =
            client.through_outage(None, |end| client.attempt(&self.letter, &self.id, self.key.as_ref(), end));
        stored.await.map_err(|error| at(self.position, &error))
    }

    fn attempt(&self, now: Moment) -> Option<KeyedAttempt> {
        let (key, body) = (self.key.clone()?, &self.letter.body);
        let usage = KeyUse {
            method: &body.method,
            arguments: &body.arguments,
            encoding: &body.encoding,
            options: &OperationOptions::default(),
            is_message: true,
            time_left: Duration::ZERO,
            may_take: Duration::ZERO,
        };
        Some(KeyedAttempt::new(key, &usage, now))
    }

    fn has_chosen_id(&self) -> bool {
        let made =
            self.key.as_ref().map_or_else(|| id_made_of(self.id.message()), |key| made_id(Some(key.text())));
        self.id.actor().actor_id != made
    }

    fn new_task(&self) -> NewTask {
        let (body, none) = (&self.letter.body, Box::default());
        let terms = body.terms.as_ref().unwrap_or(&none);
        NewTask {
            position: self.position,
            id: self.id.clone(),
            has_chosen_id: self.has_chosen_id(),
            key: self.key.as_ref().map(|key| key.text().into()),
            priority: body.priority(),
            delay: terms.delay_from(SystemTime::now()),
            delay_until: terms.end_of_delay(),
            queue: body.queue().into(),
            fairness_key: body.fairness_key().into(),
            arguments: body.arguments.clone(),
            terms: terms.encode_to_vec().into(),
        }
    }
}

/// Returns the number of leading starts that may be sent at once, because none with a key shares its line with another.
fn independent(starts: &[Start]) -> usize {
    let mut lines = HashMap::new();
    for (count, start) in starts.iter().enumerate() {
        let has_key = start.key.is_some();
        if lines.insert(start.id.actor(), has_key).is_some_and(|had_key| had_key || has_key) {
            return count;
        }
    }
    starts.len()
}

fn new_tasks(starts: &[&Start]) -> NewTasks {
    let trace = starts.first().map(|first| first.letter.body.in_same_trace()).unwrap_or_default();
    let tasks = starts.iter().map(|start| start.new_task()).collect();
    NewTasks { trace: [trace.correlation_id, trace.traceparent, trace.tracestate], tasks }
}

/// Stores starts without keys, at least one, in one commit.
async fn store_plain(client: &StoreClient, starts: &[&Start]) -> Result<()> {
    let link = client.link();
    let now = link.now().await?.shown;
    // The function of PostgreSQL keeps to the default limit, because applications may call it.
    let limit = TransportConfig::default().max_payload;
    let fit = starts.iter().all(|start| start.letter.body.arguments.len() <= limit);
    if link.transactions().is_none() || !fit || !link.start_tasks(new_tasks(starts), now).await? {
        let mut rows = Rows::default();
        for start in starts {
            let (id, body) = (&start.id, &start.letter.body);
            match start.has_chosen_id() {
                true => rows.push(body.requested(id, Queue::OUTSIDE)),
                false => {
                    rows.extend(StoredJob::new(id.clone(), Queue::OUTSIDE, now, (**body).clone()).started());
                }
            }
        }
        link.commit_rows(starts[0].letter.to(), rows).await?;
    }
    // A worker looks at all tasks of a name in a partition.
    let lines = starts.iter().map(|start| start.id.actor());
    let by_partition: BTreeMap<_, _> =
        lines.map(|line| ((&line.actor_type, line.partition()), line)).collect();
    by_partition.into_values().for_each(|line| client.wake(line.clone(), Wakeup::Ready));
    Ok(())
}

fn at(position: usize, error: &Error) -> Error {
    Error::new(error.kind(), format!("starts[{position}]: {}", error.message()))
        .with_delivered(error.delivered())
}
