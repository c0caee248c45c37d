//! Adds a sentence to the comment of each function that gives its caller something to free. It follows from the types, so it cannot
//! go out of date.

/// The width of the text in a comment.
const WIDTH: usize = 115;

/// Returns an item of the header, which is a comment and a declaration, with that sentence if it needs one.
pub(crate) fn with_free_functions(item: &str) -> String {
    let Some((comment, declaration)) = item.rsplit_once(" */\n") else { return item.to_owned() };
    let is_named = |free: &str| comment.contains(&format!("`{free}`"));
    let phrases: Vec<_> = owned(declaration)
        .into_iter()
        .filter(|(_, free)| !is_named(free))
        .map(|(what, free)| match free.as_str() {
            "quark_step_free" => {
                format!("{what} with `{free}`, unless you pass it to a function that takes the step")
            }
            _ => format!("{what} with `{free}`"),
        })
        .collect();
    if phrases.is_empty() {
        return item.to_owned();
    }
    let sentence = wrapped(&format!("Free {}.", phrases.join(", and ")));
    format!("{comment} *\n{sentence} */\n{declaration}")
}

/// Returns what a function or a callback hands over, each with the function that frees it.
fn owned(declaration: &str) -> Vec<(String, String)> {
    let Some((head, parameters)) = declaration.rsplit_once('(').filter(|_| !declaration.starts_with('#'))
    else {
        return Vec::new();
    };
    // The objects that a callback gets as its outcome are its own.
    let is_outcome = head.starts_with("typedef") && parameters.contains("quark_error_t *error");
    let stars = if is_outcome { " *" } else { " **" };
    let of_parameter = |parameter: &str| {
        let (kind, name) = parameter
            .trim_matches(|sign: char| sign.is_whitespace() || ");".contains(sign))
            .split_once(stars)?;
        let what = if name == "results" { "each of `results`".to_owned() } else { format!("`{name}`") };
        Some((what, free_function(kind)?))
    };
    let result =
        head.split_once(" *").and_then(|(kind, _)| Some(("the result".to_owned(), free_function(kind)?)));
    result.into_iter().chain(parameters.split(',').filter_map(of_parameter)).collect()
}

/// Returns `None` for a type that is `const`, or none of Quark's.
fn free_function(kind: &str) -> Option<String> {
    let object = if kind == "char" { "string" } else { kind.strip_prefix("quark_")?.strip_suffix("_t")? };
    Some(format!("quark_{object}_free"))
}

fn wrapped(sentence: &str) -> String {
    let mut lines = vec![String::new()];
    for word in sentence.split(' ') {
        if lines.last().is_some_and(|line| line.len() + word.len() > WIDTH) {
            lines.push(String::new());
        }
        lines.last_mut().into_iter().for_each(|line| line.extend([" ", word]));
    }
    lines.iter().flat_map(|line| [" *", line, "\n"]).collect()
}
