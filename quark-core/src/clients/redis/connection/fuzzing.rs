//! Fuzz target for responses of cluster nodes.

use ::redis::Value;

use super::cluster::parse_redirect;
use super::cluster_slots::SlotMap;
use crate::types::endpoint::Endpoint;

/// Parses a response as the slots of a cluster or as a redirect.
pub(crate) fn read_slots_and_redirects(value: &Value) {
    let queried: Endpoint = "asked:1".parse().unwrap();
    if let Value::ServerError(error) = value
        && let Some(redirect) = parse_redirect(error, &queried)
    {
        assert_eq!(redirect.node.to_string().parse::<Endpoint>().unwrap(), redirect.node);
    }
    let Ok(ranges) = ::redis::from_redis_value::<Vec<Vec<Value>>>(value.clone()) else { return };
    let slots = SlotMap::parse(ranges, &queried);
    let primaries = slots.primaries();
    for slot in [0, 1, 16_383, u16::MAX] {
        assert!(slots.owner(slot).is_none_or(|owner| primaries.contains(owner)));
    }
}
