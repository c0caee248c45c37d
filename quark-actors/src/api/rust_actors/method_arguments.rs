//! Decodes the arguments of a call for a method in Rust. Omitted arguments are null, which suits an `Option`.

use quark_core::Error;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::method_errors::MethodError;
use crate::base::codec::Fields;

/// Decodes a method's arguments, passed by position or by name.
#[doc(hidden)]
pub fn arguments<T: DeserializeOwned>(
    method: &str,
    parameters: &[&str],
    payload: &[u8],
) -> Result<T, MethodError> {
    // Nearly all calls give all arguments by position.
    let complete = if parameters.is_empty() && matches!(payload, b"" | b"[]") { b"null" } else { payload };
    if let Ok(arguments) = serde_json::from_slice(complete) {
        return Ok(arguments);
    }
    let reject = |problem: String| {
        let given = String::from_utf8_lossy(&payload[..payload.len().min(120)]).into_owned();
        MethodError::Rejected(Error::invalid(method, given, &problem))
    };
    // The arguments stay text until their types are known: `Value` would round integers of 128 bits.
    let list = |json: &RawValue| serde_json::from_str::<Option<Vec<Box<RawValue>>>>(json.get());
    let given: &RawValue = serde_json::from_slice(if payload.is_empty() { b"[]" } else { payload })
        .map_err(|error| reject(format!("the arguments are not JSON: {error}")))?;
    let mut positional = match (list(given), serde_json::from_str::<Fields>(given.get())) {
        (Ok(positional), _) => positional.unwrap_or_default(),
        // By name, as Python sends them; positional arguments are under the empty key.
        (_, Ok(mut named)) => {
            let mut positional = named.remove("").and_then(|first| list(&first).ok()?).unwrap_or_default();
            for name in parameters.iter().skip(positional.len()) {
                positional.push(named.remove(*name).unwrap_or_default());
            }
            if let Some(unknown) = named.keys().next() {
                return Err(reject(format!(
                    "there is no argument {unknown:?}, but {}",
                    parameters.join(", ")
                )));
            }
            positional
        }
        _ => return Err(reject("the arguments must be a list".to_owned())),
    };
    if positional.len() > parameters.len() {
        let names = if parameters.is_empty() { "none".to_owned() } else { parameters.join(", ") };
        return Err(reject(format!(
            "takes {} arguments ({names}), not {}",
            parameters.len(),
            positional.len()
        )));
    }
    // Missing arguments are null, which suits an `Option`.
    positional.resize_with(parameters.len(), Box::default);
    let whole = serde_json::to_vec(&(!parameters.is_empty()).then_some(positional)).unwrap_or_default();
    serde_json::from_slice(&whole).map_err(|error| {
        // The position refers to the rearranged text.
        let problem = error.to_string();
        let problem = problem.rsplit_once(" at line ").map_or(problem.as_str(), |(problem, _)| problem);
        reject(format!("({}): {problem}", parameters.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::arguments;

    #[test]
    fn arguments_by_name_are_as_exact_as_those_by_position() {
        let payload = format!(r#"{{"":[0.1],"wei":{}}}"#, u128::MAX);
        let taken = arguments("pay", &["fee", "wei", "note"], payload.as_bytes());
        assert_eq!(taken.ok(), Some((0.1_f32, u128::MAX, None::<String>)));
    }
}
