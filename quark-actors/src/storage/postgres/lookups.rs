//! The reads about one actor. Those of a kind that wait at the same time share a statement, because a connection has one statement
//! under way, and a statement costs the server several times as much as a read.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use quark_core::postgres::{Parameter, PostgresError, Row};
use quark_core::{Error, ErrorKind, Result, Text};

use super::links::Links;
use super::signed;
use crate::storage::batches::Batches;
use crate::storage::items::{PAGE_BYTES, Span};
use crate::storage::jobs::Stage;
use crate::storage::queues::{PageSize, Queue};
use crate::storage::{ActorKey, MAX_LIST_BYTES, to_millis};

/// An array with one value for each question of a batch.
type Column<'a> = Box<dyn Parameter + Send + 'a>;

/// A question about an actor.
pub(super) trait Lookup: Send + Sync + Sized + 'static {
    /// Takes the cluster, the types and the ids of the actors, and the [`columns`](Self::columns). The column `nth` of each row is
    /// the place of its question.
    const SQL: &str;
    /// What an answer counts towards the size of a batch. The default is for small ones.
    const BYTES: usize = 0;

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>>;
}

pub(super) struct ActorLookup;

impl Lookup for ActorLookup {
    const SQL: &str =
        "SELECT a.type, a.id, tag, silo, data, encoding, schema, written, life, collections, nth::int4
        FROM unnest($2, $3) WITH ORDINALITY q (type, id, nth), quark.read_actor($1, q.type, q.id) a";

    fn columns(_: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        Vec::new()
    }
}

/// The same, with the names of so many keys.
pub(super) struct ActivationLookup(pub(super) usize);

impl Lookup for ActivationLookup {
    const SQL: &str = "SELECT * FROM quark.read_actors($1, $2, $3, $4)";

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![column(batch, |(_, Self(most))| signed(*most))]
    }
}

pub(super) struct ItemLookup(pub(super) Span);

impl Lookup for ItemLookup {
    const SQL: &str = "SELECT page.*, nth::int4
        FROM unnest($2, $3, $4, $5, $6, $7, $8) WITH ORDINALITY q (type, id, low, high, is_reversed, most, room, nth),
        quark.read_items($1, type, id, low, high, is_reversed, most, room) page";
    const BYTES: usize = PAGE_BYTES / 16;

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![
            column(batch, |(_, Self(span))| &span.keys.start[..]),
            column(batch, |(_, Self(span))| &span.keys.end[..]),
            column(batch, |(_, Self(span))| span.is_reversed),
            column(batch, |(_, Self(span))| signed(span.most)),
            column(batch, |_| signed(PAGE_BYTES)),
        ]
    }
}

pub(super) struct ReminderLookup(pub(super) Text);

impl Lookup for ReminderLookup {
    const SQL: &str =
        "SELECT found.*, nth::int4 FROM unnest($2, $3, $4) WITH ORDINALITY q (type, id, name, nth), LATERAL (
        SELECT type, id, name, due, body FROM quark.reminder
        WHERE cluster = $1 AND type = q.type AND id = q.id AND key = quark.index_key(q.name) OFFSET 0) found";

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![column(batch, |(_, Self(name))| name.as_bytes())]
    }
}

pub(super) struct KeyLookup(pub(super) Text);

impl Lookup for KeyLookup {
    const SQL: &str = "SELECT * FROM quark.read_keys($1, $2, $3, $4)";

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![column(batch, |(_, Self(name))| name.as_bytes())]
    }
}

/// Asks for the names of so many keys.
pub(super) struct NamesLookup(pub(super) usize);

impl Lookup for NamesLookup {
    const SQL: &str = "SELECT * FROM quark.read_key_names($1, $2, $3, $4)";

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![column(batch, |(_, Self(most))| signed(*most))]
    }
}

pub(super) struct DueLookup(pub(super) SystemTime, pub(super) PageSize);

impl Lookup for DueLookup {
    const SQL: &str = "SELECT * FROM quark.read_due($1, $2, $3, $4, $5, $6, $7)";

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![
            column(batch, |(_, Self(now, _))| to_millis(*now)),
            column(batch, |(_, Self(_, size))| signed(size.queues)),
            column(batch, |(_, Self(_, size))| signed(size.each)),
            column(batch, |(_, Self(_, size))| signed(size.bytes)),
        ]
    }
}

pub(super) struct QueueLookup {
    pub(super) queue: Queue,
    pub(super) after: u64,
    pub(super) most: usize,
}

impl Lookup for QueueLookup {
    const SQL: &str = "SELECT page.*, nth::int4
        FROM unnest($2, $3, $4, $5, $6, $7, $8) WITH ORDINALITY q (type, id, part, name, after, most, room, nth),
        quark.read_queue($1, type, id, part, name, after, most, room) page";
    const BYTES: usize = PAGE_BYTES / 16;

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        // The pages share the room, and each has one message at least.
        let room = signed(MAX_LIST_BYTES / batch.len());
        vec![
            column(batch, |(actor, _)| i32::from(actor.partition())),
            column(batch, |(_, lookup)| lookup.queue.name().as_bytes()),
            column(batch, |(_, lookup)| signed(lookup.after)),
            column(batch, |(_, lookup)| signed(lookup.most)),
            column(batch, |_| room),
        ]
    }
}

/// Asks for the job with this id or, if that is empty, for the first.
pub(super) struct JobLookup(pub(super) Vec<u8>);

impl Lookup for JobLookup {
    const SQL: &str = "SELECT quark.packed(j, true), nth::int4
        FROM unnest($2, $3, $4) WITH ORDINALITY q (a_type, a_id, its_id, nth), quark.read_job($1, a_type, a_id, its_id) j";
    const BYTES: usize = PAGE_BYTES / 16;

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![column(batch, |(_, Self(id))| &id[..])]
    }
}

/// Asks for a page of the jobs at one stage.
pub(super) struct StageLookup {
    pub(super) stage: Stage,
    pub(super) is_reversed: bool,
    pub(super) after: i64,
    pub(super) most: i64,
}

impl Lookup for StageLookup {
    const SQL: &str = "SELECT quark.packed(j, false), nth::int4
        FROM unnest($2, $3, $4, $5, $6, $7) WITH ORDINALITY q (a_type, a_id, its_stage, is_reversed, after, most, nth),
        quark.jobs_of_actor($1, a_type, a_id, its_stage, is_reversed, after, most) j";

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![
            column(batch, |(_, lookup)| lookup.stage.as_str()),
            column(batch, |(_, lookup)| lookup.is_reversed),
            column(batch, |(_, lookup)| lookup.after),
            column(batch, |(_, lookup)| lookup.most),
        ]
    }
}

/// Asks for the delayed jobs after the one with this time and number.
pub(super) struct DelayLookup {
    pub(super) due: i64,
    pub(super) number: i64,
    pub(super) most: i64,
}

impl Lookup for DelayLookup {
    const SQL: &str = "SELECT quark.packed(j, false), nth::int4
        FROM unnest($2, $3, $4, $5, $6) WITH ORDINALITY q (a_type, a_id, its_due, its_number, most, nth),
        quark.delays_of_actor($1, a_type, a_id, its_due, its_number, most) j";

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        vec![
            column(batch, |(_, lookup)| lookup.due),
            column(batch, |(_, lookup)| lookup.number),
            column(batch, |(_, lookup)| lookup.most),
        ]
    }
}

pub(super) struct EntryLookup {
    pub(super) job: [u8; 16],
    pub(super) after: u64,
    pub(super) most: usize,
}

impl Lookup for EntryLookup {
    const SQL: &str =
        "SELECT record_send((position, kind, name, number, sent, due, value, error, note)), nth::int4
        FROM unnest($2, $3, $4, $5, $6, $7) WITH ORDINALITY q (type, id, job, after, most, room, nth),
        quark.read_entries($1, type, id, job, after, most, room) page";
    const BYTES: usize = PAGE_BYTES / 16;

    fn columns(batch: &[(ActorKey, Self)]) -> Vec<Column<'_>> {
        // The pages share the room, and each has one entry at least.
        let room = signed(MAX_LIST_BYTES / batch.len());
        vec![
            column(batch, |(_, lookup)| &lookup.job[..]),
            column(batch, |(_, lookup)| signed(lookup.after)),
            column(batch, |(_, lookup)| signed(lookup.most)),
            column(batch, |_| room),
        ]
    }
}

fn column<'a, L, T: Send + 'a>(batch: &'a [L], value: impl Fn(&'a L) -> T) -> Column<'a>
where
    Vec<T>: Parameter,
{
    Box::new(batch.iter().map(value).collect::<Vec<_>>())
}

type Waiting<L> = Batches<(ActorKey, L), Result<Vec<Row>>>;

pub(super) struct Lookups<L> {
    links: Arc<Links>,
    cluster: String,
    batches: Mutex<Waiting<L>>,
}

impl<L: Lookup> Lookups<L> {
    pub(super) fn new(links: Arc<Links>, cluster: &str) -> Arc<Self> {
        Arc::new(Self { links, cluster: cluster.to_owned(), batches: Mutex::default() })
    }

    /// Returns the rows of one lookup. Its statement begins after this call, so it sees all that was stored before.
    pub(super) async fn read(self: &Arc<Self>, actor: ActorKey, lookup: L) -> Result<Vec<Row>> {
        // The server refuses such a text, and would fail the whole batch for it. So it has no rows of this actor.
        if actor.actor_type.contains('\0') || actor.actor_id.contains('\0') {
            return Ok(Vec::new());
        }
        let (answered, needs_sender) = self.batches().add((actor, lookup), 1);
        if needs_sender {
            tokio::spawn(self.clone().send_waiting());
        }
        answered
            .await
            .unwrap_or_else(|_| Err(Error::new(ErrorKind::StorageUnavailable, "the read was cut off")))
    }

    async fn send_waiting(self: Arc<Self>) {
        loop {
            let Some((batch, answers)) = self.batches().take(|_| L::BYTES) else { return };
            match self.send(&batch).await {
                Ok(rows) => {
                    answers.into_iter().zip(rows).for_each(|(answer, rows)| drop(answer.send(Ok(rows))));
                }
                Err(error) => answers.into_iter().for_each(|answer| drop(answer.send(Err(error.clone())))),
            }
        }
    }

    async fn send(&self, batch: &[(ActorKey, L)]) -> Result<Vec<Vec<Row>>> {
        let mut columns: Vec<Column<'_>> = vec![
            Box::new(self.cluster.as_str()),
            column(batch, |(actor, _)| actor.actor_type.as_str()),
            column(batch, |(actor, _)| actor.actor_id.as_str()),
        ];
        columns.extend(L::columns(batch));
        let values: Vec<&dyn Parameter> = columns.iter().map(|column| &**column as _).collect();
        let mut found: Vec<_> = batch.iter().map(|_| Vec::new()).collect();
        for row in self.links.reads().read(L::SQL, &values).await? {
            let nth: i32 = row.try_get("nth").map_err(PostgresError::from)?;
            let rows = found.get_mut((nth as usize).wrapping_sub(1));
            rows.ok_or_else(|| PostgresError::unreadable("answer"))?.push(row);
        }
        Ok(found)
    }

    fn batches(&self) -> MutexGuard<'_, Waiting<L>> {
        self.batches.lock().expect("no panic while locked")
    }
}
