//! Settings for actor types written in C: their callbacks, options and state store.

use std::ffi::{c_char, c_void};
use std::sync::Arc;
use std::time::Duration;

use quark_actors::OnFailure;
use quark_actors::host::{SettingValue, Settings};
use quark_core::{Error, Result, Text};

use crate::actors::actor_callback_types::quark_actor_functions_t;
use crate::actors::actor_host::ActorSettings;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::callbacks::callback_types::quark_finalizer_fn;
use crate::callbacks::callbacks_and_finalizers::UserData;
use crate::settings::config::{apply_setting, apply_setting_for, quark_config_t};

/// After a failed turn, the next request starts the actor again from its stored state. After
/// `quark_turn_fail_unchanged`, the actor goes on.
pub const QUARK_ON_FAILURE_RESUME: i32 = 0;
/// Every failed turn ends the actor. It starts again with a backoff of 1 s to 30 s after three failures within
/// a minute.
pub const QUARK_ON_FAILURE_RESTART: i32 = 1;
/// After a failed turn, queued requests are refused. The next request starts the actor again from its stored
/// state.
pub const QUARK_ON_FAILURE_STOP: i32 = 2;

/// Lists a method as one that takes a turn, whatever it was before.
pub(crate) fn describe(settings: &mut Settings, name: &str, signature: &str) {
    settings.options.methods.retain(|(known, _)| known != name);
    settings.options.methods.push((name.to_owned(), signature.to_owned()));
    settings.options.interleaved.retain(|known| known != name);
    settings.operations.jobs.retain(|known| known != name);
}

/// Adds an actor type. Once per type. The silo owns its part of the type's actors, and other silos that have the
/// type, in any language, own the rest. `functions` is copied. `finalizer` is called with `user_data` after the
/// last function of the type has returned.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    functions: *const quark_actor_functions_t,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, NULL or a string, NULL or a table, and functions that may be
    // called with this data.
    unsafe {
        apply_setting_for(config, "actor", actor_type, |config| {
            let actor_type = pointer::text(actor_type, "actor_type")?;
            let functions = *pointer::borrow(functions, "functions")?;
            if functions.request.is_none() {
                return Err(pointer::null_error("functions.request"));
            }
            if config.actors.contains_key(actor_type) {
                return Err(Error::invalid("actor_type", actor_type, "the type was given twice"));
            }
            let mut settings = Settings::default();
            settings.options.encoding = "raw".into();
            config.actors.insert(
                actor_type.to_owned(),
                ActorSettings { functions, data, settings, reads_shapes: false },
            );
            Ok(())
        })
    }
}

/// Changes a setting of an actor type.
///
/// # Safety
/// `config` is NULL or a live config that is not used by anything else meanwhile, `actor_type` NULL or a string.
pub(crate) unsafe fn set(
    config: *mut quark_config_t,
    setting: &str,
    actor_type: *const c_char,
    change: impl FnOnce(&mut Settings) -> Result<()>,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        apply_setting_for(config, setting, actor_type, |config| {
            let actor_type = pointer::text(actor_type, "actor_type")?;
            let unknown = || {
                Error::invalid("actor_type", actor_type, "call quark_config_set_actor for this type first")
            };
            change(&mut config.actors.get_mut(actor_type).ok_or_else(unknown)?.settings)
        })
    }
}

/// Changes a setting that the table of all languages has.
///
/// # Safety
/// As for [`set`].
pub(crate) unsafe fn set_value(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    name: &str,
    value: SettingValue,
) -> quark_status_t {
    // The error begins with the name of the setting, which has a prefix in C.
    let renamed = |error: Error| Error::new(error.kind(), format!("actor_{}", error.message()));
    // SAFETY: required of the caller.
    unsafe {
        set(config, &format!("actor_{name}"), actor_type, |actors| actors.set(name, value).map_err(renamed))
    }
}

/// Converts milliseconds, of which 0 stands for the default.
pub(crate) fn time(ms: u64) -> SettingValue {
    SettingValue::Time((ms > 0).then(|| Duration::from_millis(ms)))
}

/// Sets the idle timeout of actors, in milliseconds. Timer ticks do not reset it. Default 15 minutes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_idle_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    idle_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set_value(config, actor_type, "idle", time(idle_ms)) }
}

/// Sets how long a turn may take, in milliseconds. Default 5 minutes. The turn then fails and is abandoned, as
/// when the time for its silo's stop is over. The next request starts the actor again; later changes and the
/// reply of the abandoned turn are discarded.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_turn_timeout_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    timeout_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set_value(config, actor_type, "turn_timeout", time(timeout_ms)) }
}

/// Sets how long an answer in parts may be silent after its activation has ended, in milliseconds. It then fails
/// with `QUARK_CONNECTION_LOST`, because it may be waiting for that activation. Default 10 s.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_silence_timeout_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    timeout_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set_value(config, actor_type, "silence_timeout", time(timeout_ms)) }
}

/// Defers saves: replies are sent at once, and the state is stored after `interval_ms` milliseconds or on
/// deactivation. A crash loses unsaved changes. 0, the default, stores before each reply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_save_every_ms(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    interval_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set_value(config, actor_type, "save_every", time(interval_ms)) }
}

/// Lets the next turn begin while the last one is saved, so that many calls of one actor share a save. Such a turn may
/// see changes that are never stored. Replies still wait for their save, and a save that fails takes all turns that
/// have built on it along. Default false. A silo does not start with both this and `save_every`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_overlap_saves(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    overlaps: bool,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set_value(config, actor_type, "overlap_saves", SettingValue::Flag(overlaps)) }
}

/// Sets how many requests may wait for one actor. Further ones get `QUARK_OVERLOADED`. Default 1,024.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_mailbox(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    requests: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set_value(config, actor_type, "mailbox", SettingValue::Count(requests)) }
}

/// Sets the policy for failed turns, a `QUARK_ON_FAILURE_...` constant. Default `QUARK_ON_FAILURE_RESUME`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_on_failure(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    on_failure: i32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        set(config, "actor_on_failure", actor_type, |actors| {
            actors.options.on_failure = match on_failure {
                QUARK_ON_FAILURE_RESUME => OnFailure::Resume,
                QUARK_ON_FAILURE_RESTART => OnFailure::Restart,
                QUARK_ON_FAILURE_STOP => OnFailure::Stop,
                other => return Err(Error::invalid("on_failure", other, "is no QUARK_ON_FAILURE_ constant")),
            };
            Ok(())
        })
    }
}

/// Sets the name of the encoding of arguments, results and states, and the schema version of the state. Both
/// are stored with each state. Requests that name another encoding are refused. Defaults `raw` and 1. Use
/// `json` for actors that other languages also call or host: the arguments are then an array such as
/// `["apple", 3]`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_encoding(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    encoding: *const c_char,
    schema: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_encoding", actor_type, |actors| {
            let encoding = pointer::text(encoding, "encoding")?;
            if encoding.is_empty() || encoding.len() > 64 || encoding.contains(char::is_control) {
                let problem = "must have 1 to 64 bytes and no control characters";
                return Err(Error::invalid("encoding", encoding, problem));
            }
            (actors.options.encoding, actors.options.schema) = (encoding.into(), schema);
            Ok(())
        })
    }
}

/// Has an actor type or a task get its values with their shapes, as a typed binding needs them. Such a value is `0xC1 quark`, a JSON
/// object with facts such as the names of arguments, `0xC1`, and its encoding. Others have no shape.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_shapes(
    config: *mut quark_config_t,
    actor_type: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting_for(config, "actor_shapes", actor_type, |config| {
            let name = pointer::text(actor_type, "actor_type")?;
            let of_actors = config.actors.get_mut(name).map(|actors| &mut actors.reads_shapes);
            let reads_shapes = of_actors.or_else(|| Some(&mut config.tasks.get_mut(name)?.reads_shapes));
            let problem = "call quark_config_set_actor or quark_config_set_task for it first";
            *reads_shapes.ok_or_else(|| Error::invalid("actor_type", name, problem))? = true;
            Ok(())
        })
    }
}

/// Sets the encoded state that is stored if an actor without a state sets a reminder or calls `quark_turn_save`. Until
/// then, `quark_turn_state` reports no state. Default empty. The bytes are copied.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_default_state(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    state: quark_bytes_view_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, NULL or a string, and a valid view.
    unsafe {
        set(config, "actor_default_state", actor_type, |actors| {
            actors.options.default_state = state.copy("state")?;
            Ok(())
        })
    }
}

/// Describes a method, for `quark actors` and other tools. `signature` is free text such as `(item, quantity)`.
///
/// With `interleaved`, requests for the method neither take nor wait for a turn: the request function runs
/// concurrently with other functions of the same actor, so shared data needs a lock. The method sees the last
/// stored state, and changes it with `quark_turn_ask`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_method(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    method_name: *const c_char,
    signature: *const c_char,
    interleaved: bool,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_method", actor_type, |actors| {
            let name = pointer::text(method_name, "method_name")?;
            describe(actors, name, pointer::text(signature, "signature")?);
            if interleaved {
                actors.options.interleaved.push(name.into());
            }
            Ok(())
        })
    }
}

/// Sets the supervisor: the actor that is notified of failed turns, by one-way calls of its method
/// `on_child_failure` with the arguments `["Type/id", "message"]`. If `supervisor_id` is NULL, the supervisor has the
/// id of the actor that failed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_supervisor(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    supervisor_type: *const c_char,
    supervisor_id: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or strings.
    unsafe {
        set(config, "actor_supervisor", actor_type, |actors| {
            let kind = Text::from(pointer::text(supervisor_type, "supervisor_type")?);
            let id = pointer::optional_text(supervisor_id, "supervisor_id")?.map(Text::from);
            let find = move |failed: &str| Some((kind.clone(), id.clone().unwrap_or_else(|| failed.into())));
            actors.options.supervisor = Some(Arc::new(find));
            Ok(())
        })
    }
}

/// Sets how many functions of the type may run at once: 1 to 1,024, default 32. An open turn whose function
/// has returned does not count. No effect with a loop.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_actor_threads(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    threads: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe { set_value(config, actor_type, "threads", SettingValue::Count(threads as usize)) }
}

/// Sets the store for the states, reminders, messages and keys of actors:
/// `postgresql://USER@HOST/DATABASE` or `redis://HOST` (in any form that `quark_config_set_membership` accepts),
/// `sqlite:PATH`, or `memory://NAME` for tests. Default `QUARK_STORAGE`.
/// Without a store, states live in memory and move with their actors. All silos of a
/// cluster need the same store. A client, or a silo without actors, uses it for its starts, messages and questions about jobs
/// while no silo runs that can take them. See docs/actors/state.md.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_storage(
    config: *mut quark_config_t,
    url: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a string.
    unsafe {
        apply_setting(config, "storage", |config| {
            let url = pointer::text(url, "storage")?;
            url.parse::<quark_actors::storage::StorageUrl>()?;
            config.storage = Some(url.to_owned());
            Ok(())
        })
    }
}

/// Sets the maximum size of an actor's state, in bytes. Default 3 MiB.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_max_state(
    config: *mut quark_config_t,
    bytes: usize,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "max_state", |config| {
            if bytes == 0 {
                return Err(Error::invalid("max_state", bytes, "must be 1 or more"));
            }
            config.max_state = bytes;
            Ok(())
        })
    }
}
