#![doc = include_str!("../README.md")]
//!
//! ## Inside
//!
//! | file | holds |
//! |---|---|
//! | `observed` | what a node shows of itself: the seam between it and this crate |
//! | `port` | the socket, connections and their limits |
//! | `connections` | which connection is closed when there are too many |
//! | `guard` | who may ask, and who may change something: Host, Origin, method, address |
//! | `visitors` | who looks, where clients have to say who they are |
//! | `attempts` | how long somebody waits who guesses passwords |
//! | `route` | paths, and the heads of answers |
//! | `health` | `/livez`, `/readyz`, `/healthz`, `/v1/broker-state` |
//! | `metrics` | figures in the two text formats of Prometheus |
//! | `survey` | what `/metrics` tells of the whole cluster |
//! | `watch` | the cluster as it changes |
//! | `grpc` | the same for programs, with health and reflection; its messages are in `messages/` |
//! | `reach` | a client of the cluster, kept while somebody looks |
//! | `api/` | the JSON API, one file for each subject |
//! | `collector` | sends on what clients push of their metrics |
//! | `page/` | the console: one page, a style sheet, a script; nothing from elsewhere |
//!
//! Only `api/groups/reset` changes something. Nothing here is on the way of a record: one thread of its own, a few connections, bounded
//! requests and answers, deadlines.

// Where another crate of the build asks hyper for HTTP/2, a connection's type is nested deeper than the compiler looks.
#![recursion_limit = "256"]

mod api;
mod attempts;
mod collector;
mod connections;
mod grpc;
mod guard;
mod health;
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all)]
mod messages;
mod metrics;
mod observed;
mod port;
mod query;
mod reach;
mod route;
mod survey;
mod visitors;
mod watch;

pub use collector::Collector;
pub use observed::{Door, Figure, Kind, NodeStatus, Observed, Open, State, WayIn};
pub use port::{Bound, Ops};

/// The former name of [`NodeStatus`].
pub type Standing = NodeStatus;
