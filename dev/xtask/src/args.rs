//! Parses the command line. Each command removes the arguments that it knows; leftovers are an error.

use crate::process::{Failure, Result};

pub(crate) struct Args {
    words: Vec<String>,
}

impl Args {
    pub(crate) fn from_env() -> Self {
        Self { words: std::env::args().skip(1).collect() }
    }

    #[cfg(test)]
    pub(crate) fn of_line(line: &str) -> Self {
        Self { words: line.split_whitespace().map(str::to_owned).collect() }
    }

    /// Takes the first word.
    pub(crate) fn command(&mut self) -> Option<String> {
        (!self.words.is_empty()).then(|| self.words.remove(0))
    }

    /// Takes a flag. Returns `true` if it was given.
    pub(crate) fn flag(&mut self, name: &str) -> bool {
        let before = self.words.len();
        self.words.retain(|word| word != name);
        self.words.len() < before
    }

    /// Takes the word after `name`, if `name` was given.
    pub(crate) fn value(&mut self, name: &str) -> Result<Option<String>> {
        let Some(place) = self.words.iter().position(|word| word == name) else { return Ok(None) };
        if place + 1 >= self.words.len() {
            return Err(Failure::new(format!("{name} needs a value")));
        }
        let value = self.words.remove(place + 1);
        self.words.remove(place);
        Ok(Some(value))
    }

    /// Takes the number after `name`, if `name` was given.
    pub(crate) fn number(&mut self, name: &str) -> Result<Option<u64>> {
        let parse = |text: String| {
            text.parse().map_err(|_| Failure::new(format!("{name} is a number, not {text:?}")))
        };
        self.value(name)?.map(parse).transpose()
    }

    /// Takes the first word that is not a flag, if it is one of `choices`.
    pub(crate) fn one_of(&mut self, choices: &[&str]) -> Option<String> {
        let at = self.words.iter().position(|word| !word.starts_with('-'))?;
        choices.contains(&self.words[at].as_str()).then(|| self.words.remove(at))
    }

    /// Takes the first word that is not a flag.
    pub(crate) fn word(&mut self) -> Option<String> {
        let at = self.words.iter().position(|word| !word.starts_with('-'))?;
        Some(self.words.remove(at))
    }

    /// Fails if any words are left.
    pub(crate) fn finish(self) -> Result<()> {
        match self.words.first() {
            None => Ok(()),
            Some(word) => Err(Failure::new(format!("unexpected argument {word:?}"))
                .hint("`cargo xtask` lists the arguments of each command")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Args;

    #[test]
    fn flags_and_words_come_in_any_order() {
        let mut args = Args::of_line("test --deep python some_name");
        assert_eq!(args.command().as_deref(), Some("test"));
        assert_eq!(args.one_of(&["rust", "python"]).as_deref(), Some("python"));
        assert_eq!(args.word().as_deref(), Some("some_name"));
        assert!(args.flag("--deep") && !args.flag("--deep"));
        assert!(args.finish().is_ok());
    }

    #[test]
    fn an_unknown_argument_is_refused() {
        let failure = Args::of_line("--chekc").finish().unwrap_err();
        assert!(failure.to_string().contains("unexpected argument \"--chekc\""));
    }
}
