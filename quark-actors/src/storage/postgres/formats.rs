//! Lets a read of jobs work on earlier formats too.

/// Makes a statement of a query in which `queue` and `fairness_key` are null if the jobs lack these columns. Commands also read the
/// formats before 12.
macro_rules! in_any_format {
    ($($query:expr),+) => {
        concat!("SELECT found.* FROM (SELECT NULL::text AS queue, NULL::text AS fairness_key) earlier, LATERAL (", $($query,)+ ") found")
    };
}
pub(super) use in_any_format;
