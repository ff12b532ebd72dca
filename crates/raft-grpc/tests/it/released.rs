//! The directory of a member that commit 14cc782 has written.

use std::process::Command;

use crate::cluster::{Cluster, with_leader};

const ARCHIVE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/basic-tests/released/format-2-full.tar.gz");

#[tokio::test]
async fn a_killed_member_of_14cc782_keeps_its_snapshot_and_later_commands() {
    let mut cluster = Cluster::new(1);
    let directory = cluster.directory(1);
    std::fs::create_dir_all(&directory).expect("a directory");
    let mut tar = Command::new("tar");
    tar.args(["-xzf", ARCHIVE, "--strip-components=1", "-C"]).arg(directory).arg("raft-grpc");
    assert!(tar.status().expect("tar runs").success());

    for count in [300, 301] {
        cluster.up(1);
        let commands: Vec<String> = (0..count).map(|number| format!("command {number}")).collect();
        cluster.everybody_has(&commands.iter().map(String::as_str).collect::<Vec<_>>()).await;
        with_leader(|| cluster.node(1).propose(format!("command {count}"))).await.expect("applied");
        cluster.node(1).stop().await;
        cluster.drop(1);
    }
}
