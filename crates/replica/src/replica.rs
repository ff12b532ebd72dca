//! The replica itself: its log, its part, its configuration.

use std::sync::Arc;

use ottla_config::TopicRules;
use ottla_log::Log;
use ottla_protocol::ErrorCode;
use ottla_replication::{Follower, Leader};

use crate::effects::{Effects, Shown};
use crate::flush::SegmentFlush;
use crate::role::Role;
use crate::storage::log_config;

/// What a broker has of one partition.
pub struct Replica {
    /// `None` once it has ended: late requests find nothing.
    pub(crate) log: Option<Log>,
    pub(crate) role: Role,
    pub(crate) leader_epoch: i32,
    pub(crate) config: Arc<TopicRules>,
    pub(crate) effects: Effects,
    pub(crate) shown: Shown,
    pub(crate) segment_flush: SegmentFlush,
}

impl Replica {
    /// A partition that nobody leads yet, as far as is known here.
    #[must_use]
    pub fn new(log: Log, config: Arc<TopicRules>) -> Replica {
        let role = Role::Idle;
        Replica {
            leader_epoch: log.latest_epoch().unwrap_or(-1),
            shown: Shown::of(&log, &role),
            log: Some(log),
            role,
            config,
            effects: Effects::default(),
            segment_flush: SegmentFlush::default(),
        }
    }

    /// Its log; nothing once it has ended.
    #[inline]
    #[must_use]
    pub fn log(&self) -> Option<&Log> {
        self.log.as_ref()
    }

    /// Its log, to flush, compact or release it. What deletes records goes through [`Replica::maintain`].
    #[inline]
    pub fn log_mut(&mut self) -> Option<&mut Log> {
        self.log.as_mut()
    }

    /// The newest leader epoch that is known here.
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// What it knows of the other replicas where it leads.
    #[must_use]
    pub fn leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leads(leader) => Some(leader),
            _ => None,
        }
    }

    /// What it knows of its leader where it follows one.
    #[must_use]
    pub fn follower(&self) -> Option<&Follower> {
        match &self.role {
            Role::Follows(follower) => Some(follower),
            _ => None,
        }
    }

    /// The topic's configuration.
    #[must_use]
    pub fn config(&self) -> &Arc<TopicRules> {
        &self.config
    }

    /// Takes another configuration of the topic over for the log.
    pub(crate) fn apply_config(&mut self, config: Arc<TopicRules>) {
        if let Some(log) = &mut self.log
            && !Arc::ptr_eq(&self.config, &config)
        {
            let expiry_ms = log.config().producer_id_expiration_ms;
            log.set_config(Arc::new(log_config(&config, expiry_ms)));
            self.config = config;
        }
    }

    /// Whether this node leads, in the epoch that somebody believes in (-1: any).
    ///
    /// # Errors
    /// What Kafka answers a client that turns to the wrong broker, or that knows another epoch.
    pub fn check_leader(&self, current_leader_epoch: i32) -> Result<(), ErrorCode> {
        if self.log.is_none() {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        if current_leader_epoch >= 0 && current_leader_epoch < self.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if current_leader_epoch > self.leader_epoch {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        if !matches!(self.role, Role::Leads(_)) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// Ends it: nothing is served afterwards, and whoever waits is told. The log is the caller's, to close or to delete.
    pub fn end(&mut self) -> Option<Log> {
        let log = self.log.take()?;
        self.role = Role::Idle;
        self.effects.wakes = true;
        self.effects.asks_anew = true;
        Some(log)
    }
}

impl std::fmt::Debug for Replica {
    /// As Kafka's log lines name a partition: `topic-0`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.log.as_ref().and_then(|log| log.path().file_name());
        f.write_str(&name.map_or("a partition that has ended".into(), |name| name.to_string_lossy()))
    }
}
