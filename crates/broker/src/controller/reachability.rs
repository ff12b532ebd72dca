//! Describes which controllers are unreachable, why and since when. Used in the startup log and in errors for
//! clients.

use std::time::{Instant, SystemTime};

use ottla_quorum::Status;
use time::OffsetDateTime;

use super::transport::PeerStates;

/// The reachability of the voters from this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct VoterReachability {
    voters: usize,
    majority: usize,
    reachable: usize,
    missing: Vec<Missing>,
}

/// An unreachable voter.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Missing {
    /// `id@host:port`
    address: String,
    reason: String,
    since: Option<Instant>,
}

impl VoterReachability {
    /// Reads each voter's connection state. `listener` is the controller listener's name.
    pub(super) fn of(status: &Status, peers: &PeerStates, own: i32, listener: &str) -> VoterReachability {
        let (mut reachable, mut missing) = (0, Vec::new());
        for voter in status.voters.iter() {
            let id = voter.key.id;
            let state = voter.endpoints.get(listener).map(|at| (at, peers.of(&at.host, at.port)));
            match state {
                _ if id == own => reachable += 1,
                Some((_, Some((state, _)))) if state.is_connected() => reachable += 1,
                Some((at, found)) => missing.push(Missing {
                    address: format!("{id}@{}:{}", at.host, at.port),
                    reason: found.map_or("not tried yet", |(state, _)| state.text()).to_owned(),
                    since: found.map(|(_, since)| since),
                }),
                None => missing.push(Missing {
                    address: id.to_string(),
                    reason: format!("no {listener} endpoint"),
                    since: None,
                }),
            }
        }
        VoterReachability {
            voters: status.voters.len(),
            majority: status.voters.majority(),
            reachable,
            missing,
        }
    }

    /// Returns the log line of a node that is waiting for a quorum. With `now`, it includes how long each
    /// voter has been unreachable.
    pub(super) fn waiting(&self, now: Option<Instant>) -> String {
        if self.voters == 0 {
            return "Waiting for a controller that knows the voters".to_owned();
        }
        let (reachable, voters, majority) = (self.reachable, self.voters, self.majority);
        let head =
            format!("Waiting for controller quorum: {reachable} of {voters} reachable, need {majority}.");
        if self.missing.is_empty() {
            return format!("{head} All are there, a leader is being elected");
        }
        let each = self.missing.iter().map(|Missing { address, reason, since }| {
            let seconds = now.zip(*since).map(|(now, since)| now.saturating_duration_since(since).as_secs());
            match seconds.filter(|seconds| *seconds > 0) {
                Some(seconds) => format!("{address} ({reason}, {seconds} s)"),
                None => format!("{address} ({reason})"),
            }
        });
        format!("{head} Missing: {}", each.collect::<Vec<_>>().join(", "))
    }

    /// Returns the error message for clients when no controller has responded since `silent`.
    pub(super) fn no_controller_error(&self, silent: Instant) -> String {
        if self.missing.is_empty() {
            return format!(
                "no controller: none of the {} voters has been the leader since {}",
                self.voters,
                wall_clock(silent)
            );
        }
        let each = self.missing.iter().map(|Missing { address, reason, since }| {
            format!("{address} unreachable since {} ({reason})", wall_clock(since.unwrap_or(silent)))
        });
        format!("no controller: {}", each.collect::<Vec<_>>().join(", "))
    }
}

/// Formats `at` as wall-clock time. Uses UTC, because a multi-threaded process cannot safely read the local
/// time zone.
fn wall_clock(at: Instant) -> String {
    let ago = Instant::now().saturating_duration_since(at);
    format_utc(SystemTime::now().checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH))
}

fn format_utc(at: SystemTime) -> String {
    let at = OffsetDateTime::from(at);
    let (date, time) = (at.date(), at.time());
    format!("{date} {:02}:{:02}:{:02} UTC", time.hour(), time.minute(), time.second())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn absence(missing: &[(&str, &str, Option<Instant>)]) -> VoterReachability {
        let missing: Vec<Missing> = missing
            .iter()
            .map(|(address, reason, since)| Missing {
                address: (*address).to_owned(),
                reason: (*reason).to_owned(),
                since: *since,
            })
            .collect();
        VoterReachability { voters: 2, majority: 2, reachable: 2 - missing.len(), missing }
    }

    #[test]
    fn waiting_message_lists_unreachable_voters() {
        let then = Instant::now();
        let one = absence(&[("1@h:9095", "connection refused", Some(then))]);
        let later = then + Duration::from_secs(12);
        assert_eq!(
            one.waiting(Some(later)),
            "Waiting for controller quorum: 1 of 2 reachable, need 2. Missing: 1@h:9095 (connection refused, 12 s)"
        );
        let still =
            "Waiting for controller quorum: 1 of 2 reachable, need 2. Missing: 1@h:9095 (connection refused)";
        assert_eq!(one.waiting(None), still, "without times it changes only with what is missing");
        assert!(absence(&[]).waiting(None).ends_with("a leader is being elected"));
    }

    #[test]
    fn client_error_names_unreachable_controllers() {
        let then = Instant::now();
        let one = absence(&[("1@h:9093", "connection refused", Some(then))]);
        let message = one.no_controller_error(then);
        let rest = message.strip_prefix("no controller: 1@h:9093 unreachable since 2").expect(&message);
        assert!(rest.ends_with(" UTC (connection refused)"), "{message}");
        assert!(
            absence(&[])
                .no_controller_error(then)
                .starts_with("no controller: none of the 2 voters has been the leader since 2")
        );
    }

    #[test]
    fn times_are_formatted_in_utc() {
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        assert_eq!(format_utc(at), "2023-11-14 22:13:20 UTC");
    }
}
