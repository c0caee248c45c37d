//! Adapts the links of Markdown pages whose installed path differs from their path in the repository.

use std::path::{Component, Path, PathBuf};

/// Returns the page `from` as it is installed at `to`. Links to other installed files are adapted; links to
/// anything else in the repository are replaced by their text.
pub(crate) fn moved(page: &str, from: &str, to: &str, installed: &[(&str, &str)]) -> String {
    let mut text = String::new();
    // Code between fences may look like a link: `[](int x)` is C++.
    for (number, part) in page.split("```").enumerate() {
        if number > 0 {
            text += "```";
        }
        text += &if number % 2 == 0 { prose(part, from, to, installed) } else { part.to_owned() };
    }
    text
}

fn prose(text: &str, from: &str, to: &str, installed: &[(&str, &str)]) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("](") {
        let Some((target, behind)) = after.split_once(')') else { break };
        let (file, place) =
            target.split_once('#').map_or((target, None), |(file, place)| (file, Some(place)));
        let place = place.map(|place| format!("#{place}")).unwrap_or_default();
        // So may code between backticks: `Log[Line](name="lines")` is Python.
        let is_code = text[..text.len() - after.len()].matches('`').count() % 2 == 1;
        if is_code || file.is_empty() || file.contains("://") {
            result += &format!("{before}]({target})");
        } else {
            let wanted = normal(&Path::new(from).with_file_name("").join(file));
            match installed.iter().find(|(from, _)| Path::new(from) == wanted) {
                Some((_, there)) => result += &format!("{before}]({}{place})", relative(to, there)),
                None => result += &without_bracket(before),
            }
        }
        rest = behind;
    }
    result + rest
}

/// Resolves `.` and `..` in a path.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = normal.pop(),
            Component::CurDir => {}
            part => normal.push(part),
        }
    }
    normal
}

/// The relative path from the file `from` to the file `to`.
fn relative(from: &str, to: &str) -> String {
    let (from, to): (Vec<_>, Vec<_>) = (from.split('/').collect(), to.split('/').collect());
    let shared = from.iter().zip(&to).take_while(|(one, other)| one == other).count();
    let up = "../".repeat(from.len() - shared - 1);
    up + &to[shared..].join("/")
}

/// Returns the text before a link's target, without the bracket that opens the link text.
fn without_bracket(text: &str) -> String {
    let (before, label) = text.rsplit_once('[').unwrap_or(("", text));
    format!("{before}{label}")
}

#[cfg(test)]
mod tests {
    use super::moved;

    const INSTALLED: [(&str, &str); 3] = [
        ("docs/C.md", "share/doc/C.md"),
        ("SECURITY.md", "share/doc/SECURITY.md"),
        ("include/quark.h", "include/quark.h"),
    ];

    #[test]
    fn links_to_installed_files_are_adapted_and_all_others_become_text() {
        let page = "See [the\nheader](../include/quark.h#L1), [why](../SECURITY.md), [`that`](../tests/x.rs) and [here](#here).\n\
            ```cpp\nf([](int x) {});\n```\n[web](https://example.org/a.md)";
        let expected = "See [the\nheader](../../include/quark.h#L1), [why](SECURITY.md), `that` and [here](#here).\n\
            ```cpp\nf([](int x) {});\n```\n[web](https://example.org/a.md)";
        assert_eq!(moved(page, "docs/C.md", "share/doc/C.md", &INSTALLED), expected);
    }

    #[test]
    fn code_that_looks_like_a_link_stays() {
        let page = "Write `Log[Line](name=\"lines\")`, as [`this`](x.md) says.";
        let expected = "Write `Log[Line](name=\"lines\")`, as `this` says.";
        assert_eq!(moved(page, "docs/C.md", "share/doc/C.md", &INSTALLED), expected);
    }
}
