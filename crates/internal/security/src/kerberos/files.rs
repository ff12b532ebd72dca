//! Reads `krb5.conf`, keytabs, ticket caches and `resolv.conf`, each with a size limit.

use std::fs::{self, File};
use std::io::{self, Read};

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

/// The source of the Kerberos configuration, chosen as a JVM does. Java ignores `KRB5_CONFIG`, so that applies only
/// where Java would find no file: a node must not get another default realm than Apache Kafka had on the same host.
#[derive(Debug, Clone)]
pub(super) struct ConfigSource {
    /// Empty if no file is named and none of the usual ones exists.
    paths: Vec<String>,
    /// The default realm, and its KDCs separated by colons.
    realm: Option<(String, String)>,
}

impl ConfigSource {
    pub(super) fn of(
        properties: &SystemProperties,
        variable: &dyn Fn(&str) -> Option<String>,
        exists: &dyn Fn(&str) -> bool,
    ) -> Result<ConfigSource> {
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
        let usual = variable("JAVA_HOME").map(|home| format!("{home}/conf/security/krb5.conf"));
        let mut usual = usual.into_iter().chain([SYSTEM_CONFIG.to_owned()]);
        let paths = match property("java.security.krb5.conf").or_else(|| usual.find(|path| exists(path))) {
            Some(path) => vec![path],
            None => {
                let list = variable("KRB5_CONFIG").unwrap_or_default();
                list.split(':').filter(|path| exists(path)).map(str::to_owned).collect()
            }
        };
        Ok(ConfigSource { paths, realm })
    }

    pub(super) fn load(&self) -> Result<Krb5Config> {
        let paths: Vec<&str> = self.paths.iter().map(String::as_str).collect();
        let config = Krb5Config::load_list(&paths, &Disk)?;
        Ok(match &self.realm {
            Some((realm, kdcs)) => config.with_default_realm(realm, &kdcs.split(':').collect::<Vec<_>>()),
            None => config,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_mit_kerberos_applies_where_java_finds_no_file() {
        let paths = |options: &str, existing: &[&str]| {
            let variable = |name: &str| match name {
                "KAFKA_OPTS" => Some(options.to_owned()),
                "KRB5_CONFIG" => Some("/a:/gone::/b".to_owned()),
                _ => None,
            };
            let exists = |path: &str| existing.contains(&path);
            ConfigSource::of(&SystemProperties::read(&variable), &variable, &exists).unwrap().paths
        };
        assert_eq!(paths("", &["/a", "/b"]), ["/a", "/b"]);
        assert_eq!(paths("", &["/a", SYSTEM_CONFIG]), [SYSTEM_CONFIG]);
        assert_eq!(paths("-Djava.security.krb5.conf=/named", &["/a", SYSTEM_CONFIG]), ["/named"]);
        assert!(paths("", &[]).is_empty());
    }
}
