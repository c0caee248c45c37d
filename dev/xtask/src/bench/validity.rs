//! Rejects runs during which the machine was too busy.

use super::results::Results;
use super::subjects_and_loads::{RAW_TONIC, TOKIO_TCP};
use crate::process::{Failure, Result};

/// If raw tonic reaches less than this fraction of TCP's throughput, the baseline itself is slow, and ratios to it mean
/// nothing.
const MIN_BASELINE_RATIO: f64 = 0.6;

/// Fails if a baseline is slow, because the run is then invalid.
pub(super) fn check(all: &Results) -> Result<()> {
    let rate = |subject| all.median(subject, "depth 256", "msgs_per_s");
    let (Some(tonic), Some(tcp)) = (rate(RAW_TONIC), rate(TOKIO_TCP)) else { return Ok(()) };
    if tonic >= MIN_BASELINE_RATIO * tcp {
        return Ok(());
    }
    let ratio = tonic / tcp;
    Err(Failure::new(format!("this run is void: {RAW_TONIC} reached {ratio:.2} × {TOKIO_TCP}"))
        .hint(format!("the baseline itself is slow below {MIN_BASELINE_RATIO}; is the machine busy?")))
}

#[cfg(test)]
mod tests {
    use super::super::results;
    use super::*;

    #[test]
    fn a_slow_baseline_voids_the_run() {
        let with = |tonic: u32| {
            let mut all = Results::default();
            for (name, rate) in [(RAW_TONIC, tonic), (TOKIO_TCP, 1000)] {
                all.add(name, "depth 256", results::parse_figures(&format!("{{\"msgs_per_s\": {rate}}}")));
            }
            check(&all)
        };
        assert!(with(610).is_ok() && check(&Results::default()).is_ok());
        let failure = with(590).unwrap_err().to_string();
        assert!(failure.contains("void") && failure.contains("0.59"), "{failure}");
    }
}
