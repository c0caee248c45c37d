//! `quark._quark.RecordImport`: writes states, logs, maps and reminders, for `quark state import`.

use std::sync::Arc;
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quark_actors::collections::stored::{Content, Import, ImportLine, ImportOutcome};
use quark_actors::host::{Item, MapKey};
use quark_actors::storage::{ActorKey, Reminder};
use quark_core::Result;
use tokio::sync::Mutex;

use crate::base::errors::OrRaise as _;
use crate::commands::state_command::Store;
use crate::commands::stored_rows::to_time;

/// The kind of a line in `export_format.py`, the parsed line, and its data.
type Parsed<'py> = (String, Bound<'py, PyAny>, Bound<'py, PyBytes>);
/// Whether a line was written, and the collections of the actor whose state it has replaced.
type Done = (bool, Vec<String>);
/// What became of each line, if anything, and the index of the first that cannot be imported with the reason.
type Written = (Vec<Option<Done>>, Option<(usize, String)>);

/// Reads a line. The inner error says why it cannot be imported.
fn to_line((kind, line, data): &Parsed<'_>) -> PyResult<Result<ImportLine>> {
    let text = |name: &str| line.getattr(name)?.extract::<String>();
    let number = |name: &str| line.getattr(name)?.extract::<u64>();
    let data = bytes::Bytes::copy_from_slice(data.as_bytes());
    let schema = || line.getattr("schema")?.extract::<u32>();
    let content = match kind.as_str() {
        "state" => Content::State { encoding: text("encoding")?, schema: schema()?, data },
        "reminder" => Content::Reminder(Reminder {
            name: text("reminder")?.into(),
            due: to_time(number("due_ms")?),
            every: line.getattr("every_ms")?.extract::<Option<u64>>()?.map(Duration::from_millis),
            method: text("method")?.into(),
            encoding: text("encoding")?.into(),
            arguments: data,
            crashes: 0,
            problem: text("problem")?.into(),
        }),
        "log" => Content::Log { log: text("log")?, start: number("start")? },
        "map" => Content::Map { map: text("map")? },
        "position" => {
            let item = Item { schema: schema()?, data };
            Content::Entry {
                log: text("log")?,
                position: number("position")?,
                encoding: text("encoding")?,
                item,
            }
        }
        _ => {
            let json = line.py().get_type::<PyBytes>().call1((line.getattr("key")?,))?;
            let key = match MapKey::from_json(json.extract()?) {
                Ok(key) => key,
                Err(error) => return Ok(Err(error)),
            };
            Content::Pair {
                map: text("map")?,
                key,
                encoding: text("encoding")?,
                item: Item { schema: schema()?, data },
            }
        }
    };
    Ok(Ok(ImportLine { actor: ActorKey::new(text("type")?, text("id")?), content }))
}

fn from_verdict(verdict: ImportOutcome) -> Done {
    match verdict {
        ImportOutcome::Written => (true, Vec::new()),
        ImportOutcome::Replaced(collections) => (true, collections),
        ImportOutcome::Kept | ImportOutcome::Foreign => (false, Vec::new()),
    }
}

#[pyclass(frozen)]
pub(crate) struct RecordImport(Arc<Mutex<Import>>);

#[pymethods]
impl RecordImport {
    #[new]
    fn new(store: &Bound<'_, Store>, replace: bool) -> PyResult<Self> {
        let import = Import::new(&store.get().inner(), replace).or_raise(store.py())?;
        Ok(Self(Arc::new(Mutex::new(import))))
    }

    /// Writes lines up to the first that cannot be imported. Blocks.
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes a list by value")]
    fn write(&self, py: Python<'_>, parsed: Vec<Parsed<'_>>) -> PyResult<Written> {
        let (mut lines, mut unreadable) = (Vec::new(), None);
        for (at, parsed) in parsed.iter().enumerate() {
            match to_line(parsed)? {
                Ok(line) => lines.push(line),
                Err(error) => {
                    unreadable = Some((at, error));
                    break;
                }
            }
        }
        let import = self.0.clone();
        let imported = Store::run(py, async move { import.lock().await.write(&lines).await })?;
        let failure = imported.failure.or(unreadable).map(|(at, error)| (at, error.message().to_owned()));
        Ok((imported.verdicts.into_iter().map(|verdict| verdict.map(from_verdict)).collect(), failure))
    }
}
