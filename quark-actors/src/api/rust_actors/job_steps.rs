//! What a job in Rust has beyond other interleaved methods.

use quark_core::Result;

use crate::host::{Steps, StoredState};

type ReadState<S> = Box<dyn Fn(Option<StoredState>) -> Result<S> + Send + Sync>;

pub(crate) struct JobSteps<S> {
    steps: Steps,
    read_state: ReadState<S>,
}

impl<S> JobSteps<S> {
    pub(super) fn new(
        steps: Steps,
        read_state: impl Fn(Option<StoredState>) -> Result<S> + Send + Sync + 'static,
    ) -> Self {
        Self { steps, read_state: Box::new(read_state) }
    }

    pub(super) fn steps(&self) -> Steps {
        self.steps.clone()
    }

    pub(super) fn read_state(&self, stored: Option<StoredState>) -> Result<S> {
        (self.read_state)(stored)
    }
}
