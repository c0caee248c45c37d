//! The store's side of the transactions of applications. `schema.sql` has the other.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::postgres::{Access, Parameter, record_literal};
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result};
use tokio::time::Instant;

use super::batch::Batch;
use super::{PostgresStore, new_starts, rows};
use crate::storage::commit::{Commit, TransactionStore};
use crate::storage::new_starts::NewStarts;
use crate::storage::queues::{MessageId, Queue, StoredMessage};
use crate::storage::transactions::{HandedRequest, Intake, SqlError, Transaction};
use crate::storage::{ActorKey, to_millis};

/// One statement, because a silo may move the message meanwhile.
const HANDED_IN: &str = "SELECT place, id, NULL::bytea, sent, version, due, ''::bytea, body FROM quark.message WHERE id = $5 AND (
    queue + 0 = quark.intake($1) AND sender = convert_to($2, 'UTF8') AND note = convert_to($3, 'UTF8')
    OR queue + 0 = (SELECT number FROM quark.queue WHERE cluster = $1 AND part = $4 AND type = $2 AND id = $3 AND key = 'transactions'))";
const REQUESTS: &str =
    "SELECT convert_from(sender, 'UTF8'), convert_from(note, 'UTF8'), place, body FROM quark.message
    WHERE queue = quark.intake($1 || $4::text) AND queue < 0
        AND ($2::text IS NULL OR sender = convert_to($2, 'UTF8') AND note = convert_to($3, 'UTF8'))
    ORDER BY place LIMIT 32";
const OLDEST_SCHEDULE_CHANGE: &str =
    "SELECT $2::text, $3::text, place, body FROM quark.oldest_schedule_change($1, $2, $3)";
const REMOVE_REQUESTS: &str = "quark.remove_requests($1 || $2::text, $3::text::int8[])";
const START_TASKS: &str = "quark.store_starts($1, $2, $3, $4, $5, NULL, NULL, NULL, $6)";
/// The code with which the store refuses a commit that has joined a transaction.
const REFUSED: &str = "QK002";

impl TransactionStore for PostgresStore {
    fn has_intake(&self) -> BoxFuture<'static, Result<bool>> {
        self.run(|store| async move {
            let found = store.read("SELECT quark.has_intake($1)", &[]).await?;
            found.first().map_or(Ok(false), |row| rows::field(row, 0))
        })
    }

    fn intake_seen_empty(&self) -> Option<Instant> {
        self.0.ready_tasks.intake_seen_empty()
    }

    fn admit(&self, only: Option<ActorKey>) -> BoxFuture<'static, Result<Vec<ActorKey>>> {
        self.run(|store| async move {
            let (sql, cluster) = ("SELECT * FROM quark.admit($1, $2, $3)", store.cluster.as_str());
            let (of, id) =
                only.as_ref().map(|actor| (actor.actor_type.as_str(), actor.actor_id.as_str())).unzip();
            store
                .links
                .write(Access::DurableWrite, sql, &[&cluster, &of, &id])
                .await?
                .iter()
                .map(rows::actor)
                .collect()
        })
    }

    fn handed_in(&self, actor: ActorKey, id: MessageId) -> BoxFuture<'static, Result<Option<StoredMessage>>> {
        self.run(move |store| async move {
            let (part, id) = (i32::from(actor.partition()), id.0.to_be_bytes());
            let values: [&dyn Parameter; 4] =
                [&actor.actor_type.as_str(), &actor.actor_id.as_str(), &part, &&id[..]];
            let found = store.read(HANDED_IN, &values).await?;
            found.first().map(|row| rows::message(row, &Queue::TRANSACTIONS)).transpose()
        })
    }

    fn requests(
        &self,
        intake: Intake,
        only: Option<ActorKey>,
    ) -> BoxFuture<'static, Result<Vec<HandedRequest>>> {
        self.run(move |store| async move {
            let (of, id) =
                only.as_ref().map(|actor| (actor.actor_type.as_str(), actor.actor_id.as_str())).unzip();
            let request = |row| {
                let body = Bytes::copy_from_slice(rows::field(row, 3)?);
                Ok(HandedRequest::new(rows::actor(row)?, rows::field(row, 2)?, body))
            };
            let rows = match (intake, &only) {
                (Intake::Schedules, Some(_)) => store.read(OLDEST_SCHEDULE_CHANGE, &[&of, &id]).await?,
                _ => store.read(REQUESTS, &[&of, &id, &suffix(intake)]).await?,
            };
            rows.iter().map(request).collect()
        })
    }

    fn remove_requests(
        &self,
        intake: Intake,
        requests: Vec<HandedRequest>,
    ) -> BoxFuture<'static, Result<()>> {
        self.run(move |store| async move {
            let places: Vec<_> = requests.iter().map(|request| request.place().to_string()).collect();
            let (cluster, places) = (store.cluster.as_str(), format!("{{{}}}", places.join(",")));
            let values: [&dyn Parameter; 3] = [&cluster, &suffix(intake), &places.as_str()];
            store.links.write(Access::DurableWrite, REMOVE_REQUESTS, &values).await?;
            Ok(())
        })
    }

    fn start_tasks(&self, new: NewStarts, sent: SystemTime) -> BoxFuture<'static, Result<()>> {
        let store = self.0.clone();
        Box::pin(async move {
            let (cluster, tasks, sent) =
                (store.cluster.as_str(), new_starts::records(&new.starts), to_millis(sent));
            let [correlation_id, traceparent, tracestate] = new.trace.each_ref().map(String::as_str);
            let values: [&dyn Parameter; 6] =
                [&cluster, &tasks, &correlation_id, &traceparent, &tracestate, &sent];
            let written = store.links.write(Access::DurableWrite, START_TASKS, &values).await;
            written.map(drop).map_err(|error| store.links.named(&error.into()))
        })
    }

    fn join(
        &self,
        commit: Commit,
        expires: SystemTime,
        with: Transaction,
    ) -> BoxFuture<'static, Result<bool>> {
        let text = self.run(move |store| async move {
            let id = store.id.get_or_try_init(|| store.links.prepare()).await?.as_str();
            let (commits, cluster, expires) = ([&commit], store.cluster.as_str(), to_millis(expires));
            let batch = Batch::new(&commits, false);
            let values = batch.turn(&cluster, &expires);
            Ok(record_literal(&[&[&id as &dyn Parameter][..], &values].concat()))
        });
        Box::pin(async move { with.commit(text.await?).await?.map_or(Ok(true), judged) })
    }
}

/// Returns what follows the name of the cluster in that of an intake.
fn suffix(intake: Intake) -> &'static str {
    match intake {
        Intake::Signals => " signals",
        Intake::Schedules => " schedules",
    }
}

/// Returns false for a refusal of the store, and else the error of the turn.
fn judged(SqlError { code, message }: SqlError) -> Result<bool> {
    let (kind, delivered) = match code.as_deref().map(|code| (code, code.get(..2).unwrap_or_default())) {
        Some((REFUSED, _)) => return Ok(false),
        // The connection or the server has ended, perhaps after the commit.
        None | Some(("40003", _) | (_, "08" | "57" | "58" | "XX")) => {
            (ErrorKind::StorageUnavailable, Delivered::Unknown)
        }
        // A deadlock, a lack of resources, a lock, or a server that only reads.
        Some(("25006", _) | (_, "40" | "53" | "55")) => (ErrorKind::StorageUnavailable, Delivered::No),
        Some(_) => (ErrorKind::HandlerFailed, Delivered::No),
    };
    Err(Error::new(kind, format!("the commit of an atomic method has failed: {message}"))
        .with_delivered(delivered))
}
