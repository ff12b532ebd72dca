//! The expiry of the certificates that a listener depends on.

use crate::certificate::{Certificate, Role};
use crate::stores::{KeyStore, Settings, TrustStore, trusts_system};

const DAY: i64 = 86_400;

/// The validity of one certificate, in seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lifetime {
    /// `keystore` or `truststore`.
    pub store: &'static str,
    /// The certificate's subject.
    pub subject: String,
    /// The first second.
    pub start: i64,
    /// The last second.
    pub end: i64,
}

impl Lifetime {
    /// Returns whether a renewal is overdue: in the last quarter of the lifetime, but from between 30 and 2 days before the end. Automatic
    /// renewals usually happen when a third is left.
    #[must_use]
    pub fn is_ending(&self, now: i64) -> bool {
        self.end.saturating_sub(now) <= (self.end.saturating_sub(self.start) / 4).clamp(2 * DAY, 30 * DAY)
    }
}

/// Returns the chain that a listener presents, and the trusted certificate that has issued it. The other trusted certificates are
/// left out, because a bundle of public authorities often has expired ones.
#[must_use]
pub fn lifetimes(get: Settings<'_>) -> Vec<Lifetime> {
    let Ok(Some(store)) = KeyStore::load(get) else { return Vec::new() };
    let served = store.identities.iter().min_by_key(|identity| !identity.allows(Role::Server));
    let chain: Vec<_> =
        served.iter().flat_map(|it| &it.key.cert).filter_map(|bytes| Certificate::parse(bytes)).collect();
    let trust = TrustStore::load(get).ok().filter(|_| !trusts_system(get));
    let trusted = trust.iter().flat_map(|store| &store.0).filter_map(|bytes| Certificate::parse(bytes));
    // During the renewal of an authority, both of its certificates are trusted.
    let issuer = trusted
        .filter(|it| chain.last().is_some_and(|last| last.is_issued_by(it)))
        .max_by_key(|it| it.valid.1);
    let lifetime = |store, it: &Certificate<'_>| Lifetime {
        store,
        subject: it.subject.rfc2253(),
        start: it.valid.0,
        end: it.valid.1,
    };
    // Peers use their own copy of a root, and not the one in the chain.
    let presented = chain.iter().enumerate().filter(|(at, it)| *at == 0 || !it.is_self_issued());
    let mut all: Vec<_> = presented.map(|(_, it)| lifetime("keystore", it)).collect();
    let issuer = issuer.map(|it| lifetime("truststore", &it));
    all.extend(
        issuer.filter(|issuer| !all.iter().any(|it| it.subject == issuer.subject && it.end == issuer.end)),
    );
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_follows_the_usual_renewal_and_leaves_two_days() {
        let is_ending = |days: i64, left: i64| {
            Lifetime { store: "keystore", subject: String::new(), start: 0, end: days * DAY }
                .is_ending((days - left) * DAY)
        };
        assert_eq!([is_ending(90, 30), is_ending(90, 22)], [false, true]);
        assert_eq!([is_ending(3_650, 31), is_ending(3_650, 30), is_ending(3_650, -1)], [false, true, true]);
        assert!(is_ending(1, 1));
    }
}
