//! Tests of `ottla completion` and `ottla man`: every tool has a page, and the script completes in bash.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::support::OTTLA;

fn ottla(args: &[&str]) -> Result<String> {
    let output = Command::new(OTTLA).args(args).stdin(Stdio::null()).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{args:?}: {}{text}", String::from_utf8_lossy(&output.stderr));
    Ok(text)
}

/// Returns a shell's completion script. Releases contain it, so it must be the same in every run.
fn completion(shell: &str) -> Result<String> {
    let script = ottla(&["completion", shell])?;
    ensure!(script == ottla(&["completion", shell])?, "{shell} differs");
    Ok(script)
}

#[test]
fn every_tool_has_the_same_page_in_every_run() -> Result<()> {
    let (dir, again) = (tempfile::tempdir()?, tempfile::tempdir()?);
    for dir in [&dir, &again] {
        ottla(&["man", "--dir", dir.path().to_str().context("UTF-8")?])?;
    }
    for page in std::fs::read_dir(dir.path().join("man1"))? {
        let name = page?.file_name();
        let [first, second] = [&dir, &again].map(|dir| std::fs::read(dir.path().join("man1").join(&name)));
        ensure!(first? == second?, "{} differs", name.display());
    }
    let names = ottla(&["man"])?;
    ensure!(names.lines().count() > 40, "{names}");
    for name in names.lines() {
        let title = if name.starts_with("kafka-") { name.to_owned() } else { format!("ottla-{name}") };
        let page = std::fs::read_to_string(dir.path().join(format!("man1/{title}.1")))?;
        ensure!(page.contains(".SH DESCRIPTION\n.PP\n") || name == "kafka-server-start", "{name}:\n{page}");
    }
    let page = ottla(&["man", "topics"])?;
    ensure!(page.contains("\\-\\-under\\-replicated\\-partitions"), "{page}");
    let page = ottla(&["man", "transactions"])?;
    ensure!(page.contains(".SS describe\\-producers") && page.contains("\\-\\-broker\\-id"), "{page}");
    let page = ottla(&["man", "group"])?;
    ensure!(page.contains(".SS reset") && page.contains(".SH EXAMPLES"), "{page}");
    ensure!(ottla(&["man", "nonsense"]).is_err());
    Ok(())
}

#[test]
fn bash_completes_tools_commands_and_flags() -> Result<()> {
    let script = completion("bash")?;
    let complete = |words: &[&str]| -> Result<Vec<String>> {
        let typed = format!(
            "{script}\nCOMP_WORDS=({})\nCOMP_CWORD={}\nCOMP_LINE='{}'\n_ottla\nprintf '%s\\n' \"${{COMPREPLY[@]}}\"\n",
            words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" "),
            words.len() - 1,
            words.join(" ")
        );
        let output = Command::new("bash").args(["-c", &typed]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
    };
    let has = |found: &[String], word: &str| found.iter().any(|found| found == word);
    let found = complete(&["ottla", "kafka-top"])?;
    ensure!(found == ["kafka-topics"], "{found:?}");
    let found = complete(&["kafka-topics.sh", "--bootstrap-server", "h:1", "--un"])?;
    ensure!(
        has(&found, "--unavailable-partitions") && has(&found, "--under-min-isr-partitions"),
        "{found:?}"
    );
    let found = complete(&["/opt/ottla/bin/kafka-transactions", "describe-p"])?;
    ensure!(found == ["describe-producers"], "{found:?}");
    let found = complete(&["ottla", "kafka-transactions", "describe-producers", "--"])?;
    ensure!(has(&found, "--broker-id") && has(&found, "--partition"), "{found:?}");
    let found = complete(&["ottla", "group", "re"])?;
    ensure!(found == ["reset"], "{found:?}");
    Ok(())
}

#[test]
fn zsh_and_fish_have_every_tool() -> Result<()> {
    for shell in ["zsh", "fish"] {
        let script = completion(shell)?;
        for name in ottla(&["man"])?.lines() {
            ensure!(script.contains(name), "{shell} lacks {name}");
        }
    }
    Ok(())
}
