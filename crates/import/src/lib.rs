#![doc = include_str!("../README.md")]

pub mod command;
pub mod importer;
mod point;
pub mod tracker;

pub use importer::Importer;
pub use ottla_base::import::{CHANGE_KEY, EPOCH_JUMP, ImportState, Phase, STATE_KEY, TopicChange};
pub use point::{GroupOffset, GroupOffsets, PartitionId, PartitionPoint, Point, Position, TopicPoint};
pub use tracker::Tracker;
