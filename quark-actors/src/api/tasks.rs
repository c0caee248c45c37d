//! Tasks: functions with a name, which any worker with a free slot runs as jobs.
//!
//! ```
//! use quark_actors::messages::Letter;
//! use quark_actors::tasks::{Task, WithTasks as _};
//! use quark_actors::{Beside, Result, Silo, jobs, steps};
//!
//! async fn greet(job: Beside<()>, name: String) -> Result<String> {
//!     steps::step(&job, "write", || async { Ok(format!("hello, {name}")) }).await
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<()> {
//! let worker = Silo::builder("a").membership("memory://greeters".parse()?).storage("memory://greeters");
//! let worker = worker.tasks([Task::new("greet", greet)]).start().await?;
//! let job = jobs::start(&worker, Letter::task("greet", ("Ann",))).await?;
//! assert_eq!(job.result::<String>(None).await?, "hello, Ann");
//! # Ok(()) }
//! ```

pub use crate::api::rust_actors::task_functions::TaskFunction;
pub use crate::api::rust_actors::tasks::{Task, WithTasks};
pub use crate::api::rust_actors::worker::Worker;
pub use crate::values::attempt_policy::IfInterrupted;
