//! Loading: replays the partition's records in order before the shard becomes active.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_base::ids::{NO_PRODUCER_ID, Offset, ProducerId};
use ottla_base::mutant;
use ottla_coordinator::LogRecord;
use ottla_protocol::coordinator_records::group_metadata_value::{GroupMetadataValue, MemberMetadata};

use super::context::Write;
use super::modern::StoredKind;
use super::{Group, Shard};
use crate::api::AppendId;
use crate::classic::{Classic, State};
use crate::consumer::Consumer;
use crate::member::{Member, Protocol};
use crate::modern::{Change, ModernGroup};
use crate::offsets::{Committed, GroupPartition};
use crate::record::{Parsed, ReplayError, parse};
use crate::share::Share;
use crate::streams::Streams;

impl Shard {
    /// Replays a record during loading. Unknown record types are ignored.
    ///
    /// The shard's own appends are not replayed; report them with [`Shard::appended`].
    ///
    /// # Errors
    /// Fails if the record is malformed or inconsistent. The shard must not serve requests after that.
    pub fn replay(&mut self, record: LogRecord<'_>) -> Result<(), ReplayError> {
        match parse(record.key, record.value)? {
            Parsed::Offset { group, topic, partition, value } => {
                let id: Arc<str> = match self.groups.get_key_value(&*group) {
                    Some((id, _)) => id.clone(),
                    None => group.into(),
                };
                let place = GroupPartition { group: id.clone(), topic: topic.into(), partition };
                if value.is_some() && !self.groups.contains_key(&id) {
                    // Either a simple group, or its group record comes later.
                    self.create(&id);
                }
                match value.map(|value| Committed::of_record(value, record.offset)) {
                    Some(value) if record.producer_id != NO_PRODUCER_ID => {
                        self.offsets.put_pending(record.producer_id, place, value);
                    }
                    value => self.offsets.put(place, value),
                }
            }
            Parsed::Group { group, value: None } => drop(self.groups.remove(&*group)),
            Parsed::Group { group, value: Some(value) } => self.replay_group(group, value)?,
            Parsed::Other { record_type: 3..=8 | 16, .. } => self.replay_modern::<Consumer>(record)?,
            Parsed::Other { record_type: 10..=15, .. } => self.replay_modern::<Share>(record)?,
            Parsed::Other { .. } => self.replay_modern::<Streams>(record)?,
            Parsed::Unknown => {}
        }
        Ok(())
    }

    /// Starts replaying a batch above the high watermark; pass its records to [`Shard::replay_uncommitted`].
    /// The batch counts as an append of this shard, so call [`Shard::appended`] when the high watermark
    /// passes it.
    pub fn begin_uncommitted(&mut self) -> AppendId {
        self.context.issued += 1;
        self.context.writes.insert(self.context.issued, Write::default());
        self.context.issued
    }

    /// Replays a record of batch `id` from [`Shard::begin_uncommitted`], whose base offset is `base`. As with
    /// the shard's own appends, group changes apply immediately and offsets become visible on commit.
    pub fn replay_uncommitted(
        &mut self,
        id: AppendId,
        base: Offset,
        record: LogRecord<'_>,
    ) -> Result<(), ReplayError> {
        let parsed = parse(record.key, record.value)?;
        let Parsed::Offset { group, topic, partition, value } = parsed else { return self.replay(record) };
        if record.producer_id != NO_PRODUCER_ID {
            // It stays hidden until its transaction marker, which comes later in the log.
            return self.replay(record);
        }
        let place = GroupPartition { group: group.into(), topic: topic.into(), partition };
        let value = value.map(|value| Committed::of_record(value, record.offset));
        self.offsets.issue(id, &place, value);
        self.ensure_group(&place.group);
        let index = usize::try_from(record.offset - base).unwrap_or(0);
        let write = self.context.writes.get_mut(&id).expect("GROUPS-23 the batch was begun");
        write.offsets.push((place, index));
        Ok(())
    }

    /// Applies the transaction marker of `producer_id`, which makes its offsets visible or drops them. An
    /// active shard also uses this when a marker is committed.
    pub fn replay_marker(&mut self, producer_id: ProducerId, committed: bool) {
        self.offsets.end_transaction(producer_id, committed || mutant::is("aborted-offsets-count"));
    }

    fn replay_group(&mut self, id: String, value: GroupMetadataValue) -> Result<(), ReplayError> {
        let mut instances = BTreeSet::new();
        for member in &value.members {
            if let Some(instance) = &member.group_instance_id
                && !instances.insert(instance.as_str())
            {
                return Err(ReplayError::DuplicateInstance { group: id, instance: instance.clone() });
            }
        }
        self.incarnations += 1;
        let mut group = Classic::new(id.as_str().into(), self.incarnations, 0);
        group.state = if value.members.is_empty() { State::Empty } else { State::Stable };
        group.state_since_ms = (value.current_state_timestamp != -1).then_some(value.current_state_timestamp);
        group.generation = if mutant::is("generation-forgotten") { 0 } else { value.generation };
        group.protocol_name = value.protocol;
        let protocol = group.protocol_name.clone().unwrap_or_default();
        for member in value.members {
            if group.member(&member.member_id).is_none() {
                group.add(restored(member, &protocol), &value.protocol_type);
            }
        }
        group.protocol_type = Some(value.protocol_type).filter(|name| !name.is_empty());
        let is_member = |leader: &String| group.member(leader).is_some();
        if let Some(leader) = value.leader.filter(is_member) {
            group.leader = Some(leader.into());
        }
        group.subscribed = group.compute_subscribed();
        self.groups.insert(id.into(), Group::Classic(Box::new(group)));
        Ok(())
    }

    fn replay_modern<K: StoredKind>(&mut self, record: LogRecord<'_>) -> Result<(), ReplayError> {
        let Some((id, change)) = Change::<K>::parse(record.key, record.value)? else { return Ok(()) };
        if self.groups.get(&*id).and_then(K::of).is_none() {
            if record.value.is_none() {
                return Ok(());
            }
            // Any earlier group with this id was either deleted by tombstones or a simple group without a
            // record.
            self.groups.insert(id.as_str().into(), K::into_group(ModernGroup::new(id.as_str())));
        }
        let is_over = change == Change::Group(None);
        if let Some(group) = self.groups.get_mut(&*id).and_then(K::of_mut) {
            drop(group.apply(change));
        }
        if is_over {
            self.groups.remove(&*id);
        }
        Ok(())
    }

    /// Returns the persistent state, one line per group and offset, in a fixed order. Shards that replayed
    /// the same log return the same lines, and so does the shard that wrote it once it is idle.
    pub fn dump(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.groups.iter().map(|(id, group)| dump_group(id, group)).collect();
        lines.extend(self.offsets.dump());
        lines
    }
}

fn restored(member: MemberMetadata, protocol: &str) -> Member {
    let rebalance = member.rebalance_timeout;
    Member {
        id: member.member_id.into(),
        instance: member.group_instance_id.map(Into::into),
        client_id: member.client_id,
        client_host: member.client_host,
        // Records of version 0 have one timeout for both.
        rebalance_timeout_ms: if rebalance == -1 { member.session_timeout } else { rebalance },
        session_timeout_ms: member.session_timeout,
        protocols: vec![Protocol { name: protocol.to_owned(), metadata: member.subscription }],
        assignment: member.assignment,
        joining: None,
        syncing: None,
        is_new: false,
    }
}

fn dump_group(id: &str, group: &Group) -> String {
    let group = match group {
        Group::Classic(group) => group,
        Group::Consumer(group) => return format!("group {id} {:?}", group.logged()),
        Group::Share(group) => return format!("group {id} {:?}", group.logged()),
        Group::Streams(group) => return format!("group {id} {:?}", group.logged()),
    };
    let protocol = group.protocol_name.as_deref();
    let mut line = format!(
        "group {id} {} {} {:?} {:?} {:?}",
        group.state.name(),
        group.generation,
        group.protocol_type,
        protocol,
        group.leader
    );
    for member in group.members() {
        line += &format!(
            " [{} {:?} {} {} {} {} {:?} {:?}]",
            member.id,
            member.instance,
            member.client_id,
            member.client_host,
            member.rebalance_timeout_ms,
            member.session_timeout_ms,
            protocol.and_then(|name| member.metadata(name)),
            member.assignment,
        );
    }
    line
}
