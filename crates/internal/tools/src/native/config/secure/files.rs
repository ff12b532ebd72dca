//! Reads and writes the files of a secured cluster. A secret is never readable by other users, not even briefly.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

pub(super) use crate::native::read_text as read;

/// New files, each with its path in the output directory and its mode.
#[derive(Default)]
pub(super) struct Files(Vec<(String, String, u32)>);

impl Files {
    pub(super) fn public(&mut self, name: &str, text: String) {
        self.0.push((name.to_owned(), text, 0o644));
    }

    pub(super) fn private(&mut self, name: &str, text: String) {
        self.0.push((name.to_owned(), text, 0o600));
    }

    /// Writes the files, or none if one exists: new keys and passwords would lock a running cluster's operator out.
    pub(super) fn create(&self, dir: &Path) -> Result<(), String> {
        if let Some(existing) = self.0.iter().map(|(name, ..)| dir.join(name)).find(|path| path.exists()) {
            return Err(format!(
                "{} already exists; nothing was written\n    next: use another --dir for another cluster, or ottla config add-node to extend this one",
                existing.display()
            ));
        }
        self.0.iter().try_for_each(|(name, text, mode)| {
            let path = dir.join(name);
            let folder = DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(dir));
            folder
                .and_then(|()| write(&path, text, *mode))
                .map_err(|error| format!("failed to write {}: {error}", path.display()))
        })
    }
}

fn write(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Replaces a file in one step, so that a running node never reads half of it. It keeps its owner and mode.
pub(super) fn replace(path: &Path, text: &str) -> Result<(), String> {
    let new = path.with_added_extension("new");
    let replace = || {
        let old = fs::metadata(path)?;
        // An interrupted run may have left one.
        let _ = fs::remove_file(&new);
        write(&new, text, old.mode() & 0o777)?;
        std::os::unix::fs::chown(&new, Some(old.uid()), Some(old.gid()))?;
        fs::rename(&new, path)
    };
    replace().map_err(|error| format!("failed to replace {}: {error}", path.display()))
}
