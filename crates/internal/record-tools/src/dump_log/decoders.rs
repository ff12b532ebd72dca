//! Decoders for keys and values: text, numbers, internal topic records and metadata records.

use ottla_admin::mirrors::shown_setting;
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::Stop;
use ottla_records::Record;

use super::{remote_metadata, thrown};
use crate::record_json::{self, CoordinatorError, Family, Json};

/// A decoder for records of ordinary topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Plain {
    /// UTF-8, with invalid sequences replaced as in Java.
    Text,
    /// The raw bytes. Kafka prints the Java array's identity hash instead.
    Bytes,
    Integer,
    Long,
}

impl Plain {
    /// Looks up a decoder by its current or pre-4.0 Java class name.
    fn named(class: &str) -> Option<Plain> {
        let name = class
            .strip_prefix("org.apache.kafka.tools.api.")
            .or_else(|| class.strip_prefix("kafka.serializer."));
        Some(match name? {
            "StringDecoder" => Plain::Text,
            "DefaultDecoder" => Plain::Bytes,
            "IntegerDecoder" => Plain::Integer,
            "LongDecoder" => Plain::Long,
            _ => return None,
        })
    }

    fn show(self, bytes: &[u8]) -> Result<Vec<u8>, Stop> {
        let short = || thrown("java.nio.BufferUnderflowException", "the data is too short for the decoder");
        Ok(match self {
            Plain::Text => String::from_utf8_lossy(bytes).into_owned().into_bytes(),
            Plain::Bytes => bytes.to_vec(),
            Plain::Integer => {
                i32::from_be_bytes(*bytes.first_chunk().ok_or_else(short)?).to_string().into_bytes()
            }
            Plain::Long => {
                i64::from_be_bytes(*bytes.first_chunk().ok_or_else(short)?).to_string().into_bytes()
            }
        })
    }
}

/// The decoders selected by the options.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decoders {
    Plain(PlainDecoders),
    Coordinator(Family),
    Metadata,
    /// The records of `__remote_log_metadata`.
    Remote,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct PlainDecoders {
    key: Plain,
    value: Plain,
}

/// A key and a value as they are printed.
type Shown = (Option<Vec<u8>>, Option<Vec<u8>>);

impl Decoders {
    pub(super) fn of(found: &ParsedOptions) -> Result<Decoders, Stop> {
        Ok(if found.has("offsets-decoder") {
            Decoders::Coordinator(Family::Group)
        } else if found.has("transaction-log-decoder") {
            Decoders::Coordinator(Family::Transaction)
        } else if found.has("cluster-metadata-decoder") {
            Decoders::Metadata
        } else if found.has("remote-log-metadata-decoder") {
            Decoders::Remote
        } else if found.has("share-group-state-decoder") {
            Decoders::Coordinator(Family::Share)
        } else {
            let plain = |name: &str| {
                let class = found.value(name).unwrap_or(super::STRING_DECODER);
                Plain::named(class).ok_or_else(|| {
                    thrown("java.lang.RuntimeException", "Failed to load decoder class").and_err(format!(
                        "    cause: there is no decoder {class} here, and no Java class can be loaded\n    next: use \
                         StringDecoder, IntegerDecoder, LongDecoder or DefaultDecoder of org.apache.kafka.tools.api"
                    ))
                })
            };
            Decoders::Plain(PlainDecoders {
                key: plain("key-decoder-class")?,
                value: plain("value-decoder-class")?,
            })
        })
    }

    pub(super) fn show(&self, record: &Record<'_>) -> Result<Shown, Stop> {
        let text = |text: String| Some(text.into_bytes());
        Ok(match self {
            Decoders::Plain(plain) => (
                record.key.map(|key| plain.key.show(key)).transpose()?,
                record.value.map(|value| plain.value.show(value)).transpose()?,
            ),
            Decoders::Metadata => {
                let shown = record_json::decode_metadata(record.value.unwrap_or_default()).map_or_else(
                    |why| format!("Error at {}, skipping. {why}", record.offset),
                    |record| without_credentials(record).to_string(),
                );
                (None, text(shown))
            }
            Decoders::Remote => {
                let shown = remote_metadata::show(record.value.unwrap_or_default())
                    .unwrap_or_else(|why| format!("Error at offset {}, skipping. {why}", record.offset));
                (None, text(shown))
            }
            Decoders::Coordinator(family) => {
                let Some(key) = record.key else {
                    return Err(thrown(
                        "java.lang.RuntimeException",
                        format!(
                            "Failed to decode message at offset {} using the specified decoder (message had a \
                             missing key)",
                            record.offset
                        ),
                    ));
                };
                coordinated(*family, key, record)
            }
        })
    }
}

/// Hides a mirror's credentials in a ConfigRecord, because dumps are attached to support requests.
fn without_credentials(mut record: Json) -> Json {
    if let Some(data) = record.get_mut("data")
        && let Some(Json::Text(key)) = data.get("name").cloned()
        && let Some(Json::Text(value)) = data.get_mut("value")
    {
        *value = shown_setting(&key, value).to_owned();
    }
    record
}

fn coordinated(family: Family, key: &[u8], record: &Record<'_>) -> Shown {
    let text = |text: String| Some(text.into_bytes());
    match record_json::coordinator(family, key, record.value) {
        Ok(found) => {
            let key =
                Json::object([("type", Json::text(found.record_type.to_string())), ("data", found.key)]);
            let value = match found.value {
                None => "<DELETE>".to_owned(),
                Some((version, mut data)) => {
                    if family == Family::Group && found.record_type == record_json::GROUP_METADATA {
                        record_json::open_group_metadata(&mut data);
                    }
                    Json::object([("version", Json::text(version.to_string())), ("data", data)]).to_string()
                }
            };
            (text(key.to_string()), text(value))
        }
        Err(CoordinatorError::UnknownType(kind)) => {
            (text(format!("Unknown record type {kind} at offset {}, skipping.", record.offset)), None)
        }
        Err(CoordinatorError::Broken(why)) => {
            (text(format!("Error at offset {}, skipping. {why}", record.offset)), None)
        }
    }
}
