//! Unusual certificates (`tests/stores/variants/make.sh`): which chains, host names and own keys are accepted.

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::path::Trust;
use super::*;
use crate::certificate::Role;
use crate::stores::fixtures::{certificate, inline};

const OK: &str = "ok";
const NOT_CA: &str = "not a CA certificate";
const NAMES: &str = "violates the name constraints";
const PSS: &str = "RSASSA-PSS signature has unsupported parameters";
const POLICY: &str = "requires an explicit certificate policy";

/// The trust store, the presented chain, and the results for a client and for a server. JDK 17 accepts and rejects the same.
#[rustfmt::skip]
const LIKE_JAVA: &[(&str, &str, &str, &str)] = &[
    ("root", "leaf", OK, OK),
    ("root", "leaf root", OK, OK),
    ("upper-root", "leaf", OK, OK),
    ("false-root root", "leaf", OK, OK),
    ("root", "by-false-root false-root", "BadSignature", "BadSignature"),
    ("v1-root", "leaf", "UnknownIssuer", "UnknownIssuer"),
    ("leaf", "leaf", OK, OK),
    ("pinned", "pinned", OK, OK),
    ("pinned", "by-pinned", NOT_CA, NOT_CA),
    ("pinned", "by-pinned pinned", NOT_CA, NOT_CA),
    ("root leaf", "by-leaf leaf", NOT_CA, NOT_CA),
    ("root", "by-leaf leaf", NOT_CA, NOT_CA),
    ("root", "by-v1-leaf v1-leaf", NOT_CA, NOT_CA),
    ("v1-root", "by-v1-root", OK, OK),
    ("no-cert-sign", "by-no-cert-sign", "keyCertSign", "keyCertSign"),
    ("root", "by-no-cert-sign no-cert-sign", "keyCertSign", "keyCertSign"),
    ("root", "ca-leaf", OK, OK),
    ("root", "encrypt-only", "digitalSignature", "digitalSignature"),
    ("root", "server-only", "clientAuth", OK),
    ("root", "client-only", OK, "serverAuth"),
    ("root", "any-usage", OK, OK),
    ("root", "netscape-server", "Netscape", OK),
    ("root", "unknown-critical", "1.2.3.4 is critical", "1.2.3.4 is critical"),
    ("root", "by-server-ca server-ca", OK, OK),
    ("root", "by-server-ca root leaf server-ca", OK, OK),
    ("server-ca", "by-server-ca", OK, OK),
    ("root", "by-too-deep too-deep server-ca", "PathLen", "PathLen"),
    ("root", "critical-policy", OK, OK),
    ("root", "policy-1 policy-ca", OK, OK),
    ("root", "policy-2 policy-ca", POLICY, POLICY),
    ("root", "policy-3 policy-ca", OK, OK),
    ("root", "policy-any policy-ca", POLICY, POLICY),
    ("root", "policy-none policy-ca", POLICY, POLICY),
    ("root", "names-good names-ca", OK, OK),
    ("names-ca", "names-good", OK, OK),
    ("root", "names-subject names-ca", NAMES, NAMES),
    ("root", "names-dns names-ca", NAMES, NAMES),
    ("root", "names-excluded names-ca", NAMES, NAMES),
    ("root", "names-email names-ca", NAMES, NAMES),
    ("root", "names-uri names-ca", NAMES, NAMES),
    ("root", "names-ip names-ca", NAMES, NAMES),
    ("root", "names-common names-ca", NAMES, NAMES),
    ("root", "pss rsa-ca", OK, OK),
    ("root", "pss-long-salt rsa-ca", OK, OK),
    ("rsa-ca", "by-pss pss-short-salt", OK, OK),
    ("rsa-ca", "spiffe", OK, OK),
    ("rsa-ca", "nameless", "neither a subject", "neither a subject"),
    ("sha1-root", "by-sha1-root sha1-root", OK, OK),
    ("root", "ed25519", OK, OK),
    ("root", "p521", OK, OK),
];

/// The same for chains that JDK 17 accepts although they are unsafe.
#[rustfmt::skip]
const STRICTER_THAN_JAVA: &[(&str, &str, &str, &str)] = &[
    ("v1-leaf", "by-v1-leaf", NOT_CA, NOT_CA),
    ("names-ca", "names-dns", NAMES, NAMES),
    ("names-ca", "names-common", OK, NAMES),
    ("root", "sha1 rsa-ca", "SHA-1, which is unsafe", "SHA-1, which is unsafe"),
    ("rsa-ca", "pss-sha1", PSS, PSS),
    ("rsa-ca", "pss-two-hashes", PSS, PSS),
    ("root", "rsa-1024", "1024 bits", "1024 bits"),
    ("root", "by-rsa-1024 rsa-1024", "1024 bits", "1024 bits"),
    ("rsa-1024", "by-rsa-1024", "1024 bits", "1024 bits"),
];

fn verify(trust: &str, chain: &[Vec<u8>], role: Role) -> String {
    let trust = Trust::new(&TrustStore(trust.split(' ').map(certificate).collect()));
    let others: Vec<CertificateDer<'_>> = chain[1..].iter().map(|bytes| bytes[..].into()).collect();
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(2_000_000_000));
    let verified =
        trust.verify((&chain[0], &others), role, now, whole_provider().signature_verification_algorithms.all);
    verified.map_or_else(|error| format!("rejected: {error}"), |_| OK.to_owned())
}

#[test]
fn chains_are_accepted_or_rejected_with_their_cause() {
    let mut config_error = Vec::new();
    for (trust, names, as_client, as_server) in LIKE_JAVA.iter().chain(STRICTER_THAN_JAVA) {
        let chain: Vec<Vec<u8>> = names.split(' ').map(certificate).collect();
        for (role, expected) in [(Role::Client, *as_client), (Role::Server, *as_server)] {
            let result = verify(trust, &chain, role);
            if if expected == OK { result != OK } else { !result.contains(expected) } {
                config_error.push(format!("[{names}] as {role:?}, trusting [{trust}]: {result}"));
            }
        }
    }
    assert!(config_error.is_empty(), "{config_error:#?}");
}

/// The library does not see extensions, so a change to one must still break the signature.
#[test]
fn a_changed_certificate_fails_even_beside_the_genuine_one() {
    let (leaf, issuer) = (certificate("names-good"), certificate("names-ca"));
    let changed = |bytes: &[u8], at: usize| [&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat();
    for at in 0..leaf.len() {
        assert_ne!(
            verify("root", &[changed(&leaf, at), leaf.clone(), issuer.clone()], Role::Client),
            OK,
            "{at}"
        );
    }
    for at in 0..issuer.len() {
        let chain = [certificate("names-dns"), issuer.clone(), changed(&issuer, at)];
        assert_ne!(verify("root", &chain, Role::Client), OK, "{at}");
    }
}

#[test]
fn a_changed_certificate_with_a_long_pss_salt_fails() {
    let leaf = certificate("pss-long-salt");
    for at in 0..leaf.len() {
        let changed = [&leaf[..at], &[leaf[at] ^ 1], &leaf[at + 1..]].concat();
        assert_ne!(verify("rsa-ca", &[changed], Role::Client), OK, "{at}");
    }
}

#[test]
fn the_common_name_is_a_host_name_only_without_dns_names() {
    for (name, host, expected) in [
        ("common-beside-ip", "localhost", true),
        ("common-beside-ip", "127.0.0.1", true),
        ("common-beside-ip", "127.0.0.2", false),
        ("common-beside-dns", "localhost", false),
        ("common-beside-dns", "other", true),
        ("common-wildcard", "a.acme.com", true),
        ("common-address", "127.0.0.1", false),
    ] {
        let bytes = certificate(name);
        let checked = host::check(&Certificate::parse(&bytes).unwrap(), &ServerName::try_from(host).unwrap());
        assert_eq!(checked.is_ok(), expected, "{name} for {host}");
    }
}

#[test]
fn a_listener_between_nodes_must_accept_its_own_certificate() {
    let check = |own: &str, trust: &str, client_auth, peers| {
        let report = check_listener(&inline(own, own, trust), client_auth, peers);
        (report.error.map(|error| error.why).unwrap_or_default(), report.warnings)
    };
    for own in ["leaf", "rsa-leaf", "ed25519", "p521"] {
        assert_eq!(
            check(own, "root", ClientAuth::Required, Peers::Brokers),
            (String::new(), Vec::new()),
            "{own}"
        );
    }
    assert!(check("server-only", "root", ClientAuth::Required, Peers::Brokers).0.contains("clientAuth"));
    assert!(check("leaf", "v1-root", ClientAuth::None, Peers::Brokers).0.contains("does not hold"));
    assert_eq!(check("server-only", "root", ClientAuth::None, Peers::Brokers).0, "");
    assert_eq!(
        check("server-only", "root", ClientAuth::Required, Peers::Clients),
        (String::new(), Vec::new())
    );
    let (error, warnings) = check("server-only", "root", ClientAuth::Required, Peers::Controllers);
    assert!(error.is_empty() && warnings[0].why.contains("clientAuth"), "{warnings:?}");
}

#[test]
fn validity_is_checked_at_the_given_time() {
    let at = |now| check_validity(&inline("leaf", "leaf", "root"), now).map_err(|error| error.why);
    assert_eq!(at(2_000_000_000), Ok(()));
    assert!(at(1_000_000_000).unwrap_err().contains("becomes valid"));
    assert!(at(9_000_000_000).unwrap_err().contains("expired"));
}
