//! A KDC of MIT Kerberos on a loopback port, with its own directory. It serves [`REALM`] and [`PARTNER`], whose users
//! [`REALM`] trusts. Nothing in its configuration makes a client use DNS.

mod samba;

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::machine::Need;
use crate::ports::free_ports;
use crate::process::{self, KillOnDrop};
use crate::retry::retry;

pub use samba::Domain;

/// The default realm, which the host `localhost` is in.
pub const REALM: &str = "OTTLA.TEST";
/// The trusted realm.
pub const PARTNER: &str = "PARTNER.TEST";
/// The principal of every node that clients reach as `localhost`. Its user name is `kafka`.
pub const NODE: &str = "kafka/localhost@OTTLA.TEST";
/// The start of a JAAS configuration for GSSAPI.
pub const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule required";
/// The encryption types 17 to 20.
pub const TYPES: [&str; 4] = [
    "aes128-cts-hmac-sha1-96",
    "aes256-cts-hmac-sha1-96",
    "aes128-cts-hmac-sha256-128",
    "aes256-cts-hmac-sha384-192",
];

const LIMIT: Duration = Duration::from_secs(60);

/// A running KDC. It is killed on drop.
pub struct Kdc {
    pub dir: PathBuf,
    port: u16,
    process: Option<KillOnDrop>,
}

impl Kdc {
    /// Creates both realms in `target/system-tests/it-NAME`, and starts the KDC. It has no users or services yet.
    pub fn start(name: &str) -> Result<Kdc> {
        Need::Kerberos.require()?;
        let [port] = free_ports()?;
        let mut kdc = Kdc { dir: process::scratch(name)?, port, process: None };
        kdc.write_config("krb5.conf", "")?;
        let dir = kdc.dir.display();
        let types = [1, 0, 3, 2].map(|at| format!("{}:normal", TYPES[at])).join(" ");
        let mut text = format!(
            "[kdcdefaults]\nkdc_listen = 127.0.0.1:{port}\nkdc_tcp_listen = 127.0.0.1:{port}\n\
             [logging]\nkdc = FILE:{dir}/kdc.log\nadmin_server = FILE:{dir}/kadmin.log\n[realms]\n"
        );
        for realm in [REALM, PARTNER] {
            text += &format!(
                "{realm} = {{\ndatabase_name = {dir}/{realm}.db\nkey_stash_file = {dir}/{realm}.stash\n\
                 supported_enctypes = {types}\nmax_life = 10h\nmax_renewable_life = 1d\n}}\n"
            );
        }
        fs::write(kdc.dir.join("kdc.conf"), text)?;
        for realm in [REALM, PARTNER] {
            process::checked(
                kdc.program("kdb5_util").args(["-r", realm, "-P", "master", "create", "-s"]),
                LIMIT,
            )?;
            kdc.admin(realm, &format!("addprinc -pw trust krbtgt/{REALM}@{PARTNER}"))?;
        }
        let mut command = kdc.program("krb5kdc");
        command.args(["-n", "-r", REALM, "-r", PARTNER]);
        process::log_to(&mut command, &kdc.dir.join("krb5kdc.out"))?;
        kdc.process = Some(KillOnDrop(command.spawn()?));
        retry(LIMIT, 20, || Ok(TcpStream::connect(("127.0.0.1", port))?))?;
        Ok(kdc)
    }

    /// Kills the KDC.
    pub fn stop(&mut self) {
        self.process = None;
    }

    /// Writes a `krb5.conf` for this KDC with more lines in `[libdefaults]`, and returns its path.
    pub fn write_config(&self, file: &str, defaults: &str) -> Result<PathBuf> {
        let (path, port) = (self.dir.join(file), self.port);
        let text = format!(
            "[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\ndns_lookup_realm = false\nrdns = false\n\
             dns_canonicalize_hostname = false\nqualify_shortname = \"\"\nudp_preference_limit = 1\n{defaults}\n\
             [realms]\n{REALM} = {{\nkdc = 127.0.0.1:{port}\n}}\n{PARTNER} = {{\nkdc = 127.0.0.1:{port}\n}}\n\
             [domain_realm]\nlocalhost = {REALM}\n"
        );
        fs::write(&path, text)?;
        Ok(path)
    }

    /// Returns the JVM option that names this KDC's `krb5.conf`. Ottla reads it from `KAFKA_OPTS`, and a JVM that no
    /// script starts from `JAVA_TOOL_OPTIONS`.
    pub fn jvm_option(&self) -> String {
        format!("-Djava.security.krb5.conf={}", self.dir.join("krb5.conf").display())
    }

    /// Makes a command use this KDC, whether it runs Ottla, a JVM or MIT's library.
    pub fn configure(&self, mut command: Command) -> Command {
        let is_java = command.get_program().to_string_lossy().ends_with("java");
        command.env(if is_java { "JAVA_TOOL_OPTIONS" } else { "KAFKA_OPTS" }, self.jvm_option());
        command
            .env("KRB5_CONFIG", self.dir.join("krb5.conf"))
            .env("KRB5_KDC_PROFILE", self.dir.join("kdc.conf"));
        command
    }

    /// The administrative programs are outside the `PATH` of other users than root.
    fn program(&self, name: &str) -> Command {
        let path = Some(PathBuf::from("/usr/sbin").join(name)).filter(|path| path.is_file());
        self.configure(Command::new(path.unwrap_or_else(|| name.into())))
    }

    /// Runs a command of `kadmin.local`, whose words are separated by spaces.
    pub fn admin(&self, realm: &str, command: &str) -> Result<()> {
        let mut admin = self.program("kadmin.local");
        admin.args(["-r", realm]).args(command.split_whitespace()).current_dir(&self.dir);
        process::checked(&mut admin, LIMIT).map(drop)
    }

    fn keytab_name(principal: &str) -> String {
        format!("{}.keytab", principal.replace(['/', '@'], "_"))
    }

    /// Returns the path of a principal's keytab.
    pub fn keytab(&self, principal: &str) -> PathBuf {
        self.dir.join(Kdc::keytab_name(principal))
    }

    /// Adds `NAME@REALM` with `addprinc`'s options, and writes its keytab. It must use pre-authentication.
    pub fn add(&self, principal: &str, options: &str) -> Result<()> {
        let realm = realm_of(principal)?;
        self.admin(realm, &format!("addprinc -randkey +requires_preauth {options} {principal}"))?;
        self.admin(realm, &format!("ktadd -k {} -norandkey {principal}", Kdc::keytab_name(principal)))
    }

    /// Gives a principal new keys, and appends them to its keytab.
    pub fn rotate(&self, principal: &str) -> Result<()> {
        self.admin(realm_of(principal)?, &format!("ktadd -k {} {principal}", Kdc::keytab_name(principal)))
    }

    /// Removes all but the newest keys from a principal's keytab.
    pub fn remove_old_keys(&self, principal: &str) -> Result<()> {
        self.admin(
            realm_of(principal)?,
            &format!("ktremove -k {} {principal} old", Kdc::keytab_name(principal)),
        )
    }

    /// Returns the `sasl.jaas.config` of a node or client that logs in with its keytab.
    pub fn jaas(&self, principal: &str) -> String {
        let keytab = self.keytab(principal);
        format!(
            "{KERBEROS} useKeyTab=true storeKey=true keyTab=\"{}\" principal=\"{principal}\";",
            keytab.display()
        )
    }

    /// Returns the settings of a node whose `listeners` accept [`NODE`]'s tickets, and which logs in as [`NODE`]. That
    /// principal must have been added. GSSAPI is the default of every mechanism key.
    pub fn node_settings(&self, listeners: &[&str]) -> Vec<(String, String)> {
        let jaas = |name: &&str| {
            (format!("listener.name.{}.gssapi.sasl.jaas.config", name.to_lowercase()), self.jaas(NODE))
        };
        listeners
            .iter()
            .map(jaas)
            .chain([("sasl.kerberos.service.name".to_owned(), "kafka".to_owned())])
            .collect()
    }

    /// Returns the properties of a Java client or an Ottla tool that logs in with its keytab.
    pub fn client_properties(&self, principal: &str) -> String {
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\nsasl.jaas.config={}\n",
            self.jaas(principal)
        )
    }

    /// Runs `kinit` with a principal's keytab and these options, and returns the path of the new ticket cache `name`.
    pub fn kinit(&self, principal: &str, name: &str, options: &[&str]) -> Result<PathBuf> {
        let (cache, mut kinit) = (self.dir.join(name), self.program("kinit"));
        kinit.args(options).arg("-c").arg(&cache).arg("-kt").arg(self.keytab(principal)).arg(principal);
        process::checked(&mut kinit, LIMIT)?;
        Ok(cache)
    }

    /// Returns the KDC's log, which has a line for each request.
    pub fn log(&self) -> String {
        process::read_log(&self.dir.join("kdc.log"))
    }
}

fn realm_of(principal: &str) -> Result<&str> {
    let realm = principal.rsplit('@').next().unwrap_or_default();
    ensure!([REALM, PARTNER].contains(&realm), "{principal} is in neither realm");
    Ok(realm)
}
