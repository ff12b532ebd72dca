//! Node configuration: dynamic updates, the controller's validation rules, outgoing connections and key store
//! reloading.

pub(crate) mod connections;
pub(crate) mod dynamic;
pub(crate) mod rules;
pub(crate) mod stores;
