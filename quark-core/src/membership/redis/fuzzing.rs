//! Fuzz targets for Redis: channel messages and responses.

use ::redis::{RedisError, Value};

pub(crate) use crate::clients::redis::connection::fuzzing::read_slots_and_redirects;
use crate::clients::redis::store_error::StoreError;
use crate::membership::shared_rows::subscription::ChannelEvents;
use crate::types::names::SiloId;

/// Channel messages, one per line.
pub(crate) fn redis_channels(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let mut events = ChannelEvents::default();
    text.split('\n').for_each(|payload| events.add(payload));
    for line in text.split('\n').take(1_000) {
        let fields: Vec<_> = line.splitn(3, ':').collect();
        if let ["suspect", incarnation, id] = fields[..]
            && let (Ok(incarnation), Ok(id)) = (incarnation.parse(), SiloId::new(id))
        {
            assert!(events.suspected.contains(&(id, incarnation)), "{line}");
        }
    }
    let mut repeated = ChannelEvents::default();
    events.joined.iter().for_each(|id| repeated.add(&format!("join:{id}")));
    events.left.iter().for_each(|id| repeated.add(&format!("leave:{id}")));
    events
        .suspected
        .iter()
        .for_each(|(id, incarnation)| repeated.add(&format!("suspect:{incarnation}:{id}")));
    assert!(
        repeated.joined == events.joined
            && repeated.left == events.left
            && repeated.suspected == events.suspected
    );
    assert!(
        [events.joined.len(), events.left.len(), events.suspected.len()].iter().all(|count| *count <= 1_024)
    );
}

/// A raw response to `CLUSTER SLOTS`, or an error, which may be a redirect.
pub(crate) fn redis_answers(bytes: &[u8]) {
    let Ok(value) = ::redis::parse_redis_value(bytes) else { return };
    read_slots_and_redirects(&value);
    if let Value::ServerError(error) = value {
        let error = StoreError::from(RedisError::from(error));
        let _ = (error.is_permanent(), error.is_disconnect());
        assert!(!error.to_string().is_empty());
    }
}
