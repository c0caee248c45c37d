//! Reading many strings at once from an iterable, an Arrow column (pyarrow, polars, pandas) or a NumPy array.
//!
//! Needs none of these libraries: Arrow columns are read through the C data interface
//! (<https://arrow.apache.org/docs/format/CDataInterface.html>), NumPy arrays through the buffer protocol. No
//! Python string objects are created for either.

mod arrow;

use std::ops::Range;

use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyMemoryView, PyString, PyTuple};
use quark_core::Error;

use crate::base::errors::raise;
use crate::base::{args, buffer};

/// Passes the strings to `take`, in order, in one or more chunks.
///
/// # Errors
/// `TypeError` for other objects and for elements that are not strings; `InvalidArgumentError` for strings that
/// are not valid Unicode. Both name the argument and the index.
pub(crate) fn each(name: &str, values: &Bound<'_, PyAny>, mut take: impl FnMut(&[&str])) -> PyResult<()> {
    if values.is_instance_of::<PyList>() || values.is_instance_of::<PyTuple>() {
        return of_iterable(name, values, take);
    }
    if arrow::each(name, values, &mut take)? {
        return Ok(());
    }
    match FixedWidthStrings::of(values)? {
        Some(array) => array.each(name, take),
        None => of_iterable(name, values, take),
    }
}

fn of_iterable(name: &str, values: &Bound<'_, PyAny>, mut take: impl FnMut(&[&str])) -> PyResult<()> {
    let wanted = "an iterable of strings";
    if values.is_instance_of::<PyString>() {
        return Err(args::wrong_type(name, values, wanted));
    }
    let values: Vec<_> = args::items(name, values, wanted)?.collect::<PyResult<_>>()?;
    let mut texts = Vec::with_capacity(values.len());
    for value in &values {
        let text = args::borrowed_text("", value);
        texts.push(text.or_else(|_| args::borrowed_text(&format!("{name}[{}]", texts.len()), value))?);
    }
    take(&texts);
    Ok(())
}

/// The error for a null element.
fn null_error(name: &str, index: usize) -> PyErr {
    PyTypeError::new_err(format!("{name}[{index}]=null: must be str, not null"))
}

fn invalid_string(py: Python<'_>, name: &str, index: usize, shown: &str, problem: &str) -> PyErr {
    raise(py, &Error::invalid(&format!("{name}[{index}]"), shown, problem))
}

/// A NumPy array of fixed-width strings (`<U12`): four bytes per character, padded with zeros.
struct FixedWidthStrings<'py> {
    values: Bound<'py, PyAny>,
    /// Bytes per string.
    item_size: usize,
    count: usize,
    is_big_endian: bool,
}

impl<'py> FixedWidthStrings<'py> {
    /// Returns `None` for other objects.
    fn of(values: &Bound<'py, PyAny>) -> PyResult<Option<Self>> {
        let py = values.py();
        // Masked arrays hide elements, which is visible only when iterating.
        if values.hasattr(intern!(py, "mask"))? {
            return Ok(None);
        }
        let Ok(view) = PyMemoryView::from(values) else { return Ok(None) };
        let format: String = view.getattr(intern!(py, "format"))?.extract()?;
        let Ok((count,)) = view.getattr(intern!(py, "shape"))?.extract::<(usize,)>() else { return Ok(None) };
        let kind = format.trim_start_matches(['<', '>', '=', '@', '!']);
        if kind.trim_start_matches(|digit: char| digit.is_ascii_digit()) != "w" {
            return Ok(None);
        }
        let is_big_endian = match format.as_bytes()[0] {
            b'<' => false,
            b'>' | b'!' => true,
            _ => cfg!(target_endian = "big"),
        };
        let item_size = view.getattr(intern!(py, "itemsize"))?.extract()?;
        Ok(Some(Self { values: values.clone(), item_size, count, is_big_endian }))
    }

    fn each(&self, name: &str, mut take: impl FnMut(&[&str])) -> PyResult<()> {
        let bytes = buffer::bytes_of(&self.values)?;
        // All strings, concatenated.
        let (mut all, mut ranges) = (String::with_capacity(bytes.len() / 4), Vec::with_capacity(self.count));
        for index in 0..self.count {
            let characters = bytes[index * self.item_size..][..self.item_size].as_chunks().0;
            let end =
                characters.iter().rposition(|character| *character != [0; 4]).map_or(0, |last| last + 1);
            let from = all.len();
            for character in &characters[..end] {
                let number = match self.is_big_endian {
                    true => u32::from_be_bytes(*character),
                    false => u32::from_le_bytes(*character),
                };
                let problem =
                    |all: &str| invalid_string(self.values.py(), name, index, all, "is not valid Unicode");
                all.push(char::from_u32(number).ok_or_else(|| problem(&all[from..]))?);
            }
            ranges.push(from..all.len());
        }
        take(&ranges.into_iter().map(|range: Range<usize>| &all[range]).collect::<Vec<_>>());
        Ok(())
    }
}
