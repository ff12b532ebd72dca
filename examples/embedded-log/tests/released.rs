//! Opens the logs that commit 14cc782 has written.

use std::process::Command;

use anyhow::{Result, ensure};
use ottla_log::CommitLog;

const ARCHIVE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/tests/basic-tests/released/format-2-full.tar.gz");

#[test]
fn a_closed_and_a_killed_log_of_14cc782_open_whole_and_take_new_records() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let tar = Command::new("tar").args(["-xzf", ARCHIVE, "-C"]).arg(dir.path()).arg("commit-log").status()?;
    ensure!(tar.success(), "failed to unpack {ARCHIVE}");
    for name in ["closed", "killed"] {
        for end in [300, 301] {
            let log = CommitLog::open(dir.path().join("commit-log").join(name))?;
            assert_eq!((log.start()?, log.end()?), (123, end), "{name}");
            let mut records = log.read(123);
            for offset in 123..end {
                let record = records.next().expect("a record")?;
                assert_eq!(
                    (record.offset, record.value()),
                    (offset, Some(format!("record {offset}").as_bytes()))
                );
            }
            assert_eq!(log.append(format!("record {end}"))?, end);
            log.close()?;
        }
    }
    Ok(())
}
