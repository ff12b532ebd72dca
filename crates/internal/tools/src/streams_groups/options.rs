//! The options of `kafka-streams-groups`, as of Apache Kafka 4.4, and their validation.

use ottla_cli::args;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{Out, Stop};

use crate::consumer_groups::command;
pub(super) use crate::consumer_groups::options::SCENARIOS;
use crate::shared;

const ABOUT: &str = "This tool helps to list, describe, delete and manage the offsets of streams groups.";
const ACTIONS: [&str; 5] = ["list", "describe", "reset-offsets", "delete", "delete-offsets"];
const VIEWS: [&str; 4] = ["members", "offsets", "state", "topology"];

options! {
    OPTIONS

    Text "--group" <"group id">, "The streams group id.";
    Text "--input-topic" <"topic">,
        "The input topic whose committed offset should be deleted or reset. In --reset-offsets case, \
        partitions can be specified using this format: `topic:0,1,2`, where 0,1,2 are the partitions to be \
        included. Multiple input topics can be specified. Supported operations: delete-offsets, \
        reset-offsets.";
    Flag "--all-input-topics",
        "Consider all input topics used in the topology of the group. Supported operations: delete-offsets, \
        reset-offsets.";
    Flag "--list", "List all streams groups.";
    Flag "--describe", "Describe streams group and list offset lag related to given group.";
    Flag "--all-groups", "Apply to all streams groups.";
    Flag "--delete",
        "Delete topic partition offsets and ownership information for one or more streams groups.";
    Flag "--delete-offsets",
        "Delete offsets of streams group. Supports one streams group at a time, and multiple topics.";
    Text "--state" [],
        "When specified with --list, it displays the state of all groups. It can also be used to list \
        groups with specific states. Valid values are Empty, NotReady, Stable, Assigning, Reconciling, and \
        Dead.";
    Flag "--offsets",
        "Describe the group and list all topic partitions in the group along with their offset \
        information.This is the default sub-action and may be used with the --describe option only.";
    Flag "--topology",
        "Describe the topology of the streams group, as recorded by the broker's topology description \
        plugin. This option may be used with the '--describe' option only.";
    Flag "--reset-offsets",
        "Reset offsets of streams group. The instances should be inactive.\nHas 2 execution options: \
        --dry-run to plan which offsets to reset, and --execute to update the offsets.\nIf you use \
        --execute, all internal topics linked to the group will also be deleted.\nAdditionally, the --export \
        option can be used to generate the offsets in CSV format for export to a file.\nYou must choose one \
        of the following reset specifications: --to-datetime, --by-duration, --to-earliest, --to-latest, \
        --shift-by, --from-file, --to-current, --to-offset.\nTo define the scope, use --all-input-topics or \
        --input-topic. The scope must be specified unless you use --from-file.\nFails if neither \
        --dry-run nor --execute is specified.";
    Text "--by-duration" <"duration">,
        "Reset offsets by duration from current timestamp. Format: 'PnDTnHnMnS'";
    Long "--shift-by" <"number-of-offsets">,
        "Reset offsets shifting current offset by 'n', where 'n' can be positive or negative.";
    Text "--delete-internal-topic" <>,
        "Delete specified internal topic of the streams group. Supported operation: reset-offsets.This \
        option is applicable only when --execute is used.";
    Flag "--delete-all-internal-topics",
        "Delete all internal topics linked to the streams group. Supported operations: reset-offsets, \
        delete.With reset-offsets, this option is applicable only when --execute is used.";
    Flag "--verbose",
        "Use with --describe --state to show group epoch and target assignment epoch.\nUse with --describe \
        --members to show for each member the member epoch, target assignment epoch, current assignment, \
        target assignment, and whether member is still using the classic rebalance protocol.\nUse with \
        --describe --offsets and --describe to show leader epochs for each partition.";
    Flag "--dry-run",
        "Only show results without executing changes on streams group. Supported operation: reset-offsets.";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[
        args::shared::SERVER,
        shared::ADMIN_CONFIG,
        shared::GROUPS,
        shared::TO_AN_END,
        shared::RESET,
        OPTIONS,
    ])
}

pub(super) fn check(p: &Parser, opts: &ParsedOptions, out: &mut Out) -> Result<(), Stop> {
    command::check_first(p, opts, ABOUT, &VIEWS, out)?;
    let reject_if = |wrong: bool, message: &str| if wrong { Err(p.usage(message)) } else { Ok(()) };
    let has = |name: &str| opts.has(name);
    let scoped = has("group") || has("all-groups");
    if has("delete") {
        reject_if(!scoped, "Option [delete] takes one of these options: [all-groups], [group]")?;
        reject_if(
            has("input-topic") || has("all-input-topics"),
            "Kafka Streams does not support topic-specific offset deletion from a streams group.",
        )?;
    }
    if has("delete-offsets") {
        reject_if(
            !(has("input-topic") || has("all-input-topics")) || !has("group"),
            "Option [delete-offsets] takes the [group] and one of these options: [all-input-topics], [input-topic]",
        )?;
        let groups = opts.values("group");
        reject_if(
            groups.len() > 1,
            &format!(
                "Option [delete-offsets] supports only one [group] at a time, but found: [{}]",
                groups.join(", ")
            ),
        )?;
    }
    if has("reset-offsets") {
        command::check_dry_or_real(p, opts, false)?;
        reject_if(!scoped, "Option [reset-offsets] takes one of these options: [all-groups], [group]")?;
        command::check_scenarios(p, opts, &SCENARIOS)?;
    }
    if has("delete-all-internal-topics") {
        reject_if(
            !has("reset-offsets") && !has("delete"),
            "Option [delete-all-internal-topics] takes one of these options: [delete], [reset-offsets]",
        )?;
        reject_if(
            has("reset-offsets") && !has("execute"),
            "Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used.",
        )?;
    } else {
        reject_if(
            has("delete-internal-topic") && !(has("reset-offsets") && has("execute")),
            "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
        )?;
    }
    reject_if(
        (has("dry-run") || has("execute")) && !has("reset-offsets"),
        "Only Option [reset-offsets] accepts [execute] or [dry-run]",
    )?;
    p.check_invalid(opts, "list", &["members", "offsets", "topology"])?;
    p.check_invalid(opts, "group", &["all-groups"])?;
    p.check_invalid(opts, "group", &["list"])?;
    p.check_invalid(opts, "input-topic", &["list", "describe", "delete"])?;
    reject_if(
        ACTIONS.iter().filter(|action| has(action)).count() != 1,
        "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, or --delete-offsets.",
    )
}
