#![doc = include_str!("../README.md")]

pub mod cluster;
mod connection;
pub mod consumer;
mod errors;
pub mod exception;
mod gate;
mod handshake;
mod http;
pub mod in_flight;
mod io;
mod kerberos;
pub mod overview;
mod peers;
mod pending_response;
mod probe;
pub mod producer;
pub mod properties;
pub mod reader;
mod security;
mod share_consumer;
pub mod streams;
mod tasks;
mod tokens;

pub use cluster::{
    Cluster, ClusterError, CoordinatorKind, ErrorCodes, Isolation, Node, OffsetAndTimestamp, OffsetSpec,
    TopicPartition,
};
pub use connection::{Connection, Options};
pub use consumer::{
    Committed, ConsumedOffsets, Consumer, ConsumerError, ConsumerRecord, ConsumerStats, Fetched, Polled,
    Start,
};
pub use errors::{CallError, CloseReason, ConnectError};
pub use gate::Gate;
pub use handshake::Versions;
pub use http::{HttpEndpoint, HttpError, JsonEndpoint, fetch_http};
pub use peers::{Backoff, Peer, PeerEvent, Peers};
pub use probe::SocketProbe;
pub use producer::{Delivered, Producer, ProducerError, ProducerStats, Sent, ToSend};
pub use properties::{Properties, PropertiesError, Role, Unknown};
pub use security::Security;
pub use share_consumer::{AcknowledgeOutcome, AcknowledgeType, ShareConsumer, SharedRecords};
pub use tasks::TaskSet;
