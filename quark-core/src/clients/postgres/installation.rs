//! A part as a database has it: finds it, checks its format and its rights, and creates or updates it.

use std::sync::atomic::{AtomicBool, Ordering};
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
const PUBLICATION: &str = "SELECT pubname::text FROM pg_publication WHERE puballtables LIMIT 1";
const LACKING_RIGHTS: &str =
    "SELECT r, t FROM unnest($1) t, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) r
    WHERE NOT has_table_privilege(t, r)
    UNION ALL SELECT 'USAGE', s FROM unnest($2) s WHERE NOT has_sequence_privilege(s, 'USAGE')
    UNION ALL SELECT 'EXECUTE', f FROM unnest($3) f WHERE has_function_privilege(to_regproc(f), 'EXECUTE') IS NOT TRUE LIMIT 1";

/// The time limit of an update, which builds indexes.
const UPDATE_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// A part that a database has.
pub struct Installed {
    pub(super) id: String,
    /// Its format.
    pub format: i32,
    /// An update has changed the layout, and has yet to convert the rows of the cluster.
    pub has_rows_to_convert: bool,
}

/// When a program updates a part of an earlier format.
pub enum Updates {
    /// Its formats only add, so programs of earlier ones go on.
    AtFirstWrite,
    /// When it is [told to](super::PostgresLink::update). Until then, and while the rows of the cluster are yet to be converted,
    /// its statements fail.
    OnRequest {
        /// The name of the program's cluster.
        cluster: String,
    },
}

/// What a program expects of a part, and may do to it.
pub struct Installation {
    part: &'static PostgresPart,
    /// The time limit of a statement.
    limit: Duration,
    check_id: IdCheck,
    updates: Updates,
    /// This program has changed the layout, or goes on after one that has.
    may_convert: AtomicBool,
}

impl Installation {
    /// `limit` is the time limit of a statement.
    #[must_use]
    pub fn new(part: &'static PostgresPart, limit: Duration, check_id: IdCheck, updates: Updates) -> Self {
        Self { part, limit, check_id, updates, may_convert: AtomicBool::new(false) }
    }

    pub(super) fn part(&self) -> &PostgresPart {
        self.part
    }

    pub(super) fn limit(&self) -> Duration {
        self.limit
    }

    /// Returns the part if it exists. Fails if it has a later format, or is another than before.
    pub(super) async fn find(&self, connection: &Connection) -> Result<Option<Installed>> {
        let PostgresPart { name, format: own, found_format, .. } = self.part;
        let mut rows = self.read(connection, HAS_FORMATS, &[]).await?;
        if !rows.is_empty() {
            let sql = format!(
                "SELECT id, {found_format}, EXISTS (SELECT FROM quark.format WHERE part = 'update of ' || $2) FROM quark.format WHERE part = $1"
            );
            rows = self.read(connection, &sql, &[name, &self.cluster()]).await?;
        }
        let Some(row) = rows.first() else { return (self.check_id)(None).map(|()| None).map_err(setup) };
        let found =
            Installed { id: row.try_get(0)?, format: row.try_get(1)?, has_rows_to_convert: row.try_get(2)? };
        if found.format > *own {
            let problem = format!(
                "the {name} has format {}, and this release needs format {own}; update this program",
                found.format
            );
            return Err(setup(problem));
        }
        (self.check_id)(Some(&found.id)).map_err(setup)?;
        Ok(Some(found))
    }

    /// Fails for a part that must be updated before this program uses it.
    pub(super) fn check_format(&self, found: &Installed) -> Result<()> {
        let PostgresPart { name, format: own, .. } = self.part;
        let problem = if found.format < *own && matches!(self.updates, Updates::OnRequest { .. }) {
            format!(
                "the {name} has format {}, and this release needs format {own}; stop all processes that run or start jobs, make a \
                 backup, and start a worker of this release, which updates the {name}",
                found.format
            )
        } else if found.has_rows_to_convert && !self.may_convert.load(Ordering::Relaxed) {
            format!(
                "the update of the {name} to format {own} has not ended; a worker of this release completes it"
            )
        } else {
            return Ok(());
        };
        Err(PostgresError::new(Cause::Format, problem))
    }

    /// Returns the part, after it has been created if that is necessary, or updated if that needs no request.
    pub(super) async fn find_or_create(&self, connection: &Connection) -> Result<Installed> {
        match self.find(connection).await? {
            Some(found)
                if found.format == self.part.format || matches!(self.updates, Updates::OnRequest { .. }) =>
            {
                Ok(found)
            }
            found => self.install(connection, found, self.limit).await,
        }
    }

    /// Changes the layout unless another program has, and lets this one convert the rows.
    pub(super) async fn update(&self, connection: &Connection) -> Result<()> {
        let found = self.find(connection).await?;
        if found.as_ref().is_none_or(|found| found.format < self.part.format) {
            self.install(connection, found, UPDATE_LIMIT).await?;
        }
        self.may_convert.store(true, Ordering::Relaxed);
        self.check_rights(connection).await
    }

    async fn install(
        &self,
        connection: &Connection,
        found: Option<Installed>,
        limit: Duration,
    ) -> Result<Installed> {
        if found.is_none_or(|found| found.format < self.part.newest_table) {
            self.check_publications(connection).await?;
        }
        // The name of a cluster has no quotes.
        let script = self.part.script_after(&format!("SET LOCAL quark.probed = '{}';\n", self.cluster()));
        connection.run_script(script, limit).await?;
        self.find(connection).await?.ok_or_else(|| PostgresError::unreadable("table quark.format"))
    }

    fn cluster(&self) -> &str {
        if let Updates::OnRequest { cluster } = &self.updates { cluster } else { "" }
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
        let [tables, sequences, functions] =
            ["TABLE", "SEQUENCE", "FUNCTION"].map(|kind| self.part.names_of(kind));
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
