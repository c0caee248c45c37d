//! Decodes the arguments of a call for a method in Rust. Omitted arguments are null, which suits an `Option`.

use quark_core::Error;
use serde::de::DeserializeOwned;

use super::method_errors::MethodError;

/// Decodes a method's arguments, passed by position or by name.
#[doc(hidden)]
pub fn arguments<T: DeserializeOwned>(
    method: &str,
    parameters: &[&str],
    payload: &[u8],
) -> Result<T, MethodError> {
    use serde_json::Value;
    // Nearly all calls give all arguments by position.
    let complete = if parameters.is_empty() && matches!(payload, b"" | b"[]") { b"null" } else { payload };
    if let Ok(arguments) = serde_json::from_slice(complete) {
        return Ok(arguments);
    }
    let reject = |problem: String| {
        let given = String::from_utf8_lossy(&payload[..payload.len().min(120)]).into_owned();
        MethodError::Rejected(Error::invalid(method, given, &problem))
    };
    let parsed =
        if payload.is_empty() { Ok(Value::Array(Vec::new())) } else { serde_json::from_slice(payload) };
    let mut positional = match parsed {
        Ok(Value::Null) => Vec::new(),
        Ok(Value::Array(positional)) => positional,
        // By name, as Python sends them; positional arguments are under the empty key.
        Ok(Value::Object(mut named)) => {
            let mut positional = match named.remove("") {
                Some(Value::Array(positional)) => positional,
                _ => Vec::new(),
            };
            for name in parameters.iter().skip(positional.len()) {
                positional.push(named.remove(*name).unwrap_or(Value::Null));
            }
            if let Some(unknown) = named.keys().next() {
                return Err(reject(format!(
                    "there is no argument {unknown:?}, but {}",
                    parameters.join(", ")
                )));
            }
            positional
        }
        Ok(_) => return Err(reject("the arguments must be a list".to_owned())),
        Err(error) => return Err(reject(format!("the arguments are not JSON: {error}"))),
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
    positional.resize(parameters.len(), Value::Null);
    let whole = if parameters.is_empty() { Value::Null } else { Value::Array(positional) };
    serde_json::from_value(whole).map_err(|error| reject(format!("({}): {error}", parameters.join(", "))))
}
