//! PostgreSQL's errors: what they mean for a statement and its connection, and advice for the operator.

use std::error::Error as _;
use std::fmt;

use tokio_postgres::error::{DbError, Severity};

use crate::clients::postgres::tls::postgres_tls_problem;
use crate::types::error::{Delivered, Error, ErrorKind};

const TLS_FAILED: &str = "TLS has failed";

/// The failure of a connection or a statement. Its text has no password.
#[derive(Clone, Debug)]
pub struct PostgresError {
    message: String,
    cause: Cause,
    /// The statement may have taken effect.
    is_in_doubt: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The connection has ended. A new one may work at once.
    Disconnect,
    /// The server is away, slow, starting or no primary. A new connection may work later.
    Outage,
    /// The statement has met a lock or a limit, and the connection is good.
    Obstacle,
    /// The statement has a value that the server refuses.
    Data,
    /// The role lacks a right for the statement, and the connection is good.
    Forbidden,
    /// The password, the certificates or the tables are wrong.
    Setup,
    /// The schema has an earlier format.
    Format,
}

impl PostgresError {
    pub(super) fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self { message: message.into(), cause, is_in_doubt: false }
    }

    /// Creates the error for a result that has none of the known forms.
    #[must_use]
    pub fn unreadable(what: &str) -> Self {
        Self::new(Cause::Setup, format!("has an unreadable {what}")).in_doubt(true)
    }

    /// Creates the error for a failed read or write, which TLS may have caused.
    pub(super) fn of_socket(error: &std::io::Error) -> Self {
        match postgres_tls_problem(error) {
            Some(problem) => Self::new(Cause::Setup, format!("{TLS_FAILED}: {problem}")),
            None => Self::new(Cause::Disconnect, format!("the connection was lost: {error}")),
        }
    }

    pub(super) fn in_doubt(self, is_in_doubt: bool) -> Self {
        Self { is_in_doubt, ..self }
    }

    pub(crate) fn cause(&self) -> Cause {
        self.cause
    }

    pub(super) fn leaves_connection_good(&self) -> bool {
        !self.is_in_doubt && matches!(self.cause, Cause::Obstacle | Cause::Data | Cause::Forbidden)
    }

    /// Returns the same error with a cause after which the connection is closed.
    pub(super) fn ending_connection(self) -> Self {
        match self.cause {
            Cause::Obstacle => Self { cause: Cause::Outage, ..self },
            Cause::Data | Cause::Forbidden => Self { cause: Cause::Setup, ..self },
            _ => self,
        }
    }

    /// Returns true if only a person can mend it.
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        matches!(self.cause, Cause::Setup | Cause::Forbidden | Cause::Format)
    }

    /// Returns true if the role lacks a right.
    #[must_use]
    pub fn is_forbidden(&self) -> bool {
        self.cause == Cause::Forbidden
    }

    /// For a look at the server's own views, which may be hidden from the role: then it finds nothing.
    pub(super) fn unless_forbidden<T>(self) -> Result<Vec<T>, Self> {
        if self.is_forbidden() { Ok(Vec::new()) } else { Err(self) }
    }

    pub(super) fn is_about_tls(&self) -> bool {
        self.message.starts_with(TLS_FAILED)
    }

    /// Returns true if the server has refused a value of the statement.
    #[must_use]
    pub fn is_about_data(&self) -> bool {
        self.cause == Cause::Data
    }
}

/// `STORAGE_UNAVAILABLE`, or `INCOMPATIBLE` for an earlier format.
impl From<PostgresError> for Error {
    fn from(error: PostgresError) -> Self {
        let delivered = if error.is_in_doubt { Delivered::Unknown } else { Delivered::No };
        let may_pass = !error.is_in_doubt && !error.is_permanent() && !error.is_about_data();
        let kind = if error.cause == Cause::Format {
            ErrorKind::Incompatible
        } else {
            ErrorKind::StorageUnavailable
        };
        Self::new(kind, error.message).with_delivered(delivered).with_retryable(may_pass)
    }
}

impl From<tokio_postgres::Error> for PostgresError {
    fn from(error: tokio_postgres::Error) -> Self {
        if let Some(refusal) = error.as_db_error() {
            return refusal.into();
        }
        let io = error.source().and_then(|source| source.downcast_ref::<std::io::Error>());
        let error = match (io, error.source()) {
            (Some(io), _) => Self::of_socket(io),
            _ if error.is_closed() => Self::new(Cause::Disconnect, "the connection was closed"),
            (None, Some(source)) => Self::new(Cause::Setup, format!("{error}: {source}")),
            (None, None) => Self::new(Cause::Outage, format!("{error}; is this a PostgreSQL?")),
        };
        error.in_doubt(true)
    }
}

impl From<&DbError> for PostgresError {
    fn from(error: &DbError) -> Self {
        let (code, message) = (error.code().code(), error.message());
        let (cause, advice) = match (code.get(..2).unwrap_or_default(), code) {
            (_, "25006") => {
                (Cause::Outage, "; the server is read-only, and a primary that takes writes is needed")
            }
            (_, "53100") => (Cause::Obstacle, "; the server's disk is full"),
            (_, "53300") => {
                (Cause::Outage, "; the server is out of connections: raise max_connections, or use PgBouncer")
            }
            (_, "55P03") => {
                (Cause::Obstacle, "; another transaction holds rows or tables of the schema quark")
            }
            (_, "57P01" | "57P02") => {
                (Cause::Disconnect, "; the server stops or restarts, or has ended this connection")
            }
            // An update has met workers of the earlier format.
            (_, "55006") => (Cause::Format, ""),
            (_, "57014") => (Cause::Obstacle, ""),
            (_, "28P01") => (Cause::Setup, "; the user or the password is wrong"),
            (_, "42501") => (
                Cause::Forbidden,
                "; docs/operating/postgres.md lists the rights, and how an administrator creates the tables",
            ),
            // PgBouncer has one code for all its errors.
            (_, "08P01")
                if ["authentication", "no such", "unsupported"].iter().any(|word| message.contains(word)) =>
            {
                (Cause::Setup, "")
            }
            ("22" | "23" | "54", _) => (Cause::Data, ""),
            ("28" | "3D" | "3F" | "42", _) => (Cause::Setup, ""),
            ("40" | "53", _) => (Cause::Obstacle, ""),
            _ => (Cause::Outage, ""),
        };
        // A pooler's errors, and those that end a session, may come after the commit.
        let is_rolled_back =
            error.parsed_severity() == Some(Severity::Error) && !code.starts_with("08") && code != "40003";
        Self::new(cause, format!("{message} ({code}){advice}")).in_doubt(!is_rolled_back)
    }
}

impl fmt::Display for PostgresError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
