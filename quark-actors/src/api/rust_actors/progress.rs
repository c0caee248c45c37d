//! The progress that a job in Rust reports.

use quark_core::{Error, ErrorKind, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::interleaved_methods::Beside;
use crate::base::codec::{encode, read};
use crate::host::CurrentJob;

impl<S> Beside<S> {
    /// Keeps a value as the job's progress, which anybody can read. The newest one is stored about once a second, and with the end of
    /// the run. This never waits.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE` above 16 KiB of JSON; `HANDLER_FAILED` for a value that JSON cannot hold; `INVALID_ARGUMENT` outside of a job.
    pub fn report(&self, progress: &impl Serialize) -> Result<()> {
        self.run_of_job()?.report(encode("the progress", progress)?)
    }

    /// Returns the value that this run of the job, or an earlier one, has reported last.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it is no `T`, and outside of a job.
    pub fn progress<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        let misfit = |error| {
            Error::new(ErrorKind::InvalidArgument, format!("the progress does not fit its type: {error}"))
        };
        self.run_of_job()?.progress().map(|json| read(&json).map_err(misfit)).transpose()
    }

    fn run_of_job(&self) -> Result<CurrentJob> {
        let no_job =
            || Error::new(ErrorKind::InvalidArgument, "only a job has progress, and this method is none");
        Ok(self.steps.as_ref().ok_or_else(no_job)?.steps().run())
    }
}
