//! The place of a claim in a token: a name, or the part of JSONPath that selects one nested member.

use serde_json::{Map, Value};

/// The names of the members that lead to a claim. Never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClaimPath(Vec<String>);

impl ClaimPath {
    /// The path of a top-level claim, whose name may have any character.
    pub(super) fn of_name(name: &str) -> ClaimPath {
        ClaimPath(vec![name.to_owned()])
    }

    /// Reads `$.a.b`, `$['a']['b']`, `['a'].['b']` or `[a].[b]`. Returns `None` for indexes, wildcards, filters and functions.
    pub(super) fn parse(query: &str) -> Option<ClaimPath> {
        let is_plain = |name: &str| {
            !name.is_empty()
                && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | ':' | '/'))
        };
        let query = query.strip_prefix('$').map_or_else(|| format!(".{query}"), str::to_owned);
        let (mut rest, mut names) = (query.as_str(), Vec::new());
        while !rest.is_empty() {
            let name;
            if let Some(inside) = rest.strip_prefix(".[").or_else(|| rest.strip_prefix('[')) {
                (name, rest) = match inside.chars().next()? {
                    quote @ ('\'' | '"') => {
                        let (name, after) = inside[1..].split_once(quote)?;
                        (Some(name).filter(|name| !name.contains('\\'))?, after.strip_prefix(']')?)
                    }
                    // A number would be an index.
                    first if first.is_alphabetic() => {
                        inside.split_once(']').filter(|(name, _)| is_plain(name))?
                    }
                    _ => return None,
                };
            } else {
                let after = rest.strip_prefix('.')?;
                (name, rest) = after.split_at(after.find(['.', '[']).unwrap_or(after.len()));
                is_plain(name).then_some(())?;
            }
            names.push(name.to_owned());
        }
        (!names.is_empty()).then_some(ClaimPath(names))
    }

    /// Returns the claim, if the token has it.
    pub(super) fn find<'a>(&self, claims: &'a Map<String, Value>) -> Option<&'a Value> {
        let (first, rest) = self.0.split_first()?;
        rest.iter().try_fold(claims.get(first)?, |value, name| value.get(name))
    }
}
