//! Derives a broker's partition roles (leader, follower, deleted) from a metadata delta.

use std::sync::Arc;

use ottla_metadata::Delta;
use ottla_metadata::delta::LocalPartition;
use ottla_metadata::image::{Image, LeaderRecovery, Partition};
use ottla_replication::leader::{Assignment, Recovery};
use uuid::Uuid;

/// Converts a partition's registration into the form that its leader needs.
#[must_use]
pub fn assignment(partition: &Partition) -> Assignment {
    Assignment {
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.to_vec(),
        adding: partition.adding().to_vec(),
        removing: partition.removing().to_vec(),
        isr: partition.isr.to_vec(),
        recovery: match partition.recovery {
            LeaderRecovery::Recovered => Recovery::Recovered,
            LeaderRecovery::Recovering => Recovery::Recovering,
        },
    }
}

/// The identity of the local broker process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalBroker {
    /// The broker's id.
    pub id: i32,
    /// The incarnation id, which distinguishes this process from earlier ones.
    pub incarnation_id: Uuid,
    /// Whether the broker is in controlled shutdown.
    pub is_leaving: bool,
}

/// A broker's role for one partition after a metadata change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalRole {
    /// The broker is the leader.
    Leads {
        /// The replicas, the ISR and the epochs.
        assignment: Assignment,
        /// Whether the leader epoch changed. Another broker may have led in between, so coordinator and
        /// share-partition state must be reloaded.
        is_new: bool,
    },
    /// The broker is a follower.
    Follows {
        /// The leader's broker id.
        leader: i32,
        /// The leader epoch.
        leader_epoch: i32,
    },
    /// The partition has no leader.
    Rests {
        /// The leader epoch.
        leader_epoch: i32,
    },
    /// The broker opens the log but does not lead, although the metadata names it as the leader.
    ///
    /// Metadata from before this process registered describes its previous incarnation, whose last records
    /// may be lost. Leading in that epoch would claim records that the log lacks. Registration ends the
    /// epoch, and real leadership arrives as a later change.
    Holds,
}

/// The changes to a broker's partitions in one metadata delta (Kafka's `LocalReplicaChanges`).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LocalRoles {
    /// Replicas to stop and delete: topic name, topic id, partition index, and whether the whole topic was
    /// deleted.
    pub deletes: Vec<(Arc<str>, Uuid, i32, bool)>,
    /// The changed partitions with their new roles, leaders first.
    pub partitions: Vec<(LocalPartition, LocalRole)>,
}

/// The handling of a log that cannot be opened because it is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DamagedLog {
    /// Another broker leads, and no election counts on this one: the log is set aside, and the replica starts empty.
    FetchAgain,
    /// The replica stays offline, and reports its directory as lost so that it leaves the leadership, the ISR and the ELR.
    ReportLost,
    /// The replica stays offline.
    Keep,
}

impl LocalBroker {
    /// Returns this broker's role changes in `delta`.
    #[must_use]
    pub fn roles(&self, delta: &Delta) -> LocalRoles {
        let known = delta.after().broker(self.id);
        let is_registered = known.is_some_and(|known| known.incarnation_id == self.incarnation_id);
        let local = delta.local_changes(self.id);
        let leads = |it: LocalPartition| {
            let (assignment, is_new) = (assignment(&it.partition), it.new_leader_epoch);
            (it, if is_registered { LocalRole::Leads { assignment, is_new } } else { LocalRole::Holds })
        };
        let follows = |it: LocalPartition| {
            let Partition { leader, leader_epoch, .. } = it.partition;
            let role = match it.partition.has_leader() {
                true => LocalRole::Follows { leader, leader_epoch },
                false => LocalRole::Rests { leader_epoch },
            };
            (it, role)
        };
        let followers =
            local.followers.into_iter().filter(|it| !self.is_sole_replica_in_shutdown(&it.partition));
        let partitions = local.leaders.into_iter().map(leads).chain(followers.map(follows));
        LocalRoles { deletes: local.deletes, partitions: partitions.collect() }
    }

    /// Returns the roles of this broker's followers outside the ISR. Apply them again once the metadata is current, because a replica
    /// ignores a leader epoch below that of its log until then.
    #[must_use]
    pub fn lagging_followers(&self, image: &Image) -> Vec<(LocalPartition, LocalRole)> {
        let mut roles = self.roles(&Delta::between(Image::default(), image.clone())).partitions;
        roles.retain(|(it, role)| {
            matches!(role, LocalRole::Follows { .. }) && !it.partition.isr.contains(&self.id)
        });
        roles
    }

    /// Returns what broker `id` does with its replica of `partition` if the log is damaged.
    #[must_use]
    pub fn damaged_log(id: i32, partition: &Partition) -> DamagedLog {
        let is_electable = partition.isr.contains(&id) || partition.elr().contains(&id);
        if partition.has_leader() && !is_electable {
            DamagedLog::FetchAgain
        } else if partition.has_leader() && partition.replicas.len() > 1 {
            DamagedLog::ReportLost
        } else {
            DamagedLog::Keep
        }
    }

    /// Returns whether broker `id` reports the directory of a replica with holes as lost, so that it neither leads nor is elected.
    /// The last member of the ISR stays, because it serves the rest of its log, and it can be repaired in any role.
    #[must_use]
    pub fn withdraws_damaged_replica(id: i32, partition: &Partition) -> bool {
        partition.has_leader() && partition.isr.iter().any(|member| *member != id)
    }

    /// Returns whether this broker has the only replica and lost the leadership only through its controlled
    /// shutdown. Such a partition is served until the connections close, because clients have no other leader
    /// to go to.
    fn is_sole_replica_in_shutdown(&self, partition: &Partition) -> bool {
        self.is_leaving && !partition.has_leader() && partition.replicas[..] == [self.id]
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::image::directory::UNASSIGNED;
    use ottla_protocol::metadata_records::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(7);

    /// Returns broker 1's roles for a new topic when its registered incarnation id is 9.
    fn roles(incarnation_id: u128, is_leaving: bool) -> Vec<(i32, LocalRole)> {
        let mut delta = Delta::default();
        let broker =
            RegisterBrokerRecord { broker_id: 1, incarnation_id: Uuid::from_u128(9), ..Default::default() };
        delta.replay(&broker.into()).expect("a registration");
        delta.replay(&TopicRecord { name: "t".into(), topic_id: TOPIC }.into()).expect("a topic");
        let partitions: [(i32, &[i32]); 5] =
            [(2, &[1, 2]), (1, &[1, 2]), (-1, &[1, 2]), (-1, &[1]), (2, &[2])];
        for (partition_id, (leader, replicas)) in (0..).zip(partitions) {
            let partition = PartitionRecord {
                partition_id,
                topic_id: TOPIC,
                replicas: replicas.to_vec(),
                isr: replicas.to_vec(),
                directories: vec![UNASSIGNED; replicas.len()],
                leader,
                leader_epoch: 5,
                ..Default::default()
            };
            delta.replay(&partition.into()).expect("a partition");
        }
        let me = LocalBroker { id: 1, incarnation_id: Uuid::from_u128(incarnation_id), is_leaving };
        me.roles(&delta).partitions.into_iter().map(|(local, role)| (local.index, role)).collect()
    }

    #[test]
    fn a_broker_leads_only_in_its_registered_incarnation() {
        let [(1, LocalRole::Leads { assignment, is_new: true }), rest @ ..] = &roles(9, false)[..] else {
            panic!("it leads partition 1")
        };
        assert_eq!((assignment.leader_epoch, &assignment.replicas[..]), (5, &[1, 2][..]));
        let follows = (0, LocalRole::Follows { leader: 2, leader_epoch: 5 });
        let rests = |index| (index, LocalRole::Rests { leader_epoch: 5 });
        assert_eq!(rest, [follows.clone(), rests(2), rests(3)]);
        assert_eq!(roles(8, false)[0], (1, LocalRole::Holds), "its predecessor was to lead it");
        assert_eq!(
            roles(9, true)[1..],
            [follows, rests(2)],
            "the one that lies here alone is led to the end"
        );
    }
}
