//! Keys that name Java classes, and the settings of the Open Policy Agent authorizer.

use ottla_config::key::Support;
use ottla_config::keys::node_keys;

use crate::policy::{load, warnings};

const OPA: &str = "authorizer.class.name=org.openpolicyagent.kafka.OpaAuthorizer\n";
const URL: &str = "opa.authorizer.url=http://localhost:8181/v1/data/kafka/allow\n";

fn errors(lines: &str) -> String {
    load(lines).unwrap().unserved.iter().map(|error| format!("{error}\n")).collect()
}

#[test]
fn every_refused_class_says_what_would_be_lost() {
    let refused = node_keys().iter().filter(|key| key.support == Support::Refused("plug-in classes"));
    let names: Vec<&str> = refused.map(|key| key.name).collect();
    assert!(names.contains(&"ssl.engine.factory.class"));
    for name in names.into_iter().chain(["listener.name.plaintext.plain.sasl.server.callback.handler.class"])
    {
        let error = errors(&format!("{name}=com.example.Own"));
        assert!(error.contains("com.example.Own") && error.contains("without it, "), "{name}: {error}");
    }
}

#[test]
fn the_standard_authorizer_is_never_advised_for_rules_that_are_elsewhere() {
    for (class, lost) in [
        ("org.apache.ranger.authorization.kafka.authorizer.RangerKafkaAuthorizer", "Apache Ranger"),
        ("io.strimzi.kafka.oauth.server.authorizer.KeycloakAuthorizer", "Keycloak Authorization Services"),
        ("io.confluent.kafka.security.authorizer.ConfluentServerAuthorizer", "role bindings"),
        ("com.bisnode.kafka.authorization.OpaAuthorizer", "org.openpolicyagent.kafka.OpaAuthorizer"),
        ("com.example.Authorizer", "the rules that this class enforces"),
    ] {
        let error = errors(&format!("authorizer.class.name={class}"));
        assert!(error.contains(lost) && !error.contains("StandardAuthorizer"), "{error}");
    }
    assert!(errors("authorizer.class.name=kafka.security.authorizer.AclAuthorizer").contains("ZooKeeper"));
}

#[test]
fn ignored_classes_are_named_with_what_is_lost() {
    for (line, lost) in [
        ("metric.reporters=org.apache.kafka.common.metrics.JmxReporter,com.example.Own", "no metrics"),
        ("kafka.metrics.reporters=com.example.Own", "no metrics"),
        ("replica.selector.class=com.example.Own", "from leaders only"),
        ("group.consumer.assignors=uniform,com.example.Own", "cannot use it"),
        ("group.share.assignors=com.example.Own", "the assignor simple"),
    ] {
        let all = warnings(line);
        assert!(all.contains("com.example.Own has no effect") && all.contains(lost), "{all}");
        assert_eq!((all.matches("has no effect").count(), errors(line)), (1, String::new()));
    }
    let built_in = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
    assert_eq!(warnings(built_in), warnings(""));
}

#[test]
fn opa_has_the_keys_and_defaults_of_its_plug_in() {
    let opa = |lines: &str| load(&format!("{OPA}{URL}{lines}")).unwrap().config.opa().unwrap().unwrap();
    let usual = opa("");
    assert_eq!(
        (usual.allows_on_error, usual.cache_size, usual.cache_lifetime_ms),
        (false, 50_000, 3_600_000)
    );
    assert_eq!(usual.trust_store, []);
    let all = "opa.authorizer.allow.on.error=false\nopa.authorizer.cache.initial.capacity=1\nopa.authorizer.metrics.enabled=true\n\
               opa.authorizer.cache.maximum.size=7\nopa.authorizer.cache.expire.after.seconds=0\n\
               opa.authorizer.truststore.path=/t.p12\nsuper.users=User:admin";
    let set = opa(all);
    assert_eq!((set.cache_size, set.cache_lifetime_ms), (7, 0));
    assert_eq!(set.trust_store.iter().map(|it| &*it.1).collect::<Vec<_>>(), ["/t.p12", "PKCS12", "changeit"]);
    assert!(!format!("{set:?}").contains("changeit"));
    assert_eq!(warnings(&format!("{OPA}{URL}{all}")) + &errors(&format!("{OPA}{URL}{all}")), warnings(""));
    assert_eq!(load(URL).unwrap().config.opa(), Ok(None));
}

#[test]
fn wrong_opa_settings_are_reported() {
    assert!(errors(OPA).contains("opa.authorizer.url must be"));
    for line in
        ["url=localhost:8181", "allow.on.error=yes", "cache.maximum.size=-1", "cache.expire.after.seconds=1h"]
    {
        let key = line.split('=').next().unwrap();
        assert!(
            errors(&format!("{OPA}{URL}opa.authorizer.{line}")).contains(&format!("{key} must be")),
            "{line}"
        );
    }
    for (line, word) in [
        ("opa.authorizer.allow.on.error=true", "every client may do everything"),
        ("opa.authorizer.cache.maximum.sise=1", "did you mean opa.authorizer.cache.maximum.size?"),
        ("allow.everyone.if.no.acl.found=true", "Open Policy Agent makes every decision"),
    ] {
        assert!(warnings(&format!("{OPA}{URL}{line}")).contains(word), "{line}");
    }
    assert!(warnings(URL).contains("opa.authorizer.url has no effect"));
}
