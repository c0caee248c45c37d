//! Decides which store and which cluster a process uses, for all languages.
//!
//! 1. The argument of one object or command, which a test's store is too, comes before everything else.
//! 2. Otherwise the code and the variables name them. Two that disagree are an error.
//! 3. The default of the kind of process applies only if nothing is named.
//! 4. A store on a server is also the membership, unless that is named. The code's membership comes before the variable.
//!
//! The answer depends on nothing that is stored, and needs no connection.

use std::path::{Path, PathBuf};

use super::environment::variable_text;
use crate::clients::{PostgresUrl, RedisUrl};
use crate::types::error::{Error, ErrorKind, Result};

/// What one place has set, such as a call in the code. Not a stable interface.
#[derive(Clone, Default)]
pub struct Source {
    /// Names the place in errors and in the log.
    pub name: String,
    /// The URL of the store.
    pub storage: Option<String>,
    /// The name of the cluster.
    pub cluster: Option<String>,
    /// The URL of the membership.
    pub membership: Option<String>,
}

/// The value of a setting. Not a stable interface.
#[derive(Clone)]
pub struct Chosen {
    /// As its source has spelled it.
    pub value: String,
    /// The name of that source.
    pub source: String,
}

/// The settings of a process or of one object. Each is `None` if no source has it. Not a stable interface.
pub struct StoreChoice {
    /// The URL of the store.
    pub storage: Option<Chosen>,
    /// The name of the cluster.
    pub cluster: Option<Chosen>,
    /// The URL of the membership. For a store that is no server, see [`lone_membership`].
    pub membership: Option<Chosen>,
}

/// Chooses among the arguments of one object or command, what the code has named, the variables and a default.
///
/// # Errors
/// `INVALID_ARGUMENT` naming two sources that disagree, without their passwords.
pub fn choose_store(arguments: &[Source], code: &[Source], default: Option<&Source>) -> Result<StoreChoice> {
    choose(arguments, code, default, &variable_text)
}

type Field = fn(&Source) -> &Option<String>;

fn choose(
    arguments: &[Source],
    code: &[Source],
    default: Option<&Source>,
    variable: &dyn Fn(&str) -> Result<Option<String>>,
) -> Result<StoreChoice> {
    let candidates = |field: Field, name: &str| -> Result<Vec<Chosen>> {
        let of =
            |source: &Source| Some(Chosen { value: field(source).clone()?, source: source.name.clone() });
        if let Some(argument) = arguments.iter().find_map(of) {
            return Ok(vec![argument]);
        }
        let of_variable = variable(name)?.map(|value| Chosen { value, source: name.to_owned() });
        let named: Vec<_> = code.iter().filter_map(of).chain(of_variable).collect();
        Ok(if named.is_empty() { default.and_then(of).into_iter().collect() } else { named })
    };
    let stores = candidates(|source| &source.storage, "QUARK_STORAGE")?;
    let storage = agreed("store", stores, is_same_store, |url| Place::of(url).to_string())?;
    let clusters = candidates(|source| &source.cluster, "QUARK_CLUSTER")?;
    let cluster = agreed("cluster", clusters, |one, other| one == other, str::to_owned)?;
    let membership = candidates(|source| &source.membership, "QUARK_MEMBERSHIP")?.into_iter().next();
    let of_store = || {
        let url = storage.as_ref().map(|url| url.value.as_str()).filter(|url| is_server(url))?;
        let value =
            if PostgresUrl::is_meant(url) { url.to_owned() } else { RedisUrl::split_store_options(url).0 };
        Some(Chosen { value, source: "the store".to_owned() })
    };
    Ok(StoreChoice { membership: membership.or_else(of_store), storage, cluster })
}

/// Returns the first of the values, which must all mean the same.
fn agreed(
    setting: &str,
    values: Vec<Chosen>,
    is_same: fn(&str, &str) -> bool,
    shown: fn(&str) -> String,
) -> Result<Option<Chosen>> {
    let mut values = values.into_iter();
    let Some(first) = values.next() else { return Ok(None) };
    let Some(other) = values.find(|other| !is_same(&first.value, &other.value)) else {
        return Ok(Some(first));
    };
    let message = format!(
        "{} names the {setting} {}, but {} names {}; a process has one {setting}, so remove one of the two, or make them equal",
        first.source,
        shown(&first.value),
        other.source,
        shown(&other.value),
    );
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

fn is_server(url: &str) -> bool {
    !url.starts_with("sqlite:") && !url.starts_with("memory:")
}

/// Returns true if two URLs name one store, whatever their logins and options are. Not a stable interface.
#[must_use]
pub fn is_same_store(one: &str, other: &str) -> bool {
    one == other
        || match (Place::of(one), Place::of(other)) {
            (Place::File(one), Place::File(other)) => one == other,
            (Place::Postgres(one), Place::Postgres(other)) => one.is_same_database(&other),
            (Place::Redis(one), Place::Redis(other)) => one.is_same_database(&other),
            _ => false,
        }
}

/// Returns the membership that the silos and clients of this process have with a store that is no server. Not a stable interface.
#[must_use]
pub fn lone_membership(storage: &str) -> String {
    match Place::of(storage) {
        Place::File(path) => format!("memory://file-{:08x}", crate::ring::hash(&path.to_string_lossy())),
        _ => storage.to_owned(),
    }
}

/// Where a URL leads. `Display` hides passwords.
enum Place {
    File(PathBuf),
    Postgres(PostgresUrl),
    Redis(RedisUrl),
    Memory(String),
    /// Whoever opens it says what is wrong.
    Unreadable,
}

impl Place {
    fn of(url: &str) -> Self {
        if let Some(path) = url.strip_prefix("sqlite:") {
            Self::File(whole_path(Path::new(path)))
        } else if url.starts_with("memory:") {
            Self::Memory(url.to_owned())
        } else if PostgresUrl::is_meant(url) {
            PostgresUrl::new("storage", url).map_or(Self::Unreadable, Self::Postgres)
        } else {
            RedisUrl::new("storage", &RedisUrl::split_store_options(url).0)
                .map_or(Self::Unreadable, Self::Redis)
        }
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => write!(f, "sqlite:{}", path.display()),
            Self::Postgres(url) => url.fmt(f),
            Self::Redis(url) => url.fmt(f),
            Self::Memory(url) => url.fmt(f),
            Self::Unreadable => f.write_str("a URL that cannot be read"),
        }
    }
}

/// Follows links, also if the file does not exist yet.
fn whole_path(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let within_folder = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    path.canonicalize().ok().or_else(within_folder).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(name: &str, storage: &str) -> Source {
        Source { name: name.to_owned(), storage: Some(storage.to_owned()), ..Source::default() }
    }

    fn with_variable(storage: &str, arguments: &[Source], code: &[Source]) -> Result<StoreChoice> {
        let variable =
            |name: &str| Ok((name == "QUARK_STORAGE" && !storage.is_empty()).then(|| storage.to_owned()));
        choose(arguments, code, Some(&source("the default", "sqlite:default.db")), &variable)
    }

    #[test]
    fn an_argument_overrides_what_is_named_and_that_overrides_the_default() {
        let (argument, code) = ([source("--storage", "sqlite:a.db")], [source("code", "sqlite:b.db")]);
        let chosen = |choice: Result<StoreChoice>| choice.unwrap().storage.unwrap().source;
        assert_eq!(chosen(with_variable("sqlite:c.db", &argument, &code)), "--storage");
        assert_eq!(chosen(with_variable("", &[], &code)), "code");
        assert_eq!(chosen(with_variable("sqlite:c.db", &[], &[])), "QUARK_STORAGE");
        assert_eq!(chosen(with_variable("", &[], &[])), "the default");
    }

    #[test]
    fn sources_that_disagree_are_both_named_without_their_passwords() {
        for other in
            ["redis://:sesame@cache", "postgresql://ann:sesame@db/test", "mysql://ann:sesame@db/shop"]
        {
            let code = [source("code", "postgresql://ann:sesame@db/shop")];
            let error = with_variable(other, &[], &code).err().unwrap();
            let message = error.message();
            assert!(message.starts_with("code names the store postgresql://"), "{message}");
            assert!(message.contains("QUARK_STORAGE names") && !message.contains("sesame"), "{message}");
        }
    }

    #[test]
    fn spellings_of_one_store_agree() {
        let whole = format!("sqlite:{}/jobs.db", std::env::current_dir().unwrap().display());
        assert!(is_same_store("sqlite:./jobs.db", &whole));
        assert!(is_same_store("postgresql+psycopg://ann@db/shop", "host=db port=5432 dbname=shop user=bob"));
        assert!(is_same_store("redis://cache?replicas=1", "redis://:sesame@cache:6379/0"));
        assert!(!is_same_store("postgresql://ann@db", "postgresql://bob@db"));
        assert!(!is_same_store("redis://cache/1", "redis://cache/2"));
    }

    #[test]
    fn only_a_server_is_the_default_membership() {
        let membership = |url| with_variable(url, &[], &[]).unwrap().membership.map(|chosen| chosen.value);
        assert_eq!(membership("redis://cache?replicas=1").unwrap(), "redis://cache");
        assert_eq!(membership("sqlite:jobs.db"), None);
    }
}
