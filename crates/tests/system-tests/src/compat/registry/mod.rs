//! `cargo xtask compat registry`: compares the schema registry's responses with Apicurio Registry's, and moves
//! `_schemas` from other registries to Ottla and back.

mod responses;
mod takeover;

use anyhow::Result;

use crate::machine::{self, Need};
use crate::server;
use crate::tally::Tally;

/// Runs the test.
pub fn run() -> Result<()> {
    server::build()?;
    let mut tally = Tally::new("compat registry");
    takeover::run(&mut tally);
    if !machine::skip_unless("the comparison with Apicurio Registry", &[Need::NewerJdk, Need::Maven]) {
        tally.check(
            "one script of requests gives the same responses as Apicurio Registry",
            responses::compare,
        );
    }
    tally.close()
}
