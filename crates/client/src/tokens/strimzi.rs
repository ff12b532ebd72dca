//! The token source of Strimzi's `JaasClientOauthLoginCallbackHandler`.

use std::time::Duration;

use ottla_security::sasl::oauthbearer::strimzi::Options;

use super::request::{Field, JWT_ASSERTION_TYPE, TokenRequest, encoded};
use super::{Source, Tokens, read_secret};
use crate::http::HttpEndpoint;
use crate::security::basic;

const ENDPOINT: &str = "oauth.token.endpoint.uri";

/// Uses the first of these that is set: an access token, a refresh token, a user's password, the client secret, an assertion.
pub(super) fn load(options: &Options) -> Result<Tokens, String> {
    let source = match secret(options, "oauth.access.token")? {
        Some(Field::File(place)) => Source::File(place),
        Some(Field::Text(token)) => Source::Given(token),
        Some(Field::Assertion(_)) | None => Source::of(request(options)?),
    };
    Ok(Tokens { source, extensions: options.extensions().map_err(|error| error.to_string())? })
}

/// Returns the file in the option `NAME.location`, which must be readable, or else the value of `name`.
fn secret(options: &Options, name: &str) -> Result<Option<Field>, String> {
    let location = format!("{name}.location");
    let Some(place) = options.text(&location) else { return Ok(options.text(name).map(Field::from)) };
    read_secret(place).map_err(|why| format!("{location}: {why}"))?;
    Ok(Some(Field::File(place.to_owned())))
}

fn request(options: &Options) -> Result<TokenRequest, String> {
    let required = |name: &str| {
        options.text(name).ok_or_else(|| format!("{name} is not set: set it, or oauth.access.token"))
    };
    let (url, id) = (required(ENDPOINT)?, required("oauth.client.id")?);
    let client_secret = options.text("oauth.client.secret");
    let header = |secret: &str| basic(&encoded(id), &encoded(secret));
    let grant = options.text("oauth.client.credentials.grant.type").unwrap_or("client_credentials");
    let mut authorization = client_secret.map(header);
    let mut form: Vec<(&str, Field)> = if let Some(token) = secret(options, "oauth.refresh.token")? {
        vec![("grant_type", "refresh_token".into()), ("refresh_token", token), ("client_id", id.into())]
    } else if let Some(user) = options.text("oauth.password.grant.username") {
        authorization = Some(header(client_secret.unwrap_or_default()));
        let password = required("oauth.password.grant.password")?;
        vec![("grant_type", "password".into()), ("username", user.into()), ("password", password.into())]
    } else if client_secret.is_some() {
        vec![("grant_type", grant.into())]
    } else if let Some(assertion) = secret(options, "oauth.client.assertion")? {
        let kind = options.text("oauth.client.assertion.type").unwrap_or(JWT_ASSERTION_TYPE);
        vec![
            ("grant_type", grant.into()),
            ("client_id", id.into()),
            ("client_assertion", assertion),
            ("client_assertion_type", kind.into()),
        ]
    } else {
        return Err(format!(
            "{ENDPOINT} needs credentials: set oauth.client.secret, oauth.client.assertion.location or oauth.refresh.token"
        ));
    };
    for (field, option) in [("scope", "oauth.scope"), ("audience", "oauth.audience")] {
        form.extend(options.text(option).map(|value| (field, value.into())));
    }
    // A negative number counts as unset.
    let number = |name: &str| match options.number(name, 0) {
        Ok(number) => Ok(number.max(0).unsigned_abs()),
        Err(error) => Err(error.to_string()),
    };
    let pause = Duration::from_millis(number("oauth.http.retry.pause.millis")?.into());
    Ok(TokenRequest {
        site: HttpEndpoint::of_strimzi(url, options).map_err(|why| format!("{ENDPOINT}: {why}"))?,
        authorization,
        form,
        retries: (number("oauth.http.retries")?, pause),
        max_lifetime: match number("oauth.max.token.expiry.seconds")? {
            0 => Duration::MAX,
            1..60 => return Err("oauth.max.token.expiry.seconds must be at least 60".to_owned()),
            seconds => Duration::from_secs(seconds.into()),
        },
    })
}
