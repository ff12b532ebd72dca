#![doc = include_str!("../README.md")]

pub mod clients;
mod count;
pub mod cruise_control;
mod histogram;
pub mod history;
pub mod line_budget;
pub mod network;
pub mod telemetry;
pub mod usage;
mod windows;

pub use count::{Count, TopicTotals, TopicTraffic, TopicTrafficRegistry, thread_number};
pub use histogram::{Histogram, Window};
pub use windows::Windows;
