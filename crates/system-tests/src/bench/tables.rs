//! The tables of `docs/RESULTS.md`. A run with `--write` puts what it measured into their rows; the other rows stay.

use std::fs;

use anyhow::{Context, Result};

use super::report::{Report, Row, shown};
use crate::process;

const HEAD: &str = "| Figure | Apache Kafka | Ottla | Ratio |\n| --- | --- | --- | --- |\n";

/// The table that a figure stands in, by its name.
fn table(figure: &str) -> &'static str {
    match figure {
        f if f.contains(" partitions on three nodes: ") => "scale",
        f if f.contains(" group: ") => "groups",
        f if f.starts_with("three nodes: ") => "cluster",
        f if f.starts_with("compaction: ") => "compaction",
        f if f.starts_with("TLS") || f.starts_with("SCRAM") => "security",
        f if f.starts_with("kafka-") => "tools",
        _ => "node",
    }
}

/// Writes the report's figures into the page.
pub fn write(report: &Report) -> Result<()> {
    let path = process::root().join("docs/RESULTS.md");
    let mut page = fs::read_to_string(&path)?;
    for row in report.rows() {
        let name = table(&row.name);
        let (begin, end) = (format!("<!-- bench {name}: begin -->\n"), format!("<!-- bench {name}: end -->"));
        let lacks = || format!("{} lacks the marks of the table '{name}'", path.display());
        let from = page.find(&begin).with_context(lacks)? + begin.len();
        let to = from + page[from..].find(&end).with_context(lacks)?;
        let rows = with_row(&page[from..to], &row);
        page.replace_range(from..to, &rows);
    }
    fs::write(&path, page)?;
    println!("{} has these figures now", path.display());
    Ok(())
}

/// The table with this row in the place of the one of the same figure, or at the end.
fn with_row(table: &str, row: &Row) -> String {
    let side = |value: Option<f64>| value.map_or(String::new(), cell);
    let ratio = match (row.apache, row.ottla) {
        (Some(apache), Some(ottla)) if apache > 0.0 => cell(ottla / apache),
        _ => String::new(),
    };
    let first = format!("| {} ({}) |", row.name, row.unit);
    let line =
        format!("{first} {} | {} | {ratio} |\n", side(row.apache), side(row.ottla)).replace("|  |", "| |");
    let mut rows: Vec<&str> = table.split_inclusive('\n').skip(2).collect();
    match rows.iter().position(|row| row.starts_with(&first)) {
        Some(at) => rows[at] = &line,
        None => rows.push(&line),
    }
    HEAD.to_owned() + &rows.concat()
}

/// 1234567 as 1,234,567 and 7.800 as 7.8.
fn cell(value: f64) -> String {
    let number = shown(value);
    let number =
        if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { &number };
    let (whole, rest) = number.split_at(number.find('.').unwrap_or(number.len()));
    let mut text = String::new();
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

    fn row(name: &str, apache: Option<f64>, ottla: f64) -> Row {
        Row { name: name.to_owned(), unit: "ms", apache, ottla: Some(ottla), goal: None }
    }

    #[test]
    fn a_row_is_replaced_or_comes_last() {
        let table = with_row(HEAD, &row("start", Some(2000.0), 20.0));
        let table = with_row(&table, &row("restart", None, 1_234_567.0));
        let table = with_row(&table, &row("start", Some(1000.0), 30.5));
        let rows = "| start (ms) | 1,000 | 30.5 | 0.03 |\n| restart (ms) | | 1,234,567 | |\n";
        assert_eq!(table, format!("{HEAD}{rows}"));
    }

    #[test]
    fn a_number_has_the_digits_that_say_something() {
        assert_eq!(
            [7.0, 999.0, 1000.0, 0.125, 7.80, 12345.6].map(cell),
            ["7", "999", "1,000", "0.125", "7.8", "12,346"]
        );
    }
}
