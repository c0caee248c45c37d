//! The parts of the schema `quark`: the store and the membership. Each has a format, and is created by itself.

/// A set of tables and functions.
pub struct PostgresPart {
    /// The name of its row in `quark.format`.
    pub name: &'static str,
    /// The format that this release creates. A later one is refused.
    pub format: i32,
    /// The statements that create it.
    pub statements: &'static str,
}

impl PostgresPart {
    /// Returns a script that creates the part unless it exists. Any number of sessions may run it at once.
    ///
    /// It does without `IF NOT EXISTS`, which fails in a race, and needs the right to create even if there is nothing to do.
    #[must_use]
    pub fn script(&self) -> String {
        let Self { name, format, statements } = self;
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
IF EXISTS (SELECT FROM quark.format WHERE part = '{name}') THEN
    RETURN;
END IF;

{statements}
INSERT INTO quark.format VALUES ('{name}', {format}, replace(gen_random_uuid()::text, '-', ''));
END $quark$;
COMMIT;
"
        )
    }

    /// Returns the names of the tables, or of the sequences.
    pub(super) fn names_of(&self, kind: &str) -> Vec<&'static str> {
        let name =
            |line: &'static str| line.strip_prefix("CREATE ")?.strip_prefix(kind)?.split([' ', ';']).nth(1);
        self.statements.lines().filter_map(name).collect()
    }
}
