//! Inspection of a running cluster: the state of each silo, its busiest actors, and problems.
//!
//! `request_handler` answers status requests with a `silo_report`, which includes the silo's `history`. `cluster_watch` takes a
//! `poll` of all silos and combines their reports into a `cluster_report`, in which `problems`, `work_problems`,
//! `job_problems` and `message_problems` detect anomalies. `http` serves the result, probes and metrics; `redaction` removes the program's values
//! from it. `address_check` finds a wrong `advertise`.

mod actor_report;
mod address_check;
mod cluster_report;
mod cluster_watch;
mod history;
mod http;
mod job_problems;
mod message_problems;
mod poll;
mod problems;
mod redaction;
mod request_handler;
mod silo_report;
mod work_problems;
mod workers;

pub(crate) use self::address_check::AddressCheck;
pub use self::cluster_watch::ClusterWatch;
pub use self::http::require_http_token;
pub(crate) use self::http::{HttpServer, not_ready_reason};
pub(crate) use self::request_handler::{Inspector, TYPE};
