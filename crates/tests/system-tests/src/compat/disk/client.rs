//! The Java program that fills a node with data and dumps what it serves.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process;
use crate::programs::Java;
use crate::server::Server;

/// `Disk.java`, compiled.
pub struct Client(Java);

impl Client {
    /// Compiles it against the jars of the release.
    pub fn new() -> Result<Client> {
        Java::of("disk", "Disk").map(Client)
    }

    /// Runs `steps` against the node.
    pub fn steps(&self, server: &Server, steps: &[&str]) -> Result<()> {
        let mut java = self.0.command(&server.bootstrap(), steps);
        let what = || format!("{} with {}", steps.join(" "), server.system.name());
        process::checked(&mut java, Duration::from_secs(300)).map(drop).with_context(what)
    }

    /// Returns a dump of everything that the node serves.
    pub fn dump(&self, server: &Server, name: &str) -> Result<Vec<String>> {
        let file = server.site.dir.join(format!("{name}.dump"));
        self.steps(server, &[&format!("dump={}", file.display())])?;
        let text = fs::read_to_string(&file)?;
        Ok(text.lines().map(str::to_owned).collect())
    }
}
