//! Reads the answers of Redis. One that its command cannot have is an error, and never means that nothing is stored.

use bytes::Bytes;
use quark_core::{Error, RedisValue, Result};

use super::mail_format::parse;
use crate::storage::unavailable;

pub(super) struct Answers<'u> {
    /// For errors.
    url: &'u str,
}

impl<'u> Answers<'u> {
    pub(super) fn new(url: &'u str) -> Self {
        Self { url }
    }

    /// Returns the error of a read whose answer its command cannot have.
    pub(super) fn unexpected(&self) -> Error {
        unavailable(
            &self.url,
            "gave an answer of another kind than expected; is there a proxy in front of Redis?",
        )
    }

    /// Reads an answer that is a string. Only nil says that there is none.
    pub(super) fn string<'a>(&self, answer: &'a RedisValue) -> Result<Option<&'a Bytes>> {
        match answer {
            RedisValue::Bytes(string) => Ok(Some(string)),
            RedisValue::Nil => Ok(None),
            _ => Err(self.unexpected()),
        }
    }

    /// Reads an answer that is a list of strings. Only an empty list says that there are none.
    pub(super) fn strings<'a>(&self, answer: &'a RedisValue) -> Result<Vec<&'a Bytes>> {
        let RedisValue::List(list) = answer else { return Err(self.unexpected()) };
        list.iter().map(|string| self.string(string)?.ok_or_else(|| self.unexpected())).collect()
    }

    /// Reads the entries of a sorted set with their scores, which are whole numbers.
    pub(super) fn scored<'a>(&self, answer: &'a RedisValue) -> Result<Vec<(&'a Bytes, i64)>> {
        let scored = |pair: &[&'a Bytes]| Some((pair[0], parse::<f64>(pair.get(1)?)? as i64));
        self.strings(answer)?.chunks(2).map(|pair| scored(pair).ok_or_else(|| self.unexpected())).collect()
    }
}
