use super::*;

/// Returns the number of requests sent by a silo whose claims fail for a minute.
fn requests(silos: u32, requests_wait: bool) -> u32 {
    let mut backoff = ClaimBackoff::new(Duration::ZERO);
    loop {
        match backoff.next(silos, requests_wait, Duration::ZERO) {
            next if next.as_secs() < 60 => backoff.claimed(next),
            _ => return backoff.claims * silos,
        }
    }
}

#[test]
fn the_load_of_claims_hardly_grows_with_the_cluster() {
    assert!(requests(60, true) < 2 * requests(4, true));
    assert!(requests(300, false) < requests(4, false));
    assert_eq!(ClaimBackoff::new(Duration::ZERO).next(1000, true, Duration::ZERO), MAX_DELAY);
    assert_eq!(ClaimBackoff::new(Duration::ZERO).next(3, false, Duration::ZERO), MIN_DELAY);
}
