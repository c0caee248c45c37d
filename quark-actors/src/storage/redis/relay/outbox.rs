//! The commands that move messages out of the outboxes of one partition. No I/O.

use bytes::Bytes;
use quark_core::{RedisCommand, RedisValue};

use super::super::job_steps::JobStep;
use super::super::listing::items;
use super::super::script::{Part, Script, Table, flag, text};
use super::super::{commits, mail_format};

/// The most that one read takes from the outboxes of a partition. Lua's `unpack` takes fewer than 8,000 values.
const MAX_MESSAGES: usize = 512;
const MAX_BYTES: usize = 512 << 10;

/// Outboxes of one partition that are still to be emptied.
pub(super) struct Outboxes {
    source: u16,
    targets: Vec<u16>,
    /// The last number at the time of the first read. Later messages are left to the relay of their own commit.
    limit: Bytes,
}

/// The front of an outbox.
pub(super) struct Front {
    source: u16,
    target: u16,
    entries: Vec<Bytes>,
    parcels: Vec<Bytes>,
}

impl Outboxes {
    pub(super) fn new(source: u16, targets: Vec<u16>) -> Self {
        Self { source, targets, limit: Bytes::new() }
    }

    pub(super) fn source(&self) -> u16 {
        self.source
    }

    pub(super) fn is_done(&self) -> bool {
        self.targets.is_empty()
    }

    /// Leaves all of them to a later relay.
    pub(super) fn give_up(&mut self) {
        self.targets.clear();
    }

    /// Leaves the outbox of a front to a later relay, if it is one of these.
    pub(super) fn skip(&mut self, front: &Front) {
        if self.source == front.source {
            self.targets.retain(|target| *target != front.target);
        }
    }

    pub(super) fn read(&self, cluster: &str) -> RedisCommand {
        let mut script = Script::on(cluster, Part::Take, self.source, Table::Mail);
        script.arguments([self.limit.clone(), text(MAX_MESSAGES), text(MAX_BYTES)]);
        script.arguments(self.targets.iter().map(|target| mail_format::hex(*target).into())).command()
    }

    /// Takes the result of [`read`](Self::read), and is then done with the outboxes that have nothing else.
    pub(super) fn fronts(&mut self, read: &RedisValue) -> Option<Vec<Front>> {
        let [RedisValue::Bytes(limit), RedisValue::Integer(done), RedisValue::List(found)] = items(read)?
        else {
            return None;
        };
        self.limit = limit.clone();
        self.targets = self.targets.get(usize::try_from(*done).ok()?..)?.to_vec();
        let mut fronts = Vec::<Front>::new();
        for message in found {
            let [RedisValue::Bytes(entry), RedisValue::Bytes(parcel)] = items(message)? else { return None };
            let (target, _) = mail_format::parse_outbox_entry(entry)?;
            if fronts.last().is_none_or(|front| front.target != target) {
                fronts.push(Front { source: self.source, target, entries: Vec::new(), parcels: Vec::new() });
            }
            let front = fronts.last_mut()?;
            front.entries.push(entry.clone());
            front.parcels.push(parcel.clone());
        }
        Some(fronts)
    }
}

impl Front {
    /// Returns the one script that appends all these messages; `None` if one of them is unreadable.
    pub(super) fn push(&self, cluster: &str) -> Option<RedisCommand> {
        let mut script = Script::on(cluster, Part::Push, self.target, Table::Mail);
        let has_jobs = self.parcels.iter().any(JobStep::is_parcel);
        script.arguments([mail_format::hex(self.source).into(), flag(has_jobs)]);
        for (entry, parcel) in self.entries.iter().zip(&self.parcels) {
            script.arguments([mail_format::parse_outbox_entry(entry)?.1]);
            if let Some(step) = JobStep::of_parcel(parcel) {
                step.add_to(&mut script)?;
            } else {
                let (to, queue, message) = mail_format::parse_parcel(parcel.clone())?;
                commits::append(&mut script, &to, &queue, &message);
            }
        }
        Some(script.command())
    }

    /// Returns the command that deletes exactly these messages from the outbox.
    pub(super) fn forget(&self, cluster: &str) -> RedisCommand {
        Script::on(cluster, Part::Forget, self.source, Table::Mail).arguments(self.entries.clone()).command()
    }
}
