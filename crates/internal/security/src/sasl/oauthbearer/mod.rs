//! SASL/OAUTHBEARER (RFC 7628): the client presents a JWT from an identity provider, and the server validates
//! it.

#[cfg(feature = "tls")]
mod assertion;
mod jws;
mod message;
mod server;
pub mod strimzi;
mod token;
mod unsecured;

#[cfg(feature = "tls")]
pub use assertion::Assertions;
pub use jws::{KeySet, KeySetError, key_id};
pub use message::{ACKNOWLEDGED, message};
pub use server::{Server, Step};
pub use token::{JwtValidator, TokenError};
pub use unsecured::{InvalidClockSkew, UnsecuredJwtValidator, unsecured};

use std::io;

/// Reads a token or a JWKS from a local file, given as `file:///path` or as a plain path.
///
/// # Errors
/// Returns the I/O error.
pub fn read_file(place: &str) -> io::Result<String> {
    let path = place.strip_prefix("file:").map_or(place, |path| path.strip_prefix("//").unwrap_or(path));
    std::fs::read_to_string(path)
}

#[cfg(test)]
mod tests;
