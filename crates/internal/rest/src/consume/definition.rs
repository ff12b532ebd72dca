//! What the state topic stores of a consumer instance: its settings, and what it reads.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::DEFAULT_TIMEOUT_MS;
use crate::call::misspelled;
use crate::error::{Error, INVALID_SETTING, Result};
use crate::format::Format;

/// An instance belongs to the principal that created it, so two principals can use the same name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct InstanceId {
    pub(super) principal: String,
    pub(super) group: String,
    pub(super) name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(super) format: Format,
    /// `earliest`, `latest` or `none`.
    pub(super) reset: String,
    pub(super) auto_commit: bool,
    pub(super) isolation: String,
    pub(super) timeout_ms: u64,
    pub(super) source: Source,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Source {
    Nothing,
    Topics(Vec<String>),
    Pattern(String),
    Partitions(Vec<Partition>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) partition: i32,
}

impl Source {
    pub(super) fn is_subscription(&self) -> bool {
        matches!(self, Source::Topics(_) | Source::Pattern(_))
    }
}

/// The body of the request that creates an instance. Clients send booleans and numbers as strings too.
#[derive(Deserialize)]
pub(super) struct Settings(Map<String, Value>);

impl Settings {
    /// Returns the first of `keys` that is set.
    fn text(&self, keys: &[&str]) -> Option<String> {
        let value = keys.iter().find_map(|key| self.0.get(*key).filter(|value| !value.is_null()))?;
        Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    }

    /// Returns one of `allowed`, by default the first.
    fn choice(&self, keys: &[&str], allowed: &[&'static str]) -> Result<&'static str> {
        let Some(text) = self.text(keys) else { return Ok(allowed[0]) };
        let found = allowed.iter().copied().find(|known| known.eq_ignore_ascii_case(&text));
        found.ok_or_else(|| {
            Error::new(
                INVALID_SETTING,
                format!("{} is '{text}', but must be one of {}", keys[0], allowed.join(", ")),
            )
        })
    }

    fn number(&self, key: &str) -> Result<Option<i64>> {
        let invalid = || Error::new(INVALID_SETTING, format!("{key} must be an integer of at least -1"));
        self.text(&[key])
            .map(|text| text.parse().ok().filter(|number| *number >= -1).ok_or_else(invalid))
            .transpose()
    }

    pub(super) fn name(&self) -> Option<String> {
        self.text(&["name", "id"])
    }

    /// Other settings are ignored, because each proxy has its own. A misspelling of these would change which records are read.
    pub(super) fn definition(&self) -> Result<Definition> {
        const RESET: &str = "auto.offset.reset";
        const AUTO_COMMIT: [&str; 2] = ["auto.commit.enable", "enable.auto.commit"];
        let known = [RESET, AUTO_COMMIT[0], AUTO_COMMIT[1], "isolation.level", "format"];
        if let Some((key, meant)) = self.0.keys().find_map(|key| Some((key, misspelled(key, &known)?))) {
            return Err(Error::new(INVALID_SETTING, format!("there is no setting {key}; write {meant}")));
        }
        if let [Some(one), Some(other)] = AUTO_COMMIT.map(|key| self.text(&[key]))
            && !one.eq_ignore_ascii_case(&other)
        {
            return Err(Error::new(
                INVALID_SETTING,
                format!("{} differ; set only one", AUTO_COMMIT.join(" and ")),
            ));
        }
        // A read returns as soon as it has records.
        self.number("fetch.min.bytes")?;
        let timeout_ms = self.number("consumer.request.timeout.ms")?.and_then(|ms| u64::try_from(ms).ok());
        let format = self.choice(&["format"], &Format::ALL.map(Format::name))?;
        Ok(Definition {
            format: Format::named(format).unwrap_or(Format::Binary),
            reset: match self.choice(&[RESET], &["latest", "earliest", "none", "largest", "smallest"])? {
                "largest" => "latest",
                "smallest" => "earliest",
                reset => reset,
            }
            .to_owned(),
            auto_commit: self.choice(&AUTO_COMMIT, &["true", "false"])? == "true",
            isolation: self.choice(&["isolation.level"], &["read_committed", "read_uncommitted"])?.to_owned(),
            timeout_ms: timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS),
            source: Source::Nothing,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definition(body: &str) -> Result<Definition> {
        serde_json::from_str::<Settings>(body).unwrap().definition()
    }

    #[test]
    fn the_spellings_of_each_proxy_are_understood() {
        for body in [
            r#"{"format": "JSON", "auto.offset.reset": "smallest", "auto.commit.enable": "false", "fetch.min.bytes": "1"}"#,
            r#"{"format": "json", "auto.offset.reset": "earliest", "enable.auto.commit": false, "other": 1, "name": null}"#,
        ] {
            let stored = serde_json::to_string(&definition(body).unwrap()).unwrap();
            assert_eq!(
                stored,
                r#"{"format":"json","reset":"earliest","auto_commit":false,"isolation":"read_committed","timeout_ms":1000,"source":"nothing"}"#
            );
        }
    }

    #[test]
    fn a_slip_in_a_setting_is_rejected() {
        for body in [
            r#"{"auto_offset_reset": "earliest"}"#,
            r#"{"auto.commit.enable": "no"}"#,
            r#"{"format": "xml"}"#,
            r#"{"enable.auto.comit": false}"#,
            r#"{"enable.auto.commit": false, "auto.commit.enable": true}"#,
        ] {
            assert_eq!(definition(body).unwrap_err().code, INVALID_SETTING, "{body}");
        }
    }
}
