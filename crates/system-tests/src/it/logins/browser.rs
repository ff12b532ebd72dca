//! The console in a real browser, which is the only way to test its scripts, cookies and security headers.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};

use super::{LIMIT, console, dev};
use crate::it::ops;
use crate::machine::Need;
use crate::process::{self, scratch};
use crate::server::{System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Node, Need::Chromium];

pub fn run(tally: &mut Tally, _: System) {
    tally.check("the console shows one line per record, and form errors", ops::rendered);
    let ended = visits(tally);
    tally.note("dev --secure: the cluster keeps running", ended);
}

fn visits(tally: &mut Tally) -> Result<()> {
    let (dir, [port, _]) = (scratch("browser")?, free_ports()?);
    let cluster = dev(&dir, port, &["--secure", "--nodes", "1"])?;
    let console = console::prepare(&cluster.text(), &dir.join("data"), port)?;
    let users = fs::read_to_string(dir.join("data/secrets/users.properties"))?;
    let password = users.lines().find_map(|line| line.strip_prefix("alice=")).context("no alice")?;
    let sources = process::root().join("crates/system-tests/programs/security/browser");
    let packages = crate::install::npm_packages("browser", &sources.join("package.json"))?;
    for scheme in ["http", "https"] {
        tally.check(
            &format!("{scheme}: alice logs in and out, and a cross-origin page gets nothing"),
            || {
                let mut command = Command::new(Need::Node.find().context("a Node.js")?);
                command.arg(sources.join("console.js")).env("NODE_PATH", packages.join("node_modules"));
                command.arg(Need::Chromium.find().context("a Chromium")?);
                process::checked(command.args([&format!("{scheme}://localhost:{console}"), password]), LIMIT)
                    .map(drop)
            },
        );
    }
    cluster.end("INT").map(drop)
}
