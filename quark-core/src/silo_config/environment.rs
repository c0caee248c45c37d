//! Settings from environment variables. Those of `store_choice` always count, and the others if the program opts in.

use std::env;
use std::path::Path;

use super::SiloConfig;
use super::store_choice::choose_store;
use crate::tls::Tls;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

/// The value of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    /// A string.
    Text(String),
    /// An integer.
    Number(u64),
    /// A boolean.
    Flag(bool),
}

#[derive(Clone, Copy)]
enum Kind {
    Text,
    Number,
    Flag,
}

/// The settings, whose variables are `QUARK_SILO_ID` and so on. `QUARK_PORT` must never be one of them: Kubernetes sets
/// it if there is a service called `quark`.
const SETTINGS: [(&str, Kind); 15] = [
    ("silo_id", Kind::Text),
    ("membership", Kind::Text),
    ("cluster", Kind::Text),
    ("listen", Kind::Text),
    ("advertise", Kind::Text),
    ("http", Kind::Text),
    ("storage", Kind::Text),
    ("transport", Kind::Text),
    ("zone", Kind::Text),
    ("tls_authority", Kind::Text),
    ("tls_certificate", Kind::Text),
    ("tls_key", Kind::Text),
    ("virtual_nodes", Kind::Number),
    ("min_silos", Kind::Number),
    ("allow_plaintext", Kind::Flag),
];

fn variable(name: &str) -> String {
    format!("QUARK_{}", name.to_uppercase())
}

/// Returns the value of an environment variable, unless it is empty. Blanks and quotes around it are removed, because
/// files of variables, as for `docker run --env-file`, keep them.
///
/// # Errors
/// `INVALID_ARGUMENT` naming the variable if its value cannot be used.
pub fn variable_text(variable: &str) -> Result<Option<String>> {
    let Some(given) = env::var_os(variable) else { return Ok(None) };
    let Some(given) = given.to_str() else {
        return Err(Error::invalid(variable, given, "is not valid Unicode"));
    };
    let trimmed = given.trim();
    let unquoted = ['"', '\''].into_iter().find_map(|quote| trimmed.strip_prefix(quote)?.strip_suffix(quote));
    let text = unquoted.unwrap_or(trimmed);
    // A store may exist under the name with the blank. The file without it would be another, empty store.
    if text != given && given.strip_prefix("sqlite:").is_some_and(|file| Path::new(file).exists()) {
        return Err(Error::invalid(variable, given, "names a file that ends with a blank; rename the file"));
    }
    Ok((!text.is_empty()).then(|| text.to_owned()))
}

/// Returns the settings whose environment variables are set and not empty, with their names.
///
/// # Errors
/// `INVALID_ARGUMENT` naming the variable whose value cannot be used.
pub fn settings_from_env() -> Result<Vec<(&'static str, Setting)>> {
    let value = |(name, kind): (&'static str, Kind)| {
        let variable = variable(name);
        let text = match variable_text(&variable) {
            Ok(text) => text?,
            Err(error) => return Some(Err(error)),
        };
        let setting = match kind {
            Kind::Text => Some(Setting::Text(text.clone())),
            Kind::Number => text.trim().parse().ok().map(Setting::Number),
            Kind::Flag => match text.trim().to_lowercase().as_str() {
                "1" | "true" | "yes" | "on" => Some(Setting::Flag(true)),
                "0" | "false" | "no" | "off" => Some(Setting::Flag(false)),
                _ => None,
            },
        };
        let wanted =
            if matches!(kind, Kind::Flag) { "must be true or false" } else { "must be a whole number" };
        Some(setting.map(|setting| (name, setting)).ok_or_else(|| Error::invalid(&variable, text, wanted)))
    };
    SETTINGS.into_iter().filter_map(value).collect()
}

impl SiloConfig {
    /// Creates a configuration from environment variables such as `QUARK_SILO_ID` and `QUARK_MEMBERSHIP`;
    /// docs/reference/settings.md lists them. Other settings have their defaults, and a missing id is generated.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the variable that cannot be used.
    pub fn from_env() -> Result<Self> {
        let mut config = Self::new(SiloId::new_client());
        config.silo_id = config.read_env()?.unwrap_or_else(SiloId::generate);
        Ok(config)
    }

    /// Changes the settings whose environment variables are set, except the id, which is returned. Without any
    /// membership, a database in `QUARK_STORAGE` becomes that.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the variable that cannot be used, or that names another cluster than this configuration.
    pub fn read_env(&mut self) -> Result<Option<SiloId>> {
        self.read_env_beside(&mut None)
    }

    /// The same for a program that may have named a store. `storage` becomes the one that is chosen. Not a stable interface.
    ///
    /// # Errors
    /// Also if the variable names another store.
    #[doc(hidden)]
    pub fn read_env_beside(&mut self, storage: &mut Option<String>) -> Result<Option<SiloId>> {
        let (mut id, mut tls) = (None, [None, None, None]);
        for (name, setting) in settings_from_env()? {
            let named =
                |error: Error| Error::new(error.kind(), format!("{}: {}", variable(name), error.message()));
            match (name, setting) {
                ("silo_id", Setting::Text(text)) => id = Some(SiloId::new(text).map_err(named)?),
                ("tls_authority", Setting::Text(file)) => tls[0] = Some(file),
                ("tls_certificate", Setting::Text(file)) => tls[1] = Some(file),
                ("tls_key", Setting::Text(file)) => tls[2] = Some(file),
                (name, setting) => self.apply(name, setting).map_err(named)?,
            }
        }
        if let Some(tls) = tls_of(tls)? {
            self.transport.tls = Some(tls);
        }
        *storage = self.adopt(choose_store(&[], &[self.source(storage.as_deref())], None)?)?;
        Ok(id)
    }

    fn apply(&mut self, name: &str, setting: Setting) -> Result<()> {
        match (name, setting) {
            ("membership", Setting::Text(url)) => self.membership = Some(url.parse()?),
            ("listen", Setting::Text(at)) => self.set_listen(Endpoint::parse(name, &at)?),
            ("advertise", Setting::Text(at)) => self.advertise = Some(Endpoint::parse(name, &at)?),
            ("http", Setting::Text(at)) => self.http = Some(Endpoint::parse(name, &at)?),
            ("transport", Setting::Text(names)) => self.transport.transport = names.parse()?,
            ("zone", Setting::Text(zone)) => self.zone = Some(zone),
            ("virtual_nodes", Setting::Number(number)) => {
                self.virtual_nodes = u32::try_from(number).unwrap_or(u32::MAX);
            }
            ("min_silos", Setting::Number(number)) => {
                self.timing.min_silos = usize::try_from(number).unwrap_or(usize::MAX);
            }
            ("allow_plaintext", Setting::Flag(allow)) => self.set_allow_plaintext(allow),
            _ => {}
        }
        Ok(())
    }
}

fn tls_of(files: [Option<String>; 3]) -> Result<Option<Tls>> {
    match files {
        [None, None, None] => Ok(None),
        [Some(authority), None, None] => Ok(Some(Tls::new(authority))),
        [Some(authority), Some(certificate), Some(key)] => {
            Ok(Some(Tls::new(authority).certificate(certificate, key)))
        }
        [None, ..] => Err(Error::invalid("QUARK_TLS_AUTHORITY", "", "is missing")),
        [_, None, _] => Err(Error::invalid("QUARK_TLS_CERTIFICATE", "", "is missing")),
        [_, _, None] => Err(Error::invalid("QUARK_TLS_KEY", "", "is missing")),
    }
}
