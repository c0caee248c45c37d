//! Parses `static://` and `memory://` URLs.

use std::time::Duration;

use super::MembershipUrl;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result, shortened};
use crate::types::names::SiloId;

pub(super) fn parse_static(text: &str, rest: &str) -> Result<MembershipUrl> {
    let mut silos: Vec<(SiloId, Endpoint)> = Vec::new();
    for item in rest.split(',').filter(|item| !item.is_empty()) {
        let invalid =
            |problem: &str| Error::invalid("membership", text, &format!("{}: {problem}", shortened(&item)));
        let (id, endpoint) = item.rsplit_once('@').ok_or_else(|| invalid("must be id@host:port"))?;
        let id = SiloId::new(id).map_err(|e| invalid(e.message()))?;
        let endpoint = Endpoint::parse("endpoint", endpoint).map_err(|e| invalid(e.message()))?;
        if silos.iter().any(|(other, _)| *other == id) {
            return Err(invalid("the id is there twice"));
        }
        silos.push((id, endpoint));
    }
    Ok(MembershipUrl::Static(silos))
}

pub(super) fn parse_memory(text: &str, rest: &str) -> Result<MembershipUrl> {
    let invalid = |problem: &str| Error::invalid("membership", text, problem);
    let (name, query) = rest.split_once('?').unwrap_or((rest, ""));
    if name.is_empty() || name.chars().any(|c| c.is_control() || c == '/') {
        return Err(invalid("memory:// needs a name, as in memory://test"));
    }
    let lag = match query.split_once('=') {
        None if query.is_empty() => Duration::ZERO,
        Some(("lag_ms", ms)) => {
            Duration::from_millis(ms.parse::<u32>().map_err(|_| invalid("lag_ms must be a number"))?.into())
        }
        _ => return Err(invalid(&format!("unknown option {}; memory:// takes lag_ms=N", shortened(&query)))),
    };
    Ok(MembershipUrl::Memory { name: name.to_owned(), lag })
}
