//! Decides whether a record matches a search by text, key, value, header or JSON field.

use std::borrow::Cow;
use std::fmt;

use memchr::memmem::Finder;
use ottla_admin::registry::Part;
use ottla_records::Record;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::text::{lowercase, unescape};
use crate::api::ApiError;
use crate::schemas::Decoders;

const MAX_SEARCH_BYTES: usize = 4096;
/// Integers from here on do not all fit in a double.
const EXACT_DOUBLES: f64 = 9_007_199_254_740_992.0;

/// A search. It also looks at text with its JSON escapes decoded, and at keys and values as the schema registry decodes
/// them.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(super) struct RecordSearch {
    scope: SearchScope,
    /// The text to find. If it is empty, any record that has the header or field matches.
    text: String,
    /// The name of the header (empty: any), or the path of the JSON field, such as `order.items[0].sku`. A path
    /// without an index looks at every element of an array.
    name: String,
    /// Whether the text must be the whole key, value, header or field. An integer then also matches its 4-byte and
    /// 8-byte big-endian forms.
    exact: bool,
    /// Whether the text matches in upper and lower case alike. `name` is always case-sensitive.
    ignore_case: bool,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum SearchScope {
    /// The key, the value, and the names and values of the headers.
    #[default]
    Any,
    Key,
    Value,
    Header,
    /// A field of a JSON value.
    Field,
}

/// A compiled search.
#[derive(Clone)]
pub(super) struct Filter {
    scope: SearchScope,
    text: String,
    finder: Finder<'static>,
    exact: bool,
    ignore_case: bool,
    integer: Option<i64>,
    header: String,
    path: Vec<String>,
}

impl RecordSearch {
    pub(super) fn compile(self) -> Result<Filter, ApiError> {
        if self.text.len() + self.name.len() > MAX_SEARCH_BYTES {
            return Err(ApiError::bad_request(format!("the search is longer than {MAX_SEARCH_BYTES} bytes")));
        }
        let filter = Filter::of(self);
        if filter.scope == SearchScope::Field && filter.path.is_empty() {
            return Err(ApiError::bad_request(
                "a search by JSON field needs the field's path, such as order.id",
            ));
        }
        Ok(filter)
    }
}

impl Filter {
    /// Matches records whose key, value or any header contains the text.
    pub(super) fn containing(text: &str) -> Filter {
        Filter::of(RecordSearch { text: text.to_owned(), ..RecordSearch::default() })
    }

    fn of(RecordSearch { scope, text, name, exact, ignore_case }: RecordSearch) -> Filter {
        let path = name.strip_prefix("$.").unwrap_or(&name).split(['.', '[', ']']);
        let needle = if ignore_case { lowercase(text.as_bytes()) } else { text.clone().into_bytes() };
        Filter {
            scope,
            finder: Finder::new(&needle).into_owned(),
            exact,
            ignore_case,
            integer: text.parse().ok(),
            text,
            path: path.filter(|step| !step.is_empty()).map(str::to_owned).collect(),
            header: name,
        }
    }

    /// Returns whether the record matches. If it does not, and a key or value that might match could not be decoded,
    /// `undecoded` is incremented.
    pub(super) fn matches(&self, record: &Record<'_>, decoders: &Decoders, undecoded: &mut u64) -> bool {
        let mut has_failed = false;
        let mut in_field = |part: Part, bytes: Option<&[u8]>| {
            let Some(bytes) = bytes else { return false };
            let is_json = self.scope == SearchScope::Field;
            if if is_json { self.in_json(bytes) } else { self.in_bytes(bytes) } {
                return true;
            }
            match decoders.decode(record, part) {
                Some(Ok(decoded)) if is_json => self.in_json(decoded.json.as_bytes()),
                // A key that is an Avro string is found without its quotes.
                Some(Ok(decoded)) => {
                    self.in_bytes(decoded.json.as_bytes())
                        || serde_json::from_str::<String>(&decoded.json).is_ok_and(|text| self.in_text(&text))
                }
                Some(Err(_)) => {
                    has_failed = true;
                    false
                }
                None => false,
            }
        };
        let mut headers = record.headers.iter();
        let is_match = match self.scope {
            SearchScope::Key => in_field(Part::Key, record.key),
            SearchScope::Value | SearchScope::Field => in_field(Part::Value, record.value),
            SearchScope::Header => headers.any(|header| {
                (self.header.is_empty() || header.key == self.header.as_bytes())
                    && (self.text.is_empty() || header.value.is_some_and(|value| self.in_bytes(value)))
            }),
            SearchScope::Any => {
                in_field(Part::Key, record.key)
                    || in_field(Part::Value, record.value)
                    || headers.any(|header| {
                        self.in_bytes(header.key) || header.value.is_some_and(|value| self.in_bytes(value))
                    })
            }
        };
        *undecoded += u64::from(has_failed && !is_match);
        is_match
    }

    fn in_bytes(&self, bytes: &[u8]) -> bool {
        let is_integer = |integer: i64| {
            bytes == integer.to_be_bytes()
                || i32::try_from(integer).is_ok_and(|short| bytes == short.to_be_bytes())
        };
        self.has_text(bytes)
            || self.exact && self.integer.is_some_and(is_integer)
            // JSON inside a JSON string, as in the envelopes of logs and notifications, is escaped twice.
            || std::iter::successors(unescape(bytes), |plain| unescape(plain)).take(2).any(|plain| self.has_text(&plain))
    }

    fn has_text(&self, bytes: &[u8]) -> bool {
        let bytes = if self.ignore_case { Cow::Owned(lowercase(bytes)) } else { Cow::Borrowed(bytes) };
        if self.exact { *bytes == *self.finder.needle() } else { self.finder.find(&bytes).is_some() }
    }

    fn in_text(&self, text: &str) -> bool {
        self.text.is_empty() || self.has_text(text.as_bytes())
    }

    /// Follows the path while parsing, so that a large value is never built in memory.
    fn in_json(&self, json: &[u8]) -> bool {
        let walk = Walk { filter: self, path: &self.path, json };
        walk.deserialize(&mut serde_json::Deserializer::from_slice(json)).unwrap_or(false)
    }
}

/// Looks for a match at `path` below the JSON value that it visits. serde_json limits the depth.
#[derive(Clone, Copy)]
struct Walk<'a> {
    filter: &'a Filter,
    path: &'a [String],
    /// The whole document.
    json: &'a [u8],
}

impl Walk<'_> {
    fn leaf<E>(self, text: impl fmt::Display) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.filter.in_text(&text.to_string()))
    }

    fn only_tests_presence(self) -> bool {
        self.path.is_empty() && self.filter.text.is_empty()
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        self.leaf("null")
    }

    fn visit_bool<E>(self, value: bool) -> Result<bool, E> {
        self.leaf(value)
    }

    fn visit_i64<E>(self, value: i64) -> Result<bool, E> {
        self.leaf(value)
    }

    fn visit_u64<E>(self, value: u64) -> Result<bool, E> {
        self.leaf(value)
    }

    fn visit_f64<E>(self, value: f64) -> Result<bool, E> {
        // The parser may be off in the last digit. A large number has lost digits, so it must also be spelled the same.
        let is_close = |wanted: f64| (wanted - value).abs() <= value.abs() * 2.0 * f64::EPSILON;
        let is_equal = self.path.is_empty()
            && self.filter.text.parse().is_ok_and(is_close)
            && (value.abs() < EXACT_DOUBLES || self.filter.finder.find(self.json).is_some());
        if is_equal { Ok(true) } else { self.leaf(format_args!("{value:?}")) }
    }

    fn visit_str<E>(self, value: &str) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.filter.in_text(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<bool, A::Error> {
        let wanted = self.path.first().and_then(|step| step.parse::<usize>().ok());
        let below = Walk { path: &self.path[usize::from(wanted.is_some())..], ..self };
        let (mut found, mut index) = (self.only_tests_presence(), 0);
        while let Some(is_match) = elements.next_element_seed(below)? {
            found |= is_match && wanted.is_none_or(|wanted| wanted == index);
            index += 1;
        }
        Ok(found)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<bool, A::Error> {
        let mut found = self.only_tests_presence();
        while let Some(key) = entries.next_key::<String>()? {
            // A name may itself contain dots, as the branches of an Avro union do.
            let steps = key.split('.').count();
            match self.path.split_at_checked(steps) {
                Some((head, path)) if key.split('.').eq(head.iter().map(String::as_str)) => {
                    found |= entries.next_value_seed(Walk { path, ..self })?;
                }
                // At the end of the path, any value inside the object may match.
                _ if self.path.is_empty() => found |= entries.next_value_seed(self)?,
                _ => _ = entries.next_value::<IgnoredAny>()?,
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::{Batch, BatchBuilder, Header, NewRecord};

    use super::SearchScope::{Any, Field, Key, Value};
    use super::*;

    fn finds(scope: SearchScope, name: &str, text: &str, exact: bool, key: &[u8], value: &str) -> bool {
        let (text, name) = (text.to_owned(), name.to_owned());
        is_match(RecordSearch { scope, text, name, exact, ignore_case: false }, key, value)
    }

    fn is_match(search: RecordSearch, key: &[u8], value: &str) -> bool {
        let headers = [
            Header { key: b"trace", value: Some(b"abc") },
            Header { key: b"empty", value: None },
            Header { key: b"city", value: Some(br#""Gen\u00e8ve""#) },
        ];
        let mut batch = BatchBuilder::new(0);
        batch
            .append(&NewRecord { headers: &headers, ..NewRecord::new(1, Some(key), Some(value.as_bytes())) });
        let bytes = batch.build();
        let batch = Batch::parse(&bytes).unwrap();
        let record = batch.plain_records().unwrap().next().unwrap().unwrap();
        search.compile().unwrap().matches(&record, &Decoders::default(), &mut 0)
    }

    #[test]
    fn each_scope_looks_only_at_its_part() {
        let finds = |scope, name, text, exact| finds(scope, name, text, exact, b"the key", "a value");
        for text in ["key", "value", "trace", "bc", "empty"] {
            assert!(finds(Any, "", text, false), "{text}");
        }
        assert!(
            finds(Key, "", "key", false)
                && !finds(Key, "", "value", false)
                && !finds(Value, "", "key", false)
        );
        assert!(finds(Key, "", "the key", true) && !finds(Key, "", "key", true));
        let header = |name, text| finds(SearchScope::Header, name, text, false);
        assert!(header("trace", "ab") && header("empty", "") && header("", "abc"));
        assert!(!header("empty", "ab") && !header("trac", "") && !header("", "value"));
    }

    #[test]
    fn text_is_found_behind_json_escapes() {
        let (key, value) =
            (br#""\uae40\ubbfc\uc9c0""#, r#"{"city": "Z\u00FCrich", "url": "a\/b", "raw": "\\u00e9"}"#);
        let finds = |scope, text, exact| finds(scope, "", text, exact, key, value);
        for text in ["Zürich", "민지", "Genève", "a/b", "é", r"Z\u00FCrich"] {
            assert!(finds(Any, text, false), "{text}");
        }
        assert!(finds(Key, "\"김민지\"", true) && finds(SearchScope::Header, "Genève", false));
        assert!(!finds(Key, "Zürich", false) && !finds(Any, "zürich", false));
    }

    #[test]
    fn case_can_be_ignored() {
        let value = r#"{"city": "Z\u00dcRICH"}"#;
        for (scope, name, exact) in [(Any, "", false), (Field, "city", true)] {
            let (text, name) = ("Zürich".to_owned(), name.to_owned());
            assert!(is_match(RecordSearch { scope, text, name, exact, ignore_case: true }, b"", value));
        }
    }

    #[test]
    fn exact_integer_matches_binary_keys() {
        assert!(finds(Key, "", "-42", true, &(-42_i64).to_be_bytes(), ""));
        assert!(finds(Key, "", "42", true, &42_i32.to_be_bytes(), ""));
        assert!(!finds(Key, "", "42", true, &43_i32.to_be_bytes(), ""));
    }

    #[test]
    fn json_fields_are_found_by_path() {
        let json = r#"{"id": 9007199254740993, "big": 123456789012345678901234567890, "price": 1.50, "gone": null,
            "user": {"name": "K\u00edm"}, "items": [{"sku": "a"}, {"sku": "b"}], "x.Card": {"n": true}}"#;
        let field = |path, text| finds(Field, path, text, true, b"", json);
        for (path, text) in [
            ("id", "9007199254740993"),
            ("big", "123456789012345678901234567890"),
            ("price", "1.5"),
            ("gone", "null"),
            ("$.user.name", "Kím"),
            ("user", ""),
            ("items.sku", "b"),
            ("items[1].sku", "b"),
            ("x.Card.n", "true"),
        ] {
            assert!(field(path, text), "{path} = {text}");
        }
        for (path, text) in [
            ("id", "9007199254740992"),
            ("big", "123456789012345678901234567891"),
            ("name", "Kím"),
            ("user.age", ""),
            ("items[0].sku", "b"),
        ] {
            assert!(!field(path, text), "{path} = {text}");
        }
        assert!(!finds(Field, "a", "", false, b"", &"[".repeat(100_000)), "deep nesting is not a match");
        assert!(RecordSearch { scope: Field, ..RecordSearch::default() }.compile().is_err());
    }
}
