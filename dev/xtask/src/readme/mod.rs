//! Runs the marked examples of the README and of docs/.

mod extract;
mod run;

use std::fs;

use crate::process::{self, Failure, Result, step};
use crate::python::{Needs, Profile, Venv};
use crate::{files, json_headers, postgres, redis};
use extract::Example;

pub(crate) fn check() -> Result<()> {
    let mut examples = Vec::new();
    for page in pages()? {
        examples.extend(marked(&page)?);
    }
    json_headers::install()?;
    let venv = Venv::ready(Needs::Tests)?;
    venv.install_wheel(Profile::Debug)?;
    let redis = redis::start()?;
    let postgres = postgres::start()?;
    run_with(&run::Runner::new(&venv, redis.url(), postgres.url())?, &examples)
}

/// The marked examples of a page, each with the page's name.
fn marked(page: &str) -> Result<Vec<(String, Example)>> {
    let unreadable = |e| Failure::new(format!("{page}: {e}"));
    let text = fs::read_to_string(process::root().join(page)).map_err(unreadable)?;
    let marked = extract::examples(&text).map_err(|failure| failure.within(page))?;
    if page == README && marked.is_empty() {
        return Err(
            Failure::new("README.md marks no example to be run").hint("see dev/xtask/src/readme/extract.rs")
        );
    }
    Ok(marked.into_iter().map(|example| (page.to_owned(), example)).collect())
}

fn run_with(runner: &run::Runner<'_>, examples: &[(String, Example)]) -> Result<()> {
    let mut failed = 0;
    for (page, example) in examples {
        if let Err(failure) = step(&format!("{page}: {}", example.name), || runner.run(page, example)) {
            eprintln!("{failure}");
            failed += 1;
        }
    }
    println!("{} examples, {failed} failed", examples.len());
    if failed == 0 { Ok(()) } else { Err(Failure::new(format!("{failed} examples failed"))) }
}

const README: &str = "README.md";

/// The README, followed by the pages in docs/.
fn pages() -> Result<Vec<String>> {
    let docs = files::of_the_manual()?.into_iter().filter(|file| file.ends_with(".md"));
    Ok([README.to_owned()].into_iter().chain(docs).collect())
}
