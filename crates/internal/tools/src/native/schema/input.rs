//! The arguments that name a schema: a version of a subject, or a file with its references.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use ottla_admin::registry::{Reference, SchemaSource};
use ottla_schemas::Format;

/// `SUBJECT` or `SUBJECT:VERSION`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct Selector {
    pub(in super::super) subject: String,
    /// `None` if there is no version, or it is `latest`.
    pub(in super::super) number: Option<i32>,
    /// Whether a version was given, even if it is `latest`.
    pub(super) has_version: bool,
}

impl FromStr for Selector {
    type Err = String;

    /// A subject may contain colons, so the last part is a version only if it looks like one.
    fn from_str(text: &str) -> Result<Selector, String> {
        let whole = Selector { subject: text.to_owned(), number: None, has_version: false };
        let Some((subject, version)) = text.rsplit_once(':') else { return Ok(whole) };
        let is_context = subject.strip_prefix(":.").is_some_and(|context| !context.contains(':'));
        let digits = version.strip_prefix('-').unwrap_or(version);
        let number = match version {
            _ if is_context => return Ok(whole),
            "latest" | "-1" => None,
            _ if digits.bytes().all(|byte| byte.is_ascii_digit()) => Some(
                version
                    .parse()
                    .ok()
                    .filter(|number| *number > 0)
                    .ok_or("a version is a number from 1, or latest")?,
            ),
            _ => return Ok(whole),
        };
        Ok(Selector { subject: subject.to_owned(), number, has_version: true })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.subject)?;
        self.number.map_or(Ok(()), |number| write!(f, ":{number}"))
    }
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(in super::super) enum SchemaType {
    Avro,
    Protobuf,
    Json,
}

// A `///` comment here would replace the help text of the whole command.
#[derive(Debug, clap::Args)]
pub(in super::super) struct FileOptions {
    /// The file's format. By default .avsc is Avro, .proto is Protobuf, and .json is JSON Schema.
    #[arg(long = "type", value_name = "FORMAT", ignore_case = true)]
    pub(in super::super) format: Option<SchemaType>,
    /// A schema that the file imports. NAME is the Avro type name, Protobuf import path or JSON Schema $ref.
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    pub(in super::super) references: Vec<Reference>,
}

fn reference(text: &str) -> Result<Reference, String> {
    let (name, target) =
        text.split_once('=').ok_or("write NAME=SUBJECT:VERSION, as in shop.Address=addresses:1")?;
    let Selector { subject, number, .. } = target.parse()?;
    Ok(Reference::new(name.to_owned(), subject, number.unwrap_or(-1)))
}

impl FileOptions {
    /// Reads a schema file in UTF-8, or in UTF-16 with a byte order mark, with any line endings.
    pub(in super::super) fn read(&self, path: &Path) -> Result<SchemaSource, String> {
        let (name, text) = (path.display().to_string(), crate::native::read_text(path)?);
        let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
        let format = match (self.format, extension.as_str()) {
            (Some(SchemaType::Avro), _) | (None, "avsc" | "avro") => Format::Avro,
            (Some(SchemaType::Protobuf), _) | (None, "proto") => Format::Protobuf,
            (Some(SchemaType::Json), _) => Format::Json,
            (None, "json") if !is_avro(&text) => Format::Json,
            (None, "json") => {
                return Err(format!(
                    "{name}: it looks like Avro, but .json means JSON Schema\n    next: add --type avro"
                ));
            }
            (None, _) => {
                return Err(format!(
                    "{name}: the extension does not show the format\n    next: add --type avro, protobuf or json"
                ));
            }
        };
        Ok(SchemaSource::new(format, text.replace("\r\n", "\n"), self.references.clone()))
    }
}

/// Whether the text has a type that only Avro has.
fn is_avro(text: &str) -> bool {
    let json: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    matches!(json["type"].as_str(), Some("record" | "enum" | "fixed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_last_part_that_looks_like_a_version_is_one() {
        for (text, subject, number, has_version) in [
            ("orders-value", "orders-value", None, false),
            ("orders-value:3", "orders-value", Some(3), true),
            ("orders-value:latest", "orders-value", None, true),
            ("urn:orders", "urn:orders", None, false),
            (":.shop:7", ":.shop:7", None, false),
            (":.shop:orders:7", ":.shop:orders", Some(7), true),
            (":2", "", Some(2), true),
        ] {
            assert_eq!(text.parse(), Ok(Selector { subject: subject.to_owned(), number, has_version }));
        }
        // `delete "orders:$UNSET"` must not delete the whole subject.
        for text in ["orders:", "orders:0", "orders:-2", "orders:99999999999"] {
            assert!(text.parse::<Selector>().is_err(), "{text}");
        }
        assert_eq!(reference("a.proto=a:2"), Ok(Reference::new("a.proto".into(), "a".into(), 2)));
    }

    #[test]
    fn files_are_read_as_they_were_saved() {
        let dir = tempfile::tempdir().unwrap();
        let read = |name: &str, bytes: &[u8], format| {
            std::fs::write(dir.path().join(name), bytes).unwrap();
            let source = FileOptions { format, references: Vec::new() }.read(&dir.path().join(name))?;
            Ok::<_, String>((source.format, source.schema))
        };
        assert_eq!(read("a.AVSC", b"\xef\xbb\xbf\"int\"\r\n", None), Ok((Format::Avro, "\"int\"\n".into())));
        assert_eq!(read("a.json", b"\xff\xfe{\0}\0", None), Ok((Format::Json, "{}".into())));
        assert_eq!(read("a.txt", b"", Some(SchemaType::Protobuf)), Ok((Format::Protobuf, String::new())));
        assert!(read("a.txt", b"", None).unwrap_err().contains("--type"));
        assert!(read("a.json", br#"{"type": "record"}"#, None).unwrap_err().contains("--type avro"));
    }
}
