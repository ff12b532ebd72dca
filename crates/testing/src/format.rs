//! Formats a node's log directory, without waiting for the disk.

use std::path::Path;
use std::sync::Arc;

use ottla_format::{FormatPlan, Voters, format_on};
use ottla_log::fs::{Disk, UnsyncedDisk};
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;

use crate::Error;

/// Formats `dir` as the only log directory of a node in a static quorum.
pub(crate) fn format(dir: &Path, cluster_id: &str, node_id: i32) -> Result<(), Error> {
    let plan = FormatPlan {
        dirs: vec![dir.to_owned()],
        metadata_dir: dir.to_owned(),
        node_id,
        cluster_id: cluster_id.to_owned(),
        bootstrap: Bootstrap::formatted(MetadataVersion::LATEST),
        voters: Voters::Static,
        controller_listener: String::new(),
        ignore_formatted: false,
    };
    let disk: Arc<dyn Disk> = Arc::new(UnsyncedDisk);
    format_on(&disk, &plan).map(drop).map_err(|error| Error::Setup(error.0))
}
