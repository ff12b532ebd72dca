//! Test vectors from the RFCs and Apache Kafka, and client-server round trips.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::sasl::{AuthenticationError, Token, Users};

struct One(&'static str, Hash, Credential);

impl Users for One {
    fn password(&self, _: &str) -> Option<&str> {
        None
    }

    fn credential(&self, hash: Hash, user: &str) -> Option<Credential> {
        ((hash, user) == (self.1, self.0)).then(|| self.2.clone())
    }
}

fn credential(hash: Hash, password: &str, salt: &[u8], iterations: i32) -> Credential {
    let rounds = NonZeroU32::new(iterations as u32).unwrap();
    let keys = hash.keys(&hash.salted_password(password, salt, rounds));
    Credential { salt: salt.to_vec(), keys, iterations }
}

#[test]
fn keys_are_those_of_kafka() {
    let Credential { keys, .. } = credential(Hash::Sha256, "bob-secret", b"jmlijzbpwfth1jmp9f01lnnow", 4096);
    assert_eq!(STANDARD.encode(keys.stored), "UiPRz+OCmE9scTKEQvS69Rerx++OEjGmWw5XFC27hH4=");
    assert_eq!(STANDARD.encode(keys.server), "Ezk6AkaIokGcUbiEbdVBx/3MgJhleHF0PWZwe3ozERs=");
}

/// RFC 7677, section 3.
#[test]
fn exchange_matches_the_rfc_example() {
    let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let user = One("user", Hash::Sha256, credential(Hash::Sha256, "pencil", &salt, 4096));
    let mut server = Server::new(Hash::Sha256, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0".to_owned());
    let client = Client::new(Hash::Sha256, "user", "pencil", "rOprNGfwEbeRWgbNEkqO");
    let first = client.first();
    assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let Step::Challenge(challenge) = server.receive(&first, &user, b"").unwrap() else {
        panic!("a challenge")
    };
    assert_eq!(
        challenge,
        b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
    );
    let (last, proven) = client.respond(&challenge).unwrap();
    assert_eq!(
        last,
        b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    );
    let Step::Done { answer, user, token_ms: None } = server.receive(&last, &user, b"").unwrap() else {
        panic!("the end")
    };
    assert_eq!(
        (user.as_str(), &answer[..]),
        ("user", &b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="[..])
    );
    proven.verify(&answer).unwrap();
    assert!(proven.verify(b"v=AAAA").is_err() && proven.verify(b"e=other-error").is_err());
}

/// Runs a whole exchange. Returns the user and, for a delegation token, its lifetime.
fn exchange(
    hash: Hash,
    client: Client,
    users: &dyn Users,
) -> Result<(String, Option<i64>), AuthenticationError> {
    let mut server = Server::new(hash, "server".to_owned());
    let Step::Challenge(challenge) = server.receive(&client.first(), users, b"decoy")? else {
        panic!("nobody is let in by a name")
    };
    let (last, proven) = client.respond(&challenge)?;
    match server.receive(&last, users, b"decoy")? {
        Step::Done { answer, user, token_ms } => proven.verify(&answer).map(|()| (user, token_ms)),
        Step::Challenge(_) => panic!("two messages are all"),
    }
}

/// Authenticates with extensions that are signed but otherwise ignored.
fn log_in(hash: Hash, user: &str, password: &str) -> Result<String, AuthenticationError> {
    let users = One("a,b", hash, credential(hash, "right", b"salt", 4096));
    exchange(hash, Client::new(hash, user, password, "client"), &users).map(|(user, _)| user)
}

#[test]
fn only_the_right_password_authenticates() {
    for hash in [Hash::Sha256, Hash::Sha512] {
        assert_eq!(log_in(hash, "a,b", "right").as_deref(), Ok("a,b"));
        let (wrong, unknown) = (log_in(hash, "a,b", "wrong"), log_in(hash, "eve", "right"));
        assert!(wrong.is_err());
        assert_eq!(wrong, unknown, "a stranger does not learn who is a user");
    }
}

#[test]
fn whole_nonce_is_compared_and_a_proof_cannot_be_replayed() {
    let users = One("u", Hash::Sha256, credential(Hash::Sha256, "p", b"salt", 4096));
    let mut server = Server::new(Hash::Sha256, "server".to_owned());
    server.receive(b"n,,n=u,r=client", &users, b"").unwrap();
    let refused = server.receive(b"c=biws,r=client,p=AAAA", &users, b"").unwrap_err();
    assert!(refused.to_string().contains("nonce"), "{refused}");
    assert!(server.receive(b"c=biws,r=clientserver,p=AAAA", &users, b"").is_err(), "it is over");
}

#[test]
fn a_server_cannot_keep_a_client_busy() {
    let answers =
        |challenge: &str| Client::new(Hash::Sha256, "u", "p", "client").respond(challenge.as_bytes()).is_ok();
    assert!(answers("r=clientserver,s=c2FsdA==,i=4096"));
    for iterations in [i32::MAX, 4095, 1, 0, -1] {
        assert!(!answers(&format!("r=clientserver,s=c2FsdA==,i={iterations}")), "{iterations}");
    }
    assert!(!answers("r=another,s=c2FsdA==,i=4096"), "it is no answer to this client");
}

#[test]
fn secrets_are_not_shown() {
    let credential = credential(Hash::Sha512, "p", b"salt", 4096);
    assert_eq!(format!("{credential:?} {:?}", credential.keys), "[hidden] [hidden]");
}

/// A credential store with the delegation token `id`, and no user of that name.
struct TokenOwner;

impl Users for TokenOwner {
    fn password(&self, _: &str) -> Option<&str> {
        None
    }

    fn credential(&self, _: Hash, _: &str) -> Option<Credential> {
        None
    }

    fn token(&self, hash: Hash, id: &str) -> Option<Token> {
        let credential = credential(hash, "hmac", b"salt", 4096);
        (id == "id").then(|| Token { credential, owner: "bob".to_owned(), lifetime_ms: 7 })
    }
}

#[test]
fn delegation_token_authenticates_as_its_owner() {
    let log_in = |client| exchange(Hash::Sha512, client, &TokenOwner);
    let client = |id: &str, password: &str| Client::new(Hash::Sha512, id, password, "client");
    assert_eq!(log_in(client("id", "hmac").by_token()), Ok(("bob".to_owned(), Some(7))));
    assert!(log_in(client("id", "hmac")).is_err(), "it is no user's password");
    assert!(log_in(client("id", "wrong").by_token()).is_err());
    assert!(log_in(client("other", "hmac").by_token()).is_err());
}
