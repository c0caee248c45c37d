//! The parts of the schema `quark`: the store and the membership. Each has a format, and is created by itself.
//!
//! Formats roll, so that silos of two releases can use one database:
//!
//! 1. A new format only adds. It may drop what an earlier release needs only if the membership shows no silo of that
//!    `version`, and never in the release that replaces that one. Functions and types are never changed, but get a new name.
//! 2. The part's row in `quark.format` has the oldest format that may still use it, and a silo refuses only a number above its
//!    own. If the part has a newer format than that, the row `PART newest` has it.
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

    /// Returns the name of the row with the newest format.
    pub(super) fn newest_row(&self) -> String {
        format!("{} newest", self.name)
    }

    /// Returns a script that creates the part, or brings it up to date. Any number of sessions may run it at once.
    ///
    /// It does without `IF NOT EXISTS`, which fails in a race, and needs the right to create even if there is nothing to do.
    #[must_use]
    pub fn script(&self) -> String {
        let (name, newest) = (self.name, self.newest_row());
        let step = |(format, statements)| {
            let row = if format <= self.oldest { name } else { &newest };
            format!(
                "IF NOT EXISTS (SELECT FROM quark.format WHERE part IN ('{name}', '{newest}') AND format >= {format}) THEN

{statements}
INSERT INTO quark.format VALUES ('{row}', {format}, replace(gen_random_uuid()::text, '-', ''))
ON CONFLICT (part) DO UPDATE SET format = {format};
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
