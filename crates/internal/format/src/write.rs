//! Writes the files of a formatted directory.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::clock::now_ms;
use ottla_base::uuid_text;
use ottla_log::MetaProperties;
use ottla_log::fs::{Disk, RealDisk};
use ottla_quorum::METADATA_DIRECTORY;

use crate::plan::voter_set;
use crate::{DirectoryLocks, FormatPlan, Voters};

/// One directory that was formatted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Formatted {
    /// The directory.
    pub dir: PathBuf,
    /// The directory's role in Kafka's wording, such as "metadata directory".
    pub kind: &'static str,
}

/// A failure to format or lock directories. The message is ready to print.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormatError(pub String);

impl std::fmt::Display for FormatError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for FormatError {}

/// Formats the unformatted directories of `plan` and returns them. The result is empty if all were already
/// formatted.
///
/// Blocks on disk I/O and holds the directories' locks while writing. `meta.properties` is written last, so a
/// directory whose formatting was interrupted counts as unformatted.
///
/// # Errors
///
/// Fails before writing if a directory is already formatted (unless `ignore_formatted` is set), belongs to
/// another cluster or node, or is locked by another process. After an I/O error, some directories may be
/// formatted.
pub fn format(plan: &FormatPlan) -> Result<Vec<Formatted>, FormatError> {
    format_on(&(Arc::new(RealDisk) as Arc<dyn Disk>), plan)
}

/// Like [`format()`], on another disk, such as one that does not flush.
///
/// # Errors
/// As for [`format()`].
pub fn format_on(disk: &Arc<dyn Disk>, plan: &FormatPlan) -> Result<Vec<Formatted>, FormatError> {
    let mut fresh = Vec::new();
    for dir in &plan.dirs {
        match MetaProperties::read(&**disk, dir) {
            Ok(None) => fresh.push(dir),
            Ok(Some(found)) if !plan.ignore_formatted => return Err(already_formatted(dir, &found)),
            Ok(Some(found)) => check_same(plan, dir, &found)?,
            Err(error) => return Err(FormatError(format!("{}: {error}", dir.display()))),
        }
    }
    let now_ms = now_ms();
    let records = plan
        .bootstrap
        .records()
        .iter()
        .map(|(record, version)| record.encode_framed(*version).map(Bytes::from))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| FormatError(error.to_string()))?;
    for dir in &fresh {
        // It will have records and credentials, which no ACL protects there.
        let parents = dir.parent().map_or(Ok(()), std::fs::create_dir_all);
        let created =
            parents.and_then(|()| std::fs::DirBuilder::new().recursive(true).mode(0o750).create(dir));
        created.map_err(|error| cannot(dir, "create", &error))?;
    }
    let _locks = DirectoryLocks::of(fresh.iter().copied())?;
    let mut formatted = Vec::new();
    for dir in fresh {
        let is_metadata = *dir == plan.metadata_dir;
        let (kind, directory_id) = match &plan.voters {
            _ if !is_metadata => ("data directory", uuid_text::random()),
            Voters::Static => ("metadata directory", uuid_text::random()),
            Voters::First(voters) => match voters.iter().find(|v| v.0 == plan.node_id) {
                Some(own) => ("dynamic metadata voter directory", own.3),
                None => ("dynamic metadata directory", uuid_text::random()),
            },
            Voters::Elsewhere => ("metadata directory", uuid_text::random()),
        };
        let failed = |error: &dyn std::fmt::Display| FormatError(format!("{}: {error}", dir.display()));
        ottla_quorum::format::write_bootstrap(disk, dir, &records, now_ms).map_err(|e| failed(&e))?;
        if is_metadata
            && let Voters::First(voters) = &plan.voters
            && voters.iter().any(|v| v.0 == plan.node_id)
        {
            let set = voter_set(&plan.controller_listener, voters);
            ottla_quorum::format::write_first_voters(disk, dir, 1, set, now_ms).map_err(|e| failed(&e))?;
        }
        // Write this file last: it marks the directory as formatted.
        MetaProperties::new(plan.cluster_id.as_str(), plan.node_id, directory_id)
            .write(&**disk, dir)
            .map_err(|error| cannot(dir, "write meta.properties into", &error))?;
        formatted.push(Formatted { dir: dir.clone(), kind });
    }
    Ok(formatted)
}

fn cannot(dir: &Path, action: &str, error: &std::io::Error) -> FormatError {
    let user = rustix::process::geteuid().as_raw();
    let user_note = if error.kind() == std::io::ErrorKind::PermissionDenied {
        format!(" (running as user id {user})")
    } else {
        String::new()
    };
    FormatError(format!("cannot {action} {}: {error}{user_note}", dir.display()))
}

/// Returns Kafka's error plus a summary of the directory's contents, so that the user does not delete data by
/// mistake.
fn already_formatted(dir: &Path, found: &MetaProperties) -> FormatError {
    let (topics, bytes) = contents(dir);
    let cluster = found.cluster_id.as_deref().unwrap_or("unknown");
    let node = found.node_id.map_or("unknown".into(), |id| id.to_string());
    FormatError(format!(
        "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the others.\n    \
         found: cluster.id={cluster}, node.id={node}, {topics} topics, {bytes} bytes of logs\n    \
         next: to keep the data you normally do not need to format again; start the server with the same configuration",
        dir.display()
    ))
}

/// Counts the topics and the bytes of log segments in a directory.
fn contents(dir: &Path) -> (usize, u64) {
    let mut topics = std::collections::BTreeSet::new();
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some((topic, number)) = name.rsplit_once('-') else { continue };
        if !entry.path().is_dir() || number.parse::<u32>().is_err() {
            continue;
        }
        if name != METADATA_DIRECTORY {
            topics.insert(topic.to_owned());
        }
        for file in std::fs::read_dir(entry.path()).into_iter().flatten().flatten() {
            if file.path().extension().is_some_and(|e| e == "log") {
                bytes += file.metadata().map_or(0, |m| m.len());
            }
        }
    }
    (topics.len(), bytes)
}

/// Checks that a directory skipped by `--ignore-formatted` belongs to this cluster and node.
fn check_same(plan: &FormatPlan, dir: &Path, found: &MetaProperties) -> Result<(), FormatError> {
    let other = |field: &str, theirs: &str, ours: &str| {
        Err(FormatError(format!(
            "Invalid {field} in: {}/meta.properties. Expected {ours}, but read {theirs}",
            dir.display()
        )))
    };
    if let Some(id) = found.cluster_id.as_deref().filter(|id| *id != plan.cluster_id) {
        return other("cluster.id", id, &plan.cluster_id);
    }
    if let Some(id) = found.node_id.filter(|id| *id != plan.node_id) {
        return other("node.id", &id.to_string(), &plan.node_id.to_string());
    }
    Ok(())
}
