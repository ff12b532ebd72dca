//! `ottla config migrate FILE`: converts a ZooKeeper-mode configuration to a new KRaft configuration file.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

use ottla_config::Properties;

use super::Migrate;

pub(super) fn run(arguments: &Migrate) -> Result<ExitCode, String> {
    let shown = arguments.file.display().to_string();
    let bytes = std::fs::read(&arguments.file).map_err(|error| format!("{shown}: {error}"))?;
    let old = Properties::parse(&shown, &bytes).map_err(|error| error.to_string())?;
    let Some(new) = ottla_config::node::migrate(&old) else {
        println!(
            "{shown} sets process.roles, so it is already a KRaft configuration; nothing to do\n    next: ottla config check {shown}"
        );
        return Ok(ExitCode::SUCCESS);
    };
    let path = arguments.to.clone().unwrap_or_else(|| {
        let mut name = arguments.file.clone().into_os_string();
        name.push(".kraft");
        PathBuf::from(name)
    });
    if path.exists() {
        return Err(format!(
            "{} already exists; nothing was written\n    next: use another --to",
            path.display()
        ));
    }
    // It has the passwords of the old file.
    let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(new.text.as_bytes()))
        .map_err(|error| format!("{}: {error}", path.display()))?;
    println!(
        "{shown} is a ZooKeeper configuration; wrote the KRaft equivalent to {} ({shown} is unchanged):",
        path.display()
    );
    for change in &new.changes {
        println!("  {change}");
    }
    println!(
        "\nnext: bin/kafka-storage.sh format -t $(bin/kafka-storage.sh random-uuid) -c {}",
        path.display()
    );
    println!("      {}", ottla_cli::runtime::start_of(&path));
    println!(
        "for a cluster of several brokers, generate matching files with: ottla config init --nodes HOST,HOST,HOST"
    );
    Ok(ExitCode::SUCCESS)
}
