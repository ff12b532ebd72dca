//! Node configuration: dynamic updates, the controller's validation rules, outgoing connections, key store
//! reloading and log levels.

pub(crate) mod connections;
pub(crate) mod dynamic;
pub(crate) mod loggers;
pub(crate) mod rules;
pub(crate) mod stores;
