//! Settings for endpoints, transport protocols, TLS, and limits on connections.

use std::ffi::c_char;

use quark_core::{Endpoint, Error, Tls, TransportConfig};

use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::settings::config::{apply_setting, duration, quark_config_t};

/// Sets the endpoint to listen on, `host:port`, with IPv6 hosts in brackets. Port 0 lets the system choose.
/// Default `127.0.0.1:0`. NULL, for transports only, disables listening.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_listen(
    config: *mut quark_config_t,
    endpoint: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "listen", |config| {
            let endpoint = pointer::optional_text(endpoint, "listen")?;
            config.listens = endpoint.is_some();
            if let Some(endpoint) = endpoint {
                config.settings.set_listen(Endpoint::parse("listen", endpoint)?);
            }
            Ok(())
        })
    }
}

/// Sets the endpoint that others dial, `host:port`, if it differs from the listen endpoint. Port 0 stands for
/// the listen port.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_advertise(
    config: *mut quark_config_t,
    endpoint: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "advertise", |config| {
            let endpoint = pointer::text(endpoint, "advertise")?;
            config.settings.advertise = Some(Endpoint::parse("advertise", endpoint)?);
            Ok(())
        })
    }
}

/// Sets the endpoint of an HTTP server for probes, metrics and the cluster's status page, for example
/// `127.0.0.1:9464`. It has no TLS. Default none. See docs/operating/monitoring.md.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_http(
    config: *mut quark_config_t,
    endpoint: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "http", |config| {
            config.settings.http = Some(Endpoint::parse("http", pointer::text(endpoint, "http")?)?);
            Ok(())
        })
    }
}

/// Sets the protocols for listening and dialling: "http2" (the default), "http3" or "http2+http3". HTTP/3
/// requires `quark_config_set_tls` and listens on the UDP port with the same number as the TCP port. Two
/// silos use HTTP/3 if both support it, else HTTP/2; see docs/cluster/forming.md.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_transport(
    config: *mut quark_config_t,
    transport: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "transport", |config| {
            config.settings.transport.transport = pointer::text(transport, "transport")?.parse()?;
            Ok(())
        })
    }
}

/// Enables TLS 1.3 and disables plaintext. All arguments are paths of PEM files: `authority` has the trusted
/// CA certificates, `certificate` this process's certificate followed by any intermediates, and `key` its
/// private key.
///
/// A silo's certificate identifies it by the URI `quark://<cluster>/silo/<id>`; see SECURITY.md.
/// `certificate` and `key` may both be NULL for a client of a cluster that allows anonymous clients. Changed
/// files are loaded when a link is made, at most once a second; existing links are kept.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_tls(
    config: *mut quark_config_t,
    authority: *const c_char,
    certificate: *const c_char,
    key: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        apply_setting(config, "tls", |config| {
            let tls = Tls::new(pointer::text(authority, "authority")?);
            let own = [(certificate, "certificate"), (key, "key")];
            let [certificate, key] = own.map(|(path, name)| pointer::optional_text(path, name));
            config.settings.transport.tls = Some(match (certificate?, key?) {
                (None, None) => tls,
                (Some(certificate), Some(key)) => tls.certificate(certificate, key),
                (Some(_), None) => {
                    return Err(Error::invalid("key", "NULL", "is the certificate's other half"));
                }
                (None, Some(_)) => {
                    return Err(Error::invalid("certificate", "NULL", "is the key's other half"));
                }
            });
            Ok(())
        })
    }
}

/// Sets whether clients without a certificate may connect if TLS is enabled. They may make calls, and their ids
/// are not verified. Silos always need a certificate. Default false.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_anonymous_clients(
    config: *mut quark_config_t,
    let_in: bool,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "anonymous_clients", |config| {
            config.settings.transport.anonymous_clients = let_in;
            Ok(())
        })
    }
}

/// Sets whether to allow plaintext beyond this machine: for listening, dialling and gossip. Default false.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_allow_plaintext(
    config: *mut quark_config_t,
    allow: bool,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "allow_plaintext", |config| {
            config.settings.set_allow_plaintext(allow);
            Ok(())
        })
    }
}

/// Sets the maximum size of the header list of a request or response, in bytes as counted by HTTP/2 (names,
/// values, and 32 for each header): 4 KiB to 1 MiB. Default 16 KiB.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_metadata(
    config: *mut quark_config_t,
    bytes: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_metadata", |config| {
            config.settings.transport.max_metadata = bytes;
            Ok(())
        })
    }
}

/// Sets how many streams one connection to this silo may have open at once: 1 to 65,536. More are refused. A
/// connection between silos uses one stream. Default 32.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_streams(
    config: *mut quark_config_t,
    streams: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_streams", |config| {
            config.settings.transport.max_streams = streams;
            Ok(())
        })
    }
}

/// Sets the flow-control window of a connection to this silo, in bytes: 1 MiB to 2 GiB minus one byte. Each
/// stream gets a sixteenth of it. Default 64 MiB.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_connection_window(
    config: *mut quark_config_t,
    bytes: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "connection_window", |config| {
            config.settings.transport.connection_window = bytes;
            Ok(())
        })
    }
}

/// Sets how many links each peer may have to this silo at once: 2 to 65,536. More are refused with
/// `QUARK_UNREACHABLE`. Two are normal while both silos dial or one reconnects. Default 8.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_links_per_peer(
    config: *mut quark_config_t,
    links: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_links_per_peer", |config| {
            config.settings.transport.max_links_per_peer = links;
            Ok(())
        })
    }
}

/// Sets how many connections this silo accepts at once: 1 to 1,048,576. More are closed immediately. Default
/// 10,000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_connections(
    config: *mut quark_config_t,
    connections: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_connections", |config| {
            config.settings.transport.max_connections = connections;
            Ok(())
        })
    }
}

/// Sets how many connections this silo accepts at once from one IPv4 address or one IPv6 /64 network: 1 to
/// 1,048,576. More are closed immediately. Default 1,000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_connections_per_address(
    config: *mut quark_config_t,
    connections: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_connections_per_address", |config| {
            config.settings.transport.max_connections_per_address = connections;
            Ok(())
        })
    }
}

/// Sets how long an accepted connection may take to send its first request before it is closed, in
/// milliseconds. Default 5,000.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_handshake_timeout_ms(
    config: *mut quark_config_t,
    timeout_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "handshake_timeout", |config| {
            let default = TransportConfig::default().handshake_timeout;
            config.settings.transport.handshake_timeout = duration(timeout_ms, default);
            Ok(())
        })
    }
}
