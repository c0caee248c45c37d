//! The parts of the schema `quark`: the store and the membership. Each has a format, and is created by itself.
//!
//! A program uses only a part that has its own format. An update is one transaction.

/// The lines of a schema between which it has what an update creates anew.
const CODE: [&str; 2] = [
    "---------------------------------------------------------------- Code\n",
    "---------------------------------------------------------------- Privileges\n",
];
/// The line of a migration that stands for that.
const CODE_IN_MIGRATION: &str = "-- The section \"Code\" of the schema.\n";

/// A set of tables and functions.
pub struct PostgresPart {
    /// The name of its row in `quark.format`.
    pub name: &'static str,
    /// The statements that create it.
    pub schema: &'static str,
    /// The format that they create.
    pub format: i32,
    /// An expression of SQL for the format that a database has, given the column `format` of that row.
    pub found_format: &'static str,
    /// The statements that update a part of any earlier format, which is in their variable `found_format`.
    pub migration: &'static str,
    /// The newest format that has added a table which logical replication copies.
    pub newest_table: i32,
    /// The oldest major version of PostgreSQL that it works with.
    pub oldest_server: i32,
}

impl PostgresPart {
    /// Returns a script that creates the part, or brings it up to date. Any number of sessions may run it at once.
    ///
    /// It does without `IF NOT EXISTS`, which fails in a race, and needs the right to create even if there is nothing to do.
    #[must_use]
    pub fn script(&self) -> String {
        self.script_after("")
    }

    /// The same with statements that begin its transaction.
    pub(super) fn script_after(&self, settings: &str) -> String {
        let Self { name, schema, format, found_format, .. } = self;
        let code =
            schema.split(CODE[0]).nth(1).and_then(|rest| rest.split(CODE[1]).next()).unwrap_or_default();
        let migration = self.migration.replace(CODE_IN_MIGRATION, code);
        format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL statement_timeout = 0;
{settings}DO $quark$ DECLARE found_format int4; BEGIN
PERFORM pg_advisory_xact_lock(1903518066, 0);
IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'quark') THEN
    CREATE SCHEMA quark;
END IF;
IF NOT EXISTS (SELECT FROM pg_tables WHERE schemaname = 'quark' AND tablename = 'format') THEN
    CREATE TABLE quark.format (part text PRIMARY KEY, format int4 NOT NULL, id text NOT NULL);
END IF;
found_format := (SELECT {found_format} FROM quark.format WHERE part = '{name}');
IF found_format IS NULL THEN

{schema}
INSERT INTO quark.format VALUES ('{name}', {format}, replace(gen_random_uuid()::text, '-', ''));
ELSIF found_format > {format} THEN
    RAISE 'the {name} has format %, and this release needs format {format}; update this program', found_format;
ELSIF found_format < {format} THEN

{migration}
UPDATE quark.format SET format = {format} WHERE part = '{name}';
END IF;
END $quark$;
COMMIT;
"
        )
    }

    /// Returns the names of the tables, sequences or functions that the schema creates.
    ///
    /// The functions that it revokes are left out. They are for applications, and a silo needs no privilege to run them.
    pub(super) fn names_of(&self, kind: &str) -> Vec<&'static str> {
        let name = |line: &'static str| {
            let created = line.trim_start().strip_prefix("CREATE ")?.trim_start_matches("OR REPLACE ");
            created.strip_prefix(kind)?.split([' ', ';', '(']).nth(1)
        };
        let revoking = self.schema.lines().filter(|line| line.starts_with("REVOKE EXECUTE"));
        let revoked: Vec<&str> = revoking.flat_map(|line| line.split([' ', ','])).collect();
        self.schema.lines().filter_map(name).filter(|name| !revoked.contains(name)).collect()
    }
}
