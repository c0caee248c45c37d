//! The native halves of the command `quark`.

pub(crate) mod admin;
pub(crate) mod certs;
pub(crate) mod check;
pub(crate) mod descendants;
pub(crate) mod messages_command;
pub(crate) mod state_command;
pub(crate) mod state_import;
pub(crate) mod stored_rows;
pub(crate) mod web_command;
