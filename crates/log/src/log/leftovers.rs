//! Cleans up after an interrupted compaction, deletion or roll (Kafka:
//! `LogLoader.removeTempFilesAndCollectSwapFiles`).
//!
//! Compaction writes `.cleaned` files, renames them to `.swap` once complete, deletes the old segments, and
//! then drops the suffix. So at startup `.cleaned` and `.deleted` files are removed, and `.swap` files
//! replace the old segments.

use std::path::{Path, PathBuf};

use ottla_base::ids::Offset;

use super::boundaries::Boundary;
use super::inventory::Listing;
use super::open::{LoadReport, Repair};
use super::seals::Seal;
use crate::dir::{LogDir, RemovalReason};
use crate::error::Error;
use crate::fs::OpenMode;
use crate::index::{FileKind, SegmentFiles, TRUNCATION_MARKER};
use crate::segment::Segment;

/// The log's files in a partition directory.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// Base offsets of log files, ascending.
    pub(super) logs: Vec<Offset>,
    /// Offsets of producer snapshots, ascending.
    pub(super) snapshots: Vec<Offset>,
    /// Base offsets of transaction indexes, in no order.
    pub(super) transaction_indexes: Vec<Offset>,
    /// Boundary files, in no order.
    pub(super) boundaries: Vec<Boundary>,
    /// Seals, in no order.
    pub(super) seals: Vec<Seal>,
    /// The entries of the inventory, in no order.
    pub(super) listings: Vec<Listing>,
    /// Indexes without a log file, with their base offsets.
    pub(super) orphans: Vec<(Offset, PathBuf)>,
}

/// Splits a file name into its 20-digit offset and the text after the first dot.
pub(super) fn offset_of(name: &str) -> Option<(Offset, &str)> {
    let (digits, rest) = name.split_once('.')?;
    if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some((digits.parse().ok()?, rest))
}

fn list(dir: &LogDir, path: &Path) -> Result<Vec<String>, Error> {
    let entries = dir.disk().list(path).map_err(|source| Error::io("list", path, source))?;
    let files = entries.into_iter().filter(|entry| !entry.is_dir);
    Ok(files.filter_map(|entry| entry.name.into_string().ok()).collect())
}

/// Returns the log's files without changing any.
pub(super) fn names(dir: &LogDir, path: &Path) -> Result<Names, Error> {
    Ok(classify(dir, path, &list(dir, path)?))
}

/// Completes or rolls back interrupted operations, and returns the remaining files.
pub(super) fn resolve(dir: &LogDir, path: &Path, report: &mut LoadReport) -> Result<Names, Error> {
    let mut files = list(dir, path)?;
    if files.iter().any(|name| is_leftover(name)) {
        // The segments of an interrupted truncation must not come back after the records that replace them.
        dir.sync_dir(path)?;
        finish_truncations(dir, path, &files)?;
        finish_deletions(dir, path, &files, report)?;
        resolve_swaps(dir, path, &files, report)?;
        files = list(dir, path)?;
    }
    let mut names = classify(dir, path, &files);
    // The compaction of earlier releases left empty transaction indexes behind. They do not mean that a segment is missing.
    let is_empty = |file: &Path| dir.disk().stat(file).is_ok_and(|it| it.is_some_and(|it| it.len == 0));
    for (_, file) in
        names.orphans.extract_if(.., |(_, it)| it.extension() == Some("txnindex".as_ref()) && is_empty(it))
    {
        dir.remove_file(&file)?;
        report.repairs.push(Repair::OrphanIndex { file });
    }
    Ok(names)
}

fn classify(dir: &LogDir, path: &Path, files: &[String]) -> Names {
    let mut names = Names::default();
    let mut indexes = Vec::new();
    for name in files {
        match offset_of(name) {
            Some((offset, "log")) => names.logs.push(offset),
            Some((offset, "snapshot")) => names.snapshots.push(offset),
            Some((offset, "index")) => indexes.push((offset, FileKind::OffsetIndex)),
            Some((offset, "timeindex")) => indexes.push((offset, FileKind::TimeIndex)),
            Some((offset, "txnindex")) => {
                indexes.push((offset, FileKind::TxnIndex));
                names.transaction_indexes.push(offset);
            }
            Some((offset, rest)) => {
                names.boundaries.extend(Boundary::parse(offset, rest));
                names.seals.extend(Seal::parse(offset, rest));
            }
            None => names.listings.extend(Listing::parse(name)),
        }
    }
    names.logs.sort_unstable();
    names.snapshots.sort_unstable();
    for (offset, kind) in indexes {
        if names.logs.binary_search(&offset).is_err() {
            let orphan =
                SegmentFiles { dir, path, base: offset, key: 0, suffix: "", swapped: 0 }.path_of(kind);
            names.orphans.push((offset, orphan));
        }
    }
    names
}

/// Whether a file is left from an interrupted operation. KRaft snapshots (`.checkpoint.deleted`) are managed
/// by the raft layer.
fn is_leftover(name: &str) -> bool {
    let is_marker = |(base, rest)| Boundary::parse(base, rest).is_some() || Seal::parse(base, rest).is_some();
    let deleted = name.ends_with(".deleted")
        && !name.ends_with(".checkpoint.deleted")
        && !offset_of(name).is_some_and(is_marker)
        && Listing::parse(name).is_none();
    deleted || name.ends_with(".cleaned") || name.ends_with(".swap")
}

/// Syncs the segments whose [truncation](SegmentFiles::truncate_log) was interrupted, before their markers are removed.
fn finish_truncations(dir: &LogDir, path: &Path, files: &[String]) -> Result<(), Error> {
    for (base, _) in files.iter().filter_map(|name| offset_of(name)).filter(|it| it.1 == TRUNCATION_MARKER) {
        let name = format!("{base:020}.log");
        if files.contains(&name) {
            let file = path.join(name);
            dir.changed("sync", &file, dir.open_file(&file, OpenMode::Write)?.sync())?;
        }
    }
    Ok(())
}

/// Removes the indexes that an interrupted deletion left before the first segment. This comes first, because only their
/// `.log.deleted` file shows that the segment was not lost, and this cleanup may be interrupted too.
fn finish_deletions(
    dir: &LogDir,
    path: &Path,
    files: &[String],
    report: &mut LoadReport,
) -> Result<(), Error> {
    let parsed = || files.iter().filter_map(|name| Some((name, offset_of(name)?)));
    let logs = parsed().filter(|(_, (_, rest))| matches!(*rest, "log" | "log.swap"));
    let first = logs.map(|(_, (base, _))| base).min().unwrap_or(Offset::MAX);
    for (name, (base, rest)) in parsed() {
        let is_orphan = base < first && matches!(rest, "index" | "timeindex" | "txnindex");
        if is_orphan && files.contains(&format!("{base:020}.log.deleted")) {
            dir.remove_file(&path.join(name))?;
            report.repairs.push(Repair::OrphanIndex { file: path.join(name) });
        }
    }
    Ok(())
}

fn resolve_swaps(dir: &LogDir, path: &Path, files: &[String], report: &mut LoadReport) -> Result<(), Error> {
    let cleaned = || files.iter().filter(|name| name.ends_with(".cleaned"));
    let first_cleaned = cleaned().filter_map(|name| offset_of(name)).map(|(offset, _)| offset).min();
    // A `.swap` file at or after the first `.cleaned` one belongs to an incomplete set, which is discarded as
    // a whole.
    let is_unfinished = |name: &&String| {
        offset_of(name).is_none_or(|(offset, _)| first_cleaned.is_some_and(|first| offset >= first))
    };
    let (mut remove, mut swaps): (Vec<&String>, Vec<&String>) =
        files.iter().filter(|name| name.ends_with(".swap")).partition(is_unfinished);
    // Remove the `.cleaned` files last: they mark the set as incomplete if this cleanup is interrupted too.
    remove.extend(cleaned());
    remove.extend(files.iter().filter(|name| name.ends_with(".deleted") && is_leftover(name)));
    for name in remove {
        dir.remove_file(&path.join(name))?;
        report.repairs.push(Repair::RemovedLeftover { file: path.join(name) });
    }
    // Complete `.swap` segments replace all segments in their offset range.
    let (mut from, mut to) = (Offset::MAX, Offset::MIN);
    for (base, rest) in swaps.iter().filter_map(|name| offset_of(name)) {
        if rest == "log.swap" {
            from = from.min(base);
            to = to.max(end_of_swap(dir, path, base)?);
        }
    }
    // The producer snapshot at the first replaced base offset is still valid.
    let is_replaced = |(offset, rest): (Offset, &str)| {
        (from..to).contains(&offset) && (rest != "snapshot" || offset != from)
    };
    for name in files.iter().filter(|name| !is_leftover(name)) {
        if offset_of(name).is_some_and(is_replaced) {
            if name.ends_with(".log") {
                dir.report_removal(&path.join(name), None, RemovalReason::Compaction);
            }
            dir.remove_file(&path.join(name))?;
            report.repairs.push(Repair::RemovedLeftover { file: path.join(name) });
        }
    }
    // Rename the last segment first, and each log file before its indexes. If this is interrupted, the next
    // startup then does not mistake renamed files for replaced ones.
    swaps.sort_by_key(|name| {
        offset_of(name).map(|(base, rest)| (std::cmp::Reverse(base), rest != "log.swap"))
    });
    for name in swaps {
        let swap = path.join(name);
        let plain = path.join(name.trim_end_matches(".swap"));
        dir.rename_file(&swap, &plain)?;
        report.repairs.push(Repair::FinishedSwap { file: plain });
    }
    Ok(())
}

/// Returns the end offset of a `.swap` segment.
fn end_of_swap(dir: &LogDir, path: &Path, base: Offset) -> Result<Offset, Error> {
    let files = SegmentFiles { dir, path, base, key: dir.handles().new_keys(4), suffix: ".swap", swapped: 0 };
    let len = files.len(FileKind::Log)?.unwrap_or(0);
    let size = u32::try_from(len).map_err(|_| files.corrupt(FileKind::Log, 0, "larger than 4 GiB"))?;
    let end = Segment::unchecked(files, size, 0).next_offset(files);
    files.close(FileKind::Log);
    end
}
