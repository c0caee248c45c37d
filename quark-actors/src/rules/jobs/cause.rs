//! What the errors of many jobs have in common.

use quark_core::host::cut;

use crate::values::step_failed::exception_and_places;

/// The longest cause, in characters.
const LONGEST: usize = 200;
/// A number after one of these words tells what has gone wrong, and not to whom.
const BEFORE_CODES: [&str; 7] = ["status", "status_code", "code", "http", "error", "errno", "returned"];

/// Returns the first line of an error, with `#` for each word that differs from job to job: the id of its actor, addresses, and most
/// words with a digit. It leaves out the steps, because data may name them, and one fault may show in many.
pub(crate) fn cause_of(error: &str, actor_id: &str) -> String {
    let (error, _) = exception_and_places(error);
    let line = error.lines().next().unwrap_or_default();
    let (mut words, mut before) = (Vec::new(), String::new());
    for whole in line.split(' ') {
        let word = whole.trim_matches(|c: char| !c.is_alphanumeric());
        let is_class = word.ends_with("Error") || word.ends_with("Exception");
        let is_code = word.len() <= 3 && BEFORE_CODES.iter().any(|name| before.ends_with(name));
        let differs = word.contains(|c: char| c.is_ascii_digit() || c == '@') && !is_class && !is_code;
        let names_actor = word.split(['/', ':', '=']).any(|part| part == actor_id);
        let is_masked = !word.is_empty() && (differs || names_actor);
        words.push(if is_masked { whole.replacen(word, "#", 1) } else { whole.to_owned() });
        before = word.to_lowercase();
    }
    cut(&words.join(" "), LONGEST)
}

#[cfg(test)]
mod tests {
    use super::cause_of;

    #[test]
    fn ids_numbers_and_addresses_make_no_other_cause_but_codes_do() {
        let error = "StepFailed: the step \"item 17\" has failed: S3Error: status 503 for ann (ann@example.org), 1.5 s\nmore";
        assert_eq!(cause_of(error, "ann"), "S3Error: status 503 for # (#), # s");
        assert_ne!(cause_of("KeyError: 'price'", "7"), cause_of("KeyError: 'name'", "7"));
    }
}
