//! "Did you mean" suggestions for misspelled words.

/// Returns the candidate closest to `word`, if it is close enough to be a typo: at most one edit per seven
/// characters, but two are always allowed. See [`edits`].
#[must_use]
pub fn nearest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let word = normal(word);
    let limit = (word.chars().count() / 7).max(2);
    let mut best: Option<(usize, &str)> = None;
    for candidate in candidates {
        if candidate.len().abs_diff(word.len()) > limit {
            continue;
        }
        let distance = edits(&word, candidate);
        if distance <= limit && best.is_none_or(|(least, _)| distance < least) {
            best = Some((distance, candidate));
        }
    }
    // Two edits on a word of a few letters change it into anything.
    best.filter(|(distance, candidate)| *distance * 2 < candidate.len()).map(|(_, candidate)| candidate)
}

/// Returns the only name that starts with `typed`, or else the nearest name within one edit per three
/// letters, ignoring case.
pub fn nearest_name<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let known: Vec<&str> = known.into_iter().collect();
    if typed.len() >= 2 {
        let mut longer = known.iter().filter(|name| name.starts_with(typed));
        if let (Some(only), None) = (longer.next(), longer.next()) {
            return Some(only);
        }
    }
    let lower = typed.to_lowercase();
    let (distance, name) = known.iter().map(|name| (edits(&lower, &name.to_lowercase()), *name)).min()?;
    (distance <= typed.chars().count().div_ceil(3)).then_some(name)
}

/// Lower case, with the dots that environment variables and YAML files turn into `_` or `-`.
fn normal(word: &str) -> String {
    word.trim().chars().map(|c| if matches!(c, '_' | '-') { '.' } else { c.to_ascii_lowercase() }).collect()
}

/// Returns the restricted Damerau-Levenshtein distance: the number of insertions, deletions, substitutions
/// and adjacent swaps.
#[must_use]
pub fn edits(a: &str, b: &str) -> usize {
    strsim::osa_distance(a, b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_words_are_found_and_far_ones_are_not() {
        let known = ["advertised.listeners", "listeners", "log.dirs", "log.dir", "node.id"];
        let nearest = |word| nearest(word, known.into_iter());
        assert_eq!(nearest("advertised.listener"), Some("advertised.listeners"));
        assert_eq!(nearest("adverised.listeners"), Some("advertised.listeners"));
        assert_eq!(nearest("Log_Dirs"), Some("log.dirs"));
        assert_eq!(nearest("lgo.dirs"), Some("log.dirs"));
        assert_eq!(nearest("node-id"), Some("node.id"));
        assert_eq!(nearest("my.company.setting"), None);
        assert_eq!(nearest("x"), None);
    }

    #[test]
    fn distances() {
        for (a, b, count) in
            [("", "", 0), ("", "ab", 2), ("ab", "ba", 1), ("kitten", "sitting", 3), ("abc", "abc", 0)]
        {
            assert_eq!(edits(a, b), count, "{a} {b}");
        }
    }
}
