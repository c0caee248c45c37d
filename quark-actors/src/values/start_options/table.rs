//! The options of a start, as one value. The table here names them for all languages, and [`Terms::check`] has their rules.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use quark_core::{Error, Result};
use serde_json::{Value, json};

use super::{Terms, millis};
use crate::storage::{from_millis, to_millis};

/// The values that an option of a start takes. Not a stable interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionKind {
    /// A string.
    Text,
    /// A whole number.
    Integer,
    /// A duration.
    Duration,
    /// A duration from the start, or a time.
    Moment,
    /// A map of strings, which adds to an earlier one.
    Strings,
}

/// The value of an option of a start. Not a stable interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionValue {
    /// See [`OptionKind::Text`].
    Text(String),
    /// See [`OptionKind::Integer`].
    Integer(i32),
    /// A [duration](OptionKind::Duration), which may stand for a [moment](OptionKind::Moment).
    After(Duration),
    /// A [moment](OptionKind::Moment) on the store's clock.
    At(SystemTime),
    /// See [`OptionKind::Strings`].
    Strings(BTreeMap<String, String>),
}

impl OptionValue {
    fn words(&self) -> &'static str {
        match self {
            Self::Text(_) => OptionKind::Text.words(),
            Self::Integer(_) => OptionKind::Integer.words(),
            Self::After(_) => OptionKind::Duration.words(),
            Self::At(_) => "a time",
            Self::Strings(_) => OptionKind::Strings.words(),
        }
    }

    /// Returns it as `quark.start_task_with` of PostgreSQL takes it.
    fn json(&self) -> Value {
        match self {
            Self::Text(text) => json!(text),
            Self::Integer(number) => json!(number),
            Self::After(time) => json!(millis(*time) as f64 / 1_000.0),
            Self::At(time) => json!(time_text(*time)),
            Self::Strings(strings) => json!(strings),
        }
    }
}

/// Writes a time as in RFC 3339.
pub(crate) fn time_text(time: SystemTime) -> String {
    jiff::Timestamp::from_millisecond(to_millis(time)).unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// Sets an option, and so says which values that takes.
enum Setter {
    Text(fn(&mut Terms, String) -> Result<()>),
    Integer(fn(&mut Terms, i32)),
    Duration(fn(&mut Terms, Duration)),
    Moment(fn(&mut Terms, Duration), fn(&mut Terms, SystemTime)),
    Strings(fn(&mut Terms, BTreeMap<String, String>)),
}

struct Row {
    name: &'static str,
    set: Setter,
    get: fn(&Terms) -> Option<OptionValue>,
}

/// A new option needs a row here, a field of [`Terms`], and a branch of `quark.start_task_with` in the schema of PostgreSQL.
const OPTIONS: [Row; 8] = [
    Row {
        name: "delay",
        set: Setter::Moment(Terms::set_delay, Terms::set_delay_until),
        get: |terms| moment(Some(terms.delay_ms).filter(|delay| *delay > 0), terms.delay_until),
    },
    Row {
        name: "priority",
        set: Setter::Integer(|terms, priority| terms.priority = Some(priority)),
        get: |terms| terms.priority.map(OptionValue::Integer),
    },
    Row {
        name: "if_exists",
        set: Setter::Text(|terms, way| way.parse().map(|way| terms.set_if_exists(way))),
        get: |terms| (terms.if_exists != 0).then(|| OptionValue::Text(terms.if_exists().name().to_owned())),
    },
    Row {
        name: "queue",
        set: Setter::Text(|terms, queue| {
            terms.queue = Some(queue);
            Ok(())
        }),
        get: |terms| terms.queue.clone().map(OptionValue::Text),
    },
    Row {
        name: "expires",
        set: Setter::Moment(Terms::set_expires_after, Terms::set_expires_at),
        get: |terms| moment(terms.expires_ms, terms.expires_at),
    },
    Row {
        name: "fairness_key",
        set: Setter::Text(|terms, key| {
            terms.fairness_key = Some(key);
            Ok(())
        }),
        get: |terms| terms.fairness_key.clone().map(OptionValue::Text),
    },
    Row {
        name: "context",
        set: Setter::Strings(|terms, strings| terms.context.extend(strings)),
        get: |terms| (!terms.context.is_empty()).then(|| OptionValue::Strings(terms.context.clone())),
    },
    Row {
        name: "attempt_timeout",
        set: Setter::Duration(Terms::set_attempt_timeout),
        get: |terms| moment(terms.attempt_timeout_ms, None),
    },
];

fn moment(after_ms: Option<u64>, at: Option<i64>) -> Option<OptionValue> {
    let after = after_ms.map(|after| OptionValue::After(Duration::from_millis(after)));
    at.map(|at| OptionValue::At(from_millis(at))).or(after)
}

impl Row {
    fn named(name: &str) -> Result<&'static Self> {
        OPTIONS.iter().find(|row| row.name == name).ok_or_else(|| {
            let known = OPTIONS.map(|row| row.name).join(", ");
            Error::invalid("option", name, &format!("is unknown; the options of a start are {known}"))
        })
    }

    fn kind(&self) -> OptionKind {
        match self.set {
            Setter::Text(_) => OptionKind::Text,
            Setter::Integer(_) => OptionKind::Integer,
            Setter::Duration(_) => OptionKind::Duration,
            Setter::Moment(..) => OptionKind::Moment,
            Setter::Strings(_) => OptionKind::Strings,
        }
    }

    fn put(&self, terms: &mut Terms, value: OptionValue) -> Result<()> {
        match (&self.set, value) {
            (Setter::Text(set), OptionValue::Text(text)) => set(terms, text)?,
            (Setter::Integer(set), OptionValue::Integer(number)) => set(terms, number),
            (Setter::Duration(set) | Setter::Moment(set, _), OptionValue::After(time)) => set(terms, time),
            (Setter::Moment(_, set), OptionValue::At(time)) => set(terms, time),
            (Setter::Strings(set), OptionValue::Strings(strings)) => set(terms, strings),
            (_, value) => {
                let problem = format!("must be {}, not {}", self.kind().words(), value.words());
                return Err(Error::invalid(self.name, format_args!("{}", value.json()), &problem));
            }
        }
        Ok(())
    }
}

impl OptionKind {
    fn words(self) -> &'static str {
        match self {
            Self::Text => "a string",
            Self::Integer => "a whole number",
            Self::Duration => "a duration",
            Self::Moment => "a duration or a time",
            Self::Strings => "a map of strings",
        }
    }
}

/// The options of a start, which a host sets by their names. Not a stable interface.
#[derive(Clone, Debug, Default)]
pub struct StartOptions(Terms);

#[expect(clippy::missing_errors_doc, reason = "each is `INVALID_ARGUMENT`, and names the option")]
impl StartOptions {
    /// Returns the values that an option takes.
    pub fn kind_of(name: &str) -> Result<OptionKind> {
        Row::named(name).map(Row::kind)
    }

    /// Sets an option, unless its value is invalid. Whether the options go together is left to the letter that gets them.
    pub fn set(&mut self, name: &str, value: OptionValue) -> Result<()> {
        let mut terms = self.0.clone();
        Row::named(name)?.put(&mut terms, value)?;
        terms.check_values()?;
        self.0 = terms;
        Ok(())
    }

    /// Returns the options that differ from their defaults as a JSON object, for `quark.start_task_with` of PostgreSQL.
    #[must_use]
    pub fn json(&self) -> String {
        let given = OPTIONS.iter().filter_map(|row| Some((row.name.to_owned(), (row.get)(&self.0)?.json())));
        Value::Object(given.collect()).to_string()
    }

    /// Returns the options that the successor of a job with these terms inherits.
    pub(crate) fn of_successor(predecessor: &Terms) -> Self {
        let mut options = Self::default();
        options.0.succeed(predecessor);
        options
    }

    /// Adds those options to the terms of a letter.
    pub(crate) fn apply(&self, terms: &mut Terms) {
        for row in &OPTIONS {
            // The value has come from the same row, so that takes it.
            drop((row.get)(&self.0).map(|value| row.put(terms, value)));
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn text(text: &str) -> OptionValue {
        OptionValue::Text(text.to_owned())
    }

    fn strings(key: &str, value: &str) -> OptionValue {
        OptionValue::Strings([(key.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn each_option_survives_its_stored_form() {
        let mut options = StartOptions::default();
        for (name, value) in [
            ("delay", OptionValue::At(from_millis(1_800_000_000_250))),
            ("priority", OptionValue::Integer(-3)),
            ("if_exists", text("replace")),
            ("queue", text("big")),
            ("expires", OptionValue::After(Duration::from_millis(1_500))),
            ("fairness_key", text("acme")),
            ("context", strings("request", "7")),
            ("context", strings("locale", "de")),
            ("attempt_timeout", OptionValue::After(Duration::from_millis(2_500))),
        ] {
            options.set(name, value).unwrap();
        }
        let mut terms = Terms::default();
        options.apply(&mut terms);
        let stored = StartOptions(Terms::decode(&*terms.encode_to_vec()).unwrap());
        let wanted = json!({
            "delay": "2027-01-15T08:00:00.25Z", "priority": -3, "if_exists": "replace", "queue": "big", "expires": 1.5,
            "fairness_key": "acme", "context": {"locale": "de", "request": "7"}, "attempt_timeout": 2.5,
        });
        assert_eq!(stored.json().parse::<Value>().unwrap(), wanted);
        assert_eq!(wanted.as_object().unwrap().len(), OPTIONS.len());
    }

    #[test]
    fn a_bad_option_is_refused_by_name_and_changes_nothing() {
        for (name, value, message) in [
            ("eta", text("now"), "option=\"eta\": is unknown; the options of a start are delay, priority,"),
            ("priority", text("high"), "priority=\"high\": must be a whole number, not a string"),
            ("priority", OptionValue::Integer(101), "priority=101: must be -100 to 100"),
            ("queue", text(""), "queue=\"\": must not be empty"),
            ("queue", text("a,b"), "queue=\"a,b\": must have no comma, and no space at its ends"),
            ("queue", text("gpu "), "queue=\"gpu \": must have no comma, and no space at its ends"),
            ("fairness_key", text("a\n"), "fairness_key=\"a\\n\": must not contain control characters"),
            ("expires", OptionValue::After(Duration::ZERO), "expires=0: must be above 0"),
            ("context", strings("a", &"x".repeat(4_096)), "context: has 4097 bytes, the limit is 4096"),
            ("attempt_timeout", OptionValue::After(Duration::ZERO), "attempt_timeout=0: must be above 0"),
            (
                "attempt_timeout",
                OptionValue::At(from_millis(0)),
                "attempt_timeout=\"1970-01-01T00:00:00Z\": must be a duration, not a time",
            ),
            ("context", strings("a", "\0"), "context: the entry \"a\" must not contain the character NUL"),
        ] {
            let mut options = StartOptions::default();
            let error = options.set(name, value).unwrap_err();
            assert!(error.message().starts_with(message), "{error}");
            assert_eq!(options.json(), "{}");
        }
    }
}
