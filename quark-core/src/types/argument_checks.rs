//! Range checks for settings and arguments.

use std::time::Duration;

use crate::types::error::{Error, Result};

/// The longest timeout, about a year. Longer ones are clamped to it, so that the current time plus a timeout cannot
/// overflow.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(366 * 24 * 3600);

/// The time that a stop without a limit has for all but tasks and steps. Not a stable interface.
pub const USUAL_DRAIN: Duration = Duration::from_secs(10);

/// # Errors
/// `INVALID_ARGUMENT` naming `argument`.
pub(crate) fn check_range(argument: &str, value: usize, min: usize, max: usize) -> Result<()> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(Error::invalid(argument, value, &format!("must be {min} to {max}")))
}

/// # Errors
/// `INVALID_ARGUMENT` naming `argument` if the duration is zero.
pub(crate) fn check_timeout(argument: &str, value: Duration) -> Result<()> {
    if value.is_zero() { Err(Error::invalid(argument, value, "must be greater than zero")) } else { Ok(()) }
}

/// Converts a timeout in seconds, as given by programs in other languages. Clamped to between 1 ms and [`MAX_TIMEOUT`].
///
/// # Errors
/// `INVALID_ARGUMENT` naming `argument` if the value is negative, zero, infinite or NaN.
pub fn timeout_from_seconds(argument: &str, seconds: f64) -> Result<Duration> {
    if !seconds.is_finite() || seconds <= 0.0 {
        return Err(Error::invalid(argument, seconds, "must be a positive, finite number of seconds"));
    }
    Ok(Duration::try_from_secs_f64(seconds)
        .map_or(MAX_TIMEOUT, |timeout| timeout.clamp(Duration::from_millis(1), MAX_TIMEOUT)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_a_positive_finite_number() {
        assert_eq!(timeout_from_seconds("timeout", 0.5).unwrap(), Duration::from_millis(500));
        assert_eq!(timeout_from_seconds("timeout", 1e300).unwrap(), MAX_TIMEOUT);
        for bad in [0.0, -1.0, f64::NAN, f64::INFINITY] {
            assert!(timeout_from_seconds("timeout", bad).unwrap_err().message().starts_with("timeout="));
        }
    }
}
