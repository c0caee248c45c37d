//! An actor's mailbox: its entries, and the checks that admit a request (backoff, reentrancy, size limits).

use std::sync::Arc;

use quark_core::{Error, ErrorKind, Request, Text};

use super::{Activation, State};
use crate::clock::DueWork;
use crate::host::Host;
use crate::lifecycle::Phase;

/// An entry of a mailbox.
pub(crate) enum Waiting<H: Host> {
    Request(Request),
    /// An interleaved method that wants a turn.
    Ticket(u32, H::Ticket),
    /// The timer of a method is due.
    Tick(Text, DueWork),
}

impl<H: Host> Activation<H> {
    /// Adds a request to the mailbox.
    ///
    /// # Errors
    /// The request with the reason for refusing it.
    pub(crate) fn accept(
        self: &Arc<Self>,
        state: &mut State<H>,
        request: Request,
    ) -> Result<(), (Request, Error)> {
        let options = &self.actor_type().options;
        if state.life.phase() == Phase::Absent && state.life.is_paused(self.actor_type().now()) {
            return Err((request, self.pause_error()));
        }
        let is_interleaved = options.interleaved.iter().any(|name| name == request.method_name());
        let runs_beside = is_interleaved && matches!(state.life.phase(), Phase::Turn | Phase::Idle);
        if let Err(error) = self.check_chain(state, &request, runs_beside) {
            return Err((request, error));
        }
        let bytes = request.payload().len();
        let is_full = state.life.waiting() >= options.mailbox
            || (state.life.waiting() > 0 && state.waiting_bytes + bytes > options.mailbox_bytes);
        if is_full {
            let message = format!(
                "{} requests wait for {}/{} already",
                state.life.waiting(),
                self.actor_type().name,
                self.id()
            );
            return Err((request, Error::new(ErrorKind::Overloaded, message)));
        }
        state.waiting_bytes += bytes;
        if state.life.phase() != Phase::Idle && !is_interleaved {
            self.watch(state);
        }
        if is_interleaved {
            state.life.push_interleaved(Waiting::Request(request));
        } else {
            state.life.push(Waiting::Request(request));
        }
        Ok(())
    }
}
