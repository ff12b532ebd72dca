//! Decides whether a record matches a search.

use memchr::memmem::Finder;
use ottla_records::Record;

/// A compiled search.
#[derive(Clone)]
pub(super) struct Filter {
    finder: Finder<'static>,
}

impl Filter {
    /// Matches records whose key, value or any header contains the text.
    pub(super) fn containing(text: &str) -> Filter {
        Filter { finder: Finder::new(text).into_owned() }
    }

    pub(super) fn matches(&self, record: &Record<'_>) -> bool {
        let has = |bytes: &[u8]| self.finder.find(bytes).is_some();
        record.key.is_some_and(has)
            || record.value.is_some_and(has)
            || record.headers.iter().any(|header| has(header.key) || header.value.is_some_and(has))
    }
}
