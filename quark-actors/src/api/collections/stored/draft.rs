//! Turns the lines that an import has for one actor into a commit. No I/O.

use std::collections::HashSet;
use std::time::SystemTime;

use quark_core::{Error, ErrorKind, Result, Text};

use super::line::{Content, ImportOutcome};
use crate::storage::commit::{Commit, Found, RecordChange, RowChange, StateChange};
use crate::storage::{ActorKey, Reminder, ReminderChange, Tag, whole_millis};
use crate::values::collection_rows::{Collection, Edits, Index, Item, Kind, MapKey};

/// Stands for the silo in imported records.
const WRITER: &str = "quark-state";

/// Pairs, by their map and key, and reminders.
#[derive(Default)]
pub(super) struct Stored {
    pairs: HashSet<(String, MapKey)>,
    reminders: HashSet<String>,
}

impl Stored {
    pub(super) fn new(pairs: HashSet<(String, MapKey)>, reminders: HashSet<String>) -> Self {
        Self { pairs, reminders }
    }
}

pub(super) struct Draft {
    actor: ActorKey,
    replace: bool,
    expects: Option<Tag>,
    /// `None` while the actor has no state.
    record: Option<Head>,
    state: StateChange,
    edits: Edits,
    reminders: Vec<RowChange>,
    /// What the earlier lines have named.
    named: Stored,
}

/// A record without its state.
struct Head {
    encoding: Text,
    silo: Text,
    written: SystemTime,
}

impl Draft {
    pub(super) fn new(actor: ActorKey, found: Found, replace: bool) -> Result<Self> {
        let expects = found.head().map(|head| head.tag);
        let (record, life) = match found {
            Found::Record(record, life) => {
                (Some(Head { encoding: record.encoding, silo: record.silo, written: record.written }), life)
            }
            Found::Nothing | Found::Tombstone { .. } => (None, None),
        };
        let (state, edits) = (StateChange::Keep, Edits::new(Index::of(life)?));
        Ok(Self {
            actor,
            replace,
            expects,
            record,
            state,
            edits,
            reminders: Vec::new(),
            named: Stored::default(),
        })
    }

    pub(super) fn index(&self) -> &Index {
        self.edits.index()
    }

    pub(super) fn has_map(&self, name: &str) -> bool {
        matches!(self.index().find(name, Kind::Map), Ok(Some(_)))
    }

    /// Adds a line. `stored` has what of the lines exists. `keeps_collections` leaves logs and maps as they are.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the line cannot be imported. The draft is then of no further use.
    pub(super) fn add(
        &mut self,
        content: &Content,
        stored: &Stored,
        keeps_collections: bool,
    ) -> Result<ImportOutcome> {
        if let Content::Entry { encoding, .. } | Content::Pair { encoding, .. } = content {
            self.check_encoding(encoding)?;
        }
        let is_written = match content {
            Content::State { encoding, schema, data } => {
                let encoding = Text::from(encoding.as_str());
                let state =
                    StateChange::Set { encoding: encoding.clone(), schema: *schema, data: data.clone() };
                return Ok(self.set_state(encoding, state));
            }
            Content::Reminder(reminder) => self.set_reminder(reminder, stored)?,
            _ if keeps_collections => false,
            Content::Log { log, start } => {
                let is_new = self.begin(log, Kind::Log)?;
                if is_new {
                    self.edits.begin_at(log, *start)?;
                }
                is_new
            }
            Content::Map { map } => self.begin(map, Kind::Map)?,
            Content::Entry { log, position, item, .. } => self.append(log, *position, item)?,
            Content::Pair { map, key, item, .. } => self.set_pair(map, key, item, stored)?,
        };
        Ok(if is_written { ImportOutcome::Written } else { ImportOutcome::Kept })
    }

    /// Returns `None` if nothing has changed.
    pub(super) fn into_commit(mut self) -> Option<Commit> {
        let (Head { silo, written, .. }, items) = (self.record?, self.edits.take());
        // A reminder alone leaves the time of the last write as it is.
        let written = if items.is_some() || self.state != StateChange::Keep {
            whole_millis(SystemTime::now())
        } else if self.reminders.is_empty() {
            return None;
        } else {
            written
        };
        let record =
            RecordChange { expects: self.expects, tag: Tag::random(), silo, written, state: self.state };
        let rows = items
            .map(|items| RowChange::Items(items.into_write()))
            .into_iter()
            .chain(self.reminders)
            .collect();
        Some(Commit { actor: self.actor, record: Some(record), conditions: Vec::new(), rows })
    }

    fn set_state(&mut self, encoding: Text, state: StateChange) -> ImportOutcome {
        let verdict = match &self.record {
            None => ImportOutcome::Written,
            Some(_) if self.replace => ImportOutcome::Replaced(
                self.index().collections().iter().map(|collection| collection.name().to_owned()).collect(),
            ),
            Some(record) if record.silo != WRITER => return ImportOutcome::Foreign,
            Some(_) => return ImportOutcome::Kept,
        };
        self.record = Some(Head { encoding, silo: WRITER.into(), written: SystemTime::now() });
        self.state = state;
        verdict
    }

    fn set_reminder(&mut self, reminder: &Reminder, stored: &Stored) -> Result<bool> {
        let name = reminder.name.to_string();
        if !self.replace && (stored.reminders.contains(&name) || !self.named.reminders.insert(name)) {
            return Ok(false);
        }
        self.check_state("the reminder")?;
        self.reminders.push(RowChange::Reminder(ReminderChange::Set(reminder.clone())));
        Ok(true)
    }

    /// Returns true if the collection is yet to be created.
    fn begin(&mut self, name: &str, kind: Kind) -> Result<bool> {
        self.check_state(name)?;
        if self.replace {
            self.edits.remove(name);
        }
        Ok(self.index().find(name, kind)?.is_none())
    }

    fn append(&mut self, log: &str, position: u64, item: &Item) -> Result<bool> {
        self.check_state(log)?;
        match self.index().find(log, Kind::Log)?.map(Collection::positions).unwrap_or_default().end {
            end if position < end => Ok(false),
            end if position == end => self.edits.append(log, item).map(|_| true),
            end => Err(Error::invalid("position", position, &format!("the log {log} goes on at {end}"))),
        }
    }

    fn set_pair(&mut self, map: &str, key: &MapKey, item: &Item, stored: &Stored) -> Result<bool> {
        self.check_state(map)?;
        let pair = (map.to_owned(), key.clone());
        if !self.replace && (stored.pairs.contains(&pair) || !self.named.pairs.insert(pair)) {
            return Ok(false);
        }
        self.edits.set(map, key, Some(item)).map(|()| true)
    }

    fn check_state(&self, what: &str) -> Result<()> {
        if self.record.is_some() {
            return Ok(());
        }
        let ActorKey { actor_type, actor_id } = &self.actor;
        let message = format!("there is no state of {actor_type}/{actor_id}, to which {what} belongs");
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }

    fn check_encoding(&self, given: &str) -> Result<()> {
        let Some(Head { encoding, .. }) = self.record.as_ref().filter(|record| record.encoding != given)
        else {
            return Ok(());
        };
        let ActorKey { actor_type, actor_id } = &self.actor;
        let message =
            format!("encoding='{given}': the state of {actor_type}/{actor_id} has the encoding {encoding}");
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }
}
