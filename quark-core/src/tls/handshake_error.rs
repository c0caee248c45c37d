//! Reasons for failed TLS handshakes, worded so that it is clear which side has to act.

use std::io;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error as TlsError, PeerIncompatible};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::types::error::{Error, ErrorKind};

/// Extracts the TLS error from an I/O error; `None` if it is not about TLS.
pub(crate) fn tls_error(error: &io::Error) -> Option<Error> {
    let inner = error.get_ref()?.downcast_ref::<TlsError>()?;
    Some(Error::new(ErrorKind::Unauthenticated, text(inner)))
}

/// The reason why a handshake failed.
#[derive(Debug)]
pub(crate) enum HandshakeError {
    /// The connection broke.
    Broken(Error),
    /// The peer belongs to this cluster, but is not the silo that was dialled.
    WrongPeer(Error),
    /// The peer's certificate has expired or is not valid yet.
    Expired(Error),
    /// Either side refused the other for any other reason.
    Untrusted(Error),
}

impl HandshakeError {
    pub(super) fn of(error: io::Error) -> Self {
        let Some(error_text) = tls_error(&error) else {
            let message = format!("the connection ended during the TLS handshake: {error}");
            return Self::Broken(Error::new(ErrorKind::Unreachable, message));
        };
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(TlsError::InvalidCertificate(problem)) if is_validity_period_error(problem) => {
                Self::Expired(error_text)
            }
            _ => Self::Untrusted(error_text),
        }
    }
}

impl HandshakeError {
    /// Creates the error from an alert number and an optional text, which is all that QUIC reports. `is_local` is true
    /// if this side sent the alert.
    pub(super) fn of_alert(alert: u8, is_local: bool, details: &str) -> Self {
        let alert = AlertDescription::from(alert);
        if !is_local {
            return Self::Untrusted(Error::new(ErrorKind::Unauthenticated, alert_text(alert)));
        }
        let text = match alert {
            AlertDescription::CertificateExpired => certificate(&parse_validity_error(details)),
            AlertDescription::UnknownCA => certificate(&CertificateError::UnknownIssuer),
            AlertDescription::CertificateRequired => text(&TlsError::NoCertificatesPresented),
            _ => unacceptable(details),
        };
        let error = Error::new(ErrorKind::Unauthenticated, text);
        match alert {
            AlertDescription::CertificateExpired => Self::Expired(error),
            _ => Self::Untrusted(error),
        }
    }
}

impl From<HandshakeError> for Error {
    fn from(failed: HandshakeError) -> Self {
        match failed {
            HandshakeError::Broken(error)
            | HandshakeError::WrongPeer(error)
            | HandshakeError::Expired(error)
            | HandshakeError::Untrusted(error) => error,
        }
    }
}

fn is_validity_period_error(problem: &CertificateError) -> bool {
    matches!(
        problem,
        CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. }
    )
}

pub(super) fn text(error: &TlsError) -> String {
    match error {
        TlsError::InvalidCertificate(problem) => certificate(problem),
        TlsError::NoCertificatesPresented => "the peer presents no certificate".to_owned(),
        TlsError::AlertReceived(alert) => alert_text(*alert),
        TlsError::InvalidMessage(_) => "the peer does not speak TLS".to_owned(),
        TlsError::PeerIncompatible(
            PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::Tls13RequiredForQuic,
        ) => "the peer does not speak TLS 1.3".to_owned(),
        other => format!("TLS: {other}"),
    }
}

fn certificate(problem: &CertificateError) -> String {
    match problem {
        CertificateError::Expired => "the peer's certificate has expired".to_owned(),
        CertificateError::ExpiredContext { time, not_after } => format!(
            "the peer's certificate has expired: it was valid until {}, the clock here says {}",
            date(*not_after),
            date(*time)
        ),
        CertificateError::NotValidYet => "the peer's certificate is not valid yet".to_owned(),
        CertificateError::NotValidYetContext { time, not_before } => format!(
            "the peer's certificate is not valid yet: it is valid from {}, the clock here says {}",
            date(*not_before),
            date(*time)
        ),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "the peer's certificate is from an authority that is not trusted here".to_owned()
        }
        other => unacceptable(&other.to_string()),
    }
}

/// Explains errors for which rustls has only internal names.
fn unacceptable(details: &str) -> String {
    let reasons = [
        ("EndEntityUsedAsCa", "it is signed by one that may not sign others (that has no CA flag)"),
        ("CaUsedAsEndEntity", "it is that of an authority"),
        ("UnsupportedSignatureAlgorithm", "it is signed in a way that cannot be checked here"),
    ];
    let reason =
        reasons.iter().find(|(name, _)| details.contains(name)).map_or(details, |(_, reason)| reason);
    format!("the peer's certificate cannot be accepted: {reason}")
}

pub(crate) fn date(time: UnixTime) -> String {
    let time =
        i64::try_from(time.as_secs()).ok().and_then(|time| OffsetDateTime::from_unix_timestamp(time).ok());
    let time = time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| "?".to_owned());
    time.replace('T', " ").replace('Z', " UTC")
}

/// Parses the text of a rustls error back into the error, because QUIC passes on only the text. Its dates are in
/// seconds since 1970.
fn parse_validity_error(details: &str) -> CertificateError {
    let seconds = |before: &str| {
        let number = details.split_once(before)?.1.split(' ').next()?.parse().ok()?;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(number)))
    };
    match (seconds("verification time "), seconds("not valid after "), seconds("not valid before ")) {
        (Some(time), Some(not_after), _) => CertificateError::ExpiredContext { time, not_after },
        (Some(time), _, Some(not_before)) => CertificateError::NotValidYetContext { time, not_before },
        _ => CertificateError::Expired,
    }
}

/// Describes an alert sent by the peer.
fn alert_text(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired => {
            "the peer asks for a certificate, and none is set here".to_owned()
        }
        AlertDescription::UnknownCA => "the peer does not trust the authority of our certificate".to_owned(),
        AlertDescription::CertificateExpired => "the peer rejects our certificate as expired".to_owned(),
        other => format!("the peer refused the TLS handshake: {other:?}"),
    }
}

/// Returns true if the first bytes from a peer are a TLS alert, which is how a TLS server responds to plaintext.
pub(crate) fn is_alert(first: &[u8]) -> bool {
    matches!(first, [0x15, 0x03, ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_errors_contain_dates_over_quic_too() {
        let (time, other) = (1_797_570_000, 1_797_483_600);
        let [time, other] = [time, other].map(|time| UnixTime::since_unix_epoch(Duration::from_secs(time)));
        for (problem, error_text) in [
            (
                CertificateError::ExpiredContext { time, not_after: other },
                "has expired: it was valid until 2026-12-17 05:00:00 UTC, the clock here says 2026-12-18 05:00:00 UTC",
            ),
            (
                CertificateError::NotValidYetContext { time: other, not_before: time },
                "is not valid yet: it is valid from 2026-12-18 05:00:00 UTC, the clock here says 2026-12-17 05:00:00 UTC",
            ),
        ] {
            let error = TlsError::InvalidCertificate(problem);
            assert!(text(&error).ends_with(error_text), "{}", text(&error));
            let alert = HandshakeError::of_alert(
                AlertDescription::CertificateExpired.into(),
                true,
                &error.to_string(),
            );
            assert_eq!(Error::from(alert).message(), text(&error));
        }
    }
}
