//! Rate limiting of failed logins by client address: after a few failures, each further one doubles the
//! delay.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::Duration;

/// The number of failures at which the delay starts.
const FREE: u32 = 5;
/// The initial and the maximum delay.
const FIRST: Duration = Duration::from_secs(2);
const LONGEST: Duration = Duration::from_secs(60);
/// An address is forgotten after this long without a failure.
const MEMORY: Duration = Duration::from_secs(600);
/// The maximum number of tracked addresses.
const MOST: usize = 4_096;
/// The number of failures per address that a later successful login can cancel.
const FORGIVEN: usize = 16;

/// Failed logins per address. Times are measured from an arbitrary fixed origin.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    by_address: HashMap<IpAddr, Guesses>,
    /// User names are stored as hashes, because a client can make them long.
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct Guesses {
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

impl Attempts {
    /// Returns how long this address must still wait before its next attempt.
    pub(crate) fn wait(&self, from: IpAddr, now: Duration) -> Option<Duration> {
        let Guesses { count, last, .. } = self.by_address.get(&network(from))?;
        let over = count.checked_sub(FREE)?;
        let wait = FIRST.saturating_mul(1 << over.min(16)).min(LONGEST);
        (*last + wait).checked_sub(now).filter(|left| !left.is_zero())
    }

    /// Records a failed login.
    pub(crate) fn failed(&mut self, from: IpAddr, user: &str, now: Duration) {
        let all = &mut self.by_address;
        all.retain(|_, guesses| now.saturating_sub(guesses.last) < MEMORY);
        if all.len() >= MOST
            && let Some(oldest) = all.iter().min_by_key(|(_, guesses)| guesses.last).map(|(ip, _)| *ip)
        {
            all.remove(&oldest);
        }
        let guesses = all.entry(network(from)).or_default();
        (guesses.count, guesses.last) = (guesses.count.saturating_add(1), now);
        if guesses.users.len() < FORGIVEN {
            guesses.users.push(self.hasher.hash_one(user));
        }
    }

    /// Records a successful login. It cancels only this user's failures, so one valid account cannot reset
    /// the limit for guessing other passwords.
    pub(crate) fn succeeded(&mut self, from: IpAddr, user: &str) {
        let Some(guesses) = self.by_address.get_mut(&network(from)) else { return };
        let user = self.hasher.hash_one(user);
        guesses.count -= guesses.users.extract_if(.., |known| *known == user).count() as u32;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn who_guesses_waits_longer_and_longer_and_alone() {
        let (mut attempts, from) = (Attempts::default(), "10.0.0.1".parse().expect("an address"));
        for _ in 0..FREE {
            assert_eq!(attempts.wait(from, SECOND), None);
            attempts.failed(from, "ann", SECOND);
        }
        assert_eq!(attempts.wait(from, SECOND), Some(FIRST));
        assert_eq!(attempts.wait(from, 3 * SECOND), None, "the wait is over");
        attempts.failed(from, "ann", 3 * SECOND);
        assert_eq!(attempts.wait(from, 4 * SECOND), Some(3 * SECOND));
        (0..100).for_each(|_| attempts.failed(from, "ann", 5 * SECOND));
        assert_eq!(attempts.wait(from, 5 * SECOND), Some(LONGEST));
        let mapped = "::ffff:10.0.0.1".parse().expect("an address");
        assert!(attempts.wait(mapped, 5 * SECOND).is_some());
        assert_eq!(attempts.wait("10.0.0.2".parse().expect("an address"), 5 * SECOND), None);
    }

    #[test]
    fn a_right_password_makes_good_the_wrong_ones_of_its_user_alone() {
        let (mut attempts, from) = (Attempts::default(), "10.0.0.1".parse().expect("an address"));
        for _ in 0..FREE {
            attempts.failed(from, "ann", SECOND);
            attempts.succeeded(from, "bob");
        }
        assert_eq!(attempts.wait(from, SECOND), Some(FIRST));
        attempts.succeeded(from, "ann");
        (1..FREE).for_each(|_| attempts.failed(from, "ann", SECOND));
        assert_eq!(attempts.wait(from, SECOND), None);
    }

    #[test]
    fn no_more_is_remembered_than_has_room() {
        let mut attempts = Attempts::default();
        for host in 0..2 * MOST as u128 {
            attempts.failed(IpAddr::V6((host << 64).into()), "ann", SECOND * host as u32 / 1_000);
        }
        assert!(attempts.by_address.len() <= MOST);
        attempts.failed(IpAddr::V6((7u128 << 64).into()), "ann", 10_000 * SECOND);
        assert_eq!(attempts.by_address.len(), 1, "what is long ago is forgotten");
    }
}
