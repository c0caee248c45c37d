//! Keeps the passwords in membership URLs out of errors and logs.

use super::is_scheme;

/// The scheme without the rest of the URL, or `…` if there is none.
pub(super) fn scheme_only(text: &str) -> String {
    match text.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) {
        Some((scheme, _)) => format!("{scheme}://…"),
        None => "…".to_owned(),
    }
}

/// The text, or only its scheme if it may contain a password.
pub(super) fn redacted(text: &str) -> String {
    let has_options = text.split(['?', '&']).skip(1).any(|option| !option.starts_with("seed="));
    if has_options || text.contains('@') || text.to_lowercase().contains("password") {
        scheme_only(text)
    } else {
        text.to_owned()
    }
}

/// The URL without its passwords. The rest is unchanged, so that parsing it again gives the same settings.
pub(super) fn redacted_redis_url(
    scheme: &str,
    userinfo: Option<&str>,
    hosts: &str,
    path: &str,
    query: &str,
) -> String {
    let mut redacted = format!("{scheme}://");
    if let Some((user, _)) = userinfo.and_then(|userinfo| userinfo.split_once(':')) {
        redacted += &format!("{user}:***@");
    }
    redacted += hosts;
    redacted += path;
    for (i, option) in query.split('&').filter(|option| !option.is_empty()).enumerate() {
        redacted.push(if i == 0 { '?' } else { '&' });
        redacted += if option.starts_with("sentinel_password=") { "sentinel_password=***" } else { option };
    }
    redacted
}
