//! Format 5's backup with old histories: a prune keeps them, and a restore needs to be told which one to take.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::{command, records};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::it::run_ok;
use crate::programs::expect_failure;
use crate::server::System;

pub fn check(dir: &Path) -> Result<()> {
    let mut nodes = Nodes::make(System::Ottla, "released-histories", Shape::Combined(1), Voters::Static)?;
    nodes.start_and_wait()?;
    let bootstrap = nodes.bootstrap();
    let url = format!("file://{}/histories", dir.display());
    let on_backup = |line: &str| {
        let mut command = command(&bootstrap, dir, line);
        command.arg("--from").arg(&url);
        command
    };
    run_ok(&mut on_backup("backup prune --keep 0s"))?;
    run_ok(&mut on_backup("backup verify"))?;
    let endings = ["deleted and created again", "lost all of its topics at once"];
    expect_failure(&mut on_backup("restore --yes"), &endings)?;

    let points = fs::read_to_string(dir.join("histories.txt"))?;
    ensure!(points.lines().count() == 3, "the archive lacks a history");
    for line in points.lines() {
        let (history, time) = line.split_once(' ').context("not NAME TIME")?;
        run_ok(&mut on_backup(&format!(
            "restore --yes --at {time} --topics orders --rename orders={history}"
        )))?;
        let expected = fs::read_to_string(dir.join("expected-histories").join(history))?;
        let restored = records(&bootstrap, dir, history, "read_committed")?;
        ensure!(restored == expected, "the history `{history}` has other records:\n{restored}");
    }
    nodes.no_panic()
}
