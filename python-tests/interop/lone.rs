//! A program whose `main` is one call of `Worker::run`. README.md in this folder describes its tasks.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use quark_actors::messages::Retry;
use quark_actors::tasks::{Task, Worker};
use quark_actors::{Beside, Result};

/// It blocks its thread, as a codec does.
fn passing(name: &'static str) -> Task {
    Task::new(name, move |_: Beside<()>, gate: PathBuf| async move {
        eprintln!("{name} at {}", gate.display());
        while !gate.exists() {
            std::thread::sleep(Duration::from_millis(5));
        }
        Result::<()>::Ok(())
    })
}

pub(crate) fn main() -> ! {
    let hang = passing("hang")
        .retry_policy(Retry::new().attempts(1))
        .attempt_timeout(Duration::from_millis(200))
        .grace(Duration::from_millis(100));
    let worker = Worker::new([passing("walk"), passing("paint").queue("gpu"), hang]);
    let code = worker.max_tasks(2).drain(Duration::from_secs(3600)).run();
    eprintln!("main goes on");
    std::process::exit((code != ExitCode::SUCCESS).into())
}
