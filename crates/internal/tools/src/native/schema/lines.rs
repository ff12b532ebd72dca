//! A line diff in the unified format. No I/O.

use std::fmt::Write as _;

/// The number of unchanged lines around a change.
const CONTEXT: usize = 3;
/// The limit on the table of common subsequences. Beyond it, the changed region is shown as replaced.
const MAX_CELLS: usize = 16 << 20;

/// Returns the hunks that turn `old` into `new`, or an empty string if their lines are equal.
pub(super) fn unified(old: &str, new: &str) -> String {
    let edits = edits(&old.lines().collect::<Vec<_>>(), &new.lines().collect::<Vec<_>>());
    let is_shown = |at: usize| {
        edits[at.saturating_sub(CONTEXT)..edits.len().min(at + CONTEXT + 1)]
            .iter()
            .any(|(sign, _)| *sign != ' ')
    };
    let marked: Vec<_> =
        edits.iter().enumerate().map(|(at, (sign, line))| (is_shown(at), *sign, *line)).collect();
    let (mut out, mut before) = (String::new(), [0, 0]);
    for run in marked.chunk_by(|a, b| a.0 == b.0) {
        let counts = ['+', '-'].map(|other| run.iter().filter(|(_, sign, _)| *sign != other).count());
        if run[0].0 {
            let [from, to] =
                [0, 1].map(|side| format!("{},{}", before[side] + counts[side].min(1), counts[side]));
            let _ = writeln!(out, "@@ -{from} +{to} @@");
            for (_, sign, line) in run {
                let _ = writeln!(out, "{sign}{line}");
            }
        }
        before = [before[0] + counts[0], before[1] + counts[1]];
    }
    out
}

/// Returns every line with `-`, `+` or a space.
fn edits<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(char, &'a str)> {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    let (a, b) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    let mut edits: Vec<_> = old[..head].iter().map(|line| (' ', *line)).collect();
    let (mut i, mut j, width) = (0, 0, b.len() + 1);
    if (a.len() + 1).saturating_mul(width) <= MAX_CELLS {
        // The length of the longest common subsequence of `a[i..]` and `b[j..]`. The limit keeps it below 4,096.
        let mut common = vec![0_u16; (a.len() + 1) * width];
        for (i, j) in (0..a.len()).rev().flat_map(|i| (0..b.len()).rev().map(move |j| (i, j))) {
            let at = i * width + j;
            common[at] = if a[i] == b[j] {
                common[at + width + 1] + 1
            } else {
                common[at + width].max(common[at + 1])
            };
        }
        while i < a.len() && j < b.len() {
            let at = i * width + j;
            let edit = match a[i] == b[j] {
                true => (' ', a[i]),
                false if common[at + width] >= common[at + 1] => ('-', a[i]),
                false => ('+', b[j]),
            };
            (i, j) = (i + usize::from(edit.0 != '+'), j + usize::from(edit.0 != '-'));
            edits.push(edit);
        }
    }
    for (sign, lines) in [('-', &a[i..]), ('+', &b[j..]), (' ', &old[old.len() - tail..])] {
        edits.extend(lines.iter().map(|line| (sign, *line)));
    }
    edits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diff(old: &str, new: &str) -> String {
        let lines = |text: &str| text.chars().map(|line| format!("{line}\n")).collect::<String>();
        unified(&lines(old), &lines(new)).replace('\n', "|")
    }

    #[test]
    fn hunks_have_three_lines_of_context() {
        assert_eq!(diff("abc", "abc"), "");
        assert_eq!(diff("", "a"), "@@ -0,0 +1,1 @@|+a|");
        assert_eq!(diff("aa", "a"), "@@ -1,2 +1,1 @@| a|-a|");
        assert_eq!(
            diff("abcdefghijklm", "aXcdefghijkm"),
            "@@ -1,5 +1,5 @@| a|-b|+X| c| d| e|@@ -9,5 +9,4 @@| i| j| k|-l| m|"
        );
    }

    #[test]
    fn a_huge_change_is_shown_as_a_replacement() {
        let (old, new) = (vec!["a"; 5_000], vec!["b"; 5_000]);
        assert_eq!(edits(&old, &new), [vec![('-', "a"); 5_000], vec![('+', "b"); 5_000]].concat());
    }
}
