//! The names of the objects.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub(crate) const DESCRIPTOR: &str = "ottla-backup";
pub(crate) const MANIFESTS: &str = "manifests/";
pub(crate) const RECEIPTS: &str = "receipts/";
pub(crate) const FLOORS: &str = "floors/";
/// Names count down from here, so that the first page of a listing has the newest object.
pub(crate) const MAX_NUMBER: u64 = 999_999_999_999;

/// The writer of data objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    /// A run of the backup, by the number of its first manifest.
    Run(u64),
    /// An attempt to write a floor: the floor's number, and a random one.
    Prune(u64, u64),
}

/// Identifies a data object. Those of runs ascend along the chain of manifests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct DataId {
    pub origin: Origin,
    pub sequence: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Name {
    Descriptor,
    Manifest(u64),
    Receipt(u64),
    Floor(u64),
    /// A list of the data objects that a floor keeps: as [`Origin::Prune`], and its index.
    List(u64, u64, u64),
    Data(DataId),
}

/// Splits a number into folders of at most 1,000 entries.
fn path(number: u64) -> String {
    format!("{:06}/{:03}/{:03}", number / 1_000_000, number / 1_000 % 1_000, number % 1_000)
}

impl Name {
    pub(crate) fn text(self) -> String {
        let descending = |number| path(MAX_NUMBER.saturating_sub(number));
        match self {
            Name::Descriptor => DESCRIPTOR.to_owned(),
            Name::Manifest(number) => format!("{MANIFESTS}{}", descending(number)),
            Name::Receipt(number) => format!("{RECEIPTS}{}", descending(number)),
            Name::Floor(number) => format!("{FLOORS}{}", descending(number)),
            Name::List(floor, attempt, index) => format!("lists/{floor}-{attempt}/{}", path(index)),
            Name::Data(DataId { origin: Origin::Run(run), sequence }) => {
                format!("data/{run}/{}.log", path(sequence))
            }
            Name::Data(DataId { origin: Origin::Prune(floor, attempt), sequence }) => {
                format!("data/{floor}-{attempt}/{}.log", path(sequence))
            }
        }
    }

    /// Returns `None` for an object that is not of this format.
    pub(crate) fn parse(text: &str) -> Option<Name> {
        if text == DESCRIPTOR {
            return Some(Name::Descriptor);
        }
        let parts: Vec<&str> = text.strip_suffix(".log").unwrap_or(text).split('/').collect();
        let (folder, digits) = parts.split_last_chunk::<3>()?;
        let number = digits.concat().parse().ok().filter(|number| *number <= MAX_NUMBER)?;
        let pair =
            |text: &str| text.split_once('-').and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
        let name = match *folder {
            ["manifests"] => Name::Manifest(MAX_NUMBER - number),
            ["receipts"] => Name::Receipt(MAX_NUMBER - number),
            ["floors"] => Name::Floor(MAX_NUMBER - number),
            ["lists", origin] => pair(origin).map(|(floor, attempt)| Name::List(floor, attempt, number))?,
            ["data", origin] => {
                let prune = pair(origin).map(|(floor, attempt)| Origin::Prune(floor, attempt));
                let origin = prune.or_else(|| origin.parse().ok().map(Origin::Run))?;
                Name::Data(DataId { origin, sequence: number })
            }
            _ => return None,
        };
        (name.text() == text).then_some(name)
    }

    /// Returns the object for which a folder store has begun this file.
    pub(crate) fn of_staging_file(text: &str) -> Option<Name> {
        let (name, suffix) = text.rsplit_once('.')?;
        Uuid::try_parse(suffix).ok().and_then(|_| Name::parse(name))
    }
}
