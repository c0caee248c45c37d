//! `quark._quark`: the native module of the Python package. The public API is in `python/quark`.
//!
//! Threads of the runtime never take the GIL. Events for an asyncio loop are queued in its `Bridge` and
//! processed in batches: the loop either watches the bridge's file descriptor or drives the runtime itself
//! while it waits. Blocking callers wait on their own thread with the GIL released. The functions of this module
//! serve both: they take a bridge, or None to block.

mod actors;
mod base;
mod bridge;
mod commands;
mod silos;
mod values;

use pyo3::prelude::*;

// The unsafe code of this module and the Python code around it rely on the GIL.
#[pymodule(gil_used = true)]
fn _quark(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("__version__", env!("CARGO_PKG_VERSION"))?;
    module.add_class::<actors::actor_job::Job>()?;
    module.add_class::<bridge::asyncio_bridge::Bridge>()?;
    module.add_class::<bridge::asyncio_bridge::CancelHandle>()?;
    module.add_class::<silos::caller::Caller>()?;
    module.add_class::<base::helper_thread::HelperThread>()?;
    module.add_class::<actors::collections::Collections>()?;
    module.add_class::<actors::collections::Pages>()?;
    module.add_class::<actors::inherited_context::Scope>()?;
    module.add_class::<values::envelope::Envelope>()?;
    module.add_class::<silos::membership::Membership>()?;
    module.add_class::<commands::admin::Admin>()?;
    module.add_class::<commands::admin::Selection>()?;
    module.add_function(wrap_pyfunction!(commands::admin::exception_first, module)?)?;
    module.add_class::<commands::check::Check>()?;
    module.add_class::<commands::messages_command::Messages>()?;
    module.add_class::<silos::silo_or_client::SiloOrClient>()?;
    module.add_class::<values::operations::Receipt>()?;
    module.add_function(wrap_pyfunction!(values::operations::check_task_name, module)?)?;
    module.add_function(wrap_pyfunction!(values::attempt_policy::check_attempt_policy, module)?)?;
    module.add_function(wrap_pyfunction!(actors::jobs::open_files, module)?)?;
    module.add_function(wrap_pyfunction!(values::start_options::check_terms, module)?)?;
    module.add_class::<bridge::request::Request>()?;
    module.add_class::<commands::state_command::Store>()?;
    module.add_class::<commands::state_import::RecordImport>()?;
    module.add_class::<commands::stored_rows::Collection>()?;
    module.add_class::<commands::stored_rows::JobPlace>()?;
    module.add_class::<commands::stored_rows::Rows>()?;
    module.add_class::<silos::ownership::OwnershipWatch>()?;
    module.add_class::<values::ranges::HashRanges>()?;
    module.add_class::<values::ring::HashRing>()?;
    module.add_class::<silos::parts::Parts>()?;
    module.add_class::<silos::simulated_network::Network>()?;
    module.add_class::<actors::jobs::Jobs>()?;
    module.add_class::<actors::jobs::JobHandle>()?;
    module.add_class::<actors::jobs::JobPages>()?;
    module.add_class::<actors::starts::Starts>()?;
    module.add_class::<actors::recordings::Recordings>()?;
    module.add_class::<actors::starts::TaskSchedule>()?;
    module.add_function(wrap_pyfunction!(actors::steps::check_limit, module)?)?;
    module.add_class::<actors::steps::OpenStep>()?;
    module.add_class::<actors::steps::Steps>()?;
    module.add_class::<actors::witness::Witness>()?;
    module.add_function(wrap_pyfunction!(actors::jobs::check_signal, module)?)?;
    module.add_function(wrap_pyfunction!(actors::starts::id_before_commit, module)?)?;
    module.add_function(wrap_pyfunction!(actors::jobs::postgres_hint, module)?)?;
    module.add_function(wrap_pyfunction!(actors::jobs::actor_of_job, module)?)?;
    module.add_function(wrap_pyfunction!(actors::steps::waiting_time, module)?)?;
    module.add_function(wrap_pyfunction!(actors::steps::checked_time, module)?)?;
    module.add_function(wrap_pyfunction!(values::times::check_cron, module)?)?;
    module.add_class::<actors::transactions::Transaction>()?;
    module.add_class::<actors::transactions::Savepoint>()?;
    module.add_class::<silos::transport::Transport>()?;
    module.add_class::<commands::web_command::Catalog>()?;
    module.add_function(wrap_pyfunction!(values::ring::hash, module)?)?;
    module.add_function(wrap_pyfunction!(silos::simulated_network::now, module)?)?;
    module.add_function(wrap_pyfunction!(actors::custom_store::check_store, module)?)?;
    module.add_function(wrap_pyfunction!(actors::custom_store::postgres_schema, module)?)?;
    module.add_function(wrap_pyfunction!(actors::inherited_context::holds_slot, module)?)?;
    module.add_function(wrap_pyfunction!(actors::inherited_context::is_after_failure, module)?)?;
    module.add_function(wrap_pyfunction!(actors::inherited_context::note_stored_key, module)?)?;
    module.add_function(wrap_pyfunction!(actors::actor_host::follow_tasks, module)?)?;
    module.add_function(wrap_pyfunction!(commands::web_command::require_http_token, module)?)?;
    module.add_function(wrap_pyfunction!(silos::store_choice::ask_postgres, module)?)?;
    module.add_function(wrap_pyfunction!(commands::certs::certs, module)?)?;
    module.add_function(wrap_pyfunction!(commands::state_command::storage_text, module)?)?;
    module.add_function(wrap_pyfunction!(silos::constructor_options::environment, module)?)?;
    module.add_function(wrap_pyfunction!(silos::constructor_options::variable, module)?)?;
    module.add_function(wrap_pyfunction!(silos::constructor_options::new_silo_id, module)?)?;
    module.add_function(wrap_pyfunction!(silos::store_choice::choose_store, module)?)?;
    module.add_function(wrap_pyfunction!(silos::store_choice::is_same_store, module)?)?;
    module.add_function(wrap_pyfunction!(silos::store_choice::lone_membership, module)?)?;
    module.add_function(wrap_pyfunction!(silos::store_choice::other_schema_query, module)?)?;
    module.add_function(wrap_pyfunction!(silos::store_choice::unnamed_cluster, module)?)?;
    module.add_function(wrap_pyfunction!(base::async_exception::raise_in_thread, module)?)?;
    module.add_function(wrap_pyfunction!(commands::descendants::kill_descendants, module)?)?;
    module.add_function(wrap_pyfunction!(commands::descendants::spare_present_descendants, module)?)?;
    module.add_function(wrap_pyfunction!(base::errors::error_kinds, module)?)?;
    module.add_function(wrap_pyfunction!(base::errors::holds_secret, module)?)?;
    module.add_function(wrap_pyfunction!(actors::actor_options_and_supervisor::actor_settings, module)?)?;
    module.add_function(wrap_pyfunction!(values::retry_policy::check_retry_policy, module)?)?;
    module.add_function(wrap_pyfunction!(values::retry_policy::retry_pause, module)?)?;
    module.add_function(wrap_pyfunction!(base::log::set_log, module)?)?;
    module.add_function(wrap_pyfunction!(base::log::set_log_level, module)?)?;
    module.add_function(wrap_pyfunction!(base::interpreter_state::after_fork_in_child, module)?)?;
    module.add_function(wrap_pyfunction!(base::interpreter_state::begin_exit, module)?)?;
    module.add_function(wrap_pyfunction!(base::interpreter_state::raise_if_forked, module)?)?;
    module.add_function(wrap_pyfunction!(base::interpreter_state::check_interpreter, module)?)?;
    module.add_function(wrap_pyfunction!(base::interpreter_state::is_exiting, module)?)?;
    module.add_function(wrap_pyfunction!(base::interpreter_state::is_forked, module)?)
}
