#![doc = include_str!("../README.md")]

mod addresses;
mod console_token;
mod daemon;
mod dev;
mod doctor;
mod launcher;
mod logging;
mod notify;
mod ops;
mod owner;
mod port_owner;
mod process;
mod signals;
mod start;
mod startup_state;
mod strimzi;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use ottla_cli::{eprintln, print, println};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "\
usage: ottla COMMAND [ARGUMENTS]

  dev [--nodes N] [--controllers M] [--port N] [--data-dir DIR] [--ephemeral] [--ready-file FILE]
      [--secure] [--tiered] [--schema-registry-port N] [--http-port N] [--ready json]
      [--until-eof] [--apply FILE]* [--override property=value]*
                                                    run a local development cluster in ./ottla-data
  status, health [-b HOST:PORT,...] [-o json]       show cluster status; report health as an exit status
  doctor [-b ...] | doctor --before-move [FILE]     diagnose a cluster; check Apache Kafka before a migration
  debug bundle [-b ...] [--config FILE]             collect a support archive, without secrets
  topic list | describe | create | delete | grow | set | set-rf
  group list | describe | members | reset | delete
  schema list | get | register | check | diff | delete
  table list | describe | flush | check | drop      show and check the Iceberg tables of topics
  apply -f FILE [--check] [--prune], export         keep topics, users, ACLs, quotas and schemas in YAML files
  top [--by user | client | topic]                  show the clients that load the cluster most
  audit [--user NAME] [--resource TEXT]             search the log of changes, failed logins and denied requests
  rebalance --plan | --execute                      balance replicas and leaders across the brokers
  node check | drain | undrain | remove             check one node; move its replicas away; remove it from the cluster
  quorum recover --config FILE [--from DIR]*        rebuild a quorum that has lost most of its controllers
  check [-t TOPIC] [-p N]                           read and compare all replicas, and have damaged ones repaired
  repair -t TOPIC -p N [--yes]                      give up damaged records that no replica has
  backup run | list | verify | prune                copy a cluster continuously to S3, GCS, Azure or a folder
  restore --from URL [--at TIME] [--yes]            restore a backup, with the same offsets
  tier status | verify | recover | prune            show, check and repair the data in tiered storage
  mirror create | list | status | pause | resume    follow another cluster, with the same offsets
  mirror failover | promote | failback | delete     switch between a mirror and its source
  mirror unfence                                    make the source writable again after a promotion
  produce, consume -t TOPIC                         produce from stdin, consume to stdout (kcat's options)
  config init | check | explain | migrate           create, validate, explain and migrate configuration files
  config init --secure | format | add-node | renew  set up a cluster with TLS, users and ACLs; extend it; renew its certificates
  completion bash | zsh | fish, man [NAME]          print shell completions and manual pages
  kafka-storage random-uuid | format | info ...     the same as bin/kafka-storage.sh
  kafka-server-start [-daemon] FILE [--override property=value]*
  kafka-server-stop [--process-role ROLE] [--node-id ID]
  kafka-topics, kafka-configs, ...                  Kafka's other tools, with their usual options
  version
";

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    let own = args.next().unwrap_or_default();
    let args: Vec<OsString> = args.collect();
    owner::exit_with_owner();
    // Raise the limit as a JVM does. Shells and systemd set it to 1,024 for programs that use `select`, and
    // expect servers to raise it.
    ottla_platform::raise_open_file_limit();
    // The allocator's arena would otherwise be backed by huge pages: 16 MiB for a node that needs two.
    ottla_platform::disable_transparent_huge_pages();
    // The binary may be invoked under a tool's name, through a link or as a copy.
    let name = Path::new(&own).file_name().map(OsStr::to_string_lossy).unwrap_or_default();
    if let Some(code) = run(&name, &args) {
        return code;
    }
    let Some(command) = args.first().map(|a| a.to_string_lossy().into_owned()) else {
        print!("{USAGE}");
        return ExitCode::from(1);
    };
    run(&command, &args[1..]).unwrap_or_else(|| unknown(&command))
}

/// Runs the command `name`, if there is one.
fn run(name: &str, args: &[OsString]) -> Option<ExitCode> {
    Some(match name.strip_suffix(".sh").unwrap_or(name) {
        "dev" => dev::run(args),
        "doctor" => doctor::run(args),
        "kafka-server-start" | "server-start" | "kafka.Kafka" => start::run(args),
        "strimzi-start" => strimzi::run(args),
        "version" | "--version" | "-V" => {
            println!("ottla {} (serves Apache Kafka 4.3.1)", env!("CARGO_PKG_VERSION"));
            ExitCode::SUCCESS
        }
        "help" | "--help" | "-h" => {
            print!("{USAGE}");
            ExitCode::SUCCESS
        }
        tool => ottla_tools::find(tool)?(args),
    })
}

fn unknown(command: &str) -> ExitCode {
    if let Some(meant) = ottla_tools::suggest_command(command) {
        eprintln!("unknown command '{command}'\n    did you mean: ottla {meant}?");
        return ExitCode::from(1);
    }
    eprintln!("unknown command '{command}'\n{USAGE}");
    ExitCode::from(1)
}
