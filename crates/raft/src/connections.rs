//! Outbound request tracking (Kafka's `RequestManager`): at most one in flight per peer, a timeout for each,
//! and a backoff after a failure.

use std::collections::BTreeMap;

use ottla_base::random::Random;

use crate::{Config, HostPort, Millis, NEVER};

/// A peer to send to. Bootstrap servers whose id is unknown carry -2, -3, ... as in Kafka.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Destination {
    /// The node id, or a negative placeholder.
    pub id: i32,
    /// The address.
    pub at: HostPort,
}

#[derive(Clone, Copy, Debug)]
enum Link {
    Awaiting { correlation: u64, until: Millis },
    BackingOff { until: Millis },
}

#[derive(Debug)]
pub(crate) struct Connections {
    links: BTreeMap<i32, Link>,
    bootstrap: Vec<Destination>,
    backoff_ms: Millis,
    timeout_ms: Millis,
}

impl Connections {
    pub(crate) fn new(config: &Config) -> Self {
        let bootstrap = if config.bootstrap.is_empty() {
            let voters = config.static_voters.iter().filter(|voter| voter.key.id != config.node_id);
            voters
                .filter_map(|voter| {
                    let at = voter.endpoints.get(&config.listener)?;
                    Some(Destination { id: voter.key.id, at: at.clone() })
                })
                .collect()
        } else {
            let own = config.endpoints.get(&config.listener);
            let others = config.bootstrap.iter().enumerate().filter(|(_, at)| Some(*at) != own);
            others.map(|(i, at)| Destination { id: -2 - i as i32, at: at.clone() }).collect()
        };
        Self {
            links: BTreeMap::new(),
            bootstrap,
            backoff_ms: config.retry_backoff_ms,
            timeout_ms: config.request_timeout_ms,
        }
    }

    /// Returns the earliest time at which a request may be sent to this peer.
    pub(crate) fn ready_at(&self, id: i32) -> Millis {
        match self.links.get(&id) {
            None => Millis::MIN,
            Some(Link::Awaiting { until, .. } | Link::BackingOff { until }) => *until,
        }
    }

    /// Returns whether a request to this peer has timed out.
    pub(crate) fn has_timed_out(&self, id: i32, now: Millis) -> bool {
        matches!(self.links.get(&id), Some(Link::Awaiting { until, .. }) if *until <= now)
    }

    pub(crate) fn is_awaited(&self, id: i32) -> bool {
        matches!(self.links.get(&id), Some(Link::Awaiting { .. }))
    }

    pub(crate) fn is_backing_off(&self, id: i32, now: Millis) -> bool {
        matches!(self.links.get(&id), Some(Link::BackingOff { until }) if *until > now)
    }

    /// Returns the earliest deadline of any in-flight request, or `None` if there is none.
    pub(crate) fn in_flight_until(&mut self, now: Millis) -> Option<Millis> {
        self.links.retain(|_, link| match link {
            Link::Awaiting { until, .. } | Link::BackingOff { until } => *until > now,
        });
        self.links
            .values()
            .filter_map(|link| match link {
                Link::Awaiting { until, .. } => Some(*until),
                Link::BackingOff { .. } => None,
            })
            .min()
    }

    /// Returns a server to query for the leader, or the time to try again. The candidates include the voters
    /// from the log, because after several voter changes none of the configured bootstrap servers may be a
    /// voter.
    pub(crate) fn bootstrap_server(
        &mut self,
        now: Millis,
        random: &mut Random,
        voters: impl Iterator<Item = Destination>,
    ) -> Result<Destination, Millis> {
        if let Some(until) = self.in_flight_until(now) {
            return Err(until);
        }
        let mut servers = self.bootstrap.clone();
        for voter in voters {
            if servers.iter().all(|server| server.at != voter.at) {
                servers.push(voter);
            }
        }
        let first = random.below(servers.len() as i64) as usize;
        let order = (0..servers.len()).map(|i| (first + i) % servers.len());
        let mut wake = NEVER;
        for index in order {
            let server = &servers[index];
            let ready = self.ready_at(server.id);
            if ready <= now {
                return Ok(server.clone());
            }
            wake = wake.min(ready);
        }
        Err(wake)
    }

    pub(crate) fn sent(&mut self, id: i32, correlation: u64, now: Millis) {
        self.links.insert(id, Link::Awaiting { correlation, until: now + self.timeout_ms });
    }

    /// Returns the peer of the in-flight request with this correlation id.
    pub(crate) fn expected_from(&self, correlation: u64) -> Option<i32> {
        self.in_flight_request(correlation).map(|(id, _)| id)
    }

    /// Returns the peer and the send time of the in-flight request with this correlation id.
    pub(crate) fn in_flight_request(&self, correlation: u64) -> Option<(i32, Millis)> {
        self.links.iter().find_map(|(id, link)| match link {
            Link::Awaiting { correlation: waiting, until } if *waiting == correlation => {
                Some((*id, until - self.timeout_ms))
            }
            _ => None,
        })
    }

    /// Completes a request and starts the backoff if it failed. Does nothing if the request was reset.
    pub(crate) fn complete_request(&mut self, correlation: u64, succeeded: bool, now: Millis) {
        let Some(id) = self.expected_from(correlation) else { return };
        if succeeded {
            self.links.remove(&id);
        } else {
            self.links.insert(id, Link::BackingOff { until: now + self.backoff_ms });
        }
    }

    pub(crate) fn reset(&mut self, id: i32) {
        self.links.remove(&id);
    }

    /// Forgets all requests after a role change, so that their responses are ignored.
    pub(crate) fn reset_all(&mut self) {
        self.links.clear();
    }
}
