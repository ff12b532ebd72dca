#![doc = include_str!("../README.md")]

mod config;
mod credential;
mod crypto;
mod error;
mod kdc;
mod keytab;
mod messages;
mod name;
mod reader;
mod replay;
mod sasl;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use config::{ConfigFiles, Krb5Config};
pub use credential::Credential;
pub use error::{ErrorKind, KerberosError};
pub use kdc::KdcExchange;
pub use keytab::Keys;
pub use name::PrincipalName;
pub use replay::ReplayCache;
pub use sasl::{SaslClient, SaslServer, ServerStep};

/// Fills a buffer from a cryptographically secure random number generator.
pub type Random<'a> = &'a dyn Fn(&mut [u8]);
