//! Writes benchmark results as rows of `docs/results/tables.md`.

use std::fs;

use anyhow::Result;

use super::method::{Comparison, Table};
use super::report::{Report, shown};
use crate::{process, results};

/// Returns the table for a result, based on its name.
fn table(figure: &str) -> &'static str {
    match figure {
        f if f.contains(" partitions on three nodes: ") => "scale",
        f if f.contains(" group: ") => "groups",
        f if f.starts_with("three nodes: ") => "cluster",
        f if f.starts_with("compaction") => "compaction",
        f if f.starts_with("TLS") || f.starts_with("SCRAM") || f.starts_with("ACLs") => "security",
        f if f.starts_with("kafka-") => "tools",
        _ => "node",
    }
}

/// Returns whether this result of a single short run is one that the part `paired` measures more reliably.
fn has_paired_row(figure: &str) -> bool {
    let figure = figure.trim_start_matches("three nodes: ");
    ["produce ", "consume ", "end to end", "rdkafka_performance ", "baseline loop "]
        .iter()
        .any(|it| figure.starts_with(it))
}

/// Writes the report's results to the page.
pub fn write(report: &Report) -> Result<()> {
    for row in report.rows().into_iter().filter(|row| !has_paired_row(&row.name)) {
        let side = |value: Option<f64>| value.map_or(String::new(), cell);
        let ratio =
            row.apache.filter(|apache| *apache > 0.0).zip(row.ottla).map(|(apache, ottla)| ottla / apache);
        let figure = format!("{} ({})", row.name, row.unit);
        let cells = [&*figure, &side(row.apache), &side(row.ottla), &side(ratio)];
        results::write(&format!("bench {}", table(&row.name)), &cells)?;
    }
    println!("updated docs/results/tables.md");
    Ok(())
}

/// Writes comparisons to the page. A table that the page lacks is added at its end.
pub fn write_comparisons(comparisons: &[Comparison]) -> Result<()> {
    let path = process::root().join("docs/results/tables.md");
    for Comparison { table, name, values, ratio, range, runs } in comparisons {
        let (marks, heading) = match table {
            Table::Apache => ("bench paired", "Paired runs beside Apache Kafka"),
            Table::Contrast => ("bench contrasts", "Threads, isolation and the bare loop"),
            Table::Growth => ("bench growth", "Growth of costs"),
            Table::Baseline => continue,
        };
        let (page, begin) = (fs::read_to_string(&path)?, format!("<!-- {marks}: begin -->\n"));
        if !page.contains(&begin) {
            let head = format!("| Measurement | {} | Ratio | Range | Runs |", table.columns().join(" | "));
            let rule = "| --- ".repeat(6);
            fs::write(
                &path,
                format!("{page}\n## {heading}\n\n{begin}{head}\n{rule}|\n<!-- {marks}: end -->\n"),
            )?;
        }
        // A ratio to zero has no value.
        let (ratio, range) = match range.iter().chain([ratio]).all(|ratio| ratio.is_finite()) {
            true => (cell(*ratio), range.map(cell).join(" to ")),
            false => (String::new(), String::new()),
        };
        results::write(marks, &[name, &cell(values[0]), &cell(values[1]), &ratio, &range, runs])?;
    }
    Ok(())
}

/// Formats 1234567 as 1,234,567 and 7.800 as 7.8.
pub fn cell(value: f64) -> String {
    let number = shown(value);
    let number =
        if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { &number };
    let (sign, number) = number.split_at(usize::from(number.starts_with('-')));
    let (whole, rest) = number.split_at(number.find('.').unwrap_or(number.len()));
    let mut text = sign.to_owned();
    for (at, digit) in whole.chars().enumerate() {
        if at > 0 && (whole.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_group_thousands_and_drop_trailing_zeros() {
        assert_eq!(
            [7.0, 999.0, 1000.0, 0.125, 7.80, 12345.6, -123.0].map(cell),
            ["7", "999", "1,000", "0.125", "7.8", "12,346", "-123"]
        );
    }
}
