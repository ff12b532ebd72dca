//! `console-registry`: the console's schema tests against a real registry, instead of their imitation of one.

use super::compacted::{apicurio, await_registry};
use super::{Background, console};
use crate::machine::Need;
use crate::process::scratch;
use crate::server::{System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::NewerJdk, Need::Maven, Need::Node, Need::Chromium];

pub fn run(tally: &mut Tally, _: System) {
    tally.check("console: schemas and encoded records with Apicurio Registry", || {
        let [port] = free_ports()?;
        let log = scratch("console-registry")?.join("registry.log");
        let _registry = Background::spawn(&mut apicurio(port)?, log)?;
        let url = await_registry(port)?;
        console::playwright(&["tests/schemas.spec.ts"], &[("SCHEMA_REGISTRY_URL", &url)])
    });
}
