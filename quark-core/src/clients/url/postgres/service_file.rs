//! Reads the options of a service from libpq's files. No error quotes a line, which may hold a password.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::{PostgresUrl, option_named};
use crate::types::error::shortened;

/// Where Debian, Red Hat and PostgreSQL's own build keep the system's file.
const SYSTEM_FOLDERS: [&str; 4] =
    ["/etc/postgresql-common", "/etc/sysconfig/pgsql", "/etc", "/usr/local/pgsql/etc"];

/// Searches the user's file, which is `given` or in `home`, and then the one in the `system`'s folder.
pub(super) fn options(
    service: &str,
    given: Option<String>,
    home: Option<&Path>,
    system: Option<String>,
) -> Result<PostgresUrl, String> {
    let given = given.map(PathBuf::from);
    let own = given.clone().or_else(|| Some(home?.join(".pg_service.conf")));
    let folders = system.as_deref().map_or(SYSTEM_FOLDERS.to_vec(), |folder| vec![folder]);
    let files: Vec<_> = own
        .into_iter()
        .chain(folders.iter().map(|folder| Path::new(folder).join("pg_service.conf")))
        .collect();
    let failed = |problem: String| format!("service={}: {problem}", shortened(&service));
    for file in &files {
        let found = match std::fs::read(file) {
            Ok(text) => section(&String::from_utf8_lossy(&text), service),
            Err(error) if error.kind() == ErrorKind::NotFound && Some(file) != given.as_ref() => continue,
            Err(error) => Err(error.to_string()),
        };
        if let Some(found) = found.map_err(|problem| failed(format!("{}: {problem}", file.display())))? {
            return Ok(found);
        }
    }
    let files: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
    Err(failed(format!("is defined in none of {}", files.join(", "))))
}

/// Reads the lines `name=value` after `[service]`. The first value of an option counts.
fn section(text: &str, service: &str) -> Result<Option<PostgresUrl>, String> {
    let heading = format!("[{service}]");
    let mut lines = (1..).zip(text.lines().map(str::trim));
    if !lines.any(|(_, line)| line.starts_with(&heading)) {
        return Ok(None);
    }
    let lines = lines.take_while(|(_, line)| !line.starts_with('['));
    let lines: Vec<_> = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).collect();
    let mut options = PostgresUrl::default();
    for (number, line) in lines.into_iter().rev() {
        let read = match line.split_once('=') {
            _ if line.starts_with("ldap") => Err("Quark cannot look up options in LDAP".to_owned()),
            Some(("service" | "servicefile", _)) => Err("a service cannot name another".to_owned()),
            Some((name, value)) if !name.contains(char::is_whitespace) => {
                options.set_spelled(name, value).map_err(|problem| {
                    let is_known = option_named(name).is_some() || name == "sslpassword";
                    if is_known { problem } else { "has an unknown option".to_owned() }
                })
            }
            _ => Err("must be name=value, without spaces around the =".to_owned()),
        };
        read.map_err(|problem| format!("line {number}: {problem}"))?;
    }
    Ok(Some(options))
}

#[cfg(test)]
mod tests {
    use quark_testbed::Folder;

    use super::*;

    fn resolved(url: &str, variables: &[(&str, &str)], home: &Folder) -> Result<String, String> {
        let variable = |name: &str| match variables.iter().find(|(of, _)| *of == name) {
            Some((_, value)) => Some((*value).to_owned()),
            None => (name == "PGSYSCONFDIR").then(|| home.path().display().to_string()),
        };
        let mut url = PostgresUrl::new("storage", url).unwrap().with_defaults(variable, Some(home.path()))?;
        url.0.retain(|name, _| !name.starts_with("service"));
        Ok(url.to_string())
    }

    #[test]
    fn a_service_comes_after_the_url_and_before_the_variables() {
        let home = Folder::new();
        home.file(
            ".pg_service.conf",
            "[other]\nuser=no\n\n[shop]\n# a comment\n host=own\nhost=second\nport=1\nsslmode=require\n[next]\nuser=no",
        );
        home.file("pg_service.conf", "[shop]\ndbname=no\n[all]\nhost=system");
        let given = home.file("given", "[shop]\nhost=given").display().to_string();
        for (url, variables, expected) in [
            ("service=shop port=2", &[("PGHOST", "no"), ("PGUSER", "ann")][..], "ann@own:2?sslmode=require"),
            ("postgres://", &[("PGSERVICE", "shop")], "own:1?sslmode=require"),
            ("service=all", &[("PGSERVICE", "shop")], "system?sslmode=prefer"),
            ("service=shop", &[("PGSERVICEFILE", &given)], "given?sslmode=prefer"),
        ] {
            assert_eq!(resolved(url, variables, &home).unwrap(), format!("postgresql://{expected}"));
        }
    }

    #[test]
    fn a_service_that_cannot_be_used_is_an_error_without_the_password() {
        let home = Folder::new();
        for (lines, said) in [
            ("[other]", "is defined in none of"),
            ("[shop]\npassword s3cret", "line 2: must be name=value"),
            ("[shop]\npassword:s3cret=", "line 2: has an unknown option"),
            ("[shop]\nsslmode=on", "must be one of"),
            ("[shop]\nservice=other", "cannot name another"),
            ("[shop]\nldap://h/s3cret?a=b", "LDAP"),
        ] {
            home.file(".pg_service.conf", lines);
            let error = resolved("service=shop", &[], &home).unwrap_err();
            assert!(error.contains(said) && !error.contains("s3cret"), "{error}");
        }
        let error = resolved("service=shop", &[("PGSERVICEFILE", "/no/such")], &home).unwrap_err();
        assert!(error.contains("/no/such: No such file"), "{error}");
    }
}
