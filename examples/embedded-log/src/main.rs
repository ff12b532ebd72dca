//! Embeds a log in a program, without a server, network or async runtime.

use ottla_log::CommitLog;

fn main() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;

    let log = CommitLog::open(directory.path())?;
    for order in ["two apples", "a pear", "six plums"] {
        log.append(order)?;
    }
    log.flush()?; // durable from here on, even after a crash or power loss
    log.close()?;

    let log = CommitLog::open(directory.path())?;
    for record in log.read(log.start()?) {
        let record = record?;
        println!("{}: {}", record.offset, String::from_utf8_lossy(record.value().unwrap_or_default()));
    }
    log.delete_before(2)?; // the first two records are no longer needed
    println!("offsets {}..{} remain", log.start()?, log.end()?);
    Ok(())
}
