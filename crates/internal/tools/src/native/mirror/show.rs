//! The text output of `ottla mirror`.

use std::fmt::Write as _;

use ottla_admin::mirrors::{FailbackPlan, FailbackTopic, FailoverPlan, Fence, ReleaseOptions, Tail};
use ottla_base::clock::now_ms;
use ottla_status::recovery::MirrorStatus;

use crate::native::status::{plain, table};

/// A longer list of names is cut short. JSON output has all of them.
const MAX_NAMES: usize = 20;

pub(super) fn names<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names = names.into_iter();
    let shown: Vec<String> = names.by_ref().take(MAX_NAMES).map(|name| plain(name)).collect();
    match names.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

fn age(point_ms: Option<i64>) -> String {
    match point_ms.map(|at_ms| (now_ms() - at_ms).max(0)) {
        None => "none yet".to_owned(),
        Some(ms @ ..120_000) => format!("{:.1} s ago", ms as f64 / 1e3),
        Some(ms @ ..7_200_000) => format!("{} min ago", ms / 60_000),
        Some(ms) => format!("{} h ago", ms / 3_600_000),
    }
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

pub(super) fn warnings(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("warning: {warning}\n")).collect()
}

/// Returns a line that lists the names, if there are any.
fn line(what: &str, list: &[String]) -> String {
    if list.is_empty() { String::new() } else { format!("{what}: {}\n", names(list)) }
}

pub(super) fn list(mirrors: &[MirrorStatus]) -> String {
    if mirrors.is_empty() {
        return "no mirrors\n    next: ottla mirror create NAME --source HOST:PORT".to_owned();
    }
    let row = |it: &MirrorStatus| {
        let problems = it.topics.iter().filter(|topic| topic.problem.is_some() || topic.gaps > 0).count()
            + usize::from(it.problem.is_some())
            + it.warnings.len();
        let (name, source, state) = (it.name.clone(), it.source.clone(), it.state.clone());
        vec![
            name,
            source,
            state,
            it.topics.len().to_string(),
            or_dash(it.lag),
            age(it.point_ms),
            problems.to_string(),
        ]
    };
    let mut out = String::new();
    table(
        &mut out,
        &["MIRROR", "SOURCE", "STATE", "TOPICS", "LAG", "POINT", "PROBLEMS"],
        mirrors.iter().map(row).collect(),
    );
    out
}

pub(super) fn status(status: &MirrorStatus) -> String {
    let mut out = format!("mirror {} of {}: {}\n", status.name, status.source, status.state);
    let _ = writeln!(
        out,
        "broker {}, lag {}, last point {}",
        or_dash(status.broker),
        or_dash(status.lag),
        age(status.point_ms)
    );
    out.extend(status.problem.iter().map(|why| format!("problem: {why}\n")));
    out += &warnings(&status.warnings);
    out += &line("released already", &status.released);
    if !status.topics.is_empty() {
        let rows = status
            .topics
            .iter()
            .map(|it| vec![it.name.clone(), it.partitions.to_string(), or_dash(it.lag), it.gaps.to_string()]);
        out.push('\n');
        table(&mut out, &["TOPIC", "PARTITIONS", "LAG", "GAPS"], rows.collect());
    } else if status.state == "mirroring" {
        out += "it copies nothing: the source has no topic that its patterns select\n";
    }
    for topic in &status.topics {
        out.extend(topic.problem.iter().map(|why| format!("{}: {why}\n", topic.name)));
        if topic.gaps > 0 {
            let _ = writeln!(
                out,
                "{}: the source deleted records before they were copied; the broker's log has the offsets",
                topic.name
            );
        }
    }
    out
}

pub(super) fn failover(plan: &FailoverPlan, options: ReleaseOptions) -> String {
    let mut out = format!("last consistent point: {}\n", age(plan.point_ms));
    if options.latest {
        out += "--latest keeps everything that was copied, so transactions may be partial, and records may be processed twice\n";
    }
    let rows =
        plan.topics.iter().map(|it| vec![it.name.clone(), it.partitions.to_string(), it.removed.to_string()]);
    table(&mut out, &["TOPIC", "PARTITIONS", "REMOVED"], rows.collect());
    for topic in &plan.topics {
        out.extend(topic.notes.iter().map(|note| format!("{}: {note}\n", topic.name)));
    }
    for (name, at_ms) in &plan.outdated {
        let cause = match at_ms {
            0 => "no point has it, so".to_owned(),
            _ => format!("its own last point was {}, so later", age(Some(*at_ms))),
        };
        let _ = writeln!(out, "{name}: {cause} transactions and pipelines lack what they wrote to it");
    }
    if !plan.incomplete.is_empty() {
        let _ = writeln!(out, "{}", incomplete(&plan.incomplete));
    }
    if !plan.missing.is_empty() {
        let _ = writeln!(
            out,
            "these topics of the source have no copy here, and are not released: {}",
            names(&plan.missing)
        );
    }
    let removed: i64 = plan.topics.iter().map(|topic| topic.removed).sum();
    let _ = writeln!(
        out,
        "{removed} copied records after the point are removed, and {} groups get the point's offsets",
        plan.groups
    );
    if !plan.local_groups.is_empty() {
        let groups = names(&plan.local_groups);
        let _ = writeln!(
            out,
            "these groups have consumed removed records here, and their offsets are lowered: {groups}"
        );
    }
    if !plan.active_groups.is_empty() {
        let effect = if options.skip_active_groups { "keep their offsets" } else { "prevent the failover" };
        let _ = writeln!(
            out,
            "these groups have members here or no coordinator, and {effect}: {}",
            names(&plan.active_groups)
        );
    }
    out + &side_effects(plan)
}

/// Returns what a failover and a promotion have in common: the topics that stay, and the groups that go back.
pub(super) fn side_effects(plan: &FailoverPlan) -> String {
    let mut out = line(
        "these groups are further here than at the source, and are moved backwards",
        &plan.rewound_groups,
    );
    for (name, why) in &plan.offline {
        let _ = writeln!(out, "{name} stays read-only, because {why}");
    }
    out += &line("these topics stay read-only, and the mirror goes on with them", &plan.remaining);
    out += &line("these groups also have offsets in topics that stay read-only", &plan.split_groups);
    out + &warnings(&plan.warnings)
}

pub(super) fn incomplete(topics: &[String]) -> String {
    let mut out = format!(
        "the failback has not copied these topics again yet: {}. Their old records or their groups' offsets are only in the files \
         that it has saved",
        names(topics)
    );
    if topics.iter().any(|name| name == "_schemas") {
        out += ". Until the schemas are recovered, a schema registry gives their IDs to other schemas";
    }
    out
}

pub(super) fn fence_plan(fence: &Fence) -> String {
    let means = if fence.is_acl {
        "get an ACL that denies Write, which does not stop super users"
    } else {
        "become read-only"
    };
    let mut out = String::new();
    if !fence.open.is_empty() {
        let _ = writeln!(out, "at the source, these topics {means}: {}", names(&fence.open));
    }
    if !fence.fenced.is_empty() {
        let _ = writeln!(out, "these topics are fenced already: {}", names(&fence.fenced));
    }
    if let Some((name, why)) = fence.impossible.first_key_value() {
        let _ = writeln!(
            out,
            "these topics cannot be fenced: {} ({name}: {why})",
            names(fence.impossible.keys())
        );
        out += "stop their producers yourself; the source must stay unchanged for several seconds, and is checked again afterwards\n";
    }
    out + "the topics are released once the mirror has all records and offsets\n"
}

/// Returns the title and a table of saved records, if there are any.
fn saved(plan: &FailbackPlan, title: &str, ranges: fn(&FailbackTopic) -> &[Tail]) -> Option<String> {
    let mut rows = Vec::new();
    for topic in &plan.topics {
        for tail in ranges(topic) {
            let numbers = [tail.partition.into(), tail.from, tail.to - 1, tail.to - tail.from];
            rows.push([topic.name.clone()].into_iter().chain(numbers.iter().map(i64::to_string)).collect());
        }
    }
    rows.first()?;
    let mut out = format!("{title} saved and then removed from this cluster:\n");
    table(&mut out, &["TOPIC", "PARTITION", "FIRST", "LAST", "RECORDS"], rows);
    Some(out)
}

pub(super) fn failback(plan: &FailbackPlan) -> String {
    let mut out = saved(plan, "the unmirrored tail, which is", |topic| &topic.tails)
        .unwrap_or_else(|| "this cluster has no unmirrored tail\n".to_owned());
    out.extend(saved(plan, "older records that the new primary may lack, which are", |topic| &topic.heads));
    for topic in &plan.topics {
        for (partition, from) in topic.tails.iter().filter_map(|it| Some((it.partition, it.aborted_from?))) {
            let _ = writeln!(
                out,
                "{}-{partition} has transactions from offset {from} on that the failover has aborted; their records are saved too",
                topic.name
            );
        }
    }
    out.extend(
        plan.topics.iter().filter_map(|topic| Some(format!("{} {}\n", topic.name, topic.note.as_ref()?))),
    );
    if !plan.groups.is_empty() {
        let _ = writeln!(out, "the offsets of these groups are set: {}", names(&plan.groups));
    }
    if !plan.restarted_groups.is_empty() {
        let groups = names(&plan.restarted_groups);
        let _ = writeln!(
            out,
            "these groups return to the start of the partitions in which the release has no offset for them: {groups}"
        );
    }
    if plan.removes_schemas {
        out += "warning: the tail has schemas, whose IDs may mean other schemas afterwards; export the records that use them first, \
                from the tails and from topics that are not mirrored\n";
    }
    if !plan.active_groups.is_empty() {
        let _ =
            writeln!(out, "the consumers of these groups must stop first: {}", names(&plan.active_groups));
    }
    out
}
