//! How often a client may log in again on one connection.

use std::time::{Duration, Instant};

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::support::{Client, Server, code};

#[test]
fn a_login_may_be_repeated_at_once_and_then_once_a_second() {
    let server = Server::with(
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,LOGIN://127.0.0.1:0\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT\n\
         inter.broker.listener.name=PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\nconnections.max.reauth.ms=600000\n\
         listener.name.login.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"a\";",
    );
    let hello = SaslHandshakeRequest { mechanism: "PLAIN".to_owned() };
    let login = SaslAuthenticateRequest { auth_bytes: "\0ann\0a".into() };
    let (mut client, began) = (Client::connect(server.at("LOGIN")), Instant::now());
    for which in ["first", "second"] {
        assert_eq!(client.ask(1, &hello).error_code, 0, "the {which} login");
        assert_eq!(client.ask(2, &login).error_code, 0, "the {which} login");
    }
    let third = client.ask(1, &hello).error_code;
    // On a busy machine a second may be over.
    if began.elapsed() < Duration::from_millis(900) {
        assert_eq!(third, code(ErrorCode::IllegalSaslState));
    }
}
