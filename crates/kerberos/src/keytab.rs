//! Keytabs in the format 0x0502, which MIT Kerberos, Heimdal, Java and Active Directory's `ktpass` write.

use std::cmp::Reverse;

use crate::config::Krb5Config;
use crate::crypto::{self, EncryptionType, Key};
use crate::error::{ErrorKind, KerberosError, Result};
use crate::messages::EncryptedData;
use crate::name::PrincipalName;
use crate::reader::Reader;

/// The most keys that are tried on one message, which limits the work that a forged ticket causes.
const MAX_TRIED_KEYS: usize = 4;
/// The most other principals that an error lists.
const MAX_LISTED: usize = 5;

/// The usable keys of one principal in a keytab. `Debug` shows no key.
#[derive(Debug, Clone)]
pub struct Keys {
    principal: PrincipalName,
    /// Each key with its version, the newest first. Never empty.
    keys: Vec<(u32, Key)>,
    has_rc4: bool,
}

struct Entry<'a> {
    /// `None` for a name that no configuration can refer to.
    principal: Option<PrincipalName>,
    version: u32,
    etype: i32,
    key: &'a [u8],
}

impl<'a> Entry<'a> {
    fn read(mut reader: Reader<'a>) -> Option<Entry<'a>> {
        let count = reader.u16()?;
        let realm = reader.bytes16()?;
        let components = (0..count).map(|_| reader.bytes16()).collect::<Option<Vec<_>>>()?;
        let (_name_type, _timestamp, short_version) = (reader.u32()?, reader.u32()?, reader.u8()?);
        let (etype, key) = (reader.u16()?.into(), reader.bytes16()?);
        let version = reader.u32().filter(|version| *version != 0).unwrap_or(short_version.into());
        Some(Entry { principal: PrincipalName::from_parts(&components, realm), version, etype, key })
    }
}

/// Passes each entry to `visit`. Returns `None` if the file is damaged.
fn read_entries<'a>(mut reader: Reader<'a>, mut visit: impl FnMut(Entry<'a>)) -> Option<()> {
    while !reader.0.is_empty() {
        let length = reader.u32()?.cast_signed();
        let record = reader.take(length.unsigned_abs() as usize)?;
        match length {
            0 => break,
            // A removed entry leaves a hole.
            ..0 => {}
            _ => visit(Entry::read(Reader(record))?),
        }
    }
    Some(())
}

impl Keys {
    /// Reads the keys of `principal` whose types are supported and permitted.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`] if the keytab is damaged. Another kind if it is intact but has no such key.
    pub fn from_keytab(keytab: &[u8], principal: &PrincipalName, config: &Krb5Config) -> Result<Keys> {
        let Some(records) = keytab.strip_prefix(&[5, 2]) else {
            return Err(KerberosError::invalid("the file is not a keytab of the format 0x0502"));
        };
        let (mut own, mut others) = (Vec::new(), Vec::new());
        read_entries(Reader(records), |entry| match &entry.principal {
            Some(name) if name == principal => own.push(entry),
            Some(name) if others.len() < MAX_LISTED && !others.contains(&name.to_string()) => {
                others.push(name.to_string());
            }
            _ => {}
        })
        .ok_or_else(|| KerberosError::invalid("the keytab is truncated or damaged"))?;
        // Of two entries with one version, the later one was added last.
        own.reverse();
        own.sort_by_key(|entry| Reverse(entry.version));
        let subject = format!("the key of {principal}");
        let (mut keys, mut refusal) = (Vec::new(), None);
        for entry in &own {
            match config.permit(entry.etype, &subject) {
                Ok(_) => keys.push((entry.version, Key::new(entry.etype, entry.key, &subject)?)),
                Err(error) if refusal.is_none() || crypto::is_rc4(entry.etype) => refusal = Some(error),
                Err(_) => {}
            }
        }
        if keys.is_empty() {
            return Err(refusal.unwrap_or_else(|| {
                let others = if others.is_empty() {
                    "it is empty".to_owned()
                } else {
                    format!("it has {}", others.join(", "))
                };
                KerberosError::new(
                    ErrorKind::Rejected,
                    format!("the keytab has no key of {principal}; {others}"),
                )
            }));
        }
        let has_rc4 = own.iter().any(|entry| crypto::is_rc4(entry.etype));
        Ok(Keys { principal: principal.clone(), keys, has_rc4 })
    }

    /// Returns the owner of the keys.
    #[must_use]
    pub fn principal(&self) -> &PrincipalName {
        &self.principal
    }

    /// Returns the highest key version.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.keys[0].0
    }

    /// Returns whether the keytab also has an RC4 key of the principal. If so, the KDC may issue RC4 tickets.
    #[must_use]
    pub fn has_rc4(&self) -> bool {
        self.has_rc4
    }

    /// Returns the key of this type that has the highest version in the keytab.
    pub(crate) fn current(&self, etype: EncryptionType) -> Option<&Key> {
        let found = self.keys.iter().find(|(version, key)| *version == self.version() && key.etype == etype);
        found.map(|(_, key)| key)
    }

    /// Decrypts with the key of the stated version. Keytabs that were made by hand often have wrong versions, so the
    /// newest keys of the type are tried next.
    pub(crate) fn decrypt(&self, usage: u32, data: &EncryptedData<'_>, subject: &str) -> Result<Vec<u8>> {
        let wanted = data.kvno.map(|version| version as u32);
        let of_type = || self.keys.iter().filter(|(_, key)| key.etype.number() == data.etype);
        let exact = of_type().filter(|(version, _)| Some(*version) == wanted);
        let others = of_type().filter(|(version, _)| Some(*version) != wanted);
        let mut tried = exact.chain(others).take(MAX_TRIED_KEYS);
        tried.find_map(|(_, key)| key.decrypt(usage, data.cipher.0)).ok_or_else(|| {
            let message = format!(
                "no key of {} decrypts {subject}, which needs {} in version {}; the keytab's newest version is {}",
                self.principal,
                crypto::type_name(data.etype),
                wanted.map_or_else(|| "unknown".to_owned(), |version| version.to_string()),
                self.version()
            );
            KerberosError::new(ErrorKind::WrongKey, message)
        })
    }
}
