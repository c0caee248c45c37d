//! Parses Redis URLs: single servers, sentinels and clusters, with or without TLS.

use std::fmt;
use std::path::PathBuf;

use crate::tls::pem;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, shortened};
use crate::types::secrets::{MASK, is_scheme, scheme_only};

/// The option for the password of the sentinels.
const SENTINEL_PASSWORD: &str = "sentinel_password";
const DEFAULT_PORT: u16 = 6379;
const FORMS: &str = "must be one of redis://host:port, redis+sentinel://host:port,…/service or \
                     redis+cluster://host:port,… (each also with rediss for TLS)";

/// Returns true for `redis`, `rediss`, `valkey` and `valkeys`, each also with `+sentinel` or `+cluster`.
pub(crate) fn is_redis_scheme(scheme: &str) -> bool {
    let server = scheme.strip_suffix("+sentinel").or(scheme.strip_suffix("+cluster")).unwrap_or(scheme);
    matches!(server, "redis" | "rediss" | "valkey" | "valkeys")
}

/// A Redis URL. `Debug` and `Display` hide passwords.
#[derive(Clone, PartialEq, Eq)]
pub struct RedisUrl {
    pub(crate) form: RedisForm,
    /// The server, the sentinels, or some nodes of the cluster. Never empty.
    pub(crate) hosts: Vec<Endpoint>,
    /// The credentials for the servers that hold the keys.
    pub(crate) login: Option<Login>,
    pub(crate) database: u32,
    pub(crate) tls: bool,
    /// File with the CA certificates to trust instead of the system's.
    pub(crate) ca: Option<PathBuf>,
    /// Files with the client certificate and its private key.
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
    redacted: String,
}

/// The kind of Redis deployment.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum RedisForm {
    Single,
    /// The primary of a service, which the sentinels report.
    Sentinel {
        service: String,
        /// The credentials for the sentinels.
        login: Option<Login>,
    },
    Cluster,
}

/// Credentials for a server. Has no `Debug`, so that the password is never logged.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Login {
    /// `None` for the user `default`.
    pub(crate) user: Option<String>,
    pub(crate) password: String,
}

impl fmt::Display for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted)
    }
}

impl fmt::Debug for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The reason why a URL is invalid. Must not contain any part that may be a password.
type InvalidUrlReason = String;

const ENCODING_HINT: &str =
    "an @ / ? # : or % in a user or password must be written as %40 %2F %3F %23 %3A %25";

impl RedisUrl {
    /// Returns true if `Display` hides a password.
    #[cfg(any(test, quark_fuzzing))]
    pub(crate) fn has_password(&self) -> bool {
        self.login.is_some() || matches!(self.form, RedisForm::Sentinel { login: Some(_), .. })
    }

    /// Parses the value of the setting `argument`, for example `membership`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming `argument`, without any password.
    pub fn new(argument: &str, text: &str) -> Result<Self, Error> {
        let parsed = match text.split_once("://") {
            Some((scheme, rest)) if is_redis_scheme(scheme) => Self::parse(scheme, rest),
            Some((scheme, _)) if is_scheme(scheme) => {
                Err(format!("unknown scheme {}; {FORMS}", shortened(&scheme)))
            }
            _ => Err(FORMS.to_owned()),
        };
        parsed.map_err(|problem| Error::invalid(argument, scheme_only(text), &problem))
    }

    /// Separates the values of `replicas` and `allow_loss`, which are for a store, from the options of the connection.
    #[doc(hidden)]
    #[must_use]
    pub fn split_store_options(text: &str) -> (String, [Option<&str>; 2]) {
        const OF_STORE: [&str; 2] = ["replicas=", "allow_loss="];
        let Some((server, query)) = text.split_once('?') else { return (text.to_owned(), [None; 2]) };
        let (ours, others): (Vec<_>, Vec<_>) =
            query.split('&').partition(|option| OF_STORE.iter().any(|name| option.starts_with(name)));
        let server =
            if others.is_empty() { server.to_owned() } else { format!("{server}?{}", others.join("&")) };
        (server, OF_STORE.map(|name| ours.iter().find_map(|option| option.strip_prefix(name))))
    }

    /// Returns true if both name the same servers and the same database.
    pub(crate) fn is_same_database(&self, other: &Self) -> bool {
        let service = |url: &Self| match &url.form {
            RedisForm::Sentinel { service, .. } => Some(service.clone()),
            RedisForm::Single | RedisForm::Cluster => None,
        };
        (&self.hosts, self.database, service(self)) == (&other.hosts, other.database, service(other))
    }

    /// Returns true if the URL names a Redis Cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        self.form == RedisForm::Cluster
    }

    /// Parses the text after `scheme://`.
    fn parse(scheme: &str, rest: &str) -> Result<Self, InvalidUrlReason> {
        if let Some((_, fragment)) = rest.split_once('#') {
            return Err(match fragment {
                "insecure" => "#insecure is refused: a server's certificate is always verified; \
                               ?ca=/path/to/ca.pem selects your own CA"
                    .to_owned(),
                _ => format!("a # has no meaning here; {ENCODING_HINT}"),
            });
        }
        let (authority, tail) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if tail.contains('@') {
            return Err(ENCODING_HINT.to_owned());
        }
        let (path, query) = tail.split_once('?').unwrap_or((tail, ""));
        let (userinfo, hosts_text) = match authority.rsplit_once('@') {
            Some((userinfo, hosts)) => (Some(userinfo), hosts),
            None => (None, authority),
        };
        let login = userinfo.map(parse_login).transpose()?;
        let tls = scheme.starts_with("rediss") || scheme.starts_with("valkeys");
        let mut options = QueryOptions::parse(query)?;
        let ca = options.take_path("ca")?;
        let certificate = match (options.take_path("cert")?, options.take_path("key")?) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return Err("cert= and key= need each other".to_owned()),
        };
        if !tls && (ca.is_some() || certificate.is_some()) {
            let option = if ca.is_some() { "ca=" } else { "cert=" };
            return Err(format!("{option} is for TLS: rediss://, rediss+sentinel://, rediss+cluster://"));
        }
        let mut segments = path.strip_prefix('/').unwrap_or_default().split('/');
        let (form, hosts, example) = match scheme.split_once('+') {
            None => (RedisForm::Single, vec![single_host(hosts_text)?], "redis://host:6379/0"),
            Some((_, "sentinel")) => {
                let service = decode(segments.next().unwrap_or_default())?;
                if service.is_empty() {
                    return Err("names no service; the form is redis+sentinel://host:port,host:port/service"
                        .to_owned());
                }
                let login = match (options.take("sentinel_user")?, options.take(SENTINEL_PASSWORD)?) {
                    (Some(_), None) => return Err("sentinel_user= needs sentinel_password=".to_owned()),
                    (user, password) => password.map(|password| Login { user, password }),
                };
                (
                    RedisForm::Sentinel { service, login },
                    host_list(hosts_text)?,
                    "redis+sentinel://host:port/service/0",
                )
            }
            Some(_) => (RedisForm::Cluster, host_list(hosts_text)?, "redis+cluster://host:port,host:port"),
        };
        options.reject_unknown()?;
        let database = match (segments.next().unwrap_or_default(), &form) {
            ("", _) => 0,
            (_, RedisForm::Cluster) => {
                return Err(format!("a cluster has no databases; the form is {example}"));
            }
            (number, _) => {
                number.parse().map_err(|_| format!("the database must be a number, as in {example}"))?
            }
        };
        if segments.next().is_some() {
            return Err(format!("has too many parts; the form is {example}"));
        }
        let redacted = without_passwords(scheme, userinfo, hosts_text, path, query);
        Ok(Self { form, hosts, login, database, tls, ca, certificate, redacted })
    }
}

/// The URL without its passwords. The rest is unchanged, so that parsing it again gives the same settings.
fn without_passwords(scheme: &str, userinfo: Option<&str>, hosts: &str, path: &str, query: &str) -> String {
    let login = userinfo.and_then(|userinfo| userinfo.split_once(':'));
    let login = login.map(|(user, _)| format!("{user}:{MASK}@")).unwrap_or_default();
    let mut url = format!("{scheme}://{login}{hosts}{path}");
    for (i, option) in query.split('&').filter(|option| !option.is_empty()).enumerate() {
        url.push(if i == 0 { '?' } else { '&' });
        match option.split_once('=') {
            Some((SENTINEL_PASSWORD, _)) => url.extend([SENTINEL_PASSWORD, "=", MASK]),
            _ => url += option,
        }
    }
    url
}

fn parse_login(userinfo: &str) -> Result<Login, InvalidUrlReason> {
    let (user, password) = userinfo
        .split_once(':')
        .ok_or("has a user without a password; write user:password@, or :password@ for the default user")?;
    let (user, password) = (decode(user)?, decode(password)?);
    if password.is_empty() {
        return Err("has an empty password; omit user:password@ if there is none".to_owned());
    }
    Ok(Login { user: Some(user).filter(|user| !user.is_empty()), password })
}

fn single_host(text: &str) -> Result<Endpoint, InvalidUrlReason> {
    if text.contains(',') {
        return Err("names several hosts, which is for redis+sentinel:// and redis+cluster://".to_owned());
    }
    let has_port = text.rsplit_once(']').map_or(text, |(_, port)| port).contains(':');
    if has_port || text.is_empty() {
        return parse_host(text, "the host must be a name or an address, with :port or without");
    }
    parse_host(&format!("{text}:{DEFAULT_PORT}"), "the host must be a name or an address, IPv6 in brackets")
}

fn host_list(text: &str) -> Result<Vec<Endpoint>, InvalidUrlReason> {
    text.split(',')
        .map(|text| parse_host(text, "must be host:port, or several of them separated by commas"))
        .collect()
}

fn parse_host(text: &str, problem: &str) -> Result<Endpoint, InvalidUrlReason> {
    let endpoint = Endpoint::parse("host", text).map_err(|_| problem.to_owned())?;
    if endpoint.port() == 0 || endpoint.is_wildcard() {
        return Err("must be an address to connect to, with a port other than 0".to_owned());
    }
    Ok(endpoint)
}

/// The options after the `?`. [`take`](Self::take) removes them, so that unknown ones remain.
struct QueryOptions {
    remaining: Vec<(String, String)>,
    /// There is an option with a password. An unknown option may be a part of that password, after an `&` in it.
    has_password: bool,
}

impl QueryOptions {
    fn parse(query: &str) -> Result<Self, InvalidUrlReason> {
        let mut options: Vec<(String, String)> = Vec::new();
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            options.push((name.to_owned(), decode(value)?));
        }
        let has_password = options.iter().any(|(name, _)| name == SENTINEL_PASSWORD);
        Ok(Self { remaining: options, has_password })
    }

    fn take(&mut self, name: &str) -> Result<Option<String>, InvalidUrlReason> {
        let Some(at) = self.remaining.iter().position(|(other, _)| other == name) else { return Ok(None) };
        let value = self.remaining.remove(at).1;
        if self.remaining.iter().any(|(other, _)| other == name) {
            return Err(format!("has {name:?} twice"));
        }
        if value.is_empty() { Err(format!("{name}= is empty")) } else { Ok(Some(value)) }
    }

    /// Takes an option that is a file path. Rejects the file's content in its place, because paths appear in logs and
    /// errors, and the content may be a private key.
    fn take_path(&mut self, name: &str) -> Result<Option<PathBuf>, InvalidUrlReason> {
        match self.take(name)? {
            Some(value) if pem::is_content(&value) => {
                Err(format!("{name}= is the text of a file; it must be the path of one"))
            }
            value => Ok(value.map(PathBuf::from)),
        }
    }

    fn reject_unknown(self) -> Result<(), InvalidUrlReason> {
        match self.remaining.first() {
            None => Ok(()),
            Some((name, _)) if self.has_password && name != SENTINEL_PASSWORD => {
                Err("has an unknown option; an & in a password must be written as %26".to_owned())
            }
            Some((name, _)) => Err(format!(
                "unknown option {}; there are ca=, cert= and key= with TLS, sentinel_user= and sentinel_password= with sentinels, and replicas= and allow_loss= for a store",
                shortened(name)
            )),
        }
    }
}

/// Decodes percent-encoding. A plus sign is not a space.
fn decode(text: &str) -> Result<String, InvalidUrlReason> {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2).ok_or(ENCODING_HINT)?;
        if !code.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(ENCODING_HINT.to_owned());
        }
        bytes.push(u8::from_str_radix(code, 16).map_err(|_| ENCODING_HINT)?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).map_err(|_| "is not UTF-8 when decoded".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::MembershipUrl;

    fn parsed(text: &str) -> RedisUrl {
        match text.parse() {
            Ok(MembershipUrl::Redis(url)) => url,
            other => panic!("{text}: {other:?}"),
        }
    }

    fn hosts(url: &RedisUrl) -> Vec<String> {
        url.hosts.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn one_server() {
        let url = parsed("redis://localhost");
        assert!(hosts(&url) == ["localhost:6379"] && url.login.is_none() && url.database == 0 && !url.tls);
        let url = parsed("rediss://ann:p%40%3A%2Fs+%25@[::1]:7/3?ca=/etc/my%20ca.pem");
        let login = url.login.as_ref().unwrap();
        assert_eq!((login.user.as_deref(), login.password.as_str()), (Some("ann"), "p@:/s+%"));
        assert!(hosts(&url) == ["[::1]:7"] && url.database == 3 && url.tls);
        assert_eq!(url.ca, Some("/etc/my ca.pem".into()));
        let url = parsed("rediss://h?cert=/my%20cert.pem&key=/my.key");
        assert_eq!(url.certificate, Some(("/my cert.pem".into(), "/my.key".into())));
        assert_eq!(hosts(&parsed("redis://[::1]")), ["[::1]:6379"]);
        assert_eq!(parsed("redis://:only@h/").login.unwrap().user, None);
    }

    #[test]
    fn sentinels() {
        let url = parsed("redis+sentinel://a:b@h:1,i:2/my%2Fservice/4?sentinel_user=c&sentinel_password=d");
        assert!(hosts(&url) == ["h:1", "i:2"] && url.database == 4 && !url.tls);
        let RedisForm::Sentinel { service, login: Some(login) } = &url.form else { panic!("{url}") };
        assert_eq!(
            (service.as_str(), login.user.as_deref(), login.password.as_str()),
            ("my/service", Some("c"), "d")
        );
        let url = parsed("rediss+sentinel://h:1/s?ca=x");
        assert!(url.tls && url.ca.is_some() && matches!(url.form, RedisForm::Sentinel { login: None, .. }));
    }

    #[test]
    fn a_cluster() {
        let url = parsed("redis+cluster://a:b@h:1,i:2");
        assert!(hosts(&url) == ["h:1", "i:2"] && url.login.is_some() && !url.tls);
        assert!(matches!(url.form, RedisForm::Cluster));
        assert!(parsed("rediss+cluster://h:1/?ca=x").tls);
    }

    #[test]
    fn errors_contain_the_reason_but_no_password() {
        for (text, reason) in [
            ("redis://", "the host must"),
            ("redis://ann:canary-s3cret@", "the host must"),
            ("redis://h:0", "other than 0"),
            ("redis://0.0.0.0", "to connect to"),
            ("redis://user:canary-s3cret", "the host must"),
            ("redis://::1", "the host must"),
            ("redis://h,i", "redis+sentinel://"),
            ("redis://ann@h", "without a password"),
            ("redis://ann:@h", "empty password"),
            ("redis://:s3/cret@h", "%2F"),
            ("redis://:s3?cret@h", "%3F"),
            ("redis://:s3#cret@h", "%23"),
            ("redis://:s3%cret@h", "%25"),
            ("redis://:s3%ffcret@h", "UTF-8"),
            ("redis://h/canary-s3cret", "must be a number"),
            ("redis://h/-1", "must be a number"),
            ("redis://h/1/2", "too many parts"),
            ("redis://h?protocol=resp3", "\"protocol\""),
            ("redis://h?ca=x", "rediss://"),
            ("rediss://h?ca=", "ca= is empty"),
            ("rediss://h?ca=x&ca=y", "twice"),
            ("rediss://h?cert=x", "need each other"),
            ("redis://h?cert=x&key=y", "rediss://"),
            ("rediss://h#insecure", "always verified"),
            ("rediss://h?sentinel_password=canary-s3cret", "\"sentinel_password\""),
            ("redis+sentinel://h:1", "service"),
            ("redis+sentinel://h:1/", "service"),
            ("redis+sentinel://h/s", "host:port"),
            ("redis+sentinel:///s", "host:port"),
            ("redis+sentinel://h:1,/s", "host:port"),
            ("redis+sentinel://h:1/s/x", "must be a number"),
            ("redis+sentinel://h:1/s?sentinel_user=x", "sentinel_password="),
            ("redis+sentinel://h:1/s?sentinel_password=x&s3cret", "%26"),
            ("redis+sentinel://h:1/s?sentinel_password=x&s3cret&s3cret", "%26"),
            ("rediss://h?cert=x&key=-----BEGIN PRIVATE KEY-----%0As3cret", "key= is the text of a file"),
            ("rediss://h?cert=x&key=-----BEGIN+PRIVATE+KEY-----%0As3cret", "key= is the text of a file"),
            ("redis+cluster://h", "host:port"),
            ("redis+cluster://h:1/0", "no databases"),
            ("redis+unix://h:1", "unknown scheme"),
        ] {
            let error = text.parse::<MembershipUrl>().unwrap_err();
            assert!(error.message().starts_with("membership="), "{text}: {error}");
            assert!(error.message().contains(reason), "{text}: {error}");
            assert!(!format!("{error:?}").contains("s3"), "{error:?}");
        }
    }

    #[test]
    fn errors_name_the_argument_that_had_the_url() {
        assert_eq!(RedisUrl::new("storage", "redis://h/3").unwrap(), parsed("redis://h/3"));
        for text in ["redis://ann:canary-s3cret@h:0", "redis:/canary-s3cret", "gossip://canary-s3cret", ""] {
            let error = RedisUrl::new("storage", text).unwrap_err();
            assert!(error.message().starts_with("storage="), "{text}: {error}");
            assert!(!error.message().contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn displayed_urls_contain_no_password() {
        for (text, redacted) in [
            ("redis://ann:canary-s3cret@localhost/0", "redis://ann:***@localhost/0"),
            ("rediss://:canary-s3cret@h:1?ca=x", "rediss://:***@h:1?ca=x"),
            (
                "redis+sentinel://a:canary-s3cret@h:1,i:2/s/0?sentinel_password=canary-s3cret&sentinel_user=c",
                "redis+sentinel://a:***@h:1,i:2/s/0?sentinel_password=***&sentinel_user=c",
            ),
            ("redis+cluster://a:canary-s3cret@h:1,i:2", "redis+cluster://a:***@h:1,i:2"),
            ("redis://a%40b%2F:canary-s3cret@h:1", "redis://a%40b%2F:***@h:1"),
        ] {
            let url = parsed(text);
            assert_eq!(url.to_string(), redacted);
            assert_eq!(format!("{url:?}"), redacted);
            assert_eq!(parsed(redacted).login.unwrap().user, url.login.unwrap().user);
        }
    }
}
