//! Certificate and key files as they occur in practice. A file is either read, or refused with instructions that do not
//! quote it.

use std::path::Path;

use base64::Engine as _;
use quark_certs::Issued;
use quark_core::{Tls, Transports};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair, SanType};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::tls::DAY;
use crate::tls::support::{Certificates, Host, not_made, refused, silo_identity, with};

/// Reads a file of `dev/testdata/pem`; its `make.sh` documents the content.
fn saved(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../dev/testdata/pem").join(name)).unwrap()
}

/// Variants of a text as produced by environment variables, editors, `cat` and shells.
fn forms(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    vec![
        (r"\n written as two characters", text.replace('\n', r"\n").into()),
        (r"\r\n written as four characters", text.replace('\n', r"\r\n").into()),
        ("spaces for line ends", text.replace('\n', " ").into()),
        ("no line ends", text.replace('\n', "").into()),
        ("CRLF", text.replace('\n', "\r\n").into()),
        ("CR", text.replace('\n', "\r").into()),
        ("indented", format!("    {}", text.replace('\n', "\n    ")).into()),
        ("a byte-order mark", format!("\u{feff}{text}").into()),
        ("UTF-16", utf16(&format!("\u{feff}{text}"))),
        ("UTF-16 without a byte-order mark", utf16(text)),
        ("no last newline", text.trim_end().into()),
    ]
}

#[tokio::test]
async fn files_work_with_any_line_ends_and_encodings() {
    let certificates = Certificates::new(Transports::HTTP2);
    let (certificate, key) = certificates.files(&silo_identity("a"), DAY);
    let b = Host::start("b", certificates.silo("b")).await;
    let files = [certificates.authority(), certificate, key];
    for file in &files {
        let good = std::fs::read_to_string(file).unwrap();
        for (form, bytes) in forms(&good) {
            std::fs::write(file, bytes).unwrap();
            let tls = Tls::new(&files[0]).certificate(&files[1], &files[2]);
            let a = Host::start("a", with(tls)).await;
            a.connect(&b).await.unwrap_or_else(|error| panic!("{}, {form}: {error}", file.display()));
        }
        std::fs::write(file, good).unwrap();
    }
}

#[tokio::test]
async fn either_every_authority_in_a_file_is_trusted_or_the_file_is_refused_with_the_place() {
    let (ours, theirs) = (Certificates::new(Transports::HTTP2), Certificates::new(Transports::HTTP2));
    let texts = [&theirs, &ours].map(|one| std::fs::read_to_string(one.authority()).unwrap());
    theirs.trust(&[&ours, &theirs]);
    let (a, b) = (Host::start("a", ours.silo("a")).await, Host::start("b", theirs.silo("b")).await);
    let joined = ours.authority().with_file_name("joined.pem");
    let (certificate, key) = ours.files(&silo_identity("c"), DAY);
    let c = || with(Tls::new(&joined).certificate(&certificate, &key));
    for first in forms(&texts[0]).into_iter().chain([("as it is", texts[0].clone().into())]) {
        for second in forms(&texts[1]) {
            std::fs::write(&joined, [first.1.clone(), second.1].concat()).unwrap();
            // Both authorities are trusted: one signed our certificates, the other those of the peer.
            let c = Host::start("c", c()).await;
            for other in [&a, &b] {
                c.connect(other).await.unwrap_or_else(|error| panic!("{}, {}: {error}", first.0, second.0));
            }
        }
    }
    let half = texts[1].split_at(300).0;
    let place = format!("line {}", texts[0].lines().count() + 1);
    for (damaged, problem) in [
        (half.to_owned(), "a part of the file is missing"),
        (texts[1].replacen("-----", "—--", 1), "is damaged"),
        (texts[1].replacen("\nM", "\n!", 1), "is damaged"),
    ] {
        std::fs::write(&joined, texts[0].clone() + &damaged).unwrap();
        let text = not_made("c", c());
        assert!(
            text.starts_with("tls.authority=") && text.contains(&place) && text.contains(problem),
            "{text}"
        );
    }
    // An incomplete certificate before a complete one.
    std::fs::write(&joined, half.to_owned() + "\n" + &texts[0]).unwrap();
    let text = not_made("c", c());
    assert!(text.contains("line 1 has no end"), "{text}");
    // A commented-out certificate is ignored.
    std::fs::write(&joined, texts[1].clone() + "# " + &texts[0].trim_end().replace('\n', "\n# ")).unwrap();
    let c = Host::start("c", c()).await;
    c.connect(&a).await.unwrap();
    refused(c.connect(&b).await);
}

/// A certificate for silo `c`, signed with the key of silo `a` and naming `a`'s certificate as issuer.
fn forged(key_of_a: &Path) -> Issued {
    let mut issuer = CertificateParams::default();
    issuer.distinguished_name.push(DnType::CommonName, "Quark");
    let key = KeyPair::from_pem(&std::fs::read_to_string(key_of_a).unwrap()).unwrap();
    let issuer = Issuer::new(issuer, key);
    let mut certificate = CertificateParams::default();
    certificate.subject_alt_names = vec![SanType::URI(silo_identity("c").uri().try_into().unwrap())];
    certificate.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate().unwrap();
    Issued { certificate: certificate.signed_by(&key, &issuer).unwrap().pem(), key: key.serialize_pem() }
}

#[tokio::test]
async fn a_silo_s_certificate_among_the_authorities_signs_for_nobody() {
    let certificates = Certificates::new(Transports::HTTP2);
    let (certificate_of_a, key_of_a) = certificates.files(&silo_identity("a"), DAY);
    let [a, authority] =
        [&certificate_of_a, &certificates.authority()].map(|path| std::fs::read_to_string(path).unwrap());
    // Simulates configuring a chain file as the authorities.
    let chain = certificates.authority().with_file_name("fullchain.pem");
    std::fs::write(&chain, a.clone() + &authority).unwrap();
    let (certificate, key) = certificates.files(&silo_identity("b"), DAY);
    Host::start("b", with(Tls::new(&chain).certificate(certificate, key))).await;
    let forged = forged(&key_of_a);
    for (shown, problem) in [
        (forged.certificate.clone(), "from an authority that is not trusted here"),
        (forged.certificate + &a, "signed by one that may not sign others"),
    ] {
        let (certificate, key) =
            certificates.put("c", &Issued { certificate: shown, key: forged.key.clone() });
        let text = not_made("c", with(Tls::new(&chain).certificate(certificate, key)));
        assert!(text.starts_with("tls.certificate=") && text.contains(problem), "{text}");
    }
    let text = not_made("a", with(Tls::new(&certificate_of_a).certificate(&certificate_of_a, &key_of_a)));
    assert!(text.starts_with("tls.authority=") && text.contains("it has no CA flag"), "{text}");
}

#[test]
fn an_unusable_file_is_refused_with_its_format_and_a_command_that_converts_it() {
    let certificates = Certificates::new(Transports::HTTP2);
    let (certificate, key) = certificates.files(&silo_identity("a"), DAY);
    let good = [certificates.authority(), certificate, key];
    let der = |name: &str| CertificateDer::from_pem_slice(&saved(name)).unwrap().to_vec();
    let key_der = PrivateKeyDer::from_pem_slice(&saved("authority.key")).unwrap().secret_der().to_vec();
    let base64 = |bytes: Vec<u8>| base64::engine::general_purpose::STANDARD.encode(bytes).into_bytes();
    let read = |file: usize| std::fs::read(&good[file]).unwrap();
    let (authority, own, private) = (0, 1, 2);
    for (file, bytes, problem) in [
        (private, saved("encrypted.key"), "is encrypted", "`openssl pkey -in "),
        (private, saved("encrypted-ec.key"), "is encrypted", "`openssl pkey -in "),
        (private, saved("openssh.key"), "OpenSSH", "`ssh-keygen -p -m PKCS8 -f "),
        (private, key_der.clone(), "a private key in DER", "`openssl pkey -inform der -in "),
        (private, saved("container.p12"), "PKCS #12", "`openssl pkcs12 -nodes -in "),
        (private, base64(saved("authority.key")), "base64 of a PEM file", "`base64 -d "),
        (private, read(own), "but a certificate", ""),
        (private, read(private)[..100].to_vec(), "a part of the file is missing", ""),
        (private, saved("authority.key"), "is not the one of this certificate", ""),
        (private, b"\n".to_vec(), "the file is empty", ""),
        (own, der("authority.pem"), "a certificate in DER", "`openssl x509 -inform der -in "),
        (own, read(private), "but a private key", ""),
        (own, read(authority), "the CA flag", ""),
        (own, saved("p521.pem"), "ECDSA P-521", "`openssl genpkey -algorithm EC "),
        (own, saved("rsa1024.pem"), "RSA with 1024 bits", "`openssl genpkey -algorithm EC "),
        (authority, saved("trusted.pem"), "certificate 1 (line 1) ", "`openssl x509` "),
        (authority, saved("container.p7b"), "PKCS #7", "`openssl pkcs7 -print_certs -in "),
        (authority, read(private), "but a private key", ""),
    ]
    .map(|(file, bytes, form, command)| (file, bytes, [form, command]))
    {
        let mut files = good.clone();
        files[file] = good[file].with_file_name("other file");
        std::fs::write(&files[file], &bytes).unwrap();
        let text = not_made("a", with(Tls::new(&files[0]).certificate(&files[1], &files[2])));
        assert!(text.contains(files[file].to_str().unwrap()), "the error names the file: {text}");
        assert!(problem.iter().all(|problem| text.contains(problem)), "{problem:?}: {text}");
    }
}

#[test]
fn no_message_repeats_what_stands_in_a_key_file() {
    let certificates = Certificates::new(Transports::HTTP2);
    let (certificate, key) = certificates.files(&silo_identity("a"), DAY);
    let good = std::fs::read_to_string(&key).unwrap();
    let said = |key: &Path| {
        let text = not_made("a", with(Tls::new(certificates.authority()).certificate(&certificate, key)));
        // Searches the message for parts of the key, both as text and as a list of byte values.
        for secret in
            good.lines().filter(|line| !line.starts_with('-')).flat_map(|line| line.as_bytes().windows(8))
        {
            let numbers = format!("{secret:?}");
            let text_of_it = String::from_utf8_lossy(secret);
            assert!(
                !text.contains(&*text_of_it) && !text.contains(numbers.trim_matches(['[', ']'])),
                "{text}"
            );
        }
        text
    };
    let one_line = good.replace('\n', r"\n");
    for damaged in [
        one_line.replace("-----END", "----END"),
        one_line.replacen("KEY-----", "KEY----", 1),
        one_line.replacen(r"\n", "!", 1),
        one_line[..one_line.len() / 2].to_owned(),
        one_line.replace("PRIVATE", "SECRET"),
        one_line.replace('-', ""),
        good.replace("-----BEGIN PRIVATE KEY-----\n", ""),
    ] {
        std::fs::write(&key, &damaged).unwrap();
        assert!(said(&key).starts_with("tls.key="));
    }
    // The key itself instead of its path, as PEM and as base64.
    for text in [&good, &one_line] {
        said(Path::new(text));
    }
    let digits: String = good.lines().filter(|line| !line.starts_with('-')).collect();
    let text = said(Path::new(&digits));
    assert!(text.contains("must be the path of one"), "{text}");
}

#[tokio::test]
async fn silos_trust_certificates_issued_by_an_existing_authority() {
    let certificates = Certificates::new(Transports::HTTP2);
    // The name of this authority has repeated parts, and some that are not UTF-8 strings.
    for (name, file) in [("authority.pem", "ca.pem"), ("authority.key", "ca.key")] {
        std::fs::write(certificates.authority().with_file_name(file), saved(name)).unwrap();
    }
    let a = Host::start("a", certificates.silo("a")).await;
    let b = Host::start("b", certificates.silo("b")).await;
    a.connect(&b).await.unwrap();
}
