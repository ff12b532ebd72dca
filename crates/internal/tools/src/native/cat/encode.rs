//! `ottla produce --key-schema` and `--value-schema`: encodes JSON with a schema of the registry.

use ottla_admin::registry::Part;
use ottla_cli::files::UTF8_MARK;
use ottla_client::Properties;
use ottla_schemas::Schema;

use super::super::schema::{RegistryOption, Selector, fetch, parse};

// A `///` comment here would replace the help text of the whole command.
#[derive(Debug, clap::Args)]
pub(super) struct SchemaOptions {
    /// Read each value as JSON, and encode it with a schema of the registry. Defaults to the latest version of TOPIC-value.
    #[arg(long, value_name = "SUBJECT[:VERSION]", num_args = 0..=1, default_missing_value = ":latest", conflicts_with = "json")]
    value_schema: Option<Selector>,
    /// The same for each key. Defaults to the latest version of TOPIC-key.
    #[arg(long, value_name = "SUBJECT[:VERSION]", num_args = 0..=1, default_missing_value = ":latest", conflicts_with = "json")]
    key_schema: Option<Selector>,
    #[command(flatten)]
    registry: RegistryOption,
}

/// The schemas of the keys and the values, where they have one.
#[derive(Default)]
pub(super) struct Encoders {
    key: Option<Encoder>,
    value: Option<Encoder>,
}

struct Encoder {
    id: i32,
    schema: Schema,
    /// `SUBJECT:VERSION`.
    name: String,
}

impl SchemaOptions {
    /// Fetches the schemas. Without either option, it makes no request.
    pub(super) async fn load(&self, topic: &str, properties: &Properties) -> Result<Encoders, String> {
        if self.key_schema.is_none() && self.value_schema.is_none() {
            return Ok(Encoders::default());
        }
        let client = self.registry.connect(properties).await?;
        let load = async |part: Part, target: Option<Selector>| -> Result<Option<Encoder>, String> {
            let Some(mut target) = target else { return Ok(None) };
            if target.subject.is_empty() {
                target.subject = part.subject(topic);
            }
            let found = fetch(&client, &target).await?;
            let name = format!("{}:{}", target.subject, found.version);
            if let Some(why) = found.source.write_obstacle() {
                return Err(format!("{name} cannot be used: {why}"));
            }
            let schema = parse(&client, &found.source, Some(&target.subject), &name).await?;
            Ok(Some(Encoder { id: found.id, schema, name }))
        };
        let key = load(Part::Key, self.key_schema.clone()).await?;
        Ok(Encoders { key, value: load(Part::Value, self.value_schema.clone()).await? })
    }
}

impl Encoders {
    /// Whether the values are JSON.
    pub(super) fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    /// Returns the framed key or value, or `None` if it is null or has no schema.
    pub(super) fn encode(&self, part: Part, json: Option<&[u8]>) -> Result<Option<Vec<u8>>, String> {
        let encoder = if part == Part::Key { &self.key } else { &self.value };
        let (Some(Encoder { id, schema, name }), Some(json)) = (encoder, json) else { return Ok(None) };
        let json = std::str::from_utf8(json.strip_prefix(UTF8_MARK).unwrap_or(json));
        let json = json.map_err(|_| format!("the {part} is not UTF-8"))?;
        let payload =
            schema.encode(json).map_err(|why| format!("the {part} does not match {name}: {why}"))?;
        Ok(Some(ottla_schemas::frame(*id, &payload)))
    }
}
