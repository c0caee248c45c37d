//! Reads of one kind that share a statement, because a statement costs the server several times as much as a read.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use quark_core::postgres::{Parameter, Row};
use quark_core::{Error, ErrorKind, Result, Text};

use super::links::Links;
use super::rows::field;
use super::signed;
use crate::storage::batches::Batches;
use crate::storage::queues::PageSize;
use crate::storage::{ActorKey, to_millis};

/// An array with one value for each question of a batch.
type Column<'a> = Box<dyn Parameter + Send + 'a>;

/// A question about an actor.
pub(super) trait Lookup: Send + Sync + Sized + 'static {
    /// Takes the cluster, the types and the ids of the actors, and the [`columns`](Self::columns). The last value of each row is the
    /// place of its question.
    const SQL: &str;

    fn actor(&self) -> &ActorKey;

    fn columns(batch: &[Self]) -> Vec<Column<'_>>;
}

pub(super) struct KeyLookup(pub(super) ActorKey, pub(super) Text);

impl Lookup for KeyLookup {
    const SQL: &str = "SELECT * FROM quark.read_keys_2($1, $2, $3, $4)";

    fn actor(&self) -> &ActorKey {
        &self.0
    }

    fn columns(batch: &[Self]) -> Vec<Column<'_>> {
        vec![column(batch, |Self(_, name)| name.as_bytes())]
    }
}

/// Asks for the names of some keys.
pub(super) struct NamesLookup(pub(super) ActorKey, pub(super) usize);

impl Lookup for NamesLookup {
    const SQL: &str = "SELECT * FROM quark.read_key_names_3($1, $2, $3, $4)";

    fn actor(&self) -> &ActorKey {
        &self.0
    }

    fn columns(batch: &[Self]) -> Vec<Column<'_>> {
        vec![column(batch, |Self(_, most)| signed(*most))]
    }
}

pub(super) struct DueLookup(pub(super) ActorKey, pub(super) SystemTime, pub(super) PageSize);

impl Lookup for DueLookup {
    const SQL: &str = "SELECT * FROM quark.read_due_2($1, $2, $3, $4, $5, $6, $7)";

    fn actor(&self) -> &ActorKey {
        &self.0
    }

    fn columns(batch: &[Self]) -> Vec<Column<'_>> {
        vec![
            column(batch, |Self(_, now, _)| to_millis(*now)),
            column(batch, |Self(.., size)| signed(size.queues)),
            column(batch, |Self(.., size)| signed(size.each)),
            column(batch, |Self(.., size)| signed(size.bytes)),
        ]
    }
}

fn column<'a, L, T: Send + 'a>(batch: &'a [L], value: impl Fn(&'a L) -> T) -> Column<'a>
where
    Vec<T>: Parameter,
{
    Box::new(batch.iter().map(value).collect::<Vec<_>>())
}

pub(super) struct Lookups<L> {
    links: Arc<Links>,
    cluster: String,
    batches: Mutex<Batches<L, Result<Vec<Row>>>>,
}

impl<L: Lookup> Lookups<L> {
    pub(super) fn new(links: Arc<Links>, cluster: &str) -> Arc<Self> {
        Arc::new(Self { links, cluster: cluster.to_owned(), batches: Mutex::default() })
    }

    /// Returns the rows of one lookup. Its statement begins after this call, so it sees all that was stored before.
    pub(super) async fn read(self: &Arc<Self>, lookup: L) -> Result<Vec<Row>> {
        let (answered, needs_sender) = self.batches().add(lookup, 1);
        if needs_sender {
            tokio::spawn(self.clone().send_waiting());
        }
        answered
            .await
            .unwrap_or_else(|_| Err(Error::new(ErrorKind::StorageUnavailable, "the read was cut off")))
    }

    async fn send_waiting(self: Arc<Self>) {
        loop {
            let Some((batch, answers)) = self.batches().take(|_| 0) else { return };
            match self.send(&batch).await {
                Ok(rows) => {
                    answers.into_iter().zip(rows).for_each(|(answer, rows)| drop(answer.send(Ok(rows))));
                }
                Err(error) => answers.into_iter().for_each(|answer| drop(answer.send(Err(error.clone())))),
            }
        }
    }

    async fn send(&self, batch: &[L]) -> Result<Vec<Vec<Row>>> {
        let mut columns: Vec<Column<'_>> = vec![
            Box::new(self.cluster.as_str()),
            column(batch, |one| one.actor().actor_type.as_str()),
            column(batch, |one| one.actor().actor_id.as_str()),
        ];
        columns.extend(L::columns(batch));
        let values: Vec<&dyn Parameter> = columns.iter().map(|column| &**column as _).collect();
        let mut found: Vec<_> = batch.iter().map(|_| Vec::new()).collect();
        for row in self.links.reads().read(L::SQL, &values).await? {
            let nth = field::<i32>(&row, row.len() - 1)?;
            if let Some(rows) = found.get_mut((nth as usize).wrapping_sub(1)) {
                rows.push(row);
            }
        }
        Ok(found)
    }

    fn batches(&self) -> MutexGuard<'_, Batches<L, Result<Vec<Row>>>> {
        self.batches.lock().expect("no panic while locked")
    }
}
