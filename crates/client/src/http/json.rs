//! An endpoint that receives frequent, small JSON requests.

use std::fmt;
use std::time::Duration;

use ottla_security::stores::Settings;
use ottla_security::tls;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Url};
use tokio_rustls::rustls::ClientConfig;

use super::{HttpError, builder, causes, check, shown, text, trusting_nothing};

/// How long an unused connection is kept.
const IDLE_TIME: Duration = Duration::from_secs(30);

/// A URL to which JSON documents are posted, such as a rule of Open Policy Agent. Unlike an
/// [`HttpEndpoint`](super::HttpEndpoint), it reuses its connections, so all requests must come from one runtime. It uses no
/// proxy and follows no redirects.
pub struct JsonEndpoint {
    url: Url,
    client: Client,
}

impl fmt::Debug for JsonEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown(&self.url))
    }
}

impl JsonEndpoint {
    /// Reads an `http` or `https` URL. `get` gives the `ssl.*` settings for the latter; the host name is always verified. Up
    /// to `idle_connections` are kept open.
    ///
    /// # Errors
    /// The URL or the TLS settings are invalid.
    pub fn new(url: &str, get: Settings<'_>, idle_connections: usize) -> Result<JsonEndpoint, HttpError> {
        let build = || -> Result<JsonEndpoint, String> {
            let url = Url::parse(url.trim()).map_err(|error| format!("invalid URL: {error}"))?;
            check(&url)?;
            let settings = |key: &str| match key {
                "ssl.endpoint.identification.algorithm" => Some("https".to_owned()),
                _ => get(key),
            };
            let tls = match url.scheme() {
                "http" => trusting_nothing()?,
                _ => ClientConfig::clone(&*tls::client(&settings).map_err(|error| error.to_string())?),
            };
            let client = builder(tls).no_proxy().pool_max_idle_per_host(idle_connections);
            Ok(JsonEndpoint { url, client: client.pool_idle_timeout(IDLE_TIME).build().map_err(causes)? })
        };
        build().map_err(HttpError::InvalidConfig)
    }

    /// Posts a document, and returns the status and the body of the response, whatever the status. The caller sets the
    /// deadline.
    ///
    /// # Errors
    /// The request failed, or the body is longer than `max_bytes` or not UTF-8.
    pub async fn post(&self, document: String, max_bytes: usize) -> Result<(u16, String), HttpError> {
        let request = self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/json");
        let response =
            request.body(document).send().await.map_err(|error| HttpError::Request(causes(error)))?;
        Ok((response.status().as_u16(), text(response, max_bytes).await.map_err(HttpError::Request)?))
    }
}
