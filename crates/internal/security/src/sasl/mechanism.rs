//! The SASL mechanisms.

use std::fmt;

use super::scram::Hash;
use crate::jaas;

/// A supported SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SaslMechanism {
    /// PLAIN (RFC 4616). It sends the password in clear text, so use it only over TLS.
    Plain,
    /// SCRAM (RFC 5802). It proves knowledge of the password without sending it.
    Scram(Hash),
    /// OAUTHBEARER (RFC 7628): a bearer token from an identity provider.
    OAuthBearer,
    /// GSSAPI (RFC 4752): a Kerberos ticket.
    #[cfg(feature = "kerberos")]
    Gssapi,
}

impl SaslMechanism {
    /// All supported mechanisms.
    pub const ALL: &'static [SaslMechanism] = &[
        SaslMechanism::Plain,
        SaslMechanism::Scram(Hash::Sha256),
        SaslMechanism::Scram(Hash::Sha512),
        SaslMechanism::OAuthBearer,
        #[cfg(feature = "kerberos")]
        SaslMechanism::Gssapi,
    ];

    /// Returns the mechanism's registered name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::Scram(hash) => hash.mechanism(),
            SaslMechanism::OAuthBearer => "OAUTHBEARER",
            #[cfg(feature = "kerberos")]
            SaslMechanism::Gssapi => "GSSAPI",
        }
    }

    /// Returns the mechanism with this name, which is case-sensitive.
    #[must_use]
    pub fn of_name(name: &str) -> Option<SaslMechanism> {
        SaslMechanism::ALL.iter().copied().find(|mechanism| mechanism.name() == name)
    }

    /// Returns the class name of the mechanism's JAAS login module.
    #[must_use]
    pub fn login_module(self) -> &'static str {
        match self {
            SaslMechanism::Plain => jaas::PLAIN_MODULE,
            SaslMechanism::Scram(_) => jaas::SCRAM_MODULE,
            SaslMechanism::OAuthBearer => jaas::OAUTHBEARER_MODULE,
            #[cfg(feature = "kerberos")]
            SaslMechanism::Gssapi => jaas::KERBEROS_MODULE,
        }
    }

    /// Returns whether the server has no token, not even an empty one, after the client's last.
    pub(super) fn ends_with_client(self) -> bool {
        match self {
            SaslMechanism::Plain | SaslMechanism::Scram(_) | SaslMechanism::OAuthBearer => false,
            #[cfg(feature = "kerberos")]
            SaslMechanism::Gssapi => true,
        }
    }
}

impl fmt::Display for SaslMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
