//! The settings of the built-in schema registry.

use std::net::IpAddr;

use super::NodeConfig;
use super::plugins::is_topic_name;
use crate::endpoint::{HostPort, Listener, SecurityProtocol};
use crate::keys::{node_key, suggest_node_key};
use crate::problem::{Problem, Problems};

const PREFIX: &str = "ottla.schema.registry.";
const CLEARTEXT: &str = "ottla.schema.registry.cleartext.credentials.enable";
const LISTENER: &str = "ottla.schema.registry.listener";
const SECURITY: &str = "ottla.schema.registry.security.listener.name";
const TOPIC: &str = "ottla.schema.registry.topic";

/// The `ottla.schema.registry.*` settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaRegistryConfig {
    /// `ottla.schema.registry.listener`; `None` if this node does not serve the REST API.
    pub listener: Option<HostPort>,
    /// `ottla.schema.registry.topic`
    pub topic: String,
    /// `ottla.schema.registry.start.offset`
    pub start_offset: i64,
    /// `ottla.schema.registry.group.id`
    pub group_id: String,
    /// `ottla.schema.registry.compatibility.level`: one of the seven levels, in upper case.
    pub compatibility_level: String,
    /// `ottla.schema.registry.max.connections`
    pub max_connections: usize,
    /// The listener that `ottla.schema.registry.security.listener.name` names. With a `listener`, this is `None` only
    /// if the broker has no authorizer and all its listeners are PLAINTEXT.
    pub security: Option<Listener>,
}

impl NodeConfig {
    /// Returns the settings of the schema registry. A broker that validates records needs them without a listener too.
    ///
    /// # Errors
    /// A key is misspelled, a value is invalid, or the registry would be less protected than the broker's listeners.
    pub fn schema_registry(&self) -> Result<SchemaRegistryConfig, Problems> {
        let settings = &self.settings;
        let text = |key: &str| settings.text(key).unwrap_or_default();
        let mut errors: Vec<Problem> = misspelled(self).collect();
        let topic = text(TOPIC);
        if !is_topic_name(&topic) || topic.starts_with("__") {
            let problem =
                settings.problem(TOPIC, format!("{TOPIC} is not a valid name for the registry's topic"));
            errors.push(problem.allowed("up to 249 letters, digits, '.', '_' and '-', not starting with __"));
        }
        let listener = listener(self, &mut errors);
        let security = listener.as_ref().and_then(|at| security(self, at, &mut errors));
        if !errors.is_empty() {
            return Err(Problems { errors, warnings: Vec::new() });
        }
        Ok(SchemaRegistryConfig {
            listener,
            topic,
            start_offset: settings.long("ottla.schema.registry.start.offset"),
            group_id: text("ottla.schema.registry.group.id"),
            compatibility_level: text("ottla.schema.registry.compatibility.level"),
            max_connections: settings.int("ottla.schema.registry.max.connections") as usize,
            security,
        })
    }
}

/// Returns whether `name` is meant for the registry. That includes a key with a listener's prefix, which nothing reads.
pub(super) fn is_key(name: &str) -> bool {
    name.contains(PREFIX)
}

fn misspelled(config: &NodeConfig) -> impl Iterator<Item = Problem> {
    let names = config.settings.iter().map(|(name, _)| name);
    names.filter(|name| is_key(name) && node_key(name).is_none()).map(|name| {
        let problem = config.settings.problem(name, format!("{name} is not a key of the schema registry"));
        match name.find(PREFIX).and_then(|at| suggest_node_key(&name[at..])) {
            Some(meant) => problem.next(format!("write {meant}")),
            None => problem.next("remove it"),
        }
    })
}

fn listener(config: &NodeConfig, errors: &mut Vec<Problem>) -> Option<HostPort> {
    let settings = &config.settings;
    let text = settings.text(LISTENER).filter(|text| !text.eq_ignore_ascii_case("off"))?;
    // A scheme is rejected because it would be ignored: `https://` must not result in a port without TLS.
    let Some(at) = HostPort::parse(&text).ok().filter(|at| !at.host.is_empty() && !text.contains("://"))
    else {
        let problem = settings.problem(LISTENER, format!("{LISTENER} is not in the form host:port"));
        errors.push(problem.allowed("host:port, for example localhost:8081 or 0.0.0.0:8081, or off"));
        return None;
    };
    if !config.roles.broker {
        let problem =
            settings.problem(LISTENER, format!("{LISTENER} is set, but only a broker can serve schemas"));
        errors.push(problem.next("remove it from the controller's configuration"));
        return None;
    }
    Some(at)
}

/// Returns the listener that secures the registry. No listener is chosen by default, because the ones of a broker often
/// differ in who can reach them.
fn security(config: &NodeConfig, at: &HostPort, errors: &mut Vec<Problem>) -> Option<Listener> {
    let settings = &config.settings;
    let candidates = || {
        let all = config.listeners.brokers().map(|it| format!("{} ({})", it.name, it.protocol.name()));
        all.collect::<Vec<_>>().join(", ")
    };
    let Some(name) = settings.text(SECURITY) else {
        let has_authorizer = settings.text("authorizer.class.name").is_some_and(|class| !class.is_empty());
        if has_authorizer || config.listeners.brokers().any(|it| it.protocol != SecurityProtocol::Plaintext) {
            let message = format!(
                "{SECURITY} is missing: this broker is secured, and its schema registry would not be"
            );
            let next = format!("set {SECURITY} to the listener whose clients use the registry");
            errors.push(settings.problem(LISTENER, message).allowed(candidates()).next(next));
        }
        return None;
    };
    let Some(listener) = config.listeners.brokers().find(|it| it.name.eq_ignore_ascii_case(&name)) else {
        let message = format!("{SECURITY} does not name a listener of this broker");
        errors.push(settings.problem(SECURITY, message).allowed(candidates()));
        return None;
    };
    let is_local = at.host == "localhost" || at.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if listener.protocol == SecurityProtocol::SaslPlaintext && !is_local && !settings.boolean(CLEARTEXT) {
        let message = format!(
            "listener {} has no TLS, so the schema registry's clients would send passwords and tokens in clear text, even those of SCRAM users",
            listener.name
        );
        let next =
            format!("name a listener with SASL_SSL, or set {CLEARTEXT}=true if the network is encrypted");
        errors.push(settings.problem(SECURITY, message).next(next));
    }
    Some(listener.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loads a node whose listener `A` has `protocol`. In `lines`, `@` stands for the registry's prefix.
    fn load(protocol: &str, lines: &str) -> Result<SchemaRegistryConfig, String> {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             listeners=A://:9092,P://:9094,C://:9093\ncontroller.listener.names=C\ninter.broker.listener.name=P\n\
             listener.security.protocol.map=A:{protocol},P:PLAINTEXT,C:PLAINTEXT\nssl.keystore.location=/store\n{}",
            lines.replace(' ', "\n").replace('@', PREFIX)
        );
        let loaded =
            NodeConfig::load("test", text.as_bytes(), &[]).map_err(|problems| problems.to_string())?;
        let config = loaded.config.schema_registry().map_err(|problems| problems.to_string());
        assert_eq!(config.is_ok(), loaded.unserved.is_empty(), "an error stops the start: {lines}");
        config
    }

    #[test]
    fn the_registry_is_off_by_default() {
        for lines in ["", "@listener=OFF"] {
            let config = load("SASL_SSL", lines).unwrap();
            assert_eq!((config.listener, config.security, config.start_offset), (None, None, 0));
            assert_eq!(
                [config.topic, config.group_id, config.compatibility_level],
                ["_schemas", "schema-registry", "BACKWARD"]
            );
        }
    }

    #[test]
    fn a_mistake_stops_the_start() {
        for (lines, expected) in [
            ("@listner=localhost:8081", "write ottla.schema.registry.listener"),
            ("listener.name.a.@topic=other", "write ottla.schema.registry.topic"),
            ("@listener=8081", "host:port"),
            ("@listener=https://localhost:8081", "host:port"),
            ("@topic=a/b", "not a valid name"),
            ("@topic=__consumer_offsets", "not a valid name"),
            ("@compatibility.level=BACKWARDS", "FULL_TRANSITIVE"),
            ("@listener=localhost:0 @security.listener.name=C", "A (PLAINTEXT), P (PLAINTEXT)"),
            ("@listener=localhost:0 process.roles=controller listeners=C://:9093", "only a broker"),
        ] {
            let message = load("PLAINTEXT", lines).expect_err(lines);
            assert!(message.contains(expected), "{lines}: {message}");
        }
    }

    #[test]
    fn a_secured_broker_has_no_open_registry_by_accident() {
        let named = |protocol: &str, lines: &str| {
            let config = load(protocol, &format!("@listener=0.0.0.0:8081 {lines}"));
            config.map(|config| config.security.map(|listener| listener.name))
        };
        assert_eq!(named("PLAINTEXT", ""), Ok(None));
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        for (protocol, lines) in
            [("SSL", ""), ("SASL_SSL", ""), ("SASL_PLAINTEXT", ""), ("PLAINTEXT", authorizer)]
        {
            assert!(named(protocol, lines).unwrap_err().contains("is missing"), "{protocol}");
        }
        let a = Ok(Some("A".to_owned()));
        assert_eq!(named("SASL_SSL", "@security.listener.name=a"), a);
        assert_eq!(named("SASL_SSL", "@security.listener.name=P"), Ok(Some("P".to_owned())));
        assert!(named("SASL_PLAINTEXT", "@security.listener.name=A").unwrap_err().contains("clear text"));
        assert_eq!(
            named("SASL_PLAINTEXT", "@security.listener.name=A @cleartext.credentials.enable=true"),
            a
        );
        assert_eq!(named("SASL_PLAINTEXT", "@security.listener.name=A @listener=[::1]:8081"), a);
    }
}
