//! Writes arguments in MessagePack as JSON, so that [`spelling`](super::spelling) compares them by their values. Frozen, like its
//! spelling of arguments.

use std::fmt::Write as _;

/// Returns `None` unless the bytes are one value, nested at most `depth` times.
pub(super) fn as_json(bytes: &[u8], depth: usize) -> Option<String> {
    let mut reader = Reader(bytes);
    reader.value(depth).filter(|_| reader.0.is_empty())
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: u64) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count.try_into().ok()?)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self, width: u64) -> Option<u64> {
        Some(self.take(width)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn value(&mut self, depth: usize) -> Option<String> {
        let (depth, first) = (depth.checked_sub(1)?, self.number(1)?);
        // Within a family of markers, each next one has a number of twice the width.
        let mut after = |base: u64, width: u64| self.number(width << (first - base));
        Some(match first {
            0x00..=0x7f => first.to_string(),
            0x80..=0x8f => self.map(first - 0x80, depth)?,
            0x90..=0x9f => self.list(first - 0x90, depth)?,
            0xa0..=0xbf => self.text(first - 0xa0)?,
            0xc0 => "null".into(),
            0xc1 => return None,
            0xc2..=0xc3 => (first == 0xc3).to_string(),
            0xc4..=0xc6 => after(0xc4, 1).and_then(|length| self.opaque("bin", length))?,
            0xc7..=0xc9 => after(0xc7, 1).and_then(|length| self.opaque("ext", length + 1))?,
            0xca => float(f32::from_bits(self.number(4)?.try_into().ok()?).into()),
            0xcb => float(f64::from_bits(self.number(8)?)),
            0xcc..=0xcf => after(0xcc, 1)?.to_string(),
            0xd0..=0xd3 => {
                let unused = 64 - (8 << (first - 0xd0));
                ((after(0xd0, 1)? << unused).cast_signed() >> unused).to_string()
            }
            0xd4..=0xd8 => self.opaque("ext", (1 << (first - 0xd4)) + 1)?,
            0xd9..=0xdb => after(0xd9, 1).and_then(|length| self.text(length))?,
            0xdc..=0xdd => after(0xdc, 2).and_then(|count| self.list(count, depth))?,
            0xde..=0xdf => after(0xde, 2).and_then(|count| self.map(count, depth))?,
            _ => (first.cast_signed() - 0x100).to_string(),
        })
    }

    fn text(&mut self, length: u64) -> Option<String> {
        serde_json::to_string(str::from_utf8(self.take(length)?).ok()?).ok()
    }

    /// Writes what JSON has no form for.
    fn opaque(&mut self, kind: &str, length: u64) -> Option<String> {
        let mut hex = String::new();
        self.take(length)?.iter().try_for_each(|byte| write!(hex, "{byte:02x}")).ok()?;
        Some(format!(r#"{{"$quark.{kind}":"{hex}"}}"#))
    }

    fn list(&mut self, count: u64, depth: usize) -> Option<String> {
        let items: Option<Vec<_>> = (0..count).map(|_| self.value(depth)).collect();
        Some(format!("[{}]", items?.join(",")))
    }

    fn map(&mut self, count: u64, depth: usize) -> Option<String> {
        let field = |_| {
            let name = self.value(depth)?;
            // Quoting a name with quotes again at each level would double its length.
            let name = match name.starts_with('"') {
                true => name,
                false => format!(r#""$quark.{:032x}""#, super::digest(name.as_bytes())),
            };
            Some(format!("{name}:{}", self.value(depth)?))
        };
        let fields: Option<Vec<_>> = (0..count).map(field).collect();
        Some(format!("{{{}}}", fields?.join(",")))
    }
}

fn float(number: f64) -> String {
    if number.is_finite() { format!("{number:?}") } else { format!(r#"{{"$quark.float":"{number}"}}"#) }
}

#[cfg(test)]
mod tests {
    use super::as_json;

    #[test]
    fn each_kind_of_value_has_one_form() {
        let bytes = b"\x9b\x05\xcd\x00\x05\xff\xd1\xff\xfe\xc0\xc3\xca\x3f\xc0\0\0\xd9\x01a\x81\xa1b\xdc\0\0\xc4\x01\x0f\xd4\x01\x02";
        let json = r#"[5,5,-1,-2,null,true,1.5,"a",{"b":[]},{"$quark.bin":"0f"},{"$quark.ext":"0102"}]"#;
        assert_eq!(as_json(bytes, 8).as_deref(), Some(json));
        assert_ne!(as_json(b"\x81\x01\x01", 8), as_json(b"\x81\xa11\x01", 8));
    }

    #[test]
    fn broken_or_deep_bytes_have_none() {
        for bytes in [&b""[..], b"\x01\x01", b"\xdd\xff\xff\xff\xff", b"\xa1\xff", b"\xc1", b"\x91\x91\x01"] {
            assert_eq!(as_json(bytes, 2), None);
        }
        (0..=u16::MAX).for_each(|start| drop(as_json(&[start.to_be_bytes(); 5].concat(), 8)));
    }
}
