use super::*;

/// Returns the number of requests sent by a silo whose claims fail for a minute.
fn requests(silos: u32, requests_wait: bool) -> u32 {
    let mut backoff = ClaimBackoff::new(Duration::ZERO, 0);
    loop {
        match backoff.next(silos, requests_wait, 0) {
            next if next.as_secs() < 60 => backoff.claimed(next, 0),
            _ => return backoff.claims * silos,
        }
    }
}

#[test]
fn the_load_of_claims_hardly_grows_with_the_cluster() {
    assert!(requests(60, true) < 2 * requests(4, true));
    assert!(requests(300, false) < requests(4, false));
    assert_eq!(ClaimBackoff::new(Duration::ZERO, 0).next(1000, true, 0), MAX_DELAY);
    assert_eq!(ClaimBackoff::new(Duration::ZERO, 0).next(3, false, 0), MIN_DELAY);
}

#[test]
fn claims_that_time_out_together_spread_until_each_succeeds() {
    /// The machines answer this many claims per request timeout. Half of the requests of any more time out.
    const CAPACITY: usize = 4;
    let mut claimants: Vec<_> = (0..100).map(|seed| (ClaimBackoff::new(Duration::ZERO, seed), 0)).collect();
    for now in (0..240).map(|tick| REQUEST_TIMEOUT * tick) {
        let (due, later): (Vec<_>, _) = claimants
            .into_iter()
            .partition(|(backoff, unanswered)| backoff.next(100, true, *unanswered) <= now);
        claimants = later;
        if due.len() > CAPACITY {
            for (mut backoff, unanswered) in due {
                backoff.claimed(now, unanswered);
                claimants.push((backoff, 50));
            }
        }
    }
    assert_eq!(claimants.len(), 0);
}

#[test]
fn neither_a_few_silent_silos_nor_one_bad_moment_delay_a_claim_for_long() {
    let mut backoff = ClaimBackoff::new(Duration::ZERO, 0);
    for _ in 0..20 {
        backoff.claimed(Duration::ZERO, 2);
        assert_eq!(backoff.next(100, true, 2), backoff.next(100, true, 0));
        assert!(backoff.next(100, true, 99) <= MAX_DELAY + 2 * REQUEST_TIMEOUT);
    }
    for _ in 0..20 {
        backoff.claimed(Duration::ZERO, 99);
        backoff.claimed(Duration::ZERO, 0);
        assert!(backoff.next(100, true, 99) <= MAX_DELAY + 2 * REQUEST_TIMEOUT);
    }
}
