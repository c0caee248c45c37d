//! An actor's mailbox: its entries, the checks that admit them (backoff, reentrancy, size limits), and their refusal.

use std::sync::Arc;

use quark_core::{Error, ErrorKind, Request, Text};

use super::{Activation, ActivationState};
use crate::clock::WorkGuard;
use crate::host::Host;
use crate::lifecycle::Phase;

/// An entry of a mailbox.
pub(crate) enum MailboxEntry<H: Host> {
    Request(Request),
    /// An interleaved method's request for a turn, with the generation of its object.
    Ticket(u32, H::Ticket),
    /// The timer of a method is due.
    Tick(Text, WorkGuard),
}

impl<H: Host> ActivationState<H> {
    /// Subtracts the payloads of requests removed from the mailbox.
    pub(crate) fn release_bytes(&mut self, gone: &[MailboxEntry<H>]) {
        for one in gone {
            if let MailboxEntry::Request(request) = one {
                self.waiting_bytes -= request.payload().len();
            }
        }
    }
}

impl<H: Host> Activation<H> {
    /// Adds a request to the mailbox.
    ///
    /// # Errors
    /// The request with the reason for refusing it.
    pub(crate) fn accept(
        self: &Arc<Self>,
        state: &mut ActivationState<H>,
        request: Request,
    ) -> Result<(), (Request, Error)> {
        let options = &self.actor_type().options;
        if state.lifecycle.phase() == Phase::Absent && state.lifecycle.is_paused(self.actor_type().now()) {
            return Err((request, self.pause_error()));
        }
        let is_interleaved = options.interleaved.iter().any(|name| name == request.method_name());
        let runs_interleaved = is_interleaved && matches!(state.lifecycle.phase(), Phase::Turn | Phase::Idle);
        if let Err(error) = self.check_chain(state, &request, runs_interleaved) {
            return Err((request, error));
        }
        let bytes = request.payload().len();
        let is_full = state.lifecycle.waiting() >= options.mailbox
            || (state.lifecycle.waiting() > 0 && state.waiting_bytes + bytes > options.mailbox_bytes);
        if is_full {
            let message = format!(
                "{} requests wait for {}/{} already",
                state.lifecycle.waiting(),
                self.actor_type().name,
                self.id()
            );
            return Err((request, Error::new(ErrorKind::Overloaded, message)));
        }
        state.waiting_bytes += bytes;
        if state.lifecycle.phase() != Phase::Idle && !is_interleaved {
            self.watch(state);
        }
        if is_interleaved {
            state.lifecycle.push_interleaved(MailboxEntry::Request(request));
        } else {
            state.lifecycle.push(MailboxEntry::Request(request));
        }
        Ok(())
    }

    pub(crate) fn ask_turn(self: Arc<Self>, generation: u32, ticket: H::Ticket) {
        let mut state = self.lock();
        let has_object = matches!(state.lifecycle.phase(), Phase::Idle | Phase::Turn);
        if state.generation != generation || !has_object {
            drop(state);
            return self.host().refuse(ticket, self.gone_error());
        }
        state.lifecycle.push(MailboxEntry::Ticket(generation, ticket));
        drop(state);
        self.run_next();
    }

    /// Fails entries that were removed from the mailbox.
    pub(crate) fn refuse(&self, waiting: Vec<MailboxEntry<H>>, error: &Error) {
        for one in waiting {
            match one {
                MailboxEntry::Request(request) => request.refuse(error.clone()),
                MailboxEntry::Ticket(_, ticket) => self.host().refuse(ticket, error.clone()),
                MailboxEntry::Tick(..) => {}
            }
        }
    }
}

pub(super) fn give_back<H: Host>(returned: Vec<MailboxEntry<H>>) {
    for waiting in returned {
        if let MailboxEntry::Request(request) = waiting {
            request.give_back();
        }
    }
}
