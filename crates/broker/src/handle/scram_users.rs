//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use std::collections::BTreeMap;

use ottla_metadata::Image;
use ottla_metadata::decide::DerivedKeys;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use ottla_security::authorizer::{Operation, Resource};
use ottla_security::sasl::scram::Hash;
use ottla_status::scram::ScramUser;

use super::own_controller::OwnController;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The request has no timeout of its own.
const TIMEOUT_MS: i32 = 30_000;

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeUserScramCredentialsRequest = call.owned()?;
    call.check_response_size(
        request.users.as_ref().map_or(0, Vec::len),
        size_of::<DescribeUserScramCredentialsResult>() + 160,
    )?;
    call.reply(&described(&request, &call.services().metadata.image()))
}

fn described(
    request: &DescribeUserScramCredentialsRequest,
    image: &Image,
) -> DescribeUserScramCredentialsResponse {
    // How often each user is named. An empty list means every user, once.
    let mut users: BTreeMap<&str, usize> = BTreeMap::new();
    match request.users.as_deref() {
        None | Some([]) => users.extend(image.scram.keys().map(|(_, user)| (user.as_str(), 1))),
        Some(named) => named.iter().for_each(|user| *users.entry(&user.name).or_default() += 1),
    }
    let describe = |(user, times): (&str, usize)| {
        let mut result = DescribeUserScramCredentialsResult { user: user.to_owned(), ..Default::default() };
        let infos = [Hash::Sha256, Hash::Sha512].into_iter().filter_map(|hash| {
            let known = image.scram.get(&(hash.code(), user.to_owned()))?;
            Some(CredentialInfo { mechanism: hash.code(), iterations: known.iterations })
        });
        if times > 1 {
            result.error_code = ErrorCode::DuplicateResource.code();
            result.error_message = Some(format!(
                "Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
            ));
            return result;
        }
        result.credential_infos = infos.collect();
        if result.credential_infos.is_empty() {
            result.error_code = ErrorCode::ResourceNotFound.code();
            result.error_message =
                Some(format!("Attempt to describe a user credential that does not exist: {user}"));
        }
        result
    };
    DescribeUserScramCredentialsResponse {
        results: users.into_iter().map(describe).collect(),
        ..Default::default()
    }
}

/// Returns all credentials, if the client could replace them anyway. Without an authorizer, it must have logged in or be local.
pub(super) fn export(call: &Call<'_>) -> Option<Vec<ScramUser>> {
    let is_allowed = match call.access() {
        Some(access) => access.authorize_silently(Operation::Alter, Resource::Cluster),
        None => call.context.session.is_some() || call.context.address.ip().to_canonical().is_loopback(),
    };
    let image = call.services().metadata.image();
    let users = image.scram.iter().map(|((mechanism, name), credential)| ScramUser {
        name: name.clone(),
        mechanism: *mechanism,
        iterations: credential.iterations,
        salt: credential.salt.to_vec(),
        stored_key: credential.stored_key.to_vec(),
        server_key: credential.server_key.to_vec(),
    });
    is_allowed.then(|| users.collect())
}

/// Derives the stored key and server key from a salted password. The caller has validated the mechanism.
fn derived(mechanism: i8, salted_password: &[u8]) -> DerivedKeys {
    let hash = Hash::of_code(mechanism).expect("SECURITY-3 the mechanism of a credential was checked");
    let keys = hash.keys(salted_password);
    // A restore or a mirror has only the keys.
    if let Some((stored, server)) = ScramUser::decode_keys(salted_password, keys.stored.len()) {
        return DerivedKeys { stored_key: stored.to_vec().into(), server_key: server.to_vec().into() };
    }
    DerivedKeys { stored_key: keys.stored.into(), server_key: keys.server.into() }
}

pub(crate) fn alter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: AlterUserScramCredentialsRequest = call.owned()?;
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let names = request.deletions.iter().map(|deletion| &deletion.name);
        let names: Vec<String> =
            names.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).cloned().collect();
        let outcome = controller
            .submit(TIMEOUT_MS, move |cx| cx.controller.view().alter_scram_credentials(&request, &derived));
        let body = outcome.await?.unwrap_or_else(|error| {
            let result = |user| AlterUserScramCredentialsResult {
                user,
                error_code: error.code().code(),
                error_message: Some(error.to_string()),
            };
            AlterUserScramCredentialsResponse {
                results: names.into_iter().map(result).collect(),
                ..Default::default()
            }
        });
        to.with(&body)
    })))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_metadata::image::ScramCredential;
    use ottla_protocol::messages::describe_user_scram_credentials_request::UserName;

    use super::*;

    #[test]
    fn users_are_described_without_their_secrets() {
        let mut image = Image::default();
        for (mechanism, user) in [(1, "bob"), (2, "bob"), (2, "eve")] {
            let (salt, stored_key, server_key) = Default::default();
            let credential = ScramCredential { salt, stored_key, server_key, iterations: 8192 };
            image.scram.insert((mechanism, user.to_owned()), Arc::new(credential));
        }
        let describe_users = |names: Option<&[&str]>| {
            let named =
                |names: &[&str]| names.iter().map(|name| UserName { name: (*name).to_owned() }).collect();
            let request = DescribeUserScramCredentialsRequest { users: names.map(named) };
            let outcome = described(&request, &image).results.into_iter();
            outcome.map(|it| (it.user, it.error_code, it.credential_infos.len())).collect::<Vec<_>>()
        };
        let all = vec![("bob".to_owned(), 0, 2), ("eve".to_owned(), 0, 1)];
        assert_eq!(describe_users(None), all);
        assert_eq!(describe_users(Some(&[])), all);
        assert_eq!(
            describe_users(Some(&["eve", "eve", "x"])),
            [("eve".to_owned(), 92, 0), ("x".to_owned(), 91, 0)]
        );
    }

    #[test]
    fn keys_are_those_that_a_login_is_checked_with() {
        let keys = Hash::Sha512.keys(b"salted");
        assert_eq!(derived(2, b"salted").stored_key, keys.stored);
    }
}
