//! The failure of a step of a table. Every step is tried again, so only its message matters.

use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Error(pub(crate) String);

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

macro_rules! from {
    ($($source:ty),*) => {
        $(impl From<$source> for Error {
            fn from(error: $source) -> Error {
                Error(error.to_string())
            }
        })*
    };
}

from!(
    &str,
    String,
    ottla_admin::registry::RegistryError,
    ottla_client::ClusterError,
    ottla_client::HttpError,
    ottla_remote_storage::Error,
    parquet::errors::ParquetError,
    serde_json::Error
);
