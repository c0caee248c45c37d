//! Redis errors: their classification as permanent or transient, and advice for the operator.

use std::error::Error as _;
use std::fmt;
use std::sync::Arc;

use ::redis::{ErrorKind, RedisError, ServerError};

use crate::types::endpoint::Endpoint;

/// A Redis error. The connection is dropped after any error, because it does not recover from a timeout, a read-only
/// replica or an unavailable cluster.
#[derive(Debug)]
pub(crate) struct StoreError {
    cause: Cause,
    /// The server concerned, if there are several.
    at: Option<Endpoint>,
}

#[derive(Debug)]
enum Cause {
    Timeout,
    Redis(RedisError),
    /// An error that the Redis client has no equivalent for.
    Other {
        message: String,
        is_permanent: bool,
    },
}

pub(crate) type StoreResult<T> = Result<T, StoreError>;

impl StoreError {
    pub(super) fn timed_out() -> Self {
        Self { cause: Cause::Timeout, at: None }
    }

    pub(super) fn with_message(message: String, is_permanent: bool) -> Self {
        Self { cause: Cause::Other { message, is_permanent }, at: None }
    }

    /// Converts a permanent error to a transient one.
    pub(super) fn into_transient(self) -> Self {
        if self.is_permanent() { Self::with_message(self.to_string(), false) } else { self }
    }

    pub(super) fn into_redis_error(self) -> RedisError {
        match self.cause {
            Cause::Redis(error) => error,
            _ => std::io::Error::other(self.to_string()).into(),
        }
    }

    /// Adds the server's address, unless the error already has an address.
    pub(super) fn at(mut self, server: &Endpoint) -> Self {
        self.at.get_or_insert_with(|| server.clone());
        self
    }

    /// Selects the error to report: a permanent one first, then the one with the smaller address, so that the result
    /// does not depend on the order of the attempts.
    pub(super) fn or(self, other: Self) -> Self {
        let rank = |store_error: &Self| {
            (!store_error.is_permanent(), store_error.at.is_none(), store_error.at.clone())
        };
        if rank(&other) < rank(&self) { other } else { self }
    }

    /// Returns true if retries are pointless, because the password, address, certificate or permissions are wrong.
    pub(crate) fn is_permanent(&self) -> bool {
        match &self.cause {
            Cause::Timeout => false,
            Cause::Other { is_permanent, .. } => *is_permanent,
            Cause::Redis(error) => {
                let (code, message) = code_and_message(error);
                // Excludes `AuthenticationFailed`, which the client reports for any error during login.
                error.kind() == ErrorKind::InvalidClientConfig
                    || matches!(code.as_str(), "NOAUTH" | "WRONGPASS" | "NOPERM" | "CROSSSLOT")
                    || code == "ERR" && PERMANENT_MESSAGES.iter().any(|known| message.contains(known))
                    || is_tls_error(error)
            }
        }
    }

    /// Returns the error with which a server answered, if it did.
    pub(super) fn server_error(&self) -> Option<ServerError> {
        let Cause::Redis(error) = &self.cause else { return None };
        error.clone().into_server_errors()?.first().map(|(_, error)| error.clone())
    }

    /// Returns true if the server refused a command because of its role or state. Another server, or this one after a
    /// moment, may accept it.
    pub(super) fn is_refused_by_state(&self) -> bool {
        const CODES: [&str; 7] =
            ["CLUSTERDOWN", "LOADING", "MASTERDOWN", "MOVED", "NOREPLICAS", "READONLY", "TRYAGAIN"];
        matches!(&self.cause, Cause::Redis(error) if CODES.contains(&code_and_message(error).0.as_str()))
    }

    /// Returns true if the connection was dropped, not refused.
    pub(crate) fn is_disconnect(&self) -> bool {
        matches!(&self.cause, Cause::Redis(error) if error.is_connection_dropped() && !error.is_connection_refusal())
    }
}

/// Parts of `ERR` messages that mean a permanent error, because the server is not of the expected kind.
const PERMANENT_MESSAGES: [&str; 4] = ["AUTH", "DB index", "unknown command", "cluster support disabled"];

pub(crate) const PERMISSION_ADVICE: &str =
    "; docs/operating/redis.md has the ACL line of a user that may do all that is needed";

const UNEXPECTED_RESPONSE: &str = "an answer of another kind than expected; is this a Redis, and are the cluster's keys used by nothing else?";

/// Removes the arguments that Redis repeats in the error for an unknown command. They can contain passwords and rows.
fn without_arguments(message: &str) -> &str {
    message.split_once(", with args beginning with").map_or(message, |(before, _)| before)
}

/// The error code and message of a server error. Both are empty for errors of the client.
fn code_and_message(error: &RedisError) -> (String, String) {
    let errors = error.clone().into_server_errors();
    let first = errors.as_deref().and_then(|errors| errors.first()).map(|(_, error)| error);
    first.map_or_else(Default::default, |error| {
        let message = error.details().unwrap_or_default();
        let (code, message) = error_within_script(message).unwrap_or((error.code(), message));
        (code.to_owned(), message.to_owned())
    })
}

/// Unwraps the error of a command in a script, which Redis 6.2 reports as `ERR Error running script …: -CODE message`.
fn error_within_script(message: &str) -> Option<(&str, &str)> {
    message.strip_prefix("Error running script")?.split_once(": -")?.1.trim_end().split_once(' ')
}

/// Returns true if the TLS handshake failed.
fn is_tls_error(error: &RedisError) -> bool {
    type Inner = Arc<dyn std::error::Error + Send + Sync>;
    let io = error.source().and_then(|source| source.downcast_ref::<Inner>());
    let io = io.and_then(|inner| inner.downcast_ref::<std::io::Error>());
    let tls = io.and_then(|io| io.get_ref()?.downcast_ref::<rustls::Error>());
    tls.is_some()
}

/// Advice that the server's message does not contain.
fn advice(error: &RedisError, code: &str, message: &str) -> &'static str {
    match code {
        "NOAUTH" => "; the URL needs user:password@, or :password@ for the default user",
        "WRONGPASS" => "; the user or the password in the URL is wrong",
        "NOPERM" => PERMISSION_ADVICE,
        "MOVED" | "CROSSSLOT" => "; this is a node of a cluster, which needs redis+cluster://",
        "READONLY" => "; this is a replica, and the primary is needed",
        "NOREPLICAS" => "; fewer replicas are connected than min-replicas-to-write demands",
        "OOM" => "; raise maxmemory, or delete other keys",
        "ERR" if message.contains("cluster support disabled") => "; redis:// is for a single server",
        "ERR" if message.contains("AUTH") => "; it was given a password that the server does not want",
        _ if is_tls_error(error) => {
            "; ?ca=/path/to/ca.pem names the CA whose certificates are trusted, and the host must be one that the \
             certificate names"
        }
        _ => "",
    }
}

impl From<std::io::Error> for StoreError {
    fn from(error: std::io::Error) -> Self {
        RedisError::from(error).into()
    }
}

impl From<RedisError> for StoreError {
    fn from(error: RedisError) -> Self {
        Self { cause: Cause::Redis(error), at: None }
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(at) = &self.at {
            write!(f, "{at}: ")?;
        }
        match &self.cause {
            Cause::Timeout => f.write_str("no answer in time"),
            Cause::Other { message, .. } => f.write_str(message),
            Cause::Redis(error) => {
                let (code, message) = code_and_message(error);
                match code.as_str() {
                    // The client's message contains the whole response, which may be a row or contain a password.
                    "" if error.kind() == ErrorKind::Parse => f.write_str(UNEXPECTED_RESPONSE)?,
                    "" => write!(f, "{error}")?,
                    _ => write!(f, "{code} {}", without_arguments(&message))?,
                }
                f.write_str(advice(error, &code, &message))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store_error(message: &str, is_permanent: bool, at: &str) -> StoreError {
        StoreError::with_message(message.to_owned(), is_permanent).at(&at.parse().unwrap())
    }

    #[test]
    fn permanent_errors_are_reported_first_regardless_of_their_order() {
        let reported = |one: StoreError, other: StoreError| one.or(other).to_string();
        assert_eq!(reported(StoreError::timed_out(), store_error("x", false, "b:1")), "b:1: x");
        for (is_permanent, expected) in [(false, "a:1: y"), (true, "b:1: x")] {
            assert_eq!(
                reported(store_error("x", is_permanent, "b:1"), store_error("y", false, "a:1")),
                expected
            );
            assert_eq!(
                reported(store_error("y", false, "a:1"), store_error("x", is_permanent, "b:1")),
                expected
            );
        }
    }

    #[test]
    fn responses_and_arguments_are_not_repeated() {
        let unknown = "unknown command 'AUTH', with args beginning with: 'ann' 'canary-s3cret' ";
        let unknown = ::redis::make_extension_error("ERR".to_owned(), Some(unknown.to_owned()));
        let value = ::redis::Value::BulkString(b"canary-s3cret".to_vec());
        let unexpected: RedisError = ::redis::from_redis_value::<i64>(value).unwrap_err().into();
        assert!(unexpected.to_string().contains("s3cret"), "the client repeats the response");
        for (error, shown) in [(unknown, "unknown command 'AUTH'"), (unexpected, "of another kind")] {
            let shown_error = StoreError::from(error).to_string();
            assert!(shown_error.contains(shown) && !shown_error.contains("s3cret"), "{shown_error}");
        }
    }

    #[test]
    fn errors_within_scripts_of_redis_6_2_keep_their_code() {
        let message = "Error running script (call to f_1): @user_script:4: @user_script: 4: -READONLY You can't write. ";
        let error =
            StoreError::from(::redis::make_extension_error("ERR".to_owned(), Some(message.to_owned())));
        assert!(error.is_refused_by_state());
        assert!(error.to_string().starts_with("READONLY You can't write.; this is a replica"), "{error}");
    }

    #[test]
    fn errors_of_redis_are_repeated_with_advice() {
        let server_error = |text: &str| {
            let (code, message) = text.split_once(' ').unwrap();
            StoreError::from(::redis::make_extension_error(code.to_owned(), Some(message.to_owned())))
        };
        for (text, is_permanent, advice) in [
            ("WRONGPASS invalid username-password pair or user is disabled.", true, "in the URL"),
            ("ERR AUTH <password> called without any password configured", true, "does not want"),
            ("CROSSSLOT Keys in request don't hash to the same slot", true, "redis+cluster://"),
            ("ERR max number of clients reached", false, ""),
            ("OOM command not allowed when used memory > 'maxmemory'.", false, ""),
        ] {
            let store_error = server_error(text);
            assert_eq!(store_error.is_permanent(), is_permanent, "{store_error}");
            assert!(
                store_error.to_string().starts_with(text) && store_error.to_string().contains(advice),
                "{store_error}"
            );
        }
    }
}
