//! Refuses connections beyond this machine without TLS, unless the program allows them.

use std::io;
use std::net::SocketAddr;

use super::GrpcSettings;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};

const HINT: &str = "set tls, or allow_plaintext to accept that";

/// # Errors
/// `UNAUTHENTICATED` if any address is not loopback, unless TLS or `allow_plaintext` is set.
pub(super) fn check_dial(settings: &GrpcSettings, addresses: &[SocketAddr]) -> Result<()> {
    if needs_no_permission(settings) || addresses.iter().all(is_loopback) {
        return Ok(());
    }
    let message = format!("is beyond this machine and there is no TLS; {HINT}");
    Err(Error::new(ErrorKind::Unauthenticated, message))
}

/// # Errors
/// `INVALID_ARGUMENT` if the bound address is not loopback, unless TLS or `allow_plaintext` is set.
pub(super) fn check_listen(
    settings: &GrpcSettings,
    at: &Endpoint,
    bound: io::Result<SocketAddr>,
) -> Result<()> {
    if needs_no_permission(settings) || bound.is_ok_and(|address| is_loopback(&address)) {
        return Ok(());
    }
    let problem = format!("is reachable beyond this machine and there is no TLS; {HINT}");
    Err(Error::invalid("listen", at, &problem))
}

fn needs_no_permission(settings: &GrpcSettings) -> bool {
    settings.tls.is_some() || settings.allow_plaintext
}

/// Returns `true` if the address is certainly on this machine.
fn is_loopback(address: &SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}
