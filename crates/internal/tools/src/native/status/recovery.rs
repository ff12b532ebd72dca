//! The backups and mirrors in `ottla status`. No I/O.

use std::fmt::Write as _;

use ottla_status::recovery::{BackupStatus, MirrorStatus};
use serde::Serialize;

use super::{plain, table};

/// The backups and mirrors. A list that could not be read is `None`.
#[derive(Serialize)]
pub(super) struct Copies<'a> {
    backups: Option<Vec<Backup<'a>>>,
    mirrors: Option<Vec<Mirror<'a>>>,
}

#[derive(Serialize)]
struct Backup<'a> {
    #[serde(flatten)]
    status: &'a BackupStatus,
    point_age_ms: Option<i64>,
    overdue: bool,
}

/// A mirror without its topics, which `ottla mirror status` lists.
#[derive(Serialize)]
struct Mirror<'a> {
    name: &'a str,
    source: &'a str,
    state: &'a str,
    lag: Option<i64>,
    point_ms: Option<i64>,
    point_age_ms: Option<i64>,
    overdue: bool,
    failed_topics: usize,
    gaps: u64,
    problem: Option<&'a str>,
    warnings: &'a [String],
}

impl<'a> Copies<'a> {
    pub(super) fn of(
        backups: Option<&'a [BackupStatus]>,
        mirrors: Option<&'a [MirrorStatus]>,
        now_ms: i64,
    ) -> Copies<'a> {
        let backup = |status: &'a BackupStatus| Backup {
            status,
            point_age_ms: status.point_age_ms(now_ms),
            overdue: status.is_overdue(now_ms),
        };
        let mirror = |status: &'a MirrorStatus| Mirror {
            name: &status.name,
            source: &status.source,
            state: &status.state,
            lag: status.lag,
            point_ms: status.point_ms,
            point_age_ms: status.point_age_ms(now_ms),
            overdue: status.is_overdue(now_ms),
            failed_topics: status.failed_topics(),
            gaps: status.topics.iter().map(|topic| topic.gaps).fold(0, u64::saturating_add),
            problem: status.problem.as_deref(),
            warnings: &status.warnings,
        };
        Copies {
            backups: backups.map(|all| all.iter().map(backup).collect()),
            mirrors: mirrors.map(|all| all.iter().map(mirror).collect()),
        }
    }

    /// Returns a section for each list that has entries.
    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        if let Some(backups @ [_, ..]) = self.backups.as_deref() {
            let _ = writeln!(out, "\nbackups");
            let rows = backups.iter().map(|it| {
                vec![it.status.name.clone(), point(it.point_age_ms, it.overdue), it.status.gaps.to_string()]
            });
            table(&mut out, &["name", "restore point", "gaps"], rows.collect());
            for Backup { status, .. } in backups {
                note(&mut out, &status.name, status.problem.as_deref());
                status.warnings.iter().for_each(|warning| note(&mut out, &status.name, Some(warning)));
            }
        }
        if let Some(mirrors @ [_, ..]) = self.mirrors.as_deref() {
            let _ = writeln!(out, "\nmirrors");
            let rows = mirrors.iter().map(|it| {
                let lag = it.lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string());
                vec![
                    it.name.into(),
                    it.source.into(),
                    it.state.into(),
                    lag,
                    point(it.point_age_ms, it.overdue),
                ]
            });
            table(&mut out, &["name", "source", "state", "lag", "point"], rows.collect());
            for Mirror { name, problem, failed_topics, gaps, warnings, .. } in mirrors {
                note(&mut out, name, *problem);
                warnings.iter().for_each(|warning| note(&mut out, name, Some(warning)));
                let failed = format!("{failed_topics} of its topics failed; see ottla mirror status {name}");
                note(&mut out, name, (*failed_topics > 0).then_some(&failed));
                let missed = format!(
                    "its source deleted records before they were copied; see ottla mirror status {name}"
                );
                note(&mut out, name, (*gaps > 0).then_some(&missed));
            }
        }
        out
    }
}

fn note(out: &mut String, name: &str, problem: Option<&str>) {
    if let Some(problem) = problem {
        let _ = writeln!(out, "  {}: {}", plain(name), plain(problem));
    }
}

fn point(age_ms: Option<i64>, is_overdue: bool) -> String {
    let age = match age_ms.map(|ms| ms / 1_000) {
        None => "none yet".to_owned(),
        Some(seconds @ ..120) => format!("{seconds} s ago"),
        Some(seconds @ ..7_200) => format!("{} min ago", seconds / 60),
        Some(seconds) => format!("{} h ago", seconds / 3_600),
    };
    if is_overdue { format!("{age} (overdue)") } else { age }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    #[test]
    fn a_cluster_without_them_shows_nothing() {
        let copies = Copies::of(Some(&[]), None, 0);
        assert_eq!(copies.text(), "");
        assert_eq!(to_value(&copies).unwrap(), json!({"backups": [], "mirrors": null}));
    }

    #[test]
    fn shows_ages_and_problems() {
        let backups: Vec<BackupStatus> = from_value(json!([
            {"name": "a", "point_ms": 9_997_000},
            {"name": "b", "point_ms": 9_400_000, "reported_ms": 10_000_000, "gaps": 2, "problem": "x\u{1b}[2J"},
            {"name": "c", "reported_ms": 10_000_000},
            {"name": "d", "reported_ms": i64::MIN},
        ]))
        .unwrap();
        let mirrors: Vec<MirrorStatus> = from_value(json!([
            {"name": "dr", "source": "k:1", "state": "mirroring", "lag": 7, "point_ms": 0, "problem": "late",
             "topics": [{"name": "t", "problem": "recreated"}, {"name": "u", "gaps": 1}]},
            {"name": "old", "source": "k:2", "state": "paused", "point_ms": 0},
        ]))
        .unwrap();
        let expected = "
backups
  name restore point        gaps
  a    3 s ago                 0
  b    10 min ago (overdue)    2
  c    none yet                0
  d    none yet (overdue)      0
  b: x\u{fffd}[2J

mirrors
  name source state     lag point
  dr   k:1    mirroring 7   2 h ago (overdue)
  old  k:2    paused    -   2 h ago
  dr: late
  dr: 1 of its topics failed; see ottla mirror status dr
  dr: its source deleted records before they were copied; see ottla mirror status dr
";
        assert_eq!(Copies::of(Some(&backups), Some(&mirrors), 10_000_000).text(), expected);
    }
}
