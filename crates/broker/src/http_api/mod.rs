//! Hosts the HTTP API of `ottla-rest`: it keeps web pages out, authenticates the caller, and records denials.

mod cors;
mod host;
#[cfg(feature = "iceberg")]
mod iceberg;

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{HeaderValue, USER_AGENT, WWW_AUTHENTICATE};
use hyper::{Method, Request, Response, StatusCode};
use ottla_audit::{Activity, Change, Event};
use ottla_rest::{Body, Caller, Error, Gateway, Settings};
use ottla_status::{Family, MetricSink, counter, gauge};
use tokio::runtime::Handle;

use crate::http_port::authentication::{self, Rejection};
use crate::http_port::metrics::Names;
use crate::http_port::{Client, HttpPort, PortKind, PortParts, Service};
use crate::registry::RegistryServer;
use crate::services::Services;
use cors::Cors;

pub(crate) static API_PORT: PortKind = PortKind {
    prefix: "ottla.http.",
    name: "the HTTP API",
    realm: "Kafka",
    log_tag: "HttpApi",
    thread_name: "http-api",
    thread_role: "HTTP API thread",
    audited_as: ottla_audit::Service::Http,
    // Records must not count as received by a client that has given up.
    allows_half_close: false,
    metrics: Names {
        connections: gauge("ottla_http_connections", "Open connections to the HTTP API."),
        requests: counter("ottla_http_requests_total", "Requests to the HTTP API, by HTTP status."),
        duration: (
            "ottla_http_request_duration_seconds",
            "Time from the headers of a request to the HTTP API until its response is ready.",
        ),
        kinds: ["produce", "read", "consumer", "other"],
    },
};

const ANONYMOUS: &str = "User:ANONYMOUS";
/// The API has one thread for this many cores.
const CORES_PER_THREAD: usize = 4;

pub(crate) struct ApiServer {
    pub(crate) port: HttpPort,
    gateway: OnceLock<Weak<Gateway>>,
}

struct Api {
    gateway: Arc<Gateway>,
    cors: Cors,
    #[cfg(feature = "iceberg")]
    tables: Arc<ottla_iceberg::Agent>,
}

impl ApiServer {
    pub(crate) fn new(port: HttpPort) -> ApiServer {
        ApiServer { port, gateway: OnceLock::new() }
    }

    pub(crate) fn start(
        &self,
        node: PortParts,
        services: &Arc<Services>,
        registry: Option<Arc<RegistryServer>>,
    ) -> io::Result<()> {
        let settings = services.config.file().settings();
        let size = |key: &str| settings.int(key) as usize;
        let gateway = Gateway::new(
            Arc::new(host::Broker::new(services.clone(), registry)),
            Settings {
                node_id: services.config.node_id(),
                cluster_id: services.lifecycle.cluster_id().to_owned(),
                uses_tls: self.port.settings.listener.as_ref().is_some_and(|it| it.protocol.uses_tls()),
                url: settings.text("ottla.http.url").map(|url| url.trim_end_matches('/').to_owned()),
                max_body_bytes: size("ottla.http.max.body.bytes"),
                consumer_idle: Duration::from_millis(size("ottla.http.consumer.idle.ms") as u64),
                max_consumers: size("ottla.http.max.consumers"),
                max_consumers_per_principal: size("ottla.http.max.consumers.per.principal"),
                max_idempotency_keys: size("ottla.http.max.idempotency.keys"),
            },
        );
        self.gateway.get_or_init(|| Arc::downgrade(&gateway));
        let threads =
            std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(CORES_PER_THREAD));
        self.port.start(node, threads, |_, runtime| {
            services.http_receiver.get_or_init(|| receiver(Arc::downgrade(&gateway), runtime.clone()));
            Arc::new(Api {
                gateway,
                cors: Cors::new(settings.list("ottla.http.cors.origins")),
                #[cfg(feature = "iceberg")]
                tables: services.tables.agent.clone(),
            })
        })
    }

    pub(crate) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        const PRODUCED: Family =
            counter("ottla_http_produced_records_total", "Records that the HTTP API has written.");
        const CONSUMED: Family =
            counter("ottla_http_consumed_records_total", "Records that the HTTP API has returned.");
        const REPLAYED: Family = counter(
            "ottla_http_replayed_requests_total",
            "Requests to the HTTP API whose idempotency key was known.",
        );
        const CONSUMERS: Family = gauge(
            "ottla_http_consumers",
            "Consumer instances, queues, streams and reads of the HTTP API on this broker.",
        );
        let Some(figures) = self.gateway.get().and_then(Weak::upgrade).map(|gateway| gateway.statistics())
        else {
            return;
        };
        sink(&PRODUCED, &[], figures.produced as f64);
        sink(&CONSUMED, &[], figures.consumed as f64);
        sink(&REPLAYED, &[], figures.replayed as f64);
        sink(&CONSUMERS, &[], figures.consumers as f64);
    }
}

/// Runs the messages of other brokers on the API's threads.
fn receiver(gateway: Weak<Gateway>, runtime: Handle) -> crate::services::HttpReceiver {
    Box::new(move |message| {
        let task = gateway.upgrade().map(|gateway| runtime.spawn(gateway.receive(message)));
        Box::pin(async move { task?.await.ok() })
    })
}

impl Service for Api {
    type Body = Body;

    fn start(&self) {
        tokio::spawn(self.gateway.clone().maintain());
    }

    async fn respond(&self, client: &Client, request: Request<Incoming>) -> (usize, Response<Body>) {
        let kind = kind(request.method(), request.uri().path());
        let origin = match self.cors.admit(&request, &client.shared.settings.names) {
            Ok(origin) => origin,
            Err(why) => return (kind, Error::new(40301, why).into()),
        };
        let mut response = match origin.as_ref().and_then(|_| cors::preflight(&request)) {
            Some(response) => response,
            None => self.serve(client, request, origin.as_ref()).await,
        };
        if let Some(origin) = origin {
            cors::allow(origin, response.headers_mut());
        }
        (kind, response)
    }
}

/// Returns the index of a request's kind in the metrics.
fn kind(method: &Method, path: &str) -> usize {
    let is_of_records =
        path.ends_with("/records") || path.ends_with("/records:batch") || path.ends_with("/receive");
    match (path.split('/').nth(1), *method == Method::POST) {
        (Some("topics"), true) => 0,
        (Some("v3"), true) if is_of_records => 0,
        _ if is_of_records => 1,
        (Some("consumers" | "queues"), _) => 2,
        _ => 3,
    }
}

impl Api {
    /// No body is read before the client is authenticated.
    async fn serve(
        &self,
        client: &Client,
        request: Request<Incoming>,
        origin: Option<&HeaderValue>,
    ) -> Response<Body> {
        if !client.shared.wait_until_ready().await {
            return Error::unavailable("this broker is starting").into();
        }
        #[cfg(feature = "iceberg")]
        let request = match iceberg::admit(client, request).await {
            Ok(request) => request,
            Err(token) => return token,
        };
        let principal = match authentication::authenticate(client, request.headers()).await {
            Ok(principal) => principal,
            Err(Rejection::Overloaded(why)) => return Error::unavailable(why).into(),
            Err(Rejection::Unauthenticated(why)) => {
                let mut response = Response::from(Error::new(40101, why));
                #[cfg(feature = "iceberg")]
                if iceberg::is_requested(&request) {
                    response = iceberg::unauthenticated(why);
                }
                authentication::challenges(client)
                    .for_each(|it| _ = response.headers_mut().append(WWW_AUTHENTICATE, it));
                return response;
            }
        };
        // A listener without SASL ignores a token, and takes the principal from the certificate.
        let has_certificate =
            client.principal.as_str() != ANONYMOUS && origin.is_some_and(|origin| origin == "*");
        if principal.as_str() != ANONYMOUS
            && (has_certificate || cors::may_have_borrowed_credentials(origin, request.headers()))
        {
            return Error::new(40301, "a page that only * in ottla.http.cors.origins allows must use a Bearer token; list its origin").into();
        }
        let audited = client.shared.node.authorization.as_ref().map(|_| {
            (request.method().clone(), request.uri().clone(), request.headers().get(USER_AGENT).cloned())
        });
        let caller =
            Caller { principal: principal.as_str().to_owned(), address: client.address.ip().to_canonical() };
        let response = match request {
            #[cfg(feature = "iceberg")]
            request if iceberg::is_requested(&request) => {
                iceberg::respond(&self.tables, client, principal.clone(), request).await
            }
            request => self.gateway.respond(caller, request).await,
        };
        // The broker that denies it may see a connection that several addresses share.
        if let Some((method, uri, agent)) = audited.filter(|_| response.status() == StatusCode::FORBIDDEN) {
            let agent = agent.as_ref().map(HeaderValue::to_str).and_then(Result::ok).unwrap_or_default();
            let caller = ottla_audit::Caller::new(
                API_PORT.audited_as,
                principal.as_str(),
                Some(client.address.ip()),
                agent,
            );
            let activity = match method {
                Method::GET | Method::HEAD => Activity::Read,
                Method::DELETE => Activity::Delete,
                _ => Activity::Update,
            };
            let change = Change::new(activity, "path", uri.path()).with_status(403);
            client.shared.node.audit.record(Event::new(caller, method.as_str(), change));
        }
        response
    }
}
