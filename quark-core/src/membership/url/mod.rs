//! Membership URLs. The scheme selects the module that parses the rest.

mod gossip;
mod static_and_memory;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::clients::url::redis::is_redis_scheme;
use crate::clients::{PostgresUrl, RedisUrl};
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result, shortened};
use crate::types::names::SiloId;
use crate::types::secrets::{is_scheme, mistyped_url, scheme_only};

/// A membership URL. It selects the provider and contains its options.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MembershipUrl {
    /// Rows in Redis. The schemes with `rediss` use TLS.
    /// - `redis://[user:password@]host[:port][/db]`: a single server.
    /// - `redis+sentinel://[user:password@]host:port,host:port/service[/db]`: the primary of a service, found through
    ///   the sentinels at these addresses. `?sentinel_user=…&sentinel_password=…` authenticates at the sentinels.
    /// - `redis+cluster://[user:password@]host:port,host:port`: a Redis Cluster, found through these nodes.
    ///
    /// With TLS, `?ca=/path/to/ca.pem` replaces the system's CA certificates. Special characters in the user and
    /// password are percent-encoded.
    Redis(RedisUrl),
    /// `gossip://bind-host:port?seed=host:port&seed=…`
    Gossip {
        /// The UDP address to listen on. Port 0 selects a free port.
        bind: Endpoint,
        /// Gossip addresses of other silos. May be empty.
        seeds: Vec<Endpoint>,
    },
    /// `static://id@host:port,id@host:port`: a fixed list of other silos, which may be empty.
    Static(Vec<(SiloId, Endpoint)>),
    /// `memory://name?lag_ms=N`: silos of the same process that use the same name. For tests.
    Memory {
        /// The name.
        name: String,
        /// Maximum delay before each silo sees a change. Default 0.
        lag: Duration,
    },
    /// Rows in PostgreSQL: `postgresql://user:password@host:port/database?option=value`, and the other forms that its clients read.
    Postgres(PostgresUrl),
}

const FORMS: &str = "must be one of postgresql://user@host/database, redis://host:port, redis+sentinel://host:port,…/service, \
                     redis+cluster://host:port,… (each also with rediss for TLS), gossip://host:port?seed=host:port, \
                     static://id@host:port,… or memory://name";

impl FromStr for MembershipUrl {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        if PostgresUrl::is_meant(text) {
            return PostgresUrl::new("membership", text).map(Self::Postgres);
        }
        let (scheme, rest) =
            text.split_once("://").ok_or_else(|| Error::invalid("membership", mistyped_url(text), FORMS))?;
        // The error must not quote the text, which may be a mistyped Redis URL with a password.
        let invalid = |problem: &str| Error::invalid("membership", scheme_only(text), problem);
        match scheme {
            // One URL may name both the store and the membership, whose rows wait for no replica.
            _ if is_redis_scheme(scheme) => {
                RedisUrl::new("membership", &RedisUrl::split_store_options(text).0).map(Self::Redis)
            }
            "gossip" => gossip::parse(text, rest),
            "static" => static_and_memory::parse_static(text, rest),
            "memory" => static_and_memory::parse_memory(text, rest),
            _ if is_scheme(scheme) => {
                Err(invalid(&format!("unknown scheme {}; {FORMS}", shortened(&scheme))))
            }
            _ => Err(invalid(&format!("unknown scheme; {FORMS}"))),
        }
    }
}

impl fmt::Display for MembershipUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Redis(url) => url.fmt(f),
            Self::Postgres(url) => url.fmt(f),
            Self::Gossip { bind, seeds } => {
                write!(f, "gossip://{bind}")?;
                seeds
                    .iter()
                    .enumerate()
                    .try_for_each(|(i, seed)| write!(f, "{}seed={seed}", if i == 0 { '?' } else { '&' }))
            }
            Self::Static(silos) => {
                f.write_str("static://")?;
                silos.iter().enumerate().try_for_each(|(i, (id, endpoint))| {
                    write!(f, "{}{id}@{endpoint}", if i == 0 { "" } else { "," })
                })
            }
            Self::Memory { name, lag } if lag.is_zero() => write!(f, "memory://{name}"),
            Self::Memory { name, lag } => write!(f, "memory://{name}?lag_ms={}", lag.as_millis()),
        }
    }
}

impl fmt::Debug for MembershipUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_are_parsed_and_formatted() {
        for text in [
            "redis://localhost:6379/0",
            "rediss://localhost:6380",
            "valkeys+cluster://a:1?ca=/x/ca.pem",
            "rediss+sentinel://a:1,b:2/service/0?ca=/x/ca.pem",
            "redis+cluster://a:1,b:2",
            "gossip://127.0.0.1:0",
            "gossip://127.0.0.1:7946?seed=127.0.0.1:7947&seed=host:7948",
            "static://",
            "static://a@127.0.0.1:1,b:c@[::1]:2",
            "memory://test",
            "memory://test?lag_ms=50",
        ] {
            assert_eq!(text.parse::<MembershipUrl>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn invalid_urls_are_rejected() {
        for text in [
            "",
            "localhost",
            "http://x",
            "redis://",
            "redis://h/notanumber",
            "gossip://",
            "gossip://h",
            "gossip://h:1?x=y",
            "gossip://h:1?seed=",
            "gossip://h:1?seed=h:0",
            "static://a",
            "static://a@h",
            "static://a@h:1,a@h:2",
            "memory://",
            "memory://x?lag_ms=soon",
            "memory://x?log_ms=1",
        ] {
            let error = text.parse::<MembershipUrl>().unwrap_err();
            assert!(error.message().starts_with("membership="), "{text}: {error}");
        }
    }

    #[test]
    fn errors_are_short_even_for_long_urls() {
        let long = "\u{1d}".repeat(10_000);
        for form in
            ["", "memory://x?", "static://", "static://a@h", "gossip://", "gossip://h:1?seed=", "redis://h?"]
        {
            let error = format!("{form}{long}").parse::<MembershipUrl>().unwrap_err();
            assert!(error.message().len() < 700, "{form}: {} bytes", error.message().len());
            let unknown = format!("{}://", "s".repeat(10_000)).parse::<MembershipUrl>().unwrap_err();
            assert!(unknown.message().len() < 700, "{} bytes", unknown.message().len());
            let twice = format!("{form}{long}=1&{long}=2").parse::<MembershipUrl>().unwrap_err();
            assert!(twice.message().len() < 700, "{form}: {} bytes", twice.message().len());
        }
    }

    #[test]
    fn a_password_is_never_shown() {
        let url: MembershipUrl = "redis://ann:canary-s3cret@localhost".parse().unwrap();
        assert!(!format!("{url} {url:?}").contains("canary-s3cret"));
        for wrong in [
            "redis://ann:canary-s3cret@localhost:99999",
            "redis:/ann:canary-s3cret@localhost",
            "ann:canary-s3cret@localhost:6379",
            "redis:/h/service?sentinel_password=canary-s3cret",
            "ann:canary-s3cret@redis://localhost",
            "http://ann:canary-s3cret@localhost",
            "gossip://ann:canary-s3cret@localhost:1",
            "gossip://h:1?seed=ann:canary-s3cret@h:2",
            "gossip://h:1?sentinel_password=canary-s3cret",
        ] {
            let error = wrong.parse::<MembershipUrl>().unwrap_err();
            assert!(!format!("{error} {error:?}").contains("canary-s3cret"), "{error:?}");
        }
    }
}
