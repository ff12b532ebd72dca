#![doc = include_str!("../README.md")]

pub mod changes;
mod event;
mod journal;

pub use event::{Activity, Caller, Change, Event, Origin, Outcome, Service};
pub use journal::{Encoded, Journal};
