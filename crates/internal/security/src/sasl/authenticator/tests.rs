//! SASL exchanges, compared byte for byte with Apache Kafka 4.3.1.

use super::super::scram::{Credential, Hash};
use super::*;

struct Bob;

impl Users for Bob {
    fn password(&self, user: &str) -> Option<&str> {
        (user == "bob").then_some("bob-secret")
    }

    fn credential(&self, hash: Hash, user: &str) -> Option<Credential> {
        let rounds = std::num::NonZeroU32::new(4096)?;
        let keys = hash.keys(&hash.salted_password("bob-secret", b"salt", rounds));
        (user == "bob").then(|| Credential { salt: b"salt".to_vec(), keys, iterations: 4096 })
    }

    fn bearer(&self, token: &str, now_ms: i64) -> Result<Identity, oauthbearer::TokenError> {
        match token {
            "good" => Ok(Identity { expires_ms: Some(now_ms + 9_000), ..Identity::of("bob") }),
            _ => {
                Err(oauthbearer::TokenError { why: "it is bad".to_owned(), scope: None, unknown_key: false })
            }
        }
    }
}

fn at(mechanisms: &[(SaslMechanism, i64)]) -> ListenerContext<'_> {
    ListenerContext { mechanisms, users: &Bob, nonce: &|| "server".to_owned(), decoy: b"", now_ms: 0 }
}

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|b| *b != b' ').collect();
    digits.chunks(2).map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
}

const SCRAM: SaslMechanism = SaslMechanism::Scram(Hash::Sha256);

/// SaslHandshake of `version`, correlation id 1, client id `c`.
fn handshake(version: u8, mechanism: &str) -> Vec<u8> {
    let head = [0, 17, 0, version, 0, 0, 0, 1, 0, 1, b'c', 0, mechanism.len() as u8];
    [&head[..], mechanism.as_bytes()].concat()
}

/// SaslAuthenticate 1.
fn authenticate(token: &[u8]) -> Vec<u8> {
    let head = [0, 36, 0, 1, 0, 0, 0, 2, 0, 1, b'c', 0, 0, 0, token.len() as u8];
    [&head[..], token].concat()
}

fn welcome(answer: Vec<u8>) -> AuthenticatorStep {
    let (who, mechanism) = (Identity::of("bob"), SaslMechanism::Plain);
    AuthenticatorStep::Welcome { answer, who, mechanism, lifetime_ms: None }
}

#[test]
fn sasl_exchange_byte_for_byte() {
    let at = at(&[(SaslMechanism::Plain, 0)]);
    let mut login = Authenticator::default();
    assert_eq!(handshake(1, "PLAIN"), hex("0011 0001 00000001 0001 63 0005 504c41494e"));
    let answer = hex("00000011 00000001 0000 00000001 0005 504c41494e");
    assert_eq!(login.step(&handshake(1, "PLAIN"), at), AuthenticatorStep::Answer(answer));
    let answer = hex("00000014 00000002 0000 0000 00000000 0000000000000000");
    let welcome = welcome(answer);
    assert_eq!(login.step(&authenticate(b"\0bob\0bob-secret"), at), welcome);
}

#[test]
fn old_clients_send_bare_tokens() {
    let at = at(&[(SaslMechanism::Plain, 0), (SCRAM, 0)]);
    let mut login = Authenticator::default();
    assert!(matches!(login.step(&handshake(0, "PLAIN"), at), AuthenticatorStep::Answer(_)));
    let welcome = welcome(vec![0; 4]);
    assert_eq!(login.step(b"\0bob\0bob-secret", at), welcome);
    let mut login = Authenticator::default();
    login.step(&handshake(0, "SCRAM-SHA-256"), at);
    let AuthenticatorStep::Answer(challenge) = login.step(b"n,,n=bob,r=client", at) else {
        panic!("a challenge")
    };
    assert_eq!(challenge[..4], (challenge.len() as i32 - 4).to_be_bytes());
    let refused = login.step(b"c=biws,r=clientserver,p=AAAA", at);
    assert!(matches!(refused, AuthenticatorStep::Refused { answer, is_late: true, .. } if answer.is_empty()));
}

#[test]
fn api_versions_is_allowed_once_unless_it_fails() {
    let at = at(&[(SaslMechanism::Plain, 0)]);
    let versions = [0, 18, 0, 0, 0, 0, 0, 1, 0, 1, b'c'];
    let mut login = Authenticator::default();
    assert_eq!(login.step(&versions, at), AuthenticatorStep::Versions);
    login.api_versions_sent(true);
    assert_eq!(login.step(&versions, at), AuthenticatorStep::Versions);
    login.api_versions_sent(false);
    assert!(
        matches!(login.step(&versions, at), AuthenticatorStep::Refused { answer, .. } if answer.is_empty())
    );
}

#[test]
fn other_requests_are_rejected_before_authentication() {
    let at = at(&[(SaslMechanism::Plain, 0)]);
    let metadata = [0, 3, 0, 0, 0, 0, 0, 1, 0, 1, b'c', 0, 0, 0, 0];
    for begun in [false, true] {
        let mut login = Authenticator::default();
        if begun {
            login.step(&handshake(1, "PLAIN"), at);
        }
        let AuthenticatorStep::Refused { answer, why, is_late } = login.step(&metadata, at) else {
            panic!("refused")
        };
        assert!(answer.is_empty() && !is_late && why.contains("Metadata"), "{why}");
    }
    assert!(matches!(
        Authenticator::default().step(b"GET / HTTP/1.1", at),
        AuthenticatorStep::Refused { .. }
    ));
}

#[test]
fn api_versions_or_a_second_handshake_after_the_handshake_get_illegal_sasl_state() {
    let at = at(&[(SaslMechanism::Plain, 0)]);
    let versions = |version: &str| hex(&format!("0012 {version} 00000001 0001 63 00"));
    for request in [versions("0000"), versions("0063"), handshake(1, "PLAIN")] {
        let mut login = Authenticator::default();
        login.step(&handshake(1, "PLAIN"), at);
        let AuthenticatorStep::Refused { answer, .. } = login.step(&request, at) else { panic!("rejected") };
        assert_eq!(answer, hex("0000000a 00000001 0022 00000000"));
    }
}

#[test]
fn a_mechanism_that_is_not_enabled() {
    let at = at(&[(SaslMechanism::Plain, 0)]);
    for name in ["SCRAM-SHA-256", "plain", "GSSAPI"] {
        let AuthenticatorStep::Refused { answer, .. } =
            Authenticator::default().step(&handshake(1, name), at)
        else {
            panic!("refused")
        };
        assert_eq!(answer, hex("00000011 00000001 0021 00000001 0005 504c41494e"));
    }
}

#[test]
fn wrong_password_gets_a_delayed_kafka_error() {
    let at = at(&[(SaslMechanism::Plain, 0), (SCRAM, 0)]);
    let mut login = Authenticator::default();
    login.step(&handshake(1, "PLAIN"), at);
    let refused = login.step(&authenticate(b"\0bob\0wrong"), at);
    let AuthenticatorStep::Refused { answer, is_late: true, .. } = refused else { panic!("refused") };
    assert!(String::from_utf8_lossy(&answer).contains("Authentication failed: Invalid username or password"));
    let mut login = Authenticator::default();
    login.step(&handshake(1, "SCRAM-SHA-256"), at);
    let AuthenticatorStep::Refused { answer, .. } = login.step(&authenticate(b"rubbish"), at) else {
        panic!("refused")
    };
    assert!(String::from_utf8_lossy(&answer).contains(
        "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"
    ));
}

#[test]
fn reauthentication_cannot_change_the_principal() {
    let at = at(&[(SaslMechanism::Plain, 60_000), (SCRAM, 0)]);
    let again = |mechanism: &str, former: &str| {
        let mut login = Authenticator::reauthenticating(SaslMechanism::Plain, former);
        assert!(matches!(login.step(&handshake(1, mechanism), at), AuthenticatorStep::Answer(_)));
        login.step(&authenticate(b"\0bob\0bob-secret"), at)
    };
    let AuthenticatorStep::Welcome { answer, .. } = again("PLAIN", "bob") else { panic!("welcome") };
    assert!(answer.ends_with(&60_000i64.to_be_bytes()));
    let AuthenticatorStep::Refused { answer, .. } = again("PLAIN", "eve") else { panic!("refused") };
    let text = String::from_utf8_lossy(&answer).into_owned();
    assert!(
        text.contains("Cannot change principals during re-authentication from User.eve: User.bob"),
        "{text}"
    );
    assert!(matches!(again("SCRAM-SHA-256", "bob"), AuthenticatorStep::Refused { .. }));
}

#[test]
fn token_expiry_limits_the_session_and_invalid_tokens_get_a_challenge() {
    let at = at(&[(SaslMechanism::OAuthBearer, 60_000)]);
    let begun = || {
        let mut login = Authenticator::default();
        assert!(matches!(login.step(&handshake(1, "OAUTHBEARER"), at), AuthenticatorStep::Answer(_)));
        login
    };
    let reaction = begun().step(&authenticate(b"n,,\x01auth=Bearer good\x01\x01"), at);
    let AuthenticatorStep::Welcome { answer, who, lifetime_ms, .. } = reaction else { panic!("welcome") };
    assert_eq!((who.user.as_str(), lifetime_ms), ("bob", Some(9_000)));
    assert!(answer.ends_with(&9_000i64.to_be_bytes()));
    let mut login = begun();
    let AuthenticatorStep::Answer(told) = login.step(&authenticate(b"n,,\x01auth=Bearer bad\x01\x01"), at)
    else {
        panic!("the reason")
    };
    let json = b"{\"status\":\"invalid_token\"}";
    assert!(told[8..10] == [0, 0] && told.windows(json.len()).any(|part| part == json));
    let AuthenticatorStep::Refused { answer, why, is_late: true } = login.step(&authenticate(b"\x01"), at)
    else {
        panic!("refused")
    };
    assert!(answer.windows(json.len()).any(|part| part == json) && why == "it is bad");
    for malformed in
        [&b"n,,\x01auth=Basic good\x01\x01"[..], b"auth=Bearer good", b"n,a=eve,\x01auth=Bearer good\x01\x01"]
    {
        let refused = begun().step(&authenticate(malformed), at);
        assert!(matches!(refused, AuthenticatorStep::Refused { is_late: true, .. }));
    }
}

/// Timing is too noisy to measure in a test, so this inspects the source of every comparison of client input
/// with a secret.
#[test]
fn secrets_are_compared_in_constant_time() {
    for (file, text) in [
        ("plain.rs", include_str!("../plain.rs")),
        ("scram/server.rs", include_str!("../scram/server.rs")),
        ("scram/client.rs", include_str!("../scram/client.rs")),
    ] {
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        assert!(code.contains(".ct_eq("), "{file}");
        let early = ["== password", "== keys.stored", "== self.signature", "password ==", "keys.stored =="];
        assert!(!early.iter().any(|word| code.contains(word)), "{file} ends at the first byte that differs");
    }
}
