//! The parameters of a Fetch request.

use std::sync::Arc;

use ottla_replica::Reader;
use ottla_replication::follower;
use uuid::Uuid;

use crate::reply::ReplyTo;

/// A topic reference: by id from Fetch version 13, by name before. All requests of a session use the same
/// form.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum TopicRef {
    Id(Uuid),
    Name(Arc<str>),
}

/// The fetch parameters of one partition.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct FetchPartition {
    pub(crate) topic: TopicRef,
    pub(crate) partition: i32,
    /// The fetch offset and the fetcher's view of its own log.
    pub(crate) fetch: follower::Fetch,
    pub(crate) max_bytes: i32,
}

/// The parameters that apply to the whole request.
#[derive(Debug)]
pub(crate) struct FetchParams {
    pub(crate) to: ReplyTo,
    pub(crate) listener_name: Arc<str>,
    pub(crate) reader: Reader,
    /// The meter of a consumer's connection.
    pub(crate) meter: Option<Arc<ottla_metrics::usage::Meter>>,
    pub(crate) max_wait_ms: u64,
    pub(crate) min_bytes: usize,
    pub(crate) max_bytes: usize,
    /// The client's rack if it sent one and the broker has a replica selector; otherwise empty.
    pub(crate) rack: String,
}

impl FetchParams {
    /// Returns the follower's broker id, or `None` for a consumer.
    pub(crate) fn replica(&self) -> Option<i32> {
        match self.reader {
            Reader::Replica { id, .. } => Some(id),
            Reader::Client { .. } => None,
        }
    }

    /// Returns the reader for one read. With `counts`, the read updates the follower's position.
    pub(super) fn reader_at(&self, counts: bool) -> Reader {
        match self.reader {
            Reader::Replica { id, broker_epoch, .. } => Reader::Replica { id, broker_epoch, counts },
            client @ Reader::Client { .. } => client,
        }
    }
}
