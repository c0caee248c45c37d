//! Inspection of a running cluster: the state of each silo, its busiest actors, and problems.
//!
//! `silo_report` is a silo's reply to a status request. `cluster_watch` polls all silos, compares their reports with the
//! previous ones, and finds problems. `http` serves the result, probes and metrics.

mod actor_report;
mod cluster_report;
mod cluster_watch;
mod http;
mod problems;
mod request_handler;
mod silo_report;

pub use self::cluster_watch::ClusterWatch;
pub(crate) use self::http::HttpServer;
pub(crate) use self::request_handler::{Inspector, TYPE};
