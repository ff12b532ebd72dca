//! Outgoing HTTP requests, sent with `reqwest`: to token issuers, schema registries, the Kubernetes API, and the operations
//! port of a node.
//!
//! Every request has a deadline and a limit on the size of its response. Errors never quote a query, a header or a response
//! body, because these may hold secrets.

mod issuer;
mod json;
mod proxy;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_security::stores::Settings;
use ottla_security::tls;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Method, Proxy, Response, Url};
use tokio::time::timeout;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

pub use json::JsonEndpoint;
use proxy::Proxies;

use crate::tasks::Boxed;

/// A JWKS or a token is far smaller.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The deadline of a request to an issuer, including its redirects.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The same limit as Java's `HttpURLConnection`.
const MAX_REDIRECTS: usize = 20;

/// The failure of an HTTP request or of its setup. The messages contain no secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HttpError {
    /// The URL, the TLS settings or the proxy settings are invalid. Retrying will not help.
    #[error("{0}")]
    InvalidConfig(String),
    /// The request failed or timed out, or the response is unusable. A retry may succeed.
    #[error("{0}")]
    Request(String),
}

/// An HTTP endpoint, such as a token issuer's. `Debug` shows its URL without the query.
///
/// Requests use the proxy that Java's properties (`-Dhttps.proxyHost` in `KAFKA_OPTS`) or the variables `https_proxy`,
/// `http_proxy` and `no_proxy` name. Redirects are followed, but never from `https` to `http`, and a request with credentials
/// never leaves its origin.
#[derive(Clone)]
pub struct HttpEndpoint {
    url: Url,
    client: Client,
    proxies: Arc<Proxies>,
    behavior: Behavior,
}

/// The settings that only Strimzi's options change.
#[derive(Clone, Copy)]
struct Behavior {
    connect_timeout: Option<Duration>,
    timeout: Duration,
    sends_accept: bool,
    verifies_host: bool,
}

impl fmt::Debug for HttpEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown(&self.url))
    }
}

impl HttpEndpoint {
    /// Reads an `http` or `https` URL. `get` gives the `ssl.*` settings for the latter; without a trust store, the system's
    /// certificate authorities are trusted.
    ///
    /// # Errors
    /// The URL, the TLS settings or the proxy settings are invalid.
    pub fn new(url: &str, get: Settings<'_>) -> Result<HttpEndpoint, HttpError> {
        let proxies = Proxies::read(&|name| std::env::var(name).ok()).map_err(HttpError::InvalidConfig)?;
        HttpEndpoint::with_proxies(url, get, proxies).map_err(HttpError::InvalidConfig)
    }

    fn with_proxies(url: &str, get: Settings<'_>, proxies: Proxies) -> Result<HttpEndpoint, String> {
        let behavior = Behavior {
            connect_timeout: None,
            timeout: REQUEST_TIMEOUT,
            sends_accept: true,
            verifies_host: true,
        };
        HttpEndpoint::with_behavior(url, get, proxies, behavior)
    }

    fn with_behavior(
        url: &str,
        get: Settings<'_>,
        proxies: Proxies,
        behavior: Behavior,
    ) -> Result<HttpEndpoint, String> {
        let url = Url::parse(url.trim()).map_err(|error| format!("invalid URL: {error}"))?;
        check(&url)?;
        let settings = |key: &str| match key {
            // The issuer vouches for clients, so Kafka's key cannot turn off the verification of its host name.
            "ssl.endpoint.identification.algorithm" => behavior.verifies_host.then(|| "https".to_owned()),
            _ => get(key),
        };
        let tls = match tls::client(&settings) {
            Ok(tls) => ClientConfig::clone(&tls),
            // An `http` URL needs TLS only if it redirects to `https`.
            Err(_) if url.scheme() == "http" => trusting_nothing()?,
            Err(error) => return Err(error.to_string()),
        };
        let proxies = Arc::new(proxies);
        let chooser = proxies.clone();
        let client = builder(tls).proxy(Proxy::custom(move |url| chooser.for_url(url).cloned()));
        let client = behavior.connect_timeout.into_iter().fold(client, ClientBuilder::connect_timeout);
        Ok(HttpEndpoint { url, client: client.build().map_err(causes)?, proxies, behavior })
    }

    /// Sends a GET request and returns the body of the response.
    ///
    /// # Errors
    /// The request failed or timed out, or the response is too large or not a success.
    pub async fn fetch(&self) -> Result<String, HttpError> {
        self.request(None, None).await.map_err(HttpError::Request)
    }

    /// Like [`HttpEndpoint::fetch`], with the value of an `Authorization` header.
    ///
    /// # Errors
    /// As [`HttpEndpoint::fetch`].
    pub async fn fetch_authorized(&self, authorization: &str) -> Result<String, HttpError> {
        self.request(Some(authorization), None).await.map_err(HttpError::Request)
    }

    /// Posts a form, with the value of an `Authorization` header.
    ///
    /// # Errors
    /// As [`HttpEndpoint::fetch`].
    pub async fn post_form(&self, authorization: &str, form: &str) -> Result<String, HttpError> {
        self.request(Some(authorization), Some(form)).await.map_err(HttpError::Request)
    }

    /// Calls a JSON API below this URL, and returns the status and the body of the response, whatever the status. `target`
    /// is a percent-encoded path that starts with a slash, with an optional query. Redirects are not followed.
    ///
    /// # Errors
    /// The request failed or took longer than `deadline`, or the body is longer than `max_bytes` or not UTF-8.
    pub async fn call_json(
        &self,
        method: &str,
        target: &str,
        authorization: Option<&str>,
        body: Option<String>,
        max_bytes: usize,
        deadline: Duration,
    ) -> Result<(u16, String), HttpError> {
        let method = Method::from_bytes(method.as_bytes());
        let method = method.map_err(|error| HttpError::InvalidConfig(error.to_string()))?;
        let (path, query) = target.split_once('?').map_or((target, None), |parts| (parts.0, Some(parts.1)));
        let mut url = self.url.clone();
        url.set_path(&format!("{}{path}", self.url.path().trim_end_matches('/')));
        url.set_query(query);
        let mut request = self.client.request(method, url).header(ACCEPT, "application/json");
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, "application/json").body(body);
        }
        let exchange = async {
            let response = request.send().await.map_err(causes)?;
            Ok((response.status().as_u16(), text(response, max_bytes).await?))
        };
        let outcome = timeout(deadline, exchange).await;
        let outcome = outcome.unwrap_or_else(|_| Err(format!("no response within {} s", deadline.as_secs())));
        outcome.map_err(HttpError::Request)
    }

    fn request<'a>(
        &'a self,
        authorization: Option<&'a str>,
        form: Option<&'a str>,
    ) -> Boxed<'a, Result<String, String>> {
        Box::pin(async move {
            let deadline = self.behavior.timeout;
            let outcome = timeout(deadline, self.follow(authorization, form)).await;
            let outcome =
                outcome.unwrap_or_else(|_| Err(format!("no response within {} s", deadline.as_secs())));
            outcome.map_err(|why| match self.proxies.for_url(&self.url) {
                Some(proxy) => format!("{self:?} (through the proxy {}): {why}", shown(proxy)),
                None => format!("{self:?}: {why}"),
            })
        })
    }

    /// Sends one request for each redirect, so that each is checked and gets the credentials of its own proxy.
    async fn follow(&self, authorization: Option<&str>, form: Option<&str>) -> Result<String, String> {
        let mut url = self.url.clone();
        for _ in 0..=MAX_REDIRECTS {
            let mut request = match form {
                None => self.client.get(url.clone()),
                Some(form) => self
                    .client
                    .post(url.clone())
                    .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                    .body(form.to_owned()),
            };
            if let Some(authorization) = authorization {
                request = request.header(AUTHORIZATION, authorization);
            }
            if self.behavior.sends_accept {
                request = request.header(ACCEPT, "application/json");
            }
            let response = request.send().await.map_err(causes)?;
            let status = response.status();
            if status.is_success() {
                return text(response, MAX_RESPONSE_BYTES).await;
            }
            let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
            let Some(location) = location.filter(|_| status.is_redirection()) else {
                return Err(format!("the server responded with {status}"));
            };
            url = redirect(&url, location, authorization.is_some() || form.is_some())?;
        }
        Err(format!("more than {MAX_REDIRECTS} redirects"))
    }
}

/// Sends a GET request to a node's operations port, without a proxy, TLS or redirects. Returns the status and the body.
///
/// # Errors
/// The request failed or took longer than `deadline`, or the body is longer than `max_bytes` or not UTF-8.
pub async fn fetch_http(
    address: SocketAddr,
    path: &str,
    max_bytes: usize,
    deadline: Duration,
) -> Result<(u16, String), HttpError> {
    get_direct(address, path, max_bytes, deadline).await.map_err(HttpError::Request)
}

async fn get_direct(
    address: SocketAddr,
    path: &str,
    max_bytes: usize,
    deadline: Duration,
) -> Result<(u16, String), String> {
    let client = builder(trusting_nothing()?).no_proxy().timeout(deadline).build().map_err(causes)?;
    let response = client.get(format!("http://{address}{path}")).send().await.map_err(causes)?;
    Ok((response.status().as_u16(), text(response, max_bytes).await?))
}

fn builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        // Requests are rare, and may come from different runtimes.
        .pool_max_idle_per_host(0)
        .http1_title_case_headers()
        .user_agent(concat!("ottla/", env!("CARGO_PKG_VERSION")))
}

fn trusting_nothing() -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

fn check(url: &Url) -> Result<(), String> {
    if !matches!(url.scheme(), "http" | "https") {
        return Err(format!("{} is not an http or https URL", shown(url)));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(format!("the URL of {} must not contain a user name or password", shown(url)));
    }
    Ok(())
}

/// The target of a redirect, if it is safe to follow.
fn redirect(from: &Url, location: &str, has_credentials: bool) -> Result<Url, String> {
    let to = from.join(location).map_err(|error| format!("redirect to an invalid URL: {error}"))?;
    check(&to).map_err(|why| format!("redirect not followed: {why}"))?;
    let danger = if from.scheme() == "https" && to.scheme() != "https" {
        "it is not encrypted"
    } else if has_credentials && from.origin() != to.origin() {
        "another server would receive the credentials"
    } else {
        return Ok(to);
    };
    Err(format!("redirect to {} not followed because {danger}; configure the final URL", shown(&to)))
}

async fn text(mut response: Response, max_bytes: usize) -> Result<String, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(causes)? {
        if chunk.len() > max_bytes - body.len() {
            return Err(format!("the response is larger than {max_bytes} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    String::from_utf8(body).map_err(|_| "the response is not UTF-8".to_owned())
}

/// A URL without its credentials and query.
fn shown(url: &Url) -> String {
    let port = url.port_or_known_default().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}{}", url.scheme(), url.host_str().unwrap_or_default(), url.path())
}

/// An error with its causes, and without the URL.
fn causes(error: reqwest::Error) -> String {
    let error = error.without_url();
    let chain = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
