//! Checks the benchmark results in both READMEs and in RESULTS against the tables that `cargo xtask bench --write` updates.

use super::{Finding, Source};

const TABLES: &str = "docs/results/tables.md";
const SUMMARY: &str = "docs/RESULTS.md";
const SUMMARY_BYTES: usize = 10_000;
const READMES: [&str; 2] = ["README.md", "README.ko.md"];
const HEADER: &str = "| | Apache Kafka | Ottla |";
/// The rows that a README repeats, in its order. It has labels of its own, and the same values and units.
const HEADLINES: [&str; 4] = [
    "start to first response (ms)",
    "RSS idle (MiB)",
    "produce 100 B: rate (records/s)",
    "three nodes: kill -9 of a leader, longest stall, Java producer (ms)",
];

pub fn check(sources: &[Source]) -> Vec<Finding> {
    let text = |path: &str| {
        sources
            .iter()
            .find(|source| source.path == path)
            .and_then(|it| it.text.as_deref())
            .unwrap_or_default()
    };
    let findings =
        |path| differences(text(path), text(TABLES)).into_iter().map(move |it| Finding::new(path, it));
    let summary = summary_differences(text(SUMMARY), text(TABLES));
    READMES
        .into_iter()
        .flat_map(findings)
        .chain(summary.into_iter().map(|it| Finding::new(SUMMARY, it)))
        .collect()
}

/// Each row of a table of measurements must be the start of a row of the full tables.
fn summary_differences(summary: &str, tables: &str) -> Vec<String> {
    let rows = summary
        .split("\n\n")
        .filter(|it| it.starts_with("| Measurement |"))
        .flat_map(|it| it.lines().skip(2));
    let mut found: Vec<String> = rows
        .filter(|row| !tables.lines().any(|measured| measured.starts_with(row)))
        .map(|row| format!("`{row}` is not in {TABLES}: copy the row from there"))
        .collect();
    if summary.len() > SUMMARY_BYTES {
        found.push(format!("it has more than {SUMMARY_BYTES} bytes: leave the details to {TABLES}"));
    }
    found
}

fn differences(readme: &str, tables: &str) -> Vec<String> {
    let rows: Vec<_> = readme.lines().skip_while(|line| *line != HEADER).skip(2).map_while(row).collect();
    if rows.len() != HEADLINES.len() {
        return vec![format!("the table `{HEADER}` must have the rows of HEADLINES in {}", file!())];
    }
    let difference = |((label, shown), name): ((&str, [&str; 2]), &str)| {
        let Some((_, measured)) = tables.lines().filter_map(row).find(|(first, _)| *first == name) else {
            return Some(format!(
                "{TABLES} has no row `{name}`: measure it with `cargo xtask bench --write`"
            ));
        };
        (shown != measured)
            .then(|| format!("`{label}` differs from {TABLES}: write {}", measured.join(" | ")))
    };
    rows.into_iter().zip(HEADLINES).filter_map(difference).collect()
}

/// Returns a table row's label, with Apache Kafka's value and Ottla's.
fn row(line: &str) -> Option<(&str, [&str; 2])> {
    let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
    Some((cells.next()?, [cells.next()?, cells.next()?]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outdated_value_and_a_missing_row_are_reported() {
        let tables = HEADLINES.map(|name| format!("| {name} | 1,000 | 20 | 0.02 |\n")).concat();
        let readme = format!("{HEADER}\n| --- | --- | --- |\n{}\nText", "| Label | 1,000 | 20 |\n".repeat(4));
        assert!(differences(&readme, &tables).is_empty());
        let outdated = differences(&readme, &tables.replacen("| 20 |", "| 21 |", 1));
        assert_eq!(outdated, [format!("`Label` differs from {TABLES}: write 1,000 | 21")]);
        assert_eq!(differences(&readme, &tables.replace("RSS idle", "RSS")).len(), 1);
        assert_eq!(differences("Text", &tables).len(), 1);
    }

    #[test]
    fn the_summary_is_short_and_repeats_only_measured_rows() {
        let summary = "| Other |\n| --- |\n| text |\n\n| Measurement | A |\n| --- | --- |\n| rate | 5 |\n";
        assert!(summary_differences(summary, "| rate | 5 | 3 runs |").is_empty());
        assert_eq!(summary_differences(summary, "| rate | 56 | 3 runs |").len(), 1);
        assert_eq!(summary_differences(&"x".repeat(SUMMARY_BYTES + 1), "").len(), 1);
    }
}
