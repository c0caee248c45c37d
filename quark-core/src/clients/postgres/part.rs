//! The parts of the schema `quark`: the store and the membership. Each has a format, and is created by itself.
//!
//! Formats roll, so that silos of two releases can use one database:
//!
//! 1. A new format only adds. It may drop what an earlier release needs only if the membership shows no silo of that
//!    `version`, and never in the release that replaces that one. Functions and types are never changed, but get a new name.
//! 2. The part's row in `quark.format` has the oldest format that may still use it, and a silo refuses only a number above its
//!    own. The schema of a format after the first has a function `PART_format_N` as its sign. A row would not do: logical
//!    replication copies it without what it stands for.
//! 3. Only silos update a part. Commands may create one, and leave an existing one as it is.
//! 4. All formats take their locks in the same order.
//! 5. A release freezes a format. Until then, the newest one is changed in place.

/// The line of a schema after which each statement also works if its object exists.
const FUNCTIONS: &str = "---------------------------------------------------------------- Functions\n";

/// A set of tables and functions.
pub struct PostgresPart {
    /// The name of its row in `quark.format`.
    pub name: &'static str,
    /// The statements that create the newest format: tables and types, and then the section "Functions", which updates run too.
    pub schema: &'static str,
    /// Ascending formats, each with the statements that bring earlier tables and types to it. Without any, the format is 1.
    pub migrations: &'static [(i32, &'static str)],
    /// Statements that protect running silos from the newest migration. They are committed before it, also if the part is missing.
    pub precaution: &'static str,
    /// The oldest format whose silos can use a part that `schema` has created. An update leaves that number to the migrations.
    pub oldest: i32,
    /// The oldest format that has all that a program without a silo writes with. A deploy may update that before the first silo.
    pub oldest_for_commands: i32,
    /// The oldest major version of PostgreSQL that it works with.
    pub oldest_server: i32,
}

impl PostgresPart {
    /// Returns the format that this release creates.
    pub(super) fn format(&self) -> i32 {
        self.migrations.last().map_or(1, |(format, _)| *format)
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
        let Self { name, oldest, .. } = self;
        let (tables, functions) =
            self.schema.split_at(self.schema.find(FUNCTIONS).unwrap_or(self.schema.len()));
        let migration = |&(format, statements): &(i32, &str)| {
            format!("IF {} THEN\n\n{statements}\nEND IF;\n", self.is_before(format))
        };
        let migrations: String = self.migrations.iter().map(migration).collect();
        let is_outdated = self.is_before(self.format());
        let update = transaction(&format!(
            "IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'quark') THEN
    CREATE SCHEMA quark;
END IF;
IF NOT EXISTS (SELECT FROM pg_tables WHERE schemaname = 'quark' AND tablename = 'format') THEN
    CREATE TABLE quark.format (part text PRIMARY KEY, format int4 NOT NULL, id text NOT NULL);
END IF;
IF {is_outdated} THEN
IF NOT EXISTS (SELECT FROM quark.format WHERE part = '{name}') THEN

{tables}
INSERT INTO quark.format VALUES ('{name}', {oldest}, replace(gen_random_uuid()::text, '-', ''));
ELSE
{migrations}END IF;

{functions}
END IF;
"
        ));
        if self.precaution.is_empty() { update } else { transaction(self.precaution) + &update }
    }

    /// Returns a condition in SQL: the part is missing, or older than `format`.
    fn is_before(&self, format: i32) -> String {
        let (name, sign) = (self.name, self.sign());
        format!(
            "NOT EXISTS (SELECT FROM quark.format WHERE part = '{name}' AND format >= {format})
AND NOT EXISTS (SELECT FROM pg_proc WHERE proname = '{sign}{format}' AND pronamespace = 'quark'::regnamespace)"
        )
    }

    /// Returns the names of the tables, sequences or functions that the schema creates if `format` is 0, or else the migrations from it.
    ///
    /// Functions without a number are left out, and so are those that the schema revokes. They are for applications, and a silo needs no
    /// privilege to run them.
    pub(super) fn names_of(&self, kind: &str, format: i32) -> Vec<&'static str> {
        let later = self.migrations.iter().filter(|(to, _)| *to > format).map(|(_, statements)| *statements);
        let scripts = if format == 0 { vec![self.schema] } else { later.collect() };
        let name = |line: &'static str| {
            let created = line.trim_start().strip_prefix("CREATE ")?.trim_start_matches("OR REPLACE ");
            created.strip_prefix(kind)?.split([' ', ';', '(']).nth(1)
        };
        let revoking = self.schema.lines().filter(|line| line.trim_start().starts_with("REVOKE EXECUTE"));
        let revoked: Vec<&str> = revoking.flat_map(|line| line.split([' ', ','])).collect();
        let is_needed = |name: &&str| {
            kind != "FUNCTION"
                || name.ends_with(|last: char| last.is_ascii_digit()) && !revoked.contains(name)
        };
        scripts.into_iter().flat_map(str::lines).filter_map(name).filter(is_needed).collect()
    }
}

/// Wraps statements of PL/pgSQL in a transaction that only one session runs at a time.
fn transaction(statements: &str) -> String {
    format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED;
DO $quark$ BEGIN
PERFORM pg_advisory_xact_lock(1903518066, 0);
{statements}END $quark$;
COMMIT;
"
    )
}
