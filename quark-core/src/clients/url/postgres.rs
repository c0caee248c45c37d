//! Parses the addresses of PostgreSQL servers: libpq's URLs and `key=value` lists, and the spellings of SQLAlchemy, JDBC, Prisma
//! and .NET. All become one set of options under libpq's names.
//!
//! No error quotes a value from before the options: a password with an unescaped `/` or `?` may have ended up in it.

mod service_file;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::types::error::{Error, shortened};
use crate::types::secrets::MASK;

const DEFAULT_PORT: u16 = 5432;
/// Where distributions, and PostgreSQL's own build, put the socket.
const DEFAULT_HOSTS: &str = "/var/run/postgresql,/tmp";
const FORMS: &str = "must be postgresql://user:password@host:port/database?option=value, or a list such as \
                     \"host=db user=ann dbname=shop\"";
const ESCAPE: &str = "@ / ? and % in a password must be written as %40 %2F %3F and %25";

/// The options that Quark uses, with the variables that give their defaults.
const OPTIONS: [(&str, &str); 29] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslsni", "PGSSLSNI"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("gssencmode", "PGGSSENCMODE"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("min_protocol_version", "PGMINPROTOCOLVERSION"),
    ("service", "PGSERVICE"),
    ("servicefile", "PGSERVICEFILE"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("application_name", "PGAPPNAME"),
    ("options", "PGOPTIONS"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
];

/// Other names of options. Names are compared in lower case, without spaces and underscores.
const ALIASES: [(&str, &str); 9] = [
    ("server", "host"),
    ("database", "dbname"),
    ("userid", "user"),
    ("username", "user"),
    ("pwd", "password"),
    ("timeout", "connect_timeout"),
    ("rootcertificate", "sslrootcert"),
    ("targetservertype", "target_session_attrs"),
    ("ssl", "sslmode"),
];

/// Options for the pools, statements and tables of other clients, which affect neither the way to the server nor its safety. Those
/// for Kerberos matter only if the server asks for such a login, which is an error.
const IGNORED: &str = "pgbouncer connectionlimit pooltimeout sockettimeout statementcachesize \
                       preparedstatementcachesize preparethreshold pooling minpoolsize maxpoolsize minimumpoolsize \
                       maximumpoolsize commandtimeout clientencoding fallbackapplicationname keepalives keepalivesidle \
                       keepalivesinterval keepalivescount tcpusertimeout tcpkeepalive loadbalancehosts uselibpqcompat supa \
                       trustservercertificate sslcompression maxprotocolversion krbsrvname gsslib gssdelegation";

/// The options whose values are words.
const WORDS: [(&str, &[&str]); 10] = [
    ("sslmode", &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"]),
    ("sslcertmode", &["disable", "allow", "require"]),
    ("sslsni", &["0", "1"]),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]),
    ("ssl_max_protocol_version", &["TLSv1.2", "TLSv1.3"]),
    ("sslnegotiation", &["postgres", "direct"]),
    ("gssencmode", &["disable", "prefer"]),
    ("min_protocol_version", &["3.0"]),
    ("channel_binding", &["disable", "prefer", "require"]),
    ("target_session_attrs", &["any", "read-write", "primary"]),
];

const IN_NAMES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
const IN_VALUES: &AsciiSet = &IN_NAMES.remove(b'/').remove(b':').remove(b',');

/// The address of a PostgreSQL database, with the options of the connection. `Debug` and `Display` hide the password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PostgresUrl(BTreeMap<&'static str, String>, Schema);

/// What tells whether a schema keeps the application apart from others in its database.
#[derive(Clone, Default, PartialEq, Eq)]
struct Schema {
    /// The one that an option of another client names, unless it is `public`.
    of_option: Option<String>,
    /// The cluster has no name that could keep the application apart within the schema `quark`.
    must_be_public: bool,
}

/// One of the servers that a URL names.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Server {
    /// A name, an address, or the folder of a socket.
    pub(crate) host: String,
    /// What to dial, if that is not the host.
    pub(crate) address: Option<String>,
    pub(crate) port: u16,
}

impl PostgresUrl {
    /// Returns true if the text is meant as an address of PostgreSQL, also if it has mistakes.
    #[must_use]
    pub fn is_meant(text: &str) -> bool {
        let is_option = |(name, _)| option_named(name).is_some();
        text.strip_prefix("jdbc:").unwrap_or(text).starts_with("postgres")
            || text.split_once('=').is_some_and(is_option)
    }

    /// Parses a URL or a list of options. `argument` is the name of its setting, for errors.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, without the password.
    pub fn new(argument: &str, text: &str) -> Result<Self, Error> {
        let mut url = Self::default();
        let text = text.trim();
        let read = match text.strip_prefix("jdbc:").unwrap_or(text) {
            rest if rest.starts_with("postgres") => url.read_url(rest),
            _ => url.read_list(text),
        };
        let checked = read.and_then(|()| url.check());
        checked.map(|()| url).map_err(|problem| Error::invalid(argument, "postgresql://…", &problem))
    }

    /// Adds the options that the URL lacks: from its service, and then from the variables `PG…`.
    pub(crate) fn with_defaults(
        mut self,
        variable: impl Fn(&str) -> Option<String>,
        home: Option<&Path>,
    ) -> Result<Self, String> {
        let given = |name, from| self.get(name).map(str::to_owned).or_else(|| variable(from));
        let [service, file, system] =
            [given("service", "PGSERVICE"), given("servicefile", "PGSERVICEFILE"), variable("PGSYSCONFDIR")]
                .map(|value| value.filter(|value| !value.is_empty()));
        if let Some(service) = service {
            for (name, value) in service_file::options(&service, file, home, system)?.0 {
                self.0.entry(name).or_insert(value);
            }
        }
        for (name, from) in OPTIONS {
            if let Some(value) = variable(from).filter(|_| self.get(name).is_none()) {
                self.set(name, &value).map_err(|problem| format!("{from}: {problem}"))?;
            }
        }
        if self.get("sslmode").is_none() {
            let mode = match variable("PGREQUIRESSL") {
                _ if self.get("sslrootcert") == Some("system") => "verify-full",
                Some(value) if value.starts_with('1') => "require",
                _ => "prefer",
            };
            self.set("sslmode", mode)?;
        }
        self.check().map(|()| self)
    }

    /// Finds the schema to which the `search_path` of a session leads, or `NULL` for `public`. A role with the name `quark` has
    /// Quark's own schema on its path. Not a stable interface.
    #[doc(hidden)]
    pub const OTHER_SCHEMA: &str = "SELECT nullif((array_remove(array_remove(current_schemas(false)::text[], 'quark'), \
                                    'pg_catalog'))[1], 'public')";

    /// Says why an application with such a schema must name its cluster. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn unnamed_cluster(schema: &str) -> String {
        format!(
            "the search_path leads to the schema {schema:?}, but all schemas of a database share the cluster quark; \
             give this application a cluster of its own, as with QUARK_CLUSTER=NAME, or name quark to keep the jobs that it has"
        )
    }

    /// Without a named cluster, connections are refused if they lead to another schema than `public`. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn for_cluster(mut self, is_named: bool) -> Self {
        self.1.must_be_public = !is_named;
        self
    }

    /// Returns the reason to refuse a session for which [`OTHER_SCHEMA`](Self::OTHER_SCHEMA) has this result.
    #[cfg(feature = "postgres")]
    pub(crate) fn problem_of_schema(&self, of_session: Option<&str>) -> Option<String> {
        self.1
            .of_option
            .as_deref()
            .or(of_session)
            .filter(|_| self.1.must_be_public)
            .map(Self::unnamed_cluster)
    }

    /// Returns true if both name the same servers and the same database.
    pub(crate) fn is_same_database(&self, other: &Self) -> bool {
        let place = |url: &Self| {
            let name = url.get("dbname").or(url.get("user")).map(str::to_owned);
            (url.servers(), name, url.get("service").map(str::to_owned))
        };
        place(self) == place(other)
    }

    /// Returns an option by libpq's name.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn connect_timeout(&self) -> Option<Duration> {
        let seconds = self.get("connect_timeout")?.parse::<u16>().ok()?;
        (seconds > 0).then(|| Duration::from_secs(seconds.into()))
    }

    pub(crate) fn servers(&self) -> Vec<Server> {
        let (ports, addresses) = (self.list("port"), self.list("hostaddr"));
        let hosts = self.get("host").or(self.get("hostaddr")).unwrap_or(DEFAULT_HOSTS).split(',');
        let server = |(at, host): (usize, &str)| Server {
            host: host.to_owned(),
            address: addresses
                .get(at)
                .filter(|address| !address.is_empty())
                .map(|address| (*address).to_owned()),
            port: ports.get(at).or(ports.first()).and_then(|port| port.parse().ok()).unwrap_or(DEFAULT_PORT),
        };
        hosts.enumerate().map(server).collect()
    }

    fn list(&self, name: &str) -> Vec<&str> {
        self.get(name).map(|list| list.split(',').collect()).unwrap_or_default()
    }

    fn read_url(&mut self, text: &str) -> Result<(), String> {
        let (scheme, rest) = text.split_once("://").ok_or(FORMS)?;
        if !matches!(scheme.split('+').next(), Some("postgres" | "postgresql")) {
            return Err(FORMS.to_owned());
        }
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        if database.contains('@') {
            return Err(format!("has an @ after the host; {ESCAPE}"));
        }
        for (name, value) in [("user", user), ("password", password), ("dbname", database)] {
            self.set(name, &decoded(value)?)?;
        }
        self.set_hosts(&decoded(hosts)?)?;
        self.read_query(query).map_err(|problem| {
            match hosts.contains(':') && login.is_empty() && query.contains('@') {
                true => format!("has an option that cannot be used; {ESCAPE}"),
                false => problem,
            }
        })
    }

    fn read_query(&mut self, query: &str) -> Result<(), String> {
        let mut hosts = Vec::new();
        for option in query.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=').ok_or("has an option without =")? {
                ("host", value) => hosts.push(decoded(value)?),
                (name, value) => self.set_spelled(name, &decoded(value)?)?,
            }
        }
        self.set_hosts(&hosts.join(","))
    }

    /// Reads `a=b c='d e'`, or .NET's `A=b;C=d e`.
    fn read_list(&mut self, text: &str) -> Result<(), String> {
        let is_dotnet = text.starts_with(|c: char| c.is_ascii_uppercase()) && text.contains(';');
        let ends = |c: char| if is_dotnet { c == ';' } else { c.is_whitespace() };
        let mut rest = text;
        while !rest.is_empty() {
            let (name, after) = rest.split_once('=').ok_or(FORMS)?;
            let after = after.trim_start();
            let quote = after.chars().next().filter(|c| *c == '\'' || is_dotnet && *c == '"');
            let (mut chars, mut value) = (after[quote.map_or(0, char::len_utf8)..].chars(), String::new());
            loop {
                match chars.next() {
                    Some('\\') if !is_dotnet => value.extend(chars.next()),
                    Some(c) if quote.map_or_else(|| ends(c), |quote| c == quote) => break,
                    Some(c) => value.push(c),
                    None if quote.is_some() => return Err("has a quote that is not closed".to_owned()),
                    None => break,
                }
            }
            // What follows a password may be a part of it.
            let is_known = option_named(name).is_some() || plain_name(name) == "sslpassword";
            let may_be_password = self.get("password").is_some() && !is_known;
            self.set_spelled(name.trim(), &value).map_err(|problem| match may_be_password {
                true => "has an option after the password that cannot be used; a password with spaces needs quotes".to_owned(),
                false => problem,
            })?;
            rest = chars.as_str().trim_start_matches(|c: char| ends(c) || c.is_whitespace());
        }
        Ok(())
    }

    /// Sets an option that may have the name or the value of another client.
    fn set_spelled(&mut self, spelled: &str, value: &str) -> Result<(), String> {
        let (plain, word) = (plain_name(spelled), value.to_ascii_lowercase());
        match (option_named(spelled), plain.as_str(), word.as_str()) {
            (Some("host"), ..) => self.set_hosts(value),
            // `sslmode` wins over `ssl`, wherever it stands.
            (_, "ssl", _) if self.get("sslmode").is_some() => Ok(()),
            (_, "ssl", "true" | "1") | (Some("sslmode"), _, "verifyfull") => {
                self.set("sslmode", "verify-full")
            }
            (_, "ssl", "false" | "0") => self.set("sslmode", "disable"),
            (Some("sslmode"), _, "verifyca") => self.set("sslmode", "verify-ca"),
            (Some("sslmode"), _, "no-verify") => self.set("sslmode", "require"),
            (Some("target_session_attrs"), _, "master") => self.set("target_session_attrs", "primary"),
            (Some(name), ..) => self.set(name, value),
            (None, "requiressl", _) => {
                self.set("sslmode", if value.starts_with('1') { "require" } else { "prefer" })
            }
            (None, "schema" | "currentschema" | "searchpath", _) => {
                let first = value.split(',').next().map(str::trim);
                self.1.of_option = first.filter(|name| !matches!(*name, "" | "public")).map(str::to_owned);
                Ok(())
            }
            (None, "sslpassword", "") => Ok(()),
            (None, "sslpassword", _) => Err(
                "sslpassword cannot be used, because Quark reads no encrypted keys; `openssl pkey` decrypts one"
                    .to_owned(),
            ),
            (None, "unixsock", _) => {
                let (folder, port) =
                    value.rsplit_once("/.s.PGSQL.").ok_or("unix_sock must end in /.s.PGSQL.PORT")?;
                self.set("host", folder).and_then(|()| self.set("port", port))
            }
            (None, ..) if IGNORED.split(' ').any(|ignored| ignored == plain) => Ok(()),
            (None, ..) => {
                Err(format!("unknown option {}; docs/operating/postgres.md lists the options", shortened(&spelled)))
            }
        }
    }

    /// Sets hosts that may have ports: `a:1,[::2]:3,/folder`.
    fn set_hosts(&mut self, list: &str) -> Result<(), String> {
        fn split(host: &str) -> (&str, &str) {
            match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                Some((address, port)) => (address, port.strip_prefix(':').unwrap_or(port)),
                None if host.starts_with('/') || host.matches(':').count() > 1 => (host, ""),
                None => host.split_once(':').unwrap_or((host, "")),
            }
        }
        let (hosts, ports): (Vec<_>, Vec<_>) = list.split(',').map(split).unzip();
        self.set("host", &hosts.join(","))?;
        if ports.iter().all(|port| port.is_empty()) { Ok(()) } else { self.set("port", &ports.join(",")) }
    }

    /// An empty value changes nothing.
    fn set(&mut self, name: &'static str, value: &str) -> Result<(), String> {
        let is_port = |port: &str| port.is_empty() || port.parse::<u16>().is_ok_and(|port| port > 0);
        let words = WORDS.iter().find(|(of, _)| *of == name).map(|(_, words)| *words);
        let word = words.into_iter().flatten().copied().find(|word| word.eq_ignore_ascii_case(value));
        match (name, words) {
            _ if value.is_empty() => return Ok(()),
            _ if value.contains('\0') => return Err(format!("{name} must not contain NUL")),
            ("gssencmode", _) if value == "require" => {
                return Err(
                    "gssencmode=require cannot be met, because Quark has no GSSAPI; use sslmode".to_owned()
                );
            }
            (_, Some(words)) if word.is_none() => {
                return Err(format!("{name}={} must be one of {}", shortened(&value), words.join(", ")));
            }
            ("host", _) if !value.split(',').all(is_host) => {
                return Err(format!("a host must be a name, an address or the folder of a socket; {ESCAPE}"));
            }
            ("port", _) if !value.split(',').all(is_port) => {
                return Err(format!("a port must be a number from 1 to 65535; {ESCAPE}"));
            }
            ("connect_timeout", _) if value.parse::<u16>().is_err() => {
                return Err(format!("connect_timeout={} must be a number of seconds", shortened(&value)));
            }
            _ => {}
        }
        self.0.insert(name, word.unwrap_or(value).to_owned());
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        let [hosts, addresses, ports] = ["host", "hostaddr", "port"].map(|name| self.list(name).len());
        let hosts = if hosts == 0 { addresses } else { hosts };
        if hosts > 0 && (ports > 1 && ports != hosts || addresses > 0 && addresses != hosts) {
            return Err("must have one port, or as many ports and addresses as hosts".to_owned());
        }
        Ok(())
    }
}

fn is_host(host: &str) -> bool {
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    is_name || host.starts_with('/') || host.parse::<std::net::Ipv6Addr>().is_ok()
}

fn plain_name(spelled: &str) -> String {
    spelled.to_ascii_lowercase().replace([' ', '_'], "")
}

fn option_named(spelled: &str) -> Option<&'static str> {
    let plain = plain_name(spelled);
    let alias = ALIASES.iter().find(|(alias, _)| *alias == plain).map(|(_, name)| *name);
    alias.or_else(|| OPTIONS.iter().map(|(name, _)| *name).find(|name| plain_name(name) == plain))
}

fn decoded(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| format!("has a % that gives no UTF-8; {ESCAPE}"))
}

impl Server {
    /// Returns true if the server is reached through a socket in the folder `host`.
    pub(crate) fn is_socket(&self) -> bool {
        self.host.starts_with('/') && self.address.is_none()
    }

    /// Returns true if the folder of the socket is one that libpq may use by default.
    pub(crate) fn is_default_socket(&self) -> bool {
        DEFAULT_HOSTS.split(',').any(|folder| folder == self.host)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            folder if folder.starts_with('/') => write!(f, "{folder}/.s.PGSQL.{}", self.port),
            address if address.contains(':') => write!(f, "[{address}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}

/// A URL with the same options, but for the password.
impl fmt::Display for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |name| utf8_percent_encode(self.get(name).unwrap_or_default(), IN_NAMES);
        write!(f, "postgresql://{}", name("user"))?;
        match (self.get("user"), self.get("password")) {
            (_, Some(_)) => write!(f, ":{MASK}@")?,
            (Some(_), None) => f.write_str("@")?,
            (None, None) => {}
        }
        let (hosts, ports) = (self.list("host"), self.list("port"));
        let has_hosts = !hosts.is_empty() && hosts.iter().all(|host| !host.starts_with('/'));
        let has_ports = has_hosts && ports.len() == hosts.len();
        for (at, host) in hosts.iter().enumerate().filter(|_| has_hosts) {
            f.write_str(if at == 0 { "" } else { "," })?;
            if host.contains(':') { write!(f, "[{host}]") } else { f.write_str(host) }?;
            if has_ports && !ports[at].is_empty() {
                write!(f, ":{}", ports[at])?;
            }
        }
        if self.get("dbname").is_some() {
            write!(f, "/{}", name("dbname"))?;
        }
        let is_shown = |name: &str| match name {
            "host" => has_hosts,
            "port" => has_ports,
            name => matches!(name, "user" | "password" | "dbname"),
        };
        for (at, (name, value)) in self.0.iter().filter(|(name, _)| !is_shown(name)).enumerate() {
            write!(f, "{}{name}={}", if at == 0 { '?' } else { '&' }, utf8_percent_encode(value, IN_VALUES))?;
        }
        Ok(())
    }
}

impl fmt::Debug for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> PostgresUrl {
        assert!(PostgresUrl::is_meant(text), "{text}");
        PostgresUrl::new("storage", text).unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn addresses_are_read_as_people_paste_them() {
        for (text, shown) in [
            ("postgres://", "postgresql://"),
            (
                "postgresql://u:p@ep-x.example/db?sslmode=require&channel_binding=require",
                "postgresql://u:***@ep-x.example/db?channel_binding=require&sslmode=require",
            ),
            (
                "postgres://postgres.ref:p@h:6543/postgres?pgbouncer=true",
                "postgresql://postgres.ref:***@h:6543/postgres",
            ),
            ("postgresql://u:p@/db?host=/cloudsql/a:b:c", "postgresql://u:***@/db?host=/cloudsql/a:b:c"),
            ("postgresql://%2Frun%2Fpg/db", "postgresql:///db?host=/run/pg"),
            (
                "postgresql+pg8000://u@/db?unix_sock=/a:b/.s.PGSQL.5433",
                "postgresql://u@/db?host=/a:b&port=5433",
            ),
            ("postgresql://sa@project.iam:p@h/db?sslcert=&sslkey=", "postgresql://sa%40project.iam:***@h/db"),
            ("postgresql://h/db?user=a@b", "postgresql://a%40b@h/db"),
            ("postgresql://a:1,[::1]:2,c/db", "postgresql://a:1,[::1]:2,c/db"),
            (
                "postgresql+asyncpg://u@/db?host=a:1&host=b:2&ssl=require",
                "postgresql://u@a:1,b:2/db?sslmode=require",
            ),
            ("postgresql://h?options=endpoint%3Dep-x", "postgresql://h?options=endpoint%3Dep-x"),
            (
                "jdbc:postgresql://h:1/db?user=u&password=p&ssl=true&currentSchema=s&targetServerType=primary",
                "postgresql://u:***@h:1/db?sslmode=verify-full&target_session_attrs=primary",
            ),
            (
                "postgresql://h/db?schema=public&connection_limit=5&sslmode=no-verify",
                "postgresql://h/db?sslmode=require",
            ),
            (
                "host=a,b port=1 dbname='my db' user = u password=p sslmode=require",
                "postgresql://u:***@a,b/my%20db?port=1&sslmode=require",
            ),
            (
                "Server=x;Database=d;Port=1;User Id=u;Password=p q;Ssl Mode=VerifyFull;",
                "postgresql://u:***@x:1/d?sslmode=verify-full",
            ),
        ] {
            assert_eq!(parsed(text).to_string(), shown);
            assert_eq!(parsed(shown).to_string(), shown);
        }
        for text in ["postgres://u:a%2Fb@c'%20#@h", r"password='a/b@c\' #'", "Host=h;Password=\"a/b@c' #\""] {
            assert_eq!(parsed(text).get("password"), Some("a/b@c' #"));
        }
    }

    #[test]
    fn variables_give_what_the_url_lacks() {
        let variables = |name: &str| {
            Some(
                ["b,c", "7", "ann"][["PGHOST", "PGPORT", "PGUSER"].iter().position(|of| *of == name)?]
                    .to_owned(),
            )
        };
        let url = parsed("postgres://bob@/db").with_defaults(variables, None).unwrap();
        assert_eq!(url.servers().iter().map(Server::to_string).collect::<Vec<_>>(), ["b:7", "c:7"]);
        assert_eq!(url.get("user"), Some("bob"));
        let wrong =
            parsed("postgres://").with_defaults(|name| (name == "PGSSLMODE").then(|| "on".to_owned()), None);
        assert!(wrong.unwrap_err().starts_with("PGSSLMODE: sslmode=\"on\" must be one of"));
    }

    #[test]
    fn no_variable_that_demands_safety_is_ignored() {
        let with = |url: &str, from: &str, value: &str| {
            parsed(url).with_defaults(|name| (name == from).then(|| value.to_owned()), None)
        };
        for (url, from, value, name, expected) in [
            ("postgres://", "PGREQUIRESSL", "1", "sslmode", "require"),
            ("postgres://", "PGREQUIRESSL", "0", "sslmode", "prefer"),
            ("sslmode=disable", "PGREQUIRESSL", "1", "sslmode", "disable"),
            ("postgres://?requiressl=1", "PGSSLMODE", "disable", "sslmode", "require"),
            ("postgres://", "PGSSLROOTCERT", "system", "sslmode", "verify-full"),
            ("postgres://", "PGSSLCRL", "/a", "sslcrl", "/a"),
            ("postgres://", "PGREQUIREAUTH", "md5", "require_auth", "md5"),
            ("postgres://", "PGSSLMINPROTOCOLVERSION", "tlsv1.3", "ssl_min_protocol_version", "TLSv1.3"),
        ] {
            assert_eq!(with(url, from, value).unwrap().get(name), Some(expected), "{url} {from}={value}");
        }
        assert!(with("postgres://", "PGGSSENCMODE", "require").unwrap_err().contains("has no GSSAPI"));
    }

    #[test]
    fn mistakes_are_named_without_the_password() {
        for (text, said) in [
            ("postgres:/u:s3cret@h", "must be postgresql://"),
            ("postgresq://u:s3cret@h", "must be postgresql://"),
            ("postgres://u:s3cret@h:99999", "a port must"),
            ("postgres://u:s3cret@h,", "a host must"),
            ("postgres://u:s3cret/x@h/db", "%2F"),
            ("postgres://u:1/s3cret@h/db", "%2F"),
            ("postgres://u:1?s3cret=@h/db", "%3F"),
            ("postgres://u:s3cret%ff@h", "%25"),
            ("postgres://u:s3cret@h?sslmod=require", "unknown option \"sslmod\""),
            ("postgres://u:s3cret@h?sslmode=yes", "verify-full"),
            ("postgres://u:s3cret@h?sslkeylogfile=x", "unknown option"),
            ("postgres://h?sslpassword=s3cret", "reads no encrypted keys"),
            ("password=s3cret sslpassword=s3cret", "reads no encrypted keys"),
            ("password=s3cret gssencmode=require", "has no GSSAPI"),
            ("postgres://u:s3cret@h?ssl_max_protocol_version=TLSv1.1", "one of TLSv1.2, TLSv1.3"),
            ("postgres://u:s3cret@h?target_session_attrs=standby", "read-write"),
            ("postgres://u:s3cret@h?connect_timeout=soon", "number of seconds"),
            ("postgres://u:s3cret@a,b,c?port=1,2", "as many ports"),
            ("host=h password='s3cret", "not closed"),
            ("host=h password=my s3cret=x", "needs quotes"),
            ("host=h password=my s3cret", "must be postgresql://"),
        ] {
            let error = PostgresUrl::new("storage", text).unwrap_err();
            assert!(
                error.message().contains(said) && !format!("{error:?}").contains("s3cret"),
                "{text}: {error}"
            );
        }
    }
}
