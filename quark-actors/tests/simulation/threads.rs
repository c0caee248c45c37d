//! An actor type whose job goes on after its cancellation, as a thread does. Rust's own host would drop it, so it has its own.

use std::sync::Arc;
use std::time::Duration;

use quark_actors::host::{self, Host, HostAssignment, Options, TurnChanges};
use quark_actors::messages::{self, Letter, OperationOptions};
use quark_actors::{ActorType, Caller, Error, Payload, SiloBuilder};

use crate::event::{Event, SiloId};
use crate::ledger::label;
use crate::plan::{Feature, Situation, millis, up_to};
use crate::run::Run;
use crate::runs::{Ending, Work};

pub(crate) const TYPE: &str = "Thread";
const METHOD: &str = "work";
/// Less than `turn_timeout`, after which a cancelled job is given up.
const LONGEST: Duration = millis(500);

pub(crate) struct Threads {
    run: Arc<Run>,
    silo: SiloId,
}

impl Threads {
    pub(crate) fn join(run: Arc<Run>, silo: SiloId, options: &Options, builder: SiloBuilder) -> SiloBuilder {
        let options = Options {
            store: options.store.clone(),
            turn_timeout: options.turn_timeout,
            interleaved: [METHOD.into()].into_iter().collect(),
            ..Options::default()
        };
        ActorType::new(TYPE, options, Self { run, silo }).join(builder)
    }

    pub(crate) async fn start_job(run: &Run, caller: &Caller, actor: usize) {
        let id = run.report(Event::ThreadPosted);
        let letter = Letter::new((TYPE, actor.to_string()), METHOD, (label::of(id),));
        // The rules about these jobs hold whether this one is stored or not.
        drop(messages::enqueue(caller, letter).idempotency_key(id.to_string()).timeout(millis(5_000)).await);
    }

    async fn work(
        run: Arc<Run>,
        silo: SiloId,
        mut job: HostAssignment<Self>,
    ) -> Option<HostAssignment<Self>> {
        let mut request = match job.take_work()? {
            host::Work::Start => return job.started((), TurnChanges::default()),
            host::Work::Interleaved(request) => request,
            host::Work::End(_) => return job.ended(None, TurnChanges::default()),
            _ => unreachable!("it has only a job"),
        };
        run.count(Feature::Thread);
        let work = Work::Thread(label::find(request.payload()));
        let actor = job.actor_id().parse().expect("ids are numbers");
        let id = run.report(Event::RunBegan { work, actor, silo, is_ahead: false });
        tokio::time::sleep(up_to(LONGEST)).await;
        let ending = if job.is_cancelled() { Ending::Cancelled } else { Ending::Returned };
        if ending == Ending::Returned && run.ask(|model| model.silo(silo).is_leaving) {
            run.count(Situation::ThreadEndsInStop);
        }
        run.report(Event::RunEnded { run: id, ending });
        let answer = move |done| match done {
            Ok(()) => drop(request.reply(Payload::default())),
            Err(error) => request.refuse(error),
        };
        job.done(answer, None, TurnChanges::default())
    }
}

impl Host for Threads {
    type Object = ();
    type Ticket = ();

    fn run(&self, job: HostAssignment<Self>) {
        let work = Self::work(self.run.clone(), self.silo, job);
        tokio::spawn(async move {
            if let Some(next) = work.await {
                next.run();
            }
        });
    }

    fn refuse(&self, (): (), _: Error) {}

    fn operation_options(&self) -> OperationOptions {
        let mut options = OperationOptions::default();
        options.jobs.push(METHOD.into());
        options
    }
}
