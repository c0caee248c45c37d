//! The values of statements, in PostgreSQL's binary form. No I/O.

use std::io::Write as _;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio_postgres::types::{IsNull, Kind, ToSql, Type, to_sql_checked};

type Written = Result<IsNull, Box<dyn std::error::Error + Sync + Send>>;

/// A value for a statement.
pub trait Parameter: Sync {
    /// Returns its type in SQL.
    fn sql_type(&self) -> Type;

    /// Appends its bytes, unless it is null.
    fn write(&self, out: &mut BytesMut) -> IsNull;

    /// Appends it as a field of a record. This is one dynamic call, within which the type is a constant.
    fn write_field(&self, out: &mut BytesMut) {
        out.extend_from_slice(&(u64::from(self.sql_type().oid()) << 32 | u64::from(u32::MAX)).to_be_bytes());
        write_after_length(out, |out| self.write(out));
    }
}

macro_rules! parameters {
    ($($rust:ty: $one:ident $many:ident,)+) => {$(
        parameters!($rust, $one);
        parameters!(Option<$rust>, $one);
        parameters!(Vec<$rust>, $many);
    )+};
    ($rust:ty, $sql:ident) => {
        impl Parameter for $rust {
            fn sql_type(&self) -> Type {
                Type::$sql
            }

            fn write(&self, out: &mut BytesMut) -> IsNull {
                self.to_sql(&Type::$sql, out).expect("no value has 2 GiB")
            }
        }
    };
}

parameters! {
    bool: BOOL BOOL_ARRAY,
    i32: INT4 INT4_ARRAY,
    i64: INT8 INT8_ARRAY,
    &str: TEXT TEXT_ARRAY,
    &[u8]: BYTEA BYTEA_ARRAY,
}

/// An array of one of the schema's named types.
///
/// It does not name the type, whose number differs between databases. The server takes it from the function that gets the array,
/// from PostgreSQL 14 on.
#[derive(Default)]
pub struct Records {
    count: i32,
    elements: BytesMut,
}

impl Records {
    /// Adds an element. Its fields have the order and the types of the declaration.
    pub fn push(&mut self, fields: &[&dyn Parameter]) {
        self.count += 1;
        // Most elements fit, and many arrays have only one.
        self.elements.reserve(512);
        self.elements.put_i32(-1);
        write_after_length(&mut self.elements, |out| {
            out.put_i32(fields.len() as i32);
            for field in fields {
                field.write_field(out);
            }
            IsNull::No
        });
    }

    /// Returns the text of the array, for a statement that another driver sends.
    #[must_use]
    pub fn literal(&self) -> String {
        let mut literal = Literal::default();
        literal.array(self.count, &self.elements);
        literal.finish()
    }
}

impl Parameter for Records {
    fn sql_type(&self) -> Type {
        Type::new(String::new(), 0, Kind::Simple, String::new())
    }

    fn write(&self, out: &mut BytesMut) -> IsNull {
        let (dimensions, has_nulls, element_type, first_index) = (1, 0, 0, 1);
        for number in [dimensions, has_nulls, element_type, self.count, first_index] {
            out.put_i32(number);
        }
        out.put_slice(&self.elements);
        IsNull::No
    }
}

/// `out` ends with the length -1 of a null, which this corrects if there is a value.
fn write_after_length(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut) -> IsNull) {
    let start = out.len();
    if let IsNull::No = write(out) {
        let length = (out.len() - start) as i32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
}

/// A copy of a value, with which a statement can outlive its caller.
#[derive(Debug)]
pub(super) struct Encoded(Option<Bytes>);

impl Encoded {
    pub(super) fn new(value: &dyn Parameter, buffer: &mut BytesMut) -> (Self, Type) {
        let is_there = matches!(value.write(buffer), IsNull::No);
        (Self(is_there.then(|| buffer.split().freeze())), value.sql_type())
    }
}

impl ToSql for Encoded {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Written {
        let Some(bytes) = &self.0 else { return Ok(IsNull::Yes) };
        out.put_slice(bytes);
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

/// Returns values as the text of a row, for a statement that another driver sends.
#[must_use]
pub fn record_literal(fields: &[&dyn Parameter]) -> String {
    let mut one = Records::default();
    one.push(fields);
    let mut literal = Literal::default();
    literal.record(&mut &one.elements[4..]);
    literal.finish()
}

/// Writes [`Records`] as text.
#[derive(Default)]
struct Literal {
    text: Vec<u8>,
    /// The number of open quotes. Each doubles the backslashes within it.
    depth: u32,
}

impl Literal {
    fn array(&mut self, count: i32, mut elements: &[u8]) {
        self.text.push(b'{');
        for position in 0..count {
            if position > 0 {
                self.text.push(b',');
            }
            elements.advance(4);
            self.quoted(|this| this.record(&mut elements));
        }
        self.text.push(b'}');
    }

    fn record(&mut self, record: &mut &[u8]) {
        self.text.push(b'(');
        for position in 0..record.get_i32() {
            if position > 0 {
                self.text.push(b',');
            }
            let (sql_type, length) = (record.get_u32(), record.get_i32());
            if let Ok(length) = usize::try_from(length) {
                self.field(sql_type, record.split_off(..length).expect("written by `push`"));
            }
        }
        self.text.push(b')');
    }

    fn field(&mut self, sql_type: u32, mut value: &[u8]) {
        match Type::from_oid(sql_type) {
            Some(Type::BOOL) => self.text.push(if value[0] == 1 { b't' } else { b'f' }),
            Some(Type::INT4 | Type::INT8) => _ = write!(self.text, "{}", value.get_int(value.len())),
            Some(Type::BYTEA) => self.quoted(|this| {
                this.escaped(b"\\x");
                let digit = |half: u8| b"0123456789abcdef"[usize::from(half)];
                this.text.extend(value.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
            }),
            Some(_) => self.quoted(|this| this.escaped(value)),
            None => {
                let [_, _, _, count, _] = [(); 5].map(|()| value.get_i32());
                self.quoted(|this| this.array(count, value));
            }
        }
    }

    fn quoted(&mut self, write: impl FnOnce(&mut Self)) {
        self.escaped(b"\"");
        self.depth += 1;
        write(self);
        self.depth -= 1;
        self.escaped(b"\"");
    }

    fn escaped(&mut self, signs: &[u8]) {
        for &sign in signs {
            if matches!(sign, b'\\' | b'"') {
                self.text.resize(self.text.len() + (1 << self.depth) - 1, b'\\');
            }
            self.text.push(sign);
        }
    }

    fn finish(self) -> String {
        String::from_utf8(self.text).expect("only strings are copied")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_of_a_literal_escapes_those_within_it() {
        let mut inner = Records::default();
        inner.push(&[&"é\"\\", &None::<i32>, &"", &-7_i32, &true, &&[0xa0_u8][..]]);
        inner.push(&[&false]);
        let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let array = format!("{{{},\"(f)\"}}", quoted(r#"("é\"\\",,"",-7,t,"\\xa0")"#));
        assert_eq!(inner.literal(), array);
        assert_eq!(record_literal(&[&inner, &Records::default()]), format!("({},\"{{}}\")", quoted(&array)));
    }
}
