//! Gives each argument of a call to the parameter that it was meant for, in Rust and in C++.
//!
//! An argument whose stored name the reader has goes to that parameter. One whose name the reader lacks keeps its position only
//! after a pure renaming: no parameter was added, removed or moved, and no other argument names the one there.

use std::collections::BTreeMap;

use bytes::Bytes;
use quark_core::shaped;
use serde_json::value::RawValue;

use super::shape::Shape;

/// The arguments stay text until their types are known, because `Value` would round integers of 128 bits.
type Named<'a> = BTreeMap<String, &'a RawValue>;

/// Gives positional arguments in JSON the shape with the names of their parameters, which may be unknown.
pub(crate) fn with_names(names: &[&str], json: &[u8]) -> Bytes {
    if names.is_empty() {
        return super::with_shape(json);
    }
    let mut shape = Vec::with_capacity(64);
    for (at, name) in names.iter().enumerate() {
        // The names are identifiers, which need no escapes.
        shape.extend_from_slice(if at == 0 { br#"{"names":[""# } else { br#"",""# });
        shape.extend_from_slice(name.as_bytes());
    }
    shape.extend_from_slice(br#""]}"#);
    shaped::join(&shape, json)
}

/// Returns true if a shape has no names, or just those of these parameters. It parses nothing, and may miss such a shape.
pub(crate) fn is_in_order(shape: Option<&[u8]>, parameters: &[&str]) -> bool {
    let Some(shape) = shape.filter(|shape| *shape != super::BLANK) else { return true };
    let names = shape.strip_prefix(br#"{"names":[""#).and_then(|rest| rest.strip_suffix(br#""]}"#));
    names.is_some_and(|names| {
        names.split(|byte| *byte == b'"').step_by(2).eq(parameters.iter().map(|name| name.as_bytes()))
    })
}

/// Returns the argument of each parameter, if it has one. A parameter whose name is empty takes only a position.
///
/// # Errors
/// Why the arguments do not fit.
pub fn arrange<'a>(parameters: &[&str], payload: &'a [u8]) -> Result<Vec<Option<&'a RawValue>>, String> {
    let (shape, data) = shaped::split(payload);
    let shape =
        Shape::parse(shape).map_err(|error| format!("the shape is damaged: {error}"))?.unwrap_or_default();
    let (positional, named) = parse(data)?;
    let names: Vec<_> = (0..positional.len()).map(|at| shape.names.get(at)?.as_deref()).collect();
    let place_of = |name: &str| parameters.iter().position(|own| !own.is_empty() && *own == name);
    let has_moved =
        names.iter().enumerate().any(|(at, name)| name.and_then(place_of).is_some_and(|now| now != at));
    let is_as_long = parameters.len() == shape.names.len().min(names.len()) + shape.more;
    let is_free = |own: &&str| {
        own.is_empty() || is_as_long && !names.contains(&Some(*own)) && !named.contains_key(*own)
    };
    let by_position = positional.iter().zip(&names).enumerate().map(|(at, (value, name))| {
        let place = match name {
            Some(name) => place_of(name)
                .or_else(|| (!has_moved && parameters.get(at).is_some_and(is_free)).then_some(at)),
            None => (at < parameters.len()).then_some(at),
        };
        (place, *name, *value)
    });
    let by_name = named.iter().map(|(name, value)| (place_of(name), Some(name.as_str()), *value));
    let is_dropped = |name, value: &RawValue| {
        shape.forced || serde_json::from_str(value.get()).is_ok_and(|value| shape.is_default(name, &value))
    };
    let mut arranged = vec![None; parameters.len()];
    for (place, name, value) in by_position.chain(by_name) {
        match (place, name) {
            (Some(at), _) if arranged[at].is_some() => {
                return Err(format!("{}: is given twice", parameters[at]));
            }
            (Some(at), _) => arranged[at] = Some(value),
            (None, Some(name)) if is_dropped(name, value) => {}
            (None, Some(name)) => {
                return Err(format!("there is no argument {name:?}, but {}", listed(parameters)));
            }
            (None, None) => {
                let (taken, given) = (parameters.len(), positional.len());
                return Err(format!("takes {taken} arguments ({}), not {given}", listed(parameters)));
            }
        }
    }
    Ok(arranged)
}

/// Returns the arguments by position and those by name. Beside names, the positional ones are under the empty key.
fn parse(data: &[u8]) -> Result<(Vec<&RawValue>, Named<'_>), String> {
    let given: &RawValue = serde_json::from_slice(if data.is_empty() { b"[]" } else { data })
        .map_err(|error| format!("the arguments are not JSON: {error}"))?;
    let (list, named) = match serde_json::from_str::<Named<'_>>(given.get()) {
        Ok(mut named) => (named.remove("").map_or("[]", RawValue::get), named),
        Err(_) => (given.get(), Named::new()),
    };
    let list: Option<_> = serde_json::from_str(list).map_err(|_| "the arguments must be a list")?;
    Ok((list.unwrap_or_default(), named))
}

pub(crate) fn listed(parameters: &[&str]) -> String {
    let shown = |(at, name): (usize, &&str)| {
        if name.is_empty() { format!("#{}", at + 1) } else { (*name).to_owned() }
    };
    if parameters.is_empty() {
        "none".to_owned()
    } else {
        parameters.iter().enumerate().map(shown).collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use quark_core::shaped;

    use super::{arrange, is_in_order};

    const TRANSFER: &str = r#"{"names":["source","target"]}"#;

    fn arranged(parameters: &[&str], shape: &str, data: &str) -> String {
        let payload = shaped::join(shape.as_bytes(), data.as_bytes());
        arrange(parameters, &payload)
            .map_or_else(|problem| problem, |all| serde_json::to_string(&all).unwrap())
    }

    #[test]
    fn arguments_follow_their_parameters() {
        assert_eq!(arranged(&["target", "source"], TRANSFER, "[1,2]"), "[2,1]");
        assert_eq!(
            arranged(&["fee", "source", "note", "target"], TRANSFER, r#"{"":[1,2],"note":3}"#),
            "[null,1,3,2]"
        );
        assert!(is_in_order(Some(TRANSFER.as_bytes()), &["source", "target"]));
        assert!(!is_in_order(Some(TRANSFER.as_bytes()), &["target", "source"]));
    }

    #[test]
    fn only_a_pure_renaming_keeps_a_position() {
        assert_eq!(arranged(&["payer", "target"], TRANSFER, "[1,2]"), "[1,2]");
        assert_eq!(arranged(&["", "", ""], TRANSFER, "[1,2]"), "[1,2,null]");
        assert_eq!(arranged(&["payer", "fee"], r#"{"names":["source"],"more":1}"#, "[1]"), "[1,null]");
        for parameters in
            [&["target", "payer"][..], &["payer", "fee", "target"], &["payer", "target", "fee"], &["target"]]
        {
            assert!(arranged(parameters, TRANSFER, "[1,2]").starts_with(r#"there is no argument "source""#));
        }
        assert!(
            arranged(&["source", "note"], TRANSFER, r#"{"":[1,2],"note":3}"#)
                .contains(r#"no argument "target""#)
        );
    }

    #[test]
    fn an_unknown_name_is_dropped_only_by_force_or_with_its_default() {
        let data = r#"{"":[1],"dry_run":true}"#;
        assert!(arranged(&["path"], r#"{"defaults":{"dry_run":false}}"#, data).contains("dry_run"));
        assert_eq!(arranged(&["path"], r#"{"defaults":{"dry_run":true}}"#, data), "[1]");
        assert_eq!(arranged(&["path"], r#"{"forced":true}"#, data), "[1]");
    }
}
