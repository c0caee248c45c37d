//! The values of statements, in PostgreSQL's binary form. No I/O.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio_postgres::types::{IsNull, Kind, ToSql, Type, to_sql_checked};

type Written = Result<IsNull, Box<dyn std::error::Error + Sync + Send>>;

/// A value for a statement.
pub trait Parameter: Sync {
    /// Returns its type in SQL.
    fn sql_type(&self) -> Type;

    /// Appends its bytes, unless it is null.
    fn write(&self, out: &mut BytesMut) -> IsNull;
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
        write_with_length(&mut self.elements, |out| {
            out.put_i32(fields.len() as i32);
            for field in fields {
                out.put_u32(field.sql_type().oid());
                write_with_length(out, |out| field.write(out));
            }
            IsNull::No
        });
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

fn write_with_length(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut) -> IsNull) {
    out.put_i32(-1);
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
    record_text(&mut &one.elements[4..])
}

/// Converts an element of [`Records`].
fn record_text(record: &mut &[u8]) -> String {
    let count = record.get_i32();
    let field = |_| {
        let (sql_type, length) = (Type::from_oid(record.get_u32()), record.get_i32());
        let Ok(length) = usize::try_from(length) else { return String::new() };
        let mut value = record.split_off(..length).expect("written by `push`");
        quoted(&match sql_type {
            Some(Type::BOOL) => (value[0] == 1).to_string(),
            Some(Type::INT4 | Type::INT8) => value.get_int(length).to_string(),
            Some(Type::BYTEA) => {
                let digits = value.iter().flat_map(|byte| [byte >> 4, byte & 15]);
                "\\x".chars().chain(digits.filter_map(|digit| char::from_digit(digit.into(), 16))).collect()
            }
            Some(_) => String::from_utf8_lossy(value).into_owned(),
            None => {
                let [_, _, _, count, _] = [(); 5].map(|()| value.get_i32());
                let element = |_| {
                    value.advance(4);
                    quoted(&record_text(&mut value))
                };
                format!("{{{}}}", (0..count).map(element).collect::<Vec<_>>().join(","))
            }
        })
    };
    format!("({})", (0..count).map(field).collect::<Vec<_>>().join(","))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
