//! Parses the rows of silos. Counts those that cannot be read, and logs each id once.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::membership::failure_detector::SiloRow;
use crate::silo_info::SiloInfo;
use crate::telemetry::MEMBERSHIP;
use crate::types::names::SiloId;

/// Maximum number of ids whose unreadable rows are logged.
const MAX_LOGGED_IDS: usize = 1_024;

#[derive(Default)]
pub(in crate::membership) struct UnreadableRows {
    count: AtomicU64,
    logged: Mutex<HashSet<SiloId>>,
}

impl UnreadableRows {
    pub(in crate::membership) fn parse(&self, id: &SiloId, json: &str) -> SiloRow {
        match SiloInfo::from_json(json) {
            Ok(info) if info.silo_id == *id => SiloRow::Readable(Arc::new(info)),
            Ok(_) => self.record(id, "it is the row of another silo"),
            Err(error) => self.record(id, error.message()),
        }
    }

    pub(in crate::membership) fn record(&self, id: &SiloId, reason: &str) -> SiloRow {
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let mut logged = self.logged.lock().expect("no panic while locked");
        if logged.len() < MAX_LOGGED_IDS && logged.insert(id.clone()) {
            tracing::warn!(target: MEMBERSHIP, silo = %id, error = reason, count, "silo row skipped: it cannot be read");
        }
        SiloRow::Unreadable
    }
}
