//! The options of `kafka-share-groups`, as of Apache Kafka 4.4, and their validation.

use ottla_cli::args;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{Out, Stop};

use crate::consumer_groups::command;
use crate::shared;

const ABOUT: &str = "This tool helps to list, describe, delete and manage the offsets of share groups.";
const ACTIONS: [&str; 5] = ["list", "describe", "delete", "reset-offsets", "delete-offsets"];
const SCOPES: [&str; 3] = ["topic", "all-topics", "from-file"];
const SCENARIOS: [&str; 6] =
    ["to-offset", "to-datetime", "to-earliest", "to-latest", "to-current", "from-file"];

options! {
    OPTIONS

    Text "--group" <"group id">, "The share group id.";
    Text "--topic" <"topic">,
        "The topic whose offset information should be deleted or reset. When resetting offsets, partitions \
        can be specified using this format: `topic:0,1,2`, where 0,1,2 are the partitions to be included.";
    Flag "--all-topics", "Apply to all topics. Supported operation: reset-offsets.";
    Flag "--list", "List all share groups.";
    Flag "--describe", "Describe share group, members and offset information.";
    Flag "--all-groups", "Apply to all share groups.";
    Flag "--delete", "Delete share group.";
    Flag "--reset-offsets",
        "Reset offsets of share group. Supports one share group at a time, and instances must be \
        inactive.\nHas 2 execution options: --dry-run to plan which offsets to reset, and --execute to reset \
        the offsets. \nAdditionally, the --export option can be used to generate the offsets in CSV format \
        for export to a file.\nYou must choose one of the following reset specifications: --to-datetime, \
        --to-earliest, --to-latest, --from-file, --to-current, --to-offset.\nTo define the scope, use \
        --all-topics or --topic. The scope must be specified unless you use --from-file.\nFails if neither \
        --dry-run nor --execute is specified.";
    Flag "--delete-offsets",
        "Delete offsets of share group. Supports one share group at a time, and multiple topics.";
    Flag "--dry-run",
        "Output offset reset information without executing the operation. Supported operation: \
        reset-offsets.";
    Flag "--offsets",
        "Describe the group and list all topic partitions in the group along with their offset information. \
        This is the default sub-action and may be used with the --describe option only.";
    Text "--state" [],
        "When specified with --describe, it displays the state of the group.\nWhen specified with --list, \
        it displays the state of all groups. It can also be used to list groups with specific states. Valid \
        values are Empty, Stable and Dead.";
    Flag "--verbose",
        "Provide additional information, if any, when describing the group. This option may be used with the \
        --describe option only.";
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
    command::check_first(p, opts, ABOUT, &command::VIEWS, out)?;
    let reject_if = |wrong: bool, message: &str| if wrong { Err(p.usage(message)) } else { Ok(()) };
    let has = |name: &str| opts.has(name);
    let scoped = has("group") || has("all-groups");
    if has("delete") {
        reject_if(!scoped, "Option [delete] takes the options [group] or [all-groups].")?;
        reject_if(
            has("group") && has("all-groups"),
            "Option [delete] takes either [group] or [all-groups], not both.",
        )?;
        reject_if(
            has("topic") || has("all-topics"),
            "Option [delete] does not take the options [topic] or [all-topics].",
        )?;
    }
    reject_if(
        has("delete-offsets") && !(has("group") && has("topic")),
        "Option [delete-offsets] takes the following options: [group], [topic]",
    )?;
    if has("reset-offsets") {
        command::check_dry_or_real(p, opts, false)?;
        reject_if(!has("group"), "Option [reset-offsets] takes the option: [group]")?;
        reject_if(
            !SCOPES.iter().any(|scope| has(scope)),
            "Option [reset-offsets] takes one of these options: [all-topics], [from-file], [topic]",
        )?;
        command::check_scenarios(p, opts, &SCOPES)?;
        reject_if(
            !SCENARIOS.iter().any(|scenario| has(scenario)),
            "Option [reset-offsets] takes one of these options: [from-file], [to-current], [to-datetime], \
             [to-earliest], [to-latest], [to-offset]",
        )?;
        command::check_scenarios(p, opts, &SCENARIOS)?;
    }
    p.check_invalid(opts, "group", &["all-groups"])?;
    p.check_invalid(opts, "group", &["list"])?;
    p.check_invalid(opts, "topic", &["list", "describe", "delete"])?;
    reject_if(
        ACTIONS.iter().filter(|action| has(action)).count() != 1,
        "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets.",
    )
}
