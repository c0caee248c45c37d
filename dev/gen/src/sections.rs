//! Puts the declarations of the C header into sections. cbindgen writes all constants, then all types, then all functions.
//!
//! `header_sections.txt` of quark-ffi lists the sections, each with the files whose items it has. A type that an earlier
//! declaration needs moves in front of that.

use std::fmt::Write as _;
use std::path::Path;

use crate::{Result, ownership};

const SECTIONS: &str = "header_sections.txt";
const OPEN: &str = "#ifdef __cplusplus\nextern \"C\" {\n#endif // __cplusplus\n\n";
const CLOSE: &str = "#ifdef __cplusplus\n}  // extern \"C\"";
/// The line of the preamble that the list of sections replaces.
const CONTENTS: &str = " * @sections\n";

/// A declaration with its comment.
struct Item<'a> {
    text: &'a str,
    name: &'a str,
    /// The words of the declaration alone.
    words: Vec<&'a str>,
    is_written: bool,
}

/// Rearranges cbindgen's header for the crate in this folder.
pub(crate) fn arrange(header: &str, folder: &Path) -> Result<String> {
    let read = |file: &str| std::fs::read_to_string(folder.join(file)).map_err(|e| format!("{file}: {e}"));
    let header = header.replacen(OPEN, "", 1);
    let end = header.find(CLOSE).ok_or("the header has no `extern \"C\"`")?;
    let start =
        header[..end].rfind("\n#endif\n").ok_or("the preamble must end with #endif")? + "\n#endif\n\n".len();
    let mut items = split(&header[start..end])?;
    let (mut contents, mut body) = (String::new(), String::new());
    for line in read(SECTIONS)?.lines() {
        if let Some(title) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            let _ = writeln!(contents, " * - {title}");
            let _ = writeln!(body, "/* ==== {:=<110} */\n", format!("{title} "));
        } else if !line.is_empty() && !line.starts_with('#') {
            let source = read(&format!("src/{line}"))?;
            for name in source.lines().filter_map(declared_name) {
                write(name, &mut items, &mut body);
            }
        }
    }
    if let Some(item) = items.iter().find(|item| !item.is_written) {
        return Err(format!("{} is in no file that {SECTIONS} lists", item.name));
    }
    Ok([&header[..start].replacen(CONTENTS, &contents, 1), OPEN, &body, &header[end..]].concat())
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_').filter(|word| !word.is_empty())
}

fn is_ours(word: &str) -> bool {
    word.starts_with("quark_") || word.starts_with("QUARK_")
}

/// Returns the name of the item that a line of Rust exports.
fn declared_name(line: &str) -> Option<&str> {
    words(line.strip_prefix("pub ")?).find(|word| is_ours(word))
}

fn split<'a>(declarations: &'a str) -> Result<Vec<Item<'a>>> {
    let item = |text: &'a str| {
        let code = text.lines().filter(|line| !line.trim_start().starts_with(['/', '*']));
        let words: Vec<_> = code.flat_map(words).filter(|word| is_ours(word)).collect();
        // A struct or an alias is named last. A function or a pointer to one is named after its result.
        let name = match words.iter().find(|word| !word.ends_with("_t")) {
            Some(name) if !text.contains("\ntypedef struct") => Some(name),
            _ => words.last(),
        };
        let name = *name.ok_or_else(|| format!("no name in {text}"))?;
        Ok(Item { text, name, words, is_written: false })
    };
    declarations.split_inclusive("\n\n").map(item).collect()
}

/// Writes an item once, after the types that it needs.
fn write(name: &str, items: &mut [Item<'_>], body: &mut String) {
    let Some(item) = items.iter_mut().find(|item| item.name == name && !item.is_written) else { return };
    item.is_written = true;
    let text = item.text;
    for needed in item.words.clone() {
        write(needed, items, body);
    }
    body.push_str(&ownership::with_free_functions(text));
}
