//! The container images: built with buildah from the release tree, and started in namespaces of their own.

mod builder;
mod compose;
pub(in crate::it) mod container;
mod standard;
mod strimzi;

use std::path::PathBuf;

use anyhow::Result;

use crate::machine::Need;
use crate::process;
use crate::server::System;
use crate::tally::Tally;

pub(in crate::it) use builder::{build, debian_with};
use container::Image;

pub const NEEDS: &[Need] =
    &[Need::Buildah, Need::Mmdebstrap, Need::Sandbox, Need::Namespaces, Need::Python, Need::Micromamba];

pub fn run(tally: &mut Tally, _: System) {
    let wanted = |tally: &Tally, checks: &[Check]| {
        tally.word().is_none_or(|word| checks.iter().any(|(name, _)| name.contains(word)))
    };
    for (directory, checks) in
        [("container", [standard::CHECKS, compose::CHECKS].concat()), ("strimzi", strimzi::CHECKS.to_vec())]
    {
        if !wanted(tally, &checks) {
            continue;
        }
        match Image::build(directory) {
            Ok(image) => checks.iter().for_each(|(name, check)| tally.check(name, || check(&image))),
            Err(error) => tally.note(&format!("buildah builds {directory}/Dockerfile"), Err(error)),
        }
    }
}

type Check = (&'static str, fn(&Image) -> Result<()>);

fn python() -> Result<PathBuf> {
    Need::Python.require()
}

fn program(name: &str) -> PathBuf {
    process::root().join("crates/tests/system-tests/programs/images").join(name)
}
