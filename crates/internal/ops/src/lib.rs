#![doc = include_str!("../README.md")]
//!
//! ## Modules
//!
//! | Module | Contents |
//! |---|---|
//! | `observed` | the trait through which this crate reads a node's status and metrics |
//! | `port` | the socket, connections and their limits |
//! | `connections` | which connection is closed when there are too many |
//! | `guard` | CSRF and DNS rebinding checks: Host, Origin, method, address |
//! | `auth` | authentication and sessions |
//! | `login_throttle` | rate limiting of failed logins |
//! | `route` | HTTP routing, and admission to the API |
//! | `response` | responses and their security headers |
//! | `health` | `/livez`, `/readyz`, `/insync`, `/ok-to-stop`, `/healthz`, `/v1/broker-state` |
//! | `metrics` | the Prometheus and OpenMetrics text formats, and the spellings of metric names |
//! | `offset_metrics` | cluster-wide offset and consumer lag metrics, and the console's lag history |
//! | `node_report` | the status, history and connections of other nodes, read through DescribeConfigs |
//! | `watch` | the stream of cluster changes |
//! | `grpc` | the gRPC watch, health and reflection services; the generated code is in `messages/` |
//! | `cluster_client` | a Kafka client per console user, closed when idle |
//! | `api/` | the JSON API: the route table, and one module per resource |
//! | `schemas` | cached schemas from the registry, and the decoding of records with them |
//! | `collector` | forwards client telemetry to an OpenTelemetry collector |
//! | `page/` | the web console's built assets; their sources are in the repository's `console/` |
//!
//! Nothing here is on the produce or fetch path: the port has its
//! own thread, and limits connections, request and response sizes, and time.

// With hyper's HTTP/2 feature, the connection future's type exceeds the default recursion limit.
#![recursion_limit = "256"]

mod api;
mod collector;
mod grpc;
mod guard;
mod health;
mod login_throttle;
#[rustfmt::skip]
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all)]
mod messages;
mod auth;
mod cluster_client;
mod metrics;
mod observed;
mod offset_metrics;
mod port;
mod query;
mod response;
mod route;
mod schemas;
mod visibility;
mod watch;

pub use collector::Collector;
pub use observed::{
    ConsoleSettings, HistogramSample, LocalEndpoint, LocalNode, MetricSample, MetricType, NodeStatus,
    PublicEndpoints, RestartCheck, SaslListener, SchemaRegistryRequest, State,
};
pub use port::{Bound, Ops};
