//! Types of answers that accept nothing else. The crate `redis` reads nil as an empty list or as false, and `OK` as true.

use ::redis::{FromRedisValue, ParsingError, RedisError, Value};

/// An array.
pub(crate) struct List<T>(pub(crate) Vec<T>);

impl<T: FromRedisValue> FromRedisValue for List<T> {
    fn from_redis_value(value: Value) -> Result<Self, ParsingError> {
        match value {
            Value::Array(_) => Vec::from_redis_value(value).map(Self),
            _ => Err("no array".into()),
        }
    }
}

/// The number 0 or 1.
pub(crate) struct Flag(pub(crate) bool);

impl FromRedisValue for Flag {
    fn from_redis_value(value: Value) -> Result<Self, ParsingError> {
        match value {
            Value::Int(number @ (0 | 1)) => Ok(Self(number == 1)),
            _ => Err("neither 0 nor 1".into()),
        }
    }
}

/// The error of an answer that is missing, or that its command cannot have.
pub(crate) fn unexpected() -> RedisError {
    ParsingError::from("an unexpected answer").into()
}
