//! Parses SCRAM credentials from command lines. Only salted hashes are sent or stored, never the password.

use std::num::NonZeroU32;

use bytes::Bytes;
use ottla_admin::scram::{Credential, credential, new_salt};
use ottla_protocol::metadata_records::UserScramCredentialRecord;
use ottla_security::sasl::scram::{DEFAULT_ITERATIONS, Hash};

const MAX_ITERATIONS: i32 = 16_384;

/// Returns the hash function of the SCRAM mechanism `name`.
pub(crate) fn hash(name: &str) -> Option<Hash> {
    [Hash::Sha256, Hash::Sha512].into_iter().find(|hash| hash.mechanism() == name)
}

fn rounds(iterations: i32) -> NonZeroU32 {
    u32::try_from(iterations)
        .ok()
        .and_then(NonZeroU32::new)
        .expect("TOOLS-1 the number of iterations is checked")
}

fn salted(hash: Hash, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
    hash.salted_password(password, salt, rounds(iterations))
}

/// Parses the credential of `kafka-configs --add-config 'SCRAM-SHA-256=[iterations=8192,password=secret]'`.
/// Error messages never contain the password.
pub(crate) fn upsertion(user: &str, hash: Hash, value: &str) -> Result<Credential, String> {
    let mechanism = hash.mechanism();
    let wrong = || format!("Invalid credential property {mechanism}=[hidden]");
    let (iterations, password) = match value.strip_prefix("password=") {
        Some(password) => (DEFAULT_ITERATIONS, password),
        None => {
            let rest = value.strip_prefix("iterations=").ok_or_else(wrong)?;
            let (iterations, password) = rest.split_once(",password=").ok_or_else(wrong)?;
            let iterations = if iterations == "-1" { Ok(DEFAULT_ITERATIONS) } else { iterations.parse() };
            (iterations.map_err(|_| wrong())?, password)
        }
    };
    if iterations < DEFAULT_ITERATIONS {
        return Err(format!(
            "Iterations {iterations} is less than the minimum {DEFAULT_ITERATIONS} required for {mechanism}"
        ));
    }
    if iterations > MAX_ITERATIONS {
        return Err(format!(
            "Iterations {iterations} is more than the maximum {MAX_ITERATIONS} for {mechanism}"
        ));
    }
    Ok(credential(user, hash, password, rounds(iterations)))
}

/// Parses an argument of `kafka-storage format --add-scram` into a bootstrap record. The errors match Kafka's
/// `ScramParser`.
pub(crate) fn record(argument: &str) -> Result<UserScramCredentialRecord, String> {
    let text = argument.trim();
    let Some((mechanism, rest)) = text.split_once('=') else {
        return Err(format!("Failed to find equals sign in SCRAM argument '{text}'"));
    };
    let hash =
        hash(mechanism).ok_or_else(|| format!("The add-scram mechanism {mechanism} is not supported."))?;
    let rest = rest.strip_prefix('[').ok_or("Expected configuration string to start with [")?;
    let inner = rest.strip_suffix(']').ok_or("Expected configuration string to end with ]")?;
    let (mut name, mut password, mut salt, mut salted_password) = (None, None, None, None);
    let mut iterations = DEFAULT_ITERATIONS;
    for part in inner.split(',') {
        let (key, value) =
            part.split_once('=').ok_or("Failed to find equals sign in a part of the add-scram argument")?;
        let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value);
        let decoded = || {
            use base64::Engine as _;
            let bytes = base64::engine::general_purpose::STANDARD.decode(value);
            bytes.map_err(|_| format!("Failed to decode given {key}: it is not valid base64"))
        };
        match key.trim() {
            "name" => name = Some(value.to_owned()),
            "password" => password = Some(value),
            "salt" => salt = Some(decoded()?),
            "saltedpassword" => salted_password = Some(decoded()?),
            "iterations" => {
                iterations = value.parse().map_err(|_| format!("Failed to parse iterations: {value}"))?;
            }
            other => return Err(format!("Unknown SCRAM configuration: {other}")),
        }
    }
    let name = name.filter(|name| !name.is_empty()).ok_or("You must supply 'name' to add-scram")?;
    if iterations < DEFAULT_ITERATIONS {
        return Err(format!("The 'iterations' value must be >= {DEFAULT_ITERATIONS} for add-scram"));
    }
    if iterations > MAX_ITERATIONS {
        return Err(format!("The 'iterations' value must be <= {MAX_ITERATIONS} for add-scram"));
    }
    let (salt, salted_password) = match (salt, password, salted_password) {
        (_, None, None) => {
            return Err("You must supply one of 'password' or 'saltedpassword' to add-scram".into());
        }
        (_, Some(_), Some(_)) => {
            return Err("You must supply only one of 'password' or 'saltedpassword' to add-scram".into());
        }
        (None, None, Some(_)) => {
            return Err("You must supply 'salt' with 'saltedpassword' to add-scram".into());
        }
        (Some(salt), None, Some(salted_password)) => (salt, salted_password),
        (salt, Some(password), None) => {
            let salt = salt.unwrap_or_else(new_salt);
            let salted_password = salted(hash, password, &salt, iterations);
            (salt, salted_password)
        }
    };
    let keys = hash.keys(&salted_password);
    let [salt, stored_key, server_key] = [salt, keys.stored, keys.server].map(Bytes::from);
    Ok(UserScramCredentialRecord { name, mechanism: hash.code(), salt, stored_key, server_key, iterations })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_for_a_running_cluster() {
        let made = upsertion("bob", Hash::Sha512, "iterations=8192,password=a=b,c").unwrap();
        assert_eq!((made.name.as_str(), made.mechanism, made.iterations), ("bob", 2, 8192));
        assert_eq!(made.salted_password, salted(Hash::Sha512, "a=b,c", &made.salt, 8192));
        assert_eq!(upsertion("bob", Hash::Sha256, "password=x").unwrap().iterations, 4096);
        for wrong in ["secret", "iterations=9,password=secret", "iterations=x,password=secret", "password"] {
            let error = upsertion("bob", Hash::Sha256, wrong).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_credential_that_a_cluster_begins_with() {
        let made = record(
            r#"SCRAM-SHA-256=[name=bob,password="bob-secret",salt="am1saWp6YnB3ZnRoMWptcDlmMDFsbm5vdw=="]"#,
        );
        let made = made.unwrap();
        assert_eq!((made.name.as_str(), made.iterations), ("bob", 4096));
        let keys = Hash::Sha256.keys(&salted(Hash::Sha256, "bob-secret", b"jmlijzbpwfth1jmp9f01lnnow", 4096));
        assert_eq!((made.stored_key.to_vec(), made.server_key.to_vec()), (keys.stored, keys.server));
        for (wrong, message) in [
            ("nonsense", "Failed to find equals sign in SCRAM argument 'nonsense'"),
            ("SCRAM-SHA-1=[name=a,password=b]", "The add-scram mechanism SCRAM-SHA-1 is not supported."),
            ("SCRAM-SHA-256=name=a", "Expected configuration string to start with ["),
            ("SCRAM-SHA-256=[password=b]", "You must supply 'name' to add-scram"),
            ("SCRAM-SHA-256=[name=a]", "You must supply one of 'password' or 'saltedpassword' to add-scram"),
            (
                "SCRAM-SHA-256=[name=a,saltedpassword=YQ==]",
                "You must supply 'salt' with 'saltedpassword' to add-scram",
            ),
            (
                "SCRAM-SHA-256=[name=a,password=b,iterations=1]",
                "The 'iterations' value must be >= 4096 for add-scram",
            ),
        ] {
            assert_eq!(record(wrong).unwrap_err(), message);
        }
    }
}
