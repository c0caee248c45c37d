//! The room that a one-way request takes from its sender; `transport/send_windows.rs` has the rules.

use crate::types::envelope::Envelope;
use crate::types::names::INTERNAL_PREFIX;

/// Travels with a one-way request. Dropping it lets the sender send more.
pub(crate) struct Credit {
    _returned_on_drop: Box<dyn Send + Sync>,
}

impl Credit {
    pub(crate) fn new(returned_on_drop: impl Send + Sync + 'static) -> Self {
        Self { _returned_on_drop: Box::new(returned_on_drop) }
    }

    /// Returns true for the one-way requests of programs. Those of Quark itself are hints, whose loss does no harm.
    #[inline]
    pub(crate) fn is_needed_by(request: &Envelope) -> bool {
        request.one_way
            && !request.actor_type.starts_with(INTERNAL_PREFIX)
            && !request.method_name.starts_with(INTERNAL_PREFIX)
    }
}
