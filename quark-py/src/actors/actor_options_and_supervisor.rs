//! Reads the settings of an actor class, and calls its supervisor function.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_actors::OnFailure;
use quark_actors::host::{SettingKind, SettingValue, Settings};
use quark_actors::messages::Parameter;
use quark_core::Text;

use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state::call_python;
use crate::base::shared_callable::SharedCallable;
use crate::values::attempt_policy;
use crate::values::retry_policy;
use crate::values::times;

/// Returns the table of settings: name, kind and, for a count, its largest value.
#[pyfunction]
pub(crate) fn actor_settings() -> Vec<(&'static str, &'static str, usize)> {
    let row = |(name, kind)| match kind {
        SettingKind::Count(most) => (name, "count", most),
        SettingKind::Flag => (name, "flag", 0),
        SettingKind::OptionalTime => (name, "optional time", 0),
        _ => (name, "time", 0),
    };
    Settings::names().map(row).collect()
}

/// Converts the settings of a class, and the description of its methods.
pub(crate) fn settings(given: &Bound<'_, PyDict>) -> PyResult<Settings> {
    /// Name, default, and the places of sets.
    type Parameters = Vec<(String, Option<String>, Option<Vec<Vec<String>>>)>;
    let mut settings = Settings::default();
    for (name, kind) in Settings::names() {
        let Some(value) = given.get_item(name)?.filter(|value| !value.is_none()) else { continue };
        let value = match kind {
            SettingKind::Count(_) => SettingValue::Count(value.extract().unwrap_or(usize::MAX)),
            SettingKind::Flag => SettingValue::Flag(value.extract()?),
            // Python has checked it, so it is merely too long for the type, which is how one writes "never".
            _ => SettingValue::Time(Some(args::time_span(name, &value).unwrap_or(std::time::Duration::MAX))),
        };
        settings.set(name, value).or_raise(given.py())?;
    }
    let Settings { options, operations, .. } = &mut settings;
    for (name, value) in given.iter() {
        let texts = || PyResult::Ok(value.extract::<Vec<String>>()?.into_iter().map(Text::from).collect());
        match name.extract::<String>()?.as_str() {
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
            "interleaved" => options.interleaved = texts()?,
            "methods" => options.methods = value.extract()?,
            "retry_policy" => operations.retry_policy = retry_policy::convert(&value)?,
            "attempt_policy" => operations.attempt_policy = attempt_policy::convert(&value)?,
            "jobs" => operations.jobs = texts()?,
            "lenient_jobs" => operations.lenient_jobs = texts()?,
            "secrets" => operations.secrets = texts()?,
            "failure_task" => operations.on_failure = value.extract::<Option<String>>()?.map(Into::into),
            "default_failure_task" => {
                operations.default_on_failure = value.extract::<Option<String>>()?.map(Into::into);
            }
            "job_timeouts" => {
                for (job, timeout) in value.extract::<Vec<(String, Bound<'_, PyAny>)>>()? {
                    operations.job_timeouts.insert(job.into(), args::time_span("timeout", &timeout)?);
                }
            }
            "crons" => {
                for (method, text, zone) in
                    value.extract::<Vec<(String, Bound<'_, PyAny>, Option<Bound<'_, PyAny>>)>>()?
                {
                    operations.crons.insert(method.into(), times::cron(&text, zone.as_ref())?);
                }
            }
            "has_collections" => operations.has_collections = value.extract()?,
            "logs" => operations.logs = Some(texts()?),
            "parameters" => {
                for (method, given) in value.extract::<Vec<(String, Parameters)>>()? {
                    let (sets, mut parameters) =
                        (operations.sets.entry((&method).into()).or_default(), Vec::new());
                    for (position, (name, default, places)) in given.into_iter().enumerate() {
                        parameters.push(Parameter { name: name.into(), default, has_sets: places.is_some() });
                        for place in places.into_iter().flatten() {
                            sets.add(std::iter::once(position.to_string()).chain(place));
                        }
                    }
                    operations.parameters.push((method.into(), parameters));
                }
            }
            "supervisor" if !value.is_none() => {
                let find = SharedCallable::new(value.unbind());
                options.supervisor = Some(Arc::new(move |id| supervisor(&find, id)));
            }
            _ => {}
        }
    }
    Ok(settings)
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
