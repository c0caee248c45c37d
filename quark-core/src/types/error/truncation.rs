//! Truncates error messages and the values that they quote.

use std::fmt;

use crate::types::envelope::Text;
use crate::types::secrets::holds_secret;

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

/// Truncates an error message to the wire limit of 16 KiB.
pub(crate) fn truncated(message: &str) -> Text {
    const LIMIT: usize = 16 * 1024;
    message[..message.floor_char_boundary(LIMIT)].into()
}

/// Returns at most so many characters of a string. The last is an ellipsis if the string has more.
#[doc(hidden)]
#[must_use]
pub fn cut(text: &str, most: usize) -> String {
    match text.chars().nth(most) {
        Some(_) => text.chars().take(most.saturating_sub(1)).chain(['…']).collect(),
        None => text.to_owned(),
    }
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
