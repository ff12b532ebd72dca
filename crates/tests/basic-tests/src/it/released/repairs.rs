//! Format 5's files of repair: the inventories, a kept damaged file, and a log that still waits for its repair.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::{command, records};
use crate::it::{contents, run_ok};
use crate::programs::expect_failure;

pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Returns the logs of the two damaged topics and the file that a repair has kept. Call it before the node starts.
pub fn files(data: &Path) -> Result<Files> {
    let all = contents(data);
    let has = |start: &str, end: &str| {
        let mut names = all.keys().filter_map(|path| path.strip_prefix(data).ok()?.to_str());
        names.any(|name| name.starts_with(start) && name.ends_with(end))
    };
    for (start, end) in [
        (".ottla-scrub", ""),
        ("damaged-0/segment-", "-damaged.deleted"),
        ("repaired-0/damaged-", ".kept"),
        ("repaired-0/segment-", ".deleted"),
    ] {
        ensure!(has(start, end), "the archive lacks {start}*{end}");
    }
    let is_of_topic =
        |path: &Path| ["damaged-0", "repaired-0"].iter().any(|dir| path.starts_with(data.join(dir)));
    let has_records = |path: &Path| path.extension().is_some_and(|it| it == "log" || it == "kept");
    Ok(all.into_iter().filter(|(path, _)| is_of_topic(path) && has_records(path)).collect())
}

/// Checks that the node has discarded nothing by itself, and that `ottla repair` gives up only the damaged batch.
pub fn check(bootstrap: &str, dir: &Path, released: &Files) -> Result<()> {
    let ottla = |line: &str| command(bootstrap, dir, line);
    for (path, bytes) in released {
        ensure!(fs::read(path).is_ok_and(|now| now == *bytes), "{} has changed", path.display());
    }
    expect_failure(&mut ottla("check -t damaged"), &["damaged-0"])?;
    run_ok(&mut ottla("repair -t damaged -p 0 --yes"))?;
    // No log is damaged now, so every inventory matches its segments, and the earlier loss does not count as damage.
    run_ok(&mut ottla("check"))?;

    let before = fs::read_to_string(dir.join("before-damage.txt"))?;
    let after = records(bootstrap, dir, "damaged", "read_committed")?;
    let kept: Vec<&str> = before.lines().filter(|line| after.lines().any(|it| it == *line)).collect();
    ensure!(
        after.lines().eq(kept.iter().copied()) && kept.len() + 1 == before.lines().count(),
        "the repair must lose exactly one record, but left:\n{after}"
    );
    Ok(())
}
