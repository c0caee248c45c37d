//! Refusals with fields, in the form that all languages share.

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Request};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::base::codec::{Fields, encode};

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
    /// The `tag` and the `content` that serde's attributes give an enum.
    #[doc(hidden)]
    const __TAGS: [Option<&'static str>; 2] = [None; 2];

    /// Returns the name of a variant that serde writes without it.
    #[doc(hidden)]
    fn __untagged_name(&self) -> Option<&'static str> {
        None
    }

    /// Returns the error that the caller gets: `HANDLER_FAILED`, with the name and the fields as its data.
    fn to_error(&self) -> Error {
        if let Err(error) = encode(std::any::type_name::<Self>(), self) {
            return error.with_explicit_refusal(true);
        }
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
            let read = |whole: &RawValue| serde_json::from_str::<Self>(whole.get()).ok();
            if Self::NAME.is_some() {
                return read(&content);
            }
            let untagged = read(&content).filter(|refusal| refusal.__untagged_name() == Some(name.as_str()));
            untagged.or_else(|| {
                read(&tagged::<Self>(&name, content)?).filter(|refusal| refusal.__untagged_name().is_none())
            })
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
    error.is_explicit_refusal() || serde_json::from_slice::<Sent>(error.data()).is_ok()
}

/// Writes a variant in the form of its enum.
fn tagged<R: Refusal>(name: &str, content: Box<RawValue>) -> Option<Box<RawValue>> {
    let mut whole = match R::__TAGS {
        [None, _] => Fields::from([(name.to_owned(), content)]),
        [Some(_), None] => serde_json::from_str(content.get()).ok()?,
        [Some(_), Some(member)] => Fields::from([(member.to_owned(), content)]),
    };
    if let [Some(tag), _] = R::__TAGS {
        whole.insert(tag.to_owned(), to_raw_value(name).ok()?);
    }
    to_raw_value(&whole).ok()
}

/// Returns the name and the fields of a refusal.
fn split<R: Refusal>(refusal: &R) -> serde_json::Result<(String, Fields)> {
    let whole = to_raw_value(refusal)?;
    let (name, content): (String, Box<RawValue>) =
        match (R::NAME.or(refusal.__untagged_name()), R::__TAGS, serde_json::from_str::<Fields>(whole.get()))
        {
            (Some(name), ..) => (name.to_owned(), whole),
            (None, [Some(tag), member], Ok(mut members)) => {
                let name = serde_json::from_str(members.remove(tag).unwrap_or_default().get())?;
                match member {
                    Some(member) => (name, members.remove(member).unwrap_or_default()),
                    None => (name, to_raw_value(&members)?),
                }
            }
            (None, _, Ok(mut variant)) => match variant.pop_first() {
                Some(only) if variant.is_empty() => only,
                _ => return Err(serde::ser::Error::custom("an enum must have one of serde's own forms")),
            },
            (None, _, Err(_)) => (serde_json::from_str(whole.get())?, Box::default()),
        };
    let named = serde_json::from_str::<Option<Fields>>(content.get());
    Ok((
        name,
        named.map_or_else(|_| Fields::from([(UNNAMED.to_owned(), content)]), Option::unwrap_or_default),
    ))
}

/// Replies to a request, or refuses it.
pub(crate) fn respond(mut request: Request, result: Result<Bytes, Error>) {
    match result {
        Ok(reply) => drop(request.reply(reply)),
        Err(error) => request.refuse(error),
    }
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
    fn an_enum_is_named_as_its_variant_however_serde_tags_it() {
        macro_rules! check {
            ($($form:tt)*) => {{
                #[derive(Clone, Debug, PartialEq, Refusal, Serialize, Deserialize)]
                #[serde(deny_unknown_fields, $($form)*)]
                enum Tagged {
                    Poor { balance: i64 },
                    Closed,
                }
                for (sent, message) in [(Tagged::Poor { balance: 5 }, "Poor: balance=5"), (Tagged::Closed, "Closed")] {
                    assert_eq!(sent.to_error().message(), message);
                    assert_eq!(Tagged::of(&sent.to_error()), Some(sent));
                }
                assert_eq!(Tagged::of(&Declined::Limit(1).into()), None);
            }};
        }
        check!(tag = "kind");
        check!(tag = "kind", content = "about");
        check!(untagged);
    }

    #[test]
    fn a_field_that_would_not_come_back_is_named_in_the_refusal() {
        #[derive(Refusal, Serialize, Deserialize)]
        struct BadPrice {
            price: f64,
        }
        let error = BadPrice { price: f64::NAN }.to_error();
        assert!(error.message().contains("no float NaN, at .price") && super::is_refusal(&error), "{error}");
    }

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
