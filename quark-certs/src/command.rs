//! The command `quark certs`. Takes its arguments and returns the text to print.

use std::path::PathBuf;

use quark_core::Identity;
use time::Duration;

use crate::Folder;

/// The help text.
pub const HELP: &str = "\
Certificates for development. The folder (certs, unless --dir names another) holds an
authority and the certificates that it has issued. To use your own authority, put it there as
ca.pem and ca.key.

  quark certs ca                create the authority: ca.pem for all silos and clients, and ca.key,
                                which must stay secret
  quark certs silo ID...        create <ID>.pem and <ID>.key for a silo
  quark certs client NAME...    the same for a client
  quark certs rotate            create a new authority; ca.pem then holds it and the old one
  quark certs retire            remove the old authorities from ca.pem

  --dir FOLDER       the folder (default certs)
  --cluster NAME     the cluster (default quark)
  --days N           the validity in days (default 90; 3650 for an authority)

To renew a certificate, create it again. Silos and clients load changed files when they open a
link, at most once a second. To replace the authority: rotate, distribute the new ca.pem, create
all certificates again, then retire, and distribute ca.pem once more.
";

/// The reason why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// The arguments are invalid.
    Usage(String),
    /// The command could not be carried out.
    Failed(String),
}

/// Runs a command. Returns its output.
///
/// # Errors
/// A description of the problem.
pub fn run(arguments: &[String]) -> Result<String, Failure> {
    let Some(wanted) = Wanted::parse(arguments).map_err(Failure::Usage)? else { return Ok(HELP.to_owned()) };
    wanted.run().map_err(Failure::Failed)
}

/// A parsed command.
struct Wanted {
    folder: Folder,
    days: Option<i64>,
    action: Action,
}

enum Action {
    Create,
    Rotate,
    Retire,
    Issue(Vec<Identity>),
}

impl Wanted {
    /// Parses the arguments. Returns `None` if only the help is requested.
    fn parse(arguments: &[String]) -> Result<Option<Self>, String> {
        let mut words = Vec::new();
        let (mut folder, mut cluster, mut days) = (PathBuf::from("certs"), "quark".to_owned(), None);
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("{argument} needs a value"));
            match argument.as_str() {
                "--dir" => folder = value()?.into(),
                "--cluster" => cluster.clone_from(value()?),
                "--days" => days = Some(whole_days(value()?)?),
                "--help" | "-h" => return Ok(None),
                option if option.starts_with('-') => return Err(format!("{option}: unknown option")),
                word => words.push(word),
            }
        }
        let all = |make: &dyn Fn(&str) -> quark_core::Result<Identity>, names: &[&str]| {
            let identities = names.iter().map(|name| make(name)).collect::<quark_core::Result<_>>();
            identities.map(Action::Issue).map_err(|error| error.message().to_owned())
        };
        let action = match words[..] {
            [] => return Ok(None),
            ["ca"] => Action::Create,
            ["rotate"] => Action::Rotate,
            ["retire"] => Action::Retire,
            ["silo" | "client"] => return Err("needs the id of a silo, or a name for a client".to_owned()),
            ["silo", ref ids @ ..] => all(&|id| Identity::silo(&cluster, id), ids)?,
            ["client", ref names @ ..] => all(&|name| Identity::client(&cluster, name), names)?,
            [word, ..] => return Err(format!("{word}: must be ca, silo ID, client NAME, rotate or retire")),
        };
        Ok(Some(Self { folder: Folder::new(folder), days, action }))
    }

    fn run(self) -> Result<String, String> {
        let Self { folder, days, action } = self;
        let (authority_days, days) = (Duration::days(days.unwrap_or(3650)), days.unwrap_or(90));
        let trusted = folder.authority();
        let trusted = trusted.display();
        match action {
            Action::Create => folder.create(authority_days).map(|()| format!("created {trusted}\n")),
            Action::Rotate => folder.rotate(authority_days).map(|count| {
                format!("{trusted} trusts {count} authorities; create the certificates again\n")
            }),
            Action::Retire => folder
                .retire()
                .map(|count| format!("{trusted} trusts the newest authority only; {count} dropped\n")),
            Action::Issue(identities) => identities
                .iter()
                .map(|identity| {
                    let (certificate, key) = folder.issue(identity, Duration::days(days))?;
                    Ok(format!("{} and {}: {identity}, {days} days\n", certificate.display(), key.display()))
                })
                .collect(),
        }
    }
}

fn whole_days(text: &str) -> Result<i64, String> {
    let days = text.parse().ok().filter(|days| (1..=36_500).contains(days));
    days.ok_or_else(|| format!("--days={text}: must be 1 to 36,500"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(words: &str) -> String {
        let words: Vec<_> = words.split_whitespace().map(str::to_owned).collect();
        match run(&words) {
            Err(Failure::Usage(problem)) => problem,
            other => panic!("{words:?}: {other:?}"),
        }
    }

    #[test]
    fn invalid_arguments_are_reported() {
        for (words, problem) in [
            ("silo", "needs the id"),
            ("sil a", "sil: must be ca"),
            ("ca --days 0", "--days=0: must be 1 to 36,500"),
            ("ca --dir", "--dir needs a value"),
            ("ca --force", "--force: unknown option"),
            ("silo client:1", "is that of a client"),
            ("silo a --cluster a:b", "cluster="),
        ] {
            assert!(usage(words).contains(problem), "{words}: {}", usage(words));
        }
    }

    /// A folder that is deleted on drop.
    struct Place(PathBuf);

    impl Place {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("quark-certs-{name}-{}", std::process::id()));
            std::fs::create_dir_all(&path).unwrap();
            Self(path)
        }

        fn put(&self, name: &str, bytes: impl AsRef<[u8]>) {
            std::fs::write(self.0.join(name), bytes).unwrap();
        }

        fn certs(&self, words: &str) -> Result<String, String> {
            let words = words.split_whitespace().chain(["--dir", self.0.to_str().unwrap()]);
            run(&words.map(str::to_owned).collect::<Vec<_>>()).map_err(|failure| match failure {
                Failure::Failed(problem) | Failure::Usage(problem) => problem,
            })
        }
    }

    impl Drop for Place {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    #[test]
    fn a_key_that_does_not_belong_to_the_authority_signs_nothing() {
        let (place, other) = (Place::new("pair"), Place::new("other"));
        place.certs("ca").unwrap();
        other.certs("ca").unwrap();
        place.put("ca.key", std::fs::read(other.0.join("ca.key")).unwrap());
        for words in ["silo a", "retire"] {
            let problem = place.certs(words).unwrap_err();
            assert!(problem.contains("ca.key: is the key of no authority in"), "{problem}");
        }
        assert!(!place.0.join("a.pem").exists());
        // A silo's certificate is not an authority, even with its key.
        other.certs("silo a").unwrap();
        for (from, to) in [("a.pem", "ca.pem"), ("a.key", "ca.key")] {
            place.put(to, std::fs::read(other.0.join(from)).unwrap());
        }
        let problem = place.certs("silo b").unwrap_err();
        assert!(problem.contains("certificate 1 (line 1)") && problem.contains("no CA flag"), "{problem}");
        // The key alone is enough for an authority that `quark certs` created.
        std::fs::remove_file(other.0.join("ca.pem")).unwrap();
        other.certs("silo a").unwrap();
    }

    #[test]
    fn an_existing_authority_is_kept_and_the_one_with_the_key_is_the_newest() {
        let saved = include_bytes!("../../dev/testdata/pem/authority.pem");
        let place = Place::new("kept");
        place.put("ca.pem", saved);
        assert!(place.certs("ca").unwrap_err().contains("ca.pem exists"));
        assert!(place.certs("rotate").unwrap().contains("trusts 2 authorities"));
        // A user may join the certificates by hand, in another order and without a line break in between.
        let both = std::fs::read_to_string(place.0.join("ca.pem")).unwrap();
        let second = both.rfind("-----BEGIN").unwrap();
        let (newest, old) = both.split_at(second);
        place.put("ca.pem", old.trim_end().to_owned() + newest);
        assert!(place.certs("retire").unwrap().contains("1 dropped"));
        assert_eq!(std::fs::read_to_string(place.0.join("ca.pem")).unwrap(), newest);
    }

    #[test]
    fn an_authority_s_key_in_another_form_is_refused_with_the_command_that_converts_it() {
        let place = Place::new("forms");
        place.put("ca.pem", include_bytes!("../../dev/testdata/pem/authority.pem"));
        for key in [
            &include_bytes!("../../dev/testdata/pem/encrypted.key")[..],
            include_bytes!("../../dev/testdata/pem/ec.key"),
        ] {
            place.put("ca.key", key);
            let problem = place.certs("silo a").unwrap_err();
            assert!(problem.contains("ca.key: ") && problem.contains("`openssl pkey -in "), "{problem}");
        }
    }

    #[test]
    fn no_silo_s_name_leads_out_of_the_folder_or_overwrites_the_authority() {
        let place = std::env::temp_dir().join(format!("quark-certs-{}", std::process::id()));
        let folder = Folder::new(&place);
        folder.create(Duration::days(1)).unwrap();
        assert!(folder.create(Duration::days(1)).unwrap_err().contains("exists"));
        for id in ["../a", "..", "a/b", "."] {
            let (certificate, key) =
                folder.issue(&Identity::silo("quark", id).unwrap(), Duration::days(1)).unwrap();
            assert_eq!([certificate.parent(), key.parent()], [Some(&*place); 2], "{id}");
        }
        assert!(folder.issue(&Identity::silo("quark", "ca").unwrap(), Duration::days(1)).is_err());
        std::fs::remove_dir_all(place).unwrap();
    }
}
