//! Writes and parses a silo's description as JSON.
//!
//! Member names are written in camelCase. PascalCase is accepted too, because the original Quark wrote both.
//! Unknown members are ignored.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize as _, Serialize};
use serde_json::{Map, Value};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::common_transport::Transports;
use super::drain_announcement::Drain;
use super::task_definitions::TaskDefinitions;
use super::{DEFAULT_VIRTUAL_NODES, SiloInfo, SiloStatus};
use crate::ring::MAX_VIRTUAL_NODES;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

impl SiloInfo {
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
            #[serde(skip_serializing_if = "Option::is_none")]
            machine: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            relay: Option<&'a str>,
            #[serde(skip_serializing_if = "TaskDefinitions::is_empty")]
            tasks: &'a TaskDefinitions,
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
            machine: self.machine.as_deref(),
            relay: self.relay.as_deref(),
            tasks: &self.tasks,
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
            machine: text("machine").map(str::to_owned),
            relay: text("relay").map(str::to_owned),
            tasks: row
                .member("tasks")
                .and_then(|tasks| TaskDefinitions::deserialize(tasks).ok())
                .filter(|tasks| !tasks.is_empty())
                .unwrap_or_default(),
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
    use crate::silo_info::task_definitions::TaskDefinition;

    #[test]
    fn rows_of_all_versions_are_parsed_as_in_the_test_vectors() {
        let vectors: Value =
            serde_json::from_str(include_str!("../../../dev/testdata/silo_info.json")).unwrap();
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
        (info.machine, info.relay) = (Some("m".into()), Some("r".into()));
        info.virtual_nodes = 300;
        assert!(!info.to_json().contains("transports"), "the default is omitted");
        info.transports = Transports::BOTH;
        info.drain = Some(Drain::default());
        info.tasks.add("t".into(), TaskDefinition::new("m".into(), "q".into()), std::time::SystemTime::now());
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
}
