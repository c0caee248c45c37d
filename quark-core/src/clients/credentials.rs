//! Credentials that can change and are therefore requested for each connection.

use std::fmt;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};

use super::url::redis::Login;
use crate::types::error::{Error, ErrorKind, Result};

type CredentialsFn = dyn Fn() -> Result<(Option<String>, String)> + Send + Sync;

/// Callback that supplies the user and password for Redis, for example from a vault or a file that is rewritten.
/// Allowed only if the membership URL has no password.
///
/// Called before each connection, on a thread where it may block, and never concurrently. A call that takes more
/// than 3 s counts as a failed connection and is repeated. `Debug` reveals nothing.
#[derive(Clone)]
pub struct RedisCredentials {
    supply: Arc<CredentialsFn>,
    /// Serializes calls, so that a callback that never returns blocks only one thread.
    call_lock: Arc<Mutex<()>>,
}

impl RedisCredentials {
    /// `supply` returns the user (`None` for the default user) and the password. Its error becomes the reason for the
    /// failed connection.
    pub fn new(supply: impl Fn() -> Result<(Option<String>, String)> + Send + Sync + 'static) -> Self {
        Self { supply: Arc::new(supply), call_lock: Arc::default() }
    }

    pub(super) async fn request(&self) -> Result<Login> {
        let guard: OwnedMutexGuard<()> = self.call_lock.clone().lock_owned().await;
        let supply = self.supply.clone();
        let result = tokio::task::spawn_blocking(move || {
            let credentials = supply();
            drop(guard);
            credentials
        });
        let panicked =
            |_| Err(Error::new(ErrorKind::MembershipUnavailable, "the function for credentials panicked"));
        let (user, password) = result.await.unwrap_or_else(panicked)?;
        Ok(Login { user, password })
    }
}

impl fmt::Debug for RedisCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RedisCredentials")
    }
}

/// Callback that supplies the user and password for PostgreSQL, such as a token that expires. Allowed only if the URL has no
/// password. It is called like [`RedisCredentials`].
#[derive(Clone)]
pub struct PostgresCredentials(RedisCredentials);

impl PostgresCredentials {
    /// `supply` returns the user (`None` for that of the URL) and the password. Its error becomes the reason for the failed
    /// connection.
    pub fn new(supply: impl Fn() -> Result<(Option<String>, String)> + Send + Sync + 'static) -> Self {
        Self(RedisCredentials::new(supply))
    }

    pub(super) async fn request(&self) -> Result<Login> {
        self.0.request().await
    }
}

impl fmt::Debug for PostgresCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PostgresCredentials")
    }
}
