//! Tests loading and validating the security configuration of listeners.

use ottla_security::jaas::{OAUTHBEARER_MODULE, SCRAM_MODULE};

use super::*;

const PLAIN: &str = "listener.name.ext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
                     required user_bob=\"b\";\n";

fn security(protocol: &str, lines: &str) -> Result<Option<Arc<SecurityConfig>>, String> {
    let stores = format!("{}/../internal/security/tests/stores", env!("CARGO_MANIFEST_DIR"));
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/none\n\
         listeners=EXT://:9092,PLAINTEXT://:9094,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=EXT:{protocol},PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n{}",
        lines.replace('$', &stores)
    );
    let config = NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").config;
    let listener = config.listeners.bound.iter().find(|listener| listener.name == "EXT").unwrap();
    let security = ListenerSecurity::of(&config, listener).map_err(|error| error.to_string())?;
    Ok(security.map(|security| security.current.load_full()))
}

#[test]
fn plaintext_listener_has_no_security_config() {
    assert!(security("PLAINTEXT", "").unwrap().is_none());
}

#[test]
fn invalid_settings_are_rejected_with_their_key() {
    let refused =
        |protocol: &str, lines: &str| security(protocol, lines).err().expect("the configuration is rejected");
    let text = refused("SASL_PLAINTEXT", "");
    assert!(text.contains("sasl.enabled.mechanisms") && text.contains("GSSAPI has no keytab"), "{text}");
    let text = refused("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN\n");
    assert!(text.contains("Could not find a 'KafkaServer' or 'ext.KafkaServer' entry"), "{text}");
    // Without the issuer's keys, signatures cannot be verified.
    let signed = "sasl.enabled.mechanisms=OAUTHBEARER\nlistener.name.ext.oauthbearer.sasl.jaas.config=\
                  org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;\n\
                  listener.name.ext.oauthbearer.sasl.server.callback.handler.class=\
                  org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler\n";
    let text = refused("SASL_PLAINTEXT", signed);
    assert!(text.contains("sasl.oauthbearer.jwks.endpoint.url") && text.contains("JWKS"), "{text}");
    let gone = format!("{signed}sasl.oauthbearer.jwks.endpoint.url=file:/none/keys.json\n");
    assert!(refused("SASL_PLAINTEXT", &gone).contains("/none/keys.json"));
    let text = refused("SSL", "");
    assert!(text.contains("ssl.keystore.location"), "{text}");
    let text = refused("SSL", "ssl.keystore.location=$/java.p12\nssl.keystore.password=wrong-one\n");
    assert!(text.contains("password was incorrect") && !text.contains("wrong-one"), "{text}");
    let text = refused("SSL", "ssl.principal.mapping.rules=RULE:x\n");
    assert!(text.contains("Invalid rule"), "{text}");
}

#[test]
fn a_secret_in_the_place_of_the_login_module_is_hidden() {
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER", "GSSAPI"] {
        let key = format!("listener.name.ext.{}.sasl.jaas.config", mechanism.to_lowercase());
        let lines = format!("sasl.enabled.mechanisms={mechanism}\n{key}=\"hush\" required;\n");
        let text = security("SASL_PLAINTEXT", &lines).err().expect("the configuration is rejected");
        assert!(text.contains("[hidden] is not a login module") && !text.contains("hush"), "{text}");
    }
}

#[test]
fn secured_listeners_are_read() {
    let store = "ssl.keystore.location=$/java.p12\nssl.keystore.password=store-secret\n";
    let tls = security("SSL", store).unwrap().unwrap();
    assert!(tls.tls.is_some() && tls.sasl.is_none());
    // The node-wide `ssl.client.auth` does not apply to SASL listeners.
    let both = format!(
        "{store}ssl.client.auth=required\nssl.truststore.location=$/trust.jks\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n{PLAIN}"
    );
    let both =
        security("SASL_SSL", &format!("{both}listener.name.ext.plain.connections.max.reauth.ms=60000\n"));
    let both = both.unwrap().unwrap();
    let sasl = both.sasl.as_ref().unwrap();
    assert_eq!(
        (sasl.mechanisms.len(), sasl.passwords["bob"].as_str(), sasl.receive_bytes),
        (2, "b", 524_288)
    );
    assert_eq!(sasl.mechanisms[0], (SaslMechanism::Plain, 60_000));
    assert_eq!(sasl.mechanisms[1].1, 0);
    assert!(both.tls.is_some());
}

#[test]
fn strimzis_handler_never_falls_back_to_unsigned_tokens() {
    use ottla_security::sasl::oauthbearer::strimzi::VALIDATOR_CLASS;

    let strimzi = |prefix: &str, options: &str| {
        let lines = format!(
            "sasl.enabled.mechanisms=OAUTHBEARER\n{prefix}sasl.server.callback.handler.class={VALIDATOR_CLASS}\n\
             listener.name.ext.oauthbearer.sasl.jaas.config={OAUTHBEARER_MODULE} required {options};\n"
        );
        security("SASL_PLAINTEXT", &lines).err().expect("the configuration is rejected")
    };
    for prefix in ["listener.name.ext.oauthbearer.", "listener.name.ext.", ""] {
        let text = strimzi(prefix, "unsecuredLoginStringClaim_sub=a");
        assert!(
            text.contains("listener EXT") && text.contains("oauth.jwks.endpoint.uri is not set"),
            "{text}"
        );
    }
    for prefix in
        ["listener.name.ext.OAUTHBEARER.", "listener.name.EXT.oauthbearer.", "listener.name.ext.oauth."]
    {
        assert!(strimzi(prefix, "a=b").contains("would accept unsigned tokens"), "{prefix}");
    }
    let text = strimzi("", "oauth.jwks.endpoint.uri=\"file:///keys\" oauth.check.issuer=false");
    assert!(text.contains("not an http"), "{text}");
}

/// Returns whether `EXT` accepts unsigned tokens, or the error of its validation. `OTHER` has OAUTHBEARER too.
fn accepts_unsigned_tokens(lines: &str) -> Result<bool, String> {
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/none\n\
         listeners=EXT://:9092,OTHER://:9095,PLAINTEXT://:9094,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=EXT:SASL_PLAINTEXT,OTHER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\n{lines}\n"
    );
    let config = NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").config;
    let listener = config.listeners.bound.iter().find(|listener| listener.name == "EXT").unwrap();
    ListenerSecurity::validate(&config, listener).map_err(|error| error.to_string())?;
    Ok(matches!(SecurityConfig::of(&config, listener).unwrap().bearer(), Some(Bearer::Unsigned(_))))
}

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const VALIDATOR: &str = "sasl.server.callback.handler.class=\
                         org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
const UNSECURED: &str = "listener.name.ext.oauthbearer.sasl.server.callback.handler.class=\
    org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

#[test]
fn a_mistake_in_the_validation_of_tokens_does_not_enable_unsigned_ones() {
    for lines in [
        "sasl.oauthbearer.jwks.endpoint.uri=file:/keys".to_owned(),
        "sasl.oauthbearer.expected.issuer=a".to_owned(),
        "listener.name.ext.oauthbearer.sasl.oauthbearer.expected.audience=a".to_owned(),
        format!("{JWKS_URL}="),
        format!("listener.name.EXT.oauthbearer.{JWKS_URL}=file:/keys"),
        format!("listener.name.sasl_ssl.{JWKS_URL}=file:/keys"),
        format!("listener.name.plaintext.{JWKS_URL}=file:/keys"),
        VALIDATOR.to_owned(),
        format!("listener.name.ext.{VALIDATOR}"),
        format!("listener.name.EXT.oauthbearer.{VALIDATOR}"),
        format!("listener.name.ext.oauthbearer.sasl.jaas.config={OAUTHBEARER_MODULE} required jwksUrl=a;"),
        format!("{UNSECURED}\nlistener.name.ext.sasl.oauthbearer.jwks.endpoint.uri=file:/keys"),
    ] {
        let text = accepts_unsigned_tokens(&lines).expect_err(&lines);
        assert!(text.contains("listener EXT") && text.contains("would accept unsigned tokens"), "{text}");
    }
}

#[test]
fn an_unsecured_listener_works_beside_a_validated_one() {
    let other =
        format!("listener.name.other.{JWKS_URL}=file:/keys\nlistener.name.other.oauthbearer.{VALIDATOR}");
    for lines in [
        String::new(),
        format!("{other}\nlistener.name.other.sasl.oauthbearer.expected.issuer=a"),
        format!("{other}\nsasl.oauthbearer.expected.issuer=a\n{UNSECURED}"),
        format!("{JWKS_URL}=file:/keys\nlistener.name.ext.{JWKS_URL}=\n{UNSECURED}"),
    ] {
        assert_eq!(accepts_unsigned_tokens(&lines), Ok(true), "{lines}");
    }
}

#[test]
fn a_crl_file_is_read_at_startup() {
    let text = security(
        "SSL",
        "ssl.keystore.location=$/java.p12\nssl.keystore.password=store-secret\nssl.client.auth=required\n\
         ssl.truststore.location=$/trust.jks\nlistener.name.ext.ottla.ssl.crl.location=$/ca.pem\n",
    );
    let text = text.err().expect("the configuration is rejected");
    assert!(text.contains("ottla.ssl.crl.location") && text.contains("no complete CRL"), "{text}");
}

#[test]
fn connections_to_controllers_use_the_listeners_login_handler() {
    use ottla_security::sasl::oauthbearer::strimzi::LOGIN_CLASS;

    let connect = |handler: &str, options: &str| {
        let text = format!(
            "process.roles=controller\nnode.id=1\nlisteners=C://localhost:9093\nlog.dirs=/none\ncontroller.listener.names=C\n\
             controller.quorum.voters=1@localhost:9093,2@localhost:9094\nlistener.security.protocol.map=C:SASL_PLAINTEXT\n\
             {TO_CONTROLLERS}=OAUTHBEARER\nsasl.enabled.mechanisms=OAUTHBEARER\n{handler}\n\
             listener.name.c.oauthbearer.sasl.jaas.config={OAUTHBEARER_MODULE} required {options};"
        );
        let loaded = NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file");
        assert_eq!(loaded.unserved, []);
        outgoing(&loaded.config, ("C", SecurityProtocol::SaslPlaintext), TO_CONTROLLERS).is_ok()
    };
    let strimzi = format!("listener.name.c.oauthbearer.sasl.login.callback.handler.class={LOGIN_CLASS}");
    let (unsigned, given) = ("unsecuredLoginStringClaim_sub=node", "oauth.access.token=a");
    assert!(connect("", unsigned) && connect(&strimzi, given));
    assert!(!connect("", given) && !connect(&strimzi, unsigned));
}

#[test]
fn scram_to_controllers_is_rejected_only_between_several_of_them() {
    let connect = |node: &str, voters: &str| {
        let text = format!(
            "{node}\nlog.dirs=/none\ncontroller.quorum.voters={voters}\ncontroller.listener.names=C\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:SASL_PLAINTEXT\n{TO_CONTROLLERS}=SCRAM-SHA-512\n\
             sasl.enabled.mechanisms=SCRAM-SHA-512\n\
             listener.name.c.scram-sha-512.sasl.jaas.config={SCRAM_MODULE} required username=n password=p;"
        );
        let config = NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").config;
        outgoing(&config, ("C", SecurityProtocol::SaslPlaintext), TO_CONTROLLERS)
            .map_err(|error| error.to_string())
    };
    let controller = "process.roles=controller\nnode.id=1\nlisteners=C://localhost:9093";
    let broker = "process.roles=broker\nnode.id=9\nlisteners=PLAINTEXT://localhost:9092";
    let (one, two) = ("1@localhost:9093", "1@localhost:9093,2@localhost:9094");
    assert!(connect(controller, one).is_ok() && connect(broker, two).is_ok());
    assert!(connect(controller, two).unwrap_err().contains("use PLAIN or certificates"));
}
