//! The configuration of topics and nodes.

mod alter;
mod keys;

use ottla_admin::{Admin, ConfigResourceType};
use ottla_client::Cluster;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use serde::{Deserialize, Serialize};

use super::topics::{Operation, ROUTE_TIMEOUT, TopicNamePath, found};
use super::{ApiError, Call, Route};
pub(super) use alter::check_entry;

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::get("/api/topics/{topic}/configs", "the configuration of a topic", of_topic),
        Route::change(
            "/api/topics/{topic}/configs/alter",
            "sets or resets configuration keys of a topic",
            alter::topic,
        ),
        Route::get("/api/nodes/{node}/configs", "the configuration of a node", of_node),
        Route::change(
            "/api/nodes/{node}/configs/alter",
            "sets or resets dynamic configuration keys of a broker, or their cluster-wide defaults",
            alter::node,
        ),
    ];
    routes.into_iter().map(|route| route.timeout(ROUTE_TIMEOUT)).collect()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ConfigNodePath {
    /// The node's ID.
    node: String,
}

/// A configuration key with its effective value.
#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ConfigEntry {
    name: String,
    /// Null if it is sensitive or not set.
    value: Option<String>,
    source: ConfigSource,
    is_default: bool,
    is_sensitive: bool,
    /// Whether only the properties file can set it.
    is_read_only: bool,
    /// The key's documentation.
    meaning: Option<String>,
    /// `boolean`, `string`, `int`, `short`, `long`, `double`, `list`, `class`, `password` or `unknown`.
    r#type: &'static str,
    /// The values at all levels, in order of precedence.
    synonyms: Vec<ConfigSynonym>,
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ConfigSynonym {
    name: String,
    /// Null if it is sensitive.
    value: Option<String>,
    source: ConfigSource,
}

/// The level that sets a value. `broker` is one broker's dynamic configuration, `brokers` the cluster-wide default,
/// and `file` the properties file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum ConfigSource {
    Topic,
    Broker,
    Brokers,
    File,
    Default,
    Group,
    Unknown,
}

impl ConfigSource {
    fn of(code: i8) -> ConfigSource {
        match code {
            1 => ConfigSource::Topic,
            2 => ConfigSource::Broker,
            3 => ConfigSource::Brokers,
            4 => ConfigSource::File,
            5 => ConfigSource::Default,
            8 => ConfigSource::Group,
            _ => ConfigSource::Unknown,
        }
    }
}

/// The owner of a configuration.
#[derive(Debug, Clone, Copy)]
enum Resource<'a> {
    Topic(&'a str),
    Node(i32),
}

impl Resource<'_> {
    fn id(self) -> (ConfigResourceType, String) {
        match self {
            Resource::Topic(name) => (ConfigResourceType::Topic, name.to_owned()),
            Resource::Node(id) => (ConfigResourceType::Broker, id.to_string()),
        }
    }

    async fn describe(self, cluster: &Cluster) -> Result<Vec<ConfigEntry>, ApiError> {
        let (resource_type, resource_name) = self.id();
        let (kind, permission) = match self {
            Resource::Topic(_) => ("topic", "the DescribeConfigs permission on the topic"),
            Resource::Node(_) => ("node", "the DescribeConfigs permission on the cluster"),
        };
        let action = format!("read the configuration of {kind} {resource_name}");
        let operation = Operation { action, permission, changes: false };
        let admin = Admin::new(cluster).include_synonyms(true).include_documentation(true);
        let configs = admin.describe_configs(resource_type, &resource_name, None).await;
        Ok(configs.map_err(|error| operation.failed(&error))?.into_iter().map(ConfigEntry::from).collect())
    }
}

async fn of_topic(call: Call, at: TopicNamePath) -> Result<Vec<ConfigEntry>, ApiError> {
    let cluster = call.brokers().await?;
    found(&cluster, &at.topic).await?;
    Resource::Topic(&at.topic).describe(&cluster).await
}

async fn of_node(call: Call, at: ConfigNodePath) -> Result<Vec<ConfigEntry>, ApiError> {
    let cluster = call.cluster().await?;
    Resource::Node(registered(&cluster, &at.node).await?).describe(&cluster).await
}

/// Parses the ID of a node that this client can address, or fails with 404.
async fn registered(cluster: &Cluster, id: &str) -> Result<i32, ApiError> {
    let number: i32 = id.parse().map_err(|_| ApiError::not_found(format!("{id} is not a valid node ID")))?;
    let nodes = match cluster.of_controllers() {
        true => cluster.describe(false, false).await?.brokers,
        false => cluster.describe_listed(false).await?.brokers,
    };
    if nodes.iter().any(|node| node.broker_id == number) {
        return Ok(number);
    }
    Err(ApiError::not_found(match cluster.of_controllers() {
        true => {
            format!("there is no controller {number}; a broker's console shows the configuration of brokers")
        }
        false => format!(
            "there is no broker {number}; a controller-only node shows its configuration in its own console"
        ),
    }))
}

impl From<DescribeConfigsResourceResult> for ConfigEntry {
    fn from(config: DescribeConfigsResourceResult) -> ConfigEntry {
        const TYPES: [&str; 10] =
            ["unknown", "boolean", "string", "int", "short", "long", "double", "list", "class", "password"];
        let (is_sensitive, source) = (config.is_sensitive, ConfigSource::of(config.config_source));
        let synonyms = config.synonyms.into_iter().map(|synonym| ConfigSynonym {
            name: synonym.name,
            value: synonym.value.filter(|_| !is_sensitive),
            source: ConfigSource::of(synonym.source),
        });
        ConfigEntry {
            name: config.name,
            value: config.value.filter(|_| !is_sensitive),
            source,
            is_default: source == ConfigSource::Default,
            is_sensitive,
            is_read_only: config.read_only,
            meaning: config.documentation.as_deref().map(plain_text),
            r#type: TYPES.get(config.config_type as usize).copied().unwrap_or(TYPES[0]),
            synonyms: synonyms.collect(),
        }
    }
}

/// Removes the HTML markup of Apache Kafka's documentation. A placeholder such as `<name>` stays.
fn plain_text(html: &str) -> String {
    const INLINE: [&str; 7] = ["a", "b", "code", "em", "i", "strong", "tt"];
    const BLOCKS: [&str; 6] = ["br", "li", "ol", "p", "pre", "ul"];
    let mut parts = html.split('<');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let tag = part.split_once('>').map(|(tag, rest)| (tag.trim_matches('/').split(' ').next(), rest));
        match tag {
            Some((Some(name), rest)) if INLINE.contains(&name) => text.push_str(rest),
            Some((Some(name), rest)) if BLOCKS.contains(&name) => text.extend([" ", rest]),
            _ => text.extend(["<", part]),
        }
    }
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&mdash;", "—"), ("&amp;", "&")];
    entities.iter().fold(text, |text, (entity, character)| text.replace(entity, character))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::describe_configs_response::DescribeConfigsSynonym;

    use super::*;

    #[test]
    fn documentation_loses_its_markup_but_not_its_placeholders() {
        let html =
            r#"Use <code>a&lt;b</code>:<ul><li>see <a href="/x">this</a></li><li><name> < 3</li></ul><br/>"#;
        assert_eq!(plain_text(html), "Use a<b: see this <name> < 3");
    }

    #[test]
    fn sensitive_values_are_hidden() {
        let (name, value) = ("ssl.key.password".to_owned(), Some("hunter2".to_owned()));
        let config = DescribeConfigsResourceResult {
            synonyms: vec![DescribeConfigsSynonym { name: name.clone(), value: value.clone(), source: 4 }],
            name,
            value,
            config_source: 4,
            is_sensitive: true,
            ..Default::default()
        };
        let open = DescribeConfigsResourceResult { is_sensitive: false, ..config.clone() };
        let json = |config| serde_json::to_string(&ConfigEntry::from(config)).expect("JSON");
        assert!(!json(config).contains("hunter2"));
        assert!(json(open).contains(r#""value":"hunter2","source":"file","is_default":false"#));
    }
}
