//! Prints headings and progress. Uses colours, and updates a line in place, only on a terminal and without
//! `NO_COLOR`.

use std::io::{IsTerminal as _, Write as _};

/// The output of the demo.
pub(crate) struct Screen {
    terminal: bool,
}

impl Screen {
    pub(crate) fn new() -> Self {
        Self { terminal: std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none() }
    }

    fn styled(&self, style: &str, text: &str) -> String {
        if self.terminal { format!("\x1b[{style}m{text}\x1b[0m") } else { text.to_owned() }
    }

    pub(crate) fn heading(&self, text: &str) {
        println!("\n{}", self.styled("1;36", text));
    }

    pub(crate) fn line(&self, text: &str) {
        println!("  {text}");
    }

    pub(crate) fn good(&self, text: &str) {
        println!("  {}", self.styled("32", text));
    }

    /// Prints the progress: on a terminal in a line that is updated in place, elsewhere only at the end.
    pub(crate) fn progress(&self, what: &str, done: usize, of: usize) {
        if !self.terminal && done < of {
            return;
        }
        let (start, end) = if self.terminal { ("\r", "") } else { ("", "\n") };
        print!("{start}  {} {done:>5}/{of} {what}  {end}", bar(done, of, 40));
        if self.terminal && done >= of {
            println!();
        }
        let _ = std::io::stdout().flush();
    }
}

fn bar(part: usize, of: usize, width: usize) -> String {
    let filled = (part * width).checked_div(of).unwrap_or(0).min(width);
    format!("{}{}", "█".repeat(filled), " ".repeat(width - filled))
}
