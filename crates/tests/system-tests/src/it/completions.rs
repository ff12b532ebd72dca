//! Reads the completion scripts, and runs those of the release tree in bash, zsh and fish. No cluster is running, so no
//! topic names are offered.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{run_ok, scratch};
use crate::dist;
use crate::machine::{self, Need};

/// A command line whose last word is completed, the candidates it must offer, and those it must not.
const LINES: &[(&[&str], &[&str], &[&str])] = &[
    (&["ottla", "kafka-t"], &["kafka-topics"], &["topic", "kafka-acls"]),
    (&["ottla", "topic", "s"], &["set", "set-rf"], &["list"]),
    (&["kafka-topics.sh", "--boot"], &["--bootstrap-server"], &["--topic"]),
    (
        &["kafka-topics", "--bootstrap-server", "localhost:1", "--top"],
        &["--topic", "--topic-id"],
        &["--list"],
    ),
    (&["kafka-storage.sh", "format", "--clu"], &["--cluster-id"], &["--config"]),
    (&["kafka-storage.sh", "ver"], &["version-mapping"], &["format"]),
];

/// Returns each command and flag with the words before it. The completion script is generated from every `--help`.
pub(super) fn commands_and_flags(program: &Path) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for line in run_ok(Command::new(program).args(["completion", "fish"]))?.lines() {
        let Some(line) = line.strip_prefix("complete ").and_then(|line| line.split(" -d ").next()) else {
            continue;
        };
        let words: Vec<&str> = line.split([' ', '\'', ';']).filter(|word| !word.is_empty()).collect();
        let mut command = String::new();
        for (at, pair) in words.windows(2).enumerate() {
            match pair[0] {
                "-c" => command = pair[1].to_owned(),
                "__fish_seen_subcommand_from" if words[at - 1] != "not" => {
                    command += &format!(" {}", pair[1])
                }
                "-l" => _ = names.insert(format!("{command} --{}", pair[1])),
                "-s" | "-o" => _ = names.insert(format!("{command} -{}", pair[1])),
                "-a" if !pair[1].starts_with('(') => _ = names.insert(format!("{command} {}", pair[1])),
                _ => {}
            }
        }
    }
    Ok(names)
}

/// Tests each shell, and reports a missing one as a missing prerequisite.
pub(super) fn offered() -> Result<()> {
    let dir = scratch("completions")?;
    for (shell, need, file, ask) in [
        (
            "bash",
            Need::Bash,
            "share/bash-completion/completions/ottla",
            bash as fn(&Path, &Path, &[&str]) -> Command,
        ),
        ("zsh", Need::Zsh, "share/zsh/vendor-completions/_ottla", zsh),
        ("fish", Need::Fish, "share/fish/vendor_completions.d/ottla.fish", fish),
    ] {
        if machine::skip_unless(&format!("completions in {shell}"), &[need]) {
            continue;
        }
        let script = dist::tree().join(file);
        for (words, wanted, others) in LINES {
            let told = run_ok(ask(&dir, &script, words).current_dir(&dir))?;
            // fish prints a description after a tab.
            let found: Vec<&str> =
                told.lines().map(|line| line.split('\t').next().unwrap_or_default().trim()).collect();
            for word in *wanted {
                ensure!(found.contains(word), "{shell} {words:?}: no {word} in {found:?}");
            }
            for word in *others {
                ensure!(!found.contains(word), "{shell} {words:?}: {word} in {found:?}");
            }
        }
    }
    Ok(())
}

/// Calls the function that `complete` registered, as readline would.
fn bash(_: &Path, script: &Path, words: &[&str]) -> Command {
    let mut command = Command::new("bash");
    command.args(["--norc", "-c"]).arg(
        "source \"$1\"; shift; complete -p \"$1\" >/dev/null || exit 1
         COMP_WORDS=(\"$@\"); COMP_CWORD=$(($# - 1)); COMP_LINE=\"$*\"; COMP_POINT=${#COMP_LINE}
         f=$(complete -p \"$1\" | sed 's/.*-F \\([^ ]*\\).*/\\1/'); \"$f\"; printf '%s\\n' \"${COMPREPLY[@]}\"",
    );
    command.arg("bash").arg(script).args(words);
    command
}

/// Loads the script with `compinit` from `fpath`, and filters its candidates as zsh would.
fn zsh(dir: &Path, script: &Path, words: &[&str]) -> Command {
    let mut command = Command::new("zsh");
    command.args(["-f", "-c"]).arg(
        "home=$1; fpath=(${2:h} $fpath); shift 2; autoload -Uz compinit; compinit -u -d $home/zcompdump
         f=$_comps[$1]; [[ -n $f ]] || { echo \"nothing completes $1\" >&2; exit 1 }
         compadd() { local name=$argv[-1]; print -rl -- ${(M)${(@P)name}:#${words[CURRENT]}*} }
         words=(\"$@\"); CURRENT=$#; $f",
    );
    command.arg("zsh").arg(dir).arg(script).args(words);
    command
}

/// Uses `complete -C`, as fish's own tests do.
fn fish(dir: &Path, script: &Path, words: &[&str]) -> Command {
    let mut command = Command::new("fish");
    command.env("HOME", dir).args(["--no-config", "-c"]);
    command.arg(format!("source '{}'; complete -C '{}'", script.display(), words.join(" ")));
    command
}
