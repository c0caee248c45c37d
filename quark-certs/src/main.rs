//! The command `quark certs` as a separate program, for machines without Python.

use std::io::Write as _;
use std::process::ExitCode;

use quark_certs::command::{Failure, HELP, run};

fn main() -> ExitCode {
    // Invalid UTF-8 in an argument is replaced instead of causing a panic.
    let arguments: Vec<_> =
        std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    // Write errors are ignored, because a reader such as `head` may close the pipe early.
    match run(&arguments) {
        Ok(said) => {
            let _ = std::io::stdout().write_all(own_name(&said).as_bytes());
            ExitCode::SUCCESS
        }
        Err(Failure::Usage(problem)) => {
            let _ = writeln!(std::io::stderr(), "{problem}\n\n{}", own_name(HELP));
            ExitCode::from(2)
        }
        Err(Failure::Failed(problem)) => {
            let _ = writeln!(std::io::stderr(), "{problem}");
            ExitCode::FAILURE
        }
    }
}

/// Substitutes this program's name in help and output.
fn own_name(text: &str) -> String {
    text.replace("quark certs", "quark-certs")
}
