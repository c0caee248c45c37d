//! The errors of a step that was given up, and of a job that has not succeeded, in the form that all languages share.

use quark_core::host::{cut, one_line};
use quark_core::{Error, ErrorKind};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The longest text of an error that is kept, in characters.
const MAX_TEXT: usize = 2_000;

/// A step has failed until its policy gave it up. Like a refusal, this is stored and never repeated: it ends the outer step or the
/// job that passes it on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StepFailed {
    /// The name of the step, behind those of its outer steps: `agent/ask`.
    pub step: String,
    /// The class of its last exception, or the code of its last error.
    pub exception_type: String,
    /// The text of that.
    pub exception_text: String,
}

impl StepFailed {
    /// Finds it in the error of a step; `None` for a refusal, and for any other error.
    #[must_use]
    pub fn of(error: &Error) -> Option<Self> {
        Self::deserialize(fields_of("StepFailed", error)?).ok()
    }

    /// Returns the error of a step whose last attempt has ended with `cause`.
    pub(crate) fn error(step: String, cause: &Error) -> Error {
        let text = format!("the step {step:?} has failed: {}", shortened(cause));
        error_of("StepFailed", &text, &Self::caused_by(step, cause))
    }

    fn caused_by(step: String, cause: &Error) -> Self {
        let message = shortened(cause);
        let (name, text) = message.split_once(": ").unwrap_or((&message, ""));
        // Hosts write an exception as "Class: text", and C++ writes the namespace too.
        let is_word = |word: &str| word.chars().all(|c| c.is_alphanumeric() || c == '_');
        let is_class =
            (name.starts_with(char::is_uppercase) || name.contains("::")) && name.split("::").all(is_word);
        let (name, text) = if is_class { (name, text) } else { (cause.kind().code(), &*message) };
        Self { step, exception_type: name.to_owned(), exception_text: text.to_owned() }
    }
}

/// Why a job has no result, unless it was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobError {
    /// It was given up. The name of the step is empty if the failure was outside of steps.
    Failed(StepFailed),
    /// It was cancelled, or its time was over.
    Cancelled,
}

impl JobError {
    /// Finds it in the error of a job; `None` for a refusal, and for any other error.
    #[must_use]
    pub fn of(error: &Error) -> Option<Self> {
        let failed = fields_of("JobFailed", error).and_then(|fields| StepFailed::deserialize(fields).ok());
        failed.map(Self::Failed).or_else(|| fields_of("JobCancelled", error).map(|_| Self::Cancelled))
    }

    pub(crate) fn failed(job: &str, cause: &Error) -> Error {
        let message = shortened(cause);
        let text =
            format!("the job {job} has failed: {}", message.strip_prefix("StepFailed: ").unwrap_or(&message));
        error_of(
            "JobFailed",
            &text,
            &StepFailed::of(cause).unwrap_or_else(|| StepFailed::caused_by(String::new(), cause)),
        )
    }

    pub(crate) fn cancelled(job: &str, cause: &Error) -> Error {
        error_of("JobCancelled", &format!("the job {job} {}", cause.message()), &json!({}))
    }
}

/// Returns the message of an error as operators read it: the program's exception, and then the steps and children that it has come
/// through, the innermost first. Programs get the message as it is stored, with those in front.
#[must_use]
pub fn exception_first(message: &str) -> String {
    let (exception, places) = exception_and_places(message);
    if places.is_empty() {
        return message.to_owned();
    }
    let (line, others) = exception.split_at(exception.find('\n').unwrap_or(exception.len()));
    format!("{line} ({}){others}", places.join(", "))
}

/// Returns those two parts of the message.
pub(crate) fn exception_and_places(message: &str) -> (&str, Vec<String>) {
    let (mut rest, mut places) = (message, Vec::new());
    loop {
        let step = rest.strip_prefix("StepFailed: ").unwrap_or(rest).strip_prefix("the step \"");
        let child = rest.strip_prefix("JobFailed: the job ");
        if let Some((step, inner)) = step.and_then(|step| step.split_once("\" has failed: ")) {
            places.push(format!("in the step \"{step}\""));
            rest = inner;
        } else if let Some((job, inner)) = child.and_then(|child| child.split_once(" has failed: ")) {
            places.push(format!("in the job {job}"));
            rest = inner;
        } else {
            break;
        }
    }
    places.reverse();
    (rest, places)
}

/// Returns the same as one line for the log. The code of the program's own failure says nothing, so only other errors begin with theirs.
pub(crate) fn logged_text(error: &Error) -> String {
    match error.kind() {
        ErrorKind::HandlerFailed => one_line(&exception_first(error.message())),
        _ => one_line(error),
    }
}

fn shortened(error: &Error) -> String {
    cut(error.message(), MAX_TEXT)
}

/// It has the form of a refusal. Its class tells it from one that a program has given the same name.
fn error_of(name: &str, text: &str, fields: &impl Serialize) -> Error {
    let data = json!({ "type": name, "class": format!("quark.{name}"), "text": text, "fields": fields });
    Error::new(ErrorKind::HandlerFailed, format!("{name}: {text}")).with_data(data.to_string())
}

fn fields_of(name: &str, error: &Error) -> Option<Value> {
    let mut sent: Value = serde_json::from_slice(error.data()).ok()?;
    (sent.get("class")?.as_str()?.strip_prefix("quark.")? == name).then(|| sent["fields"].take())
}
