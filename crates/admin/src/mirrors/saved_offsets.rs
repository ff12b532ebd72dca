//! Keeps the groups' offsets in the topics that a failback copies again.
//!
//! Deleting a topic deletes its offsets, and the mirror brings back only those that the new primary has. Any other group would
//! apply `auto.offset.reset`, and by default skip the whole topic.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_client::TopicPartition;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::POLL_INTERVAL;
use super::groups::{self, Group};
use crate::{Admin, Error, Result};

/// A name that no topic can have.
const DRAFT: &str = "~partial";

/// One group's offsets in one topic.
#[derive(Serialize, Deserialize)]
struct Entry {
    group: String,
    is_share: bool,
    offsets: BTreeMap<i32, i64>,
}

/// A directory with one file for each topic whose offsets are not committed again yet. It stays when it is empty, so that a
/// failback that is continued can tell it from a wrong one.
pub(super) struct SavedOffsets(PathBuf);

impl SavedOffsets {
    /// The release's time keeps the files of different failbacks apart.
    pub(super) fn new(dir: &Path, release_ms: i64) -> SavedOffsets {
        SavedOffsets(dir.join(format!("offsets.{release_ms}")))
    }

    fn failed(&self, action: &str, why: &dyn std::fmt::Display) -> Error {
        Error::failed(format!("failed to {action} the groups' offsets in {}: {why}", self.0.display()))
    }

    /// Makes the offsets in `topic` durable. Call this before the topic is deleted.
    pub(super) fn save(&self, topic: &str, groups: &[Group]) -> Result<()> {
        let entries = groups.iter().map(|it| Entry {
            group: it.id.clone(),
            is_share: it.is_share,
            offsets: it
                .offsets
                .iter()
                .filter(|(at, _)| *at.topic == *topic)
                .map(|(at, offset)| (at.index, *offset))
                .collect(),
        });
        let entries: Vec<Entry> = entries.filter(|it| !it.offsets.is_empty()).collect();
        let write = || -> io::Result<()> {
            fs::create_dir_all(&self.0)?;
            let mut file = File::create(self.0.join(DRAFT))?;
            file.write_all(&serde_json::to_vec(&entries)?)?;
            file.sync_all()?;
            fs::rename(self.0.join(DRAFT), self.0.join(topic))?;
            [&self.0, &self.0.join("..")].into_iter().try_for_each(|dir| File::open(dir)?.sync_all())
        };
        write().map_err(|why| self.failed("save", &why))
    }

    /// Fails if an earlier run has saved the offsets of the `recopied` topics somewhere else.
    pub(super) fn check_saved(&self, recopied: &[String]) -> Result<()> {
        if self.0.try_exists().map_err(|why| self.failed("read", &why))? {
            return Ok(());
        }
        let why = format!(
            "it does not exist, but an earlier run of this failback has saved the offsets in {}\n    next: give the same \
             --save-tail as then. If that directory is lost, create this one, and reset the groups of those topics yourself",
            recopied.join(", ")
        );
        Err(self.failed("read", &why))
    }

    fn read(&self) -> io::Result<BTreeMap<String, Vec<Entry>>> {
        let mut topics = BTreeMap::new();
        if self.0.try_exists()? {
            for file in fs::read_dir(&self.0)? {
                let name = file?.file_name().to_string_lossy().into_owned();
                if name != DRAFT {
                    topics.insert(name.clone(), serde_json::from_slice(&fs::read(self.0.join(name))?)?);
                }
            }
        }
        Ok(topics)
    }

    /// Commits the saved offsets once the new copies exist, and then removes their files.
    pub(super) async fn restore(&self, admin: &Admin, limit: Duration) -> Result<()> {
        let until = Instant::now() + limit;
        for (topic, entries) in self.read().map_err(|why| self.failed("read", &why))? {
            while let Err(why) = commit(admin, &topic, &entries).await {
                if Instant::now() > until {
                    let why = format!(
                        "{why}\n    next: correct that, or delete the file {topic} there and reset its groups yourself"
                    );
                    return Err(self.failed("commit", &why));
                }
                sleep(POLL_INTERVAL).await;
            }
            fs::remove_file(self.0.join(topic)).map_err(|why| self.failed("remove", &why))?;
        }
        Ok(())
    }
}

async fn commit(admin: &Admin, topic: &str, entries: &[Entry]) -> Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    let partitions = admin.topic_index().await?.partitions(topic);
    let partitions =
        partitions.ok_or_else(|| Error::failed(format!("the mirror has not created {topic}")))?;
    let group = |it: &Entry| {
        let offset = |at: &TopicPartition| Some((groups::partition_id(at), *it.offsets.get(&at.partition)?));
        Group {
            id: it.group.clone(),
            is_share: it.is_share,
            has_members: false,
            offsets: partitions.iter().filter_map(offset).collect(),
        }
    };
    let groups: Vec<Group> = entries.iter().map(group).filter(|it| !it.offsets.is_empty()).collect();
    groups::commit(admin, &groups).await
}
