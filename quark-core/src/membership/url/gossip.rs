//! Parses `gossip://` URLs.

use super::MembershipUrl;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};
use crate::types::secrets::mistyped_url;

pub(super) fn parse(text: &str, rest: &str) -> Result<MembershipUrl> {
    let (bind, query) = rest.split_once('?').unwrap_or((rest, ""));
    let invalid = |problem: &str| Error::invalid("membership", mistyped_url(text), problem);
    if rest.contains('@') {
        return Err(invalid("gossip:// takes neither user nor password"));
    }
    let bind = Endpoint::parse("membership", bind.trim_end_matches('/')).map_err(|_| {
        invalid(
            "gossip:// needs the UDP address to listen on, as in gossip://127.0.0.1:7946?seed=127.0.0.1:7947",
        )
    })?;
    let mut seeds = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let Some(("seed", seed)) = pair.split_once('=') else {
            return Err(invalid("unknown option; gossip:// takes seed=host:port"));
        };
        let seed = Endpoint::parse("seed", seed).map_err(|e| invalid(e.message()))?;
        if seed.port() == 0 {
            return Err(invalid("a seed needs a port other than 0"));
        }
        seeds.push(seed);
    }
    Ok(MembershipUrl::Gossip { bind, seeds })
}
