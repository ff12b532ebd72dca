#![doc = include_str!("../README.md")]

mod alter_partition;
mod append;
mod checkpoints;
mod compact;
mod effects;
mod fetch;
mod flush;
mod follow;
mod host;
mod look_up;
mod open;
mod produced;
mod replica;
mod role;
mod storage;

pub use alter_partition::{alter_partition, altered_partitions};
pub use append::{AppendRefusal, Appended, TransactionCheck};
pub use checkpoints::{CheckpointFiles, Checkpoints, Unopened};
pub use compact::{Backlog, Cleaning, Compacted, Holder, Turn};
pub use effects::Effects;
pub use fetch::{FetchRead, Reader};
pub use follow::{Fetched, Question};
pub use host::Host;
pub use look_up::{Asker, FoundOffset, Moment, Producer};
pub use open::{Opened, Opening};
pub use produced::{ProduceRules, Tools};
pub use replica::Replica;
pub use storage::log_config;
