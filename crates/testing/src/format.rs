//! Formats a node's log directory, like `kafka-storage format`.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::MetaProperties;
use ottla_log::fs::{Disk, UnsyncedDisk};
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;
use ottla_records::clock::now_ms;
use ottla_records::uuid_text;

use crate::Error;

/// Formats `dir` as the only log directory of a node in a static quorum.
pub(crate) fn format(dir: &Path, cluster_id: &str, node_id: i32) -> Result<(), Error> {
    let setup_error = |error: &dyn std::fmt::Display| Error::Setup(format!("{}: {error}", dir.display()));
    let records = Bootstrap::formatted(MetadataVersion::LATEST)
        .records()
        .iter()
        .map(|(record, version)| record.encode_framed(*version).map(Bytes::from))
        .collect::<Result<Vec<Bytes>, _>>()
        .map_err(|error| setup_error(&error))?;
    std::fs::create_dir_all(dir).map_err(|error| setup_error(&error))?;
    let disk: Arc<dyn Disk> = Arc::new(UnsyncedDisk);
    let now_ms = now_ms();
    ottla_quorum::format::write_bootstrap(&disk, dir, &records, now_ms)
        .map_err(|error| setup_error(&error))?;
    MetaProperties::new(cluster_id, node_id, uuid_text::random())
        .write(&UnsyncedDisk, dir)
        .map_err(|error| setup_error(&error))
}
