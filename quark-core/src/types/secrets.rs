//! Decides what is a secret, for errors, logs, the bindings and the commands.
//!
//! A URL that has been parsed prints itself with `***` in place of its passwords. Any other string is shown only if
//! [`holds_secret`] finds nothing in it, because nobody knows where the password of a mistyped URL ends.

/// Stands for a password in a URL that is shown.
pub(crate) const MASK: &str = "***";

/// Returns true if a string may contain a password or a private key: as the login of a URL, as an option of a URL or of a
/// connection string, or as PEM. The string may be the `Debug` or `repr` form of any value. Not a stable interface.
#[doc(hidden)]
#[must_use]
pub fn holds_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    text.contains("-----BEGIN ")
        || has_password_option(&lower)
        || has_store_login(&lower)
        || has_login(&lower)
}

/// Finds `password=` and `pwd=`, also as the end of a longer name. PostgreSQL's names may have spaces and underscores anywhere.
fn has_password_option(text: &str) -> bool {
    let text = text.replace(|c: char| c.is_whitespace() || c == '_', "");
    let mut values = ["password=", "pwd="].into_iter().flat_map(|name| text.split(name).skip(1));
    values.any(|value| value.split(['&', '"', '\'']).next() != Some(MASK))
}

/// In the URL of a store, a password may have any unescaped character, so it reaches up to any later `@`.
fn has_store_login(text: &str) -> bool {
    let after = |scheme| Some(text.split_once(scheme)?.1.split_once(":/")?.1);
    let has_password = |rest: &str| rest.match_indices('@').any(|(at, _)| !is_masked(&rest[..at]));
    // Redis takes no user without a password, so what stands alone before the `@` is meant as the password.
    let of_redis = ["redis", "valkey"].into_iter().filter_map(after);
    let of_postgres = after("postgres").and_then(|rest| Some(&rest[rest.find(':')?..]));
    of_redis.chain(of_postgres).any(has_password)
}

/// Finds `scheme://user:password@` with any scheme, except in a static list, whose `id@host:port` look alike.
fn has_login(text: &str) -> bool {
    text.match_indices("://").filter(|(at, _)| !text[..*at].ends_with("static")).any(|(at, separator)| {
        let authority = text[at + separator.len()..].split(['/', ' ']).next().unwrap_or_default();
        authority.rsplit_once('@').is_some_and(|(login, _)| login.contains(':') && !is_masked(login))
    })
}

fn is_masked(login: &str) -> bool {
    login.strip_suffix(MASK).is_some_and(|user| user.ends_with(':'))
}

/// Returns true if the text contains only characters that are allowed in a URL scheme.
pub(crate) fn is_scheme(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

/// The scheme without the rest of the URL, or `…` if there is none.
pub(crate) fn scheme_only(text: &str) -> String {
    match text.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) {
        Some((scheme, _)) => format!("{scheme}://…"),
        None => "…".to_owned(),
    }
}

/// What may be shown of a string that was meant as a URL, and is none. Any login or unknown option may be a password.
pub(crate) fn mistyped_url(text: &str) -> String {
    let has_options = text.split(['?', '&']).skip(1).any(|option| !option.starts_with("seed="));
    if has_options || text.contains('@') || text.to_lowercase().contains("password") || holds_secret(text) {
        scheme_only(text)
    } else {
        text.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_found_in_every_form_of_address() {
        for text in [
            "redis://:S3cret@h",
            "rediss+cluster://ann:S3cret@h:1,i:2",
            "valkeys://ann:S3 /cret@h",
            "redis://S3cret@h",
            "redis:/ann:S3cret@h",
            "valkey+sentinel://h:1/s?sentinel_password=S3cret",
            "postgres://ann:S3cret@h",
            "postgresql+psycopg://ann@project:S3/cret@h/shop",
            "postgresql://?user=ann&password=S3cret",
            "postgresql://h/shop?sslpassword=S3cret",
            "postgresql://h/shop?password=***S3cret",
            "jdbc:postgresql://h/shop?user=ann&password=S3cret",
            "host=db password = 'S3 cret'",
            "Server=db;User Id=ann;Password=S3cret",
            "Server=db;Pwd=S3cret",
            "mysql://ann:S3cret@h/shop",
            "['redis://ann:S3cret@h', 'redis://bob:***@h']",
            "-----BEGIN PRIVATE KEY-----\nS3cret",
        ] {
            assert!(holds_secret(text), "{text}");
        }
    }

    #[test]
    fn an_address_without_a_password_is_no_secret() {
        for text in [
            "redis://h:1",
            "redis://ann:***@h/0",
            "\"redis+sentinel://h:1/s?sentinel_password=***\"",
            "redis+sentinel://h:1/s?sentinel_password=***&sentinel_user=ann",
            "postgresql://ann@h:5432/shop?require_auth=password&passfile=/etc/pgpass",
            "postgresql://ann:***@h:5432/shop",
            "host=db user=ann",
            "static://a@h:1,b:c@h:2",
            "gossip://127.0.0.1:1?seed=h:2",
            "sqlite:///var/a:b@c.db",
            "https://example.org:8080/@ann",
            "ann@example.org",
        ] {
            assert!(!holds_secret(text), "{text}");
        }
    }
}
