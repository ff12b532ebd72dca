//! Tests of client configuration values, defaults and errors.

use super::*;

#[test]
fn a_file_then_overrides() {
    let mut properties =
        Properties::parse("client.properties", b"acks = 1\n# no\nlinger.ms: 7\nacks=0\n").unwrap();
    assert_eq!(properties.get("acks"), Some("0"));
    properties.set_pair("client.id=a=b").unwrap();
    properties.extend(&Properties::new().with("linger.ms", "9"));
    properties.set_default("linger.ms", "1");
    assert_eq!(properties.get("client.id"), Some("a=b"));
    assert_eq!(properties.long("linger.ms"), Ok(9));
    assert!(properties.set_pair("nothing").is_err());
}

#[test]
fn defaults_are_those_of_kafka() {
    let none = Properties::new();
    assert_eq!(none.text("acks"), "all");
    assert_eq!(none.int("batch.size"), Ok(16384));
    assert_eq!(none.long("linger.ms"), Ok(5));
    assert_eq!(none.bool("enable.idempotence"), Ok(true));
    assert_eq!(none.millis("session.timeout.ms"), Ok(Duration::from_secs(45)));
    for key in KEYS.iter().filter(|key| !key.default.is_empty()) {
        check(key, key.default).unwrap_or_else(|error| panic!("the default of {}: {error}", key.name));
    }
}

#[test]
fn complaints_are_worded_as_kafka_words_them() {
    let problem = |key: &str, value: &str, role| {
        Properties::new().with(key, value).check(role).unwrap_err().to_string()
    };
    assert_eq!(
        problem("linger.ms", "soon", Role::Producer),
        "Invalid value soon for configuration linger.ms: Not a number of type LONG"
    );
    assert_eq!(
        problem("acks", "2", Role::Producer),
        "Invalid value 2 for configuration acks: String must be one of: all, -1, 0, 1"
    );
    assert_eq!(
        problem("fetch.min.bytes", "-1", Role::Consumer),
        "Invalid value -1 for configuration fetch.min.bytes: Value must be at least 0"
    );
    assert!(
        problem("security.protocol", "SASL_SSL", Role::Admin)
            .contains("sasl.mechanism=GSSAPI needs a Kerberos login")
    );
}

#[test]
fn unknown_keys_are_named_with_the_one_that_was_meant() {
    let properties =
        Properties::new().with("lingr.ms", "5").with("ssl.keystore.location", "x").with("acks", "1");
    let unknown = properties.check(Role::Producer).unwrap();
    assert_eq!(unknown, [Unknown { key: "lingr.ms".to_owned(), nearest: Some("linger.ms") }]);
    assert!(unknown[0].to_string().contains("did you mean 'linger.ms'?"));
    let unknown = properties.check(Role::Consumer).unwrap();
    assert!(unknown.iter().any(|unknown| unknown.key == "acks"), "a consumer has no acks");
}

#[test]
fn blanks_around_values_are_not_meant() {
    let file = b"acks=all \ngroup.id=ops \t\nisolation.level = read_committed  \nsecurity.protocol=SSL \nssl.truststore.type=BKS\nkey.separator= : \n";
    let properties = Properties::parse("client.properties", file).unwrap();
    assert_eq!((properties.get("acks"), properties.get("group.id")), (Some("all"), Some("ops")));
    assert_eq!(properties.optional("group.id"), Some("ops"));
    assert_eq!(properties.text("isolation.level"), "read_committed");
    assert_eq!(
        properties.get("key.separator"),
        Some(": "),
        "no key of a client's: what is meant is not known here"
    );
    let refused = properties.check(Role::Consumer).unwrap_err().to_string();
    assert!(refused.contains("ssl.truststore.type"), "{refused}");
}

#[test]
fn quotes_are_named_where_they_spoil_a_value_and_where_they_do_not() {
    let properties =
        Properties::new().with("isolation.level", "\"read_committed\"").with("group.id", "'ops'");
    let refused = properties.check(Role::Consumer).unwrap_err().to_string();
    assert!(refused.contains("the quotes are part of the value"), "{refused}");
    let odd: Vec<&str> = properties.odd_texts().map(|(key, _)| key).collect();
    assert_eq!(odd, ["group.id"]);
}

#[tokio::test]
async fn invalid_security_settings_never_fall_back_to_plaintext() {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required username=u password=secret";
    for (protocol, jaas) in [("sasl_ssl", ""), ("SASL_PLAINTEXT ", ""), ("SASL_PLAINTEXT", plain)] {
        let properties =
            Properties::new().with("security.protocol", protocol).with("sasl.mechanism", "PLAIN");
        let properties = properties.with("sasl.jaas.config", jaas);
        let error = crate::Cluster::connect("localhost:1", &properties).await.unwrap_err().to_string();
        assert!(error.contains("sasl.jaas.config") && !error.contains("secret"), "{error}");
    }
    let mistyped = Properties::new().with("security.protocol", "TLS");
    assert!(crate::Cluster::connect("localhost:1", &mistyped).await.is_err());
}
