//! Rate limiting of failed logins by client address: after a few failures, each further one doubles the
//! delay.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::Duration;

/// The number of failures at which the delay starts.
const FREE_FAILURES: u32 = 5;
/// The initial and the maximum delay.
const INITIAL_DELAY: Duration = Duration::from_secs(2);
const MAX_DELAY: Duration = Duration::from_secs(60);
/// An address is forgotten after this long without a failure.
const RETENTION: Duration = Duration::from_secs(600);
/// The maximum number of tracked addresses.
const MAX_ADDRESSES: usize = 4_096;
/// The number of failures per address that a later successful login can cancel.
const MAX_FORGIVEN: usize = 16;

/// Failed logins per address. Times are measured from an arbitrary fixed origin.
#[derive(Debug, Default)]
pub(crate) struct LoginThrottle {
    by_address: HashMap<IpAddr, Failures>,
    /// User names are stored as hashes, because a client can make them long.
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct Failures {
    count: u32,
    last: Duration,
    /// The hashed user names of the first failures.
    users: Vec<u64>,
}

/// Maps an IPv6 address to its /64 network, because one client usually controls all of it.
fn network(from: IpAddr) -> IpAddr {
    match from.to_canonical() {
        IpAddr::V6(ip) => IpAddr::V6(((ip.to_bits() >> 64) << 64).into()),
        ip => ip,
    }
}

impl LoginThrottle {
    /// Returns how long this address must still wait before its next attempt.
    pub(crate) fn wait(&self, from: IpAddr, now: Duration) -> Option<Duration> {
        let Failures { count, last, .. } = self.by_address.get(&network(from))?;
        let over = count.checked_sub(FREE_FAILURES)?;
        let wait = INITIAL_DELAY.saturating_mul(1 << over.min(16)).min(MAX_DELAY);
        (*last + wait).checked_sub(now).filter(|left| !left.is_zero())
    }

    /// Records a failed login.
    pub(crate) fn failed(&mut self, from: IpAddr, user: &str, now: Duration) {
        let all = &mut self.by_address;
        all.retain(|_, failures| now.saturating_sub(failures.last) < RETENTION);
        if all.len() >= MAX_ADDRESSES
            && let Some(oldest) = all.iter().min_by_key(|(_, failures)| failures.last).map(|(ip, _)| *ip)
        {
            all.remove(&oldest);
        }
        let failures = all.entry(network(from)).or_default();
        (failures.count, failures.last) = (failures.count.saturating_add(1), now);
        if failures.users.len() < MAX_FORGIVEN {
            failures.users.push(self.hasher.hash_one(user));
        }
    }

    /// Records a successful login. It cancels only this user's failures, so one valid account cannot reset
    /// the limit for guessing other passwords.
    pub(crate) fn succeeded(&mut self, from: IpAddr, user: &str) {
        let Some(failures) = self.by_address.get_mut(&network(from)) else { return };
        let user = self.hasher.hash_one(user);
        failures.count -= failures.users.extract_if(.., |known| *known == user).count() as u32;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delay_doubles_per_address() {
        let (mut attempts, from) = (LoginThrottle::default(), "10.0.0.1".parse().expect("an address"));
        for _ in 0..FREE_FAILURES {
            assert_eq!(attempts.wait(from, SECOND), None);
            attempts.failed(from, "ann", SECOND);
        }
        assert_eq!(attempts.wait(from, SECOND), Some(INITIAL_DELAY));
        assert_eq!(attempts.wait(from, 3 * SECOND), None, "the wait is over");
        attempts.failed(from, "ann", 3 * SECOND);
        assert_eq!(attempts.wait(from, 4 * SECOND), Some(3 * SECOND));
        (0..100).for_each(|_| attempts.failed(from, "ann", 5 * SECOND));
        assert_eq!(attempts.wait(from, 5 * SECOND), Some(MAX_DELAY));
        let mapped = "::ffff:10.0.0.1".parse().expect("an address");
        assert!(attempts.wait(mapped, 5 * SECOND).is_some());
        assert_eq!(attempts.wait("10.0.0.2".parse().expect("an address"), 5 * SECOND), None);
    }

    #[test]
    fn success_cancels_only_the_same_users_failures() {
        let (mut attempts, from) = (LoginThrottle::default(), "10.0.0.1".parse().expect("an address"));
        for _ in 0..FREE_FAILURES {
            attempts.failed(from, "ann", SECOND);
            attempts.succeeded(from, "bob");
        }
        assert_eq!(attempts.wait(from, SECOND), Some(INITIAL_DELAY));
        attempts.succeeded(from, "ann");
        (1..FREE_FAILURES).for_each(|_| attempts.failed(from, "ann", SECOND));
        assert_eq!(attempts.wait(from, SECOND), None);
    }

    #[test]
    fn tracked_addresses_are_bounded() {
        let mut attempts = LoginThrottle::default();
        for host in 0..2 * MAX_ADDRESSES as u128 {
            attempts.failed(IpAddr::V6((host << 64).into()), "ann", SECOND * host as u32 / 1_000);
        }
        assert!(attempts.by_address.len() <= MAX_ADDRESSES);
        attempts.failed(IpAddr::V6((7u128 << 64).into()), "ann", 10_000 * SECOND);
        assert_eq!(attempts.by_address.len(), 1, "old attempts expire");
    }
}
