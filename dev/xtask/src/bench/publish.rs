//! Writes results into the repository: tables between marks in docs/reference/speed.md and other pages, and charts.

use std::fs;

use crate::process::{Failure, Result, root};

/// Replaces the text between the marks of `part` in the page `name`.
pub(crate) fn tables_of(name: &str, part: &str, tables: &str) -> Result<()> {
    let page = read(name)?;
    let page = between(&page, part, tables)
        .ok_or_else(|| Failure::new(format!("{name} has no marks for {part}")))?;
    write(name, &page)
}

fn between(page: &str, part: &str, tables: &str) -> Option<String> {
    let (begin, end) = (format!("<!-- measured: {part} -->\n"), format!("<!-- end: {part} -->"));
    let start = page.find(&begin)? + begin.len();
    let stop = start + page[start..].find(&end)?;
    Some(format!("{}\n{}\n{}", &page[..start], tables.trim(), &page[stop..]))
}

fn read(name: &str) -> Result<String> {
    fs::read_to_string(root().join(name)).map_err(|error| Failure::new(format!("{name}: {error}")))
}

pub(super) fn write(name: &str, text: &str) -> Result<()> {
    fs::write(root().join(name), text).map_err(|error| Failure::new(format!("{name}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::between;

    #[test]
    fn only_the_text_between_the_marks_is_replaced() {
        let page = "a\n<!-- measured: x -->\nold\n<!-- end: x -->\nb\n";
        let once = between(page, "x", "new\n").unwrap();
        assert_eq!(once, "a\n<!-- measured: x -->\n\nnew\n<!-- end: x -->\nb\n");
        assert_eq!(between(&once, "x", "new").unwrap(), once);
        assert!(between(page, "y", "").is_none());
    }
}
