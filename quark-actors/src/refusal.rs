//! Refusals with fields, in the form that all languages share.

use quark_core::{Error, ErrorKind};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::codec::Fields;

/// The field that holds content without names, such as that of a tuple.
const UNNAMED: &str = "value";

/// A reason for which an actor declines a request. `#[derive(Refusal)]` implements it, and the conversion to [`Error`].
///
/// Callers in Python get the `quark.ActorError` with the name of the struct, or of the enum's variant.
///
/// ```
/// use quark_actors::{Error, Refusal};
///
/// #[derive(Debug, PartialEq, Refusal, serde::Serialize, serde::Deserialize)]
/// struct OutOfStock {
///     left: u32,
/// }
///
/// let error = Error::from(OutOfStock { left: 2 });
/// assert_eq!(error.message(), "OutOfStock: left=2");
/// assert_eq!(OutOfStock::of(&error), Some(OutOfStock { left: 2 }));
/// ```
pub trait Refusal: Serialize + DeserializeOwned {
    /// The name for callers; `None` for an enum, whose variants have their own.
    const NAME: Option<&'static str>;

    /// Returns the error that the caller gets: `HANDLER_FAILED`, with the name and the fields as its data.
    fn to_error(&self) -> Error {
        let (name, fields) = match split(self) {
            Ok(parts) => parts,
            Err(error) => {
                return format!("{} cannot be encoded: {error}", std::any::type_name::<Self>()).into();
            }
        };
        let text =
            fields.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(", ");
        let message = if text.is_empty() { name.clone() } else { format!("{name}: {text}") };
        let sent = Sent { class: name.clone(), name, text, fields };
        Error::new(ErrorKind::HandlerFailed, message).with_data(serde_json::to_vec(&sent).unwrap_or_default())
    }

    /// Returns the refusal in the error of a call; `None` if that has another reason.
    #[must_use]
    fn of(error: &Error) -> Option<Self> {
        let Sent { name, fields, .. } = serde_json::from_slice(error.data()).ok()?;
        if Self::NAME.is_some_and(|own| own != name) {
            return None;
        }
        let unnamed = fields.get(UNNAMED).cloned().or_else(|| fields.is_empty().then(Box::default));
        [to_raw_value(&fields).ok(), unnamed].into_iter().flatten().find_map(|content| {
            let whole = match Self::NAME {
                Some(_) => content,
                None => to_raw_value(&Fields::from([(name.clone(), content)])).ok()?,
            };
            serde_json::from_str(whole.get()).ok()
        })
    }
}

#[derive(Serialize, Deserialize)]
struct Sent {
    #[serde(rename = "type")]
    name: String,
    #[serde(default)]
    class: String,
    text: String,
    fields: Fields,
}

/// Returns true for the error of a refusal, from any language.
#[must_use]
pub fn is_refusal(error: &Error) -> bool {
    serde_json::from_slice::<Sent>(error.data()).is_ok()
}

/// Returns the name and the fields of a refusal.
fn split<R: Refusal>(refusal: &R) -> serde_json::Result<(String, Fields)> {
    let whole = to_raw_value(refusal)?;
    let (name, content): (String, Box<RawValue>) =
        match (R::NAME, serde_json::from_str::<Fields>(whole.get())) {
            (Some(name), _) => (name.to_owned(), whole),
            (None, Ok(mut variant)) => match variant.pop_first() {
                Some(only) if variant.is_empty() => only,
                _ => return Err(serde::ser::Error::custom("an enum must have serde's default form")),
            },
            (None, Err(_)) => (serde_json::from_str(whole.get())?, Box::default()),
        };
    let named = serde_json::from_str::<Option<Fields>>(content.get());
    Ok((
        name,
        named.map_or_else(|_| Fields::from([(UNNAMED.to_owned(), content)]), Option::unwrap_or_default),
    ))
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use crate::{Error, Refusal};

    #[derive(Clone, Debug, PartialEq, Refusal, Serialize, Deserialize)]
    enum Declined {
        Closed,
        Limit(u128),
        Between(u8, u8),
        OutOfStock { item: String, value: u32 },
    }

    #[derive(Debug, PartialEq, Refusal, Serialize, Deserialize)]
    struct Closed;

    #[test]
    fn every_form_of_variant_comes_back() {
        let stock = Declined::OutOfStock { item: "fig".to_owned(), value: 2 };
        assert_eq!(stock.to_error().message(), r#"OutOfStock: item="fig", value=2"#);
        assert_eq!(Closed::of(&stock.to_error()), None);
        for sent in [Declined::Closed, Declined::Limit(u128::MAX), Declined::Between(1, 2), stock] {
            assert_eq!(Declined::of(&sent.clone().into()), Some(sent));
        }
        assert_eq!(Closed::of(&Declined::Closed.into()), Some(Closed));
        assert_eq!(Declined::of(&Error::from("Closed")), None);
    }
}
