//! A member's data directory: locking it and checking that it belongs to this member.

use std::path::Path;

use ottla_log::{DirOptions, LogDir, MetaProperties};
use uuid::Uuid;

use crate::{Error, Settings};

/// A locked data directory and its directory id.
pub(crate) struct Opened {
    pub(crate) log_dir: LogDir,
    pub(crate) id: Uuid,
}

/// Creates the directory if needed, locks it and checks its `meta.properties`.
pub(crate) fn open(settings: &Settings) -> Result<Opened, Error> {
    let path = &settings.directory;
    let failed = |error: &dyn std::fmt::Display| Error::Directory(format!("{}: {error}", path.display()));
    make(settings, path).map_err(|error| failed(&error))?;
    if let Some(name) = foreign_file(settings, path).map_err(|error| failed(&error))? {
        return Err(failed(&format_args!(
            "it contains '{name}' and is not a member's data directory; give the member an empty directory"
        )));
    }
    let options = DirOptions { disk: settings.disk.clone(), ..DirOptions::default() };
    let log_dir = LogDir::open(path, options).map_err(|error| Error::Directory(error.to_string()))?;
    let id = match log_dir.meta_properties().map_err(|error| Error::Directory(error.to_string()))? {
        None => {
            let id = Uuid::new_v4();
            let properties = MetaProperties::new(settings.cluster.clone(), settings.id, id);
            log_dir.write_meta_properties(&properties).map_err(|error| failed(&error))?;
            id
        }
        Some(found) => identity(settings, &found).map_err(|why| failed(&why))?,
    };
    Ok(Opened { log_dir, id })
}

/// Returns the name of an unrelated file in a directory that has no `meta.properties`.
fn foreign_file(settings: &Settings, path: &Path) -> std::io::Result<Option<String>> {
    let entries = settings.disk.list(path)?;
    let names = entries.iter().map(|entry| entry.name.to_string_lossy().into_owned());
    if names.clone().any(|name| name == "meta.properties") {
        return Ok(None);
    }
    // An interrupted first start leaves `meta.properties.tmp` behind.
    Ok(names
        .filter(|name| {
            !name.starts_with('.') && !["lost+found", "meta.properties.tmp"].contains(&name.as_str())
        })
        .min())
}

fn identity(settings: &Settings, found: &MetaProperties) -> Result<Uuid, String> {
    if found.cluster_id.as_deref() != Some(&settings.cluster) {
        let other = found.cluster_id.as_deref().unwrap_or_default();
        return Err(format!("it belongs to cluster '{other}', not to '{}'", settings.cluster));
    }
    if found.node_id != Some(settings.id) {
        let other = found.node_id.unwrap_or(-1);
        return Err(format!("it belongs to member {other}, not to {}", settings.id));
    }
    found.directory_id.ok_or_else(|| "its meta.properties has no directory.id".to_owned())
}

/// Creates the directory and its parents.
fn make(settings: &Settings, path: &Path) -> std::io::Result<()> {
    if path.as_os_str().is_empty() || settings.disk.stat(path)?.is_some() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        make(settings, parent)?;
    }
    match settings.disk.create_dir(path) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        made => made,
    }
}
