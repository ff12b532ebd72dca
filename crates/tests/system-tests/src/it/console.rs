//! The web console: its type check, its linter, and its Playwright tests in Chromium. They are in `console/`.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};

use crate::install;
use crate::machine::{self, Need};
use crate::server::{System, binary};
use crate::tally::Tally;
use crate::{peers, process};

pub const NEEDS: &[Need] = &[Need::Node, Need::Chromium, Need::Jq];
pub const PAGES_NEEDS: &[Need] = &[Need::Node, Need::Chromium, Need::Jq, Need::Nginx, Need::Jdk, Need::Maven];

/// The tag of the tests with 10,000 topics or groups.
const SLOW: &str = "@slow";

pub fn run(tally: &mut Tally, _: System) {
    tally.check("console: types, lint, and the committed assets are current", || {
        process::stream(npm()?.args(["run", "--silent", "check"]))
    });
    tally.check("console: login, navigation and accessibility in Chromium", || {
        playwright(&["tests/login.spec.ts", "tests/shell.spec.ts"], &[])
    });
}

pub fn pages(tally: &mut Tally, _: System) {
    tally.check(
        "console: every page and action in Chromium, also behind nginx and with Apache Kafka nodes",
        || {
            let (jars, nginx) = (peers::install()?, Need::Nginx.require()?);
            let environment = [
                ("NGINX", &*nginx.to_string_lossy()),
                ("JAVA_HOME", &*jars.jdk.to_string_lossy()),
                ("KAFKA_LIBS", &*jars.dir.to_string_lossy()),
            ];
            playwright(&["--grep-invert", SLOW], &environment)
        },
    );
}

pub fn scale(tally: &mut Tally, _: System) {
    tally.check("console: 10,000 topics and 10,000 groups", || playwright(&["--grep", SLOW], &[]));
}

/// Runs `playwright test` against the `ottla` binary under test.
pub fn playwright(arguments: &[&str], environment: &[(&str, &str)]) -> Result<()> {
    let mut command = npm()?;
    command.args(["test", "--silent", "--"]).args(arguments).envs(environment.iter().copied());
    command.env("OTTLA", binary()).env("CHROMIUM", Need::Chromium.require()?);
    process::stream(&mut command)
}

/// Returns an npm command for the console's directory, after installing the locked packages.
fn npm() -> Result<Command> {
    let (npm, dir) = (machine::on_path("npm").context(Need::Node.how())?, process::root().join("console"));
    let command = || {
        let mut command = Command::new(&npm);
        command.current_dir(&dir);
        command
    };
    let _lock = install::lock(&process::target().join("peers/console"))?;
    let (locked, stamp) = (fs::read(dir.join("package-lock.json"))?, dir.join("node_modules/.installed"));
    if !fs::read(&stamp).is_ok_and(|installed| installed == locked) {
        process::stream(command().args(["ci", "--no-audit", "--no-fund"]))?;
        fs::write(stamp, locked)?;
    }
    Ok(command())
}
