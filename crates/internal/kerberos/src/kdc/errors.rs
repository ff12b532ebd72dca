//! The error codes of RFC 4120, section 7.5.9, with the texts that users know from Java.

use crate::error::ErrorKind::{ClockSkew, EncryptionType, Rejected, StaleTicket, Temporary, WrongKey};
use crate::error::KerberosError;
use crate::messages::KrbError;

pub(crate) const PREAUTH_REQUIRED: i32 = 25;
pub(super) const UNAVAILABLE: i32 = 29;
/// The most bytes of the sender's own text that a message quotes.
const MAX_TEXT_BYTES: usize = 100;

/// Converts the error of a KDC or a service.
pub(crate) fn describe(error: &KrbError<'_>) -> KerberosError {
    const KEYTAB: &str = "check that the keytab has the principal's current key";
    let (kind, text, advice) = match error.error_code {
        1 => (Rejected, "Client's entry in database has expired", ""),
        2 => (Rejected, "Server's entry in database has expired", ""),
        6 => (Rejected, "Client not found in Kerberos database", "check the principal in the JAAS entry"),
        7 => (
            Rejected,
            "Server not found in Kerberos database",
            "check sasl.kerberos.service.name, and that the host name is the one in the service's principal",
        ),
        12 => (Rejected, "KDC policy rejects request", ""),
        13 => (Rejected, "KDC cannot accommodate requested option", ""),
        14 => (
            EncryptionType,
            "KDC has no support for encryption type",
            "give the client and the service AES keys, because RC4 and DES are not supported",
        ),
        18 => (WrongKey, "Clients credentials have been revoked", "unlock or enable the account"),
        20 => (StaleTicket, "TGT has been revoked", ""),
        21 => (Temporary, "Client not yet valid - try again later", ""),
        22 => (Temporary, "Server not yet valid - try again later", ""),
        23 => (WrongKey, "Password has expired - change password to reset", ""),
        24 => (WrongKey, "Pre-authentication information was invalid", KEYTAB),
        PREAUTH_REQUIRED => {
            (Rejected, "Additional pre-authentication required", "only encrypted timestamps are supported")
        }
        UNAVAILABLE => (Temporary, "A service is not available", ""),
        31 => (StaleTicket, "Integrity check on decrypted field failed", KEYTAB),
        32 => (StaleTicket, "Ticket expired", ""),
        33 => (Temporary, "Ticket not yet valid", ""),
        34 => (Temporary, "Request is a replay", ""),
        37 => (ClockSkew, "Clock skew too great", "synchronize the clocks"),
        41 => (StaleTicket, "Message stream modified", ""),
        44 => (StaleTicket, "Specified version of key is not available", ""),
        68 => (Rejected, "Wrong realm", "check the realm of the principal"),
        _ => (Rejected, "Kerberos error", ""),
    };
    let mut message = format!("{text} ({})", error.error_code);
    if let Some(own) = error.e_text.filter(|own| !own.0.is_empty()) {
        message += &format!(" - {}", own.0[..own.0.len().min(MAX_TEXT_BYTES)].escape_ascii());
    }
    if !advice.is_empty() {
        message += &format!("; {advice}");
    }
    KerberosError::new(kind, message)
}
