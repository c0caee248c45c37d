//! Actors written in Rust: the trait that `#[actor]` implements.

use bytes::Bytes;
use quark_core::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::interleaved_methods::Beside;
use super::method_errors::MethodError;
use super::turn::Turn;
use crate::persist::settings::OperationOptions;
use crate::rules::actors::EndReason;

/// An actor type. Implemented by the attribute [`actor`](crate::actor).
pub trait Actor: Send + Sync + 'static {
    /// The state, which outlives the actor.
    type State: Default + Serialize + DeserializeOwned + Send + 'static;
    /// The name of the type.
    const NAME: &'static str;
    /// The methods that run concurrently with turns.
    const INTERLEAVED: &'static [&'static str];
    /// The remotely callable methods with their signatures.
    const METHODS: &'static [(&'static str, &'static str)];
    /// The methods that only timers, reminders and the actor's own messages can call.
    const PRIVATE: &'static [&'static str] = &[];

    /// Returns how long an answer in parts may send nothing once its object has ended.
    #[must_use]
    fn silence_timeout() -> std::time::Duration {
        crate::host::SILENCE_TIMEOUT
    }

    /// Returns the settings for keys, messages and jobs.
    #[must_use]
    fn operation_options() -> OperationOptions {
        OperationOptions::default()
    }

    /// Runs a method as a turn.
    fn turn(
        &self,
        turn: &mut Turn<Self::State>,
        method: &str,
        arguments: &[u8],
    ) -> impl Future<Output = Result<Bytes, MethodError>> + Send;

    /// Runs a method that a timer or a reminder calls. Its name may begin with `_`.
    fn scheduled(
        &self,
        turn: &mut Turn<Self::State>,
        method: &str,
        arguments: &[u8],
    ) -> impl Future<Output = Result<Bytes, MethodError>> + Send {
        self.turn(turn, method, arguments)
    }

    /// Runs a method concurrently with turns.
    fn interleaved(
        &self,
        beside: Beside<Self::State>,
        method: &str,
        arguments: &[u8],
    ) -> impl Future<Output = Result<Bytes, MethodError>> + Send;

    /// Converts a stored state whose schema is lower or higher than that of the type. `None` declines, and the actor does not
    /// start.
    ///
    /// # Errors
    /// The reason why the state cannot be read.
    fn upgrade(&self, _schema: u32, _data: &[u8]) -> Result<Option<Self::State>> {
        Ok(None)
    }

    /// Runs before the first request.
    fn on_activate(&self, _turn: &mut Turn<Self::State>) -> impl Future<Output = Result<()>> + Send {
        std::future::ready(Ok(()))
    }

    /// Runs after the last turn.
    fn on_deactivate(
        &self,
        _turn: &mut Turn<Self::State>,
        _reason: EndReason,
    ) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "the methods take the state `{Self}`, but `#[actor]` names none",
    label = "write `#[actor(state = {Self})]`"
)]
pub trait NoState {}

impl NoState for () {}

/// Makes the compiler name a forgotten `state =`.
#[doc(hidden)]
pub const fn assert_no_state<S: NoState>() {}
