//! What became of each command in a pipeline that may wait for replicas. No I/O or clocks.
//!
//! Redis's answers do not name their commands: after one too few or too many, as from a faulty proxy, each would pass for that of
//! another. So a pipeline ends with a `PING` of a random text, and its answers count only if the last one is that text.

use ::redis::{Cmd, ErrorKind, Pipeline, RedisResult, Value};

use super::super::store_error::StoreError;

/// How long the replicas have to confirm a pipeline, in milliseconds.
const REPLICAS_LIMIT: u32 = 1_000;

pub(in super::super) enum Reply {
    Done(Value),
    /// The server answered with an error.
    Refused(StoreError),
    NotSent(StoreError),
    /// There was no answer, or too few replicas have confirmed it.
    InDoubt(StoreError),
}

/// Commands that go to one server together.
pub(super) struct Exchange {
    pipeline: Pipeline,
    /// The number of commands, without `WAIT` and `PING`.
    count: usize,
    replicas: u16,
    echo: String,
}

impl Exchange {
    pub(super) fn new(commands: impl IntoIterator<Item = Cmd>, replicas: u16) -> Self {
        let (mut pipeline, echo) = (::redis::pipe(), fastrand::u64(..).to_string());
        for command in commands {
            pipeline.add_command(command);
        }
        let count = pipeline.len();
        // One `WAIT` covers all earlier writes of its connection.
        if replicas > 0 {
            pipeline.cmd("WAIT").arg(replicas).arg(REPLICAS_LIMIT);
        }
        pipeline.cmd("PING").arg(&echo);
        Self { pipeline, count, replicas, echo }
    }

    pub(super) fn pipeline(&self) -> &Pipeline {
        &self.pipeline
    }

    /// Fails if these are the responses to other commands. Their connection is then of no further use.
    pub(super) fn own(&self, responses: Vec<Value>) -> RedisResult<Vec<Value>> {
        let is_in_step = match responses.last() {
            Some(Value::BulkString(echo)) => echo == self.echo.as_bytes(),
            // A server that refuses everything must be heard. `unconfirmed` keeps this from passing for a success.
            Some(Value::ServerError(_)) => true,
            _ => false,
        };
        if is_in_step && responses.len() == self.pipeline.len() {
            return Ok(responses);
        }
        Err((ErrorKind::Io, "the answers do not belong to the commands; is there a proxy in front of Redis?")
            .into())
    }

    /// Reads the result of [`own`](Self::own).
    pub(super) fn replies(&self, responses: RedisResult<Vec<Value>>) -> Vec<Reply> {
        let mut values = match responses {
            Ok(values) => values,
            Err(error) => return (0..self.count).map(|_| Reply::InDoubt(error.clone().into())).collect(),
        };
        let unconfirmed = self.unconfirmed(values.split_off(self.count));
        let reply = |value: Value| match (value.extract_error(), &unconfirmed) {
            (Err(error), _) => Reply::Refused(error.into()),
            (Ok(_), Some(problem)) => Reply::InDoubt(StoreError::with_message(problem.clone(), false)),
            (Ok(value), None) => Reply::Done(value),
        };
        values.into_iter().map(reply).collect()
    }

    /// Takes the responses to `WAIT` and `PING`, and returns why they do not confirm the commands.
    fn unconfirmed(&self, mut last: Vec<Value>) -> Option<String> {
        if let Some(Err(error)) = last.pop().map(Value::extract_error) {
            return Some(StoreError::from(error).to_string());
        }
        let replicas = self.replicas;
        match last.pop().map(Value::extract_error) {
            None if replicas == 0 => None,
            Some(Ok(Value::Int(reached))) if reached >= replicas.into() => None,
            Some(Ok(Value::Int(reached))) => {
                Some(format!("{reached} of the {replicas} required replicas confirmed a write"))
            }
            Some(Err(error)) => Some(format!("WAIT failed: {}", StoreError::from(error))),
            _ => Some("WAIT was not answered with a number of replicas".to_owned()),
        }
    }
}
