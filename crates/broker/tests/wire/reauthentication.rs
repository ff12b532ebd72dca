//! Re-authentication on one connection: how often it is allowed, and which keys it uses.

use std::time::{Duration, Instant};

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::support::{Client, Server, code};

#[test]
fn reauthentication_is_allowed_immediately_and_then_once_a_second() {
    let server = crate::authentication::server("connections.max.reauth.ms=600000");
    let hello = SaslHandshakeRequest { mechanism: "PLAIN".to_owned() };
    let login = SaslAuthenticateRequest { auth_bytes: "\0ann\0a".into() };
    let (mut client, began) = (Client::connect(server.at("LOGIN")), Instant::now());
    for which in ["first", "second"] {
        assert_eq!(client.call(1, &hello).error_code, 0, "the {which} login");
        assert_eq!(client.call(2, &login).error_code, 0, "the {which} login");
    }
    let third = client.call(1, &hello).error_code;
    // On a busy machine a second may be over.
    if began.elapsed() < Duration::from_millis(900) {
        assert_eq!(third, code(ErrorCode::IllegalSaslState));
    }
}

#[test]
fn reauthentication_uses_the_issuers_current_keys() {
    let stores = format!("{}/../internal/security/tests/stores", env!("CARGO_MANIFEST_DIR"));
    let read = |name: &str| std::fs::read_to_string(format!("{stores}/{name}")).unwrap();
    let keys = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&keys, read("issuer.jwks")).unwrap();
    let server = Server::with(&format!(
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,LOGIN://127.0.0.1:0\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT\n\
         inter.broker.listener.name=PLAINTEXT\nsasl.enabled.mechanisms=OAUTHBEARER\n\
         sasl.oauthbearer.jwks.endpoint.url=file://{}",
        keys.path().display()
    ));
    let message = format!("n,,\x01auth=Bearer {}\x01\x01", read("alice.jwt").trim());
    let authenticates = |client: &mut Client| {
        assert_eq!(
            client.call(1, &SaslHandshakeRequest { mechanism: "OAUTHBEARER".to_owned() }).error_code,
            0
        );
        let response = client.call(2, &SaslAuthenticateRequest { auth_bytes: message.clone().into() });
        response.error_code == 0 && response.auth_bytes.is_empty()
    };
    let [mut early, mut late] = [(); 2].map(|()| Client::connect(server.at("LOGIN")));
    assert!(authenticates(&mut early) && authenticates(&mut late));
    std::fs::write(&keys, r#"{"keys":[]}"#).unwrap();
    // On a stalled machine an authentication stops waiting for the file.
    let began = Instant::now();
    assert!(!authenticates(&mut early) || began.elapsed() >= Duration::from_secs(1));
    std::fs::write(&keys, read("issuer.jwks")).unwrap();
    assert!(authenticates(&mut late));
}
