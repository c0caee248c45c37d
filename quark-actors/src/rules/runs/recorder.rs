//! Connects what the code of a job asks of Quark with the job's [journal](crate::rules::workflows).

use std::sync::{Arc, Weak};

use quark_core::Request;
use quark_core::host::{self, Asked, Asker, Recall, Recorder};

use super::spelling::unordered;
use super::{JobRun, digest};
use crate::rules::workflows::{Activity, Level, Recalled};

/// It stands in the context of the job's request, which may outlive the run.
#[derive(Debug)]
pub(crate) struct RunRecorder(Weak<JobRun>);

impl RunRecorder {
    /// Precedes the code of a job.
    pub(crate) fn install(job: &Arc<JobRun>, request: &Request) {
        host::set_recorder(request, Box::new(Self(Arc::downgrade(job))));
    }
}

impl Recorder for RunRecorder {
    fn recall(&self, asker: Asker, request: &Asked<'_>) -> Recall {
        self.0.upgrade().map(|job| recall(&job, asker.into(), request)).unwrap_or_default()
    }
}

/// Returns what becomes of a request that the code of a level is about to make.
pub(crate) fn recall(job: &Arc<JobRun>, level: Level, request: &Asked<'_>) -> Recall {
    let journal = job.journal().clone();
    match journal.recall(level, job.must_reach_stored_steps(), || digests(request)) {
        Recalled::Unrecorded => Recall::Unrecorded,
        Recalled::Known(answer) => Recall::Known(answer),
        Recalled::New(record) => Recall::New(Box::new(move |answer| journal.answer(level, record, answer))),
        Recalled::InPast(_) if journal.is_leaving() => Recall::Known(Err(job.cancelled_error())),
        Recalled::InPast(_) if journal.replays_for_clean_up() => {
            job.revoke();
            Recall::Held(Box::pin(std::future::ready(job.cancelled_error())))
        }
        Recalled::InPast(newest) => {
            journal.set_activity(level.step(), Activity::Halted);
            job.hold(format!(
                "{} is new or has other arguments, but the job has gone on to \"{newest}\" before. Move it into a step with if_past(skip), or make it again with `quark jobs retry --force`",
                described(request)
            ));
            let job = job.clone();
            Recall::Held(Box::pin(async move {
                journal.closed().await;
                job.cancelled_error()
            }))
        }
    }
}

fn described(&Asked { kind, actor_type, name, .. }: &Asked<'_>) -> String {
    match kind {
        "signal" => format!("the signal {name:?} to {actor_type}"),
        "cancellation" => format!("the cancellation of a job of {actor_type}"),
        "search" => format!("the search for the last job of {actor_type}"),
        _ if name.is_empty() => format!("the start of {actor_type}"),
        _ => format!("the {kind} of {actor_type}.{name}"),
    }
}

/// They are stored, so they are frozen.
fn digests(&Asked { kind, actor_type, id, name, encoding, arguments }: &Asked<'_>) -> [u64; 2] {
    let receiver = digest([kind, actor_type, id, name].join("\n").as_bytes());
    let arguments = quark_core::shaped::data_in(encoding, arguments);
    [digest(arguments), digest(&unordered(encoding, arguments))].map(|own| (own ^ receiver) as u64)
}
