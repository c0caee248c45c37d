//! Truncates error messages and the values that they quote, and redacts secrets in those values.

use std::fmt;

use crate::types::envelope::Text;

/// Formats a value with `Debug`, cut to a length that fits into a message. Returns only `…` if the value may hold a
/// secret, because a program may pass a secret as the wrong argument.
pub(crate) fn shortened(value: &impl fmt::Debug) -> String {
    const LIMIT: usize = 120;
    let mut text = format!("{value:?}");
    if holds_secret(&text) {
        return "…".to_owned();
    }
    if text.len() > LIMIT {
        let mut end = LIMIT;
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Detects private keys, certificates, and Redis URLs with a password other than `***`.
fn holds_secret(text: &str) -> bool {
    let login = text.rsplit_once('@').is_some_and(|(login, _)| !login.ends_with(":***"));
    let option = text.split("password=").skip(1).any(|password| !password.starts_with("***"));
    let is_redis = text.contains("redis") || text.contains("valkey");
    text.contains("-----BEGIN ") || (is_redis && text.contains(":/") && (login || option))
}

/// Truncates an error message to the wire limit of 16 KiB.
pub(crate) fn truncated(message: &str) -> Text {
    const LIMIT: usize = 16 * 1024;
    message[..message.floor_char_boundary(LIMIT)].into()
}

/// Returns a text with escapes for the characters that would end its line, or steer a terminal.
#[doc(hidden)]
#[must_use]
pub fn one_line(text: &(impl fmt::Display + ?Sized)) -> String {
    let mut line = String::new();
    for c in text.to_string().chars() {
        if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line
}
