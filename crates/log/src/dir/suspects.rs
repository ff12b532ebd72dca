//! Reports the segments that seem to be damaged, whichever operation has noticed it.

use std::path::Path;

use ottla_records::ids::Offset;

use super::{DirKind, LogDir, PartitionDir};

/// A place that should be [checked](crate::Log::begin_check) soon.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Suspect {
    /// The partition.
    pub partition: PartitionDir,
    /// An offset in the segment.
    pub offset: Offset,
    /// The number of bytes from that offset on, or `None` for the whole segment with its indexes.
    pub bytes: Option<u32>,
}

pub(super) type Observer = Box<dyn Fn(Suspect) + Send + Sync>;

impl LogDir {
    /// Has `observer` called whenever a file of a segment is found missing or invalid. It runs inside the call that has found it.
    /// Only the first observer is kept.
    pub fn observe_suspects(&self, observer: impl Fn(Suspect) + Send + Sync + 'static) {
        let _ = self.shared.suspect_observer.set(Box::new(observer));
    }

    /// Reports a place in the partition directory at `path`.
    #[cold]
    pub(crate) fn report_suspect(&self, path: &Path, offset: Offset, bytes: Option<u32>) {
        let partition = path.file_name().and_then(|name| PartitionDir::parse(name.to_str()?).ok());
        if let (Some(observer), Some(partition)) = (self.shared.suspect_observer.get(), partition)
            && partition.kind == DirKind::Current
        {
            observer(Suspect { partition, offset, bytes });
        }
    }
}
