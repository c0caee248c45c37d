//! A part as a database has it: finds it, checks its format and its rights, and creates or updates it.

use std::time::Duration;

use tokio_postgres::Row;

use super::connection::{Access, Connection};
use super::error::{Cause, PostgresError};
use super::parameter::Parameter;
use super::part::PostgresPart;

type Result<T> = std::result::Result<T, PostgresError>;

/// Checks the id of a part, which is `None` if it does not exist.
type IdCheck = Box<dyn Fn(Option<&str>) -> std::result::Result<(), String> + Send + Sync>;

const HAS_FORMATS: &str = "SELECT FROM pg_tables WHERE schemaname = 'quark' AND tablename = 'format'";
const FORMATS: &str = "SELECT id, format,
    greatest(format, (SELECT max(n) FROM generate_series(1, $3) n WHERE to_regproc('quark.' || $2 || n) IS NOT NULL))
    FROM quark.format WHERE part = $1";
const PUBLICATION: &str = "SELECT pubname::text FROM pg_publication WHERE puballtables LIMIT 1";
const LACKING_RIGHTS: &str =
    "SELECT r, t FROM unnest($1) t, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) r
    WHERE NOT has_table_privilege(t, r)
    UNION ALL SELECT 'USAGE', s FROM unnest($2) s WHERE NOT has_sequence_privilege(s, 'USAGE')
    UNION ALL SELECT 'EXECUTE', f FROM unnest($3) f WHERE has_function_privilege(to_regproc(f), 'EXECUTE') IS NOT TRUE LIMIT 1";

/// A part that a database has.
pub(super) struct Installed {
    pub(super) id: String,
    /// The newest of its formats that this release knows.
    pub(super) format: i32,
}

/// What a program expects of a part, and may do to it.
pub struct Installation {
    part: &'static PostgresPart,
    /// The time limit of a statement.
    limit: Duration,
    check_id: IdCheck,
    may_update: bool,
}

impl Installation {
    /// `limit` is the time limit of a statement. Without `may_update`, writes to a format before the part's `oldest_for_commands` fail.
    #[must_use]
    pub fn new(part: &'static PostgresPart, limit: Duration, check_id: IdCheck, may_update: bool) -> Self {
        Self { part, limit, check_id, may_update }
    }

    pub(super) fn part(&self) -> &PostgresPart {
        self.part
    }

    /// Returns the oldest format that this program writes to as it is.
    pub(super) fn writable_format(&self) -> i32 {
        if self.may_update { self.part.format() } else { self.part.oldest_for_commands }
    }

    pub(super) fn limit(&self) -> Duration {
        self.limit
    }

    /// Returns the part if it exists, and fails if this program must not use it.
    pub(super) async fn find(&self, connection: &Connection) -> Result<Option<Installed>> {
        let mut rows = self.read(connection, HAS_FORMATS, &[]).await?;
        if !rows.is_empty() {
            rows = self
                .read(connection, FORMATS, &[&self.part.name, &&*self.part.sign(), &self.part.format()])
                .await?;
        }
        let Some(row) = rows.first() else { return (self.check_id)(None).map(|()| None).map_err(setup) };
        let (id, oldest, own): (String, i32, _) = (row.try_get(0)?, row.try_get(1)?, self.part.format());
        if oldest > own {
            return Err(setup(format!(
                "has the format {oldest} of a later release of Quark, and this one reads up to {own}; update this program"
            )));
        }
        (self.check_id)(Some(&id)).map_err(setup)?;
        Ok(Some(Installed { id, format: row.try_get(2)? }))
    }

    /// Returns the part, after it has been created or updated if that is necessary.
    pub(super) async fn find_or_create(&self, connection: &Connection) -> Result<Installed> {
        let format = match self.find(connection).await? {
            Some(found) if found.format >= self.writable_format() => return Ok(found),
            Some(Installed { format, .. }) if !self.may_update => {
                return Err(setup(format!(
                    "has the format {format}, and this command writes {}; commands update no schema, so first start a silo of \
                     this release, or run `quark schema | psql DATABASE`",
                    self.writable_format()
                )));
            }
            found => found.map_or(0, |found| found.format),
        };
        if !self.part.names_of("TABLE", format).is_empty() {
            self.check_publications(connection).await?;
        }
        connection.run_script(self.part.script(), self.limit).await?;
        self.find(connection).await?.ok_or_else(|| PostgresError::unreadable("table quark.format"))
    }

    /// A subscriber stops at the first row of a table that it lacks.
    async fn check_publications(&self, connection: &Connection) -> Result<()> {
        let rows = self.read(connection, PUBLICATION, &[]).await.or_else(PostgresError::unless_forbidden)?;
        let Some(row) = rows.first() else { return Ok(()) };
        Err(setup(format!(
            "has the publication {:?} FOR ALL TABLES, whose subscribers would stop at Quark's new tables, so they were not \
             created; docs/operating/postgres.md says under \"Logical replication\" how to create them",
            row.try_get::<_, &str>(0)?
        )))
    }

    /// Names the first right that the role lacks to write the part.
    pub(super) async fn check_rights(&self, connection: &Connection) -> Result<()> {
        let [tables, sequences, mut functions] =
            ["TABLE", "SEQUENCE", "FUNCTION"].map(|kind| self.part.names_of(kind, 0));
        let format_of = |function: &str| function.rsplit('_').next()?.parse::<i32>().ok();
        functions.retain(|function| format_of(function) <= Some(self.writable_format()));
        let lacking = self.read(connection, LACKING_RIGHTS, &[&tables, &sequences, &functions]).await?;
        let Some(row) = lacking.first() else { return Ok(()) };
        let (right, object): (&str, &str) = (row.try_get(0)?, row.try_get(1)?);
        Err(setup(format!(
            "the role lacks the right {right} on {object}; docs/operating/postgres.md lists the rights"
        )))
    }

    async fn read(&self, connection: &Connection, sql: &str, values: &[&dyn Parameter]) -> Result<Vec<Row>> {
        connection.query(Access::Read, sql, values, self.limit).await
    }
}

fn setup(problem: String) -> PostgresError {
    PostgresError::new(Cause::Setup, problem)
}
