//! Reads `krb5.conf`, keytabs, ticket caches and `resolv.conf`, each with a size limit.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use ottla_kerberos::{ConfigFiles, KerberosError, Krb5Config};

use super::Result;
use crate::jvm::SystemProperties;

/// The size limit of a file. A ticket cache with 100 of Active Directory's largest tickets has 6.5 MB.
const MAX_FILE_BYTES: u64 = 16 << 20;
const SYSTEM_CONFIG: &str = "/etc/krb5.conf";

pub(super) fn read(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("the file has more than {MAX_FILE_BYTES} bytes")));
    }
    Ok(bytes)
}

struct Disk;

impl ConfigFiles for Disk {
    fn read(&self, path: &str) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&read(path)?).into_owned())
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            names.extend(entry.file_name().into_string().ok().filter(|_| entry.path().is_file()));
        }
        Ok(names)
    }
}

/// Returns the addresses in the `nameserver` lines of `/etc/resolv.conf`, for finding KDCs in DNS.
///
/// # Errors
/// The file cannot be read.
pub fn name_servers() -> io::Result<Vec<String>> {
    let text = Disk.read("/etc/resolv.conf")?;
    let addresses =
        text.lines().filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next());
    Ok(addresses.map(str::to_owned).collect())
}

/// The source of the Kerberos configuration, chosen as a JVM does.
#[derive(Debug, Clone)]
pub(super) struct ConfigSource {
    /// `None` if no file is named and none of the usual ones exists.
    path: Option<String>,
    /// The default realm, and its KDCs separated by colons.
    realm: Option<(String, String)>,
}

impl ConfigSource {
    pub(super) fn of(properties: &SystemProperties, java_home: Option<String>) -> Result<ConfigSource> {
        let property = |name: &str| properties.get(name).filter(|value| !value.is_empty()).map(str::to_owned);
        let realm = match (property("java.security.krb5.realm"), property("java.security.krb5.kdc")) {
            (Some(realm), Some(kdcs)) => Some((realm, kdcs)),
            (None, None) => None,
            _ => {
                return Err(KerberosError::invalid(
                    "set both -Djava.security.krb5.realm and -Djava.security.krb5.kdc, or neither",
                ));
            }
        };
        let usual = java_home.map(|home| format!("{home}/conf/security/krb5.conf"));
        let mut usual = usual.into_iter().chain([SYSTEM_CONFIG.to_owned()]);
        let path =
            property("java.security.krb5.conf").or_else(|| usual.find(|path| Path::new(path).exists()));
        Ok(ConfigSource { path, realm })
    }

    pub(super) fn load(&self) -> Result<Krb5Config> {
        let config = match &self.path {
            Some(path) => Krb5Config::load(path, &Disk)?,
            None => Krb5Config::parse("")?,
        };
        Ok(match &self.realm {
            Some((realm, kdcs)) => config.with_default_realm(realm, &kdcs.split(':').collect::<Vec<_>>()),
            None => config,
        })
    }
}
