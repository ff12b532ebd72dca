//! Updates single rows of the tables in `docs/results/tables.md`.

use std::fs;

use anyhow::{Context, Result};

use crate::process;

/// Writes a row to the table between the given markers. It replaces the row with the same first cell, or is
/// appended.
pub fn write(marks: &str, cells: &[&str]) -> Result<()> {
    let path = process::root().join("docs/results/tables.md");
    let mut page = fs::read_to_string(&path)?;
    let (begin, end) = (format!("<!-- {marks}: begin -->\n"), format!("<!-- {marks}: end -->"));
    let lacks = || format!("{} lacks the marks '{marks}'", path.display());
    let from = page.find(&begin).with_context(lacks)? + begin.len();
    let to = from + page[from..].find(&end).with_context(lacks)?;
    let table = with_row(&page[from..to], cells);
    page.replace_range(from..to, &table);
    Ok(fs::write(&path, page)?)
}

/// Like [`write()`], but only if `UPDATE_DOCS` is set.
pub fn update(marks: &str, cells: &[&str]) -> Result<()> {
    if std::env::var_os("UPDATE_DOCS").is_some() { write(marks, cells) } else { Ok(()) }
}

/// Records the result of a full run of `cargo xtask COMMAND`, if `UPDATE_DOCS` is set.
pub fn record_summary(command: &str, found: &str) -> Result<()> {
    update("compatibility", &[&format!("`cargo xtask {command}`"), found])
}

fn with_row(table: &str, cells: &[&str]) -> String {
    let line = format!("| {} |\n", cells.join(" | ")).replace("|  ", "| ");
    let first = format!("| {} |", cells[0]);
    let mut rows: Vec<&str> = table.split_inclusive('\n').collect();
    match rows.iter().position(|row| row.starts_with(&first)) {
        Some(at) => rows[at] = &line,
        None => rows.push(&line),
    }
    rows.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_replaced_or_comes_last() {
        let head = "| Figure | One | Other |\n| --- | --- | --- |\n";
        let table = with_row(head, &["start", "2", "1"]);
        let table = with_row(&table, &["start anew", "", "7"]);
        let table = with_row(&table, &["start", "4", "3"]);
        assert_eq!(table, format!("{head}| start | 4 | 3 |\n| start anew | | 7 |\n"));
    }
}
