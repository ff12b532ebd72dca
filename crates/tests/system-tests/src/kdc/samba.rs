//! Samba's domain controller for [`REALM`], which has Active Directory's accounts: several names share one key, and
//! their case does not matter. Only its KDC runs, on a loopback port.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use anyhow::Result;

use super::{Kdc, LIMIT, REALM};
use crate::machine::Need;
use crate::ports::free_ports;
use crate::process::{self, KillOnDrop};
use crate::retry::retry;

const CONFIG: &str = "etc/smb.conf";
/// The bits of AES128 and AES256 in `msDS-SupportedEncryptionTypes`.
const AES_TYPES: u32 = 24;

/// A running domain controller. It is killed on drop.
pub struct Domain {
    /// For clients and nodes. Its methods that change principals need MIT's database, so they fail.
    pub kdc: Kdc,
}

impl Domain {
    /// Creates the domain in `target/system-tests/NAME`, and starts its controller.
    pub fn start(name: &str) -> Result<Domain> {
        let mut samba = Command::new(Need::Samba.require()?);
        let [port] = free_ports()?;
        let mut domain = Domain { kdc: Kdc { dir: process::scratch(name)?, port, process: None } };
        domain.kdc.write_config("krb5.conf", "")?;
        let dir = domain.kdc.dir.display().to_string();
        // Samba fills an empty file with paths below the target directory.
        fs::create_dir(domain.kdc.dir.join("etc"))?;
        fs::write(domain.kdc.dir.join(CONFIG), "")?;
        let options = [
            "server services=kdc".to_owned(),
            "interfaces=127.0.0.1".to_owned(),
            "bind interfaces only=yes".to_owned(),
            format!("krb5 port={port}"),
            "kpasswd port=0".to_owned(),
            format!("pid directory={dir}"),
            format!("ncalrpc dir={dir}/rpc"),
            format!("log file={dir}/samba.log"),
        ]
        .map(|option| format!("--option={option}"));
        let mut provision = domain.tool(&["domain", "provision", "--realm", REALM, "--domain", "OTTLA"]);
        provision.args(["--host-name", "dc", "--host-ip", "127.0.0.1", "--dns-backend", "NONE"]);
        process::checked(provision.args(["--targetdir", &dir]).args(&options), LIMIT)?;

        samba.args(["--interactive", "--model=single", "--no-process-group"]);
        samba.arg(format!("--configfile={dir}/{CONFIG}")).args(&options);
        let mut samba = domain.kdc.configure(samba);
        process::log_to(&mut samba, &domain.kdc.dir.join("samba.out"))?;
        domain.kdc.process = Some(KillOnDrop(samba.spawn()?));
        retry(LIMIT, 20, || Ok(TcpStream::connect(("127.0.0.1", port))?))?;
        Ok(domain)
    }

    fn tool(&self, words: &[&str]) -> Command {
        let mut tool = self.kdc.program("samba-tool");
        tool.args(words).arg("--configfile").arg(self.kdc.dir.join(CONFIG));
        tool
    }

    fn run(&self, words: &[&str]) -> Result<()> {
        process::checked(&mut self.tool(words), LIMIT).map(drop)
    }

    /// Adds an account that has AES keys and these service principal names, and writes the keytab of `ACCOUNT@REALM`.
    pub fn add(&self, account: &str, service_names: &[&str]) -> Result<()> {
        self.run(&["user", "create", account, "--random-password"])?;
        for name in service_names {
            self.run(&["spn", "add", name, account])?;
        }
        let change = format!(
            "dn: CN={account},CN=Users,DC={}\nchangetype: modify\nreplace: msDS-SupportedEncryptionTypes\n\
             msDS-SupportedEncryptionTypes: {AES_TYPES}\n",
            REALM.replace('.', ",DC=")
        );
        fs::write(self.kdc.dir.join("change.ldif"), change)?;
        let mut modify = self.kdc.program("ldbmodify");
        modify.args(["--configfile", CONFIG, "-H", "private/sam.ldb", "change.ldif"]);
        process::checked(modify.current_dir(&self.kdc.dir), LIMIT)?;
        self.export(&format!("{account}@{REALM}"))
    }

    /// Adds the current keys of an account to the keytab of one of its names, in the given spelling.
    pub fn export(&self, principal: &str) -> Result<()> {
        self.export_to(principal, principal)
    }

    /// Adds the current keys of `principal` to the keytab of `owner`.
    pub fn export_to(&self, principal: &str, owner: &str) -> Result<()> {
        let keytab = self.kdc.keytab(owner).display().to_string();
        self.run(&["domain", "exportkeytab", &keytab, "--principal", principal])
    }

    /// Gives an account a new password, and so new keys.
    pub fn change_password(&self, account: &str) -> Result<()> {
        self.run(&["user", "setpassword", account, "--random-password"])
    }
}
