//! Handles the results of the consumer's background tasks: fetches, offset lookups and metadata refreshes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::sort::CollectBTree;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::{FetchResponse, MetadataResponse};
use ottla_protocol::wire::Records;
use ottla_records::clock::now_ms;
use tokio::time::Instant;

use super::fetched::Part;
use super::partition_state::TOPIC_IDS_FROM;
use super::settings::Reset;
use super::tasks::{self, Event};
use super::{Consumer, ConsumerError, Mode, Start};
use crate::{ClusterError, Isolation, TopicPartition, exception};

/// The minimum time between two metadata refreshes.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(20);
/// The backoff after a failure.
const PAUSE: Duration = Duration::from_millis(100);

impl Consumer {
    pub(super) fn take(&mut self, event: Event) -> Result<(), ConsumerError> {
        match event {
            Event::Fetch { node, version, response } => match response {
                Ok(response) => self.fetched(node, version, response),
                Err(error) => {
                    tracing::debug!("fetch from node {node} failed: {error}");
                    self.handle_fetch_failure(node);
                    Ok(())
                }
            },
            Event::Unreachable { node, error } => {
                tracing::debug!("fetch from node {node} failed: {error}");
                self.handle_fetch_failure(node);
                // A DNS failure is unlikely to be transient, so report it.
                match error {
                    ClusterError::Connect { why: crate::ConnectError::Unresolved { .. }, .. } => {
                        Err(error.into())
                    }
                    _ => Ok(()),
                }
            }
            Event::StartOffsets(places) => self.apply_start_offsets(places),
            Event::Metadata(response) => self.handle_metadata(response),
            Event::Joined(Ok(joined)) => {
                self.waiting = Some(joined);
                Ok(())
            }
            Event::Joined(Err(error)) => {
                self.not_joined();
                Err(error)
            }
            Event::Rejoin { generation } => {
                self.rejoin(generation);
                Ok(())
            }
            Event::Lost { generation, error } => self.lost(generation, error),
            Event::Target(target) => {
                self.set_target(target);
                Ok(())
            }
            Event::Expelled(error) => self.expelled(error),
        }
    }

    /// Resets the fetch session and requests a metadata refresh, because the node may no longer be the
    /// leader.
    fn handle_fetch_failure(&mut self, node: i32) {
        let session = self.sessions.entry(node).or_default();
        session.forget();
        (session.busy, session.not_before) = (false, Some(Instant::now() + PAUSE));
        self.metadata_refresh.stale = true;
        for place in
            self.places.values_mut().filter(|place| place.preferred_replica.unwrap_or(place.leader) == node)
        {
            place.preferred_replica = None;
            place.is_unavailable = true;
        }
    }

    fn fetched(&mut self, node: i32, version: i16, response: FetchResponse) -> Result<(), ConsumerError> {
        let session = self.sessions.entry(node).or_default();
        session.busy = false;
        self.stats.fetches += 1;
        if response.error_code != 0 {
            session.forget();
            let code = ErrorCode::from_i16(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
            if !exception::retriable(code) {
                return Err(ClusterError::of_code("Fetch", response.error_code, None).into());
            }
            // An unknown topic id means that the topic was recreated.
            self.metadata_refresh.stale |= code == ErrorCode::FetchSessionTopicIdError;
            return Ok(());
        }
        session.advance(response.session_id);
        for endpoint in &response.node_endpoints {
            self.cluster.update_node(endpoint.node_id, &endpoint.host, endpoint.port, endpoint.rack.clone());
        }
        let mut first_error = Ok(());
        for topic in response.responses {
            let name = match version {
                TOPIC_IDS_FROM.. => self.names.get(&topic.topic_id).cloned(),
                _ => Some(topic.topic.into()),
            };
            let Some(name) = name else { continue };
            for data in topic.partitions {
                let partition = TopicPartition::new(name.clone(), data.partition_index);
                let asked = self.sessions.get(&node).and_then(|session| session.asked(&partition));
                let Some((offset, _, position_version)) = asked else { continue };
                if let Err(error) = self.data(partition, offset, position_version, data) {
                    first_error = first_error.and(Err(error));
                }
            }
        }
        first_error
    }

    /// Handles the fetch response for one partition, which was fetched at `offset`.
    fn data(
        &mut self,
        partition: TopicPartition,
        offset: i64,
        position_version: u32,
        data: PartitionData,
    ) -> Result<(), ConsumerError> {
        let current = |place: &&mut super::PartitionState| {
            place.position_version == position_version && place.fetch == offset && place.start.is_none()
        };
        let Some(place) = self.places.get_mut(&partition).filter(current) else { return Ok(()) };
        let code = ErrorCode::from_i16(data.error_code).unwrap_or(ErrorCode::UnknownServerError);
        place.is_unavailable = code != ErrorCode::None;
        match code {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => {
                if place.preferred_replica.take().is_some() {
                    return Ok(()); // the follower may be lagging; retry at the leader
                }
                if self.settings.reset == Reset::None || self.fails_out_of_range {
                    return Err(ConsumerError::OutOfRange { partition, offset });
                }
                tracing::warn!("{partition}: offset {offset} is out of range: applying auto.offset.reset");
                let start = self.reset_start();
                self.last_position_version += 1;
                if let Some(place) = self.places.get_mut(&partition) {
                    place.seek(start, self.last_position_version);
                }
                return Ok(());
            }
            code if exception::retriable(code) && code != ErrorCode::CorruptMessage => {
                place.preferred_replica = None;
                let reported = &data.current_leader;
                if reported.leader_id >= 0
                    && reported.leader_epoch > place.leader_epoch
                    && self.cluster.knows(reported.leader_id)
                {
                    (place.leader, place.leader_epoch) = (reported.leader_id, reported.leader_epoch);
                } else {
                    place.not_before = Some(Instant::now() + PAUSE);
                    self.metadata_refresh.stale = true;
                }
                return Ok(());
            }
            code => return Err(ConsumerError::Partition { partition, code }),
        }
        if data.preferred_read_replica >= 0 {
            place.preferred_replica = Some(data.preferred_read_replica).filter(|id| self.cluster.knows(*id));
        }
        let Some(Records::Bytes(bytes)) = data.records.filter(|records| !records.is_empty()) else {
            return Ok(());
        };
        let committed = self.settings.isolation == Isolation::ReadCommitted;
        let part = Part {
            partition: partition.clone(),
            bytes,
            from: offset,
            next: offset,
            leader_epoch: -1,
            aborted: if committed { Some(data.aborted_transactions.unwrap_or_default()) } else { None },
            check_crcs: self.settings.check_crcs,
            position_version,
        };
        let part = part.whole()?;
        place.fetch = part.next;
        place.buffered += part.bytes.len();
        self.buffer.push_back(part);
        Ok(())
    }

    /// Returns the start position that `auto.offset.reset` selects.
    fn reset_start(&self) -> Start {
        match self.settings.reset {
            Reset::Earliest => Start::Earliest,
            Reset::Latest | Reset::None => Start::Latest,
            Reset::Ago(ago) => Start::Timestamp(now_ms().saturating_sub(ago.as_millis() as i64)),
        }
    }

    fn apply_start_offsets(
        &mut self,
        found: Vec<(TopicPartition, u32, Result<i64, ConsumerError>)>,
    ) -> Result<(), ConsumerError> {
        let mut first_error = Ok(());
        for (partition, position_version, offset) in found {
            let Some(place) =
                self.places.get_mut(&partition).filter(|place| place.position_version == position_version)
            else {
                continue;
            };
            place.resolving = false;
            place.is_unavailable = offset.is_err();
            match offset {
                Ok(offset) => {
                    (place.fetch, place.position, place.start) = (offset, offset, None);
                }
                Err(error) if is_retriable(&error) => {
                    tracing::debug!("failed to look up the start position of {partition}: {error}");
                    place.not_before = Some(Instant::now() + PAUSE);
                    self.metadata_refresh.stale = true;
                }
                Err(error) => first_error = first_error.and(Err(error)),
            }
        }
        first_error
    }

    /// Starts a background lookup for the partitions that have no position yet.
    pub(super) fn resolve_start_offsets(&mut self) {
        let now = Instant::now();
        let mut wanted = Vec::new();
        for (partition, place) in &mut self.places {
            let waits = place.not_before.is_some_and(|then| then > now);
            if let (Some(start), false, false) = (place.start, place.resolving, waits) {
                place.resolving = true;
                wanted.push((partition.clone(), place.position_version, start));
            }
        }
        if wanted.is_empty() {
            return;
        }
        let group = self.membership.as_ref().map(|membership| membership.settings.id.clone());
        let (cluster, event_sender) = (self.cluster.clone(), self.event_sender.clone());
        let (reset, isolation) = (self.settings.reset, self.settings.isolation);
        tokio::spawn(async move {
            let places = tasks::places(cluster, group, wanted, reset, isolation, now_ms()).await;
            let _ = event_sender.send(Event::StartOffsets(places));
        });
    }

    /// Starts a metadata refresh if the cached metadata is stale or older than `metadata.max.age.ms`.
    pub(super) fn maybe_refresh_metadata(&mut self, now: Instant) {
        let metadata_refresh = &mut self.metadata_refresh;
        let old = metadata_refresh.at.is_none_or(|at| now >= at + self.settings.metadata_max_age);
        if metadata_refresh.running
            || !(metadata_refresh.stale || old)
            || metadata_refresh.not_before.is_some_and(|then| then > now)
        {
            return;
        }
        (metadata_refresh.running, metadata_refresh.stale) = (true, false);
        let names: Option<BTreeSet<Arc<str>>> = match &self.mode {
            Mode::Matching { .. } => None,
            mode => {
                let mut names: BTreeSet<Arc<str>> =
                    self.places.keys().map(|partition| partition.topic.clone()).collect_btree();
                if let Mode::Topics(topics) = mode {
                    names.extend(topics.iter().cloned());
                }
                Some(names)
            }
        };
        let (cluster, event_sender, create) =
            (self.cluster.clone(), self.event_sender.clone(), self.settings.create_topics);
        tokio::spawn(async move {
            let names: Option<Vec<&str>> =
                names.as_ref().map(|names| names.iter().map(|name| &**name).collect());
            let response = cluster.fetch_metadata(names.as_deref(), create).await;
            let _ = event_sender.send(Event::Metadata(response));
        });
    }

    fn handle_metadata(
        &mut self,
        response: Result<MetadataResponse, ClusterError>,
    ) -> Result<(), ConsumerError> {
        let now = Instant::now();
        self.metadata_refresh.running = false;
        self.metadata_refresh.not_before = Some(now + MIN_REFRESH_INTERVAL);
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                tracing::warn!("failed to refresh topic metadata: {error}");
                (self.metadata_refresh.stale, self.metadata_refresh.not_before) = (true, Some(now + PAUSE));
                return Ok(());
            }
        };
        self.metadata_refresh.at = Some(now);
        let mut invalid = Vec::new();
        let mut counts = BTreeMap::new();
        for topic in response.topics {
            let Some(name) = topic.name else { continue };
            match ErrorCode::from_i16(topic.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => {}
                ErrorCode::InvalidTopicException => {
                    invalid.push(name);
                    continue;
                }
                code if exception::retriable(code) => {
                    // This request may have auto-created the topic.
                    self.metadata_refresh.stale = true;
                    continue;
                }
                code => {
                    let partition = TopicPartition::new(name, 0);
                    return Err(ConsumerError::Partition { partition, code });
                }
            }
            let name: Arc<str> = name.into();
            counts.insert(name.clone(), topic.partitions.len() as i32);
            if let Some(old) = self.ids.insert(name.clone(), topic.topic_id) {
                self.names.remove(&old);
            }
            self.names.insert(topic.topic_id, name.clone());
            for reported in topic.partitions {
                let partition = TopicPartition::new(name.clone(), reported.partition_index);
                let Some(place) = self.places.get_mut(&partition) else { continue };
                if reported.leader_epoch >= place.leader_epoch || reported.leader_epoch < 0 {
                    (place.leader, place.leader_epoch) = (reported.leader_id, reported.leader_epoch);
                }
                place.is_unavailable |= place.leader < 0;
                self.metadata_refresh.stale |= reported.leader_id < 0;
            }
        }
        self.topics_changed(&counts);
        if invalid.is_empty() { Ok(()) } else { Err(ConsumerError::InvalidTopics(invalid)) }
    }

    /// Returns when the next backoff ends or the next metadata refresh is due.
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let places = self.places.values().filter_map(|place| place.not_before);
        let sessions = self.sessions.values().filter_map(|session| session.not_before);
        let old = self.metadata_refresh.at.map(|at| at + self.settings.metadata_max_age);
        let metadata_refresh =
            if self.metadata_refresh.stale { self.metadata_refresh.not_before } else { old };
        places.chain(sessions).chain(metadata_refresh).filter(|then| *then > now).min()
    }
}

/// Returns whether a retry may succeed.
fn is_retriable(error: &ConsumerError) -> bool {
    match error.code() {
        Some(code) => exception::retriable(code),
        None => matches!(error, ConsumerError::Cluster(_)),
    }
}
