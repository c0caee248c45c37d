//! Ignores messages that chitchat cannot handle.

use chitchat::ChitchatMessage;

/// Returns false for messages that would make chitchat panic: those with a key that does not begin with an ASCII
/// letter, and those with a node whose latest version is lower than the version of a value. Messages can only be
/// inspected through their debug output, which has one line per field and quotes strings, so that a string cannot
/// imitate a field.
pub(super) fn is_safe(message: &ChitchatMessage) -> bool {
    let (ChitchatMessage::SynAck { delta, .. } | ChitchatMessage::Ack { delta }) = message else {
        return true;
    };
    // Node names are not quoted, so one with a line break could imitate a field. Valid names contain no control
    // characters.
    if format!("{delta:?}").contains(char::is_control) {
        return false;
    }
    let (mut version, mut latest) = (0, u64::MAX);
    for line in format!("{delta:#?}").lines().map(str::trim) {
        let number = |name: &str| line.strip_prefix(name)?.strip_suffix(',')?.parse::<u64>().ok();
        if line.strip_prefix("key: \"").is_some_and(|key| !key.starts_with(|c: char| c.is_ascii_alphabetic()))
        {
            return false;
        }
        if line == "NodeDelta {" {
            (version, latest) = (0, u64::MAX);
        }
        version = number("version: ").unwrap_or_default().max(version);
        latest = number("max_version: ").unwrap_or(latest);
        // Checked for each line, because the fields can appear in any order.
        if version > latest {
            return false;
        }
    }
    true
}
