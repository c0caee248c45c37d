//! The parts of the schema `quark`: the store and the membership. Each has a format, and is created by itself.
//!
//! Formats roll, so that silos of two releases can use one database:
//!
//! 1. A new format only adds. It may drop what an earlier release needs only if the membership shows no silo of that
//!    `version`, and never in the release that replaces that one. Functions and types are never changed, but get a new name.
//! 2. The part's row in `quark.format` has the oldest format that may still use it, and a silo refuses only a number above its
//!    own. Each newer format leaves a function `PART_format_N` as its sign. A row would not do: logical replication copies it
//!    without what it stands for.
//! 3. Only silos update a part. Commands may create one, and leave an existing one as it is.
//! 4. All formats take their locks in the same order.

/// A set of tables and functions.
pub struct PostgresPart {
    /// The name of its row in `quark.format`.
    pub name: &'static str,
    /// For each format from 1 on, the statements that make it from the one before.
    pub steps: &'static [&'static str],
    /// The oldest format whose silos can use the part after all these steps.
    pub oldest: i32,
    /// The oldest major version of PostgreSQL that it works with.
    pub oldest_server: i32,
}

impl PostgresPart {
    /// Returns the format that this release creates.
    pub(super) fn format(&self) -> i32 {
        self.steps.len() as i32
    }

    /// Returns the name of the function that is the sign of a format, without the number.
    pub(super) fn sign(&self) -> String {
        format!("{}_format_", self.name)
    }

    /// Returns a script that creates the part, or brings it up to date. Any number of sessions may run it at once.
    ///
    /// It does without `IF NOT EXISTS`, which fails in a race, and needs the right to create even if there is nothing to do.
    #[must_use]
    pub fn script(&self) -> String {
        let (name, sign) = (self.name, self.sign());
        let step = |(format, statements)| {
            let record = match format <= self.oldest {
                true => format!(
                    "INSERT INTO quark.format VALUES ('{name}', {format}, replace(gen_random_uuid()::text, '-', ''))
ON CONFLICT (part) DO UPDATE SET format = {format};"
                ),
                false => format!("CREATE FUNCTION quark.{sign}{format}() RETURNS void LANGUAGE sql AS '';"),
            };
            format!(
                "IF NOT EXISTS (SELECT FROM quark.format WHERE part = '{name}' AND format >= {format})
AND NOT EXISTS (SELECT FROM pg_proc WHERE proname = '{sign}{format}' AND pronamespace = 'quark'::regnamespace) THEN

{statements}
{record}
END IF;
"
            )
        };
        let steps: String = (1..).zip(self.steps).map(step).collect();
        format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED;
DO $quark$ BEGIN
PERFORM pg_advisory_xact_lock(1903518066, 0);
IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'quark') THEN
    CREATE SCHEMA quark;
END IF;
IF NOT EXISTS (SELECT FROM pg_tables WHERE schemaname = 'quark' AND tablename = 'format') THEN
    CREATE TABLE quark.format (part text PRIMARY KEY, format int4 NOT NULL, id text NOT NULL);
END IF;
{steps}END $quark$;
COMMIT;
"
        )
    }

    /// Returns the names of the tables, sequences or functions that the formats after `format` create.
    pub(super) fn names_of(&self, kind: &str, format: i32) -> Vec<&'static str> {
        let name = |line: &'static str| {
            line.strip_prefix("CREATE ")?.strip_prefix(kind)?.split([' ', ';', '(']).nth(1)
        };
        self.steps.iter().skip(format as usize).flat_map(|step| step.lines()).filter_map(name).collect()
    }
}
