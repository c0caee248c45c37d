//! What became of each command in a pipeline that may end with a wait for replicas. No I/O or clocks.

use ::redis::{Cmd, Pipeline, RedisResult, Value};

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

/// One `WAIT` covers all earlier writes of its connection.
pub(super) fn pipeline(commands: impl IntoIterator<Item = Cmd>, replicas: u16) -> Pipeline {
    let mut pipeline = ::redis::pipe();
    for command in commands {
        pipeline.add_command(command);
    }
    if replicas > 0 {
        pipeline.cmd("WAIT").arg(replicas).arg(REPLICAS_LIMIT);
    }
    pipeline
}

/// Reads the responses to a [`pipeline`] of `count` commands.
pub(super) fn read(responses: RedisResult<Vec<Value>>, count: usize, replicas: u16) -> Vec<Reply> {
    let mut values = match responses {
        Ok(values) => values,
        Err(error) => return (0..count).map(|_| Reply::InDoubt(error.clone().into())).collect(),
    };
    let unconfirmed = match values.split_off(count.min(values.len())).pop().map(Value::extract_error) {
        Some(Ok(Value::Int(reached))) if reached < replicas.into() => {
            Some(format!("{reached} of the {replicas} required replicas confirmed a write"))
        }
        Some(Err(error)) => Some(format!("WAIT failed: {}", StoreError::from(error))),
        _ => None,
    };
    let reply = |value: Value| match (value.extract_error(), &unconfirmed) {
        (Err(error), _) => Reply::Refused(error.into()),
        (Ok(_), Some(problem)) => Reply::InDoubt(StoreError::with_message(problem.clone(), false)),
        (Ok(value), None) => Reply::Done(value),
    };
    values.into_iter().map(reply).collect()
}
