//! The encoding of the messages that move actors, in protobuf.

use bytes::Bytes;
use prost::Message;
use quark_core::{HashRange, HashRanges, SiloId};

use super::rights::{self, Holder, RingKey};
use crate::persist::StoredState;
use crate::rules::actors::{Luggage, Origin};

#[derive(Clone, PartialEq, Message)]
struct WireHandover {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(bool, tag = "2")]
    leaves: bool,
    /// The first and last position of each range.
    #[prost(fixed32, repeated, tag = "3")]
    ranges: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    elsewhere: Vec<WireHolder>,
    #[prost(message, repeated, tag = "5")]
    arrivals: Vec<WireArrival>,
    /// The part of `ranges` that was claimed.
    #[prost(fixed32, repeated, tag = "6")]
    claimed: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
struct WireHolder {
    #[prost(fixed32, tag = "1")]
    position: u32,
    #[prost(string, tag = "2")]
    actor_id: String,
    #[prost(string, tag = "3")]
    silo: String,
    #[prost(uint64, tag = "4")]
    number: u64,
    #[prost(uint64, tag = "5")]
    incarnation: u64,
}

#[derive(Clone, PartialEq, Message)]
struct WireArrival {
    #[prost(fixed32, tag = "1")]
    position: u32,
    #[prost(string, tag = "2")]
    actor_id: String,
    #[prost(uint64, tag = "3")]
    number: u64,
    #[prost(bytes = "bytes", optional, tag = "4")]
    state: Option<Bytes>,
    /// The version of the state's structure.
    #[prost(uint32, tag = "5")]
    schema: u32,
    /// The ended objects whose interleaved methods go on.
    #[prost(message, repeated, tag = "6")]
    survivors: Vec<WireOrigin>,
}

#[derive(Clone, PartialEq, Message)]
struct WireOrigin {
    #[prost(fixed64, tag = "1")]
    number: u64,
    #[prost(bool, tag = "2")]
    is_deleted: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireReply {
    #[prost(bool, tag = "1")]
    leaves: bool,
    #[prost(uint32, repeated, tag = "2")]
    not_here: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
struct WireRanges {
    #[prost(fixed32, repeated, tag = "1")]
    ranges: Vec<u32>,
}

/// The incarnations of sender and receiver as the sender sees them; 0 if unknown. They precede each request: protobuf reads
/// adjacent messages as one, and skips the fields that a type does not have.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Incarnations {
    #[prost(uint64, tag = "14")]
    pub(super) sender: u64,
    #[prost(uint64, tag = "15")]
    pub(super) receiver: u64,
}

impl Incarnations {
    pub(super) fn before(&self, request: &Bytes) -> Bytes {
        [&self.encode_to_vec(), &request[..]].concat().into()
    }

    pub(super) fn of(request: &Bytes) -> Option<Self> {
        Self::decode(request.clone()).ok()
    }
}

fn pairs(ranges: &HashRanges) -> Vec<u32> {
    ranges.iter().flat_map(|range| [range.first, range.last]).collect()
}

fn from_pairs(pairs: &[u32]) -> HashRanges {
    pairs.as_chunks().0.iter().map(|&[first, last]| HashRange { first, last }).collect()
}

pub(super) fn encode_ranges(ranges: &HashRanges) -> Bytes {
    WireRanges { ranges: pairs(ranges) }.encode_to_vec().into()
}

pub(super) fn decode_ranges(bytes: &Bytes) -> Option<HashRanges> {
    WireRanges::decode(bytes.clone()).ok().map(|message| from_pairs(&message.ranges))
}

pub(super) fn encode_reply(reply: &rights::HandoverReply) -> Bytes {
    WireReply { leaves: reply.leaves, not_here: reply.not_here.clone() }.encode_to_vec().into()
}

pub(super) fn decode_reply(bytes: &Bytes) -> Option<rights::HandoverReply> {
    let WireReply { leaves, not_here } = WireReply::decode(bytes.clone()).ok()?;
    Some(rights::HandoverReply { leaves, not_here })
}

pub(super) fn encode_hand_over(message: &rights::HandoverMessage) -> Bytes {
    let elsewhere = message.elsewhere.iter().map(|((position, id), holder)| WireHolder {
        position: *position,
        actor_id: id.to_string(),
        silo: holder.silo.to_string(),
        incarnation: holder.incarnation,
        number: holder.number,
    });
    let arrivals = message.arrivals.iter().map(|arrival| WireArrival {
        position: arrival.ring_key.0,
        actor_id: arrival.ring_key.1.to_string(),
        number: arrival.number,
        state: arrival.luggage.state.as_ref().map(|state| state.data.clone()),
        schema: arrival.luggage.state.as_ref().map_or(0, |state| state.schema),
        survivors: (arrival.luggage.survivors.iter())
            .map(|origin| WireOrigin { number: origin.number, is_deleted: origin.is_deleted })
            .collect(),
    });
    let message = WireHandover {
        number: message.number,
        leaves: message.leaves,
        ranges: pairs(&message.ranges),
        claimed: pairs(&message.claimed),
        elsewhere: elsewhere.collect(),
        arrivals: arrivals.collect(),
    };
    message.encode_to_vec().into()
}

pub(super) fn decode_hand_over(bytes: &Bytes) -> Option<rights::HandoverMessage> {
    let message = WireHandover::decode(bytes.clone()).ok()?;
    let ring_key = |position, id: String| -> RingKey { (position, id.into()) };
    let elsewhere = message.elsewhere.into_iter().map(|one| {
        let holder =
            Holder { silo: SiloId::new(&one.silo).ok()?, incarnation: one.incarnation, number: one.number };
        Some((ring_key(one.position, one.actor_id), holder))
    });
    let arrivals = message.arrivals.into_iter().map(|one| rights::Arrival {
        ring_key: ring_key(one.position, one.actor_id),
        number: one.number,
        luggage: Luggage {
            state: one.state.map(|data| StoredState { data, schema: one.schema }),
            survivors: (one.survivors.iter())
                .map(|one| Origin { number: one.number, is_deleted: one.is_deleted })
                .collect(),
        },
    });
    Some(rights::HandoverMessage {
        number: message.number,
        leaves: message.leaves,
        ranges: from_pairs(&message.ranges),
        claimed: from_pairs(&message.claimed),
        elsewhere: elsewhere.collect::<Option<_>>()?,
        arrivals: arrivals.collect(),
    })
}
