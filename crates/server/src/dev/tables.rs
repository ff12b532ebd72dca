//! The Iceberg tables of `ottla dev`, in a folder of the data directory.

use std::path::Path;

/// The warehouse. It is hidden for the same reason as [that of tiered storage](super::tiered::DIR).
pub(super) const DIR: &str = ".iceberg";

/// Returns the settings with which a record is in its table within seconds.
pub(super) fn settings(dir: &Path) -> Vec<(String, String)> {
    let all = [
        ("ottla.iceberg.warehouse", format!("file://{}", dir.join(DIR).display())),
        ("ottla.iceberg.default.commit.interval.ms", "2000".to_owned()),
        ("ottla.iceberg.snapshot.retention.ms", "600000".to_owned()),
    ];
    all.into_iter()
        .filter(|_| cfg!(feature = "iceberg"))
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}
