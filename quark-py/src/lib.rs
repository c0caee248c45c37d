//! `quark._quark`: the native module of the Python package. The public API is in `python/quark`.
//!
//! Threads of the runtime never take the GIL. Events for an asyncio loop are queued in its `asyncio_bridge::Bridge` and
//! processed in batches: the loop either watches the bridge's file descriptor or drives the runtime itself
//! while it waits. Blocking callers wait on their own thread with the GIL released. The functions of this module
//! serve both: they take a bridge, or None to block.

mod actor_host;
mod actor_job;
mod actor_options_and_supervisor;
mod args;
mod async_or_blocking;
mod asyncio_bridge;
mod buffer;
mod call_envelopes;
mod caller;
mod certs;
mod collections;
mod columns;
mod constructor_options;
mod custom_store;
mod envelope;
mod epoll;
mod errors;
mod handlers;
mod helper_thread;
mod inherited_context;
mod insight;
mod interpreter_state;
mod jobs;
mod log;
mod membership;
mod messages_command;
mod metrics;
mod operations;
mod ownership;
mod parts;
mod placement;
mod ranges;
mod request;
mod retry_policy;
mod ring;
mod shared_callable;
mod silo_or_client;
mod simulated_network;
mod state_command;
mod state_import;
mod steps;
mod stored_rows;
mod thread_setup;
mod times;
mod transactions;
mod transport;
mod views;
mod web_command;

use pyo3::prelude::*;

#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: quark_core::host::CachingAllocator = quark_core::host::CachingAllocator;

// The unsafe code of this module and the Python code around it rely on the GIL.
#[pymodule(gil_used = true)]
fn _quark(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("__version__", env!("CARGO_PKG_VERSION"))?;
    module.add_class::<actor_job::Job>()?;
    module.add_class::<asyncio_bridge::Bridge>()?;
    module.add_class::<asyncio_bridge::CancelHandle>()?;
    module.add_class::<caller::Caller>()?;
    module.add_class::<helper_thread::HelperThread>()?;
    module.add_class::<collections::Collections>()?;
    module.add_class::<collections::Pages>()?;
    module.add_class::<inherited_context::Scope>()?;
    module.add_class::<envelope::Envelope>()?;
    module.add_class::<membership::Membership>()?;
    module.add_class::<messages_command::Messages>()?;
    module.add_class::<silo_or_client::SiloOrClient>()?;
    module.add_class::<operations::Receipt>()?;
    module.add_class::<request::Request>()?;
    module.add_class::<state_command::Store>()?;
    module.add_class::<state_import::RecordImport>()?;
    module.add_class::<stored_rows::Collection>()?;
    module.add_class::<stored_rows::Rows>()?;
    module.add_class::<ownership::OwnershipWatch>()?;
    module.add_class::<ranges::HashRanges>()?;
    module.add_class::<ring::HashRing>()?;
    module.add_class::<parts::Parts>()?;
    module.add_class::<simulated_network::Network>()?;
    module.add_class::<jobs::Jobs>()?;
    module.add_class::<jobs::JobHandle>()?;
    module.add_class::<jobs::JobPages>()?;
    module.add_function(wrap_pyfunction!(steps::check_limit, module)?)?;
    module.add_class::<steps::OpenStep>()?;
    module.add_class::<steps::Steps>()?;
    module.add_function(wrap_pyfunction!(steps::waiting_time, module)?)?;
    module.add_function(wrap_pyfunction!(times::check_cron, module)?)?;
    module.add_class::<transactions::Transaction>()?;
    module.add_class::<transport::Transport>()?;
    module.add_class::<web_command::Catalog>()?;
    module.add_function(wrap_pyfunction!(ring::hash, module)?)?;
    module.add_function(wrap_pyfunction!(simulated_network::now, module)?)?;
    module.add_function(wrap_pyfunction!(custom_store::check_store, module)?)?;
    module.add_function(wrap_pyfunction!(custom_store::postgres_schema, module)?)?;
    module.add_function(wrap_pyfunction!(certs::certs, module)?)?;
    module.add_function(wrap_pyfunction!(constructor_options::environment, module)?)?;
    module.add_function(wrap_pyfunction!(constructor_options::variable, module)?)?;
    module.add_function(wrap_pyfunction!(constructor_options::new_silo_id, module)?)?;
    module.add_function(wrap_pyfunction!(errors::error_kinds, module)?)?;
    module.add_function(wrap_pyfunction!(errors::holds_secret, module)?)?;
    module.add_function(wrap_pyfunction!(actor_options_and_supervisor::actor_settings, module)?)?;
    module.add_function(wrap_pyfunction!(retry_policy::check_retry_policy, module)?)?;
    module.add_function(wrap_pyfunction!(retry_policy::retry_pause, module)?)?;
    module.add_function(wrap_pyfunction!(log::set_log, module)?)?;
    module.add_function(wrap_pyfunction!(log::set_log_level, module)?)?;
    module.add_function(wrap_pyfunction!(interpreter_state::after_fork_in_child, module)?)?;
    module.add_function(wrap_pyfunction!(interpreter_state::begin_exit, module)?)?;
    module.add_function(wrap_pyfunction!(interpreter_state::raise_if_forked, module)?)?;
    module.add_function(wrap_pyfunction!(interpreter_state::check_interpreter, module)?)?;
    module.add_function(wrap_pyfunction!(interpreter_state::is_exiting, module)?)?;
    module.add_function(wrap_pyfunction!(interpreter_state::is_forked, module)?)
}
