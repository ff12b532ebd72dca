#![doc = include_str!("../README.md")]

mod agent;
pub mod catalog;
mod columns;
mod error;
mod format;
mod table;

pub use agent::{
    Agent, Boxed, CatalogSettings, ExternalCatalog, Host, STATE_PARTITIONS, Settings, StateTopic, Topic, View,
};
pub use table::Warehouse;
