//! Marks the shapes of stored values for `quark jobs retry --force`. Their readers then drop the members that they do not know.

use bytes::Bytes;
use quark_core::shaped;

use super::letter::Body;

const FORCED: &[u8] = br#"{"forced":true"#;

/// Returns `None` if that changes nothing. A value without a shape is never read strictly.
pub(crate) fn forced(value: &[u8]) -> Option<Bytes> {
    let (shape, data) = shaped::split(value);
    let facts = shape.filter(|shape| !shape.starts_with(FORCED))?.strip_prefix(b"{")?;
    let comma: &[u8] = if facts.trim_ascii() == b"}" { b"" } else { b"," };
    Some(shaped::join(&[FORCED, comma, facts].concat(), data))
}

pub(crate) fn forced_arguments(body: &Body) -> Option<Bytes> {
    forced(&body.arguments).filter(|_| body.encoding != "raw")
}

#[cfg(test)]
mod tests {
    use quark_core::shaped::join;

    use super::forced;

    #[test]
    fn a_shape_gets_the_mark_once_and_keeps_its_facts() {
        assert_eq!(forced(&join(b"{}", b"1")), Some(join(br#"{"forced":true}"#, b"1")));
        let marked = join(br#"{"forced":true,"names":["n"]}"#, b"[1]");
        assert_eq!(forced(&join(br#"{"names":["n"]}"#, b"[1]")), Some(marked.clone()));
        assert_eq!((forced(&marked), forced(b"[1]")), (None, None));
    }
}
