//! Deprecated names, kept so that programs written for earlier releases still compile.

#![allow(deprecated)]

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use ottla_security::authorizer::Authorizer;
use tokio_rustls::rustls::ServerConfig;

use crate::observed::unsupported;
use crate::{
    Bound, ConsoleSettings, HistogramSample, LocalEndpoint, LocalNode, MetricSample, NodeStatus, Ops,
    PublicEndpoints, RestartCheck, SaslListener,
};

/// Deprecated alias of [`NodeStatus`].
#[deprecated(note = "renamed to `NodeStatus`")]
pub type Standing = NodeStatus;

/// Deprecated alias of [`MetricSample`].
#[deprecated(note = "renamed to `MetricSample`")]
pub type Figure<'a> = MetricSample<'a>;

/// Deprecated alias of [`MetricType`](crate::MetricType).
#[deprecated(note = "renamed to `MetricType`")]
pub use crate::MetricType as Kind;

/// Deprecated alias of [`LocalEndpoint`].
#[deprecated(note = "renamed to `LocalEndpoint`")]
pub type WayIn = LocalEndpoint;

/// Deprecated alias of [`SaslListener`].
#[deprecated(note = "renamed to `SaslListener`")]
pub type Door = SaslListener;

/// Deprecated alias of [`PublicEndpoints`].
#[deprecated(note = "renamed to `PublicEndpoints`")]
pub type Open = PublicEndpoints;

/// Deprecated alias of [`MonitoredNode`].
#[deprecated(note = "use `LocalNode`")]
pub use self::MonitoredNode as Observed;

/// Defines [`MonitoredNode`], and the adapter that forwards each method of [`LocalNode`] to its former name.
macro_rules! monitored_node {
    ($($old:ident = $new:ident($($name:ident: $type:ty),*) -> ($result:ty) $default:tt)*) => {
        /// The predecessor of [`LocalNode`].
        #[deprecated(note = "implement `LocalNode`, and pass it to `Ops::start`")]
        pub trait MonitoredNode: Send + Sync + 'static {
            $(
                #[doc = concat!("See [`LocalNode::", stringify!($new), "`].")]
                #[allow(clippy::unused_unit)]
                fn $old(&self, $($name: $type),*) -> $result $default
            )*
        }

        struct Adapter(Arc<dyn MonitoredNode>);

        impl LocalNode for Adapter {
            $(fn $new(&self, $($name: $type),*) -> $result { self.0.$old($($name),*) })*
        }
    };
}

monitored_node! {
    standing = status() -> (NodeStatus);
    measure = measure(emit: &mut dyn FnMut(MetricSample<'_>)) -> (());
    way_in = local_endpoint() -> (Option<LocalEndpoint>);
    histograms = histograms(_emit: &mut dyn FnMut(HistogramSample<'_>)) -> (()) {}
    metric_names = metric_names() -> (&str) { "strimzi" }
    in_sync = in_sync() -> (RestartCheck) { unsupported() }
    ok_to_stop = ok_to_stop() -> (Pin<Box<dyn Future<Output = RestartCheck> + Send>>) {
        Box::pin(std::future::ready(unsupported()))
    }
    asks = requires_authentication() -> (bool) { false }
    allows_remote_anonymous = allows_remote_anonymous() -> (bool) { true }
    console = console() -> (ConsoleSettings) { ConsoleSettings::default() }
    open = public_endpoints() -> (PublicEndpoints) { PublicEndpoints { health: true, metrics: true } }
    doors = sasl_listeners(_user: &str) -> (Vec<SaslListener>) { Vec::new() }
    doors_for_tokens = token_listeners() -> (Vec<SaslListener>) { Vec::new() }
    authorizer = authorizer() -> (Option<Arc<Authorizer>>) { None }
    sasl_mechanisms = sasl_mechanisms() -> (Vec<&'static str>) { Vec::new() }
    holder_of = verify_token(_token: &str) -> (Option<String>) { None }
    restricts_host = restricts_host(_user: Option<&str>, _address: IpAddr) -> (bool) { false }
    tls = tls() -> (Option<Arc<ServerConfig>>) { None }
}

impl Ops {
    /// Like [`Ops::start`], for a [`MonitoredNode`].
    ///
    /// # Errors
    /// As [`Ops::start`].
    #[deprecated(note = "implement `LocalNode`, and use `start`")]
    pub fn serve(
        bound: Bound,
        names: impl IntoIterator<Item = String>,
        node: Arc<dyn MonitoredNode>,
    ) -> io::Result<Ops> {
        Ops::start(bound, names, Arc::new(Adapter(node)))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpStream;

    use super::*;

    struct Secured;

    impl Observed for Secured {
        fn standing(&self) -> Standing {
            crate::health::tests::running()
        }

        fn measure(&self, emit: &mut dyn FnMut(Figure<'_>)) {
            emit(Figure { name: "old_up", help: "Up.", kind: Kind::Gauge, labels: &[], value: 1.0 });
        }

        fn way_in(&self) -> Option<WayIn> {
            None
        }

        fn asks(&self) -> bool {
            true
        }

        fn doors(&self, _: &str) -> Vec<Door> {
            let address = "127.0.0.1:1".to_owned();
            vec![Door { address, is_controller: false, mechanism: "PLAIN", settings: Vec::new() }]
        }
    }

    #[test]
    fn a_node_of_an_earlier_release_is_served_and_still_requires_authentication() {
        let bound = Bound::first_of([([127, 0, 0, 1], 0).into()]).unwrap();
        let ops = Ops::serve(bound, [], Arc::new(Secured)).unwrap();
        let get = |path: &str| {
            let (mut stream, mut response) = (TcpStream::connect(ops.address()).unwrap(), String::new());
            write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
            stream.read_to_string(&mut response).unwrap();
            response
        };
        assert!(get("/readyz").ends_with("\r\nready\n"));
        assert!(get("/metrics").contains("\nold_up 1\n"));
        assert!(get("/api/topics").starts_with("HTTP/1.0 401"));
    }
}
