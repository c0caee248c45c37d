//! Times that a cron text names in a time zone.

mod pitfalls;

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use quark_core::{Error, Result, Text};

/// Begins the stored method of a reminder that follows a cron text: `quark.cron;0 3 * * *;Europe/Berlin;close`. This form is frozen.
const MARK: &str = "quark.cron;";

/// The most bytes of a cron expression. One that lists each second, minute, hour, day and month has about half.
const MAX_LENGTH: usize = 1024;

/// A cron text with its time zone. See [`Schedule::cron`](crate::Schedule::cron).
#[derive(Clone, Debug)]
pub struct Cron {
    text: Text,
    zone_name: Text,
    times: Arc<croner::Cron>,
    zone: TimeZone,
}

impl Cron {
    /// Reads a cron text and the name of a zone, such as `0 3 * * *` and `Europe/Berlin`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the text has more than 1,024 bytes, cannot be read or names no time that comes, and if the zone is unknown.
    pub fn new(text: &str, zone: &str) -> Result<Self> {
        if text.len() > MAX_LENGTH {
            return Err(Error::invalid(
                "cron",
                text,
                &format!("has {} bytes, the limit is {MAX_LENGTH}", text.len()),
            ));
        }
        Self::of_any_length(text, zone)
    }

    /// A stored expression may be longer than the limit for new ones.
    fn of_any_length(text: &str, zone: &str) -> Result<Self> {
        let parse = |rule| {
            let parser = CronParser::builder().year(Year::Disallowed).fixed_time_rule(rule).build();
            parser.parse(text).map_err(|error| {
                let form = "must be minute, hour, day, month and weekday, such as \"0 3 * * *\"";
                let problem = pitfalls::backward_range(text).unwrap_or_else(|| format!("{form}. {error}"));
                Error::invalid("cron", text, &problem)
            })
        };
        let mut times = parse(FixedTimeRule::All)?;
        // What comes in every hour must not pause for the hour that a change of the clocks repeats.
        if times.pattern.hours.values().len() == 24 {
            times = parse(FixedTimeRule::SingleValue)?;
        }
        let this = Self {
            text: text.split_whitespace().collect::<Vec<_>>().join(" ").into(),
            zone_name: zone.into(),
            times: Arc::new(times),
            zone: find_zone(zone)?,
        };
        match this.next(SystemTime::UNIX_EPOCH) {
            Some(_) => Ok(this),
            None => Err(Error::invalid("cron", text, "names a date that never comes")),
        }
    }

    /// Returns the first time that is later than this one.
    pub(crate) fn next(&self, after: SystemTime) -> Option<SystemTime> {
        let seconds = Timestamp::try_from(after).ok()?.as_second();
        let after = Timestamp::from_second(seconds).ok()?.to_zoned_datetime(self.zone.clone());
        self.times.find_next_occurrence(&after, false).ok()?.timestamp().try_into().ok()
    }

    pub(crate) fn expression(&self) -> &str {
        &self.text
    }

    /// Says what the expression really does, if its author will expect something else.
    pub(crate) fn surprise(&self) -> Option<String> {
        let surprises = pitfalls::surprises(&self.text);
        (!surprises.is_empty()).then(|| surprises.join(". "))
    }

    /// Returns what a reminder stores as its method.
    pub(crate) fn before(&self, method: &str) -> Text {
        format!("{MARK}{};{};{method}", self.text, self.zone_name).into()
    }

    /// Takes the stored method of a reminder apart.
    ///
    /// # Errors
    /// Those of [`new`](Self::new), for example if only the silo that has stored it knows the zone.
    pub(crate) fn split(stored: &str) -> Result<(Option<Self>, &str)> {
        let Some(rest) = stored.strip_prefix(MARK) else { return Ok((None, stored)) };
        let mut parts = rest.splitn(3, ';');
        let [text, zone, method] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        Ok((Some(Self::of_any_length(text, zone)?), method))
    }

    /// Returns the cron text and the zone in the stored method of a reminder, as people read them; `None` if it has none.
    #[must_use]
    pub fn describe(stored_method: &str) -> Option<String> {
        Self::split(stored_method).ok()?.0.as_ref().map(Self::to_string)
    }
}

impl fmt::Display for Cron {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} in {}", self.text, self.zone_name)
    }
}

/// The system's rules come first, because they are updated more often than a program. Many containers have none.
fn find_zone(name: &str) -> Result<TimeZone> {
    let found = TimeZone::get(name).or_else(|_| TimeZoneDatabase::bundled().get(name));
    found.ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        Error::invalid("zone", name, "must be the name of a time zone, such as \"Europe/Berlin\" or \"UTC\"")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first times after `start`, in UTC.
    fn times(text: &str, start: &str, count: usize) -> Vec<String> {
        let cron = Cron::new(text, "Europe/Berlin").unwrap();
        let start = SystemTime::try_from(start.parse::<Timestamp>().unwrap()).unwrap();
        let times = std::iter::successors(cron.next(start), |last| cron.next(*last)).take(count);
        times.map(|time| Timestamp::try_from(time).unwrap().to_string()[8..16].to_owned()).collect()
    }

    #[test]
    fn a_time_that_a_change_of_the_clocks_skips_or_repeats_comes_once() {
        let (spring, autumn) = ("2027-03-27T23:45:00.5Z", "2027-10-30T23:45:00.5Z");
        assert_eq!(times("30 2 * * *", spring, 2), ["28T01:00", "29T00:30"]);
        assert_eq!(times("30 2 * * *", autumn, 2), ["31T00:30", "01T01:30"]);
        assert_eq!(times("0 */2 * * *", spring, 2), ["28T01:00", "28T02:00"]);
        assert_eq!(times("0 */2 * * *", autumn, 2), ["31T00:00", "31T03:00"]);
        assert_eq!(times("30 2 * * *", "2027-10-31T01:10:00Z", 1), ["01T01:30"], "it has come an hour ago");
    }

    #[test]
    fn a_long_expression_is_refused_unless_it_is_stored() {
        let text = format!("{}0 3 * * *", "0,".repeat(600));
        let error = Cron::new(&text, "UTC").unwrap_err();
        assert!(error.message().ends_with("has 1209 bytes, the limit is 1024"), "{error}");
        assert!(Cron::split(&format!("{MARK}{text};UTC;close")).unwrap().0.is_some());
    }

    #[test]
    fn what_comes_in_every_hour_goes_on_through_a_change_of_the_clocks() {
        assert_eq!(times("30 * * * *", "2027-03-28T00:00:00Z", 3), ["28T00:30", "28T01:30", "28T02:30"]);
        assert_eq!(times("30 * * * *", "2027-10-31T00:00:00Z", 3), ["31T00:30", "31T01:30", "31T02:30"]);
    }

    #[test]
    fn the_error_for_a_range_that_ends_before_it_begins_says_what_to_write() {
        for (text, range, instead) in [
            ("0 22-2 * * *", "22-2", "22-23,0-2"),
            ("0 12,22-4/2 * * *", "22-4/2", "22,0,2,4"),
            ("0 0 0 31-3 * *", "31-3", "31,1-3"),
            ("0 0 1 nov-feb FRI-SUN", "nov-feb", "NOV-DEC,JAN-FEB"),
            ("0 0 * * FRI-MON", "FRI-MON", "FRI-SAT,SUN-MON"),
            ("0 0 * * 5-0", "5-0", "5-6,0"),
        ] {
            let said = format!("cron={text:?}: the range {range} ends before it begins; write {instead}");
            assert_eq!(Cron::new(text, "UTC").unwrap_err().message(), said);
            Cron::new(&text.replace(range, instead), "UTC").unwrap();
        }
    }

    #[test]
    fn a_plus_makes_both_the_day_and_the_weekday_count() {
        let start = "2027-01-01T00:00:00Z";
        assert_eq!(times("0 16 */2 * SAT", start, 3), ["01T15:00", "02T15:00", "03T15:00"]);
        assert_eq!(times("0 16 */2 * +SAT", start, 2), ["09T15:00", "23T15:00"]);
        assert_eq!(times("0 16 1-7 * +*/7", start, 2), ["03T15:00", "07T15:00"]);
    }

    #[test]
    fn the_stored_form_never_changes() {
        let stored = Cron::new(" 0 3\t* * MON", "Europe/Berlin").unwrap().before("a;b");
        assert_eq!(stored, "quark.cron;0 3 * * MON;Europe/Berlin;a;b");
        assert_eq!(Cron::split(&stored).unwrap().1, "a;b");
        assert_eq!(Cron::describe(&stored).unwrap(), "0 3 * * MON in Europe/Berlin");
        assert_eq!(Cron::describe("close"), None);
    }
}
