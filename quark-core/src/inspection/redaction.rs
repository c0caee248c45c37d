//! Removes the program's values from reports for callers on other machines.

use serde_json::Value;

/// Stands for the rest of an error.
const HIDDEN: &str = "(details only on the silo's machine)";

/// Keeps only the beginning of an error, as far as that is its code and the class of its exception.
pub(super) fn error_without_values(error: &str) -> String {
    let is_name = |part: &&str| {
        let is_code = crate::types::error::ErrorKind::ALL.iter().any(|kind| kind.code() == *part);
        let is_class = ["Error", "Exception"].iter().any(|end| part.ends_with(end));
        is_code || is_class && part.chars().all(|c| c.is_ascii_alphanumeric())
    };
    let mut parts: Vec<_> = error.split(": ").take(2).take_while(is_name).collect();
    // What follows a class is the exception's own text.
    if parts.first().is_some_and(|first| first.chars().any(char::is_lowercase)) {
        parts.truncate(1);
    }
    format!("{} {HIDDEN}", parts.join(": ")).trim_start().to_owned()
}

/// Removes the values from the [details of an actor](crate::Handler::actor_details).
pub(super) fn remove_values(details: &mut Value) {
    match details {
        Value::Array(items) => items.iter_mut().for_each(remove_values),
        Value::Object(members) => {
            for (name, value) in members {
                match (name.as_str(), &*value) {
                    ("state" | "stacks", _) => *value = Value::Null,
                    ("error", Value::String(error)) => *value = error_without_values(error).into(),
                    _ => remove_values(value),
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_codes_and_classes_are_kept() {
        for (error, kept) in [
            ("HANDLER_FAILED: ValueError: card 4711", "HANDLER_FAILED: ValueError "),
            ("KeyError: SecretError", "KeyError "),
            ("INVALID_ARGUMENT: card=4711: too short", "INVALID_ARGUMENT "),
            ("card 4711: KeyError", ""),
        ] {
            assert_eq!(error_without_values(error), format!("{kept}{HIDDEN}"));
        }
    }
}
