//! Fuzz targets for basic types: envelopes, silo rows, membership URLs, endpoints and traces.

use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;

use crate::membership::{MembershipUrl, View};
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::types::endpoint::Endpoint;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind};
use crate::types::names::SiloId;
use crate::types::trace_context;

/// Checks that an error does not quote a long input in full.
fn check_length(error: &Error) {
    assert!(error.message().len() <= 1_024, "{} bytes: {error}", error.message().len());
}

pub(super) fn envelope(bytes: &[u8]) {
    let envelope = match Envelope::decode(bytes) {
        Ok(envelope) => envelope,
        Err(error) => return check_length(&error),
    };
    assert_eq!(Envelope::decode(envelope.encode()).unwrap(), envelope);
    if let Err(error) = envelope.clone().into_result() {
        let passed_on = envelope.into_response(Err(error.clone())).into_result().unwrap_err();
        assert_eq!(passed_on.kind(), error.kind());
        assert_eq!(passed_on.delivered(), error.delivered());
        assert_eq!(passed_on.is_retryable(), error.is_retryable());
        assert!(error.message().starts_with(passed_on.message()));
    }
}

pub(super) fn silo_info(bytes: &[u8]) {
    let Ok(json) = std::str::from_utf8(bytes) else { return };
    match SiloInfo::from_json(json) {
        Ok(info) => {
            assert_eq!(SiloInfo::from_json(&info.to_json()).unwrap(), info);
            check_view(info);
        }
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Protocol);
            check_length(&error);
        }
    }
}

/// Checks that every actor has an owner, and that all other silos follow as next owners, whatever drain the silo
/// announces.
fn check_view(mut info: SiloInfo) {
    info.virtual_nodes = info.virtual_nodes.min(20);
    info.status = SiloStatus::Active;
    let mut other = SiloInfo::new(SiloId::new("other").unwrap(), info.endpoint.clone());
    other.virtual_nodes = 7;
    let types = info.actor_types.iter().flatten().map(String::as_str).chain(["A", "Other"]);
    let types: Vec<_> = types.take(3).map(str::to_owned).collect();
    let view = View::new(1, [Arc::new(info), Arc::new(other)]);
    for actor_type in types {
        let ring = view.ring(&actor_type);
        let owner = view.owner(&actor_type, "1").unwrap();
        assert_eq!(view.successors(&actor_type, "1", 9).first(), Some(owner));
        assert_eq!(view.next_owners(&actor_type, "1", 9).len(), ring.len() - 1);
        assert_eq!(ring.shares().iter().sum::<f64>(), 1.0);
    }
}

/// Checks that parsing the printed form gives an equal value.
fn check_round_trip<T: FromStr<Err = Error> + ToString + PartialEq + Debug>(value: &T) {
    assert_eq!(value.to_string().parse::<T>().unwrap(), *value);
}

pub(super) fn endpoint(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    match Endpoint::parse("listen", text) {
        Ok(endpoint) => {
            check_round_trip(&endpoint);
            assert!(!(endpoint.is_wildcard() && endpoint.is_loopback()));
        }
        Err(error) => {
            assert!(error.message().starts_with("listen="));
            check_length(&error);
        }
    }
    // A silo's row contains the host as a separate field.
    if let Ok(endpoint) = Endpoint::new(text, 1) {
        check_round_trip(&endpoint);
    }
}

/// The input is either a URL, or three lines that are combined with a password to form several URLs.
pub(super) fn membership_url(bytes: &[u8]) {
    const PASSWORD: &str = "s3cReT";
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let lines: Vec<_> = text.split('\n').collect();
    let [scheme, before, after] = lines[..] else { return plain_url(text) };
    // Skips inputs that contain the password themselves, or a question mark that would put the password in an option.
    if text.contains(PASSWORD) || scheme.contains('?') || before.contains('?') {
        return;
    }
    // `static://` and `memory://` URLs have no passwords: there, `PASSWORD` is part of the name of a silo or a store.
    let knows_passwords =
        |url: &String| !["static://", "memory://"].iter().any(|known| url.starts_with(known));
    let urls = [
        format!("{scheme}://{before}:{PASSWORD}@{after}"),
        format!("{scheme}:/{before}:{PASSWORD}@{after}"),
        format!("{scheme}{before}:{PASSWORD}@{after}"),
        format!("{scheme}://{before}?sentinel_password={PASSWORD}&{after}"),
    ];
    for url in urls.iter().filter(|url| knows_passwords(url)) {
        let shown = match url.parse::<MembershipUrl>() {
            Ok(url) => format!("{url} {url:?}"),
            Err(error) => format!("{error} {error:?}"),
        };
        assert!(!shown.contains(PASSWORD), "{url} is shown as {shown}");
        plain_url(url);
    }
}

fn plain_url(text: &str) {
    match text.parse::<MembershipUrl>() {
        Ok(MembershipUrl::Redis(url)) if url.has_password() => {
            // Everything but the password survives printing.
            let url = MembershipUrl::Redis(url);
            assert_eq!(url.to_string().parse::<MembershipUrl>().unwrap().to_string(), url.to_string());
        }
        Ok(url @ MembershipUrl::Postgres(_)) => {
            assert_eq!(url.to_string().parse::<MembershipUrl>().unwrap().to_string(), url.to_string());
        }
        Ok(url) => check_round_trip(&url),
        Err(error) => {
            assert!(error.message().starts_with("membership="), "{error}");
            check_length(&error);
        }
    }
}

pub(super) fn traceparent(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    match trace_context::check(text) {
        Ok(()) if text.is_empty() => {}
        Ok(()) => {
            let fields: Vec<_> = text.splitn(5, '-').collect();
            assert_eq!(
                fields[..4].iter().map(|field| field.len()).collect::<Vec<_>>(),
                [2, 32, 16, 2],
                "{text}"
            );
            let number = |field: &str| u128::from_str_radix(field, 16).unwrap();
            assert!(number(fields[0]) != 0xFF && number(fields[1]) != 0 && number(fields[2]) != 0, "{text}");
            assert!(fields.len() == 4 || number(fields[0]) != 0, "{text}");
        }
        Err(error) => check_length(&error),
    }
}
