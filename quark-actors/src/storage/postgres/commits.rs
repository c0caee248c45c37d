//! Sends batches of commits. Those that wait for a connection, such as the batches of several actor types, go together.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use quark_core::postgres::Access;
use quark_core::{Delivered, Error, ErrorKind, Result};
use tokio::sync::{Semaphore, oneshot};

use super::batch::{Batch, decidable};
use super::links::{Links, WRITERS};
use crate::storage::batches::{MAX_BATCH, MAX_BATCH_BYTES};
use crate::storage::commit::{Commit, Outcome};
use crate::storage::to_millis;

struct Waiting {
    batch: Vec<Commit>,
    expires: SystemTime,
    answer: oneshot::Sender<Vec<Result<Outcome>>>,
}

pub(super) struct Commits {
    links: Arc<Links>,
    cluster: String,
    waiting: Mutex<VecDeque<Waiting>>,
    connections: Semaphore,
}

impl Commits {
    pub(super) fn new(links: Arc<Links>, cluster: &str) -> Arc<Self> {
        let (cluster, connections) = (cluster.to_owned(), Semaphore::new(WRITERS));
        Arc::new(Self { links, cluster, waiting: Mutex::default(), connections })
    }

    /// Returns a result for each commit.
    pub(super) async fn send(
        self: &Arc<Self>,
        batch: Vec<Commit>,
        expires: SystemTime,
    ) -> Vec<Result<Outcome>> {
        let ((answer, answered), count) = (oneshot::channel(), batch.len());
        self.waiting().push_back(Waiting { batch, expires, answer });
        tokio::spawn(self.clone().send_waiting());
        answered.await.unwrap_or_else(|_| {
            let error = Error::new(ErrorKind::StorageUnavailable, "the commit was cut off");
            vec![Err(error.with_delivered(Delivered::Unknown)); count]
        })
    }

    async fn send_waiting(self: Arc<Self>) {
        let _connection = self.connections.acquire().await;
        let group = self.take_group();
        let Some(expires) = group.iter().map(|waiting| waiting.expires).min() else { return };
        let commits: Vec<_> = group.iter().flat_map(|waiting| &waiting.batch).collect();
        let mut results = self.decide(&commits, to_millis(expires)).await.into_iter();
        for Waiting { batch, answer, .. } in group {
            let _ = answer.send(results.by_ref().take(batch.len()).collect());
        }
    }

    fn take_group(&self) -> Vec<Waiting> {
        let (mut waiting, mut group, mut count, mut bytes) = (self.waiting(), Vec::new(), 0, 0);
        while count < MAX_BATCH
            && bytes < MAX_BATCH_BYTES
            && let Some(next) = waiting.pop_front()
        {
            if !next.answer.is_closed() {
                count += next.batch.len();
                bytes += next.batch.iter().map(Commit::bytes).sum::<usize>();
                group.push(next);
            }
        }
        group
    }

    /// Calls the server until each commit has a result. Usually once is enough.
    async fn decide(&self, commits: &[&Commit], expires: i64) -> Vec<Result<Outcome>> {
        let (mut results, mut most) = (vec![None; commits.len()], usize::MAX);
        let mut is_first = true;
        loop {
            let open: Vec<_> = (0..commits.len()).filter(|at| results[*at].is_none()).take(most).collect();
            let mut sent: Vec<_> = open.iter().map(|at| commits[*at]).collect();
            sent.truncate(decidable(&sent));
            if sent.is_empty() {
                return results.into_iter().flatten().collect();
            }
            // The shorter way may decide nothing, so it is tried once.
            let (batch, cluster) = (Batch::new(&sent, std::mem::take(&mut is_first)), self.cluster.as_str());
            let (function, values) = batch.call(&cluster, &expires);
            let error = match self.links.write(Access::DurableWrite, function, &values).await {
                Ok(verdicts) => match batch.outcomes(&verdicts) {
                    Ok(outcomes) => {
                        open.iter().zip(outcomes).for_each(|(at, outcome)| results[*at] = outcome.map(Ok));
                        continue;
                    }
                    Err(error) => error,
                },
                // One commit's value must not fail the others.
                Err(error) if error.is_about_data() => {
                    match sent.len() {
                        1 => results[open[0]] = Some(Err(self.links.named(&error.into()))),
                        count => most = count / 2,
                    }
                    continue;
                }
                Err(error) => self.links.named(&error.into()),
            };
            open[..sent.len()].iter().for_each(|at| results[*at] = Some(Err(error.clone())));
            let not_sent = Err(error.with_delivered(Delivered::No));
            return results.into_iter().map(|result| result.unwrap_or_else(|| not_sent.clone())).collect();
        }
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<Waiting>> {
        self.waiting.lock().expect("no panic while locked")
    }
}
