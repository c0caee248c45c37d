//! W3C Trace Context: validation, and new `traceparent` values. Quark passes traces on and records none itself.

use crate::types::envelope::Text;
use crate::types::error::{Error, Result};

/// Creates a traceparent with a new random trace id, for use when no trace is active. Its parent id is zero:
/// tracers ignore such a parent and apply their own sampling, which any other value would override.
#[must_use]
pub fn new_traceparent() -> Text {
    let mut text = *b"00-................................-0000000000000000-00";
    // The trace id must not be zero.
    for (place, number) in [(3, fastrand::u64(..)), (19, fastrand::u64(1..))] {
        for (digit, shift) in text[place..place + 16].iter_mut().zip((0..16).rev()) {
            *digit = b"0123456789abcdef"[(number >> (4 * shift) & 15) as usize];
        }
    }
    Text::from_utf8(text).expect("digits are ASCII")
}

/// # Errors
/// `INVALID_ARGUMENT` naming `traceparent`. Empty means none and is valid.
pub(crate) fn check(traceparent: &str) -> Result<()> {
    if traceparent.is_empty() || is_valid(traceparent) {
        return Ok(());
    }
    let form = "is no W3C traceparent, as in 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    Err(Error::invalid("traceparent", traceparent, form))
}

/// # Errors
/// `INVALID_ARGUMENT` naming `tracestate`. Empty means none and is valid.
pub(crate) fn check_state(tracestate: &str) -> Result<()> {
    if is_valid_state(tracestate) {
        return Ok(());
    }
    Err(Error::invalid(
        "tracestate",
        tracestate,
        "is no W3C tracestate, which is printable ASCII, as in vendor=value",
    ))
}

/// Returns true if a tracestate has only characters that are allowed in an HTTP header. Its content is up to the
/// tracers.
pub(crate) fn is_valid_state(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

/// Validates a traceparent. The parent id may be zero if the flags are zero too; later versions of the format may
/// append fields.
pub(crate) fn is_valid(text: &str) -> bool {
    let bytes = text.as_bytes();
    if bytes.len() < 55 || !is_valid_state(text) {
        return false;
    }
    let fields = [&bytes[..2], &bytes[3..35], &bytes[36..52], &bytes[53..55]];
    let hex = |field: &&[u8]| field.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let not_zero = |field: &[u8]| field.iter().any(|byte| *byte != b'0');
    let whole = match fields[0] {
        b"ff" => false,
        b"00" => bytes.len() == 55,
        _ => bytes.len() == 55 || bytes[55] == b'-',
    };
    whole
        && fields.iter().all(hex)
        && [2, 35, 52].iter().all(|dash| bytes[*dash] == b'-')
        && not_zero(fields[1])
        && (not_zero(fields[2]) || fields[3] == b"00")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_traceparent_is_valid() {
        let traceparent = new_traceparent();
        assert!(is_valid(&traceparent), "{traceparent}");
        assert_ne!(traceparent, new_traceparent());
    }

    #[test]
    fn a_tracestate_fits_into_a_header() {
        assert!(check_state("").is_ok() && check_state("congo=t61rcWkgMzE,rojo=00f067aa0ba902b7").is_ok());
        for bad in ["a=b\r\nx: y", "a=ü", "a=\0"] {
            let error = check_state(bad).unwrap_err();
            assert!(error.message().starts_with("tracestate="), "{error}");
        }
    }

    #[test]
    fn an_invalid_traceparent_is_refused_and_named() {
        let good = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let later = format!("cc-{}-what-comes", &good[3..]);
        for fine in ["", good, later.as_str(), &later[..55]] {
            assert!(check(fine).is_ok(), "{fine}");
        }
        let bad = [
            "x".to_owned(),
            good.to_uppercase(),
            format!("{good}-more"),
            later[..54].to_owned(),
            format!("{later}\r\nx: y"),
            format!("ff{}", &good[2..]),
            good.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
            good.replace("b7ad6b7169203331", &"0".repeat(16)),
            good.replace('-', "_"),
            "é".repeat(28),
        ];
        for bad in bad {
            let error = check(&bad).unwrap_err();
            assert!(error.message().starts_with("traceparent="), "{error}");
        }
    }
}
