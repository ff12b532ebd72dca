//! The consumer of an instance: it follows its group, and commits offsets.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_admin::Offsets;
use ottla_client::{Committed, CoordinatorKind, Polled, Properties, Start, TopicPartition};
use ottla_pattern::JavaPattern;
use ottla_protocol::messages::LeaveGroupRequest;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::definition::{Definition, InstanceId, Source};
use super::reader::{LINGER, Overrun, Reader};
use crate::call::Call;
use crate::error::{Error, Result, UNPROCESSABLE};
use crate::owner::digest;
use crate::reply::Reply;

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request waits for the group's assignment. A rebalance can take longer, if a member does not respond.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(10);
/// How long it then waits for the positions. One partition without a leader must not stop the others.
const POSITION_WAIT: Duration = Duration::from_secs(2);
/// How long the next request waits for the receipt of a response, which may come through another broker.
const RECEIPT_WAIT: Duration = Duration::from_secs(2);
/// How long a client may take to read a response.
const RECEIPT_LIFETIME: Duration = Duration::from_secs(30);

/// A response that may not have reached the client.
struct Unconfirmed {
    records: usize,
    receipt: oneshot::Receiver<()>,
    since: Instant,
}

pub(super) struct Member {
    pub(super) reader: Reader,
    group: String,
    /// The `group.instance.id`, with which the next owner takes this member's place without a rebalance.
    static_id: String,
    definition: Definition,
    is_rebalancing: bool,
    /// The positions when partitions were revoked, and the generation that then ended.
    revoked: (i32, Offsets),
    /// The partitions whose first position is committed, unless they have a committed offset. A later owner would otherwise apply
    /// `auto.offset.reset=latest` again, and skip records.
    unpinned: BTreeSet<TopicPartition>,
    /// The positions when the last read began. By reading again, the client shows that it has processed the records before them.
    processed: Offsets,
    committed: Offsets,
    next_commit: Instant,
    unconfirmed: Option<Unconfirmed>,
}

pub(super) fn compile(pattern: &str) -> Result<JavaPattern> {
    JavaPattern::new(pattern)
        .map_err(|why| Error::new(UNPROCESSABLE, format!("topic_pattern is invalid: {why}")))
}

impl Member {
    pub(super) async fn open(call: &Call, id: &InstanceId, definition: &Definition) -> Result<Member> {
        let suffix = u128::from_be_bytes(digest(&[id.principal.as_bytes(), id.name.as_bytes()]));
        let readable: String = id.name.chars().filter(char::is_ascii_alphanumeric).take(64).collect();
        let static_id = format!("ottla-http-{readable}-{:016x}", suffix as u64);
        let settings = Properties::new()
            .with("group.id", &id.group)
            .with("group.instance.id", &static_id)
            .with("session.timeout.ms", "30000")
            .with("heartbeat.interval.ms", "1000")
            .with("auto.offset.reset", &definition.reset)
            .with("isolation.level", &definition.isolation);
        let overrun = match &*definition.reset {
            "none" => Overrun::Fail,
            "earliest" => Overrun::Reset(Start::Earliest),
            _ => Overrun::Reset(Start::Latest),
        };
        let mut member = Member {
            reader: Reader::open(call, definition.format, overrun, settings).await?,
            group: id.group.clone(),
            static_id,
            definition: definition.clone(),
            is_rebalancing: definition.source.is_subscription(),
            revoked: (-1, Offsets::new()),
            unpinned: BTreeSet::new(),
            processed: Offsets::new(),
            committed: Offsets::new(),
            next_commit: Instant::now(),
            unconfirmed: None,
        };
        let consumer = &mut member.reader.consumer;
        match &definition.source {
            Source::Nothing => {}
            Source::Topics(topics) => {
                consumer.subscribe(&topics.iter().map(String::as_str).collect::<Vec<_>>())?
            }
            Source::Pattern(pattern) => {
                let pattern = compile(pattern)?;
                consumer.subscribe_matching(move |topic| pattern.matches(topic).unwrap_or(false), true)?;
            }
            Source::Partitions(partitions) => {
                let all: Vec<_> =
                    partitions.iter().map(|it| TopicPartition::new(&*it.topic, it.partition)).collect();
                consumer.assign(all.iter().map(|at| (at.clone(), Start::Committed)).collect()).await?;
                member.note_assigned(all);
            }
        }
        Ok(member)
    }

    fn has_source(&self) -> bool {
        self.definition.source != Source::Nothing
    }

    /// Moves past the records of the last response if it was written. Call it before anything else in each request.
    pub(super) async fn settle_receipt(&mut self) {
        if let Some(Unconfirmed { records, receipt, .. }) = self.unconfirmed.take()
            && let Ok(Ok(())) = timeout(RECEIPT_WAIT, receipt).await
        {
            self.reader.advance(records);
        }
    }

    /// Waits for the assignment and its positions, for a limited time.
    pub(super) async fn settle(&mut self) -> Result<()> {
        let mut since = Instant::now();
        while self.has_source() {
            let was_rebalancing = self.is_rebalancing;
            let limit = if was_rebalancing { ASSIGNMENT_WAIT } else { POSITION_WAIT };
            if (!was_rebalancing && self.reader.has_all_positions()) || since.elapsed() > limit {
                break;
            }
            self.follow_group(Duration::from_millis(2)).await?;
            if was_rebalancing && !self.is_rebalancing {
                since = Instant::now();
            }
        }
        self.pin().await
    }

    /// Returns whether the assignment has changed.
    async fn follow_group(&mut self, within: Duration) -> Result<bool> {
        let Some(change) = self.reader.poll_paused(within).await? else { return Ok(false) };
        self.apply(change).await.map(|()| true)
    }

    async fn apply(&mut self, change: Polled) -> Result<()> {
        match change {
            Polled::Revoked(partitions) => {
                self.commit_processed().await;
                self.revoked = (self.reader.consumer.generation(), self.reader.positions());
                self.note_removed(&partitions);
            }
            Polled::Lost(partitions) => self.note_removed(&partitions),
            Polled::Assigned(partitions) => {
                self.is_rebalancing = false;
                let (generation, positions) = std::mem::take(&mut self.revoked);
                // No other member has had a partition that comes back in the next generation.
                let is_next = self.reader.consumer.generation() == generation + 1;
                for (at, offset) in positions.iter().filter(|(at, _)| is_next && partitions.contains(at)) {
                    self.reader.seek(at, Start::Offset(*offset))?;
                }
                self.note_assigned(partitions);
            }
            Polled::Idle | Polled::Records(_) => {}
        }
        Ok(())
    }

    fn note_assigned(&mut self, partitions: Vec<TopicPartition>) {
        if self.definition.reset == "latest" {
            self.unpinned.extend(partitions);
        }
    }

    fn note_removed(&mut self, partitions: &[TopicPartition]) {
        self.is_rebalancing = true;
        self.reader.forget(partitions);
        for at in partitions {
            self.unpinned.remove(at);
            self.processed.remove(at);
            self.committed.remove(at);
        }
    }

    async fn pin(&mut self) -> Result<()> {
        if self.unpinned.is_empty() {
            return Ok(());
        }
        let mut first = self.reader.positions();
        first.retain(|at, _| self.unpinned.contains(at));
        let partitions: Vec<TopicPartition> = first.keys().cloned().collect();
        let pinned = async {
            let known = self.reader.consumer.committed(&partitions).await?;
            first.retain(|at, _| known.get(at).is_none_or(Option::is_none));
            self.commit(first).await
        };
        match pinned.await {
            // A consumer that assigns its own partitions need not be able to commit.
            Err(error) if self.definition.source.is_subscription() => return Err(error),
            _ => self.unpinned.retain(|at| !partitions.contains(at)),
        }
        Ok(())
    }

    pub(super) fn seek(&mut self, at: &TopicPartition, to: Start) -> Result<()> {
        self.processed.remove(at);
        self.reader.seek(at, to)
    }

    /// Returns the next records. They are returned again unless the reply's receipt is signalled.
    pub(super) async fn read(&mut self, wait: Duration, bytes: usize) -> Result<Reply> {
        let mut until = Instant::now() + wait;
        if self.definition.auto_commit && !self.is_rebalancing {
            self.processed = self.reader.positions();
            self.commit_if_due().await;
        }
        self.reader.check()?;
        while self.has_source() {
            self.settle().await?;
            until = self.reader.deadline(until.saturating_duration_since(Instant::now()));
            match self.reader.fill(until, bytes, LINGER).await? {
                Some(change) => self.apply(change).await?,
                None => break,
            }
        }
        if self.reader.is_empty() {
            return self.reader.check().map(|()| Reply::new(200, "[]"));
        }
        self.pin().await?;
        let ((body, records), (sender, receipt)) = (self.reader.array(bytes, usize::MAX), oneshot::channel());
        self.unconfirmed = Some(Unconfirmed { records, receipt, since: Instant::now() });
        Ok(Reply { receipt: Some(sender), ..Reply::new(200, body) })
    }

    /// Keeps the member in its group between requests.
    pub(super) async fn tick(&mut self, is_unused: bool) -> Result<()> {
        if let Some(mut unconfirmed) = self.unconfirmed.take() {
            match unconfirmed.receipt.try_recv() {
                Ok(()) => self.reader.advance(unconfirmed.records),
                Err(oneshot::error::TryRecvError::Empty)
                    if unconfirmed.since.elapsed() < RECEIPT_LIFETIME =>
                {
                    self.unconfirmed = Some(unconfirmed);
                    return Ok(());
                }
                Err(_) => {}
            }
        }
        if is_unused {
            self.reader.shed()?;
        }
        while self.has_source() && self.follow_group(Duration::ZERO).await? {}
        self.commit_if_due().await;
        self.pin().await
    }

    /// Returns whether the member should be polled again soon.
    pub(super) fn is_settling(&self) -> bool {
        self.is_rebalancing
    }

    async fn commit_if_due(&mut self) {
        if Instant::now() >= self.next_commit {
            self.commit_processed().await;
            self.next_commit = Instant::now() + COMMIT_INTERVAL;
        }
    }

    async fn commit_processed(&mut self) {
        let mut changed = self.processed.clone();
        changed.retain(|at, offset| self.committed.get(at) != Some(offset));
        // The next commit includes them. At worst the records are returned again.
        if let Err(error) = self.commit(changed).await {
            tracing::debug!("the automatic commit of group {} failed: {}", self.group, error.message);
        }
    }

    pub(super) async fn commit(&mut self, offsets: Offsets) -> Result<()> {
        let plain = |(at, offset)| (at, Committed { offset, leader_epoch: -1, metadata: String::new() });
        self.commit_with_metadata(offsets.into_iter().map(plain).collect()).await
    }

    pub(super) async fn commit_with_metadata(
        &mut self,
        offsets: Vec<(TopicPartition, Committed)>,
    ) -> Result<()> {
        self.reader.consumer.commit_offsets(&offsets).await?;
        for (at, committed) in offsets {
            // An automatic commit must not undo this one.
            self.processed.remove(&at);
            self.committed.insert(at, committed.offset);
        }
        Ok(())
    }

    /// Commits what the client has received, if commits are automatic.
    pub(super) async fn commit_last(&mut self) -> Result<()> {
        if !self.definition.auto_commit {
            return Ok(());
        }
        self.settle().await?;
        self.commit(self.reader.positions()).await
    }

    /// Leaves the group, which a static member does not do on its own.
    pub(super) async fn leave(mut self) {
        self.commit_processed().await;
        if !self.definition.source.is_subscription() {
            return;
        }
        let (cluster, member_id) =
            (self.reader.client.cluster.clone(), self.reader.consumer.member_id().to_owned());
        drop(self.reader);
        let member = MemberIdentity { member_id, group_instance_id: Some(self.static_id), reason: None };
        let request =
            LeaveGroupRequest { group_id: self.group.clone(), members: vec![member], ..Default::default() };
        // Otherwise its session expires.
        let _ =
            timeout(POSITION_WAIT, cluster.coordinator(CoordinatorKind::Group, &self.group, &request)).await;
    }
}
