//! Checks that this release can replay a metadata record, before a node starts on or migrates an existing log.

use ottla_protocol::metadata_records::{FeatureLevelRecord, MetadataRecord};

use crate::error::MetadataError;
use crate::features::{self, FeatureSet};

/// A metadata record that this release cannot replay.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnsupportedRecord {
    /// The record is malformed, or its type or version is unknown. Holds the decoder's message.
    #[error("a metadata record that this release does not know: {0}")]
    Undecodable(String),
    /// The record sets a feature level that this node does not support.
    #[error(transparent)]
    FeatureLevel(MetadataError),
}

/// Decodes a framed metadata record and checks that a node that supports `levels` can replay it.
///
/// # Errors
/// The record's type, version or feature level is not supported.
pub fn decode_supported(levels: FeatureSet, framed: &[u8]) -> Result<MetadataRecord, UnsupportedRecord> {
    let (record, _) = MetadataRecord::decode_framed(framed)
        .map_err(|error| UnsupportedRecord::Undecodable(error.to_string()))?;
    let MetadataRecord::FeatureLevelRecord(feature) = &record else { return Ok(record) };
    let range = levels.range(&feature.name);
    if feature.name == features::KRAFT_VERSION || range.contains(feature.feature_level) {
        return Ok(record);
    }
    let FeatureLevelRecord { name, feature_level: level } = feature.clone();
    let error = MetadataError::UnsupportedFeature { name, level, min: range.min, max: range.max };
    Err(UnsupportedRecord::FeatureLevel(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MetadataVersion;

    fn decode(framed: &[u8]) -> Result<(), String> {
        decode_supported(FeatureSet::Finished, framed).map(drop).map_err(|error| error.to_string())
    }

    #[test]
    fn records_of_a_newer_release_are_named() {
        let level = |name: &str, level: i16| {
            let record = FeatureLevelRecord { name: name.to_owned(), feature_level: level };
            decode(&MetadataRecord::from(record).encode_framed(0).unwrap())
        };
        assert_eq!(level("metadata.version", MetadataVersion::HIGHEST.level()), Ok(()));
        let tested = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 34 };
        let tested = MetadataRecord::from(tested).encode_framed(0).unwrap();
        assert!(decode_supported(FeatureSet::Unstable, &tested).is_ok());
        assert_eq!(level("kraft.version", 1), Ok(()), "a stray record is ignored");
        let newer = level("metadata.version", MetadataVersion::HIGHEST.level() + 1).unwrap_err();
        assert!(newer.contains("metadata.version level 34 is not supported"), "{newer}");
        assert!(level("quite.new.version", 1).unwrap_err().contains("quite.new.version"));
        // An unknown record type, and an unknown version.
        assert!(decode(&[1, 99, 0, 0]).unwrap_err().contains("99"));
        assert!(decode(&[1, 2, 7, 0]).is_err());
    }
}
