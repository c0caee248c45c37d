//! Reads the settings of an actor class, and calls its supervisor function.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_actors::OnFailure;
use quark_actors::host::Options;
use quark_core::Text;

use crate::args;
use crate::interpreter_state::call_python;
use crate::shared_callable::SharedCallable;

/// Converts the settings that `quark._host.registration` passes.
pub(crate) fn options(settings: &Bound<'_, PyDict>) -> PyResult<Options> {
    let mut options = Options::default();
    for (name, value) in settings.iter() {
        match name.extract::<String>()?.as_str() {
            "idle" => options.idle = args::duration("idle", &value)?,
            "mailbox" => options.mailbox = value.extract()?,
            "start_timeout" => options.start_timeout = args::duration("start_timeout", &value)?,
            "turn_timeout" => options.turn_timeout = args::duration("turn_timeout", &value)?,
            "on_failure" => {
                options.on_failure = match value.extract::<String>()?.as_str() {
                    "restart" => OnFailure::Restart,
                    "stop" => OnFailure::Stop,
                    _ => OnFailure::Resume,
                };
            }
            "encoding" => options.encoding = value.extract::<String>()?.into(),
            "schema" => options.schema = value.extract()?,
            "default_state" => options.default_state = value.extract::<Vec<u8>>()?.into(),
            "save_every" if !value.is_none() => {
                options.save_every = Some(args::duration("save_every", &value)?);
            }
            "interleaved" => {
                options.interleaved = value.extract::<Vec<String>>()?.into_iter().map(Text::from).collect();
            }
            "methods" => options.methods = value.extract()?,
            "supervisor" if !value.is_none() => {
                let find = SharedCallable::new(value.unbind());
                options.supervisor = Some(Arc::new(move |id| supervisor(&find, id)));
            }
            _ => {}
        }
    }
    Ok(options)
}

/// Asks the program for the supervisor of a failed actor.
fn supervisor(find: &SharedCallable, id: &str) -> Option<(Text, Text)> {
    Python::try_attach(|py| {
        let found = call_python(find.get(py)?.bind(py), (id,)).and_then(|found| found.extract());
        let found: Option<(String, String)> = found.unwrap_or_else(|error| {
            error.write_unraisable(py, None);
            None
        });
        found.map(|(actor_type, actor_id)| (actor_type.into(), actor_id.into()))
    })
    .flatten()
}
