//! Reads every byte of a backup, and checks that every restore point has its batches, without a jump in their offsets.

use std::collections::{HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use ottla_records::gaps::Jump;
use serde::Serialize;
use serde::de::IgnoredAny;

use crate::backup::check_link;
use crate::coverage::lacks;
use crate::error::if_found;
use crate::format::data::{Directory, Gaps};
use crate::format::manifest::{DataRef, Entry, Floor, Manifest, Receipt};
use crate::format::names::{DataId, Name, Origin};
use crate::format::state::Changes;
use crate::task::Task;
use crate::walk::{Ahead, DataSet, READS_AHEAD, own_entries};
use crate::{Backup, Error, ErrorKind, Gap, Result};

/// After this many problems, the check stops.
const MAX_PROBLEMS: usize = 1_000;
/// The number of gaps that are reported one by one.
const MAX_GAPS: usize = 10_000;
/// The time that a stopping backup gets to write its last receipt.
const RECEIPT_DELAY: Duration = Duration::from_secs(1);

/// The result of [`Backup::verify`].
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Verified {
    /// The missing and damaged objects. The backup is intact if there are none.
    pub problems: Vec<String>,
    /// The number of restore points.
    pub points: u64,
    /// The time of the last one, in milliseconds since the Unix epoch.
    pub last_point_ms: Option<i64>,
    /// If objects are missing, the time of the last point that needs none of them.
    pub last_complete_point_ms: Option<i64>,
    /// The number of objects.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// The number of objects that no manifest needs: those of a killed or running backup or prune.
    pub orphans: u64,
    /// The number of objects that are not of this format.
    pub foreign_objects: u64,
    /// The number of gaps.
    pub gap_count: u64,
    /// The first 10,000 gaps.
    pub gaps: Vec<Gap>,
}

struct Check<'a> {
    backup: &'a Backup,
    result: Verified,
    data: DataSet,
    /// The offsets that each copy has.
    copies: HashMap<u64, Vec<Range<i64>>>,
    /// The only unexplained gap of a copy, or `None` if the copy shows that its source was compacted.
    jumps: HashMap<u64, Option<Jump>>,
    /// The topics that are compacted in a point so far.
    compacted: HashSet<String>,
    lacks_objects: bool,
}

impl Backup {
    /// Reads every byte of every object. Damage is in the result; an error means that the check could not be completed.
    pub async fn verify(&self) -> Result<Verified> {
        let mut check = Check {
            backup: self,
            result: Verified::default(),
            data: DataSet::default(),
            copies: HashMap::new(),
            jumps: HashMap::new(),
            compacted: HashSet::new(),
            lacks_objects: false,
        };
        check.data_objects().await?;
        check.manifests().await?;
        check.other_objects().await?;
        if !check.result.problems.is_empty() && self.was_pruned().await? {
            return Err(Error::refused("the backup was pruned during the check; verify it again"));
        }
        if check.lacks_objects {
            check.result.last_complete_point_ms = self.last_complete_point().await?;
        }
        Ok(check.result)
    }
}

async fn read_data(backup: Backup, data: DataRef) -> Result<(Directory, Vec<Gaps>)> {
    let object = backup.get_range(&data, 0..data.size as usize + 1).await?;
    Task::blocking(move || {
        let name = data.name();
        let directory = Directory::of_object(&backup.codec, &name, &object)?;
        let is_listed = |copy: u64| {
            data.copies
                .as_ref()
                .is_none_or(|all| all.iter().any(|(first, last)| (*first..=*last).contains(&copy)))
        };
        if !directory.pieces().all(|piece| is_listed(piece.copy)) {
            return Err(Error::damaged(&name, "its manifest does not list all of its copies"));
        }
        directory.verify(&backup.codec, &name, &object).map(|gaps| (directory, gaps))
    })
    .await
}

async fn read_orphan(backup: &Backup, name: Name) -> Result<()> {
    let (text, codec) = (name.text(), backup.codec.clone());
    let object = backup.get(&text).await?;
    Task::blocking(move || match name {
        Name::Data(_) => {
            Directory::of_object(&codec, &text, &object)?.verify(&codec, &text, &object).map(drop)
        }
        _ => codec.decode::<IgnoredAny>(&text, &object).map(drop),
    })
    .await
}

impl Check<'_> {
    /// Records damage, and returns other errors.
    fn checked<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if error.is_damage() => {
                self.lacks_objects |= error.kind() == ErrorKind::Missing;
                let problem = error.to_string();
                if self.goes_on() && !self.result.problems.contains(&problem) {
                    self.result.problems.push(problem);
                }
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    fn goes_on(&self) -> bool {
        self.result.problems.len() < MAX_PROBLEMS
    }

    async fn data_objects(&mut self) -> Result<()> {
        let mut objects = Ahead::new(self.backup, self.backup.end, true, read_data);
        while self.goes_on() {
            let Some(next) = self.checked(objects.next().await)? else { continue };
            let Some((data, (directory, gaps))) = next else { break };
            self.data.insert(data.id);
            for (piece, gaps) in directory.pieces().zip(gaps) {
                let ranges = self.copies.entry(piece.copy).or_default();
                let is_explained = gaps.was_compacted || (gaps.is_at_start && ranges.is_empty());
                if is_explained || gaps.jump.is_some() {
                    // One damaged batch does not make a second gap.
                    let jump = gaps.jump.filter(|_| !is_explained);
                    self.jumps.entry(piece.copy).and_modify(|known| *known = None).or_insert(jump);
                }
                match ranges.last_mut().filter(|last| last.end == piece.from) {
                    Some(last) => last.end = piece.to,
                    None => ranges.push(piece.from..piece.to),
                }
            }
        }
        Ok(())
    }

    async fn manifests(&mut self) -> Result<()> {
        let backup = self.backup;
        let (mut numbers, mut reads) = (backup.manifests(), VecDeque::new());
        let (mut previous, mut period) = (None, Vec::new());
        while self.goes_on() {
            for number in numbers.by_ref().take(READS_AHEAD - reads.len()) {
                let manifest = backup.read::<Manifest>(Name::Manifest(number));
                reads.push_back((number, manifest, backup.read::<Receipt>(Name::Receipt(number))));
            }
            let Some((number, manifest, receipt)) = reads.pop_front() else { break };
            let (manifest, mut receipt) = (self.checked(manifest.await)?, receipt.await);
            let is_head = number + 1 == backup.end;
            if is_head && receipt.is_err() && manifest.as_ref().is_some_and(|(manifest, _)| manifest.is_last)
            {
                tokio::time::sleep(RECEIPT_DELAY).await;
                receipt = backup.read(Name::Receipt(number)).await;
            }
            // A process that is running, or was killed, may not have written its last receipt.
            let is_optional = is_head && manifest.as_ref().is_some_and(|(manifest, _)| !manifest.is_last);
            let receipt =
                self.checked(if is_optional { if_found(receipt) } else { receipt.map(Some) })?.flatten();
            let Some((manifest, hash)) = manifest else {
                (previous, period) = (None, Vec::new());
                continue;
            };
            if receipt.is_some_and(|(receipt, _)| receipt.manifest_hash != hash) {
                self.mismatch(number, "its receipt")?;
            }
            self.checked(check_link(number, previous.replace(hash.clone()), &manifest.previous))?;
            match backup.floor.as_ref().filter(|(_, floor)| floor.manifest == number) {
                Some((floor, _)) => self.floor(*floor, &hash).await?,
                None => self.manifest(number, manifest, &mut period)?,
            }
        }
        Ok(())
    }

    fn mismatch(&mut self, number: u64, other: &str) -> Result<()> {
        let error = Error::damaged(&Name::Manifest(number).text(), format_args!("it does not match {other}"));
        self.checked::<()>(Err(error)).map(drop)
    }

    async fn floor(&mut self, number: u64, manifest_hash: &str) -> Result<()> {
        let Some((floor, _)) = self.checked(self.backup.read::<Floor>(Name::Floor(number)).await)? else {
            return Ok(());
        };
        if floor.manifest_hash != manifest_hash {
            self.mismatch(floor.manifest, "the floor")?;
        }
        (self.result.points, self.result.last_point_ms) = (1, Some(floor.point_ms));
        self.point(&floor.state)
    }

    /// `period` has the entries since the last checkpoint.
    fn manifest(&mut self, number: u64, manifest: Manifest, period: &mut Vec<Entry>) -> Result<()> {
        let numbers = period.first().map_or(number, |entry| entry.number)..number + 1;
        let is_checkpoint = self.backup.is_checkpoint(number);
        let numbers = if is_checkpoint { numbers } else { number..number + 1 };
        let mut entries = self.checked(own_entries(manifest.entries, &numbers))?.unwrap_or_default();
        let Some(entry) = entries.pop() else { return Ok(()) };
        self.result.points += u64::from(entry.point_ms.is_some());
        self.result.last_point_ms = entry.point_ms.or(self.result.last_point_ms);
        self.result.gap_count += entry.gaps.len() as u64;
        self.result.gaps.extend(entry.gaps.iter().take(MAX_GAPS - self.result.gaps.len()).cloned());
        if !is_checkpoint {
            period.push(entry);
        } else if entries != std::mem::take(period) {
            self.mismatch(number, "the manifests before it")?;
        }
        self.point(&manifest.changes)
    }

    /// Checks that the changed partitions of a point have their batches.
    fn point(&mut self, changes: &Changes) -> Result<()> {
        for (name, topic) in changes.point.iter().flat_map(|point| &point.topics) {
            let policy = topic.as_ref().and_then(|topic| topic.configs.get("cleanup.policy"));
            self.compacted.extend(policy.filter(|policy| policy.contains("compact")).map(|_| name.clone()));
        }
        for (key, saved) in changes.point.iter().flat_map(|point| &point.partitions) {
            // Other damage explains missing batches.
            let Some(saved) = saved.as_ref().filter(|_| self.result.problems.is_empty()) else { continue };
            for (copy, span) in saved.lineage.spans(saved.point.log_start..saved.point.end_offset) {
                let mut ranges = self.copies.get(&copy).into_iter().flatten();
                let end =
                    ranges.find(|range| range.contains(&span.start)).map_or(span.start, |range| range.end);
                if end < span.end {
                    self.checked::<()>(Err(lacks(key, end)))?;
                }
                let jump = self
                    .jumps
                    .get(&copy)
                    .and_then(Option::as_ref)
                    .filter(|_| !self.compacted.contains(&key.0));
                if let Some(jump) = jump.filter(|jump| jump.0.start < span.end && jump.0.end > span.start) {
                    self.result.problems.push(format!(
                        "{}-{} may lack records: {jump}; the source's log was probably damaged, so make a new backup",
                        key.0, key.1
                    ));
                }
            }
        }
        Ok(())
    }

    fn is_needed(&self, name: Name) -> bool {
        let floor = self.backup.floor.as_ref();
        match name {
            Name::Descriptor => true,
            Name::Manifest(number) | Name::Receipt(number) => self.backup.manifests().contains(&number),
            Name::Floor(number) => self.backup.floor_number() == Some(number),
            Name::List(number, attempt, _) => {
                floor.is_some_and(|it| (it.0, it.1.attempt) == (number, attempt))
            }
            Name::Data(id) => self.data.contains(id),
        }
    }

    async fn other_objects(&mut self) -> Result<()> {
        let mut token = None;
        while self.goes_on() {
            let page = self.backup.objects.list("", token.as_deref()).await?;
            for (text, size) in page.objects {
                let Some(name) = Name::parse(&text) else {
                    let is_ours = Name::of_staging_file(&text).is_some();
                    self.result.orphans += u64::from(is_ours);
                    self.result.foreign_objects += u64::from(!is_ours);
                    continue;
                };
                (self.result.objects, self.result.bytes) =
                    (self.result.objects + 1, self.result.bytes + size);
                // After a problem, it is not known which objects are needed.
                if self.result.problems.is_empty() && !self.is_needed(name) {
                    self.result.orphans += 1;
                    self.checked(if_found(read_orphan(self.backup, name).await))?;
                    // A run writes its first manifest before any data.
                    if let Name::Data(DataId { origin: Origin::Run(first), .. }) = name
                        && first >= self.backup.end
                    {
                        self.checked(self.backup.get(&Name::Manifest(first).text()).await)?;
                    }
                }
            }
            token = page.next_token;
            if token.is_none() {
                break;
            }
        }
        Ok(())
    }
}
