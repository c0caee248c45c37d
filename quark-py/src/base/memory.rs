//! The memory of this module. Python and other modules keep their own allocators.

use std::sync::Weak;
use std::time::Duration;

/// A worker allocates and frees its tasks by the hundred, which the allocator of glibc does slowly.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const INTERVAL: Duration = Duration::from_secs(5);

/// Returns free memory to the system while `user` lives, and once after that. By itself, mimalloc does so only in a busy process.
pub(crate) async fn give_back_unused<T>(user: Weak<T>) {
    while user.strong_count() > 0 {
        tokio::time::sleep(INTERVAL).await;
        mimalloc::collect(true);
    }
}
