//! Inspection of a running cluster: the state of each silo, its busiest actors, and problems.
//!
//! `request_handler` answers status requests with a `silo_report`. `cluster_watch` polls all silos and combines their
//! reports into a `cluster_report`, in which `problems` and `message_problems` detect anomalies. `http` serves the
//! result, probes and metrics.

mod actor_report;
mod cluster_report;
mod cluster_watch;
mod http;
mod message_problems;
mod problems;
mod request_handler;
mod silo_report;

pub use self::cluster_watch::ClusterWatch;
pub(crate) use self::http::HttpServer;
pub(crate) use self::request_handler::{Inspector, TYPE};
