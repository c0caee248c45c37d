//! Deploys that rename, insert, move or remove a step of a running workflow, in a sequence or among branches.

use std::sync::Arc;

use futures_util::future::try_join_all;
use quark_actors::messages::Letter;
use quark_actors::steps::{signal, step};
use quark_actors::tasks::Task;
use quark_actors::{Beside, Result};
use tokio::time::{sleep, timeout};

use super::holds::HELD;
use super::{Book, Starter, policy};
use crate::event::SiloId;
use crate::invoices::insist;
use crate::plan::{Situation, millis, one_in, pick, up_to};

/// A step of the code. Its effect stays the same if it is renamed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Line {
    name: String,
    effect: usize,
}

/// The stages before the workflow's wait. The steps of one stage are branches.
type Code = Vec<Vec<Line>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Edit {
    Rename,
    Insert,
    Move,
    Remove,
}

impl Edit {
    fn apply(self, code: &Code) -> Code {
        let mut code = code.clone();
        let stage = fastrand::usize(..code.len());
        let branch = fastrand::usize(..code[stage].len());
        let line = match self {
            Self::Rename => {
                code[stage][branch].name.push_str(" anew");
                None
            }
            Self::Insert => Some(Line { name: "inserted".to_owned(), effect: usize::MAX }),
            Self::Move | Self::Remove => (self == Self::Move).then_some(code[stage].remove(branch)),
        };
        let to = fastrand::usize(..code.len());
        match line {
            Some(line) if one_in(2) => code[to].push(line),
            Some(line) => code.insert(to, vec![line]),
            None => {}
        }
        code
    }
}

/// The code that is deployed for one job, and what that job has stored.
pub(super) struct Release {
    code: Code,
    stored: Vec<Line>,
}

impl Book {
    fn code(&self, job: usize) -> Code {
        self.releases.lock().unwrap()[&job].code.clone()
    }

    fn deploy(&self, job: usize, code: Code) {
        self.releases.lock().unwrap().entry(job).or_insert(Release { code: vec![], stored: vec![] }).code =
            code;
    }

    async fn take_effect(&self, job: usize, line: &Line, silo: SiloId) -> Result<()> {
        let has_lost_its_job = self.run.ask(|model| model.is_split() || model.silo(silo).is_gone);
        let is_stored = self.releases.lock().unwrap()[&job].stored.iter().any(|it| it.effect == line.effect);
        if is_stored && !has_lost_its_job {
            self.run.fail("no deploy repeats a stored effect", format!("{line:?} of {job} on silo {silo}"));
        }
        sleep(up_to(millis(200))).await;
        Ok(())
    }
}

/// A deploy ends the run after its stage, so that the retry is a replay with the new code.
async fn run(book: Arc<Book>, silo: SiloId, job: Beside<()>, number: usize) -> Result<()> {
    let (code, book, job) = (book.code(number), &book, &job);
    let check_release =
        || if book.code(number) == code { Ok(()) } else { Result::<()>::Err("a deploy".into()) };
    for stage in &code {
        try_join_all(stage.iter().map(|line| async move {
            step(job, line.name.clone(), || book.take_effect(number, line, silo)).await?;
            book.releases.lock().unwrap().get_mut(&number).expect("it has code").stored.push(line.clone());
            Result::<()>::Ok(())
        }))
        .await?;
        check_release()?;
    }
    signal::<u32, _>(job, "go", None).await?;
    check_release()
}

pub(super) fn task(book: &Arc<Book>, silo: SiloId) -> Task {
    let book = book.clone();
    Task::new("Revised", move |job, number| run(book.clone(), silo, job, number))
        .retry_policy(policy().attempts(50))
}

impl Starter<'_> {
    /// A job ends under the new code, or is held until a rollback. If it waits already, the kind of the edit decides which.
    pub(super) async fn deploy(&self) -> Result<(), String> {
        let mut effects = (0..).map(|effect| Line { name: format!("step {effect}"), effect });
        let old: Code = (0..3).map(|_| effects.by_ref().take(pick(&[1, 1, 2, 3])).collect()).collect();
        let edit = pick(&[Edit::Rename, Edit::Insert, Edit::Move, Edit::Remove]);
        let (number, new) = (self.book.add(|_| ()), edit.apply(&old));
        let told = |problem: String| format!("{edit:?} from {old:?} to {new:?}: {problem}");
        self.book.deploy(number, old.clone());
        let job = self.jobs[1].job(self.start(Letter::task("Revised", (number,))).await?.id().clone());
        sleep(up_to(millis(3_000))).await;
        let steps = insist(|| job.steps()).await.map_err(|error| told(error.to_string()))?;
        let has_waited = steps.iter().any(|step| step.name == "go");
        self.book.deploy(number, new.clone());
        insist(|| job.signal("go", 1)).await.map_err(|error| told(error.to_string()))?;
        let mut was_held = false;
        let result = loop {
            if let Ok(result) = timeout(millis(1_000), job.result::<()>(None)).await {
                break result;
            }
            if job.info().await.is_ok_and(|info| info.waits_for.as_deref() == Some(HELD)) {
                was_held = true;
                self.book.deploy(number, old.clone());
                // It may have ended meanwhile.
                drop(job.retry(false).await);
            }
        };
        result.map_err(|error| told(error.to_string()))?;
        self.book.run.count(if was_held { Situation::HeldByDeploy } else { Situation::PassedDeploy });
        if has_waited && was_held != matches!(edit, Edit::Rename | Edit::Insert) {
            return Err(told(format!("whether the waiting job was held: {was_held}")));
        }
        Ok(())
    }
}
