//! Membership without a silo, and the delivery of membership events to callbacks.

use std::ffi::c_char;
use std::ptr;
use std::sync::Arc;

use quark_core::{
    Error, Membership, MembershipEvent, Result, Role, SiloConfig, SiloId, SiloInfo, View, host,
};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::c_string;
use crate::callbacks::callback_batches::CallbackTask;
use crate::callbacks::callback_types::{
    Callback, MembershipFn, QUARK_SILO_JOINED, QUARK_SILO_LEFT, QUARK_SILO_UPDATED,
};
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::callbacks::stop_and_free::CoreHandle;
use crate::settings::config::quark_config_t;
use crate::values::silo_info::{quark_silo_info_t, quark_silo_list_t};

/// Membership of a cluster without a silo. Lets a program with its own transport join or observe the cluster.
/// Thread-safe until `quark_membership_free`.
pub struct quark_membership_t {
    handle: CoreHandle<Membership>,
    role: Role,
}

/// Creates a membership from the config's membership URL. If the config has an id, it takes part as that
/// silo, with the config's advertised endpoint (by default its listen endpoint), weight, zone, labels and
/// handler types. Otherwise it only observes. The config's membership callback receives all changes. Does
/// nothing before `quark_membership_start`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_new(
    config: *const quark_config_t,
    membership: *mut *mut quark_membership_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            let config = pointer::borrow(config, "config")?;
            let membership = Out::new(membership, "membership")?;
            membership.give(new(config)?);
            Ok(())
        })
    }
}

fn new(config: &quark_config_t) -> Result<quark_membership_t> {
    let (id, settings) = config.for_membership()?;
    let role = match id {
        Some(id) => Role::Member(member(id, &settings, config)?),
        None => Role::Observer(SiloId::new_client()),
    };
    let url = settings.membership.ok_or_else(|| {
        Error::invalid("membership", "", "is required, as in redis://localhost or gossip://127.0.0.1:0")
    })?;
    let membership = Membership::new(&url, settings.timing)?;
    let host = config.callback_host()?;
    if let Some(callback) = &config.on_membership {
        forward_events(&host, callback, membership.watch())?;
    }
    Ok(quark_membership_t { handle: CoreHandle::new(membership, host), role })
}

/// Returns the description that the membership publishes for its silo, built from the config.
fn member(id: SiloId, settings: &SiloConfig, config: &quark_config_t) -> Result<SiloInfo> {
    let endpoint = settings.advertise.as_ref().unwrap_or(&settings.listen);
    if endpoint.port() == 0 {
        let problem = "a membership opens no port; set advertise to the endpoint of the silo";
        return Err(Error::invalid("advertise", endpoint, problem));
    }
    let mut info = SiloInfo::new(id, endpoint.clone());
    info.virtual_nodes = settings.virtual_nodes;
    info.transports = settings.transport.transport;
    info.zone.clone_from(&settings.zone);
    info.labels.clone_from(&settings.labels);
    if config.handler.is_none() && !config.handlers.is_empty() {
        info.actor_types = Some(config.handlers.keys().cloned().collect());
    }
    Ok(info)
}

/// Joins the cluster or begins to observe it. When this returns, the first view is available. May be called
/// once. Blocks, at most for the start timeout of the config.
///
/// Errors: `QUARK_MEMBERSHIP_UNAVAILABLE`, `QUARK_ID_IN_USE`, `QUARK_INCOMPATIBLE`; `QUARK_NOT_RUNNING` on a
/// second start.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_start(
    membership: *mut quark_membership_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let membership = pointer::borrow(membership, "membership")?;
            let (core, role) = (membership.core()?, membership.role.clone());
            host::run(async move { core.start(role).await.map(drop) })
        })
    }
}

/// Leaves the cluster. No effect before the start or if already stopped. Blocks; inside a callback of this
/// membership it returns at once, and the stop begins after the callback has returned.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_stop(
    membership: *mut quark_membership_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(membership, "membership")?.handle.stop(std::time::Duration::ZERO)
        })
    }
}

/// Frees a membership like `quark_silo_free`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_free(membership: *mut quark_membership_t) {
    // SAFETY: quark.h requires NULL or a membership that only its callbacks still use.
    boundary::value_or((), || unsafe { CoreHandle::free(membership, |membership| Some(&membership.handle)) });
}

impl quark_membership_t {
    pub(crate) fn core(&self) -> Result<Arc<Membership>> {
        self.handle.core()
    }
}

/// Gets the silos of the current view, or of the last one after a stop; none before the start. Free the list
/// with `quark_silo_list_free`. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_silos(
    membership: *const quark_membership_t,
    silos: *mut *mut quark_silo_list_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let membership = pointer::borrow(membership, "membership")?;
            let silos = Out::new(silos, "silos")?;
            silos.give(quark_silo_list_t::new(&membership.core()?.view()));
            Ok(())
        })
    }
}

/// Gets the id of the silo that owns an actor according to the current view, to be freed with
/// `quark_string_free`; NULL if no silo serves the type. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_owner(
    membership: *const quark_membership_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    owner: *mut *mut c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let membership = pointer::borrow(membership, "membership")?;
            let actor_type = pointer::text(actor_type, "actor_type")?;
            let actor_id = pointer::text(actor_id, "actor_id")?;
            let owner = Out::new(owner, "owner")?;
            let found = membership.core()?.owner(actor_type, actor_id);
            owner.set(found.map_or(ptr::null_mut(), |id| c_string(id.as_str()).into_raw()));
            Ok(())
        })
    }
}

/// Returns the version of the current view; 0 before the start, in a forked child, and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_membership_view_version(membership: *const quark_membership_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live membership.
    boundary::value_or(0, || match unsafe { membership.as_ref() } {
        Some(membership) => membership.core().map_or(0, |core| core.view().version()),
        None => 0,
    })
}

/// Passes changes of the view to a callback until its host is closed, beginning with the silos of the first
/// view.
pub(crate) fn forward_events(
    host: &Arc<CallbackHost>,
    callback: &Callback<MembershipFn>,
    mut views: tokio::sync::watch::Receiver<Arc<View>>,
) -> Result<()> {
    let send_event = host.event_sender(callback);
    host::handle()?.spawn(async move {
        let mut before = Arc::new(View::default());
        loop {
            let view = views.borrow_and_update().clone();
            for event in view.events_since(&before) {
                if !send_event(&event) {
                    return;
                }
            }
            before = view;
            if views.changed().await.is_err() {
                return;
            }
        }
    });
    Ok(())
}

impl CallbackHost {
    /// Returns a function that queues membership events for this callback, in order. It returns false once
    /// the host is closed.
    fn event_sender(
        self: &Arc<Self>,
        callback: &Callback<MembershipFn>,
    ) -> impl Fn(&MembershipEvent) -> bool + Send + Sync + 'static {
        self.keep_user_data(callback);
        let (host, callback) = (self.clone(), callback.to_ref());
        move |event| {
            let Some(token) = host.token() else { return false };
            let kind = match event {
                MembershipEvent::Joined(_) => QUARK_SILO_JOINED,
                MembershipEvent::Left(_) => QUARK_SILO_LEFT,
                _ => QUARK_SILO_UPDATED,
            };
            let silo = Box::new(quark_silo_info_t::new(event.silo().clone()));
            host.push(CallbackTask::MembershipEvent { callback, kind, silo, token });
            true
        }
    }
}
