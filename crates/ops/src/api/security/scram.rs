//! Lists, sets and deletes SCRAM credentials (KIP-554). A password is only hashed: it is never sent to a broker,
//! logged, or included in a response.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use hyper::StatusCode;
use ottla_client::Cluster;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::describe_user_scram_credentials_request::UserName;
use ottla_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use ottla_security::sasl::scram::{DEFAULT_ITERATIONS, Hash, salt};
use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use super::{TextFilter, in_background, in_sequence, outcome, paginate, require_alter, validate_name};
use crate::api::{ApiError, Call, Change, Command, Empty};

/// The iteration counts that brokers accept.
const ITERATIONS: RangeInclusive<i32> = DEFAULT_ITERATIONS..=16_384;
const MAX_PASSWORD_BYTES: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
enum ScramMechanism {
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256,
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512,
}

impl ScramMechanism {
    fn of_code(code: i8) -> Option<ScramMechanism> {
        [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter().find(|it| it.hash().code() == code)
    }

    fn hash(self) -> Hash {
        match self {
            ScramMechanism::Sha256 => Hash::Sha256,
            ScramMechanism::Sha512 => Hash::Sha512,
        }
    }

    fn name(self) -> &'static str {
        self.hash().mechanism()
    }
}

#[derive(Serialize, JsonSchema)]
struct ScramCredentialInfo {
    mechanism: ScramMechanism,
    iterations: i32,
}

#[derive(Serialize, JsonSchema)]
struct ScramUser {
    name: String,
    credentials: Vec<ScramCredentialInfo>,
}

/// Fetches one user or all. A user without credentials is omitted.
async fn fetch(cluster: &Cluster, name: Option<&str>) -> Result<Vec<ScramUser>, ApiError> {
    let checked = |code, message: Option<&str>| outcome(code, message, "read the SCRAM users", "DESCRIBE");
    let users = name.map(|name| vec![UserName { name: name.to_owned() }]);
    let response = cluster.any(&DescribeUserScramCredentialsRequest { users }).await?;
    checked(response.error_code, response.error_message.as_deref())?;
    let results = response.results.into_iter();
    results
        .filter(|result| result.error_code != ErrorCode::ResourceNotFound.code())
        .map(|result| {
            checked(result.error_code, result.error_message.as_deref())?;
            let credentials = result.credential_infos.iter().filter_map(|info| {
                let mechanism = ScramMechanism::of_code(info.mechanism)?;
                Some(ScramCredentialInfo { mechanism, iterations: info.iterations })
            });
            Ok(ScramUser { credentials: credentials.collect(), name: result.user })
        })
        .collect()
}

async fn mechanisms_of(cluster: &Cluster, name: &str) -> Result<BTreeSet<ScramMechanism>, ApiError> {
    let credentials = fetch(cluster, Some(name)).await?.into_iter().flat_map(|user| user.credentials);
    Ok(credentials.map(|credential| credential.mechanism).collect())
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct ScramUserFilter {
    /// Text in the name, in any case.
    search: Option<String>,
    offset: Option<usize>,
    /// 50 by default, at most 1000.
    limit: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ScramUserList {
    /// The number of users that match the filter.
    all: usize,
    users: Vec<ScramUser>,
}

pub(super) async fn list(call: Call, filter: ScramUserFilter) -> Result<ScramUserList, ApiError> {
    let mut users = fetch(&call.brokers().await?, None).await?;
    in_background(move || {
        let search = TextFilter::new(filter.search.as_deref());
        users.retain(|user| search.matches([&*user.name]));
        users.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let (all, users) = paginate(users, filter.offset, filter.limit);
        ScramUserList { all, users }
    })
    .await
}

/// A password. It has no `Debug` or `Serialize`, so it cannot reach a log or a response.
struct Password(String);

impl<'de> Deserialize<'de> for Password {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Password, D::Error> {
        // serde's own message would quote a password that was sent as a number.
        String::deserialize(deserializer).map(Password).map_err(|_| D::Error::custom("expected a string"))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ScramPasswordRequest {
    name: String,
    #[schemars(with = "String")]
    password: Password,
    /// The mechanisms whose credentials are set.
    mechanisms: BTreeSet<ScramMechanism>,
    /// From 4096 (the default) to 16384.
    iterations: Option<i32>,
}

impl ScramPasswordRequest {
    /// Returns the iteration count.
    fn validate(&self) -> Result<NonZeroU32, ApiError> {
        validate_name("user name", &self.name)?;
        if !(1..=MAX_PASSWORD_BYTES).contains(&self.password.0.len()) {
            return Err(ApiError::bad_request(format!(
                "the password must have 1 to {MAX_PASSWORD_BYTES} bytes"
            )));
        }
        if self.mechanisms.is_empty() {
            return Err(ApiError::bad_request("choose SCRAM-SHA-256, SCRAM-SHA-512, or both"));
        }
        let iterations =
            Some(self.iterations.unwrap_or(DEFAULT_ITERATIONS)).filter(|it| ITERATIONS.contains(it));
        iterations.and_then(|it| NonZeroU32::new(it.unsigned_abs())).ok_or_else(|| {
            let (least, most) = (ITERATIONS.start(), ITERATIONS.end());
            ApiError::bad_request(format!("the iterations must be from {least} to {most}"))
        })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ScramDeleteRequest {
    name: String,
}

#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub(super) struct ScramChange {
    /// The mechanisms that get their first credential.
    created: Vec<ScramMechanism>,
    /// The mechanisms whose credential is replaced or deleted.
    replaced: Vec<ScramMechanism>,
    /// The mechanisms with which the old password keeps working.
    kept: Vec<ScramMechanism>,
    /// Whether the caller's own session uses a credential that is replaced or deleted.
    ends_own_session: bool,
}

impl ScramChange {
    /// `own_mechanism` is the mechanism of the caller's session if the change is to the caller's user.
    fn of(
        existing: &BTreeSet<ScramMechanism>,
        changed: &BTreeSet<ScramMechanism>,
        own_mechanism: Option<&str>,
    ) -> ScramChange {
        ScramChange {
            created: changed.difference(existing).copied().collect(),
            replaced: changed.intersection(existing).copied().collect(),
            kept: existing.difference(changed).copied().collect(),
            ends_own_session: changed.iter().any(|mechanism| own_mechanism == Some(mechanism.name())),
        }
    }
}

fn own_mechanism<'a>(call: &Call, cluster: &'a Cluster, name: &str) -> Option<&'a str> {
    cluster.properties().get("sasl.mechanism").filter(|_| call.caller.user.as_deref() == Some(name))
}

async fn base_command(call: &Call, name: &str) -> Result<Command, ApiError> {
    let command = call.command("kafka-configs.sh").await?.flag("--alter");
    Ok(command.option("--entity-type", "users").option("--entity-name", name))
}

pub(super) async fn set(
    call: Call,
    _: Empty,
    body: ScramPasswordRequest,
) -> Result<Change<ScramChange>, ApiError> {
    const ACTION: &str = "set the password";
    let iterations = body.validate()?;
    let cluster = call.brokers().await?;
    require_alter(&cluster, ACTION).await?;
    let existing = mechanisms_of(&cluster, &body.name).await?;
    let change = ScramChange::of(&existing, &body.mechanisms, own_mechanism(&call, &cluster, &body.name));
    let base = base_command(&call, &body.name).await?;
    // With `:?` the shell refuses to run the command while the variable is unset.
    let command = in_sequence(body.mechanisms.iter().map(|mechanism| {
        let mechanism = mechanism.name();
        format!("{base} --add-config \"{mechanism}=[iterations={iterations},password=${{PASSWORD:?}}]\"")
    }));
    if !call.dry_run {
        let requests = in_background(move || {
            let request = |mechanism: &ScramMechanism| AlterUserScramCredentialsRequest {
                deletions: Vec::new(),
                upsertions: vec![upsertion(&body.name, &body.password, mechanism.hash(), iterations)],
            };
            body.mechanisms.iter().map(|mechanism| (*mechanism, request(mechanism))).collect()
        });
        send(&cluster, requests.await?, ACTION).await?;
    }
    Ok(call.change(command, change))
}

fn upsertion(
    name: &str,
    password: &Password,
    hash: Hash,
    iterations: NonZeroU32,
) -> ScramCredentialUpsertion {
    let salt = salt(&[Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat());
    ScramCredentialUpsertion {
        name: name.to_owned(),
        mechanism: hash.code(),
        iterations: iterations.get().cast_signed(),
        salted_password: hash.salted_password(&password.0, &salt, iterations).into(),
        salt: salt.into(),
    }
}

pub(super) async fn delete(
    call: Call,
    _: Empty,
    body: ScramDeleteRequest,
) -> Result<Change<ScramChange>, ApiError> {
    const ACTION: &str = "delete the user";
    let cluster = call.brokers().await?;
    require_alter(&cluster, ACTION).await?;
    let existing = mechanisms_of(&cluster, &body.name).await?;
    if existing.is_empty() {
        let why = "this user has no SCRAM credentials; they may have been deleted already";
        return Err(ApiError::new(StatusCode::NOT_FOUND, why));
    }
    let change = ScramChange::of(&existing, &existing, own_mechanism(&call, &cluster, &body.name));
    let base = base_command(&call, &body.name).await?;
    let command = in_sequence(existing.iter().map(|it| base.clone().option("--delete-config", it.name())));
    if !call.dry_run {
        let request = |mechanism: &ScramMechanism| AlterUserScramCredentialsRequest {
            deletions: vec![ScramCredentialDeletion {
                name: body.name.clone(),
                mechanism: mechanism.hash().code(),
            }],
            upsertions: Vec::new(),
        };
        let requests = existing.iter().map(|mechanism| (*mechanism, request(mechanism))).collect();
        send(&cluster, requests, ACTION).await?;
    }
    Ok(call.change(command, change))
}

/// Sends one request per mechanism, because a request may name a user only once.
async fn send(
    cluster: &Cluster,
    requests: Vec<(ScramMechanism, AlterUserScramCredentialsRequest)>,
    action: &str,
) -> Result<(), ApiError> {
    let mut done = None;
    for (mechanism, request) in requests {
        let result = cluster.controller(&request).await.map_err(ApiError::from).and_then(|response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| outcome(it.error_code, it.error_message.as_deref(), action, "ALTER"))
        });
        result.map_err(|error| match done {
            Some(done) => {
                ApiError::new(error.status, format!("{} (only {done} was changed: try again)", error.why))
            }
            None => error,
        })?;
        done = Some(mechanism.name());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::ScramMechanism::{Sha256, Sha512};
    use super::*;

    #[test]
    fn errors_do_not_quote_the_password() {
        let long = "7".repeat(MAX_PASSWORD_BYTES + 1);
        for rest in [
            r#""password": 77777, "mechanisms": ["SCRAM-SHA-256"]"#,
            r#""password": "77777", "mechanisms": []"#,
            r#""password": "77777", "mechanisms": ["SCRAM-SHA-256"], "iterations": -4096"#,
            r#""password": "77777", "mechanisms": ["SCRAM-SHA-256"], "iterations": 16385"#,
            r#""password": "", "mechanisms": ["SCRAM-SHA-256"]"#,
            &format!(r#""password": "{long}", "mechanisms": ["SCRAM-SHA-256"]"#),
        ] {
            let why = match serde_json::from_str::<ScramPasswordRequest>(&format!(
                r#"{{"name": "ann", {rest}}}"#
            )) {
                Ok(request) => request.validate().expect_err(rest).why,
                Err(error) => error.to_string(),
            };
            assert!(!why.contains("77777"), "{why}");
        }
    }

    #[test]
    fn every_credential_has_its_own_salt() {
        let (password, iterations) = (Password("secret".to_owned()), NonZeroU32::MIN);
        let [first, second] = [(); 2].map(|()| upsertion("ann", &password, Hash::Sha256, iterations));
        assert_ne!(first.salt, second.salt);
        assert_eq!(first.salted_password, Hash::Sha256.salted_password("secret", &first.salt, iterations));
    }

    #[test]
    fn a_session_ends_only_if_its_own_mechanism_changes() {
        let (both, one) = (BTreeSet::from([Sha256, Sha512]), BTreeSet::from([Sha512]));
        let expected = ScramChange {
            created: vec![],
            replaced: vec![Sha512],
            kept: vec![Sha256],
            ends_own_session: true,
        };
        assert_eq!(ScramChange::of(&both, &one, Some("SCRAM-SHA-512")), expected);
        for other in [Some("SCRAM-SHA-256"), Some("PLAIN"), None] {
            assert!(!ScramChange::of(&both, &one, other).ends_own_session);
        }
        assert_eq!(ScramChange::of(&one, &both, None).created, [Sha256]);
    }
}
