//! `ottla backup` and `ottla restore`: their options. The work is done by `ottla-backup`.

#[cfg(feature = "tiered-storage")]
mod commands;
#[cfg(feature = "tiered-storage")]
mod restoring;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{Output, end};

/// Back up a cluster continuously to S3, GCS, Azure or a folder, and inspect backups.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = BACKUP_EXAMPLES)]
pub(super) struct BackupArguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    store: StoreOptions,
    #[command(flatten)]
    output: Output,
}

const BACKUP_EXAMPLES: &str = "\
Examples:
  ottla backup run -b kafka1:9092 --to s3://backups/prod --metrics-address 0.0.0.0:9405
  ottla backup run --to file:///var/backups/kafka --once
  ottla backup list --from s3://backups/prod
  ottla backup verify --from s3://backups/prod
  ottla backup prune --from s3://backups/prod --keep 30d --dry-run";

#[derive(Debug, Subcommand)]
enum Command {
    /// Copy records, settings, group offsets, ACLs, quotas and schemas, and record a restore point every few seconds.
    Run(RunOptions),
    /// Show the restore points, topics and gaps of a backup.
    List(Location),
    /// Read every byte of a backup. Exits with status 1 if an object is damaged or missing.
    Verify(Location),
    /// Delete old restore points, and the data that only they need. No other command deletes anything.
    Prune {
        /// The backup's URL.
        #[arg(long, visible_alias = "to", value_name = "URL")]
        from: String,
        /// Keep the last point and those of this period before it, as in 90m, 12h or 30d.
        #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
        keep: i64,
        /// Show what would be deleted, and change nothing.
        #[arg(long)]
        dry_run: bool,
        /// Also delete the last points from before the source lost its topics, or before a topic was created again.
        #[arg(long)]
        delete_old_histories: bool,
        /// Delete before anything is written, as a prune does by itself on a full store. Continues such a prune that was interrupted.
        #[arg(long)]
        delete_first: bool,
        /// Use a store without conditional writes. Two prunes at the same time can then destroy the backup.
        #[arg(long)]
        allow_unconditional_writes: bool,
    },
}

#[derive(Debug, Args)]
struct Location {
    /// The backup's URL.
    #[arg(long, value_name = "URL")]
    from: String,
}

#[derive(Debug, Args)]
struct StoreOptions {
    /// Properties file with the store's storage.* keys, as for tiered storage. Without it, the endpoint and the credentials come
    /// from the environment.
    #[arg(long, value_name = "FILE", global = true)]
    store_config: Option<PathBuf>,
    /// File with the key of an encrypted backup: at least 32 random bytes. Without it, the backup cannot be restored.
    #[arg(long, value_name = "FILE", global = true)]
    encryption_key_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Bootstrap {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        env = "OTTLA_BOOTSTRAP",
        default_value = "localhost:9092"
    )]
    bootstrap: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Compression {
    Zstd,
    None,
}

#[derive(Debug, Args)]
struct RunOptions {
    #[command(flatten)]
    cluster: Bootstrap,
    /// Where to write: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, azure://CONTAINER/PREFIX or file:///FOLDER.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Stop at the first new restore point. Exits with status 1 if that lacks a topic, records, share groups or the ACLs.
    #[arg(long)]
    once: bool,
    /// How often --once is scheduled, as in 1h or 7d. The brokers report the backup as overdue when a run is missing [default: 1d].
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, requires = "once")]
    interval: Option<i64>,
    /// Copy no ACLs and no SCRAM users. A restore then needs --no-acls too.
    #[arg(long)]
    no_acls: bool,
    /// Copy the topics that match one of these comma-separated regular expressions. Defaults to all but internal ones.
    #[arg(long, value_name = "PATTERN")]
    topics: Option<String>,
    /// Leave out the topics that match one of these comma-separated regular expressions.
    #[arg(long, value_name = "PATTERN")]
    exclude: Option<String>,
    /// The backup's name in its metrics and in ottla status.
    #[arg(long, default_value = "default")]
    name: String,
    /// How to store the batches that the producers have not compressed.
    #[arg(long, value_enum, default_value = "zstd")]
    compression: Compression,
    /// Serve /metrics and /livez at this address.
    #[arg(long, value_name = "HOST:PORT")]
    metrics_address: Option<String>,
    /// The schema registry's topic, which is always copied. With the default, the cluster's own is found.
    #[arg(long, value_name = "NAME", default_value = "_schemas")]
    schemas_topic: String,
    /// Use a store without conditional writes. Two runs at the same time can then destroy the backup.
    #[arg(long)]
    allow_unconditional_writes: bool,
}

/// Restore a backup with the same offsets and whole transactions. Only --yes changes anything. Run it again to resume.
#[derive(Debug, Parser)]
#[command(after_help = RESTORE_EXAMPLES)]
pub(super) struct RestoreArguments {
    /// The backup's URL.
    #[arg(long, value_name = "URL")]
    from: String,
    #[command(flatten)]
    cluster: Bootstrap,
    /// Restore the last point at or before this time, as in 2026-03-01T09:30:00Z. Defaults to the last point.
    #[arg(long, value_name = "RFC3339", value_parser = time_ms)]
    at: Option<i64>,
    /// Restore the topics that match one of these comma-separated regular expressions, and the schemas if the cluster has none.
    #[arg(long, value_name = "PATTERN")]
    topics: Option<String>,
    /// Leave out the topics that match one of these comma-separated regular expressions.
    #[arg(long, value_name = "PATTERN")]
    exclude: Option<String>,
    /// Restore a topic, and the groups' offsets in it, under another name. Can be repeated.
    #[arg(long, value_name = "OLD=NEW", value_parser = rename)]
    rename: Vec<(String, String)>,
    /// Create the ACLs and SCRAM users of that time even if this cluster has removed them since, or lets others read the topics.
    #[arg(long, conflicts_with = "no_acls")]
    acls: bool,
    /// Leave out the ACLs and SCRAM users. This cluster's own ACLs then decide who may read the topics.
    #[arg(long)]
    no_acls: bool,
    /// Also restore a point in which some topics are older than the others, or missing. Transactions may then be partial.
    #[arg(long)]
    allow_outdated_topics: bool,
    /// Also restore if groups may be missing, or this cluster's registry does not have the schemas under the same IDs.
    #[arg(long)]
    allow_incomplete: bool,
    /// Set all quotas of that time. By default, only a restore of all topics sets quotas, and only for entities that have none.
    #[arg(long, conflicts_with = "no_quotas")]
    quotas: bool,
    /// Leave out the quotas.
    #[arg(long)]
    no_quotas: bool,
    /// Leave out the groups' offsets.
    #[arg(long)]
    no_offsets: bool,
    /// Restore no records, and only set the groups' offsets in topics that the cluster has.
    #[arg(long, conflicts_with_all = ["no_offsets", "replication_factor"])]
    offsets_only: bool,
    /// Set only the offsets of the groups that match one of these comma-separated regular expressions.
    #[arg(long, value_name = "PATTERN", conflicts_with = "no_offsets")]
    groups: Option<String>,
    /// Leave out the offsets of groups that have members, instead of failing.
    #[arg(long)]
    skip_active_groups: bool,
    /// The replication factor. Defaults to the source's, or to the number of brokers if that is lower.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Execute the plan.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    store: StoreOptions,
    #[command(flatten)]
    output: Output,
}

const RESTORE_EXAMPLES: &str = "\
Examples:
  ottla restore --from s3://backups/prod -b new1:9092
  ottla restore --from s3://backups/prod -b new1:9092 --yes
  ottla restore --from s3://backups/prod --at 2026-03-01T09:30:00Z --topics orders --rename orders=orders-before --yes
  ottla restore --from s3://backups/prod --at 2026-03-01T09:30:00Z --offsets-only --groups billing --yes";

/// Parses a number with a unit. A bare number is rejected, because a wrong guess at its unit would delete data.
pub(super) fn duration_ms(text: &str) -> Result<i64, String> {
    const UNITS: [(&str, i64); 6] =
        [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 604_800_000)];
    let parse =
        |(unit, ms): &(&str, i64)| i64::from(text.strip_suffix(unit)?.parse::<u32>().ok()?).checked_mul(*ms);
    UNITS
        .iter()
        .find_map(parse)
        .ok_or_else(|| "expected a whole number with ms, s, m, h, d or w, as in 30d".to_owned())
}

pub(super) fn time_ms(text: &str) -> Result<i64, String> {
    let time = OffsetDateTime::parse(text, &Rfc3339);
    let time = time.map_err(|_| "expected a time with a zone, as in 2026-03-01T09:30:00Z".to_owned())?;
    Ok(time.unix_timestamp() * 1_000 + i64::from(time.millisecond()))
}

fn rename(text: &str) -> Result<(String, String), String> {
    let (old, new) = text.split_once('=').ok_or("expected OLD=NEW")?;
    Ok((old.to_owned(), new.to_owned()))
}

#[cfg(feature = "tiered-storage")]
pub(super) fn backup(arguments: BackupArguments) -> ExitCode {
    end(commands::block_on(commands::run(&arguments)))
}

#[cfg(feature = "tiered-storage")]
pub(super) fn restore(arguments: RestoreArguments) -> ExitCode {
    end(commands::block_on(restoring::run(&arguments)))
}

#[cfg(not(feature = "tiered-storage"))]
const NOT_BUILT: &str =
    "this build has no clients for object stores; build it with the Cargo feature tiered-storage";

#[cfg(not(feature = "tiered-storage"))]
pub(super) fn backup(_: BackupArguments) -> ExitCode {
    end(Err(NOT_BUILT.to_owned()))
}

#[cfg(not(feature = "tiered-storage"))]
pub(super) fn restore(_: RestoreArguments) -> ExitCode {
    end(Err(NOT_BUILT.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_needs_a_unit() {
        assert_eq!(
            ["0s", "250ms", "90m", "30d"].map(duration_ms),
            [0, 250, 5_400_000, 2_592_000_000].map(Ok)
        );
        assert!(["30", "-1d", "d", "1.5h", "1y", ""].iter().all(|text| duration_ms(text).is_err()));
    }

    #[test]
    fn a_time_needs_a_zone() {
        assert_eq!(time_ms("1970-01-01T01:00:02.0059+01:00"), Ok(2_005));
        assert!(time_ms("2026-03-01T09:30:00").is_err());
    }
}
