//! Share sessions (Kafka's `ShareSessionCache`): the partitions that each member fetches from this node, and
//! its next session epoch. ShareFetch and ShareAcknowledge share the epoch.

use std::collections::{HashMap, HashSet};

use ottla_protocol::error_code::ErrorCode;
use uuid::Uuid;

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes a session.
const FINAL_EPOCH: i32 = -1;

/// The key of a share session.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SessionOwner {
    /// The group.
    pub group_id: String,
    /// The member.
    pub member_id: String,
}

/// The reason that a request does not match its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionError {
    /// The session does not exist.
    NotFound,
    /// The request has the wrong session epoch.
    InvalidEpoch,
    /// The maximum number of sessions is reached.
    LimitReached,
}

impl SessionError {
    /// Returns the error code for the response.
    pub fn code(self) -> ErrorCode {
        match self {
            SessionError::NotFound => ErrorCode::ShareSessionNotFound,
            SessionError::InvalidEpoch => ErrorCode::InvalidShareSessionEpoch,
            SessionError::LimitReached => ErrorCode::ShareSessionLimitReached,
        }
    }
}

/// A partition in a share session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionPartition {
    /// Its topic.
    pub topic_id: Uuid,
    /// Its index.
    pub partition: i32,
    /// Whether a response has included it. Later responses include it only if there is something new.
    pub is_known: bool,
}

#[derive(Debug)]
struct Session {
    next_epoch: i32,
    partitions: Vec<SessionPartition>,
    /// The connection that opened it.
    connection: u64,
}

/// The sessions of a node.
#[derive(Debug)]
pub struct ShareSessions {
    all: HashMap<SessionOwner, Session>,
    max_sessions: usize,
}

impl ShareSessions {
    /// Creates an empty cache with a limit of `max_sessions` sessions (`group.share.max.share.sessions`).
    pub fn new(max_sessions: usize) -> ShareSessions {
        ShareSessions { all: HashMap::new(), max_sessions }
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns whether any member of the group has a session.
    pub fn has_group(&self, group_id: &str) -> bool {
        self.all.keys().any(|owner| owner.group_id == group_id)
    }

    /// Returns whether the member has a session.
    pub fn contains(&self, owner: &SessionOwner) -> bool {
        self.all.contains_key(owner)
    }

    /// Returns the partitions of a member's session; none if it has no session.
    pub fn partitions(&self, owner: &SessionOwner) -> &[SessionPartition] {
        self.all.get(owner).map_or(&[], |session| &session.partitions)
    }

    /// Applies a ShareFetch received on `connection`, which adds and forgets partitions. A partition in both lists is
    /// forgotten, as in Kafka: that is how a client acknowledges records of a partition that it no longer reads.
    ///
    /// Returns the session's partitions, rotated so that each request starts with a different one. The result
    /// is empty for a closing request.
    ///
    /// # Errors
    /// Fails if the session does not exist, the epoch is wrong or the cache is full. Nothing is changed then.
    pub fn fetch(
        &mut self,
        owner: &SessionOwner,
        epoch: i32,
        connection: u64,
        added: &[(Uuid, i32)],
        forgotten: &[(Uuid, i32)],
    ) -> Result<Vec<SessionPartition>, SessionError> {
        if epoch == INITIAL_EPOCH {
            if !self.all.contains_key(owner) && self.all.len() >= self.max_sessions {
                return Err(SessionError::LimitReached);
            }
            let session = Session { next_epoch: 1, partitions: Vec::new(), connection };
            self.all.insert(owner.clone(), session);
        } else {
            self.step(owner, epoch)?;
        }
        let Some(session) = self.all.get_mut(owner).filter(|_| epoch != FINAL_EPOCH) else {
            return Ok(Vec::new());
        };
        if !added.is_empty() {
            let mut known: HashSet<_> =
                session.partitions.iter().map(|it| (it.topic_id, it.partition)).collect();
            for &(topic_id, partition) in added.iter().filter(|at| known.insert(**at)) {
                session.partitions.push(SessionPartition { topic_id, partition, is_known: false });
            }
        }
        if !forgotten.is_empty() && epoch != INITIAL_EPOCH {
            let forgotten: HashSet<_> = forgotten.iter().collect();
            session.partitions.retain(|it| !forgotten.contains(&(it.topic_id, it.partition)));
        }
        let mut partitions = session.partitions.clone();
        let count = partitions.len().max(1);
        partitions.rotate_left(epoch as usize % count);
        Ok(partitions)
    }

    /// Applies the epoch of a ShareAcknowledge.
    ///
    /// # Errors
    /// As for [`ShareSessions::fetch`]. A ShareAcknowledge cannot open a session.
    pub fn acknowledge(&mut self, owner: &SessionOwner, epoch: i32) -> Result<(), SessionError> {
        if epoch == INITIAL_EPOCH { Err(SessionError::InvalidEpoch) } else { self.step(owner, epoch) }
    }

    fn step(&mut self, owner: &SessionOwner, epoch: i32) -> Result<(), SessionError> {
        let session = self.all.get_mut(owner).ok_or(SessionError::NotFound)?;
        if epoch == FINAL_EPOCH {
            return Ok(());
        }
        if epoch != session.next_epoch {
            return Err(SessionError::InvalidEpoch);
        }
        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        Ok(())
    }

    /// Records that a response has included the partition.
    pub fn mark_sent(&mut self, owner: &SessionOwner, topic_id: Uuid, partition: i32) {
        self.mark_all_sent(owner, &HashSet::from([(topic_id, partition)]));
    }

    /// Records that a response has included these partitions, in one pass over the session.
    pub fn mark_all_sent(&mut self, owner: &SessionOwner, sent: &HashSet<(Uuid, i32)>) {
        let Some(session) = self.all.get_mut(owner) else { return };
        for partition in session.partitions.iter_mut().filter(|it| !it.is_known) {
            partition.is_known = sent.contains(&(partition.topic_id, partition.partition));
        }
    }

    /// Closes a session and returns whether it existed.
    pub fn close(&mut self, owner: &SessionOwner) -> bool {
        self.all.remove(owner).is_some()
    }

    /// Closes the owner's session if `connection` opened it, and returns whether it did. A newer session on
    /// another connection is kept.
    pub fn disconnected(&mut self, owner: &SessionOwner, connection: u64) -> bool {
        let is_its = self.all.get(owner).is_some_and(|session| session.connection == connection);
        is_its && self.close(owner)
    }

    /// Closes all sessions.
    pub fn clear(&mut self) {
        self.all.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(member: &str) -> SessionOwner {
        SessionOwner { group_id: "g".into(), member_id: member.into() }
    }

    const TOPIC: Uuid = Uuid::from_u128(7);

    fn indexes(found: Result<Vec<SessionPartition>, SessionError>) -> Vec<i32> {
        found.unwrap().iter().map(|it| it.partition).collect()
    }

    #[test]
    fn session_epochs_are_ordered_and_partitions_incremental() {
        let (mut sessions, one) = (ShareSessions::new(10), owner("a"));
        assert_eq!(sessions.fetch(&one, 1, 1, &[], &[]), Err(SessionError::NotFound));
        assert_eq!(indexes(sessions.fetch(&one, 0, 1, &[(TOPIC, 0), (TOPIC, 1)], &[])), [0, 1]);
        assert_eq!(sessions.fetch(&one, 2, 1, &[], &[]), Err(SessionError::InvalidEpoch));
        assert_eq!(indexes(sessions.fetch(&one, 1, 1, &[(TOPIC, 2)], &[])), [1, 2, 0]);
        assert_eq!(sessions.acknowledge(&one, 2), Ok(()));
        assert_eq!(indexes(sessions.fetch(&one, 3, 1, &[], &[(TOPIC, 1)])), [2, 0]);
        assert_eq!(sessions.acknowledge(&one, 0), Err(SessionError::InvalidEpoch));
        assert_eq!(indexes(sessions.fetch(&one, -1, 1, &[], &[])), [] as [i32; 0]);
        assert!(sessions.close(&one));
        assert_eq!(sessions.acknowledge(&one, 4), Err(SessionError::NotFound));
    }

    #[test]
    fn a_partition_that_is_acknowledged_and_forgotten_in_one_request_leaves_the_session() {
        let (mut sessions, one) = (ShareSessions::new(10), owner("a"));
        assert_eq!(indexes(sessions.fetch(&one, 0, 1, &[(TOPIC, 0), (TOPIC, 1), (TOPIC, 1)], &[])), [0, 1]);
        assert_eq!(indexes(sessions.fetch(&one, 1, 1, &[(TOPIC, 0)], &[(TOPIC, 0)])), [1]);
        // A late acknowledgement does not bring it back.
        assert_eq!(indexes(sessions.fetch(&one, 2, 1, &[(TOPIC, 0)], &[(TOPIC, 0)])), [1]);
    }

    #[test]
    fn sent_partitions_are_marked_as_known() {
        let (mut sessions, one) = (ShareSessions::new(10), owner("a"));
        sessions.fetch(&one, 0, 1, &[(TOPIC, 0), (TOPIC, 1)], &[]).unwrap();
        sessions.mark_sent(&one, TOPIC, 1);
        let found = sessions.fetch(&one, 1, 1, &[], &[]).unwrap();
        assert_eq!(
            found.iter().map(|it| (it.partition, it.is_known)).collect::<Vec<_>>(),
            [(1, true), (0, false)]
        );
    }

    #[test]
    fn a_late_disconnect_does_not_end_the_next_session() {
        let (mut sessions, one) = (ShareSessions::new(1), owner("a"));
        sessions.fetch(&one, 0, 1, &[], &[]).unwrap();
        sessions.fetch(&one, 0, 2, &[], &[]).unwrap();
        assert!(!sessions.disconnected(&one, 1));
        assert_eq!(sessions.fetch(&owner("b"), 0, 3, &[], &[]), Err(SessionError::LimitReached));
        assert!(sessions.disconnected(&one, 2) && sessions.is_empty());
    }

    #[test]
    fn the_last_epoch_is_followed_by_1() {
        let (mut sessions, one) = (ShareSessions::new(1), owner("a"));
        sessions.fetch(&one, 0, 1, &[], &[]).unwrap();
        sessions.all.get_mut(&one).unwrap().next_epoch = i32::MAX;
        assert_eq!(sessions.acknowledge(&one, i32::MAX), Ok(()));
        assert_eq!(sessions.acknowledge(&one, 1), Ok(()));
    }
}
