//! The SASL mechanism GSSAPI (RFC 4752). Kafka uses it only to authenticate, and never wraps later traffic.
//!
//! 1. The client sends a ticket and an authenticator. If it asks for mutual authentication, the server replies with
//!    its proof, and the client sends an empty message.
//! 2. The server sends the security layers that it offers, in a wrap token.
//! 3. The client sends its choice in a wrap token.

mod client;
mod server;
pub(crate) mod tokens;

pub use client::SaslClient;
#[cfg(test)]
pub(crate) use server::{INVALID, TRANSITED_POLICY_CHECKED};
pub use server::{SaslServer, ServerStep};

/// The bit of the security layer that protects nothing.
const NO_SECURITY_LAYER: u8 = 1;
/// The offer and the choice: that layer, and a buffer size of 0.
const LAYER_MESSAGE: [u8; 4] = [NO_SECURITY_LAYER, 0, 0, 0];
