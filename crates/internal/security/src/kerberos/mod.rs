//! Kerberos with Kafka's settings: the options of Java's `Krb5LoginModule`, the files that they name, and the
//! `sasl.kerberos.*` keys. The protocol itself is in `ottla-kerberos`.
//!
//! Loading reads files, but needs no KDC and has no side effects.

mod acceptor;
mod files;
mod initiator;
mod options;
mod rules;
#[cfg(test)]
mod tests;

pub use acceptor::Acceptor;
pub use files::name_servers;
pub use initiator::{Initiator, InitiatorIo};
pub use options::LoginOptions;
pub use rules::PrincipalRules;

type Result<T> = std::result::Result<T, ottla_kerberos::KerberosError>;
