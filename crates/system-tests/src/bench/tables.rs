//! Writes benchmark results as rows of `docs/results/tables.md`.

use anyhow::Result;

use super::report::{Report, shown};
use crate::results;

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

/// Writes the report's results to the page.
pub fn write(report: &Report) -> Result<()> {
    for row in report.rows() {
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

/// Formats 1234567 as 1,234,567 and 7.800 as 7.8.
fn cell(value: f64) -> String {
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
