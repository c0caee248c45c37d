//! Spells the arguments of a call with a key in one way, so that a repetition is recognised by their values. Frozen, because the
//! digests are stored.

use std::collections::BTreeMap;

use quark_core::shaped;
use serde_json::value::RawValue;

use super::digest;
use super::msgpack;
use crate::persist::settings::OperationOptions;
use crate::values::sets::Sets;

/// Values that are nested deeper are compared as they are written.
const MAX_DEPTH: usize = 32;
/// The most bytes of arguments whose collections [`unordered`] sorts.
const MAX_SORTED: usize = 16 << 10;

/// Returns the digest of arguments in that spelling.
pub(crate) fn spelt_digest(
    options: &OperationOptions,
    method: &str,
    encoding: &str,
    arguments: &[u8],
) -> [u8; 16] {
    let arguments = shaped::data_in(encoding, arguments);
    let json = (encoding == "msgpack").then(|| msgpack::as_json(arguments, MAX_DEPTH)).flatten();
    let arguments = json.as_ref().map_or(arguments, String::as_bytes);
    digest(&spell(options, method, arguments)).to_be_bytes()
}

/// Spells arguments without the order within their collections. Of large ones, it only counts each byte, which is far cheaper.
pub(super) fn unordered(encoding: &str, arguments: &[u8]) -> Vec<u8> {
    if arguments.len() > MAX_SORTED {
        let mut counts = [0_u32; 256];
        arguments.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        return counts.iter().flat_map(|count| count.to_be_bytes()).collect();
    }
    let json = (encoding == "msgpack").then(|| msgpack::as_json(arguments, MAX_DEPTH)).flatten();
    let Some(json) = json.as_deref().or_else(|| str::from_utf8(arguments).ok()) else {
        return arguments.to_vec();
    };
    let spell = |json: &str| Style { sorts_all: true }.value(json, None, MAX_DEPTH);
    match serde_json::from_str::<Vec<&RawValue>>(json) {
        Ok(positional) => Vec::from_iter(positional.iter().map(|value| spell(value.get()))).join(",").into(),
        Err(_) => spell(json).into(),
    }
}

/// Spells arguments by their positions, without those that have their defaults.
fn spell(options: &OperationOptions, method: &str, arguments: &[u8]) -> Vec<u8> {
    type List<'a> = Option<Vec<&'a RawValue>>;
    let split = || {
        if let Ok(positional) =
            serde_json::from_slice::<List<'_>>(if arguments.is_empty() { b"[]" } else { arguments })
        {
            return Some((positional.unwrap_or_default(), BTreeMap::new()));
        }
        // By name; positional arguments are under the empty key.
        let mut named: BTreeMap<String, &RawValue> = serde_json::from_slice(arguments).ok()?;
        let positional =
            named.remove("").map_or(Some(None), |list| serde_json::from_str::<List<'_>>(list.get()).ok())?;
        Some((positional.unwrap_or_default(), named))
    };
    let Some((positional, named)) = split() else { return arguments.to_vec() };
    let parameters = options.parameters_of(method);
    let position = |name: &str| parameters.iter().position(|parameter| parameter.name == name);
    let positional = positional.into_iter().enumerate().map(|(index, value)| (Ok(index), value));
    let named = named.into_iter().map(|(name, value)| (position(&name).ok_or(name), value));
    let spelt = positional.chain(named).filter_map(|(place, value)| {
        let index = place.as_ref().ok().copied();
        let parameter = index.and_then(|index| parameters.get(index));
        let spell = |json: &str| {
            let sets = index.and_then(|index| options.sets_in(method, index, json));
            let sorts_all = sets.is_none() && parameter.is_some_and(|parameter| parameter.has_sets);
            Style { sorts_all }.value(json, sets.as_deref(), MAX_DEPTH)
        };
        let (value, default) =
            (spell(value.get()), parameter.and_then(|parameter| parameter.default.as_deref()));
        let place = place.map_or_else(quoted, |index| index.to_string());
        (default.map(spell).as_ref() != Some(&value)).then(|| format!("{place}={value}"))
    });
    let mut spelt: Vec<_> = spelt.collect();
    spelt.sort_unstable();
    spelt.join(",").into()
}

#[derive(Clone, Copy)]
struct Style {
    sorts_all: bool,
}

impl Style {
    /// Numbers stay text, because `Value` would round large ones.
    fn value(self, json: &str, sets: Option<&Sets>, depth: usize) -> String {
        let inner = |value: &RawValue, sets| self.value(value.get(), sets, depth - 1);
        let spelt = match json.as_bytes().first() {
            _ if depth == 0 => None,
            Some(b'"') => serde_json::from_str(json).ok().map(quoted),
            Some(b'[') => serde_json::from_str::<Vec<&RawValue>>(json).ok().map(|items| {
                let item = |(index, item): (usize, _)| {
                    inner(item, sets.and_then(|sets| sets.within(&index.to_string())))
                };
                let mut items: Vec<_> = items.into_iter().enumerate().map(item).collect();
                if self.sorts_all || sets.is_some_and(Sets::is_set) {
                    items.sort_unstable();
                }
                format!("[{}]", items.join(","))
            }),
            Some(b'{') => serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok().map(|fields| {
                let field = |(name, value): (String, _)| {
                    let value = inner(value, sets.and_then(|sets| sets.within(&name)));
                    format!("{}:{value}", quoted(name))
                };
                format!("{{{}}}", fields.into_iter().map(field).collect::<Vec<_>>().join(","))
            }),
            Some(b'-' | b'0'..=b'9') => number(json),
            _ => None,
        };
        spelt.unwrap_or_else(|| json.to_owned())
    }
}

fn quoted(text: String) -> String {
    serde_json::Value::from(text).to_string()
}

/// Spells a number as its significant digits and a power of ten.
fn number(json: &str) -> Option<String> {
    let (mut digits, mut power) = decimal(json)?;
    // Libraries differ in the last of the 16 or 17 digits with which they write one float.
    if matches!(digits.len(), 16 | 17) && json.contains('.') && !json.ends_with(".0") {
        (digits, power) =
            decimal(&format!("{:e}", json.parse::<f64>().ok().filter(|float| float.is_normal())?))?;
    }
    let sign = if json.starts_with('-') { "-" } else { "" };
    Some(if digits.is_empty() { "0".to_owned() } else { format!("{sign}{digits}e{power}") })
}

fn decimal(json: &str) -> Option<(String, i64)> {
    let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    let digits = all.trim_end_matches('0');
    let shift = i64::try_from(all.len() - digits.len()).ok()? - i64::try_from(fraction.len()).ok()?;
    Some((
        digits.trim_start_matches(['-', '0']).to_owned(),
        exponent.parse::<i64>().ok()?.checked_add(shift)?,
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::persist::settings::Parameter;

    fn spelt(arguments: &str) -> String {
        let mut options = OperationOptions::default();
        let parameters = vec![
            Parameter { name: "to".into(), ..Parameter::default() },
            Parameter { name: "tags".into(), default: Some("[]".into()), has_sets: true },
        ];
        options.parameters.push(("tag".into(), parameters));
        options.sets.entry("tag".into()).or_default().add(["1"]);
        String::from_utf8(spell(&options, "tag", arguments.as_bytes())).unwrap()
    }

    #[test]
    fn the_same_values_in_another_spelling_are_the_same_arguments() {
        for other in [r#"[{"b":"\u00e4", "a":5.0}, [2,1]]"#, r#"{"tags":[1,2],"":[{"a":5,"b":"ä"}]}"#] {
            assert_eq!(spelt(other), r#"0={"a":5e0,"b":"ä"},1=[1e0,2e0]"#);
        }
        assert_eq!(spelt(r#"{"to":1}"#), spelt("[1,[]]"));
        assert_eq!(spelt(""), spelt("[]"));
        let numbers = "[0.00001, 100, -0.0, -1.50, 0.1, 10000000000000000]";
        assert_eq!(spelt(numbers), spelt("[1e-05, 1E+2, 0, -15e-1, 0.10000000000000001, 1e16]"));
    }

    #[test]
    fn other_values_are_other_arguments() {
        let all = [
            "[1,2]",
            "[2,1]",
            "[[1,2]]",
            "[[2,1]]",
            "[18446744073709551617]",
            "[18446744073709551618]",
            "[9007199254740993]",
            "[9007199254740992]",
            "[10]",
            "[-10]",
            "[0.1]",
            "[1e99999999999999999999]",
            r#"["1",2]"#,
            "x",
        ];
        assert_eq!(all.iter().map(|one| spelt(one)).collect::<HashSet<_>>().len(), all.len());
        assert_ne!(spelt("[1,[[1,50]]]"), spelt("[1,[[50,1]]]"));
    }
}
