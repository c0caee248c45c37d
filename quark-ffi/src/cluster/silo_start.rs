//! Starts a silo with the actor types and callbacks of a config.

use std::sync::Arc;

use quark_actors::ActorType;
use quark_actors::host::{Options, SimulatedNetwork, StartStore, WorkerTasks, open_store};
use quark_core::{Silo, host};

use crate::actors::actor_host::{ActorHost, OwnSilo};
use crate::actors::tasks;
use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::calls::silo::{SiloOfRequests, quark_silo_t};
use crate::cluster::{membership, ownership};
use crate::settings::config::quark_config_t;
use crate::settings::placement;

/// Starts a silo. When this returns, the silo listens, has joined the cluster and is in its own view. Blocks,
/// at most for the start timeout of the config. You keep the config; later changes to it do not affect the
/// silo.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, `QUARK_ADDRESS_IN_USE`, `QUARK_MEMBERSHIP_UNAVAILABLE`,
/// `QUARK_ID_IN_USE`, `QUARK_INCOMPATIBLE`, `QUARK_OVERLOADED` (no thread can be created),
/// `QUARK_NOT_RUNNING` (in a child that was forked while Quark ran).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_start(
    config: *const quark_config_t,
    silo: *mut *mut quark_silo_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (config, silo) = (pointer::borrow(config, "config")?, Out::new(silo, "silo")?);
            let (started, _, open) = start(config)?;
            silo.give(started);
            // Requests are accepted only now, because handlers may read the handle from `*silo`.
            open();
            Ok(())
        })
    }
}

/// Returns the silo, its tasks if it has any, and the function that lets it take requests.
pub(super) fn start(
    config: &quark_config_t,
) -> quark_core::Result<(quark_silo_t, Option<WorkerTasks>, impl FnOnce() + use<>)> {
    let (mut settings, storage) = config.for_silo()?;
    let host = config.callback_host()?;
    placement::install(&host, &config.placements, &mut settings);
    let has_actors = !config.actors.is_empty() || !config.tasks.is_empty();
    let (store, for_starts) = host.close_on_error(match &storage {
        Some(url) if has_actors => {
            open_store(url, config.max_state, &mut settings).map(|store| (Some(store), None))
        }
        Some(url) => StartStore::open(url, &mut settings).map(|store| (None, Some(store))),
        None => Ok((None, None)),
    })?;
    let simulated = SimulatedNetwork::of(&mut settings);
    let clock = simulated.as_ref().map(|simulated| simulated.clock.clone()).unwrap_or_default();
    let of_silo = Options { store, clock, max_state: config.max_state, ..Options::default() };
    let (mut builder, mut watched) = (Silo::from_config(settings).queues(&config.queues), None);
    let own_silo = OwnSilo::default();
    for (actor_type, actors) in &config.actors {
        let options = actors.settings.options.clone().within_silo(&of_silo);
        let actors =
            ActorType::new(actor_type.as_str(), options, ActorHost::new(&host, actors, own_silo.clone()));
        builder = actors.join(builder);
    }
    if !config.tasks.is_empty() {
        let joined =
            tasks::join(builder, config.tasks.values(), config.max_tasks, &of_silo, &host, &own_silo);
        let (with_tasks, tasks) = host.close_on_error(joined)?;
        (builder, watched) = (with_tasks, Some(tasks));
    }
    if let Some(simulated) = &simulated {
        builder = builder.network(&simulated.network);
    }
    if let Some(callback) = &config.handler {
        builder = builder.raw_handler(None, host.handler(callback));
    }
    for (actor_type, callback) in &config.handlers {
        builder = builder.raw_handler(Some(actor_type.clone()), host.handler(callback));
    }
    for actor_type in config.on_ownership.keys() {
        host.close_on_error(builder.check_ownership(actor_type.as_deref()))?;
    }
    let silo = host.close_on_error(host::run(builder.start_closed()))?;
    if let Some(callback) = &config.on_membership {
        membership::forward_events(&host, callback, silo.watch())?;
    }
    for (actor_type, callback) in &config.on_ownership {
        let watch = host.close_on_error(silo.watch_ownership(actor_type.as_deref()))?;
        ownership::forward_changes(&host, callback, watch)?;
    }
    if let Some(store) = for_starts {
        store.lend_to(silo.caller());
        host.keep(Arc::new(store));
    }
    let _ = own_silo.set(quark_silo_t::without_handle(&silo, &host));
    host::silo_data::<SiloOfRequests>(silo.caller()).get_or_init(|| Arc::downgrade(&own_silo));
    host.keep(own_silo);
    let open = silo.opener();
    let store_and_clock = of_silo.store.map(|store| (Arc::downgrade(&store), of_silo.clock));
    Ok((quark_silo_t::new(silo, host, store_and_clock), watched, open))
}
