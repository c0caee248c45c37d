//! The body of the row that the key of a start has, and its digest of JSON. Both are stored, and SQL writes them too, so they are frozen.

use std::collections::BTreeMap;

use bytes::Bytes;
use quark_core::shaped;
use ring::digest::{Context, SHA256};
use serde_json::value::RawValue;

use crate::storage::jobs::JobId;
use crate::storage::queues::StoredKey;
use crate::values::letter::Body;

/// Arguments that are nested deeper are compared as they are written.
const MAX_DEPTH: usize = 128;

/// What the row of a key knows of the first start. The body has one byte for its kind, and then these fields, so that SQL can read it.
/// A digest that is not known is zeros.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FirstStart {
    /// The digest of the arguments as JSON, which is the only one that SQL can compute.
    pub(crate) as_json: [u8; 32],
    /// Their digest whether they come by name or by position, and with or without their defaults.
    pub(crate) as_spelt: [u8; 16],
    /// The id as a string; `None` if the start has given out no handle.
    pub(crate) job: Option<JobId>,
}

impl FirstStart {
    /// Returns `None` for the key of a call or a signal.
    pub(crate) fn of(key: &StoredKey) -> Option<Self> {
        let (as_json, rest) = key.body.get(1..).filter(|_| key.is_of_start())?.split_first_chunk()?;
        let (as_spelt, job) = rest.split_first_chunk()?;
        let job = if job.is_empty() { None } else { Some(std::str::from_utf8(job).ok()?.parse().ok()?) };
        Some(Self { as_json: *as_json, as_spelt: *as_spelt, job })
    }

    pub(crate) fn body(&self, kind: u8) -> Bytes {
        let job = self.job.as_ref().map(JobId::to_string).unwrap_or_default();
        [&[kind], &self.as_json[..], &self.as_spelt, job.as_bytes()].concat().into()
    }

    /// Returns true if a digest that both have is the same, or if they have none in common.
    pub(super) fn has_arguments_of(&self, other: &Self) -> bool {
        let compare = |own: &[u8], other: &[u8]| {
            [own, other].iter().all(|digest| digest.iter().any(|byte| *byte != 0)).then_some(own == other)
        };
        let results = [compare(&self.as_json, &other.as_json), compare(&self.as_spelt, &other.as_spelt)];
        results.contains(&Some(true)) || results == [None, None]
    }
}

/// Returns the digest that `claim_key` computes for a start.
pub(crate) fn json_digest(start: &Body) -> [u8; 32] {
    let mut digest = Context::new(&SHA256);
    digest.update(start.is_start().to_string().as_bytes());
    digest.update(&jsonb(&shaped::into_data(start.arguments.clone())));
    digest.finish().as_ref().try_into().expect("the length of SHA-256")
}

/// Returns arguments as PostgreSQL prints them as `jsonb`, or as they are if it refuses them.
fn jsonb(arguments: &Bytes) -> Bytes {
    let printed = serde_json::from_slice(arguments).ok().and_then(|value| jsonb_value(value, MAX_DEPTH));
    printed.map_or_else(|| arguments.clone(), Bytes::from)
}

fn jsonb_value(value: &RawValue, depth: usize) -> Option<String> {
    let (json, inner) = (value.get(), |value| jsonb_value(value, depth.checked_sub(1)?));
    let string = |text: &str| serde_json::to_string(text).ok().filter(|_| !text.contains('\0'));
    Some(match json.as_bytes().first()? {
        b'"' => string(&serde_json::from_str::<String>(json).ok()?)?,
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            format!("[{}]", items.into_iter().map(inner).collect::<Option<Vec<_>>>()?.join(", "))
        }
        b'{' => {
            let mut fields = Vec::from_iter(serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok()?);
            fields.sort_by_key(|(name, _)| name.len());
            let field = |(name, value): (String, _)| Some(format!("{}: {}", string(&name)?, inner(value)?));
            format!("{{{}}}", fields.into_iter().map(field).collect::<Option<Vec<_>>>()?.join(", "))
        }
        b'-' | b'0'..=b'9' => numeric(json)?,
        _ => json.to_owned(),
    })
}

/// Writes a number without an exponent, and with all digits that it has after the point.
fn numeric(json: &str) -> Option<String> {
    let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
    let (sign, mantissa) = mantissa.split_at(usize::from(mantissa.starts_with('-')));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let shift = isize::from(exponent.parse::<i16>().ok().filter(|power| power.unsigned_abs() <= 1_000)?);
    let zeros = |count: isize| "0".repeat(count.max(0).unsigned_abs());
    let digits = [&zeros(-shift), whole, fraction, &zeros(shift - fraction.len().cast_signed())].concat();
    let (whole, fraction) = digits.split_at(whole.len() + shift.max(0).unsigned_abs());
    let sign = if digits.bytes().all(|digit| digit == b'0') { "" } else { sign };
    let whole = Some(whole.trim_start_matches('0')).filter(|whole| !whole.is_empty()).unwrap_or("0");
    Some(format!("{sign}{whole}{}{fraction}", if fraction.is_empty() { "" } else { "." }))
}
