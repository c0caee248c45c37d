//! The `keep_jobs` of tasks, as workers have declared it in the store. A client needs it to end a task that no worker has begun.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_core::{Caller, Result, Text, host};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::engine::controls::{self, Control};
use crate::persist::StoreLink;
use crate::persist::settings::OperationOptions;
use crate::persist::type_context::TypeContext;

/// The milliseconds for each task whose setting is not the default.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Declared(BTreeMap<String, u64>);

impl Control for Declared {
    const ID: &str = "keep_jobs";
}

/// The settings of a silo's tasks that are yet to be compared with the store. They share one read.
#[derive(Default)]
struct Undeclared(Mutex<BTreeMap<String, Duration>>);

/// Stores the setting of a task in the background, if the store has another.
pub(crate) fn declare(context: &Arc<TypeContext>, caller: &Caller) {
    let Some(link) = context.link().ok().filter(|_| context.is_task()).cloned() else { return };
    let (undeclared, this) = (host::silo_data::<Undeclared>(caller), context.clone());
    let mut waiting = undeclared.0.lock().expect("no panic while locked");
    waiting.insert(context.name().to_string(), context.operations().keep_jobs);
    if waiting.len() > 1 {
        return;
    }
    drop(waiting);
    context.spawn(async move {
        let tasks = std::mem::take(&mut *undeclared.0.lock().expect("no panic while locked"));
        let default = OperationOptions::default().keep_jobs;
        let change = |Declared(all): &mut Declared| {
            let before = all.clone();
            all.retain(|name, _| !tasks.contains_key(name));
            let own = tasks.iter().filter(|(_, time)| **time != default);
            all.extend(own.map(|(name, time)| (name.clone(), time.as_millis() as u64)));
            *all != before
        };
        while controls::amend(&link, change).await.is_err() && this.is_serving() {
            sleep(controls::INTERVAL).await;
        }
    });
}

/// Returns the context of a task that this program may lack, with its settings as far as the store knows them.
pub(super) async fn stand_in(link: &StoreLink, task: &Text) -> Result<Arc<TypeContext>> {
    let (Declared(all), default) = (controls::read(link).await?, OperationOptions::default());
    let keep_jobs = all.get(task.as_str()).map_or(default.keep_jobs, |millis| Duration::from_millis(*millis));
    Ok(TypeContext::stand_in_with(task.clone(), OperationOptions { keep_jobs, ..default }, link.clone()))
}
