//! Writes the directories of a release's libraries for a data fixture: `libraries DIRECTORY ADDRESS`. See README.md.

use std::io::{self, Read, Write};
use std::path::Path;

use ottla_log::CommitLogOptions;
use ottla_raft_grpc::{Node, Settings, StateMachine};

#[derive(Default)]
struct Journal(String);

impl StateMachine for Journal {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.0 += &format!("{}\n", String::from_utf8_lossy(command));
        Vec::new()
    }

    fn snapshot(&self, into: &mut dyn Write) -> io::Result<()> {
        into.write_all(self.0.as_bytes())
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.0.clear();
        from.read_to_string(&mut self.0).map(drop)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let (dir, address) = (Path::new(&arguments[1]), &arguments[2]);

    for name in ["closed", "killed"] {
        let log = CommitLogOptions::default().segment_bytes(1024).open(dir.join("commit-log").join(name))?;
        for number in 0..300 {
            log.append(format!("record {number}"))?;
            if number % 10 == 9 {
                log.flush()?;
            }
        }
        log.delete_before(123)?;
        if name == "closed" { log.close()? } else { std::mem::forget(log) }
    }

    let mut settings = Settings::new("tests", 1, address, dir.join("raft-grpc"));
    settings.snapshot_after_bytes = 4096;
    let node = Node::start(settings, Journal::default())?;
    for number in 0..300 {
        node.propose(format!("command {number}")).await?;
    }
    let metrics = node.metrics();
    assert!(0 < metrics.snapshot && metrics.snapshot < metrics.applied, "{metrics:?}");
    // Nothing is closed, as after `kill -9`.
    std::process::exit(0)
}
