//! Finds what a cron expression does differently from what its author will expect, and says what to write instead.

/// A field of a cron expression.
struct Field {
    name: &'static str,
    /// What its values repeat in.
    period: &'static str,
    first: u16,
    last: u16,
    names: &'static [&'static str],
}

const MONTHS: [&str; 12] =
    ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const FIELDS: [Field; 6] = [
    Field { name: "second", period: "minute", first: 0, last: 59, names: &[] },
    Field { name: "minute", period: "hour", first: 0, last: 59, names: &[] },
    Field { name: "hour", period: "day", first: 0, last: 23, names: &[] },
    Field { name: "day", period: "month", first: 1, last: 31, names: &[] },
    Field { name: "month", period: "year", first: 1, last: 12, names: &MONTHS },
    Field { name: "weekday", period: "week", first: 0, last: 6, names: &WEEKDAYS },
];

/// Explains each part of a valid expression that does not mean what it seems to.
pub(super) fn surprises(expression: &str) -> Vec<String> {
    let uneven_steps = entries(expression).filter_map(|(field, entry)| field.uneven_step(entry));
    uneven_steps.chain(day_or_weekday(expression)).collect()
}

/// Explains a range that ends before it begins, such as `22-2`.
pub(super) fn backward_range(expression: &str) -> Option<String> {
    entries(expression).find_map(|(field, entry)| field.backward_range(entry))
}

/// Returns the entries of all lists, each with its field. The seconds may be left out, so fields count from the end.
fn entries(expression: &str) -> impl Iterator<Item = (&'static Field, &str)> {
    let fields = FIELDS.iter().rev().zip(expression.split_whitespace().rev());
    fields.flat_map(|(field, list)| list.trim_start_matches('+').split(',').map(move |entry| (field, entry)))
}

/// A crontab takes a day or a weekday that begins with `*` as unrestricted, so that both must match. Here only `*` itself is.
fn day_or_weekday(expression: &str) -> Option<String> {
    let fields: Vec<_> = expression.split_whitespace().collect();
    let [.., day, _, weekday] = fields[..] else { return None };
    let is_restricted = |field: &str| !matches!(field.split(',').next(), Some("*" | "?"));
    let matches_either = is_restricted(day) && is_restricted(weekday) && !weekday.starts_with('+');
    (matches_either && (day.starts_with('*') || weekday.starts_with('*'))).then(|| {
        format!(
            "it comes when the day {day} or the weekday {weekday} matches, while a crontab needs both; write +{weekday} for that"
        )
    })
}

impl Field {
    fn uneven_step(&self, entry: &str) -> Option<String> {
        let Self { name, period, first, last, .. } = self;
        let step: u16 = entry.strip_prefix("*/")?.parse().ok().filter(|step| *step > 0)?;
        // No step fits all months, and everybody lives with that for a few days.
        let is_even = if *name == "day" { step < 7 } else { (last - first + 1).is_multiple_of(step) };
        let values = joined((*first..=*last).step_by(step.into()));
        (!is_even).then(|| {
            format!(
                "{entry} is not every {step} {name}s, but starts again in each {period} and means {name} {values}; \
                 write {values} if that is meant, or use an interval"
            )
        })
    }

    fn backward_range(&self, entry: &str) -> Option<String> {
        let (range, step) = entry.split_once('/').unwrap_or((entry, "1"));
        let (from, to) = range.split_once('-')?;
        let (start, end) = (self.value(from)?, self.value(to)?);
        // At the end of a range, `SUN` is 7.
        if start <= end || to.eq_ignore_ascii_case("SUN") {
            return None;
        }
        let instead = match step.parse().ok().filter(|step| *step > 0)? {
            1 => {
                let is_named = from.parse::<u16>().is_err();
                format!(
                    "{},{}",
                    self.range(start, self.last, is_named),
                    self.range(self.first, end, is_named)
                )
            }
            step => joined((start..=self.last).chain(self.first..=end).step_by(step)),
        };
        Some(format!("the range {entry} ends before it begins; write {instead}"))
    }

    fn value(&self, word: &str) -> Option<u16> {
        let named = (self.first..).zip(self.names).find(|(_, name)| name.eq_ignore_ascii_case(word));
        let value = named.map(|(value, _)| value).or_else(|| word.parse().ok())?;
        (self.first..=self.last).contains(&value).then_some(value)
    }

    fn range(&self, start: u16, end: u16, is_named: bool) -> String {
        let word = |value: u16| match self.names.get(usize::from(value - self.first)) {
            Some(name) if is_named => (*name).to_owned(),
            _ => value.to_string(),
        };
        if start == end { word(start) } else { format!("{}-{}", word(start), word(end)) }
    }
}

fn joined(values: impl Iterator<Item = u16>) -> String {
    values.map(|value| value.to_string()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_that_does_not_fit_its_field_is_explained() {
        for (expression, said) in [
            (
                "*/90 * * * *",
                "*/90 is not every 90 minutes, but starts again in each hour and means minute 0;",
            ),
            ("*/45 * * * *", "means minute 0,45;"),
            ("*/90 * * * * *", "means second 0;"),
            ("0 */36 * * *", "means hour 0;"),
            ("0 0 */14 * *", "means day 1,15,29;"),
            ("0 0 1 */5 *", "means month 1,6,11;"),
            ("0 0 * * */2", "means weekday 0,2,4,6;"),
            ("0 16 */2 * SAT", "write +SAT"),
            ("0 0 1-7 * */7", "write +*/7"),
        ] {
            let found = surprises(expression);
            assert!(found.len() == 1 && found[0].contains(said), "{expression}: {found:?}");
        }
    }

    #[test]
    fn an_expression_that_means_what_it_says_has_no_surprise() {
        for expression in [
            "*/15 */6 */2 */3 *",
            "*/60 */24 * */12 *",
            "0-59/7 * * * *",
            "0 0 1 * MON",
            "0 0 */2 * ?",
            "0 16 */2 * +SAT",
            "@daily",
        ] {
            assert_eq!(surprises(expression), [""; 0], "{expression}");
        }
    }
}
