//! The options and the token validation of Strimzi's OAuth handlers (`strimzi-kafka-oauth` 0.18).

mod claim_path;
mod options;
mod validator;

pub use options::{OptionError, Options};
pub use validator::{Validator, VerifiedToken};

/// The value of `sasl.server.callback.handler.class` that selects [`Validator`].
pub const VALIDATOR_CLASS: &str = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";
/// The value of `sasl.login.callback.handler.class` with which a client takes its credentials from [`Options`].
pub const LOGIN_CLASS: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";
/// The value of `principal.builder.class` with which a forwarded principal has [`VerifiedToken::principal_data`].
pub const PRINCIPAL_BUILDER_CLASS: &str = "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder";

#[cfg(test)]
mod tests;
