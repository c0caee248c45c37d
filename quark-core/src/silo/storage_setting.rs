//! The store that a builder names for its actors. The crate of the actors opens it.

use std::any::Any;

use super::builder::SiloBuilder;
use crate::silo_config::SiloConfig;
use crate::types::error::{Error, ErrorKind, Result};

pub(super) struct StorageSetting {
    url: String,
    /// The store, with the name of the cluster for which it was opened.
    opened: Option<(Box<dyn Any + Send + Sync>, String)>,
}

impl StorageSetting {
    pub(super) fn new(url: String) -> Self {
        Self { url, opened: None }
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if no actor uses the store, or the cluster has changed since it was opened.
    pub(super) fn check(&self, config: &SiloConfig) -> Result<()> {
        match &self.opened {
            Some((_, cluster)) if *cluster == config.transport.cluster => Ok(()),
            Some(_) => Err(too_late("cluster")),
            None => Err(Error::new(ErrorKind::InvalidArgument, "storage: no actor type uses it")),
        }
    }
}

pub(super) fn too_late(setting: &str) -> Error {
    Error::new(
        ErrorKind::InvalidArgument,
        format!("{setting}: must be set before the first actor type is added"),
    )
}

impl SiloBuilder {
    /// Fills in what the process has named, once. A simulated network belongs to a test, which takes none of that.
    pub(super) fn take_defaults(&mut self) {
        let is_due = std::mem::take(&mut self.lacks_defaults) && self.network.is_none();
        if let (true, Ok(config)) = (is_due, &mut self.config) {
            match config.take_defaults(self.storage.as_ref().map(|setting| setting.url.as_str())) {
                Ok(url) => self.default_storage = url,
                Err(error) => self.config = Err(error),
            }
        }
    }

    /// Names the store for actors, without an error if the silo gets none. Not a stable interface.
    #[doc(hidden)]
    pub fn storage_if_needed(mut self, url: String) -> Self {
        (self.default_storage, self.lacks_defaults) = (Some(url), false);
        self
    }

    /// Returns the store that [`SiloBuilder::storage`] or the process names, if any. The first call opens it; the start reports an error.
    #[doc(hidden)]
    pub fn open_storage<S: Clone + Send + Sync + 'static>(
        mut self,
        open: impl FnOnce(&str, &mut SiloConfig) -> Result<S>,
    ) -> (Self, Option<S>) {
        self.take_defaults();
        self.storage = self.storage.or(self.default_storage.take().map(StorageSetting::new));
        let (Some(setting), Ok(config)) = (&mut self.storage, &mut self.config) else {
            return (self, None);
        };
        if setting.opened.is_none() {
            match open(&setting.url, config) {
                Ok(store) => setting.opened = Some((Box::new(store), config.transport.cluster.clone())),
                Err(error) => self.config = Err(error),
            }
        }
        let store = setting.opened.as_ref().and_then(|(store, _)| store.downcast_ref::<S>()).cloned();
        (self, store)
    }
}
