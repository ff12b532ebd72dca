#![doc = include_str!("../README.md")]

mod adoption;
mod alter_partition;
mod append;
mod checkpoints;
mod compact;
mod copied_tail;
mod deprecated;
mod effects;
mod end_gap;
mod fetch;
mod flush;
mod follow;
mod host;
mod import;
mod lease;
mod log_start;
mod lookup;
mod open;
mod partial_copy;
mod produced;
mod producer_order;
mod recorded_deletion;
mod remote_read;
mod repair;
mod replica;
mod role;
mod storage;
mod tier;
mod write_queue;

pub use adoption::TierHold;
pub use alter_partition::{alter_partition, altered_partitions};
pub use append::{AppendRejection, Appended, TransactionCheck};
pub use checkpoints::{CheckpointFiles, Checkpoints, Unopened};
pub use compact::{Backlog, Cleaning, CleaningStep, Compacted, ReplicaOwner};
pub use effects::{Change, Effects};
pub use fetch::{FetchRead, ReadError, Reader};
pub use follow::{Fetched, FollowerRequest};
pub use host::Host;
pub use import::Imported;
pub use lease::LEASE_WAIT_MS;
pub use lookup::{FoundOffset, OffsetSpec, Producer, Requester};
pub use open::{Opened, Opening};
pub use produced::{CompressionBuffers, ProduceRules};
pub use producer_order::{ProducerBatch, ProducerOrder, TopicKey};
pub use recorded_deletion::RecordedDeletion;
pub use remote_read::{RemoteRange, RemoteReadError, RemoteSource};
pub use repair::{RepairStep, Repairing};
pub use replica::Replica;
pub use storage::log_config;
pub use write_queue::WriteQueue;

/// Deprecated name of [`FollowerRequest`].
#[deprecated(note = "renamed to `FollowerRequest`")]
pub use self::FollowerRequest as Question;

/// Deprecated name of [`Requester`].
#[deprecated(note = "renamed to `Requester`")]
pub use self::Requester as Asker;

/// Deprecated name of [`OffsetSpec`].
#[deprecated(note = "renamed to `OffsetSpec`")]
pub use self::OffsetSpec as Moment;

/// Deprecated name of [`AppendRejection`].
#[deprecated(note = "renamed to `AppendRejection`")]
pub use self::AppendRejection as AppendRefusal;

/// Deprecated name of [`CleaningStep`].
#[deprecated(note = "renamed to `CleaningStep`")]
pub use self::CleaningStep as Turn;

/// Deprecated name of [`ReplicaOwner`].
#[deprecated(note = "renamed to `ReplicaOwner`")]
pub use self::ReplicaOwner as Holder;

/// Deprecated name of [`CompressionBuffers`].
#[deprecated(note = "renamed to `CompressionBuffers`")]
pub type Tools = CompressionBuffers;
