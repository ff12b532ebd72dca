//! The settings of the built-in schema registry.

use super::NodeConfig;
use super::http_port::{HttpPortConfig, REGISTRY};
use super::plugins::is_topic_name;
use crate::endpoint::{HostPort, Listener};
use crate::problem::Problems;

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
        let mut errors = Vec::new();
        let HttpPortConfig { listener, max_connections, security } = REGISTRY.read(self, &mut errors);
        let topic = text(TOPIC);
        if !is_topic_name(&topic) || topic.starts_with("__") {
            let problem =
                settings.problem(TOPIC, format!("{TOPIC} is not a valid name for the registry's topic"));
            errors.push(problem.allowed("up to 249 letters, digits, '.', '_' and '-', not starting with __"));
        }
        if !errors.is_empty() {
            return Err(Problems { errors, warnings: Vec::new() });
        }
        Ok(SchemaRegistryConfig {
            listener,
            topic,
            start_offset: settings.long("ottla.schema.registry.start.offset"),
            group_id: text("ottla.schema.registry.group.id"),
            compatibility_level: text("ottla.schema.registry.compatibility.level"),
            max_connections,
            security,
        })
    }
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
            lines.replace(' ', "\n").replace('@', "ottla.schema.registry.")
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
