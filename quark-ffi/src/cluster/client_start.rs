//! Starts a client with the callbacks of a config.

use std::sync::Arc;

use quark_actors::host::{SimulatedNetwork, StartStore};
use quark_actors::storage::StorageUrl;
use quark_core::{Client, Error, host};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::calls::client::quark_client_t;
use crate::cluster::membership;
use crate::settings::config::quark_config_t;
use crate::settings::placement;

/// Starts a client. Its id is `client:` followed by a UUID; the config needs none. Blocks, at most for the
/// start timeout of the config. You keep the config.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, `QUARK_MEMBERSHIP_UNAVAILABLE`, `QUARK_OVERLOADED` (no thread can be
/// created), `QUARK_NOT_RUNNING` (in a child that was forked while Quark ran).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_start(
    config: *const quark_config_t,
    client: *mut *mut quark_client_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (config, client) = (pointer::borrow(config, "config")?, Out::new(client, "client")?);
            client.give(start(config)?);
            Ok(())
        })
    }
}

fn start(config: &quark_config_t) -> quark_core::Result<quark_client_t> {
    let (mut settings, storage) = config.for_client()?;
    storage.as_ref().map_or(Ok(()), StorageUrl::check_relative_file)?;
    let host = config.callback_host()?;
    placement::install(&host, &config.placements, &mut settings);
    // Calls need no store, so one that cannot be opened does not fail the start.
    let warn = |error: &Error| tracing::warn!(target: quark_core::HANDLER, %error, "starts and handles need a running silo");
    let store = storage.as_ref().and_then(|url| StartStore::open(url, &mut settings).inspect_err(warn).ok());
    let simulated = SimulatedNetwork::of(&mut settings);
    let mut builder = Client::from_config(settings);
    if let Some(simulated) = &simulated {
        builder = builder.network(&simulated.network);
    }
    let client = host.close_on_error(host::run(builder.start()))?;
    if let Some(store) = store {
        store.lend_to(client.caller());
        host.keep(Arc::new(store));
    }
    if let Some(callback) = &config.on_membership {
        membership::forward_events(&host, callback, client.watch())?;
    }
    Ok(quark_client_t::new(client, host))
}
