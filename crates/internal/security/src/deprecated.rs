//! Deprecated method names. Deprecated type names are next to the types that they alias.

use std::sync::Arc;

use crate::authorizer::{Access, Acls, Operation, Resource};
use crate::guard::ProduceAuthorizationCache;
use crate::jaas::Entry;
use crate::sasl::authenticator::Authenticator;
use crate::sasl::{Mechanism, oauthbearer};

impl Access {
    /// Deprecated alias of [`Self::authorize`].
    #[deprecated(note = "renamed to `authorize`")]
    #[must_use]
    pub fn may(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.authorize(operation, on)
    }

    /// Deprecated alias of [`Self::authorize_silently`].
    #[deprecated(note = "renamed to `authorize_silently`")]
    #[must_use]
    pub fn sees(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.authorize_silently(operation, on)
    }

    /// Deprecated alias of [`Self::authorize_any_topic`].
    #[deprecated(note = "renamed to `authorize_any_topic`")]
    #[must_use]
    pub fn may_on_some_topic(&self, operation: Operation) -> bool {
        self.authorize_any_topic(operation)
    }
}

impl ProduceAuthorizationCache {
    /// Deprecated alias of [`Self::allows`].
    #[deprecated(note = "renamed to `allows`")]
    #[must_use]
    pub fn cover(&self, acls: &Arc<Acls>, version: i16, body: &[u8]) -> bool {
        self.allows(acls, version, body)
    }
}

impl Entry {
    /// Deprecated alias of [`Self::options_with_prefix`].
    #[deprecated(note = "renamed to `options_with_prefix`")]
    pub fn beginning<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.options_with_prefix(prefix)
    }
}

impl Authenticator {
    /// Deprecated alias of [`Self::for_reauthentication`].
    #[deprecated(note = "renamed to `for_reauthentication`")]
    #[must_use]
    pub fn again(mechanism: Mechanism, user: &str) -> Authenticator {
        Self::for_reauthentication(mechanism, user)
    }

    /// Deprecated alias of [`Self::pending_failure`].
    #[deprecated(note = "renamed to `pending_failure`")]
    #[must_use]
    pub fn refusal(&self) -> Option<&str> {
        self.pending_failure()
    }

    /// Deprecated alias of [`Self::api_versions_sent`].
    #[deprecated(note = "renamed to `api_versions_sent`")]
    pub fn versions_told(&mut self, is_error: bool) {
        self.api_versions_sent(is_error);
    }
}

impl oauthbearer::Server {
    /// Deprecated alias of [`Self::pending_failure`].
    #[deprecated(note = "renamed to `pending_failure`")]
    #[must_use]
    pub fn refusal(&self) -> Option<&str> {
        self.pending_failure()
    }
}

#[cfg(feature = "tls")]
impl crate::stores::TrustStore {
    /// Deprecated alias of [`Self::expirations`].
    #[deprecated(note = "renamed to `expirations`")]
    #[must_use]
    pub fn ends(&self) -> Vec<(String, i64)> {
        self.expirations()
    }
}
