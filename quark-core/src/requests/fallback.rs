//! Decides what a fallback handler never gets: Quark's own requests, calls with a key, and those through the proxy of an actor.
//! Such a handler is on the ring of each type that no silo runs as actors, so it would otherwise answer for actors whose silos are down.
//!
//! The sender applies the rule, so that its call fails with `NO_SILO` as it would without such a handler. The receiver applies it too, because
//! a sender with a static list does not know what a silo runs. Only the receiver refuses the call of a proxy, because a silo with a fallback
//! does not announce the handlers that it has by name.

use crate::silo_info::SiloInfo;
use crate::types::call_key::CallKey;
use crate::types::envelope::Envelope;
use crate::types::names::{INTERNAL_PREFIX, TYPES_OF_EVERY_SILO};

/// Returns true if a fallback handler may get this request.
#[inline]
pub(crate) fn may_take(request: &Envelope) -> bool {
    !request.to_actor && is_plain(request)
}

/// Returns true unless it is Quark's own, or has a key.
#[inline]
pub(crate) fn is_plain(request: &Envelope) -> bool {
    !request.method_name.starts_with(INTERNAL_PREFIX) && CallKey::split(&request.encoding).is_none()
}

/// Returns true if the request must not be sent to this silo, because only its fallback handler could get it. An entry of a static list
/// does not tell what its silo runs, and is left to decide for itself.
pub(crate) fn bars(silo: &SiloInfo, request: &Envelope) -> bool {
    let actor_type = &*request.actor_type;
    let has_fallback = silo.actor_types.is_none() && !silo.is_original();
    let runs_type =
        TYPES_OF_EVERY_SILO.contains(&actor_type) || silo.actors.iter().any(|run| run == actor_type);
    has_fallback && !runs_type && !is_plain(request)
}

/// Returns the message of the error for a request that only a fallback handler could have got.
pub(crate) fn refusal(request: &Envelope) -> String {
    let what = match CallKey::split(&request.encoding) {
        Some(_) => "a call with a key",
        None if request.to_actor => "a call through an actor's proxy",
        None => &request.method_name,
    };
    format!(
        "no silo runs the actor type {:?}, and a fallback handler does not take {what}",
        &*request.actor_type
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(actor_type: &'static str, method: &'static str, key: Option<CallKey>) -> Envelope {
        let encoding = key.map_or("json".into(), |key| key.behind("json"));
        Envelope {
            actor_type: actor_type.into(),
            method_name: method.into(),
            encoding,
            ..Envelope::default()
        }
    }

    #[test]
    fn a_sender_keeps_only_own_requests_and_keys_from_a_silo_that_has_only_a_fallback_for_them() {
        let mut silo = SiloInfo::new("a".parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        silo.actors = vec!["Cart".to_owned()];
        let barred = [
            request("Account", "quark.take", None),
            request("Account", "deposit", Some(CallKey::given("k"))),
            request("quark.reminders", "quark.soon", None),
        ];
        assert!(barred.iter().all(|request| bars(&silo, request)));
        let allowed = [
            request("Account", "deposit", None),
            request("Cart", "quark.take", None),
            request("Cart", "add", Some(CallKey::made())),
            request("quark.silo", "quark.status", None),
            request("quark.parts", "quark.next", None),
        ];
        assert!(!allowed.iter().any(|request| bars(&silo, request)));
        let listed = SiloInfo { protocol_version: None, ..silo };
        assert!(!barred.iter().any(|request| bars(&listed, request)));
    }
}
