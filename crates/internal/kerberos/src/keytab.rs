//! Keytabs in the format 0x0502, which MIT Kerberos, Heimdal, Java and Active Directory's `ktpass` write.
//!
//! The names and versions in a keytab are often as someone typed them, because Active Directory ignores case and
//! `ktpass` takes any version. So they only select the keys to try, and decryption decides.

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
    /// Whether the entry has only the lowest 8 bits of its version.
    has_short_version: bool,
    timestamp: u32,
    etype: i32,
    key: &'a [u8],
}

impl<'a> Entry<'a> {
    fn read(mut reader: Reader<'a>) -> Option<Entry<'a>> {
        let count = reader.u16()?;
        let realm = reader.bytes16()?;
        let components = (0..count).map(|_| reader.bytes16()).collect::<Option<Vec<_>>>()?;
        let (_name_type, timestamp, short_version) = (reader.u32()?, reader.u32()?, reader.u8()?);
        let (etype, key) = (reader.u16()?.into(), reader.bytes16()?);
        let long_version = reader.u32().filter(|version| *version != 0);
        Some(Entry {
            principal: PrincipalName::from_parts(&components, realm),
            version: long_version.unwrap_or(short_version.into()),
            has_short_version: long_version.is_none(),
            timestamp,
            etype,
            key,
        })
    }
}

/// Continues versions of 8 bits beyond 255: a low version that was written after a high one is the newer key.
fn unwrap_versions(entries: &mut [Entry<'_>]) {
    let high = entries.iter().enumerate().filter(|(_, entry)| (241..=255).contains(&entry.version));
    let Some(last_high) = high.map(|(at, entry)| (entry.timestamp, at)).max() else { return };
    for (at, entry) in entries.iter_mut().enumerate() {
        if entry.has_short_version && entry.version < 128 && (entry.timestamp, at) > last_high {
            entry.version += 256;
        }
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
    /// Reads the keys of `principal` whose types are supported and permitted. As in Java, the case of the name does
    /// not matter.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`] if the keytab is damaged. Another kind if it is intact but has no such key.
    pub fn from_keytab(keytab: &[u8], principal: &PrincipalName, config: &Krb5Config) -> Result<Keys> {
        let Some(records) = keytab.strip_prefix(&[5, 2]) else {
            return Err(KerberosError::invalid("the file is not a keytab of the format 0x0502"));
        };
        let (mut own, mut others) = (Vec::new(), Vec::new());
        read_entries(Reader(records), |entry| match &entry.principal {
            Some(name) if name.eq_ignore_case(principal) => own.push(entry),
            Some(name) if others.len() < MAX_LISTED && !others.contains(&name.to_string()) => {
                others.push(name.to_string());
            }
            _ => {}
        })
        .ok_or_else(|| KerberosError::invalid("the keytab is truncated or damaged"))?;
        unwrap_versions(&mut own);
        // Of two entries with one version, the one with the same spelling comes first, and then the one added last.
        own.reverse();
        own.sort_by_key(|entry| Reverse((entry.version, entry.principal.as_ref() == Some(principal))));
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

    /// Returns the newest key of this type, with its version.
    pub(crate) fn newest(&self, etype: EncryptionType) -> Option<&(u32, Key)> {
        self.keys.iter().find(|(_, key)| key.etype == etype)
    }

    /// Decrypts with the key of the stated version. If that fails, it tries keys with the version 0, which stands for
    /// any, then those whose version has the same lowest 8 bits, and then the newest.
    pub(crate) fn decrypt(&self, usage: u32, data: &EncryptedData<'_>, subject: &str) -> Result<Vec<u8>> {
        let wanted = data.kvno.map(|version| version as u32);
        let rank = |version: u32| match wanted {
            Some(wanted) if version == wanted => 0,
            Some(_) if version == 0 => 1,
            Some(wanted) if version as u8 == wanted as u8 => 2,
            _ => 3,
        };
        let of_type = || self.keys.iter().filter(|(_, key)| key.etype.number() == data.etype);
        let ranked = (0..=3).flat_map(|next| of_type().filter(move |(version, _)| rank(*version) == next));
        let mut tried = ranked.take(MAX_TRIED_KEYS);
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
