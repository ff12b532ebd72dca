#![doc = include_str!("../README.md")]

pub mod authorizer;
#[cfg(feature = "tls")]
mod certificate;
pub mod delegation_token;
#[cfg(feature = "tls")]
mod der;
pub mod guard;
pub mod jaas;
pub mod jvm;
#[cfg(feature = "kerberos")]
pub mod kerberos;
mod principal;
#[cfg(feature = "tls")]
mod principal_mapping;
pub mod sasl;
#[cfg(feature = "tls")]
pub mod stores;
#[cfg(feature = "tls")]
pub mod tls;

pub use principal::{NoPrincipal, Principal, SuperUsers};
#[cfg(feature = "tls")]
pub use principal_mapping::{MappingError, PrincipalMapping};
