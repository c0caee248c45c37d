//! The keyword arguments of silos, clients, memberships and transports.

use std::path::PathBuf;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use quark_core::host::SignalMask;
use quark_core::{
    Endpoint, Error, ErrorKind, PostgresCredentials, RedisCredentials, Setting, SiloConfig, Tls,
};

use crate::base::args;
use crate::base::errors::{OrRaise as _, raise};
use crate::base::interpreter_state::call_python;

/// Default of the option `handler_threads`.
pub(crate) const DEFAULT_HANDLER_THREADS: usize = 4;

/// Returns the options whose environment variables are set.
#[pyfunction]
pub(crate) fn environment(py: Python<'_>) -> PyResult<Bound<'_, PyDict>> {
    let options = PyDict::new(py);
    for (name, setting) in quark_core::settings_from_env().or_raise(py)? {
        match setting {
            Setting::Text(text) => options.set_item(name, text)?,
            Setting::Number(number) => options.set_item(name, number)?,
            Setting::Flag(flag) => options.set_item(name, flag)?,
        }
    }
    Ok(options)
}

/// Returns the value of an environment variable as silos read it.
#[pyfunction]
pub(crate) fn variable(py: Python<'_>, name: &str) -> PyResult<Option<String>> {
    quark_core::variable_text(name).or_raise(py)
}

/// Applies one keyword argument of `quark.Silo` or `quark.Client`.
pub(crate) fn apply_option(
    config: &mut SiloConfig,
    threads: &mut usize,
    name: &str,
    value: &Bound<'_, PyAny>,
) -> PyResult<()> {
    let py = value.py();
    let text = || args::text(name, value);
    let timeout = || Ok::<_, PyErr>(args::timeout(name, value)?.unwrap_or_default());
    match name {
        "membership" => config.membership = Some(text()?.parse().or_raise(py)?),
        "listen" => config.set_listen(Endpoint::parse(name, &text()?).or_raise(py)?),
        "advertise" => config.advertise = Some(Endpoint::parse(name, &text()?).or_raise(py)?),
        "http" => config.http = Some(Endpoint::parse(name, &text()?).or_raise(py)?),
        "cluster" => config.set_cluster(text()?),
        "virtual_nodes" => config.virtual_nodes = args::number(name, value)?,
        "min_silos" => config.timing.min_silos = args::number(name, value)?,
        "allow_plaintext" => config.set_allow_plaintext(args::flag(name, value)?),
        "anonymous_clients" => config.transport.anonymous_clients = args::flag(name, value)?,
        "transport" => config.transport.transport = text()?.parse().or_raise(py)?,
        "tls" => config.transport.tls = Some(tls(name, value)?),
        "default_timeout" => config.transport.default_timeout = timeout()?,
        "max_payload" => config.transport.max_payload = args::number(name, value)?,
        "inbox_capacity" => config.inbox_capacity = args::number(name, value)?,
        "inbox_bytes" => config.inbox_bytes = args::number(name, value)?,
        "outbox_capacity" => config.transport.outbox_capacity = args::number(name, value)?,
        "max_pending" => config.transport.max_pending = args::number(name, value)?,
        "answer_capacity" => config.transport.answer_capacity = args::number(name, value)?,
        "max_metadata" => config.transport.max_metadata = args::number(name, value)?,
        "max_streams" => config.transport.max_streams = args::number(name, value)?,
        "connection_window" => config.transport.connection_window = args::number(name, value)?,
        "max_links_per_peer" => config.transport.max_links_per_peer = args::number(name, value)?,
        "max_connections" => config.transport.max_connections = args::number(name, value)?,
        "max_connections_per_address" => {
            config.transport.max_connections_per_address = args::number(name, value)?;
        }
        "handshake_timeout" => config.transport.handshake_timeout = timeout()?,
        "zone" => config.zone = Some(text()?),
        "labels" => config.labels = args::pairs(name, value)?.into_iter().collect(),
        "ttl" => config.timing.ttl = timeout()?,
        "heartbeat" => config.timing.heartbeat = timeout()?,
        "start_timeout" => config.timing.start_timeout = timeout()?,
        "redis_credentials" => {
            config.timing.redis_credentials = Some(RedisCredentials::new(credentials(name, value)?));
        }
        "postgres_credentials" => {
            config.timing.postgres_credentials = Some(PostgresCredentials::new(credentials(name, value)?));
        }
        "handler_threads" => {
            *threads = args::number(name, value)?;
            if !(1..=256).contains(threads) {
                return Err(raise(py, &Error::invalid(name, *threads, "must be 1 to 256")));
            }
        }
        _ => return Err(PyTypeError::new_err(format!("unknown option {name}"))),
    }
    Ok(())
}

/// Converts the option `max_state`.
pub(crate) fn parse_max_state(name: &str, value: &Bound<'_, PyAny>) -> PyResult<usize> {
    let max_state: usize = args::number(name, value)?;
    if max_state == 0 {
        return Err(raise(value.py(), &Error::invalid(name, max_state, "must be 1 or more")));
    }
    Ok(max_state)
}

/// Converts a `quark.Tls`.
fn tls(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Tls> {
    let file = |part: &str| {
        let path = value.getattr(part).map_err(|_| args::wrong_type(name, value, "quark.Tls"))?;
        if path.is_none() {
            return Ok(None);
        }
        let whole = format!("{name}.{part}");
        path.extract::<PathBuf>().map(Some).map_err(|_| match path.is_instance_of::<PyBytes>() {
            true => args::wrong_type_of_secret(&whole, &path, "a path"),
            false => args::wrong_type(&whole, &path, "a path"),
        })
    };
    let missing = |part: &str, problem: &str| {
        raise(value.py(), &Error::invalid(&format!("{name}.{part}"), "None", problem))
    };
    let authority = file("authority")?.ok_or_else(|| missing("authority", "is required"))?;
    match (file("certificate")?, file("key")?) {
        (None, None) => Ok(Tls::new(authority)),
        (Some(certificate), Some(key)) => Ok(Tls::new(authority).certificate(certificate, key)),
        (Some(_), None) => Err(missing("key", "is the certificate's other half")),
        (None, Some(_)) => Err(missing("certificate", "is the key's other half")),
    }
}

/// Converts a function that returns a password or a user and a password. Its result never appears in messages.
pub(super) fn credentials(
    name: &str,
    value: &Bound<'_, PyAny>,
) -> PyResult<impl Fn() -> quark_core::Result<(Option<String>, String)> + use<>> {
    if !value.is_callable() {
        return Err(args::wrong_type_of_secret(name, value, "callable"));
    }
    let give = value.clone().unbind();
    let failed = |problem: String| Error::new(ErrorKind::MembershipUnavailable, problem);
    let signals = SignalMask::of_current_thread();
    Ok(move || {
        let ask = |py: Python<'_>| {
            let given = call_python(give.bind(py), ()).map_err(|error| failed(error.to_string()))?;
            let pair = given.extract::<(Option<String>, String)>();
            pair.or_else(|_| given.extract().map(|password| (None, password))).map_err(|_| {
                let kind = given.get_type().name().map_or_else(|_| "?".to_owned(), |name| name.to_string());
                failed(format!("must give a password or (user, password), not {kind}"))
            })
        };
        signals
            .run(|| Python::try_attach(ask))
            .unwrap_or_else(|| Err(failed("the interpreter is ending".to_owned())))
    })
}

/// Generates the id of a silo.
#[pyfunction]
pub(crate) fn new_silo_id() -> String {
    quark_core::SiloId::generate().to_string()
}
