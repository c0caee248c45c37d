//! The description that a silo publishes of itself: the row in Redis, the value in gossip, the argument of `connect`.
//!
//! The names in its JSON are written in camelCase. PascalCase is accepted too, because the original Quark wrote both.
//! Unknown members are ignored.

pub(crate) mod common_transport;
pub(crate) mod drain_announcement;
pub(crate) mod probe_result;

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use serde_json::{Map, Value};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::ring::MAX_VIRTUAL_NODES;
use crate::silo_info::common_transport::Transports;
use crate::silo_info::drain_announcement::Drain;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// Default number of virtual nodes. Original silos assume it for every silo.
pub const DEFAULT_VIRTUAL_NODES: u32 = 150;
/// The protocol version of this build.
pub const PROTOCOL_VERSION: u32 = 1;

/// A silo's lifecycle state. The numbers are those in the JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum SiloStatus {
    /// Starting; not yet on the ring.
    Joining = 0,
    /// Serving; on the ring.
    Active = 1,
    /// Finishing its requests; no longer on the ring.
    ShuttingDown = 2,
    /// Gone.
    Dead = 3,
}

impl SiloStatus {
    /// Returns the status with this number, if known.
    #[must_use]
    pub const fn from_number(number: u64) -> Option<Self> {
        match number {
            0 => Some(Self::Joining),
            1 => Some(Self::Active),
            2 => Some(Self::ShuttingDown),
            3 => Some(Self::Dead),
            _ => None,
        }
    }
}

/// A silo's public description. Immutable; views share it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SiloInfo {
    /// The silo's id, unique in the cluster.
    pub silo_id: SiloId,
    /// The address at which other silos reach it.
    pub endpoint: Endpoint,
    /// The lifecycle state.
    pub status: SiloStatus,
    /// Timestamp of the last heartbeat, according to the silo's own clock. Informational only.
    pub last_heartbeat: OffsetDateTime,
    /// Distinguishes restarts under the same id: a later start has a higher number. 0 if not announced.
    pub incarnation: u64,
    /// Number of points on the ring, which determines the silo's share of actors.
    pub virtual_nodes: u32,
    /// The actor types that it serves; `None` means all.
    pub actor_types: Option<Vec<String>>,
    /// The actor types that it runs as actors rather than with plain handlers. The ring of such a type contains only
    /// the silos that list it here.
    pub actors: Vec<String>,
    /// The id of the store for actor state; `None` if the silo has no store.
    pub storage: Option<String>,
    /// The zone, if any.
    pub zone: Option<String>,
    /// Arbitrary labels, set by the user.
    pub labels: BTreeMap<String, String>,
    /// The protocol version; `None` for an original silo.
    pub protocol_version: Option<u32>,
    /// The version of Quark; `None` if not announced.
    pub version: Option<String>,
    /// The supported transports; HTTP/2 if not announced. Transports unknown to this build are left out.
    pub transports: Transports,
    /// Set while the silo drains, with the ranges it keeps.
    pub drain: Option<Drain>,
}

impl SiloInfo {
    /// Describes an active silo of this build, with defaults for everything else.
    #[must_use]
    pub fn new(silo_id: SiloId, endpoint: Endpoint) -> Self {
        Self {
            silo_id,
            endpoint,
            status: SiloStatus::Active,
            last_heartbeat: OffsetDateTime::now_utc(),
            incarnation: 0,
            virtual_nodes: DEFAULT_VIRTUAL_NODES,
            actor_types: None,
            actors: Vec::new(),
            storage: None,
            zone: None,
            labels: BTreeMap::new(),
            protocol_version: Some(PROTOCOL_VERSION),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            transports: Transports::HTTP2,
            drain: None,
        }
    }

    /// Returns true for a silo of the original Quark.
    #[must_use]
    pub fn is_original(&self) -> bool {
        self.protocol_version.is_none()
    }

    /// Returns true if the silo serves actors of this type.
    #[must_use]
    pub fn serves(&self, actor_type: &str) -> bool {
        self.actor_types.as_ref().is_none_or(|types| types.iter().any(|t| t == actor_type))
    }

    /// Returns true if the silo is draining: it keeps its actors and gets no new ones.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    /// Returns true if everything but the heartbeat is equal.
    #[must_use]
    pub fn same_but_heartbeat(&self, other: &Self) -> bool {
        Self { last_heartbeat: other.last_heartbeat, ..self.clone() } == *other
    }

    /// Returns the JSON of the row.
    #[must_use]
    pub fn to_json(&self) -> String {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct WrittenRow<'a, D> {
            silo_id: &'a str,
            address: &'a str,
            port: u16,
            status: u8,
            last_heartbeat: String,
            incarnation: u64,
            virtual_nodes: u32,
            #[serde(skip_serializing_if = "Option::is_none")]
            actor_types: Option<&'a [String]>,
            #[serde(skip_serializing_if = "<[String]>::is_empty")]
            actors: &'a [String],
            #[serde(skip_serializing_if = "Option::is_none")]
            storage: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            zone: Option<&'a str>,
            #[serde(skip_serializing_if = "BTreeMap::is_empty")]
            labels: &'a BTreeMap<String, String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            protocol_version: Option<u32>,
            #[serde(skip_serializing_if = "Option::is_none")]
            version: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            transports: Option<Vec<&'static str>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            draining: Option<D>,
        }
        let row = WrittenRow {
            silo_id: self.silo_id.as_str(),
            address: self.endpoint.host(),
            port: self.endpoint.port(),
            status: self.status as u8,
            last_heartbeat: self.last_heartbeat.format(&Rfc3339).unwrap_or_default(),
            incarnation: self.incarnation,
            virtual_nodes: self.virtual_nodes,
            actor_types: self.actor_types.as_deref(),
            actors: &self.actors,
            storage: self.storage.as_deref(),
            zone: self.zone.as_deref(),
            labels: &self.labels,
            protocol_version: self.protocol_version,
            version: self.version.as_deref(),
            transports: (self.transports != Transports::HTTP2).then(|| self.transports.names().collect()),
            draining: self.drain.as_ref().map(Drain::to_json),
        };
        serde_json::to_string(&row).expect("a struct of strings and numbers always becomes JSON")
    }

    /// Parses a row of this or the original implementation; the latter may write numbers as strings.
    ///
    /// # Errors
    /// `PROTOCOL` naming the member that is missing or invalid. The row is not quoted, because the key in Redis may
    /// hold a secret instead of a row. Callers skip and count such rows.
    pub fn from_json(json: &str) -> Result<Self> {
        let unreadable =
            |what: &dyn fmt::Display| Error::new(ErrorKind::Protocol, format!("silo row: {what}"));
        let Ok(Value::Object(row)) = serde_json::from_str(json.trim_start_matches('\u{feff}')) else {
            return Err(unreadable(&"not a JSON object"));
        };
        let row = ParsedRow(row);
        let number = |name: &str, max: u64| match row.member(name) {
            None => Ok(None),
            Some(value) => match value.as_u64().or_else(|| value.as_str()?.trim().parse().ok()) {
                Some(number) if number <= max => Ok(Some(number)),
                Some(number) => Err(unreadable(&format_args!("{name}={number} is out of range"))),
                None => Err(unreadable(&format_args!("{name} is not a whole number from 0 to {max}"))),
            },
        };
        let text = |name: &str| row.member(name).and_then(Value::as_str);

        let silo_id = SiloId::new(text("siloId").unwrap_or_default())
            .map_err(|_| unreadable(&"siloId is missing or cannot be an id"))?;
        let port = number("port", 65_535)?.filter(|port| *port > 0).ok_or_else(|| unreadable(&"no port"))?;
        let endpoint = Endpoint::new(text("address").unwrap_or_default(), u16::try_from(port).unwrap_or(0))
            .map_err(|_| unreadable(&"address is missing or not a host name or address"))?;
        let protocol_version = number("protocolVersion", u32::MAX.into())?;
        let status = match number("status", u64::MAX)? {
            // Original silos register with status 0 and never change it.
            Some(0) if protocol_version.is_none() => SiloStatus::Active as u64,
            status => status.unwrap_or(SiloStatus::Active as u64),
        };
        let virtual_nodes =
            number("virtualNodes", MAX_VIRTUAL_NODES.into())?.unwrap_or(DEFAULT_VIRTUAL_NODES.into());
        let labels = match row.member("labels") {
            Some(Value::Object(labels)) => {
                labels.iter().filter_map(|(k, v)| Some((k.clone(), v.as_str()?.to_owned()))).collect()
            }
            _ => BTreeMap::new(),
        };
        Ok(Self {
            silo_id,
            endpoint,
            status: SiloStatus::from_number(status)
                .ok_or_else(|| unreadable(&format_args!("status={status} is unknown")))?,
            last_heartbeat: text("lastHeartbeat")
                .and_then(|text| OffsetDateTime::parse(text, &Rfc3339).ok())
                .unwrap_or(OffsetDateTime::UNIX_EPOCH),
            incarnation: number("incarnation", u64::MAX)?.unwrap_or(0),
            virtual_nodes: u32::try_from(virtual_nodes).unwrap_or(DEFAULT_VIRTUAL_NODES).max(1),
            actor_types: match row.member("actorTypes") {
                Some(Value::Array(types)) => {
                    Some(types.iter().filter_map(Value::as_str).map(str::to_owned).collect())
                }
                Some(Value::String(one)) => Some(vec![one.clone()]),
                // Treating this as "all types" would be wrong: a silo that lists types serves no others.
                Some(_) => return Err(unreadable(&"actorTypes is not a list of names")),
                None => None,
            },
            actors: match row.member("actors") {
                Some(Value::Array(types)) => {
                    types.iter().filter_map(Value::as_str).map(str::to_owned).collect()
                }
                _ => Vec::new(),
            },
            storage: text("storage").map(str::to_owned),
            zone: text("zone").or_else(|| text("zoneId")).map(str::to_owned),
            labels,
            protocol_version: protocol_version.map(|version| u32::try_from(version).unwrap_or(u32::MAX)),
            version: text("version").map(str::to_owned),
            transports: match row.member("transports") {
                Some(Value::Array(names)) => Transports::from_names(names.iter().filter_map(Value::as_str)),
                _ => Transports::HTTP2,
            },
            drain: row.member("draining").and_then(Drain::from_json),
        })
    }
}

/// A JSON object with members looked up in camelCase, then in PascalCase; `null` counts as absent.
struct ParsedRow(Map<String, Value>);

impl ParsedRow {
    fn member(&self, camel: &str) -> Option<&Value> {
        let found = self.0.get(camel).or_else(|| {
            let (first, rest) = camel.split_at(1);
            self.0.get(&format!("{}{rest}", first.to_ascii_uppercase()))
        });
        found.filter(|value| !value.is_null())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_all_versions_are_parsed_as_in_the_test_vectors() {
        let vectors: Value = serde_json::from_str(include_str!("../../../testdata/silo_info.json")).unwrap();
        let cases = vectors["cases"].as_array().unwrap();
        assert!(cases.len() >= 7);
        for case in cases {
            let read = SiloInfo::from_json(case["json"].as_str().unwrap());
            if case.get("reject").is_some() {
                assert_eq!(read.unwrap_err().kind(), ErrorKind::Protocol, "{}", case["name"]);
                continue;
            }
            let info = read.unwrap();
            assert_eq!(info.silo_id.as_str(), case["silo_id"], "{}", case["name"]);
            assert_eq!(info.endpoint.to_string(), case["endpoint"], "{}", case["name"]);
            assert_eq!(format!("{:?}", info.status), case["status"], "{}", case["name"]);
            assert_eq!(info.is_original(), case["original"], "{}", case["name"]);
            assert_eq!(info.zone.as_deref(), case.get("zone").and_then(Value::as_str), "{}", case["name"]);
            let types = case.get("actor_types").cloned().unwrap_or_default();
            assert_eq!(serde_json::json!(info.actor_types), types, "{}", case["name"]);
            let transports = case.get("transports").and_then(Value::as_str).unwrap_or("http2");
            assert_eq!(info.transports.to_string(), transports, "{}", case["name"]);
        }
    }

    #[test]
    fn json_round_trips() {
        let mut info = SiloInfo::new("a:b".parse().unwrap(), "[::1]:5000".parse().unwrap());
        info.actor_types = Some(vec!["Counter".into()]);
        info.zone = Some("z".into());
        info.labels.insert("k".into(), "v".into());
        info.incarnation = 7;
        info.virtual_nodes = 300;
        assert!(!info.to_json().contains("transports"), "the default is omitted");
        info.transports = Transports::BOTH;
        info.drain = Some(Drain::default());
        assert_eq!(SiloInfo::from_json(&info.to_json()).unwrap(), info);
        assert!(info.to_json().contains("\"siloId\":\"a:b\",\"address\":\"::1\",\"port\":5000,\"status\":1"));
    }

    #[test]
    fn errors_about_a_row_do_not_quote_it() {
        let row = r#"{"siloId":"a","address":"h","port":1,"status":1,"actorTypes":["T"],"virtualNodes":1}"#;
        assert!(SiloInfo::from_json(row).is_ok());
        let secret = "redis://ann:canary-s3cret@h/\\n".repeat(20);
        for (member, value) in [
            ("siloId", r#""a""#),
            ("address", r#""h""#),
            ("port", "1"),
            ("status", "1"),
            ("virtualNodes", "1"),
            ("actorTypes", r#"["T"]"#),
        ] {
            let found = format!("\"{member}\":{value}");
            let json = row.replacen(&found, &format!(r#""{member}":{{"x":"{secret}"}}"#), 1);
            let in_a_text = row.replacen(&found, &format!(r#""{member}":"{secret}""#), 1);
            for json in [json, in_a_text] {
                let Err(error) = SiloInfo::from_json(&json) else {
                    assert_eq!(member, "actorTypes", "a plain string is accepted as one type");
                    continue;
                };
                assert!(error.message().starts_with(&format!("silo row: {member}")), "{error}");
                assert!(!error.message().contains("s3cret"), "{error}");
            }
        }
    }

    #[test]
    fn a_row_with_too_many_virtual_nodes_is_refused() {
        let row = |nodes: u32| format!(r#"{{"siloId":"a","address":"h","port":1,"virtualNodes":{nodes}}}"#);
        assert_eq!(SiloInfo::from_json(&row(100_000)).unwrap().virtual_nodes, 100_000);
        let error = SiloInfo::from_json(&row(100_001)).unwrap_err();
        assert_eq!(error.message(), "silo row: virtualNodes=100001 is out of range");
    }

    #[test]
    fn absent_actor_types_serve_all() {
        let mut info = SiloInfo::new("a".parse().unwrap(), "h:1".parse().unwrap());
        assert!(info.serves("Anything"));
        info.actor_types = Some(vec!["Counter".into()]);
        assert!(info.serves("Counter") && !info.serves("Anything"));
    }
}
