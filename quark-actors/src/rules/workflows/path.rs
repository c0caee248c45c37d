//! The names of steps.

use std::fmt;

use quark_core::{Error, Result, Text};

const MAX_NAME: usize = 1_024;

/// The name of a step behind those of its outer steps, a line for each. The default stands for the job itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct StepPath(Text);

impl From<&str> for StepPath {
    fn from(stored: &str) -> Self {
        Self(stored.into())
    }
}

impl StepPath {
    /// Returns the path of an inner step.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the name cannot be used.
    pub(crate) fn with(&self, name: &str) -> Result<Self> {
        Self::check_name("name", name)?;
        Ok(Self(if self.0.is_empty() { name.into() } else { format!("{}\n{name}", self.0).into() }))
    }

    /// Checks the name of a step or a signal.
    pub(crate) fn check_name(argument: &str, name: &str) -> Result<()> {
        if !(1..=MAX_NAME).contains(&name.len()) || name.contains(char::is_control) {
            let problem = format!("must have 1 to {MAX_NAME} bytes, and no control characters");
            return Err(Error::invalid(argument, name, &problem));
        }
        Ok(())
    }

    /// Reverses [`as_str`](Self::as_str).
    pub(crate) fn stored(path: String) -> Self {
        Self(path.into())
    }

    pub(super) fn is_job(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn text(&self) -> Text {
        self.0.clone()
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name of the step, without those of its outer steps.
    pub(crate) fn name(&self) -> &str {
        self.0.rsplit('\n').next().unwrap_or_default()
    }

    pub(crate) fn outer_paths(&self) -> impl Iterator<Item = Self> {
        self.0.match_indices('\n').map(|(end, _)| Self(self.0[..end].into()))
    }

    /// Iterates over the paths of its outer steps, the outermost first, and then its own.
    pub(super) fn with_outer_paths(&self) -> impl Iterator<Item = Self> {
        self.outer_paths().chain([self.clone()])
    }

    /// Returns that of the step around it, or of the job.
    pub(crate) fn outer(&self) -> Self {
        self.outer_paths().last().unwrap_or_default()
    }

    /// Returns the number of steps that this one is, and is within.
    pub(crate) fn depth(&self) -> usize {
        self.0.lines().count()
    }

    /// Returns true for this step itself, and for those within it. The job contains all.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let is_within = |rest: &str| rest.is_empty() || rest.starts_with('\n');
        self.0.is_empty() || other.0.strip_prefix(self.as_str()).is_some_and(is_within)
    }
}

impl fmt::Display for StepPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.replace('\n', "/"))
    }
}
