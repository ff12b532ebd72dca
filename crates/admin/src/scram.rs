//! The SCRAM credentials of users (KIP-554). A password is only hashed, and never sent to a broker.

use std::num::NonZeroU32;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
pub use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion as Credential;
use ottla_protocol::messages::describe_user_scram_credentials_request::UserName;
pub use ottla_protocol::messages::describe_user_scram_credentials_response::CredentialInfo;
use ottla_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
pub use ottla_security::sasl::scram::Hash;
use uuid::Uuid;

use crate::error::check;
use crate::{Admin, Result, Results};

/// Returns a random salt.
pub fn new_salt() -> Vec<u8> {
    ottla_security::sasl::scram::salt(&[Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat())
}

/// Hashes a password with a new salt, which takes milliseconds of CPU time. Brokers accept 4,096 to 16,384 iterations.
pub fn credential(user: &str, hash: Hash, password: &str, iterations: NonZeroU32) -> Credential {
    let salt = new_salt();
    Credential {
        name: user.to_owned(),
        mechanism: hash.code(),
        iterations: iterations.get().cast_signed(),
        salted_password: hash.salted_password(password, &salt, iterations).into(),
        salt: salt.into(),
    }
}

impl Admin {
    /// Returns the mechanisms and iteration counts of `users`, or of all users if it is empty. A user without credentials is
    /// omitted.
    pub async fn describe_scram_users(
        &self,
        users: &[String],
    ) -> Result<Results<String, Vec<CredentialInfo>>> {
        let users =
            (!users.is_empty()).then(|| users.iter().map(|name| UserName { name: name.clone() }).collect());
        let response = self.cluster.any(&DescribeUserScramCredentialsRequest { users }).await?;
        check(response.error_code, response.error_message)?;
        let known =
            response.results.into_iter().filter(|it| it.error_code != ErrorCode::ResourceNotFound.code());
        Ok(known
            .map(|it| (it.user, check(it.error_code, it.error_message).map(|()| it.credential_infos)))
            .collect())
    }

    /// Sets and deletes credentials, and fails if any change fails. Brokers accept only one change for each user in a call.
    pub async fn alter_scram_credentials(
        &self,
        set: Vec<Credential>,
        delete: Vec<(String, Hash)>,
    ) -> Result<()> {
        let deletions =
            delete.into_iter().map(|(name, hash)| ScramCredentialDeletion { name, mechanism: hash.code() });
        let request = AlterUserScramCredentialsRequest { deletions: deletions.collect(), upsertions: set };
        let response = self.cluster.controller(&request).await?;
        response.results.into_iter().try_for_each(|it| check(it.error_code, it.error_message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_credential_has_its_own_salt() {
        let iterations = NonZeroU32::MIN;
        let [first, second] = [(); 2].map(|()| credential("ann", Hash::Sha256, "secret", iterations));
        assert_ne!(first.salt, second.salt);
        assert_eq!(first.salted_password, Hash::Sha256.salted_password("secret", &first.salt, iterations));
    }
}
