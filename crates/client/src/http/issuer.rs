//! The endpoints of a token issuer, with the timeouts, headers and TLS settings of Strimzi's `oauth.*` options.

use std::time::Duration;

use ottla_security::sasl::oauthbearer::strimzi::{OptionError, Options};

use super::{Behavior, HttpEndpoint, HttpError, Proxies};

/// Strimzi's connect and read timeouts, unless they are set to a positive number.
const DEFAULT_TIMEOUT_SECONDS: i32 = 60;

impl HttpEndpoint {
    /// Like [`HttpEndpoint::new`], with the settings in the options of Strimzi's OAuth handlers.
    ///
    /// # Errors
    /// The URL, an option or the proxy settings are invalid.
    pub fn of_strimzi(url: &str, options: &Options) -> Result<HttpEndpoint, HttpError> {
        let behavior = behavior(options).map_err(|error| HttpError::InvalidConfig(error.to_string()))?;
        let proxies = Proxies::read(&|name| std::env::var(name).ok()).map_err(HttpError::InvalidConfig)?;
        HttpEndpoint::with_behavior(url, &|key| options.trust_setting(key), proxies, behavior)
            .map_err(|why| HttpError::InvalidConfig(why.replace("ssl.truststore.", "oauth.ssl.truststore.")))
    }

    /// Posts a form that has credentials, which may be the only ones.
    pub(crate) async fn post_credentials(
        &self,
        authorization: Option<&str>,
        form: &str,
    ) -> Result<String, String> {
        self.request(authorization, Some(form)).await
    }
}

fn behavior(options: &Options) -> Result<Behavior, OptionError> {
    let timeout = |name: &str| {
        let seconds = Some(options.number(name, 0)?).filter(|seconds| *seconds > 0);
        Ok(Duration::from_secs(seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS).unsigned_abs().into()))
    };
    let connect_timeout = timeout("oauth.connect.timeout.seconds")?;
    Ok(Behavior {
        connect_timeout: Some(connect_timeout),
        timeout: connect_timeout + timeout("oauth.read.timeout.seconds")?,
        sends_accept: options.flag("oauth.include.accept.header", true)?,
        verifies_host: options.text("oauth.ssl.endpoint.identification.algorithm") != Some(""),
    })
}
