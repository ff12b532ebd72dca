//! The arguments that only these transcripts use.

use std::str::FromStr;

use super::golden::Line;

impl Line<'_> {
    pub fn need<T: FromStr>(&self, key: &str) -> T {
        self.get(key).unwrap_or_else(|| panic!("{} needs {key}=", self.verb))
    }

    pub fn list(&self, key: &str) -> Option<Vec<i32>> {
        let text = self.text(key)?;
        Some(text.split(',').filter(|id| !id.is_empty()).map(|id| id.parse().expect("ids")).collect())
    }

    /// `a..b`
    pub fn range(&self, key: &str) -> Option<(i64, i64)> {
        let (a, b) = self.text(key)?.split_once("..").expect("a..b");
        Some((a.parse().expect("a number"), b.parse().expect("a number")))
    }
}

pub fn ids(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}
