//! Warnings about valid but probably unintended settings, and errors for settings that need unsupported
//! features.

use super::{NodeConfig, classes, legacy, opa, tiered};
use crate::endpoint::Listener;
use crate::key::{Fallback, Kind, Support};
use crate::keys::{
    AUTHORIZER_KEYS, is_dynamic_only, listener_base, looks_like_a_key, node_key, suggest_node_key,
};
use crate::problem::Problem;
use crate::providers;
use crate::providers::unresolved::{SECRET_WORDS, USUAL_NAMES, holds_secret};
use crate::settings::{Origin, Settings};
use crate::spelling::{self, unmeant_directory};
use crate::value::{java_trim, split_list};

/// The Java class name of the authorizer that enforces ACLs.
pub(super) const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Keys of internal topics that are created only on first use. Every stock properties file sets them.
const QUIET_PREFIXES: [&str; 2] = ["transaction.state.log.", "share.coordinator.state.topic."];

/// Returns warnings about individual keys.
pub(super) fn keys(settings: &Settings) -> Vec<Problem> {
    let mut out = Vec::new();
    for (name, setting) in settings.iter() {
        if setting.place == Origin::Synonym {
            continue;
        }
        let warn = |message: String| settings.problem(name, message);
        if legacy::is_zookeeper(name) {
            out.push(warn(format!("{name} is ignored (no ZooKeeper in this product)")));
        } else if name == crate::older::LOG_DIFFERENCE {
            let next = "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms";
            out.push(
                warn(format!("{name} is ignored from metadata.version 4.0 on: Kafka dropped it")).next(next),
            );
        } else if let Some(reason) = legacy::dropped(name) {
            out.push(warn(format!("{name} is ignored: Kafka dropped it, {reason}")));
        } else if name == "broker.id" && settings.place("node.id") == Some(&Origin::Synonym) {
            let id = java_trim(&setting.value);
            out.push(
                warn(format!("broker.id is the old name; used as node.id={id}"))
                    .next(format!("write node.id={id}")),
            );
        } else if is_dynamic_only(name) {
            let next = format!(
                "kafka-configs.sh --alter --entity-type brokers --entity-name ID --add-config {name}=..."
            );
            out.push(
                warn(format!("{name} is ignored here: it can only be set while the broker runs")).next(next),
            );
        } else if let Some(key) = node_key(listener_base(name).unwrap_or(name)) {
            let changed = key.default_text() != Some(java_trim(&setting.value));
            match key.support {
                _ if classes::is_ignorable(key.name) => out.extend(classes::warnings(settings, name, key)),
                Support::NoEffect(reason) if changed => {
                    out.push(warn(format!("{name} is accepted and has no effect: {reason}")));
                }
                Support::Served if name == "group.share.persister.class.name" && changed => {
                    let class = java_trim(&setting.value);
                    out.push(warn(match class {
                        "" | "org.apache.kafka.server.share.persister.NoOpStatePersister" => format!(
                            "{name} turns off the storage of share state: groups lose their progress when a leader changes"
                        ),
                        _ => format!("{name} is accepted and has no effect: Java classes cannot be loaded"),
                    }));
                }
                Support::Later(feature) if changed && !QUIET_PREFIXES.iter().any(|p| name.starts_with(p)) => {
                    out.push(warn(format!(
                        "{name} is accepted and waits for {feature}, which is not supported yet"
                    )));
                }
                _ => {}
            }
            duplicates(name, key.kind, settings, &mut out);
            if key.kind == Kind::String
                && !settings.is_hidden(name)
                && let Some(typo) = spelling::typo(&setting.value)
            {
                out.push(
                    warn(format!("{name}: {}", typo.cause)).next(format!("write {name}={}", typo.intended)),
                );
            }
        } else if opa::is_key(settings, name) {
            out.extend(opa::warning(settings, name));
        } else if crate::policy::is_key(name) || super::http_port::is_key(name) {
            // An unknown key of a policy or of the schema registry is an error.
        } else if AUTHORIZER_KEYS.contains(&name) {
            if settings.text("authorizer.class.name").is_none_or(|class| class.is_empty()) {
                let next = format!("write authorizer.class.name={STANDARD_AUTHORIZER}");
                out.push(
                    warn(format!("{name} has no effect: without an authorizer, all operations are allowed"))
                        .next(next),
                );
            }
        } else if super::plugins::is_key(name) || name.starts_with(crate::topic::table::STORAGE_PREFIX) {
            continue;
        } else if !tiered::is_manager_key(settings, name) && !is_provider_key(settings, name) {
            out.push(unknown(settings, name));
        }
    }
    out
}

/// Returns whether `name` is `config.providers.<name>.*` for a declared provider.
fn is_provider_key(settings: &Settings, name: &str) -> bool {
    let Some(rest) = name.strip_prefix("config.providers.") else { return false };
    let declared = settings.raw("config.providers").map(split_list).unwrap_or_default();
    declared
        .iter()
        .any(|provider| rest.strip_prefix(provider.as_str()).is_some_and(|rest| rest.starts_with('.')))
}

fn duplicates(name: &str, kind: crate::key::Kind, settings: &Settings, out: &mut Vec<Problem>) {
    if kind != crate::key::Kind::List || name == "process.roles" {
        return;
    }
    let entries = settings.raw(name).map(split_list).unwrap_or_default();
    let twice = entries.iter().enumerate().find(|(at, entry)| entries[..*at].contains(entry));
    if let Some((_, entry)) = twice {
        let kafka =
            format!("Configuration key \"{name}\" contains duplicate values. Duplicates will be removed.");
        out.push(
            settings
                .problem(name, format!("{name} lists {entry} twice; the duplicate is ignored"))
                .kafka(kafka),
        );
    }
}

/// Builds the warning for an unknown key, including the consequence of ignoring it.
fn unknown(settings: &Settings, name: &str) -> Problem {
    let line = match settings.place(name) {
        Some(Origin::File(_, line)) => format!(" (line {line})"),
        _ => String::new(),
    };
    let value = settings.raw(name).map(|raw| java_trim(raw).to_owned()).unwrap_or_default();
    // The value of an unknown key may be a secret, so it appears only in the suggested fix.
    let Some(meant) = suggest_node_key(name) else {
        if looks_like_a_key(name) {
            return settings.problem(name, format!("unknown key {name}{line} is ignored"));
        }
        let message =
            format!("unknown key{line} is ignored, and not repeated here: it may be a part of a secret");
        let next = "if it continues the previous line, end that line with a backslash";
        return Problem { key: None, ..settings.problem(name, message).next(next) };
    };
    let meanwhile = if settings.is_set(meant) {
        format!("{meant} is also set, and its value is used")
    } else {
        match (meant, node_key(meant).map(|key| key.fallback)) {
            ("advertised.listeners", _) => {
                "it is ignored, so the addresses in listeners are advertised to clients".to_owned()
            }
            (_, Some(Fallback::Text(text))) if !text.is_empty() => {
                format!("it is ignored, {meant} is {text}")
            }
            _ => format!("it is ignored, {meant} is not set"),
        }
    };
    let problem =
        settings.problem(name, format!("unknown key {name}{line}: did you mean {meant}? {meanwhile}"));
    let secret = node_key(meant).is_some_and(|key| key.is_sensitive())
        || SECRET_WORDS.iter().any(|word| name.to_lowercase().contains(word))
        || tiered::is_url_with_credentials(meant, &value)
        || settings.is_provided(name);
    problem.next(if secret { format!("write {meant}=...") } else { format!("write {meant}={value}") })
}

/// Returns warnings that depend on several keys.
pub(super) fn whole(config: &NodeConfig) -> Vec<Problem> {
    let mut out = Vec::new();
    voters(config, &mut out);
    let settings = &config.settings;
    directories(settings, &mut out);
    out.extend(tiered::warning(settings));
    out.extend(super::plugins::warnings(config));
    out.extend(crate::policy::warnings(config));
    let broker = &config.broker;
    if i64::from(broker.heartbeat_interval_ms) * 2 > i64::from(broker.session_timeout_ms) {
        let (interval, timeout) = (broker.heartbeat_interval_ms, broker.session_timeout_ms);
        out.push(settings.problem(
            "broker.heartbeat.interval.ms",
            format!(
                "broker.heartbeat.interval.ms ({interval} ms) must be less than or equal to half of the \
                 broker.session.timeout.ms ({timeout} ms): one lost heartbeat already fences the broker"
            ),
        ));
    }
    if config.roles.broker && !config.roles.controller {
        roles_of_keys(config, &mut out);
    }
    let transactions = &config.transactions;
    let written = ["transaction.state.log.min.isr", "transaction.state.log.replication.factor"];
    if transactions.state_min_isr == i32::from(transactions.state_replication_factor)
        && transactions.state_min_isr > 1
        && written.iter().any(|key| settings.is_set(key))
    {
        out.push(settings.problem(
            "transaction.state.log.min.isr",
            "transaction.state.log.min.isr equals transaction.state.log.replication.factor: any broker that is \
             down stops transactions",
        ));
    }
    let topic = &config.topic_defaults;
    if topic.flush_messages < 1000 {
        out.push(settings.problem(
            "log.flush.interval.messages",
            format!(
                "log.flush.interval.messages={}: every partition waits for the disk that often; replication \
provides durability at a lower cost",
                topic.flush_messages
            ),
        ));
    }
    if settings.is_set("group.coordinator.rebalance.protocols") {
        out.push(settings.problem(
            "group.coordinator.rebalance.protocols",
            "group.coordinator.rebalance.protocols is deprecated: from Kafka 5.0 on, only feature versions enable protocols",
        ));
    }
    for listener in &config.listeners.advertised {
        if matches!(listener.host.as_deref(), Some("::" | "0:0:0:0:0:0:0:0")) {
            out.push(settings.problem(
                "advertised.listeners",
                format!("{listener} is a wildcard address, which clients cannot connect to"),
            ));
        }
    }
    if config.listeners.controller_names.len() > 1 && !config.roles.controller {
        out.push(settings.problem(
            "controller.listener.names",
            "controller.listener.names has multiple entries; only the first will be used since process.roles=broker",
        ));
    }
    unresolved_references(settings, &mut out);
    out
}

/// Warns about config provider references that were not resolved. In a secret they are errors.
fn unresolved_references(settings: &Settings, out: &mut Vec<Problem>) {
    let declared = settings.raw("config.providers").map(split_list).unwrap_or_default();
    for (key, setting) in settings.iter().filter(|(key, _)| !settings.is_provided(key) && !holds_secret(key))
    {
        for reference in providers::references(&setting.value) {
            let text = if settings.is_hidden(key) { "a reference" } else { reference.text };
            let provider = reference.provider;
            if declared.iter().any(|known| known == provider) {
                let message =
                    format!("{key}: {text} is left unresolved: the provider {provider} has no value for it");
                out.push(settings.problem(key, message));
            } else if USUAL_NAMES.contains(&provider) {
                let message =
                    format!("{key}: {text} is left unresolved: config.providers does not name {provider}");
                let class = match provider {
                    "file" => "File",
                    "dir" => "Directory",
                    _ => "EnvVar",
                };
                let next = format!(
                    "write config.providers={provider} and config.providers.{provider}.class=org.apache.kafka.common.config.provider.{class}ConfigProvider"
                );
                out.push(settings.problem(key, message).next(next));
            }
        }
    }
}

/// Warns about directory names that look like mistakes.
fn directories(settings: &Settings, out: &mut Vec<Problem>) {
    for key in ["log.dirs", "log.dir", "metadata.log.dir"] {
        for dir in settings.raw(key).map(split_list).unwrap_or_default() {
            if let Some(why) = unmeant_directory(&dir) {
                out.push(settings.problem(key, format!("{key} names the directory '{dir}': {why}")));
            }
        }
    }
}

/// Returns a warning if the quorum has one controller or an even number of them, which adds no fault
/// tolerance. The log, health checks, the console and the tools all use this text.
#[must_use]
pub fn fault_tolerance(controllers: usize) -> Option<String> {
    if controllers == 1 {
        return Some("1 controller: no fault tolerance for metadata; use 3".to_owned());
    }
    if controllers == 0 || !controllers.is_multiple_of(2) {
        return None;
    }
    let failures = match (controllers - 1) / 2 {
        0 => "no failure".to_owned(),
        1 => "1 failure".to_owned(),
        more => format!("{more} failures"),
    };
    Some(format!(
        "{controllers} controllers tolerate {failures}; use {} or {}",
        controllers - 1,
        controllers + 1
    ))
}

fn voters(config: &NodeConfig, out: &mut Vec<Problem>) {
    let settings = &config.settings;
    let key = "controller.quorum.voters";
    let written = settings.list(key);
    let ids: Vec<&str> = written.iter().filter_map(|entry| entry.split('@').next()).collect();
    for (at, id) in ids.iter().enumerate() {
        if ids[..at].contains(id) {
            out.push(
                settings.problem(key, format!("{key} has two entries for node {id}; the last one is used")),
            );
        }
    }
    let count = config.quorum.voters.len();
    if !config.roles.controller || count == 0 {
        return;
    }
    if let Some(message) = fault_tolerance(count) {
        out.push(settings.problem(key, message));
    }
    let own = config.quorum.voters.iter().find(|voter| voter.id == config.node_id);
    let Some(voter) = own else { return };
    let ports: Vec<String> =
        config.listeners.controllers().map(|listener| listener.port.to_string()).collect();
    let voter_port = voter.address.port.to_string();
    if !ports.contains(&voter_port) && !ports.iter().any(|port| port == "0") {
        out.push(settings.problem(
            key,
            format!(
                "{key} says node {} is at {}, but its controller listener is on port {}: this works only if something \
forwards {voter_port} to it",
                voter.id,
                voter.address,
                ports.join(", ")
            ),
        ));
    }
}

/// Warns about controller-only keys on a broker-only node.
fn roles_of_keys(config: &NodeConfig, out: &mut Vec<Problem>) {
    let settings = &config.settings;
    for key in ["create.topic.policy.class.name", "alter.config.policy.class.name"] {
        if settings.is_set(key) {
            out.push(settings.problem(
                key,
                format!("{key} is defined in broker. It should be defined in the controller role."),
            ));
        }
    }
}

/// Returns errors for values that need an unsupported feature. A server must not start with them.
pub(super) fn unserved(config: &NodeConfig) -> Vec<Problem> {
    let settings = &config.settings;
    let mut out = Vec::new();
    for (name, setting) in settings.iter() {
        let Some(key) = node_key(listener_base(name).unwrap_or(name)) else { continue };
        let Support::Refused(feature) = key.support else { continue };
        let value = java_trim(&setting.value);
        if is_supported_class(key.name, value) {
            continue;
        }
        if !value.is_empty() && key.default_text() != Some(value) {
            out.push(classes::refusal(settings, name, key, feature));
        }
    }
    out.extend(super::plugins::unserved(config));
    out.extend(tiered::unserved(config));
    out.extend(super::revocation::misnamed(config));
    out.extend(super::misnamed::restrictions(settings));
    out.extend(providers::misnamed_allowlists(settings));
    const AUTHORIZER: &str = "authorizer.class.name";
    let class = settings.text(AUTHORIZER).unwrap_or_default();
    if !class.is_empty() && class != STANDARD_AUTHORIZER && class != opa::CLASS {
        out.push(classes::authorizer(settings, &class));
    }
    out.extend(config.schema_registry().err().into_iter().flat_map(|problems| problems.errors));
    out.extend(config.http_api().err().into_iter().flat_map(|problems| problems.errors));
    out.extend(config.opa().err().into_iter().flat_map(|problems| problems.errors));
    out.extend(
        config.listeners.bound.iter().filter_map(|listener| listener_security_error(settings, listener)),
    );
    out
}

/// Returns whether Ottla has a built-in equivalent of a class. That covers Kafka's OAUTHBEARER classes, and
/// Strimzi's handlers and principal builder.
fn is_supported_class(key: &str, class: &str) -> bool {
    match class.strip_prefix("io.strimzi.kafka.oauth.") {
        Some("server.JaasServerOauthValidatorCallbackHandler") => key == "sasl.server.callback.handler.class",
        Some("client.JaasClientOauthLoginCallbackHandler") => key == "sasl.login.callback.handler.class",
        Some("server.OAuthKafkaPrincipalBuilder") => key == "principal.builder.class",
        _ => key.starts_with("sasl.") && class.starts_with("org.apache.kafka.common.security.oauthbearer."),
    }
}

/// Returns an error if a TLS listener has no keystore or a SASL listener enables an unsupported mechanism.
fn listener_security_error(settings: &Settings, listener: &Listener) -> Option<Problem> {
    const MAP: &str = "listener.security.protocol.map";
    const MECHANISMS: &str = "sasl.enabled.mechanisms";
    const SERVED: [&str; 5] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"];
    let (name, protocol, word) = (&listener.name, listener.protocol, listener.protocol.name());
    let own = |key: &str| format!("listener.name.{}.{key}", name.to_lowercase());
    let set = |key: &str| settings.raw(&own(key)).or_else(|| settings.raw(key)).map(java_trim);
    let has = |key: &str| set(key).is_some_and(|value| !value.is_empty());
    if protocol.uses_tls() && !has("ssl.keystore.location") && !has("ssl.keystore.key") {
        let message =
            format!("the listener {name} uses {word}, and there is no key store with its certificate");
        return Some(settings.problem(MAP, message).next("set ssl.keystore.location"));
    }
    let mechanisms = set(MECHANISMS).unwrap_or("GSSAPI");
    let other = mechanisms
        .split(',')
        .map(str::trim)
        .find(|mechanism| !mechanism.is_empty() && !SERVED.contains(mechanism))?;
    protocol.uses_sasl().then(|| {
        let message =
            format!("the listener {name} uses {word} with {other}, which this version does not support");
        settings.problem(MAP, message).next(format!("set {MECHANISMS} to some of {}", SERVED.join(",")))
    })
}
