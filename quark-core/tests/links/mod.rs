//! Links under faults and load, over real connections: losses are reported, slow peers delay only their own callers,
//! and cancellations are noticed. Numbered rows, as in `row_3_…`, are those of the table in dev/FAULTS.md.

mod hosts;
pub(crate) mod proxy;

mod faults;
mod giving_up;
mod one_way;
mod payloads;
mod plain;
mod pressure;
mod stopping;

use std::time::Duration;

use quark_testbed::InTime as _;

/// Limit for every wait; generous enough for a loaded machine.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(LIMIT, async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    });
    waited.await.in_time(what);
}
