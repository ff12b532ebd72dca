//! The object format of Aiven's plug-in. This module does no I/O.

pub(crate) mod chunks;
pub(crate) mod crypto;
pub(crate) mod custom;
pub(crate) mod keys;
pub(crate) mod manifest;
pub(crate) mod oaep;
