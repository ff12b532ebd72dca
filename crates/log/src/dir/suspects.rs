//! Reports the segments that seem to be damaged, whichever operation has noticed it.

use std::path::Path;
use std::sync::OnceLock;

use ottla_base::ids::Offset;

use super::{DirKind, LogDir, PartitionDir};
use crate::error::Error;
use crate::index::FileKind;

/// A segment that should be [checked](crate::Log::begin_check_of) soon.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Suspect {
    /// The partition.
    pub partition: PartitionDir,
    /// The segment's base offset.
    pub base: Offset,
    /// The key of the segment's files, which changes when they are replaced.
    pub(crate) key: u64,
    pub(crate) finding: Finding,
}

/// What is known about a suspect.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Finding {
    /// A reader has found this problem in this file.
    Invalid(FileKind, String),
    /// A file could not be opened or read.
    Unreadable,
    /// Nothing: see [`Log::suspect`](crate::Log::suspect).
    None,
}

/// The observer of a log directory's suspects.
#[derive(Default)]
pub(crate) struct Suspects(OnceLock<Box<dyn Fn(Suspect) + Send + Sync>>);

impl std::fmt::Debug for Suspects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Suspects")
    }
}

impl Suspects {
    /// Reports the error of a file that belongs to the segment with this base offset and key, and returns it.
    #[cold]
    pub(crate) fn report(
        &self,
        partition: &Path,
        (base, key): (Offset, u64),
        kind: FileKind,
        error: Error,
    ) -> Error {
        match &error {
            Error::Corrupt { .. } => {
                self.add(partition, (base, key), Finding::Invalid(kind, error.to_string()))
            }
            _ if error.would_block() || error.is_transient() => {}
            _ => self.add(partition, (base, key), Finding::Unreadable),
        }
        error
    }

    pub(crate) fn add(&self, partition: &Path, (base, key): (Offset, u64), finding: Finding) {
        let partition = partition.file_name().and_then(|name| PartitionDir::parse(name.to_str()?).ok());
        if let (Some(observer), Some(partition)) = (self.0.get(), partition)
            && partition.kind == DirKind::Current
        {
            observer(Suspect { partition, base, key, finding });
        }
    }
}

impl LogDir {
    /// Has `observer` called whenever a file of a segment is found missing or invalid. It runs inside the call that has found it.
    /// Only the first observer is kept.
    pub fn observe_suspects(&self, observer: impl Fn(Suspect) + Send + Sync + 'static) {
        let _ = self.shared.suspects.0.set(Box::new(observer));
    }

    pub(crate) fn suspects(&self) -> &std::sync::Arc<Suspects> {
        &self.shared.suspects
    }
}
