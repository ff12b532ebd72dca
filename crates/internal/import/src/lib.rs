#![doc = include_str!("../README.md")]

pub mod command;
pub mod importer;
#[doc(hidden)]
pub mod mirror;
mod point;
mod topic;
pub mod tracker;

pub use importer::Importer;
pub use ottla_base::import::{CHANGE_KEY, EPOCH_JUMP, ImportState, Phase, STATE_KEY, TopicChange};
pub use point::{GroupOffset, GroupOffsets, PartitionId, PartitionPoint, Point, Position, TopicPoint};
pub use topic::{DestinationTopic, SourceTopic};
pub use tracker::Tracker;
