//! Parses a request target into path segments and query parameters.

use std::borrow::Cow;

use ottla_base::percent;

/// A percent-decoded request target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    /// The path segments.
    pub(crate) path: Vec<String>,
    pairs: Vec<(String, String)>,
}

impl Target {
    /// Parses a path and query. Returns `None` if percent-decoding fails or yields invalid UTF-8.
    pub(crate) fn read(path: &str, query: Option<&str>) -> Option<Target> {
        let parts = path.split('/').skip(1).map(|part| decoded(part, false).map(Cow::into_owned));
        let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decoded(key, true)?.into_owned(), decoded(value, true)?.into_owned()))
        });
        Some(Target { path: parts.collect::<Option<_>>()?, pairs: pairs.collect::<Option<_>>()? })
    }

    /// Returns the names of the query parameters.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.pairs.iter().map(|(key, _)| key.as_str())
    }

    /// Returns the query parameters that have a value, in order.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.pairs.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        pairs.filter(|(_, value)| !value.is_empty())
    }

    /// Returns the first value of `key`, unless it is empty.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        let found = self.pairs.iter().find(|(known, _)| known == key);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// Returns whether `key` is present, with or without a value.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.pairs.iter().any(|(known, _)| known == key)
    }

    /// Parses a number and clamps it to the bounds, or returns `default` if it is absent. The error names the
    /// key.
    pub(crate) fn number(&self, key: &str, default: i64, min: i64, max: i64) -> Result<i64, String> {
        match self.text(key) {
            None => Ok(default),
            Some(text) => match text.parse::<i64>() {
                Ok(number) => Ok(number.clamp(min, max)),
                Err(_) => Err(format!("{key}={text} is not a number")),
            },
        }
    }
}

/// Decodes `%XX`, and `+` if `plus` is set.
fn decoded(text: &str, plus: bool) -> Option<Cow<'_, str>> {
    if plus && text.contains('+') {
        return Some(percent::decode(&text.replace('+', " "))?.into_owned().into());
    }
    percent::decode(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_queries_are_decoded() {
        let target =
            Target::read("/api/topics/a%2Fb%20c+d", Some("from=latest&contains=x%26y+z&bare&empty="))
                .expect("it can be read");
        assert_eq!(target.path, ["api", "topics", "a/b c+d"]);
        assert_eq!(target.text("contains"), Some("x&y z"));
        assert_eq!((target.text("empty"), target.text("missing")), (None, None));
        assert!(target.has("bare") && !target.has("missing"));
    }

    #[test]
    fn invalid_text_is_rejected() {
        for wrong in ["/%", "/%2", "/%zz", "/%ff"] {
            assert_eq!(Target::read(wrong, None), None, "{wrong}");
        }
        assert_eq!(Target::read("/", Some("a=%c3")), None);
    }

    #[test]
    fn numbers_stay_within_their_bounds() {
        let target = Target::read("/", Some("a=5&b=500&c=-7&d=x")).expect("it can be read");
        assert_eq!(target.number("a", 1, 0, 100), Ok(5));
        assert_eq!(target.number("b", 1, 0, 100), Ok(100));
        assert_eq!(target.number("c", 1, 0, 100), Ok(0));
        assert_eq!(target.number("none", 1, 0, 100), Ok(1));
        assert!(target.number("d", 1, 0, 100).is_err());
    }
}
