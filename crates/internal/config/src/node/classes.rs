//! What a cluster loses with a Java class that is not built in.
//!
//! A class that protects the cluster or decides what clients get stops the start. One that only reports or optimizes is
//! ignored with a warning.

use crate::key::Key;
use crate::problem::Problem;
use crate::settings::Settings;
use crate::value::{java_trim, split_list};

const STAY: &str = "keep this node on Apache Kafka";

/// Authorizers by the start of their class names, with the place of their rules.
const AUTHORIZERS: [(&str, &str); 5] = [
    ("org.apache.ranger.", "the policies in Apache Ranger, and its audit log"),
    ("io.strimzi.kafka.oauth.server.authorizer.", "the permissions in Keycloak Authorization Services"),
    ("io.confluent.", "Confluent's role bindings, centralized ACLs, ACLs for LDAP groups, and its audit log"),
    ("org.apache.sentry.", "the roles in Apache Sentry"),
    ("com.bisnode.kafka.authorization.", "the policies in Open Policy Agent"),
];

/// Returns the error for an authorizer that is not built in.
pub(super) fn authorizer(settings: &Settings, class: &str) -> Problem {
    const KEY: &str = "authorizer.class.name";
    const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    const OPA: &str = super::opa::CLASS;
    let (lost, next) = if matches!(
        class,
        "kafka.security.authorizer.AclAuthorizer" | "kafka.security.auth.SimpleAclAuthorizer"
    ) {
        let next = format!(
            "migrate the cluster to KRaft with Apache Kafka 3.9, which copies the ACLs, and then write {KEY}={STANDARD}"
        );
        ("the ACLs in ZooKeeper", next)
    } else {
        let known = AUTHORIZERS.iter().find(|(prefix, _)| class.starts_with(prefix));
        let next = if class.ends_with(".OpaAuthorizer") {
            format!(
                "check that the policies work with the input of opa-authorizer 1.5, and write {KEY}={OPA}"
            )
        } else {
            format!(
                "{STAY} until these rules are rewritten as ACLs or as a policy for Open Policy Agent. Do not just remove or \
                 replace the class: that denies every client, or allows every client"
            )
        };
        (known.map_or("the rules that this class enforces", |(_, rules)| *rules), next)
    };
    let message =
        format!("{KEY}={class} requires a Java class, which cannot run here: the cluster would lose {lost}");
    settings.problem(KEY, message).next(next)
}

/// Returns what is lost without the class of a key, and what takes its place.
fn loss(key: &str) -> Option<(&'static str, &'static str)> {
    Some(match key {
        "create.topic.policy.class.name" => {
            ("topics that it forbids could be created", "express its rules with the ottla.policy.* keys")
        }
        "alter.config.policy.class.name" => (
            "configuration changes that it forbids would be accepted",
            "express its rules with the ottla.policy.config.* keys",
        ),
        "principal.builder.class" => (
            "clients would get other principals, so that ACLs, quotas and super.users would match other clients or none",
            "get the same names from ssl.principal.mapping.rules or from the SASL mechanism",
        ),
        "sasl.server.callback.handler.class" => (
            "the credentials that it verifies, such as those in LDAP, would be rejected, and its further checks would be skipped",
            "move the users to SCRAM, to certificates or to signed OAUTHBEARER tokens",
        ),
        "sasl.client.callback.handler.class" | "sasl.login.callback.handler.class" | "sasl.login.class" => (
            "this node would lack the credentials that it supplies, and could not authenticate to other nodes",
            "put the credentials into sasl.jaas.config, if need be with a config provider",
        ),
        "sasl.oauthbearer.jwt.retriever.class" => (
            "this node would lack the tokens that it fetches, and could not authenticate to other nodes",
            "set sasl.oauthbearer.token.endpoint.url to the issuer or to a file with a token",
        ),
        "sasl.oauthbearer.jwt.validator.class" => (
            "tokens that it rejects could be accepted",
            "express its checks with sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience",
        ),
        "client.quota.callback.class" => (
            "the quotas that it computes would not be enforced",
            "set quotas for users and client ids with kafka-configs.sh",
        ),
        "ssl.engine.factory.class" => (
            "TLS would lack the keys that it loads and the checks that it adds, such as those for revoked certificates",
            "put the keys and the trusted certificates into ssl.keystore.* and ssl.truststore.*",
        ),
        "group.streams.assignors" => (
            "the tasks of streams groups would be placed by the sticky assignor",
            "check that the applications do not depend on its placement",
        ),
        "group.streams.topology.description.plugin.class" => {
            ("the descriptions of streams topologies would not be stored", "check that no tool reads them")
        }
        _ => return None,
    })
}

/// Returns the error for `name`, which is `key` with an optional listener prefix, and whose value needs `feature`.
pub(super) fn refusal(settings: &Settings, name: &str, key: &Key, feature: &str) -> Problem {
    let value = java_trim(settings.raw(name).unwrap_or_default());
    let value = if settings.is_provided(name) { "[hidden]" } else { value };
    let message = format!("{name}={value} requires {feature}, which this version does not support");
    match loss(key.name) {
        Some((lost, instead)) => settings
            .problem(name, format!("{message}: without it, {lost}"))
            .next(format!("{instead}, and then remove {name}; or {STAY}")),
        None => settings.problem(name, message).next(format!("remove {name}")),
    }
}

/// Returns what is lost because a class in the value of `key` is ignored, or `None` if nothing is.
fn ignored(key: &str, class: &str) -> Option<&'static str> {
    const BUILT_IN: [&str; 8] = [
        "org.apache.kafka.common.replica.RackAwareReplicaSelector",
        "com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter",
        "uniform",
        "range",
        "simple",
        "org.apache.kafka.coordinator.group.assignor.SimpleAssignor",
        // The default, which adds nothing to a node without JMX.
        "org.apache.kafka.common.metrics.JmxReporter",
        "",
    ];
    Some(match key {
        _ if BUILT_IN.contains(&class) => return None,
        "replica.selector.class" => {
            "consumers read from leaders only, which can add traffic between racks. RackAwareReplicaSelector is built in"
        }
        "group.consumer.assignors" => {
            "consumer groups cannot use it. The assignors uniform and range are built in"
        }
        "group.share.assignors" => "share groups use the assignor simple",
        _ if class.starts_with("io.strimzi.kafka.metrics.") => {
            "its port stays closed. Scrape /metrics on ottla.ops.listener, with ottla.metrics.names=strimzi-reporter"
        }
        _ if class.starts_with("io.confluent.") => {
            "Control Center, Health+ and Self-Balancing get no metrics from this node. Scrape /metrics on ottla.ops.listener"
        }
        _ => {
            "whatever it feeds gets no metrics from this node, and its alerts stay silent. Scrape /metrics on ottla.ops.listener"
        }
    })
}

/// Returns whether a key names classes that are ignored unless they are built in.
pub(super) fn is_ignorable(key: &str) -> bool {
    matches!(
        key,
        "metric.reporters"
            | "kafka.metrics.reporters"
            | "replica.selector.class"
            | "group.consumer.assignors"
            | "group.share.assignors"
    )
}

/// Returns a warning for each ignored class in the value of `name`, which is `key` with an optional listener prefix.
pub(super) fn warnings(settings: &Settings, name: &str, key: &Key) -> Vec<Problem> {
    let warning = |class: &String| {
        let lost = ignored(key.name, class)?;
        let class = if settings.is_provided(name) { "[hidden]" } else { class };
        Some(settings.problem(name, format!("{name}: the Java class {class} has no effect: {lost}")))
    };
    settings.raw(name).map(split_list).unwrap_or_default().iter().filter_map(warning).collect()
}
