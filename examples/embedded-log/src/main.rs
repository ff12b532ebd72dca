//! A log inside a program: no server, no network, no runtime.

use ottla_log::CommitLog;

fn main() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;

    let log = CommitLog::open(directory.path())?;
    for order in ["two apples", "a pear", "six plums"] {
        log.append(order)?;
    }
    log.flush()?; // durable from here on, whatever becomes of this process or the machine
    log.close()?;

    let log = CommitLog::open(directory.path())?;
    for record in log.read(log.start()?) {
        let record = record?;
        println!("{}: {}", record.offset, String::from_utf8_lossy(record.value().unwrap_or_default()));
    }
    log.delete_before(2)?; // those are done with
    println!("offsets {}..{} are left", log.start()?, log.end()?);
    Ok(())
}
