//! Where the requests of each fairness key stand in a line that is longer than one page. The store has them only in the order of their
//! arrival.
//!
//! It is only a guide: a request that has left the line is dropped when its turn comes, and a lost index is read again.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::convert::Infallible;
use std::ops::Bound;

use futures_util::future::try_join_all;
use prost::Message as _;
use quark_core::{Result, Text};

use crate::persist::StoreLink;
use crate::rules::jobs::PlaceEvent;
use crate::storage::ActorKey;
use crate::storage::jobs::{JobsByKey, KeyCursor, Turn};
use crate::storage::queues::Queue;

/// The number of requests that one read brings.
const PAGE: usize = 1_000;

#[derive(Default)]
pub(super) struct WaitingKeys {
    by_key: BTreeMap<String, VecDeque<Request>>,
    /// The position of the last request that was read.
    read_up_to: Option<u64>,
    /// The positions of the requests whose turns were next, by their tickets.
    in_turn: HashMap<String, u64>,
}

#[derive(Clone, Copy)]
pub(super) struct Request {
    position: u64,
    since: i64,
}

impl WaitingKeys {
    /// Returns up to `most` requests whose turns are next.
    pub(super) async fn next_in_turn(
        &mut self,
        link: &StoreLink,
        limit: &ActorKey,
        cursor: &KeyCursor,
        most: usize,
    ) -> Result<Vec<PlaceEvent>> {
        self.read_arrivals(link, limit).await?;
        loop {
            self.in_turn.clear();
            let Ok(next) = cursor.select(0, self, most);
            let read = |(_, request): &(Text, Request)| {
                link.read_queue(limit.clone(), Queue::ASKING, request.position.checked_sub(1), 1)
            };
            let (rows, mut found) = (try_join_all(Vec::from_iter(next.iter().map(read))).await?, Vec::new());
            for ((key, request), mut row) in next.iter().zip(rows) {
                let row = row.pop().filter(|(position, _)| *position == request.position);
                match row.and_then(|(_, row)| PlaceEvent::decode(row.body).ok()) {
                    Some(asked) if asked.turn().key == *key => {
                        self.in_turn.insert(asked.ticket.clone(), request.position);
                        found.push(asked);
                    }
                    _ => self.remove(key, request.position),
                }
            }
            if found.len() == next.len() {
                if self.by_key.is_empty() {
                    // The positions of a line that was empty may begin anew.
                    self.read_up_to = None;
                }
                return Ok(found);
            }
        }
    }

    async fn read_arrivals(&mut self, link: &StoreLink, limit: &ActorKey) -> Result<()> {
        loop {
            let page = link.read_queue(limit.clone(), Queue::ASKING, self.read_up_to, PAGE).await?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            self.read_up_to = Some(*last);
            for (position, row) in page {
                let Ok(asked) = PlaceEvent::decode(row.body) else { continue };
                let Turn { key, since, .. } = asked.turn();
                self.by_key.entry(key.to_string()).or_default().push_back(Request { position, since });
            }
        }
    }

    /// Drops a request of the last [`next_in_turn`](Self::next_in_turn), which has got its slot.
    pub(super) fn serve(&mut self, asked: &PlaceEvent) {
        if let Some(position) = self.in_turn.remove(&asked.ticket) {
            self.remove(&asked.turn().key, position);
        }
    }

    fn remove(&mut self, key: &str, position: u64) {
        let Some(requests) = self.by_key.get_mut(key) else { return };
        if let Ok(at) = requests.binary_search_by_key(&position, |request| request.position) {
            requests.remove(at);
        }
        if requests.is_empty() {
            self.by_key.remove(key);
        }
    }
}

impl JobsByKey for WaitingKeys {
    type Job = (Text, Request);
    type Error = Infallible;

    fn first_from(&self, key: &str) -> std::result::Result<Option<Self::Job>, Infallible> {
        let first = self.by_key.range::<str, _>((Bound::Included(key), Bound::Unbounded)).next();
        Ok(first.and_then(|(key, requests)| Some((key.as_str().into(), *requests.front()?))))
    }

    fn of_key(
        &self,
        key: &Text,
        skipped: usize,
        most: usize,
    ) -> std::result::Result<Vec<Self::Job>, Infallible> {
        let requests = self.by_key.get(key.as_str()).into_iter().flatten().skip(skipped).take(most);
        Ok(requests.map(|request| (key.clone(), *request)).collect())
    }

    fn turn(&self, (key, request): &Self::Job) -> Turn {
        Turn { priority: 0, key: key.clone(), since: request.since }
    }
}
