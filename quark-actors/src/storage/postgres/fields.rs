//! Reads the records that the server's `record_send` returns. No I/O.
//!
//! A job has 38 fields. As columns, each would cost the server and the driver several times as much, for every row and every statement.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::postgres::{PostgresError, Row};
use quark_core::{Result, Text};

use super::rows;
use crate::storage::jobs::{EntryKey, FoundTask, JobId, JobRow, JobStart, JobState, StoredEntry, WholeJob};
use crate::storage::queues::{MessageId, Queue};
use crate::storage::{ActorKey, from_millis};

/// The fields of a record that are yet to be read. A field that is null counts as empty, or as zero.
///
/// The order of the fields in each struct below is that of the record. After a fault, all further fields are null, and [`Fields::read`]
/// returns the error.
pub(super) struct Fields<'a> {
    rest: &'a [u8],
    fault: Option<&'static str>,
}

impl<'a> Fields<'a> {
    /// Reads the record in the first column of each row.
    pub(super) fn read_all<T>(rows: &'a [Row], read: impl Fn(&mut Self) -> T) -> Result<Vec<T>> {
        let mut all = Vec::with_capacity(rows.len());
        for row in rows {
            all.push(Self::read(&mut rows::field(row, 0)?, &read)?);
        }
        Ok(all)
    }

    /// Reads the fields at the front of `record`, and leaves what follows them.
    pub(super) fn read<T>(record: &mut &'a [u8], read: impl FnOnce(&mut Self) -> T) -> Result<T> {
        let mut fields = Self { rest: record.get(4..).unwrap_or_default(), fault: None };
        let value = read(&mut fields);
        *record = fields.rest;
        fields.fault.map_or(Ok(value), |what| Err(PostgresError::unreadable(what).into()))
    }

    /// Returns the value or, if there is none, records the fault.
    pub(super) fn need<T>(&mut self, what: &'static str, value: Option<T>, otherwise: T) -> T {
        value.unwrap_or_else(|| {
            (self.rest, self.fault) = (&[], self.fault.or(Some(what)));
            otherwise
        })
    }

    /// A field has four bytes of its type, four of its length, which is -1 for null, and then its value.
    fn next(&mut self) -> Option<&'a [u8]> {
        let field =
            self.rest.split_first_chunk().and_then(|(head, rest)| match u64::from_be_bytes(*head) as u32 {
                u32::MAX => Some((None, rest)),
                length => rest.split_at_checked(length as usize).map(|(value, rest)| (Some(value), rest)),
            });
        let value;
        (value, self.rest) = self.need("record", field, (None, &[]));
        value
    }

    /// Reads a number of any size.
    pub(super) fn number_or_null(&mut self) -> Option<i64> {
        let value = self.next()?;
        let number = (value.try_into().map(i64::from_be_bytes))
            .or_else(|_| value.try_into().map(|bytes| i32::from_be_bytes(bytes).into()));
        Some(self.need("number", number.ok(), 0))
    }

    pub(super) fn number<T: TryFrom<i64> + Default>(&mut self) -> T {
        let number = self.number_or_null().unwrap_or(0).try_into().ok();
        self.need("number", number, T::default())
    }

    pub(super) fn time(&mut self) -> Option<SystemTime> {
        self.number_or_null().map(from_millis)
    }

    pub(super) fn flag(&mut self) -> bool {
        self.next() == Some(&[1])
    }

    pub(super) fn text(&mut self) -> Text {
        let Some(value) = self.next() else { return Text::default() };
        self.need("text", str::from_utf8(value).ok(), "").into()
    }

    fn bytes(&mut self) -> Bytes {
        self.next().map(Bytes::copy_from_slice).unwrap_or_default()
    }

    /// Reads `job, type, id`.
    pub(super) fn job_id(&mut self) -> JobId {
        let id = self.next().and_then(|id| id.try_into().ok());
        let id = MessageId(u128::from_be_bytes(self.need("job", id, [0; 16])));
        JobId::new(ActorKey { actor_type: self.text(), actor_id: self.text() }, id)
    }

    /// Reads a result of `quark.packed`, without its values.
    pub(super) fn job(&mut self) -> JobRow {
        JobRow {
            id: self.job_id(),
            start: JobStart {
                sender: Queue::named(self.text()),
                sent: from_millis(self.number()),
                method: self.text(),
                encoding: self.text(),
                parent: self.text(),
                priority: self.number(),
                is_task: self.flag(),
                queue: self.text(),
                fairness_key: self.text(),
            },
            state: JobState {
                version: self.number(),
                status: {
                    let status = self.text().parse().ok();
                    self.need("status", status, JobState::default().status)
                },
                holder: self.text(),
                was_claimed: self.flag(),
                is_delayed: self.flag(),
                has_undos: self.flag(),
                is_problem: self.flag(),
                news_read: self.number(),
                wakes: self.time(),
                retry_at: self.time(),
                watched: self.bytes(),
                began: self.time(),
                ended: self.time(),
                attempts: self.number(),
                retries: self.number(),
                waits_for: self.text(),
                error: self.text(),
                replaced_by: self.text(),
                note: self.bytes(),
            },
            number: self.number(),
            is_first: self.flag(),
            news: self.number(),
            verdict: self.number_or_null().map(i64::cast_unsigned),
        }
    }

    /// Reads a result of `quark.packed`, with its values.
    pub(super) fn whole_job(&mut self) -> WholeJob {
        WholeJob { row: self.job(), body: self.bytes(), arguments: self.bytes(), result: self.bytes() }
    }

    /// Reads a result of `quark.packed` that has the values if it has a `body`.
    pub(super) fn task(&mut self) -> FoundTask {
        let row = self.job();
        let Some(body) = self.next().map(Bytes::copy_from_slice) else { return FoundTask::Listed(row) };
        FoundTask::Whole(WholeJob { row, body, arguments: self.bytes(), result: self.bytes() })
    }

    /// Reads `position, kind, name, number, sent, due, value, error, note`.
    pub(super) fn entry(&mut self) -> (u64, StoredEntry) {
        let position = self.number();
        let entry = StoredEntry {
            key: EntryKey { kind: self.text(), name: self.text() },
            number: self.number(),
            sent: from_millis(self.number()),
            due: self.time(),
            value: self.bytes(),
            error: self.text(),
            note: self.bytes(),
        };
        (position, entry)
    }
}
