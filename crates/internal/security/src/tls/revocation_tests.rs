//! Revocation with CRLs from OpenSSL (`tests/stores/revocation/make.sh`).

use std::cell::Cell;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::HandshakeKind;
use rustls::pki_types::UnixTime;

use super::crl::Crl;
use super::path::Trust;
use super::tests::meet;
use super::*;
use crate::certificate::Role;

const NOW: i64 = 2_000_000_000;
const OK: &str = "ok";
const REVOKED: &str = "it is revoked by the CRL of";
const UNKNOWN: &str = "has no CRL for it";

/// The PEM blocks with these names, which are separated by blanks.
fn pem(names: &str) -> String {
    let text = include_str!("../../tests/stores/revocation/all.pem");
    let find = |name: &str| {
        text.split("name: ").find_map(|entry| entry.strip_prefix(name)?.strip_prefix('\n')).expect(name)
    };
    names.split_whitespace().map(find).collect()
}

fn der(name: &str) -> Vec<u8> {
    STANDARD.decode(pem(name).lines().filter(|line| !line.starts_with('-')).collect::<String>()).unwrap()
}

/// A list whose signature has a wrong bit.
fn forged(name: &str) -> Vec<u8> {
    let mut list = der(name);
    *list.last_mut().unwrap() ^= 1;
    list
}

/// A CRL file in a directory of its own.
struct CrlFile {
    dir: tempfile::TempDir,
    writes: Cell<u64>,
}

impl CrlFile {
    fn new(contents: impl AsRef<[u8]>) -> CrlFile {
        let file = CrlFile { dir: tempfile::tempdir().unwrap(), writes: Cell::new(0) };
        file.write(contents);
        file
    }

    fn path(&self) -> String {
        self.dir.path().join("crl").display().to_string()
    }

    /// Each write gets another modification time, however coarse the clock is.
    fn write(&self, contents: impl AsRef<[u8]>) {
        std::fs::write(self.path(), contents).unwrap();
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(self.writes.replace(self.writes.get() + 1));
        std::fs::File::options().write(true).open(self.path()).unwrap().set_modified(time).unwrap();
    }
}

fn trusting(trust: &str, location: &str) -> Result<Trust, String> {
    let store = TrustStore(trust.split(' ').map(der).collect());
    let mut trust = Trust::new(&store);
    trust.revocations =
        RevocationLists::load(&|_| Some(location.to_owned()), &store).map_err(|error| error.to_string())?;
    Ok(trust)
}

fn verdict(trust: &Trust, chain: &str) -> String {
    let chain: Vec<CertificateDer<'_>> = chain.split(' ').map(|name| der(name).into()).collect();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.unsigned_abs()));
    let algorithms = whole_provider().signature_verification_algorithms.all;
    let verified = trust.verify((&chain[0], &chain[1..]), Role::Client, now, algorithms);
    verified.map_or_else(|error| format!("{error:?}"), |_| OK.to_owned())
}

fn reload(trust: &Trust, now: i64) -> CrlReport {
    let mut report = CrlReport::default();
    trust.revocations.as_ref().unwrap().reload_into(&mut report, now);
    report
}

#[test]
fn every_certificate_of_a_path_needs_a_current_crl_of_its_issuer() {
    for (trust, lists, chain, expected) in [
        ("root", "none", "bob", OK),
        ("root", "no-bob", "alice", OK),
        ("root", "no-bob", "bob", REVOKED),
        ("root", "version-1", "bob", REVOKED),
        ("root", "version-1", "alice", OK),
        ("root", "none no-bob", "bob", REVOKED),
        ("root", "expired", "alice", "has expired"),
        ("root", "expired none", "alice", OK),
        ("root", "expired none", "bob", REVOKED),
        ("root", "of-middle", "alice", UNKNOWN),
        // An intermediate CA.
        ("root", "none of-middle", "carol middle", OK),
        ("root", "no-alice of-middle", "carol middle", OK),
        ("root", "none no-carol", "carol middle", REVOKED),
        ("root", "no-middle of-middle", "carol middle", REVOKED),
        ("root", "none", "carol middle", UNKNOWN),
        ("root", "of-middle", "carol middle", UNKNOWN),
        ("middle", "of-middle", "carol", OK),
        ("root middle", "no-middle of-middle", "carol middle", REVOKED),
        ("root middle lower", "none of-middle of-lower", "erin", OK),
        ("root middle lower", "no-middle of-middle of-lower", "erin", REVOKED),
        ("root", "none of-no-crl-sign", "dave no-crl-sign", "cRLSign"),
        // Two CAs with one name, and certificates with the same serial numbers.
        ("root twin", "no-bob of-twin", "by-twin", OK),
        ("root twin", "no-bob of-twin", "alice", OK),
        ("root twin", "no-bob", "by-twin", UNKNOWN),
        ("root by-twin", "no-bob", "by-twin", OK),
        // Entries of the trust store.
        ("bob", "of-middle", "bob", OK),
        ("bob", "no-bob", "bob", REVOKED),
        ("root bob", "no-bob", "bob", REVOKED),
        // Lists for a part of the certificates.
        ("root", "part", "in-part", OK),
        ("root", "part", "alice", UNKNOWN),
        ("root", "users", "alice", OK),
        ("root", "users of-middle", "carol middle", UNKNOWN),
    ] {
        let file = CrlFile::new(pem(lists));
        let found = verdict(&trusting(trust, &file.path()).unwrap(), chain);
        let is_expected = if expected == OK { found == OK } else { found.contains(expected) };
        assert!(is_expected, "{chain} with {trust} and {lists}: {found}");
    }
}

#[test]
fn lists_may_be_in_der_and_in_several_files() {
    let files = [CrlFile::new([der("no-bob"), der("users")].concat()), CrlFile::new(der("of-middle"))];
    let trust = trusting("root", &format!("{}, {}", files[0].path(), files[1].path())).unwrap();
    assert_eq!(verdict(&trust, "carol middle"), OK);
    assert!(verdict(&trust, "bob").contains(REVOKED));
    assert!(trusting("root", "").unwrap().revocations.is_none());
}

#[test]
fn unusable_files_are_rejected_when_they_are_first_loaded() {
    for (contents, expected) in [
        (Vec::new(), "no complete CRL"),
        (pem("root").into(), "no complete CRL"),
        (der("root"), "malformed"),
        (pem("none")[..100].into(), "truncated"),
        (forged("none"), "does not match"),
        (der("of-twin"), "does not match"),
        (der("delta"), "delta CRL"),
        (der("indirect"), "complete CRL"),
        (der("reasons"), "complete CRL"),
        (der("critical"), "1.2.3.4"),
        (der("sha1"), "SHA-256"),
    ] {
        let error = trusting("root", &CrlFile::new(contents).path()).unwrap_err();
        assert!(
            error.starts_with("ottla.ssl.crl.location") && error.contains(expected),
            "{expected}: {error}"
        );
    }
    assert!(trusting("root", "/none/crl").unwrap_err().contains("cannot read /none/crl"));
    // The key of an intermediate CA is known only in the handshake.
    let file = CrlFile::new([der("none"), forged("of-middle")].concat());
    assert!(verdict(&trusting("root", &file.path()).unwrap(), "carol middle").contains(UNKNOWN));
}

#[test]
fn a_damaged_list_never_has_a_valid_signature() {
    let (list, root) = (der("no-bob"), der("root"));
    let key = Certificate::parse(&root).unwrap().encoded.public_key.body;
    assert!(Crl::parse(&list).unwrap().is_signed_by(key));
    for at in 0..list.len() {
        assert!(Crl::parse(&list[..at]).is_err(), "{at} bytes");
        let mut damaged = list.clone();
        damaged[at] ^= 0x10;
        assert!(!Crl::parse(&damaged).is_ok_and(|list| list.is_signed_by(key)), "byte {at}");
    }
}

#[test]
fn a_reload_never_forgets_a_revocation_by_accident() {
    let file = CrlFile::new(pem("none of-middle"));
    let trust = trusting("root", &file.path()).unwrap();
    assert_eq!(reload(&trust, NOW).loaded, [file.path()]);
    assert!(reload(&trust, NOW).loaded.is_empty());
    assert_eq!(verdict(&trust, "bob"), OK);
    file.write(pem("of-middle no-bob"));
    let report = reload(&trust, NOW);
    assert!(report.loaded.len() == 1 && report.warnings.is_empty(), "{report:?}");
    let assert_unchanged = |warning: &str| {
        let warnings = reload(&trust, NOW).warnings.join("\n");
        assert!(warnings.contains(warning), "{warning}: {warnings}");
        assert!(reload(&trust, NOW).warnings.is_empty(), "{warning} is reported once");
        assert!(verdict(&trust, "bob").contains(REVOKED), "{warning}");
        assert_eq!([verdict(&trust, "alice"), verdict(&trust, "carol middle")], [OK, OK], "{warning}");
        // A key store that is reloaded now gets the same lists.
        assert!(verdict(&trusting("root", &file.path()).unwrap(), "bob").contains(REVOKED), "{warning}");
    };
    for (contents, warning) in [
        (Vec::new(), "no complete CRL"),
        (pem("of-middle").into(), "stays in use"),
        (pem("no-alice")[..100].into(), "truncated"),
        (pem("of-middle none").into(), "stays in use"),
        ([der("of-middle"), forged("no-alice")].concat(), "not signed with"),
    ] {
        file.write(contents);
        assert_unchanged(warning);
    }
    std::fs::remove_file(file.path()).unwrap();
    assert_unchanged("cannot read");
    // The CA itself can lift a revocation, with a newer list.
    file.write(pem("of-middle no-alice"));
    assert!(reload(&trust, NOW).warnings.is_empty());
    assert!(verdict(&trust, "bob") == OK && verdict(&trust, "alice").contains(REVOKED));
}

#[test]
fn missing_and_expiring_lists_are_reported() {
    const END: i64 = 1_640_995_200;
    let file = CrlFile::new(pem("expired"));
    let trust = trusting("root", &file.path()).unwrap();
    assert!(reload(&trust, END - 100 * 86_400).warnings.is_empty());
    assert!(reload(&trust, END - 86_400).warnings[0].contains("expires on"));
    assert!(reload(&trust, END + 1).warnings[0].contains("expired on"));
    let store = TrustStore(vec![der("root"), der("middle"), der("bob")]);
    let warnings = trust.revocations.unwrap().warnings(Some(&store), 0);
    assert!(warnings.len() == 1 && warnings[0].why.contains("no CRL of 'CN=middle'"), "{warnings:?}");
}

#[test]
fn handshakes_use_the_current_lists_and_are_never_resumed() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let file = CrlFile::new(pem("none"));
        let settings = |user: &'static str, location: String| {
            move |key: &str| match key {
                "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
                "ssl.keystore.key" => Some(pem(&format!("{user}-key"))),
                "ssl.keystore.certificate.chain" => Some(pem(user)),
                "ssl.truststore.certificates" => Some(pem("root")),
                "ssl.enabled.protocols" => Some(version.to_owned()),
                "ottla.ssl.crl.location" => Some(location.clone()),
                _ => None,
            }
        };
        let checking = Server::load(&settings("alice", file.path()), ClientAuth::Required).unwrap();
        let bob = client(&settings("bob", String::new())).unwrap();
        let server_of_bob = Server::load(&settings("bob", String::new()), ClientAuth::None).unwrap();
        let alice = client(&settings("alice", file.path())).unwrap();
        let pairs = [(&checking, &bob), (&server_of_bob, &alice)];
        for (server, client) in [pairs, pairs].concat() {
            assert_eq!(
                meet(server, client, "localhost").unwrap().handshake_kind(),
                Some(HandshakeKind::Full)
            );
        }
        let presented = [CertificateDer::from(der("bob"))];
        assert_eq!(checking.revocation_of(&presented), None);
        file.write(pem("no-bob"));
        checking.revocations.as_ref().unwrap().reload_into(&mut CrlReport::default(), NOW);
        for (server, client) in pairs {
            let error = meet(server, client, "localhost").unwrap_err();
            assert!(error.contains("'CN=bob': it is revoked"), "{version}: {error}");
        }
        assert!(checking.revocation_of(&presented).is_some_and(|why| why.contains(REVOKED)));
        assert_eq!(checking.revocation_of(&[der("alice").into(), der("by-twin").into()]), None);
    }
}

#[test]
fn jvm_options_for_revocation_need_a_crl_file() {
    for options in [
        "-Xmx1g -Dcom.sun.net.ssl.checkRevocation=true",
        "java\0-Dname=it's\0-Dcom.sun.security.enableCRLDP=TRUE\0kafka.Kafka",
        "\"-Docsp.enable=true\"",
    ] {
        let error = check_jvm_revocation(options, false).unwrap_err().to_string();
        assert!(error.contains("accept revoked certificates") && error.contains("ottla.ssl.crl.location"));
        assert_eq!(check_jvm_revocation(options, true), Ok(()));
    }
    for options in ["", "-Docsp.enable=true -Docsp.enable=false", "-Dcom.sun.net.ssl.checkRevocation"] {
        assert_eq!(check_jvm_revocation(options, false), Ok(()));
    }
}
