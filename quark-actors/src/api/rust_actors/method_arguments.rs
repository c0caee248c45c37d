//! Decodes the arguments of a call for a method in Rust. Omitted arguments are null, which suits an `Option`.

use quark_core::{Error, shaped};
use serde::de::DeserializeOwned;

use super::method_errors::MethodError;
use crate::base::codec::arguments::{arrange, is_in_order, listed};
use crate::base::codec::read_strictly;

/// Decodes a method's arguments, passed by position or by name.
#[doc(hidden)]
pub fn arguments<T: DeserializeOwned>(
    method: &str,
    parameters: &[&str],
    payload: &[u8],
) -> Result<T, MethodError> {
    // Nearly all calls give all arguments by position.
    let (shape, data) = shaped::split(payload);
    let complete = if parameters.is_empty() && matches!(data, b"" | b"[]") { b"null" } else { payload };
    if is_in_order(shape, parameters)
        && let Ok(arguments) = read_strictly(complete)
    {
        return Ok(arguments);
    }
    let reject = |problem: String| {
        let given = String::from_utf8_lossy(&data[..data.len().min(120)]).into_owned();
        MethodError::Rejected(Error::invalid(method, given, &problem))
    };
    let arranged = arrange(parameters, payload).map_err(reject)?;
    let whole = serde_json::to_vec(&(!parameters.is_empty()).then_some(arranged)).unwrap_or_default();
    let whole = match shape {
        Some(shape) => shaped::join(shape, &whole),
        None => whole.into(),
    };
    read_strictly(&whole).map_err(|error| {
        // The position refers to the rearranged text.
        let problem = error.to_string();
        let problem = problem.rsplit_once(" at line ").map_or(problem.as_str(), |(problem, _)| problem);
        reject(format!("({}): {problem}", listed(parameters)))
    })
}

#[cfg(test)]
mod tests {
    use quark_core::shaped::join;

    use super::arguments;

    #[test]
    fn arguments_by_name_are_as_exact_as_those_by_position() {
        let payload = format!(r#"{{"":[0.1],"wei":{}}}"#, u128::MAX);
        let taken = arguments("pay", &["fee", "wei", "note"], payload.as_bytes());
        assert_eq!(taken.ok(), Some((0.1_f32, u128::MAX, None::<String>)));
    }

    #[derive(serde::Deserialize)]
    enum Order {
        Delete {},
    }

    #[test]
    fn a_field_that_the_type_lacks_does_not_fit_unless_nothing_is_lost_with_it() {
        let fits = |payload: &[u8]| arguments::<(Vec<Order>,)>("run", &["orders"], payload).is_ok();
        let data = br#"[[{"Delete":{"dry_run":true,"note":null,"$quark":{}}}]]"#;
        assert!(fits(data));
        for shape in ["{}", r#"{"names":["orders"]}"#, r#"{"defaults":{"dry_run":false}}"#] {
            assert!(!fits(&join(shape.as_bytes(), data)), "{shape}");
        }
        for shape in [r#"{"defaults":{"dry_run":true}}"#, r#"{"forced":true}"#] {
            assert!(fits(&join(shape.as_bytes(), data)), "{shape}");
        }
    }
}
