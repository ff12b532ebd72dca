//! Lists, sets and deletes SCRAM credentials (KIP-554). A password is only hashed: it is never sent to a broker,
//! logged, or included in a response.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use hyper::StatusCode;
use ottla_admin::scram::{Credential, credential};
use ottla_admin::{Admin, all_ok};
use ottla_base::sort::CollectBTree;
use ottla_client::Cluster;
use ottla_security::sasl::scram::{DEFAULT_ITERATIONS, Hash};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::{TextFilter, failure, in_background, in_sequence, paginate, require_alter, validate_name};
use crate::api::{ApiError, Call, Change, Command, Empty};

/// The iteration counts that brokers accept.
const ITERATIONS: RangeInclusive<i32> = DEFAULT_ITERATIONS..=16_384;
const MAX_PASSWORD_BYTES: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ScramCredentialInfo {
    mechanism: ScramMechanism,
    iterations: i32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ScramUser {
    name: String,
    credentials: Vec<ScramCredentialInfo>,
}

/// Fetches one user or all. A user without credentials is omitted.
async fn fetch(cluster: &Cluster, name: Option<&str>) -> Result<Vec<ScramUser>, ApiError> {
    let users = Admin::new(cluster).describe_scram_users(name.map(str::to_owned).as_slice()).await;
    let users = users.and_then(all_ok).map_err(|error| failure(error, "read the SCRAM users", "DESCRIBE"))?;
    let users = users.into_iter().map(|(name, infos)| {
        let credentials = infos.iter().filter_map(|info| {
            let mechanism = ScramMechanism::of_code(info.mechanism)?;
            Some(ScramCredentialInfo { mechanism, iterations: info.iterations })
        });
        ScramUser { credentials: credentials.collect(), name }
    });
    Ok(users.collect())
}

async fn mechanisms_of(cluster: &Cluster, name: &str) -> Result<BTreeSet<ScramMechanism>, ApiError> {
    let credentials = fetch(cluster, Some(name)).await?.into_iter().flat_map(|user| user.credentials);
    Ok(credentials.map(|credential| credential.mechanism).collect_btree())
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ScramUserFilter {
    /// Text in the name, in any case.
    search: Option<String>,
    offset: Option<usize>,
    /// 50 by default, at most 1000.
    limit: Option<usize>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ScramPasswordRequest {
    name: String,
    #[cfg_attr(test, schemars(with = "String"))]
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
        if !self.name.is_ascii() {
            return Err(ApiError::bad_request(
                "this user could never log in, because Kafka's SCRAM allows only ASCII in names",
            ));
        }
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

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ScramDeleteRequest {
    name: String,
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    if existing.is_empty() && body.name.contains(':') {
        return Err(ApiError::bad_request(
            "this user could never log in to the console or the registry, because HTTP allows no ':' in names: omit a prefix such as User:",
        ));
    }
    let call = call.pinned(existing.iter().map(|it| it.name()).collect::<Vec<_>>())?;
    let change = ScramChange::of(&existing, &body.mechanisms, own_mechanism(&call, &cluster, &body.name));
    let base = base_command(&call, &body.name).await?;
    // With `:?` the shell refuses to run the command while the variable is unset.
    let command = in_sequence(body.mechanisms.iter().map(|mechanism| {
        let mechanism = mechanism.name();
        format!("{base} --add-config \"{mechanism}=[iterations={iterations},password=${{PASSWORD:?}}]\"")
    }));
    if !call.dry_run {
        let name = body.name.clone();
        let changes = in_background(move || {
            let hashed =
                |it: &ScramMechanism| credential(&body.name, it.hash(), &body.password.0, iterations);
            body.mechanisms.iter().map(|it| (*it, Some(hashed(it)))).collect()
        });
        send(&cluster, &name, changes.await?, ACTION).await?;
    }
    Ok(call.change(command, change))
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
        send(&cluster, &body.name, existing.iter().map(|it| (*it, None)).collect(), ACTION).await?;
    }
    Ok(call.change(command, change))
}

/// Sets credentials, or deletes those that are `None`. It sends one request per mechanism,
/// because a request may name a user only once.
async fn send(
    cluster: &Cluster,
    user: &str,
    changes: Vec<(ScramMechanism, Option<Credential>)>,
    action: &str,
) -> Result<(), ApiError> {
    let mut done = None;
    for (mechanism, new) in changes {
        let delete = new.is_none().then(|| (user.to_owned(), mechanism.hash()));
        let result =
            Admin::new(cluster).alter_scram_credentials(Vec::from_iter(new), Vec::from_iter(delete)).await;
        let result = result.map_err(|error| failure(error, action, "ALTER"));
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
