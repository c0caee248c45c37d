//! The id of a job, which names its actor.

use std::fmt;
use std::str::FromStr;

use quark_core::{Error, Result, host};

use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, escape_name, unescape_name};

/// Names a job in the whole cluster. As text, it is `Order:7:` and 32 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct JobId {
    actor: ActorKey,
    message: MessageId,
}

impl JobId {
    /// Names a job by its actor and its message. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn new(actor: ActorKey, message: MessageId) -> Self {
        Self { actor, message }
    }

    /// Returns the actor of the job.
    #[must_use]
    pub fn actor(&self) -> &ActorKey {
        &self.actor
    }

    /// Returns the id of its message, which is also its operation id.
    #[must_use]
    pub fn message(&self) -> MessageId {
        self.message
    }
}

/// Frozen: programs store it.
impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", escape_name(&self.actor.actor_type, ':'), self.actor.actor_id, self.message)
    }
}

impl FromStr for JobId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let ((actor_type, rest), is_digit) = (text.split_once(':')?, |c: char| c.is_ascii_hexdigit());
            let (actor_id, message) =
                rest.rsplit_once(':').filter(|(_, message)| message.chars().all(is_digit))?;
            let actor = ActorKey::new(unescape_name(actor_type, ':'), actor_id);
            host::check_call(&actor.actor_type, &actor.actor_id, "").ok()?;
            Some(Self { actor, message: message.parse().ok()? })
        };
        parse().ok_or_else(|| {
            Error::invalid("id", text, "is no id of a job, which is TYPE:ID: and 32 hexadecimal digits")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_never_changes_and_names_any_actor() {
        let id = JobId::new(ActorKey::new("a:b", "c:d"), MessageId(255));
        assert_eq!(id.to_string(), "a%3Ab:c:d:000000000000000000000000000000ff");
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!(
            ["", "7", "Order:7:ff", "::000000000000000000000000000000ff"]
                .iter()
                .all(|text| text.parse::<JobId>().is_err())
        );
    }
}
