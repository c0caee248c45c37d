//! The network transports that a silo supports: HTTP/2, HTTP/3 or both. Selects the transport that two silos use with
//! each other.

use std::fmt;
use std::str::FromStr;

use crate::types::error::{Error, ErrorKind, Result};

/// The transports on which a silo listens and connects. Written as `http2`, `http3` or `http2+http3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Transports {
    http2: bool,
    http3: bool,
}

/// The names of the transports in settings and rows.
const HTTP2: &str = "http2";
const HTTP3: &str = "http3";

impl Transports {
    /// HTTP/2 over TCP; the default for silos that announce nothing.
    pub const HTTP2: Self = Self { http2: true, http3: false };
    /// HTTP/3 over QUIC, always with TLS. Uses the UDP port with the same number as the listening port.
    pub const HTTP3: Self = Self { http2: false, http3: true };
    /// Both. Two silos that support both use HTTP/3.
    pub const BOTH: Self = Self { http2: true, http3: true };

    /// Returns true if HTTP/2 is supported.
    #[must_use]
    pub const fn has_http2(self) -> bool {
        self.http2
    }

    /// Returns true if HTTP/3 is supported.
    #[must_use]
    pub const fn has_http3(self) -> bool {
        self.http3
    }

    /// Returns the names of the supported transports.
    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        [(self.http2, HTTP2), (self.http3, HTTP3)].into_iter().filter_map(|(is, name)| is.then_some(name))
    }

    /// Parses names; unknown ones are ignored.
    pub(crate) fn from_names<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        names.fold(Self { http2: false, http3: false }, |found, name| Self {
            http2: found.http2 || name == HTTP2,
            http3: found.http3 || name == HTTP3,
        })
    }

    /// Returns the transport to use with a silo that supports `theirs`: HTTP/3 if both support it, otherwise HTTP/2.
    ///
    /// # Errors
    /// `INCOMPATIBLE`, listing the transports of both sides, if they have none in common.
    pub(crate) fn common_with(self, silo: &dyn fmt::Display, theirs: Self) -> Result<CommonTransport> {
        if self.http3 && theirs.http3 {
            return Ok(CommonTransport::Http3);
        }
        if self.http2 && theirs.http2 {
            return Ok(CommonTransport::Http2);
        }
        let message = format!("silo {silo} speaks {theirs}, this one speaks {self}: nothing in common");
        Err(Error::new(ErrorKind::Incompatible, message))
    }
}

/// The transport that two silos use with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommonTransport {
    Http2,
    Http3,
}

impl Default for Transports {
    fn default() -> Self {
        Self::HTTP2
    }
}

impl fmt::Display for Transports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.http2, self.http3) {
            (true, true) => write!(f, "{HTTP2}+{HTTP3}"),
            (true, false) => f.write_str(HTTP2),
            (false, true) => f.write_str(HTTP3),
            (false, false) => f.write_str("nothing that is known here"),
        }
    }
}

impl FromStr for Transports {
    type Err = Error;

    /// # Errors
    /// `INVALID_ARGUMENT` naming `transport`.
    fn from_str(text: &str) -> Result<Self> {
        let refused = || Error::invalid("transport", text, "must be http2, http3 or http2+http3");
        let names: Vec<_> = text.split('+').collect();
        let found = Self::from_names(names.iter().copied());
        // Refuses unknown and repeated names.
        if found.names().count() == names.len() { Ok(found) } else { Err(refused()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_names_are_parsed() {
        for transports in [Transports::HTTP2, Transports::HTTP3, Transports::BOTH] {
            assert_eq!(transports.to_string().parse::<Transports>().unwrap(), transports);
        }
        assert_eq!("http3+http2".parse::<Transports>().unwrap(), Transports::BOTH);
        for bad in ["", "http", "HTTP2", "http2+", "http2+http2", "http2,http3", "quic"] {
            let error = bad.parse::<Transports>().unwrap_err();
            assert!(error.message().starts_with("transport="), "{error}");
            assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        }
    }

    #[test]
    fn silos_use_the_newest_common_transport() {
        use Transports as T;
        let common_with = |ours: T, theirs: T| ours.common_with(&"b", theirs);
        assert_eq!(common_with(T::BOTH, T::BOTH).unwrap(), CommonTransport::Http3);
        assert_eq!(common_with(T::BOTH, T::HTTP3).unwrap(), CommonTransport::Http3);
        assert_eq!(common_with(T::BOTH, T::HTTP2).unwrap(), CommonTransport::Http2);
        assert_eq!(common_with(T::HTTP2, T::BOTH).unwrap(), CommonTransport::Http2);
        let error = common_with(T::HTTP2, T::HTTP3).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Incompatible);
        assert_eq!(error.message(), "silo b speaks http3, this one speaks http2: nothing in common");
        let unknown = T::from_names(["http4"].into_iter());
        assert!(common_with(T::BOTH, unknown).unwrap_err().message().contains("nothing that is known here"));
    }
}
